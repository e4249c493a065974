//! What can be said to a machine.

use super::agent::AgentCall;
use super::command::BmcCommand;
use super::event_log::LogSource;
use super::job::Receipt;
use super::sensor::SensorSource;
use crate::level::Since;
use serde::{Deserialize, Serialize};
use std::fmt;

/// One call of a machine: of its BMC, or of the deploy agent that runs in it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Call {
    /// Reads the power state, and opens a BMC session where there is none.
    ReadPower,
    /// Asks who made the BMC or its machine.
    Identify,
    /// Reads what the machine boots from, and how.
    ReadBoot,
    /// Reads BIOS settings and firmware versions.
    ReadFirmware,
    /// Reads what the machine is made of.
    ReadInventory,
    /// Reads the lights that help to find the machine in its rack.
    ReadIndicators,
    /// Reads where the BMC sends its events.
    ReadSubscriptions,
    /// Sends a command, in this BMC session and in no other. Whoever ends the session has fenced the command off.
    Send {
        /// The command.
        command: BmcCommand,
        /// The session that the log names for it.
        session: BmcSession,
    },
    /// Ends a BMC session, whoever opened it.
    EndSession(BmcSession),
    /// Has something done by the deploy agent. It does not go to the BMC.
    Agent(AgentCall),
    /// Reads the Redfish resource at this path as it is.
    #[serde(serialize_with = "Since::<2>::variant")]
    ReadResource(Box<str>),
    /// Reads the sensors of one source.
    #[serde(serialize_with = "Since::<2>::variant")]
    ReadSensors(SensorSource),
    /// Reads the task of a job at this path.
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
    /// Reads what the BIOS settings can be.
    #[serde(serialize_with = "Since::<2>::unit_variant")]
    ReadBiosRegistry,
    /// Reads the power state in a new BMC session, so that the credentials are checked.
    #[serde(serialize_with = "Since::<3>::unit_variant")]
    LogIn,
}

impl Call {
    /// The words of errors and logs.
    #[must_use]
    pub const fn operation(&self) -> &'static str {
        match self {
            Self::ReadPower | Self::LogIn => "power status",
            Self::Identify => "identify",
            Self::ReadBoot => "get boot device",
            Self::ReadFirmware => "get firmware",
            Self::ReadBiosRegistry => "get BIOS registry",
            Self::ReadInventory => "inspect",
            Self::ReadIndicators => "get indicators",
            Self::ReadSubscriptions => "get subscriptions",
            Self::ReadResource(_) => "get resource",
            Self::ReadSensors(_) => "get sensors",
            Self::ReadLog(_) => "get event log",
            Self::ReadTask(_) => "get task",
            Self::ReadStorage => "get RAID volumes",
            Self::ReadMedia => "get virtual media",
            Self::Send { command, .. } => command.operation(),
            Self::EndSession(_) => "end session",
            Self::Agent(call) => call.operation(),
        }
    }

    /// Whether it may change the machine. Every such call needs an open intent that announces it.
    #[must_use]
    pub const fn is_write(&self) -> bool {
        matches!(self, Self::Send { .. })
    }

    /// Whether it asks how far an upload is, which the conductor knows without the BMC.
    #[must_use]
    pub fn is_about_upload(&self) -> bool {
        matches!(self, Self::ReadTask(task) if task.starts_with(Receipt::UPLOAD))
    }

    /// Whether it may leave only while the lease on the node holds.
    #[must_use]
    pub const fn needs_lease(&self) -> bool {
        match self {
            Self::Agent(call) => !matches!(call, AgentCall::FindVif(_)),
            _ => matches!(self, Self::Send { .. } | Self::EndSession(_)),
        }
    }

    /// Whether its time says nothing about the network, and it is given as much as a command: it may wait for the machine,
    /// or takes many requests.
    #[must_use]
    pub const fn is_long(&self) -> bool {
        match self {
            Self::ReadFirmware
            | Self::ReadBiosRegistry
            | Self::ReadInventory
            | Self::ReadIndicators
            | Self::ReadSubscriptions
            | Self::ReadTask(_)
            | Self::ReadStorage
            | Self::ReadMedia
            | Self::ReadResource(_)
            | Self::ReadSensors(_)
            | Self::ReadLog(_)
            | Self::LogIn
            | Self::Send { .. }
            | Self::Agent(_) => true,
            Self::ReadPower | Self::Identify | Self::ReadBoot | Self::EndSession(_) => false,
        }
    }

    /// Whether the BMC has to work for the answer, or is asked a hundred things. How fast it is otherwise does not tell how long
    /// that takes: Ironic gives each single request 60 s.
    #[must_use]
    pub const fn is_laborious(&self) -> bool {
        match self {
            Self::ReadFirmware
            | Self::ReadBiosRegistry
            | Self::ReadInventory
            | Self::ReadStorage => true,
            Self::Send { command, .. } => command.is_laborious(),
            _ => false,
        }
    }
}

/// Names one session at a BMC, enough for another conductor to end it. Holds no secret.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum BmcSession {
    /// The managed system's session id (IPMI 2.0 §22.19, Close Session).
    Ipmi(u32),
    /// The path of the Redfish session resource (DSP0266 §13.3.4.4).
    Redfish(Box<str>),
    /// The BMC is used without sessions (Redfish basic authentication), so nothing at the BMC stops a late command: a
    /// successor waits until the command's time limit has passed.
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
