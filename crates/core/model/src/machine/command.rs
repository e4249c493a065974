//! The commands that change a machine or its BMC.

use super::boot::{BootMode, BootOrder};
use super::indicator::Indicator;
use super::job::Job;
use super::power::{PowerAction, PowerReading};
use crate::json::Json;
use crate::level::Since;
use crate::secret::Secret;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A single command to a machine's BMC. Success only means that the BMC has accepted the command;
/// the caller has to wait for its effect.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum BmcCommand {
    /// Changes the machine's power state, or sends it a diagnostic interrupt (NMI).
    Power(PowerAction),
    /// Set the boot device: IPMI boot flags; Redfish boot override.
    SetBootDevice(BootOrder),
    /// Boot in this mode: Redfish `BootSourceOverrideMode`.
    SetBootMode(BootMode),
    /// Enable or disable secure boot: Redfish `SecureBootEnable`.
    SetSecureBoot(bool),
    /// Change these BIOS settings at the next start: values by name.
    ApplyBios(Json),
    /// Bring all BIOS settings back to those of the factory at the next start.
    ResetBios,
    /// Set an indicator LED.
    SetIndicator(Indicator),
    /// Send a raw IPMI request, given as bytes such as `0x00 0x01`.
    SendRaw(Box<str>),
    /// Restart the BMC.
    ResetBmc {
        /// Whether to keep the BMC's sessions and settings, where it supports that.
        warm: bool,
    },
    /// Eject virtual media from the drives of this kind (`cd`, `dvd`, `usb`, `floppy`), or from all
    /// drives if `None`. This can be a comma-separated list of kinds.
    EjectMedia(Option<Box<str>>),
    /// Create an event subscription with these fields of a Redfish `EventDestination`.
    Subscribe(Json),
    /// Delete the event subscription with this id.
    Unsubscribe(Box<str>),
    /// Put the image at this address into the virtual CD drive, in place of what is in it.
    InsertMedia(Box<str>),
    /// Start a job: an operation that the BMC carries out asynchronously. The number distinguishes
    /// the job from the node's other jobs.
    #[serde(serialize_with = "Since::<2>::variant")]
    Job(Box<(u64, Job)>),
    /// Delete all entries of the event log.
    #[serde(serialize_with = "Since::<2>::unit_variant")]
    ClearLog,
    /// Boot the image at this address: Redfish boot override with `HttpBootUri`.
    #[serde(serialize_with = "Since::<2>::variant")]
    SetHttpBoot(Box<(BootOrder, Box<str>)>),
    /// Change the password of the account that the BMC session belongs to.
    #[serde(serialize_with = "Since::<3>::variant")]
    SetPassword(NewPassword),
    /// Set the clock of the BMC, and read it back.
    #[serde(serialize_with = "Since::<4>::variant")]
    SetClock(Box<ClockSetting>),
    /// Remove the boot override, so that the firmware's own order applies.
    #[serde(serialize_with = "Since::<4>::unit_variant")]
    ClearBootDevice,
}

/// The argument of [`BmcCommand::SetClock`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct ClockSetting {
    /// Redfish's `DateTime`; `None` for the time at which the command is sent.
    pub time: Option<Box<str>>,
    /// Redfish's `DateTimeLocalOffset`, such as `+02:00`; `None` leaves it unchanged.
    pub offset: Option<Box<str>>,
    /// Whether to change nothing if the clock shows the current time.
    pub only_if_wrong: bool,
}

/// The argument of [`BmcCommand::SetPassword`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct NewPassword {
    /// Never stored, so the node's lock describes the command without it.
    #[serde(skip)]
    pub password: Secret<Box<str>>,
}

impl BmcCommand {
    /// Whether the command starts or restarts the machine.
    #[must_use]
    pub const fn is_start(&self) -> bool {
        use PowerAction::{Cycle, On, Reset, SoftReset};
        matches!(self, Self::Power(On | Reset | SoftReset | Cycle))
    }

    /// Returns the boot device override that this command sets, if any.
    pub fn boot_order(&self) -> Option<BootOrder> {
        match self {
            Self::SetBootDevice(order) => Some(*order),
            Self::SetHttpBoot(http_boot) => Some(http_boot.0),
            _ => None,
        }
    }

