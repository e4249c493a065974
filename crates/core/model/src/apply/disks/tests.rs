//! Results of feature level 9. If one of these tests fails, the code is wrong, and not the test.

use super::copies;
use crate::disks::{Disk, ErasureRecord, Fate, Unerased};
use crate::ids::WallMs;
use crate::json::Json;

/// Reads `MODEL:SERIAL:GB:WWN`.
fn disk(text: &str) -> Disk {
    let parts = Vec::from_iter(text.split(':'));
    Disk {
        name: "/dev/sda".into(),
        model: parts[0].into(),
        serial: parts[1].into(),
        size: parts[2].parse::<u64>().unwrap() * 1_000_000_000,
        wwn: parts[3].into(),
        slot: Box::default(),
    }
}

#[test]
fn disks_are_compared_as_at_level_9() {
    for (first, second, is_same) in [
        ("a:S:1:0xAB", "b:S:1:0xab", true),
        ("a:S:1:0xab", "a:S:1:0xac", false),
        ("a:S:1:0xab", "a:S:1:eui.ac", true),
        ("a:S:1:0xab", "a:S:2:0xab", false),
        ("a:S:1:0xab", "a:s:1:0xab", false),
        ("a:S:1:0xab", "a::1:0xab", false),
        ("a::1:", "a::1:", true),
        ("a::1:0xab", "b::1:0xab", false),
    ] {
        assert_eq!(
            copies::is_same(&disk(first), &disk(second)),
            is_same,
            "{first} {second}"
        );
    }
    let twins = [disk("a::1:"), disk("a::1:")];
    assert_eq!(copies::difference(&twins, &twins[..1]), twins[..1]);
}

#[test]
fn the_history_words_an_erasure_as_at_level_9() {
    let record = ErasureRecord {
        at: WallMs(1),
        user: None,
        serial: Box::default(),
        options: Json::parse(r#"{"shred_final_overwrite_with_zeros": true}"#).unwrap(),
        disks: vec![(disk("a:S:1:"), Fate::Erased), (disk("::0:"), Fate::Kept)],
        warnings: vec!["a warning".into()],
        unerased: vec![(disk("b::2:"), Unerased::ReadOnly)],
    };
    assert_eq!(
        record.to_string(),
        "The deploy agent has run deploy.erase_devices for a caller without a login. Serial number \
         of the machine: unknown. Reported as erased: /dev/sda (a, serial number S, 1 GB). Kept: \
         /dev/sda. Not erased: /dev/sda (b, 2 GB), which is read-only. Warning: a warning. \
         Options: shred_final_overwrite_with_zeros=true."
    );
}
