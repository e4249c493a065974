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
//! [`ClusterState::has`](crate::state::ClusterState::has).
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
pub const LAST_RELEASE: &str = "0.8.0";

/// The level of the last release, which all code but `apply` and the decoders assumes. Peers below
/// it are refused, and a conductor raises its cluster to it before it proposes anything else.
pub const FLOOR: u32 = 8;

/// The highest feature level in this source code, not counting the cargo feature `next-version`.
/// Increase it after each release. New [`Since`] fields and variants belong to this level, and so
/// does any change of how `apply` executes Raft log entries.
const OWN: u32 = 9;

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
        /// The BIOS attribute registry is read and stored.
        BiosRegistry,
        /// Steps that run as jobs of the BMC, such as RAID and firmware updates.
        BmcJobs,
        /// Breaking a lock marks the node's networks and volumes for clean-up.
        BrokenLockCleanUp,
        /// Serial and graphical consoles, and the start of each tenancy.
        Consoles,
        /// A node's VIFs and volumes are removed with its instance.
        DetachOnTearDown,
        /// Alarms from the BMC's event log, and the step that clears it.
        EventLog,
        /// Firmware components keep their former versions.
        FirmwareHistory,
        /// A node without a resource class can get one in every provision state.
        FirstResourceClass,
        /// `apply` refuses work that conflicts with the firmware update of a parent or child.
        FlashGuard,
        /// The boot interface `redfish-https`.
        HttpBoot,
        /// The data of the agent's collectors is stored.
        InspectionReports,
        /// In maintenance, the instance of a waiting node can be removed despite the lock.
        InstanceRemovalWhileWaiting,
        /// The node history has rows for corrections, holds and health.
        MonitoringHistory,
        /// A power event has the state that Nova assumed before it.
        PowerStateBeforeEvent,
        /// A node records when each of its problems began.
        ProblemOnsets,
        /// Inspection rules can call APIs and change ports.
        RuleCallsAndPorts,
        /// Requests for sensor readings.
        Sensors,
    }
    // Since baton 0.3.0.
    3 => {
        /// The agent fetches images with a key other than that of the boot files.
        AgentFilesKey,
        /// With projects, the API port no longer accepts agents from everywhere.
        AgentsOffApiPort,
        /// A firmware step can name the `version` of a file.
        BaselineVersions,
        /// Redfish event streams and subscriptions.
        BmcEvents,
        /// The deploy interface `bootc`.
        Bootc,
        /// The brake and holds for corrections of the power state.
        Corrections,
        /// The deploy interface `custom-agent`.
        CustomAgent,
        /// A conductor can ask others to probe a BMC.
        Detours,
        /// Dry runs of steps.
        DryRuns,
        /// Work in a waiting state, such as `clean wait`, does not block edits.
        EditsWhileWaiting,
        /// Enrollment from a file.
        Enrollment,
        /// What a former project has added to a node is deleted.
        FormerProjectCleanUp,
        /// Conductors report problems that are not in the records, such as a slow boot.
        LiveProblems,
        /// Refused BMC logins and password changes are stored.
        Logins,
        /// Power-ons wait for their turn in the rack.
        PacedPower,
        /// Operators can name racks.
        Racks,
        /// A user's power-off is recorded even if the machine was off.
        RepeatedPowerOff,
        /// A second, different inspection report is recorded as a conflict.
        ReportConflicts,
        /// Rollouts of runbooks.
        Rollouts,
        /// Inspection rules can set interfaces and the shard.
        RuleInterfaces,
        /// Inspection rules can have Python patterns that need a translation.
        RulePythonPatterns,
        /// Conductors serve ISO images, and boot live instances over iPXE.
        ServedLiveImages,
        /// Suspended work and its pending clean-up are stored.
        UnfinishedWork,
    }
    // Since baton 0.4.0.
    4 => {
        /// The command that sets the clock of a BMC.
        BmcClock,
        /// The brake releases itself.
        BrakeRelease,
        /// One command ejects several kinds of virtual media.
        EjectSeveralMedia,
        /// An emergency power-off is marked as such, and can be committed afterwards.
        EmergencyOff,
        /// The older rows of a node history are stored in pages.
        HistoryPages,
        /// Conductors copy images from each other, and check each other's boot files.
        ImageCopies,
        /// Sensor reports include leak detectors.
        LeakDetectors,
        /// Members respond to health requests.
        MemberHealth,
        /// Refusals, errors and boot reports have a kind.
        MessageKinds,
        /// `apply` checks the precondition of fleet operations, and a rollout can be a deployment.
        Preconditions,
        /// `baton qualify`, with its saved settings, its command and its step.
        Qualification,
        /// The leader checks the quorum before it changes the voters.
        QuorumCheck,
        /// Conductors report the power consumption of each rack.
        RackPower,
        /// A node records that its BMC demands a new password, and can get one in `enroll`.
        RequiredPasswordChange,
        /// The API recognises Nova's stale stop of a held node.
        StaleStopCheck,
        /// The record has the port and the first start of a system that `baton deploy` installs.
        SystemReports,
        /// A node's conductor reads the UUID of its machine on request.
        SystemUuids,
        /// Power commands wait for an update that the BMC runs.
        UpdateWait,
        /// The records have users, and the node history has a row for each change by a user.
        Users,
        /// Stored records refer to their large fields in the value file.
        ValueFile,
    }
    // Since baton 0.5.0.
    5 => {
        /// A node stores its protections as a set, and the UUID of its machine. Programs and fleet
        /// operations are callers of their own.
        Protections,
        /// Conductors report their disks to each other, and supply values that are damaged.
        StorageHealth,
        /// An import stores the inventory and the internal state of a node.
        Imports,
        /// Operations can be cancelled from any conductor, tokens expire, and the records say which
        /// hosts and users of files have lost their access. Conductors report their URLs and logs.
        Revocations,
        /// A node stores the paths of its Redfish BMC.
        Layouts,
        /// The log records a reboot without a majority, after which no older request starts a
        /// machine.
        PossibleStops,
    }
    // Since baton 0.6.0.
    6 => {
        /// The leader extends the sessions while its quorum is slow, members report their round
        /// trips and share pending power-offs, and a node's conductor can respond that an outcome
        /// is unknown.
        SlowClusters,
        /// Leaks are looked for before each start and in periodic reads, and a node remembers that
        /// an operator has overruled its detector.
        LeakChecks,
        /// A fence says whether it is the first half of a reboot.
        RebootFences,
        /// A node remembers a repair or a new BMC address until the UUID of its machine is read.
        Repairs,
        /// A node says whether its disks are untouched since its undeployment.
        IntactSystems,
    }
    // Since baton 0.7.0.
    7 => {
        /// A node stores where its BMC has leak detectors.
        KnownDetectors,
        /// A hold says whether its hardware fault also keeps a tenant from starting the machine.
        TenantStarts,
        /// A node stores its last starts by power sync, and is held if it keeps going off.
        RepeatedStops,
        /// A fence is a caller of its own.
        FenceCaller,
        /// A rollout stores the size of its image, and conductors report their hosts' addresses.
        DeployPlans,
        /// Conductors take copies of unconverted images, and machines that another one redirects.
        SharedWaves,
        /// A VIF gets its addresses when it is attached to a node without an instance.
        ReservedVifs,
        /// A live instance can be an image of Glance that names its files.
        LiveGlanceImages,
        /// The cluster remembers who has deleted a node.
        Removals,
        /// Conductors report the options of their files that are not in effect.
        UnappliedOptions,
    }
    // Since baton 0.8.0.
    8 => {
        /// A rollout stores whether its image is an ISO file.
        IsoImages,
        /// A node stores whether its critical health comes from a part that it can run without.
        FailedParts,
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
        /// A user can belong to a project.
        ProjectUsers,
        /// Conductors report their crashes.
        CrashReports,
        /// Conductors reserve room for each other's conversions, and compare the sources of their
        /// downloads and the ramdisks that they serve.
        ImageReservations,
        /// A boot medium has the static addresses of the ramdisk's ports in Neutron.
        MediumAddresses,
    }
    // Since baton 0.9.0.
    9 => {
        /// A node keeps the size of its system's software RAID after an undeployment.
        SystemArrays,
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
