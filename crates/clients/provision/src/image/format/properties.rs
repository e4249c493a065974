//! Property tests of format detection: only files with the signature of a disk or a file system are
//! accepted.

use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

const TABLE: (usize, &[u8]) = (510, b"\x55\xaa");

/// Generates the first bytes of a file, without any signature. The bytes are all from 0x80 to 0x9f,
/// and no signature consists only of such bytes.
fn background() -> impl Strategy<Value = Vec<u8>> {
    vec(0x80..0xa0_u8, 1..50).prop_map(|some| some.repeat(HEAD_BYTES / some.len() + 1))
}

fn plant(head: &mut [u8], (at, mark): (usize, &[u8])) {
    head[at..at + mark.len()].copy_from_slice(mark);
}

fn image_type() -> impl Strategy<Value = ImageType> {
    select(vec![ImageType::WholeDisk, ImageType::Partition])
}

proptest! {
    #[test]
    fn a_disk_needs_a_partition_table_and_a_partition_a_file_system(
        mut head in background(),
        [has_table, is_iso] in any::<[bool; 2]>(),
        gpt in select(vec![None, Some(512), Some(4096)]),
        file_system in proptest::option::of(select(FILE_SYSTEMS.to_vec())),
    ) {
        let marks = [
            has_table.then_some(TABLE),
            is_iso.then_some((32_769, b"CD001".as_slice())),
            gpt.map(|at| (at, b"EFI PART".as_slice())),
            file_system,
        ];
        marks.into_iter().flatten().for_each(|mark| plant(&mut head, mark));
        let disk = match (has_table, is_iso, gpt) {
            (false, _, _) => None,
            (true, true, _) => Some(Format::Iso),
            (true, false, Some(_)) => Some(Format::Gpt),
            (true, false, None) => Some(Format::Mbr),
        };
        let head = &head[..HEAD_BYTES];
        prop_assert_eq!(detect(head, ImageType::WholeDisk).ok(), disk);
        let partition = file_system.map(|_| Format::FileSystem);
        prop_assert_eq!(detect(head, ImageType::Partition).ok(), partition);
    }

    #[test]
    fn another_format_is_refused_although_it_has_the_marks_of_a_disk(
        mut head in background(),
        (at, mark, name) in select(OTHERS),
        wanted in image_type(),
    ) {
        for mark in [TABLE, FILE_SYSTEMS[0], (at, mark)] {
            plant(&mut head, mark);
        }
        prop_assert_eq!(detect(&head, wanted), Err(name));
    }

    #[test]
    fn no_text_is_an_image(text in "[ -~\n]{0,1200}", wanted in image_type()) {
        prop_assume!(!text.starts_with("XFSB"));
        prop_assert!(detect(text.as_bytes(), wanted).is_err());
    }

    #[test]
    fn a_file_that_ends_inside_its_first_sector_is_no_disk(mut head in background(), end in 500..520_usize) {
        plant(&mut head, TABLE);
        prop_assert_eq!(detect(&head[..end], ImageType::WholeDisk).is_ok(), end >= 512);
    }
}
