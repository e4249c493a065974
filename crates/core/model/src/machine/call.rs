//! The requests that can be sent to a machine.

use super::command::BmcCommand;
use super::event_log::LogSource;
use super::events::EventRequest;
use super::job::Receipt;
use super::provision::ProvisionCall;
use super::sensor::SensorSource;
use crate::level::Since;
use serde::{Deserialize, Serialize};
use std::fmt;

/// One request concerning a machine. It goes to the BMC, unless it is a [`ProvisionCall`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Call {
    /// Reads the power state, and opens a BMC session where there is none.
    ReadPower,
    /// Reads the vendor of the BMC or its machine.
    Identify,
    /// Reads what the machine boots from, and how.
    ReadBoot,
    /// Reads BIOS settings and firmware versions.
    ReadFirmware,
    /// Reads the hardware inventory.
    ReadInventory,
    /// Reads the indicator LEDs.
    ReadIndicators,
    /// Reads the BMC's event subscriptions.
    ReadSubscriptions,
    /// Sends a command, but only within the given BMC session. Another conductor can therefore end
    /// that session to ensure that a delayed command has no effect.
    Send {
        /// The command.
        command: BmcCommand,
        /// The BMC session that was recorded in the Raft log, together with the command, before
        /// sending it.
        session: BmcSession,
    },
    /// Ends a BMC session, even one that another conductor opened.
    EndSession(BmcSession),
    /// Performs a `ProvisionCall`. The BMC is not involved.
    Provision(ProvisionCall),
    /// Reads the Redfish resource at this path as it is.
    #[serde(serialize_with = "Since::<2>::variant")]
    ReadResource(Box<str>),
    /// Reads the sensors of one source.
    #[serde(serialize_with = "Since::<2>::variant")]
    ReadSensors(SensorSource),
    /// Reads the Redfish task at this path, which shows the progress of a BMC job such as a
    /// firmware update.
    #[serde(serialize_with = "Since::<2>::variant")]
    ReadTask(Box<str>),
    /// Reads the RAID controllers.
    #[serde(serialize_with = "Since::<2>::unit_variant")]
    ReadStorage,
    /// Reads what is in the virtual drives.
    #[serde(serialize_with = "Since::<2>::unit_variant")]
    ReadMedia,
    /// Reads a part of the event log.
    #[serde(serialize_with = "Since::<2>::variant")]
    ReadLog(Box<LogSource>),
    /// Reads the BIOS attribute registry.
    #[serde(serialize_with = "Since::<2>::unit_variant")]
    ReadBiosRegistry,
    /// Reads the power state in a new BMC session, so that the credentials are checked.
    #[serde(serialize_with = "Since::<3>::unit_variant")]
    LogIn,
    /// Reads the BMC's lists of tasks and jobs.
    #[serde(serialize_with = "Since::<3>::unit_variant")]
    ReadTasks,
    /// Reads what `ReadFirmware` reads, and the versions of all other parts.
    #[serde(serialize_with = "Since::<3>::unit_variant")]
    ReadFirmwareInventory,
    /// Finds out how the BMC's events can be received, and creates or checks baton's subscription.
    #[serde(serialize_with = "Since::<3>::variant")]
    WatchEvents(Box<EventRequest>),
    /// Reads the sensors that can forbid a start and, if the health is critical, all other parts.
    #[serde(serialize_with = "Since::<4>::unit_variant")]
    ReadFaults,
    /// Reads the UUID of the machine.
    #[serde(serialize_with = "Since::<4>::unit_variant")]
    ReadSystemUuid,
    /// Makes the reads that a job needs, so that a `Send` of it soon afterwards is one request.
    #[serde(serialize_with = "Since::<6>::variant")]
    PrepareJob(Box<(u64, super::Job)>),
    /// Searches for leak detectors, and reads them. The next call continues an unfinished search.
    #[serde(serialize_with = "Since::<6>::unit_variant")]
    ReadLeaks,
    /// Reads these leak detectors, and searches only if one of them has gone.
    #[serde(serialize_with = "Since::<7>::variant")]
    ReadDetectors(Box<super::LeakDetectors>),
    /// Reads the boot override, and the URL for UEFI HTTP boot.
    #[serde(serialize_with = "Since::<9>::unit_variant")]
    ReadHttpBoot,
}

