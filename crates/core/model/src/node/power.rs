//! Power states and power requests, with Ironic's names.

use crate::level::Since;
use crate::machine::PowerReading;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The recorded power state of a machine. Ironic's `null` is `None` in an `Option<PowerState>`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum PowerState {
    /// The machine is on.
    #[serde(rename = "power on")]
    On,
    /// The machine is off.
    #[serde(rename = "power off")]
    Off,
    /// The BMC itself reported an error on every attempt, until no retry was left.
    #[serde(rename = "error")]
    Error,
}

impl PowerState {
    /// Returns Ironic's name of the state.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::On => "power on",
            Self::Off => "power off",
            Self::Error => "error",
        }
    }

    /// Returns the opposite state; `On` for `Error`.
    #[must_use]
    pub const fn opposite(self) -> Self {
        match self {
            Self::On => Self::Off,
            Self::Off | Self::Error => Self::On,
        }
    }

    /// The settled state that a reading stands for; `None` for transitional and unknown readings.
    #[must_use]
    pub const fn from_reading(reading: PowerReading) -> Option<Self> {
        match reading {
            PowerReading::On | PowerReading::Paused => Some(Self::On),
            PowerReading::Off => Some(Self::Off),
            PowerReading::PoweringOn | PowerReading::PoweringOff | PowerReading::Unknown => None,
        }
    }

    /// Whether a request for this state is fulfilled by `reading`.
    #[must_use]
    pub const fn is_reached(self, reading: PowerReading) -> bool {
        matches!(
            (self, reading),
            (Self::On, PowerReading::On) | (Self::Off, PowerReading::Off)
        )
    }
}

impl fmt::Display for PowerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// How `last_error` begins after a power request has failed or was cancelled, as in Ironic.
pub const FAILED: &str = "Failed to change power state";

/// Formats an optional state for messages; Ironic prints Python's `None`.
#[must_use]
pub fn show(state: Option<PowerState>) -> &'static str {
    state.map_or("None", PowerState::as_str)
}

/// A power change that a user or baton requests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum PowerRequest {
    /// Switch on.
    #[serde(rename = "power on")]
    On,
    /// Switch off, hard.
    #[serde(rename = "power off")]
    Off,
    /// Off and on, hard.
    #[serde(rename = "rebooting")]
    Reboot,
    /// Ask the operating system to shut down.
    #[serde(rename = "soft power off")]
    SoftOff,
    /// Ask the operating system to shut down, then switch on.
    #[serde(rename = "soft rebooting")]
    SoftReboot,
}

impl PowerRequest {
    /// Every request, in Ironic's order.
    pub const ALL: [Self; 5] = [
        Self::On,
        Self::Off,
        Self::Reboot,
        Self::SoftReboot,
        Self::SoftOff,
    ];

    /// Returns Ironic's name of the request.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::On => "power on",
            Self::Off => "power off",
            Self::Reboot => "rebooting",
            Self::SoftOff => "soft power off",
            Self::SoftReboot => "soft rebooting",
        }
    }

    /// Parses Ironic's name of a request.
    #[must_use]
    pub fn parse(word: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|request| request.as_str() == word)
    }

    /// Returns the final state, which is `target_power_state` while the request runs.
    #[must_use]
    pub const fn target(self) -> PowerState {
        match self {
            Self::On | Self::Reboot | Self::SoftReboot => PowerState::On,
            Self::Off | Self::SoftOff => PowerState::Off,
        }
    }

    /// Whether the machine's operating system has to shut itself down. Such a request needs the
    /// longer default timeout.
    #[must_use]
    pub const fn is_soft(self) -> bool {
        matches!(self, Self::SoftOff | Self::SoftReboot)
    }

    /// Whether the request is a reboot. A second reboot would do harm, so a conductor that takes
    /// over the node does not simply repeat it.
    #[must_use]
    pub const fn is_reboot(self) -> bool {
        matches!(self, Self::Reboot | Self::SoftReboot)
    }
}

impl From<PowerState> for PowerRequest {
    /// Returns the hard request that leads to this state. It is never called with `Error`, which
    /// maps to `Off` only to complete the match.
    fn from(state: PowerState) -> Self {
        match state {
            PowerState::On => Self::On,
            PowerState::Off | PowerState::Error => Self::Off,
        }
    }
}

impl fmt::Display for PowerRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The origin of a power request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Caller {
    /// A person or a tool.
    Operator,
    /// Nova. If Nova has not been notified of a power change yet, baton refuses Nova's requests
    /// that would undo the change. Changes that Nova requested itself are exempt.
    Compute,
    /// The conductor of a parent or child node, while it carries out a request for that parent or
    /// child.
    Relative,
    /// An operator's emergency power-off, which does not wait for the tasks of the BMC.
    #[serde(serialize_with = "Since::<4>::unit_variant")]
    Emergency,
    /// Metal3's baremetal-operator, or a caller that looks like Nova and is not `compute_user`.
    #[serde(serialize_with = "Since::<5>::unit_variant")]
    Program,
    /// A fleet operation, unless it is a power action for a machine that the operator has named.
    /// Its start always waits for its turn in the rack.
    #[serde(serialize_with = "Since::<5>::unit_variant")]
    Fleet,
    /// The emergency power-off of a fence. A cluster manager waits for it, and needs proof.
    #[serde(serialize_with = "Since::<7>::unit_variant")]
    Fence,
}

impl Caller {
    /// Whether an operator has made the request, in an emergency or not.
    #[must_use]
    pub const fn is_operator(self) -> bool {
        matches!(self, Self::Operator | Self::Fleet) || self.is_emergency()
    }

    /// Whether the request is an emergency power-off, for a fence or not.
    #[must_use]
    pub const fn is_emergency(self) -> bool {
        matches!(self, Self::Emergency | Self::Fence)
    }
}

/// Why the recorded power state changed; kept with the change and shown to operators.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum PowerCause {
    /// A request through the API.
    User,
    /// Power sync found that the machine's power state differed from the recorded one, or corrected
    /// such a difference.
    Sync,
    /// The BMC responded again after a power fault.
    Recovery,
    /// The first read, while the node became manageable.
    Verify,
    /// A provisioning step.
    Step,
    /// A request of Nova.
    Compute,
    /// The node was adopted. Its power state did not change, but Nova has not been notified of that
    /// state yet.
    Adoption,
    /// A request for the opposite power state failed or was interrupted. The BMC command of that
    /// request could still take effect later.
    Unmet,
    /// Only in a power event: Nova's comparison has tried to stop a machine that should run.
    #[serde(serialize_with = "Since::<8>::unit_variant")]
    Comparison,
}

impl PowerCause {
    /// Returns a text for operators that completes the phrase "changed by".
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::User => "a request through the API",
            Self::Sync => "power sync",
            Self::Recovery => "recovery from a power fault",
            Self::Verify => "verification",
            Self::Step => "a provisioning step",
            Self::Compute => "a request of the compute service",
            Self::Adoption => "adoption",
            Self::Unmet => "a request for another power state, which failed",
            Self::Comparison => "a start that Nova has missed",
        }
    }
}
