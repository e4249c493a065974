//! Power readings and power actions.

use crate::level::Since;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The power state as a BMC reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PowerReading {
    /// On and settled.
    On,
    /// Off and settled.
    Off,
    /// In transition to on (Redfish `PoweringOn`). It counts as neither on nor off, unless it lasts
    /// until the timeout of a power-on.
    PoweringOn,
    /// In transition to off (Redfish `PoweringOff`).
    PoweringOff,
    /// The BMC responded without a usable state (null or an unknown value).
    Unknown,
    /// The machine has power, but does not run (Redfish `Paused`). It counts as on, but does not
    /// fulfil a request to power it on.
    #[serde(serialize_with = "Since::<3>::unit_variant")]
    Paused,
}

/// What a command does to a machine's power.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PowerAction {
    /// IPMI power up; Redfish `On`.
    On,
    /// IPMI power down; Redfish `ForceOff`.
    Off,
    /// IPMI ACPI soft shutdown; Redfish `GracefulShutdown`.
    SoftOff,
    /// IPMI hard reset; Redfish `ForceRestart`.
    Reset,
    /// IPMI power cycle; Redfish `PowerCycle`, else `ForceRestart`.
    Cycle,
    /// Redfish `GracefulRestart`; IPMI has no such command.
    SoftReset,
    /// Diagnostic interrupt: IPMI pulse diagnostic; Redfish `Nmi`.
    Nmi,
}

impl PowerAction {
    /// The power state that it leads to; a diagnostic interrupt changes none.
    #[must_use]
    pub const fn leads_to(self) -> Option<PowerReading> {
        match self {
            Self::On | Self::Reset | Self::Cycle | Self::SoftReset => Some(PowerReading::On),
            Self::Off | Self::SoftOff => Some(PowerReading::Off),
            Self::Nmi => None,
        }
    }

    /// Returns `ipmitool`'s name of the operation, for errors and logs.
    #[must_use]
    pub const fn operation(self) -> &'static str {
        match self {
            Self::On => "power on",
            Self::Off => "power off",
            Self::SoftOff => "power soft",
            Self::Reset => "power reset",
            Self::Cycle => "power cycle",
            Self::SoftReset => "power soft reset",
            Self::Nmi => "power diag",
        }
    }
}

impl fmt::Display for PowerAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.operation())
    }
}
