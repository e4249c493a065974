//! Tests with hand-built images, damaged images, and images made by QEMU.

#![expect(
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    reason = "tests know what they made"
)]

use super::*;
use proptest::prelude::*;
use std::io::{Cursor, Write as _};
use std::process::Command;

const CLUSTER: usize = 512;
const SIZE: usize = 5 * CLUSTER;

/// Returns a qcow2 file and the content of its virtual disk. The disk has five clusters: plain
/// data, compressed data, a cluster with the `ZEROS` flag, an unallocated cluster, and plain data
/// again. The first-level and second-level tables are in clusters 1 and 2 of the file.
fn image() -> (Vec<u8>, Vec<u8>) {
    let mut file = vec![0; 7 * CLUSTER];
    let mut put = |at: usize, bytes: &[u8]| file[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, b"QFI\xfb\0\0\0\x03");
    put(20, &9_u32.to_be_bytes());
    put(24, &(SIZE as u64).to_be_bytes());
    put(36, &1_u32.to_be_bytes());
    put(40, &(CLUSTER as u64).to_be_bytes());
    put(100, &104_u32.to_be_bytes());
    put(CLUSTER, &(2 * CLUSTER as u64).to_be_bytes());
    let mut packed = Vec::with_capacity(CLUSTER);
    flate2::Compress::new(flate2::Compression::fast(), false)
        .compress_vec(&[7; CLUSTER], &mut packed, flate2::FlushCompress::Finish)
        .unwrap();
    // Compressed data can begin at any offset. Here it begins three bytes before the end of a
    // sector, and ends in the next sector.
    let at = 5 * CLUSTER - 3;
    let entries = [
        3 * CLUSTER as u64,
        COMPRESSED | 1 << 61 | at as u64,
        (4 * CLUSTER as u64) | ZEROS,
        0,
        6 * CLUSTER as u64,
    ];
    for (n, entry) in entries.iter().enumerate() {
        put(2 * CLUSTER + 8 * n, &entry.to_be_bytes());
    }
    put(3 * CLUSTER, &[5; CLUSTER]);
    put(4 * CLUSTER, &[9; 100]);
    put(at, &packed);
    put(6 * CLUSTER, &[3; CLUSTER]);
    let mut disk = vec![0; SIZE];
    disk[..CLUSTER].fill(5);
    disk[CLUSTER..2 * CLUSTER].fill(7);
    disk[4 * CLUSTER..].fill(3);
    (file, disk)
}

fn content(file: &[u8]) -> Result<Vec<u8>, String> {
    let mut reader = Qcow2::open(Cursor::new(file), 1 << 20)?;
    let mut disk = Vec::new();
    reader
        .read_to_end(&mut disk)
        .map_err(|error| error.to_string())?;
    Ok(disk)
}

#[test]
fn every_kind_of_cluster_is_read() {
    let (mut file, disk) = image();
    assert!(content(&file).unwrap() == disk);
    file.truncate(6 * CLUSTER + 10); // a file may end in its last cluster
    let cut = content(&file).unwrap();
    assert_eq!(
        (cut.len(), &cut[4 * CLUSTER + 9..][..2]),
        (SIZE, &[3, 0][..])
    );
    file.truncate(6 * CLUSTER);
    assert!(content(&file).unwrap_err().contains("beyond the end"));
}

#[test]
fn a_file_may_end_in_its_last_cluster_whatever_the_size_of_a_read() {
    let (mut file, mut disk) = image();
    file.truncate(6 * CLUSTER + 10);
    disk[4 * CLUSTER + 10..].fill(0);
    let reader = Qcow2::open(Cursor::new(file), 1 << 20).unwrap();
    let bytes = io::BufReader::with_capacity(1, reader).bytes();
    assert!(bytes.collect::<io::Result<Vec<_>>>().unwrap() == disk);
}

#[test]
fn an_incomplete_last_sector_is_left_out() {
    let (mut file, disk) = image();
    file[31] = 100;
    assert!(content(&file).unwrap() == disk);
}

#[test]
fn an_entry_that_points_into_the_middle_of_a_cluster_is_damage() {
    // With clusters of 1 KiB, the first-level table is in cluster 1, and the second-level table in
    // cluster 2.
    for (table, data) in [(2048_u64 + 512, 0_u64), (2048, 3072 + 512)] {
        let (mut file, _) = image();
        file.truncate(CLUSTER);
        file.resize(5 << 10, 0);
        (file[23], file[46]) = (10, 4);
        file[1024..][..8].copy_from_slice(&table.to_be_bytes());
        file[2048..][..8].copy_from_slice(&data.to_be_bytes());
        assert!(content(&file).unwrap_err().contains("middle of a cluster"));
    }
}

