//! A *held* node: its machine is not in the expected power state, but baton does not make the
//! *correction*, that is, does not power the machine on or off to restore that state.
//!
//! The record of such a node has the true power state, which users and Nova see. [`Held`] stores
//! the expected state until an operator resumes the correction or accepts the actual state.

use super::power::PowerState;
use crate::ids::WallMs;
use crate::level::Since;
use serde::{Deserialize, Serialize};

/// A correction that is held back until an operator decides.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Held {
    /// The state that a correction would restore.
    pub expected: PowerState,
    /// Why the machine was not corrected.
    pub reason: HoldReason,
    /// When the hold began.
    pub since: WallMs,
    /// The hardware fault that keeps power sync from powering the machine on; `None` when there is
    /// no such fault any more.
    pub fault: Option<Box<str>>,
    /// Whether a tenant may start the machine despite `fault`, which is neither a leak nor heat.
    #[serde(default, with = "Since::<7>")]
    pub allows_tenant: bool,
}

/// Why a machine was not corrected.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum HoldReason {
    /// Too many machines were found in the wrong power state within a short time.
    Brake,
    /// An operator has suspended all corrections.
    Hold,
    /// Its BMC reported a hardware fault.
    Fault,
    /// The machine was on before its BMC stopped responding, as in a power outage, or the BMC
    /// failed to power it on again. Or the node has a [possible stop](super::possible_stop).
    Outage,
    /// The cluster was restored from a backup in which the machine had no instance. The machine
    /// could have been deployed after the backup was taken.
    Restore,
    /// The machine has gone off for the third time within an hour.
    #[serde(serialize_with = "Since::<7>::unit_variant")]
    Repeated,
}

impl HoldReason {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Brake,
        Self::Hold,
        Self::Fault,
        Self::Outage,
        Self::Restore,
        Self::Repeated,
    ];

    /// Returns the name used in the admin API, selectors and metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Brake => "brake",
            Self::Hold => "hold",
            Self::Fault => "fault",
            Self::Outage => "outage",
            Self::Restore => "restore",
            Self::Repeated => "repeated",
        }
    }

    /// Returns the reason as a clause that follows the word "because" in a message.
    #[must_use]
    pub const fn explanation(self) -> &'static str {
        match self {
            Self::Brake => "too many machines changed their power state within a short time",
            Self::Hold => "an operator holds all power corrections",
            Self::Fault => "its BMC reported a hardware fault",
            Self::Outage => {
                "its BMC or the conductors were down, as in a power outage, or its BMC did not start it"
            }
            Self::Restore => "the cluster was restored from a backup",
            Self::Repeated => "it has gone off three times within an hour",
        }
    }
}

impl Held {
    /// A hold without a hardware fault.
    pub const fn new(expected: PowerState, reason: HoldReason, since: WallMs) -> Self {
        Self {
            expected,
            reason,
            since,
            fault: None,
            allows_tenant: false,
        }
    }
}
