//! Finds and replaces empty network data in a config drive that a user has built, without
//! unpacking its ISO 9660 file system. Section numbers refer to ECMA-119.

#![deny(clippy::indexing_slicing)]

use crate::iso::{SECTOR, both32};
use serde_json::Value;

/// The sectors that are searched for volume descriptors. A drive has three or four (§6.7.1).
const DESCRIPTORS: std::ops::Range<usize> = 16..24;
/// Limits the work for a drive whose directories overlap. Nova's drives have a hundred records.
const RECORDS_MAX: usize = 4096;
/// Empty network data has about 50 bytes.
const EMPTY_BYTES_MAX: usize = 4096;

/// Whether `network_data.json` says nothing. Nova writes that for a port without an address.
pub(super) fn is_empty(content: &[u8]) -> bool {
    let is_empty = |list: &Value| list.as_array().is_some_and(Vec::is_empty);
    let data = serde_json::from_slice::<Value>(content).unwrap_or_default();
    data.as_object()
        .is_some_and(|lists| lists.values().all(is_empty))
}

/// A directory record (§9.1).
#[derive(Clone, Copy)]
struct Record<'a> {
    /// Its position in the drive.
    at: usize,
    start: usize,
    bytes: usize,
    /// In ASCII, or for Joliet in UCS-2.
    name: &'a [u8],
}

impl<'a> Record<'a> {
    fn read(drive: &'a [u8], at: usize) -> Option<Self> {
        let record = drive.get(at..)?.get(..usize::from(*drive.get(at)?))?;
        let number =
            |at| usize::try_from(u32::from_le_bytes(*record.get(at..)?.first_chunk()?)).ok();
        Some(Self {
            at,
            start: number(2)? * SECTOR,
            bytes: number(10)?,
            name: record.get(33..)?.get(..usize::from(*record.get(32)?))?,
        })
    }

    fn is_named(&self, wanted: &str) -> bool {
        let letters = self.name.iter().filter(|byte| **byte != 0);
        let letters = letters.take_while(|byte| **byte != b';');
        letters.map(u8::to_ascii_lowercase).eq(wanted.bytes())
    }

    /// Returns the entries of a directory, without itself and its parent.
    fn entries(self, drive: &'a [u8]) -> impl Iterator<Item = Self> {
        // A record does not cross the end of a sector (§6.8.1.1).
        let sectors = (self.start..self.start + self.bytes).step_by(SECTOR);
        let of_sector = move |start| {
            let next =
                move |one: &Self| Self::read(drive, one.at + usize::from(*drive.get(one.at)?));
            let all = std::iter::successors(Self::read(drive, start), next);
            all.take_while(move |one| one.at < start + SECTOR)
        };
        let all = sectors.take(RECORDS_MAX / 64).flat_map(of_sector);
        all.filter(|one| !matches!(one.name, [0 | 1]))
    }
}

/// Returns the positions of the primary and the Joliet volume descriptors (§8.4, §8.5).
fn volumes(drive: &[u8]) -> impl Iterator<Item = usize> {
    let is_volume =
        |at: &usize| matches!(drive.get(*at..at + 6), Some([1 | 2, rest @ ..]) if rest == b"CD001");
    DESCRIPTORS.map(|sector| sector * SECTOR).filter(is_volume)
}

/// Returns the positions of all records of an empty `openstack/VERSION/network_data.json`.
/// cloud-init prefers a version with a date to `latest`.
pub(super) fn empty_records(drive: &[u8]) -> Vec<usize> {
    let roots = volumes(drive).filter_map(|at| Record::read(drive, at + 156));
    let top = roots.flat_map(|root| root.entries(drive));
    // Without Joliet and long names, a name has only eight characters.
    let top = top.filter(|one| one.is_named("openstack") || one.is_named("openstac"));
    let versions = top
        .flat_map(|one| one.entries(drive))
        .take(RECORDS_MAX / 64);
    let files = Vec::from_iter(
        versions
            .flat_map(|one| one.entries(drive))
            .take(RECORDS_MAX),
    );
    let is_wanted = |file: &&Record<'_>| {
        let content = drive.get(file.start..file.start + file.bytes.min(EMPTY_BYTES_MAX));
        file.is_named("network_data.json") && content.is_some_and(is_empty)
    };
    let wanted = Vec::from_iter(
        files
            .iter()
            .filter(is_wanted)
            .map(|file| (file.start, file.bytes)),
    );
    // The other directory tree can have a shortened name for the same file.
    let same = files
        .iter()
        .filter(|file| wanted.contains(&(file.start, file.bytes)));
    same.map(|file| file.at).collect()
}

/// Appends `content` to the drive, and makes it that of the [`empty_records`].
pub(super) fn fill(drive: &mut Vec<u8>, content: &[u8]) {
    let (records, volumes) = (empty_records(drive), Vec::from_iter(volumes(drive)));
    let first = drive.len().div_ceil(SECTOR);
    let sectors = first + content.len().div_ceil(SECTOR);
    drive.resize(first * SECTOR, 0);
    drive.extend_from_slice(content);
    drive.resize(sectors * SECTOR, 0);
    let mut put = |at: usize, number: usize| {
        if let (Some(field), Ok(number)) = (drive.get_mut(at..at + 8), u32::try_from(number)) {
            field.copy_from_slice(&both32(number));
        }
    };
    for at in records {
        put(at + 2, first);
        put(at + 10, content.len());
    }
    for at in volumes {
        put(at + 80, sectors);
    }
}
