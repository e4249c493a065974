//! Requests to the deploy agent, the program in a ramdisk that works inside the machine.

use crate::json::Json;
use serde::{Deserialize, Serialize};

/// A kind of operation that consists of a list of steps, as in Ironic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Flow {
    /// Clean steps, manual or automated.
    Clean,
    /// Deploy steps.
    Deploy,
    /// Service steps.
    Service,
}

impl Flow {
    /// Every flow.
    pub const ALL: [Self; 3] = [Self::Clean, Self::Deploy, Self::Service];

    /// Returns the name used in field names, messages, and commands of the agent.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Deploy => "deploy",
            Self::Service => "service",
        }
    }
}

/// A request to the deploy agent.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum AgentCall {
    /// Return the hardware inventory.
    ReadInventory,
    /// Let a user log in with the rescue password of the node. The agent then exits, and the
    /// ramdisk keeps running.
    Rescue,
    /// List the available steps.
    ListSteps(Flow),
    /// Carry out a step.
    RunStep {
        /// The flow that the step belongs to.
        flow: Flow,
        /// The number of steps that the agent has run before this one, counted from the agent's
        /// start.
        number: u32,
        /// The step, as it was listed.
        step: Json,
        /// The [`AgentSteps::version`] that the agent returned when it listed its steps.
        version: Json,
    },
    /// Flush cached writes to the disks, and make the disk bootable if that is still needed.
    FinishDisk,
    /// Shut down the agent's API. This is for a machine that stays powered on while it is connected
    /// to the networks of its instance. It is not an error if the agent is gone already.
    LockDown,
    /// Load the kernel of the written disk for kexec. That changes nothing on the disk.
    LoadKernel,
    /// Jump into the loaded kernel.
    StartKernel,
}

impl AgentCall {
    /// Returns the name of the operation, for errors and logs.
    #[must_use]
    pub const fn operation(&self) -> &'static str {
        match self {
            Self::ReadInventory => "read inventory from the agent",
            Self::Rescue => "set the rescue password",
            Self::ListSteps(_) => "list steps of the agent",
            Self::RunStep { .. } => "run step in the agent",
            Self::FinishDisk => "make the disk bootable",
            Self::LockDown => "lock the agent down",
            Self::LoadKernel => "load the installed kernel",
            Self::StartKernel => "start the installed kernel",
        }
    }
}

/// The steps that the agent offers.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AgentSteps {
    /// Each as the agent describes it: `interface`, `step`, `priority`, `abortable`, `argsinfo`.
    pub steps: Vec<Json>,
    /// The versions of the agent's hardware managers; sent back with each step.
    pub version: Json,
    /// The network port for a system that `baton deploy` installs. It stays on this conductor.
    #[serde(skip)]
    pub port: Option<Box<SystemPort>>,
    /// What that system gets from a network file. It stays on this conductor.
    #[serde(skip)]
    pub network: crate::nic::cards::FromFile,
    /// The mode in which the ramdisk has booted. It stays on this conductor.
    #[serde(skip)]
    pub boot_mode: Option<super::BootMode>,
    /// The disks that the agent has listed. It stays on this conductor.
    #[serde(skip)]
    pub inventory: crate::disks::DiskInventory,
    /// Whether a site's own hardware manager has the RAID steps, which can then be for a
    /// controller. It stays on this conductor.
    #[serde(skip)]
    pub has_own_raid_steps: bool,
    /// What the agent offers for a cleaning, if a deployment may have to erase the disks. It stays
    /// on this conductor.
    #[serde(skip)]
    pub of_cleaning: Option<Box<Self>>,
    /// The machine's remote disks; `None` if the stored ones count. It stays on this conductor.
    #[serde(skip)]
    pub remote_disks: Option<Box<crate::disks::RemoteDisks>>,
}

/// The network port that an installed system configures.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SystemPort {
    /// In lower case.
    pub mac: Box<str>,
    /// Whether its network has IPv4.
    pub has_ipv4: bool,
    /// Whether its network has IPv6.
    pub has_ipv6: bool,
}