impl Call {
    /// Returns the name of the operation, for errors and logs.
    #[must_use]
    pub const fn operation(&self) -> &'static str {
        match self {
            Self::ReadPower | Self::LogIn => "power status",
            Self::Identify | Self::ReadSystemUuid => "identify",
            Self::ReadBoot | Self::ReadHttpBoot => "get boot device",
            Self::ReadFirmware | Self::ReadFirmwareInventory => "get firmware",
            Self::ReadBiosRegistry => "get BIOS registry",
            Self::ReadInventory => "inspect",
            Self::ReadIndicators => "get indicators",
            Self::ReadSubscriptions => "get subscriptions",
            Self::WatchEvents(_) => "subscribe to events",
            Self::ReadResource(_) => "get resource",
            Self::ReadSensors(_) => "get sensors",
            Self::ReadLeaks | Self::ReadDetectors(_) => "get leak detectors",
            Self::ReadFaults => "get hardware faults",
            Self::ReadLog(_) => "get event log",
            Self::ReadTask(_) => "get task",
            Self::PrepareJob(_) => "prepare job",
            Self::ReadTasks => "list tasks",
            Self::ReadStorage => "get RAID volumes",
            Self::ReadMedia => "get virtual media",
            Self::Send { command, .. } => command.operation(),
            Self::EndSession(_) => "end session",
            Self::Provision(call) => call.operation(),
        }
    }

    /// Whether the call can change the machine. Such a call must be recorded in the node's lock
    /// (the `Intent` in its record) before it is sent.
    #[must_use]
    pub const fn is_write(&self) -> bool {
        matches!(self, Self::Send { .. })
    }

    /// Whether the call looks for hardware faults that can forbid a start.
    #[must_use]
    pub const fn reads_faults(&self) -> bool {
        matches!(
            self,
            Self::ReadFaults | Self::ReadLeaks | Self::ReadDetectors(_)
        )
    }

    /// Whether the call polls the progress of a firmware upload. The uploading conductor knows that
    /// progress without asking the BMC.
    #[must_use]
    pub fn is_about_upload(&self) -> bool {
        matches!(self, Self::ReadTask(task) if task.starts_with(Receipt::UPLOAD))
    }

    /// Whether the call may be sent only while this conductor has the *lease* on the node. Having
    /// the lease means that the conductor's right to manage nodes has not expired, and that it
    /// holds the node's lock.
    #[must_use]
    pub const fn needs_lease(&self) -> bool {
        match self {
            Self::Provision(call) => !matches!(call, ProvisionCall::FindVif(_)),
            _ => matches!(self, Self::Send { .. } | Self::EndSession(_)),
        }
    }

    /// Whether the call can be slow, because it waits for the machine or needs many requests. Such
    /// a call gets the same timeout as a BMC command, and its duration is not used to estimate
    /// network latency.
    #[must_use]
    pub const fn is_long(&self) -> bool {
        match self {
            Self::ReadFirmware
            | Self::ReadBiosRegistry
            | Self::ReadInventory
            | Self::ReadIndicators
            | Self::ReadSubscriptions
            | Self::WatchEvents(_)
            | Self::ReadFirmwareInventory
            | Self::ReadTask(_)
            | Self::ReadTasks
            | Self::PrepareJob(_)
            | Self::ReadFaults
            | Self::ReadLeaks
            | Self::ReadDetectors(_)
            | Self::ReadStorage
            | Self::ReadMedia
            | Self::ReadHttpBoot
            | Self::ReadResource(_)
            | Self::ReadSensors(_)
            | Self::ReadLog(_)
            | Self::LogIn
            | Self::Send { .. }
            | Self::Provision(_) => true,
            Self::ReadPower
            | Self::Identify
            | Self::ReadSystemUuid
            | Self::ReadBoot
            | Self::EndSession(_) => false,
        }
    }

    /// Whether the BMC needs long to compute the response, or the call consists of about a hundred
    /// requests. The BMC's usual latency does not predict the duration of such a call. For
    /// comparison, Ironic allows 60 s for each single request.
    #[must_use]
    pub const fn is_laborious(&self) -> bool {
        match self {
            Self::ReadFirmware
            | Self::ReadBiosRegistry
            | Self::ReadInventory
            | Self::ReadFirmwareInventory
            | Self::ReadTasks
            | Self::PrepareJob(_)
            | Self::ReadFaults
            | Self::ReadLeaks
            | Self::ReadDetectors(_)
            | Self::ReadStorage => true,
            Self::Send { command, .. } => command.is_laborious(),
            _ => false,
        }
    }
}

/// Identifies a BMC session, so that another conductor can end it. Contains no secret.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum BmcSession {
    /// The managed system's session id (IPMI 2.0 §22.19, Close Session).
    Ipmi(u32),
    /// The path of the Redfish session resource (DSP0266 §13.3.4.4).
    Redfish(Box<str>),
    /// The BMC is used without sessions (Redfish basic authentication), so a delayed command cannot
    /// be stopped at the BMC. A conductor that takes over the node instead waits until the
    /// command's time limit has passed.
    Unbound,
}

impl fmt::Display for BmcSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ipmi(id) => write!(f, "IPMI session {id:#010x}"),
            Self::Redfish(path) => write!(f, "Redfish session {path}"),
            Self::Unbound => f.write_str("no session"),
        }
    }
}
