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
//! **New behaviour** is a row in the table of [`Feature`]. Code asks for it by name, with
//! [`ClusterState::has`](crate::state::ClusterState::has). After the release of its level, only
//! `apply` and the storage of records ask, because they still see old log entries and records. A
//! row that they do not need is deleted then.
//!
//! **A new field** is one line in its struct, and **a new variant** one at the end of its enum,
//! with the level `N` that adds it:
//!
//! ```ignore
//! #[serde(with = "Since::<N>")]
//! pub firmware_policy: Option<Box<str>>,
//!
//! #[serde(serialize_with = "Since::<N>::variant")]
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

/// The level of an empty log, and of every field and variant that is not marked with [`Since`].
pub const FIRST: u32 = 1;

/// The last release, from which a cluster can be upgraded while it runs.
pub const LAST_RELEASE: &str = "0.9.0";

/// The level of the last release, which all code but `apply` and the decoders assumes. Peers below
/// it are refused, and a conductor raises its cluster to it before it proposes anything else.
pub const FLOOR: u32 = 9;

/// The highest feature level in this source code, not counting the cargo feature `next-version`.
/// Increase it after each release. New [`Since`] fields and variants belong to this level, and so
/// does any change of how `apply` executes Raft log entries.
const OWN: u32 = 10;

/// The level that the feature `next-version` stands for.
pub const NEXT: u32 = OWN + 1;

/// The highest feature level that this build supports.
pub const LEVEL: u32 = if cfg!(feature = "next-version") {
    NEXT
} else {
    OWN
};

/// Whether this version works with a conductor, or in a cluster, of this level.
#[must_use]
pub const fn is_supported(level: u32) -> bool {
    level >= FLOOR
}