    /// Whether `stored`, the command in a node's lock, describes this one.
    #[must_use]
    pub fn is_stored_as(&self, stored: &Self) -> bool {
        matches!((self, stored), (Self::SetPassword(_), Self::SetPassword(_))) || self == stored
    }

    /// Whether the command is idempotent. The other commands restart or interrupt something each
    /// time.
    #[must_use]
    pub const fn is_repeatable(&self) -> bool {
        match self {
            Self::Power(action) => {
                matches!(
                    action,
                    PowerAction::On | PowerAction::Off | PowerAction::SoftOff
                )
            }
            Self::SetBootDevice(_)
            | Self::SetHttpBoot(_)
            | Self::SetBootMode(_)
            | Self::SetSecureBoot(_)
            | Self::ApplyBios(_)
            | Self::ResetBios
            | Self::ClearLog
            | Self::SetClock(_)
            | Self::ClearBootDevice
            | Self::SetIndicator(_)
            | Self::EjectMedia(_)
            | Self::InsertMedia(_) => true,
            Self::SendRaw(_)
            | Self::ResetBmc { .. }
            | Self::Job(_)
            // A BMC with a password history declines the same password a second time.
            | Self::SetPassword(_)
            | Self::Subscribe(_)
            | Self::Unsubscribe(_) => false,
        }
    }

    /// Whether the BMC loads or stores data before it responds, and is therefore slow.
    #[must_use]
    pub const fn is_laborious(&self) -> bool {
        matches!(
            self,
            Self::ApplyBios(_)
                | Self::ResetBios
                | Self::ClearLog
                | Self::EjectMedia(_)
                | Self::InsertMedia(_)
                | Self::SetHttpBoot(_)
                | Self::SetPassword(_)
                | Self::Job(_)
        )
    }

    /// Returns the time limit from the submission of the command to the BMC's response. The command
    /// is never sent after this time. A conductor that takes over the node relies on that if it
    /// cannot end the previous conductor's BMC session: it waits this long to rule out a delayed
    /// command.
    #[must_use]
    pub const fn limit(&self) -> Duration {
        if self.is_laborious() {
            Duration::from_secs(120)
        } else {
            Duration::from_secs(30)
        }
    }

    /// Returns the power state that results from this command, if the command changes the power.
    #[must_use]
    pub const fn leads_to(&self) -> Option<PowerReading> {
        match self {
            Self::Power(action) => action.leads_to(),
            _ => None,
        }
    }

    /// Returns the name of the operation without its arguments, for errors and logs.
    #[must_use]
    pub const fn operation(&self) -> &'static str {
        match self {
            Self::Power(action) => action.operation(),
            Self::SetBootDevice(_) => "set boot device",
            Self::ClearBootDevice => "clear boot device",
            Self::SetHttpBoot(_) => "set HTTP boot",
            Self::SetBootMode(_) => "set boot mode",
            Self::SetSecureBoot(_) => "set secure boot",
            Self::ApplyBios(_) => "apply BIOS settings",
            Self::ResetBios => "reset BIOS settings",
            Self::ClearLog => "clear event log",
            Self::SetClock(_) => "set BMC clock",
            Self::SetIndicator(_) => "set indicator",
            Self::SetPassword(_) => "set password",
            Self::SendRaw(_) => "send raw bytes",
            Self::ResetBmc { .. } => "restart BMC",
            Self::EjectMedia(_) => "eject virtual media",
            Self::InsertMedia(_) => "insert virtual media",
            Self::Subscribe(_) => "create subscription",
            Self::Unsubscribe(_) => "delete subscription",
            Self::Job(numbered) => numbered.1.operation(),
        }
    }
}

impl fmt::Display for BmcCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.operation())?;
        match self {
            Self::SetBootDevice(order) => write!(f, " {}", order.device),
            Self::SetBootMode(mode) => write!(f, " {mode}"),
            Self::SetSecureBoot(on) => write!(f, " {}", if *on { "on" } else { "off" }),
            // The arguments of the other commands may be long or secret.
            _ => Ok(()),
        }
    }
}