#[test]
fn images_that_refer_to_other_files_or_claim_too_much_are_refused() {
    for (at, bytes, expected) in [
        (8, &[1][..], "backing file"),
        (79, &[4], "data in another file"),
        (79, &[2], "corrupt"),
        (79, &[16], "clusters is wrong"),
        (79, &[64], "not known here"),
        (35, &[1], "encrypted"),
        (7, &[1], "version 1"),
        (23, &[40], "clusters is wrong"),
        (24, &[1], "at most 1 MiB"),
        (36, &[255], "first table"),
        (47, &[255], "place of its first table"),
    ] {
        let (mut file, _) = image();
        file[at..at + bytes.len()].copy_from_slice(bytes);
        let error = content(&file).unwrap_err();
        assert!(error.contains(expected), "byte {at}: {error}");
    }
    let (mut zstd, _) = image();
    zstd[79] = 8;
    zstd[103] = 112;
    zstd[104] = 1;
    assert!(content(&zstd).unwrap_err().contains("zstd"));
    zstd[79] |= 16;
    assert!(content(&zstd).unwrap_err().contains("qemu-img convert"));
    assert!(content(b"QFI\xfb").is_err());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]
    /// Arbitrary damage to the header and tables gives an error or a disk within the size limit.
    #[test]
    fn damage_never_panics(
        damage in prop::collection::vec((0..3 * CLUSTER, any::<u8>()), 1..12),
        end in 0..7 * CLUSTER + 1,
    ) {
        let (mut file, _) = image();
        for (at, byte) in damage {
            file[at] = byte;
        }
        file.truncate(end);
        let disk = content(&file);
        prop_assert!(disk.iter().all(|disk| disk.len() <= 1 << 20));
        // The check before the conversion refuses exactly what the conversion would.
        let checked = Qcow2::open(Cursor::new(&file), 1 << 20)
            .is_ok_and(|reader| io::copy(&mut Allocated(reader), &mut io::sink()).is_ok());
        prop_assert_eq!(checked, disk.is_ok());
    }
}

/// Converts a raw disk to qcow2 with QEMU, and checks that reading the image gives the raw disk
/// again.
#[test]
#[ignore = "needs programs"]
fn images_of_qemu_are_read_byte_by_byte() {
    let dir = tempfile::tempdir().unwrap();
    let raw = dir.path().join("raw");
    let mut disk = vec![0_u8; 9 << 20];
    for (n, byte) in disk.iter_mut().enumerate() {
        // Alternate between noise, text and zeros. The length of each stretch is not a multiple of
        // any cluster size.
        *byte = match n / 300_007 % 3 {
            0 => (n.wrapping_mul(2_654_435_761) >> 13) as u8,
            1 => b"all work and no play "[n % 21],
            _ => 0,
        };
    }
    std::fs::File::create(&raw)
        .unwrap()
        .write_all(&disk)
        .unwrap();
    for options in [
        &["-o", "compat=1.1"][..],
        &["-o", "compat=0.10"],
        &["-c"],
        &["-c", "-o", "cluster_size=512"],
        &["-c", "-o", "cluster_size=2M"],
        &["-o", "cluster_size=4k,preallocation=metadata"],
        &["-o", "extended_l2=on"],
        &["-c", "-o", "extended_l2=on,cluster_size=16k"],
        &["-o", "extended_l2=on,cluster_size=2M"],
    ] {
        let qcow2 = dir.path().join("qcow2");
        let convert = Command::new("qemu-img")
            .args(["convert", "-f", "raw", "-O", "qcow2"])
            .args(options)
            .args([&raw, &qcow2])
            .output()
            .unwrap();
        assert!(convert.status.success(), "{options:?}: {convert:?}");
        let mut reader = Qcow2::open(std::fs::File::open(&qcow2).unwrap(), 1 << 30).unwrap();
        let mut read = Vec::new();
        reader.read_to_end(&mut read).unwrap();
        assert!(read == disk, "{options:?}");
        reader.set_position(0);
        read.clear();
        Allocated(reader).read_to_end(&mut read).unwrap();
        let data = |bytes: &[u8]| bytes.iter().filter(|byte| **byte != 0).count();
        assert_eq!(data(&read), data(&disk), "{options:?}");
    }
}
