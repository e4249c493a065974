//! [`Room`]: decides which files the store takes. It has no I/O, and reads no clock.
//!
//! A disk can be erased as soon as its image is verified, so `image_cache_size` must refuse an
//! image then or never. Two files therefore enter the store whatever else is in use: a conversion
//! that has a reservation, and a file that was evicted while a deployment could still need it.

use std::collections::BTreeMap;

/// Compression shrinks the empty space of a disk by a factor of about twice this number.
const ZEROS_RATIO: u64 = 500;
/// For this time after its last use, an evicted file may come back: a day, because overwriting
/// large disks takes many hours.
const RETURN_WITHIN_MS: u64 = 24 * 3600 * 1000;
/// Maximum number of evicted keys that are remembered: far more than a site uses in a day.
const EVICTED_MAX: usize = 4096;

/// What the store has now, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// `image_cache_size`.
    pub(crate) limit: u64,
    /// The size of the files that cannot be evicted.
    pub(crate) in_use: u64,
}

/// The sizes of an original: a qcow2 file that is to be converted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    pub(crate) file: u64,
    /// The disk in the file.
    pub(crate) disk: u64,
}

impl Sizes {
    /// Returns the room for the conversion, which is rarely a third larger than the file.
    const fn of_conversion(self) -> u64 {
        self.file + self.file / 2 + self.disk / ZEROS_RATIO
    }
}

/// The conversions that somebody waits for, and the evicted files. Both are known by their keys.
#[derive(Default)]
pub(crate) struct Room {
    conversions: BTreeMap<Box<str>, Conversion>,
    /// The times of the last use.
    evicted: BTreeMap<Box<str>, u64>,
}

#[derive(Default)]
struct Conversion {
    holders: usize,
    /// The size of the original. It stands in for the conversion until that is stored.
    original: u64,
    /// The reserved bytes that are not written yet, if there is a reservation.
    unwritten: Option<u64>,
}

impl Room {
    /// Whether a conversion can get a reservation. It must leave as much room as it takes, so that
    /// an estimate refuses no other file. `on_disk` is what the disk could take after evictions.
    pub(crate) fn has_room_for(&self, sizes: Sizes, usage: Usage, on_disk: u64) -> bool {
        let room = on_disk.min(usage.limit.saturating_sub(usage.in_use));
        room.saturating_sub(self.reserved()) / 2 >= sizes.of_conversion()
    }

    /// Notes that somebody waits for a conversion, until [`Self::release`]. Returns whether it has
    /// a reservation, which all its holders share. `usage` includes the original.
    pub(crate) fn hold(&mut self, key: &str, sizes: Sizes, usage: Usage, on_disk: u64) -> bool {
        let has_room = self.has_room_for(sizes, usage, on_disk);
        let conversion = self.conversions.entry(key.into()).or_default();
        conversion.holders += 1;
        conversion.original = sizes.file;
        if conversion.unwritten.is_none() && has_room {
            conversion.unwritten = Some(sizes.of_conversion());
        }
        conversion.unwritten.is_some()
    }

    pub(crate) fn release(&mut self, key: &str) {
        self.conversions.retain(|other, conversion| {
            conversion.holders -= usize::from(**other == *key);
            conversion.holders > 0
        });
    }

    /// Returns the bytes that must stay free on the disk.
    pub(crate) fn reserved(&self) -> u64 {
        let all = self.conversions.values();
        all.filter_map(|conversion| conversion.unwritten).sum()
    }

    /// Returns how much of the disk must be free before `bytes` more of a file are written.
    pub(crate) fn before_write(&mut self, key: &str, bytes: u64) -> u64 {
        let conversion = self.conversions.get_mut(key);
        match conversion.and_then(|one| one.unwritten.as_mut()) {
            Some(unwritten) if *unwritten > 0 => {
                *unwritten = unwritten.saturating_sub(bytes);
                0
            }
            _ => self.reserved() + bytes,
        }
    }

    /// Decides about a complete file. Returns the size to which evictions have to shrink the store
    /// first, as far as they can; `None` refuses the file.
    pub(crate) fn admit(&mut self, key: &str, bytes: u64, usage: Usage, now: u64) -> Option<u64> {
        let conversion = self.conversions.get_mut(key);
        let original = conversion.as_ref().map_or(0, |one| one.original);
        let is_reserved = conversion.is_some_and(|one| one.unwritten.take().is_some());
        let used_at = self.evicted.remove(key);
        let returns = used_at.is_some_and(|at| now.saturating_sub(at) < RETURN_WITHIN_MS);
        let others_max = (usage.limit + original).saturating_sub(bytes);
        (is_reserved || returns || usage.in_use <= others_max).then_some(others_max)
    }

    pub(crate) fn note_eviction(&mut self, key: &str, used_at: u64) {
        self.evicted.insert(key.into(), used_at);
        if self.evicted.len() > EVICTED_MAX {
            let oldest = self.evicted.values().min().copied();
            self.evicted.retain(|_, at| Some(*at) > oldest);
        }
    }
}
