//! Raw disks: formats, partition tables, the FAT file system of an ESP, and its boot loader.

use uuid::uuid;

/// The parsers and their tests.
pub const SOURCES: &[&str] = &[
    "crates/clients/provision/src/image/facts.rs",
    "crates/clients/provision/src/image/format.rs",
];

/// Examines a disk.
pub fn check(input: &[u8]) {
    baton_provision::image::fuzz::disk(input);
}

/// Returns disks with an ESP at sector 3, in both kinds of partition table.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let loader = with(
        vec![0; 256],
        &[
            (60, b"\x40\0\0\0PE"),
            (88, b"\x0b\x02"),
            (196, &[16]),
            (236, &[8]),
        ],
    );
    let mut esp = baton_provision::boot::fuzz::esp(&loader).unwrap();
    esp.truncate(24 * 512);
    let disk = with([vec![0; 3 * 512], esp].concat(), &[(510, b"\x55\xaa")]);
    let kind = uuid!("c12a7328-f81f-11d2-ba4b-00a0c93ec93b").to_bytes_le();
    let table = [2, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 128];
    vec![
        with(disk.clone(), &[(450, &[0xef]), (454, &[3])]),
        with(
            disk,
            &[
                (512, b"EFI PART"),
                (584, &table),
                (1024, &kind),
                (1056, &[3]),
            ],
        ),
        with(vec![0; 33 << 10], &[(510, b"\x55\xaa"), (32_769, b"CD001")]),
        with(vec![0; 2 << 10], &[(1080, b"\x53\xef")]),
    ]
}

fn with(mut bytes: Vec<u8>, parts: &[(usize, &[u8])]) -> Vec<u8> {
    for (at, part) in parts {
        bytes[*at..][..part.len()].copy_from_slice(part);
    }
    bytes
}
