//! The *protections* of a node: every reason to leave its machine alone, each with its holder.
//!
//! A protection ends only by itself, never as a side effect of another one. Ironic's three
//! maintenance fields follow from the set. [`super::verdict`] says what each kind forbids.

use crate::ids::{IntentId, WallMs};
use crate::level::Since;
use serde::{Deserialize, Serialize};

/// Why baton itself put a node into maintenance; Ironic's `fault`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Fault {
    /// The BMC could not be read, or power sync could not switch the machine to its recorded state.
    #[serde(rename = "power failure")]
    Power,
    /// A clean step failed on the machine.
    #[serde(rename = "clean failure")]
    Clean,
    /// A rescue could not be aborted.
    #[serde(rename = "rescue abort failure")]
    RescueAbort,
    /// A service step failed on the machine.
    #[serde(rename = "service failure")]
    Service,
}

impl Fault {
    /// Every fault.
    pub const ALL: [Self; 4] = [Self::Power, Self::Clean, Self::RescueAbort, Self::Service];

    /// Returns Ironic's name of the fault.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Power => "power failure",
            Self::Clean => "clean failure",
            Self::RescueAbort => "rescue abort failure",
            Self::Service => "service failure",
        }
    }
}

/// Why a machine is protected. Stored in the log: append variants only.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ProtectionKind {
    /// A user has set maintenance.
    Maintenance,
    /// `baton power off --emergency --lockout`
    Lockout,
    /// A cluster manager such as Pacemaker relies on the machine staying off.
    Fence,
    /// The machine was free in the backup that the cluster was restored from, and may be in use.
    Restore,
    /// baton has set maintenance after a failure.
    Fault(Fault),
    /// An emergency power-off, until the next request that starts the machine.
    EmergencyStop,
    /// A detector of the machine reports a leak.
    Leak,
    /// `baton release --erase` was accepted, and the disks are not overwritten yet.
    Erasure,
    /// `baton qualify` changes the machine, or has yet to restore its settings.
    Qualification,
    /// The BMC's address leads to another machine than before.
    Identity,
}

impl ProtectionKind {
    /// One kind for each name.
    pub const ALL: [Self; 10] = [
        Self::Maintenance,
        Self::Lockout,
        Self::Fence,
        Self::Restore,
        Self::Fault(Fault::Clean),
        Self::EmergencyStop,
        Self::Leak,
        Self::Erasure,
        Self::Qualification,
        Self::Identity,
    ];

    /// The kinds that `baton lift` ends.
    pub const LIFTABLE: [Self; 5] = [
        Self::Lockout,
        Self::EmergencyStop,
        Self::Leak,
        Self::Erasure,
        Self::Identity,
    ];

    /// Returns the name in the admin API, in selectors and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Maintenance => "maintenance",
            Self::Lockout => "lockout",
            Self::Fence => "fence",
            Self::Restore => "restore",
            Self::Fault(_) => "fault",
            Self::EmergencyStop => "emergency-stop",
            Self::Leak => "leak",
            Self::Erasure => "erasure",
            Self::Qualification => "qualification",
            Self::Identity => "identity",
        }
    }

    /// Returns the heading of its nodes in `baton status`.
    #[must_use]
    pub const fn description(self) -> &'static str {
        match self {
            Self::Maintenance => "in maintenance",
            Self::Lockout => "locked out",
            Self::Fence => "fenced",
            Self::Restore => "may be in use after a restore",
            Self::Fault(fault) => fault.as_str(),
            Self::EmergencyStop => "stopped in an emergency",
            Self::Leak => "kept off because of a leak",
            Self::Erasure => "not erased yet",
            Self::Qualification => "being qualified",
            Self::Identity => "not synced, because the BMC's address leads to another machine",
        }
    }

    /// Whether the API shows the node as in maintenance, so that Nova and allocations skip it.
    #[must_use]
    pub const fn is_maintenance(self) -> bool {
        matches!(
            self,
            Self::Maintenance | Self::Lockout | Self::Fence | Self::Restore | Self::Fault(_)
        )
    }

    /// Returns how an operator ends the protection.
    #[must_use]
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Maintenance | Self::Fault(_) => {
                "`baton maintenance off NAME` ends the maintenance."
            }
            Self::Lockout => "`baton lift lockout NAME` allows a start again.",
            Self::Fence => {
                "Start it with `fence_baton -o on`, or run `baton maintenance off NAME` first."
            }
            Self::Restore => {
                "An operator has to check it, and then run `baton corrections accept NAME`."
            }
            Self::EmergencyStop => {
                "`baton power on NAME` starts the machine; `baton lift emergency-stop NAME` leaves it as it is."
            }
            Self::Leak => {
                "The protection ends when the detector is dry. If the detector is wrong, run `baton lift leak NAME`."
            }
            Self::Erasure => {
                "`baton release NAME` overwrites the disks; `baton lift erasure NAME` waives that."
            }
            Self::Qualification => {
                "Wait until its settings are restored. Ctrl-C or `baton power off NAME` ends the checks."
            }
            Self::Identity => {
                "Correct the address in DHCP or with `baton edit NAME --bmc`. If the mainboard was replaced, `baton lift identity NAME` accepts the new machine, unless driver_info has a system UUID: then remove that."
            }
        }
    }
}

/// One reason to leave a machine alone. A node has at most one protection of each kind.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Protection {
    /// What it protects against.
    pub kind: ProtectionKind,
    /// The user who has set it; `None` for baton itself, and for a user without a login.
    pub holder: Option<Box<str>>,
    /// When it began; 0 until its log entry is applied.
    pub since: WallMs,
    /// The text of its holder.
    pub reason: Option<Box<str>>,
    /// The id of the first lock after it, which stands for `position` below feature level 8.
    pub first_work: IntentId,
    /// For a fence: whether it is the first half of `fence_baton -o reboot`.
    #[serde(default, with = "Since::<6>")]
    pub is_for_reboot: bool,
    /// The log position at which it got its reason; 0 below feature level 8. See [`super::order`].
    #[serde(default, with = "Since::<8>")]
    pub position: u64,
    /// The log position at which it began, perhaps with another reason; 0 below feature level 8.
    #[serde(default, with = "Since::<8>")]
    pub first_position: u64,
}
