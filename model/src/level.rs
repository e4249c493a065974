//! Feature levels: how versions of baton share a cluster, and how what they store and send can
//! grow.
//!
//! Whatever one version adds to the log, to stored records, to messages between conductors or to
//! the rules of `apply` belongs to its level. A conductor tells its peers the [`LEVEL`] of its
//! version; the leader raises the level of the cluster
//! ([`ClusterState::level`](crate::state::ClusterState::level)) once every member has it, and only
//! then is any of it used. Until then each conductor can go back to the version before. Afterwards
//! the older version is refused and changes nothing.
//!
//! **A new field** is one line in its struct, and **a new variant** one at the end of its enum,
//! with the level that adds it:
//!
//! ```ignore
//! #[serde(with = "Since::<2>")]
//! pub firmware_policy: Option<Box<str>>,
//!
//! #[serde(serialize_with = "Since::<2>::variant")]
//! FirmwarePolicy(Option<Box<str>>),
//! ```
//!
//! Every stored or sent value is a frame that names the level of its layout. A frame of an older
//! level does not have the field, which then has its default. A frame is written for the oldest
//! level that can hold it ([`in_frame`]): as long as nothing new is used, an older version reads
//! it.
//!
//! The feature `next-version` builds a version that is one level ahead, to test upgrades: it adds
//! one command, one kind of record, one field and one rule.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cell::Cell;

/// The level of a new cluster, and of every field and variant that is not marked with [`Since`].
pub const FIRST: u32 = 1;

/// The highest feature level in this source code, not counting the cargo feature `next-version`.
/// Increase it once per release cycle, with the first change that adds a [`Since`] field or
/// variant, or that changes how `apply` executes Raft log entries.
const OWN: u32 = 4;

/// The level that the feature `next-version` stands for.
pub const NEXT: u32 = OWN + 1;

/// The highest feature level that this build supports.
pub const LEVEL: u32 = if cfg!(feature = "next-version") {
    NEXT
} else {
    OWN
};

thread_local! {
    /// Two levels: that of the frame (encoded value) that this thread is reading or writing, and
    /// the lowest level that the frame's content requires so far. They are thread-local because
    /// serde has no way to pass them to the fields.
    static FRAME: Cell<(u32, u32)> = const { Cell::new((LEVEL, FIRST)) };
}

/// Runs `work`, which reads or writes a frame (one encoded value) in the layout of `level`. Returns
/// the result of `work` and the level that the content needs. If the needed level is higher than
/// `level`, the frame cannot represent all of the content.
pub fn in_frame<T>(level: u32, work: impl FnOnce() -> T) -> (T, u32) {
    let outer = FRAME.replace((level, FIRST));
    let outcome = work();
    let (_, needed) = FRAME.replace(outer);
    (outcome, needed)
}

fn need(level: u32) {
    let (of_frame, needed) = FRAME.get();
    FRAME.set((of_frame, needed.max(level)));
}

/// Serialises the number `level`, and marks the current frame as requiring that feature level.
pub(crate) fn require<S: Serializer>(level: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    need(*level);
    serializer.serialize_u32(*level)
}

/// Marks a field or variant that feature level `N` has added; see the module documentation. In JSON
/// the field is written at every level, because JSON fields are identified by name and not by
/// position.
#[derive(Debug)]
pub struct Since<const N: u32>;

impl<const N: u32> Since<N> {
    fn is_in_frame() -> bool {
        FRAME.get().0 >= N
    }

    /// Writes a field.
    ///
    /// # Errors
    /// Those of `serializer`.
    pub fn serialize<T: Serialize + Default + PartialEq, S: Serializer>(
        value: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        if *value != T::default() {
            need(N);
        }
        if Self::is_in_frame() || serializer.is_human_readable() {
            value.serialize(serializer)
        } else {
            serializer.serialize_unit()
        }
    }

    /// Reads a field.
    ///
    /// # Errors
    /// Those of `deserializer`.
    pub fn deserialize<'de, T: Deserialize<'de> + Default, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        if Self::is_in_frame() || deserializer.is_human_readable() {
            T::deserialize(deserializer)
        } else {
            Ok(T::default())
        }
    }

    /// Writes the content of an enum variant, and marks the frame as requiring level `N`.
    ///
    /// # Errors
    /// Those of `serializer`.
    pub fn variant<T: Serialize, S: Serializer>(
        value: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        need(N);
        value.serialize(serializer)
    }

    /// Writes a unit variant, and marks the frame as requiring level `N`.
    ///
    /// # Errors
    /// Those of `serializer`.
    pub fn unit_variant<S: Serializer>(serializer: S) -> Result<S::Ok, S::Error> {
        need(N);
        serializer.serialize_unit()
    }
}
