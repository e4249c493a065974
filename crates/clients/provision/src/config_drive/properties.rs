//! Property tests of config drives: the agent gets the user's drive unchanged, or the drive is
//! refused.

use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::json;

/// Generates data with the FAT signatures that baton checks.
fn drive() -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 512..1500).prop_map(|mut drive| {
        drive[..2].copy_from_slice(b"\xeb\x3c");
        drive[54..57].copy_from_slice(b"FAT");
        drive[510..512].copy_from_slice(b"\x55\xaa");
        drive
    })
}

/// Returns the bytes that the agent would write to the disk.
fn written(text: &[u8]) -> Vec<u8> {
    let text: String = str::from_utf8(text).unwrap().split_whitespace().collect();
    let (packed, mut drive) = (STANDARD.decode(text).unwrap(), Vec::new());
    GzDecoder::new(&packed[..]).read_to_end(&mut drive).unwrap();
    drive
}

fn count(drive: &[u8], content: &[u8]) -> usize {
    // In ISO 9660, each file starts at a sector boundary.
    let sectors = (0..drive.len()).step_by(2048);
    sectors
        .filter(|at| drive[*at..].starts_with(content))
        .count()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_drive_arrives_unchanged_in_each_form(drive in drive(), width in 1..100_usize, end in "\r?\n") {
        let text = pack(&drive).unwrap();
        let lines: Vec<u8> = text.chunks(width).flat_map(|line| [line, end.as_bytes()].concat()).collect();
        let given = ConfigDrive::read(&json!(str::from_utf8(&lines).unwrap()));
        prop_assert_eq!(given, Ok(ConfigDrive::Encoded(lines.clone().into())));
        for fetched in [drive.clone(), STANDARD.decode(&text).unwrap(), lines] {
            prop_assert_eq!(&written(&encode_fetched(&fetched.into()).unwrap()), &drive);
        }
    }

    #[test]
    fn a_damaged_drive_is_refused(drive in drive(), place in any::<Index>(), bit in 0..8_u8) {
        let mut packed = STANDARD.decode(pack(&drive).unwrap()).unwrap();
        let at = place.index(packed.len());
        prop_assert!(ConfigDrive::read(&json!(STANDARD.encode(&packed[..at]))).is_err());
        packed[at] ^= 1_u8 << bit;
        // Some bits of the gzip header are ignored, so flipping them is harmless.
        if let Ok(text) = encode_fetched(&packed.into()) {
            prop_assert_eq!(written(&text), drive);
        }
    }

    #[test]
    fn files_are_written_as_given_and_never_shown(
        user_data in "#secret(?s:.){0,3000}",
        given in proptest::collection::btree_map("uuid|name|hostname", "\\PC{0,10}", 0..3),
    ) {
        let read = ConfigDrive::read(&json!({"user_data": user_data, "meta_data": given})).unwrap();
        prop_assert_eq!(format!("{read:?}"), "ConfigDrive(files)");
        let ConfigDrive::Files(files) = read else { unreachable!() };
        let node = NodeId(uuid::Uuid::from_u128(7));
        let drive = written(&files.encode(node, Some("node-7")).unwrap());

        let mut meta_data = json!({"uuid": node.to_string(), "name": "node-7"});
        given.into_iter().for_each(|(key, value)| meta_data[key] = value.into());
        prop_assert_eq!(count(&drive, user_data.as_bytes()), VERSIONS.len());
        prop_assert_eq!(count(&drive, meta_data.to_string().as_bytes()), VERSIONS.len());
    }
}