/// Defines [`Feature`] from a table, so that each feature is listed once.
macro_rules! features {
    ($($level:literal => { $($(#[$attribute:meta])* $name:ident,)* })*) => {
        /// Behaviour that all conductors must support before any of them uses it.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Feature {
            $($($(#[$attribute])* $name,)*)*
            /// The additions of the cargo feature `next-version`.
            NextVersion,
        }

        impl Feature {
            /// Returns the level that adds this feature.
            #[must_use]
            pub const fn level(self) -> u32 {
                match self {
                    $($(Self::$name)|* => $level,)*
                    Self::NextVersion => NEXT,
                }
            }
        }

        $(const _: () = assert!($level <= OWN, "increase OWN");)*
    };
}

// A released feature never moves to another level: `apply` would compute other records.
features! {
    // Since baton 0.2.0.
    2 => {
        /// Breaking a lock marks the node's networks and volumes for clean-up.
        BrokenLockCleanUp,
        /// Serial and graphical consoles, and the start of each tenancy.
        Consoles,
        /// A node's VIFs and volumes are removed with its instance.
        DetachOnTearDown,
        /// Firmware components keep their former versions.
        FirmwareHistory,
        /// A node without a resource class can get one in every provision state.
        FirstResourceClass,
        /// `apply` refuses work that conflicts with the firmware update of a parent or child.
        FlashGuard,
        /// In maintenance, the instance of a waiting node can be removed despite the lock.
        InstanceRemovalWhileWaiting,
        /// The node history has rows for corrections, holds and health.
        MonitoringHistory,
        /// A power event has the state that Nova assumed before it.
        PowerStateBeforeEvent,
        /// A node records when each of its problems began.
        ProblemOnsets,
    }
    // Since baton 0.3.0.
    3 => {
        /// Work in a waiting state, such as `clean wait`, does not block edits.
        EditsWhileWaiting,
        /// What a former project has added to a node is deleted.
        FormerProjectCleanUp,
        /// Refused BMC logins and password changes are stored.
        Logins,
        /// A user's power-off is recorded even if the machine was off.
        RepeatedPowerOff,
        /// A second, different inspection report is recorded as a conflict.
        ReportConflicts,
    }
    // Since baton 0.4.0.
    4 => {
        /// The brake releases itself.
        BrakeRelease,
        /// An emergency power-off is marked as such, and can be committed afterwards.
        EmergencyOff,
        /// The older rows of a node history are stored in pages.
        HistoryPages,
        /// Refusals, errors and boot reports have a kind.
        MessageKinds,
        /// `apply` checks the precondition of fleet operations, and a rollout can be a deployment.
        Preconditions,
        /// `baton qualify`, with its saved settings, its command and its step.
        Qualification,
        /// Stored records refer to their large fields in the value file.
        ValueFile,
    }
    // Since baton 0.5.0.
    5 => {
        /// A node stores its protections as a set, and the UUID of its machine. Programs and fleet
        /// operations are callers of their own.
        Protections,
    }
    // Since baton 0.6.0.
    6 => {
        /// Leaks are looked for before each start and in periodic reads, and a node remembers that
        /// an operator has overruled its detector.
        LeakChecks,
        /// A node remembers a repair or a new BMC address until the UUID of its machine is read.
        Repairs,
        /// A node says whether its disks are untouched since its undeployment.
        IntactSystems,
    }
    // Since baton 0.7.0.
    7 => {
        /// A node stores its last starts by power sync, and is held if it keeps going off.
        RepeatedStops,
        /// The cluster remembers who has deleted a node.
        Removals,
    }
    // Since baton 0.8.0.
    8 => {
        /// A former project's kernel parameters, virtual medium and addresses are removed.
        FormerProjectValues,
        /// A change of the provision state ends the count of a machine's stops.
        StopsOfInstance,
        /// A node stores whether a stop was requested, and a stop by Nova's comparison leads to a
        /// power event. Hiding ends when Nova has accepted an event, or has requested the state.
        ComparisonStops,
        /// A node stores the log positions of its last requests and of its protections, and the
        /// time of its last start. The broken lock of a power request is a power error.
        RequestOrder,
        /// A node stores its disks and its last erasure. An owed erasure takes software RAID apart,
        /// and fails if it has missed a disk.
        ErasureRecords,
        /// A node stores which disk has its system, and which image that is. A deployment can keep
        /// the data disks, and compares a checksum that the operator has given.
        Reinstallations,
    }
    // Since baton 0.9.0.
    9 => {
        /// A node keeps the size of its system's software RAID after an undeployment, and a
        /// deployment can keep the RAID and write its root volume.
        SystemArrays,
        /// A node keeps the image of its former system until a step may have changed the disks.
        IntactImages,
        /// A node stores its remote disks, the WWNs of its disks, the hints and the array with
        /// which its system was written, and whether it has had an instance.
        DiskPlans,
        /// A node stores whose data its disks hold, and they are erased between projects.
        Holders,
        /// The ramdisk images of a former project are removed, and its running agent gets no
        /// further work. Rescue images have authors.
        FormerProjectRamdisks,
        /// An undeployment that `baton deploy` has requested keeps the node's allocation.
        KeptAllocations,
        /// The history says who has resumed or accepted, and which maintenance was replaced.
        DecisionHistory,
        /// The history gets no row when the repetition of an emergency stop fails as before.
        QuietRepetitions,
        /// An emergency stop is stored although the machine has the fence of a reboot.
        StopsInReboots,
    }
    // Since baton 0.10.0.
    10 => {
        /// Conductors keep a qcow2 file, and serve it to machines that have the memory for it.
        OriginalImages,
        /// Only an erasure shows that a disk is empty, each instance leaves its holder, and one
        /// that loses its project keeps that holder.
        CompleteHolders,
        /// An ordinary cleaning keeps each remote disk that nothing names.
        UnnamedRemoteDisks,
        /// A rollout stores the network cards of the conductors.
        SparedHosts,
        /// A ramdisk can have baton's addition, and start the installed system by kexec.
        Kexec,
        /// A deployment finds the cards of a network file and the disks of a mirror in its boot,
        /// and a lessee is the author of its values in `extra`.
        RackDescriptions,
        /// An inspection can spare a running system, and make its node `available` again.
        FleetInspections,
    }
}

impl Feature {
    /// Whether a cluster or a conductor of this level has the feature.
    #[must_use]
    pub const fn is_in(self, level: u32) -> bool {
        level >= self.level()
    }
}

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
