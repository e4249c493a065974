//! The log of a simulated machine's events other than power changes: boots, steps of the deploy
//! agent, virtual media and BMC jobs.
//!
//! Tests use this log to prove that a disk was erased or that a job was sent only once,
//! independently of the conductor's records. Power changes are logged separately, in the
//! [`Journal`](crate::journal::Journal). Both logs use the clock of the farm (the set of all
//! simulated BMCs).

use crate::ring::Ring;
use baton_model::env::Mono;
use serde::{Deserialize, Serialize};

/// The device that a machine booted from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Device {
    /// Its own disk.
    Disk,
    /// The network, with iPXE.
    Network,
    /// An ISO image: a virtual CD, or UEFI HTTP boot.
    Medium,
}

/// Something that a machine or its BMC did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// The machine began to boot.
    Boot {
        /// The boot device.
        device: Device,
    },
    /// The deploy agent has looked up its node in the Ironic API.
    AgentStarted {
        /// The token that authenticates the agent's heartbeats.
        token: String,
        /// The URL of the agent's command API.
        url: String,
    },
    /// The agent began a step.
    StepStarted {
        /// The step's name without the name of its hardware interface, such as `write_image`.
        step: String,
    },
    /// The step succeeded.
    StepFinished {
        /// Its name.
        step: String,
    },
    /// The agent has executed the command `system.lockdown`, which stops its API permanently.
    Lockdown,
    /// The agent has started the installed system by kexec.
    Kexec,
    /// A virtual medium was inserted.
    MediumInserted,
    /// A virtual drive was emptied.
    MediumEjected,
    /// A request for a firmware or RAID job arrived.
    JobReceived {
        /// The firmware to install, such as `bios-2.0`, or the request to the RAID controller.
        job: String,
        /// Whether the BMC created a task for the request.
        accepted: bool,
    },
    /// The BMC could not fetch the file of the job, and installs nothing.
    JobNotFetched {
        /// The job, as in `JobReceived`.
        job: String,
    },
    /// The job begins at the next boot.
    JobScheduled {
        /// The job, as in `JobReceived`.
        job: String,
    },
    /// The BMC began to apply the job.
    JobRunning {
        /// The job, as in `JobReceived`.
        job: String,
        /// How long the job runs, unless the machine's power state changes meanwhile.
        for_ms: u64,
    },
    /// A client did something that can damage a real machine.
    Harm {
        /// What the client did.
        harm: Harm,
        /// The job, as in `JobReceived`.
        job: String,
    },
}

/// What a client must never do to a BMC that has jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Harm {
    /// It changed the power while the job ran.
    PowerChanged,
    /// It reset the BMC while the job ran.
    BmcReset,
    /// It sent the job while another one ran.
    Overlapping,
    /// It sent the job again, before the first one had taken effect.
    Repeated,
    /// It named another component in `Targets` than the file is for.
    WrongTarget,
}

/// An event with its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The sequence number of this entry in the machine's log, starting at 1.
    pub seq: u64,
    /// When it happened on the farm's clock.
    pub at_ms: u64,
    /// What happened.
    #[serde(flatten)]
    pub event: Event,
}

/// The newest events of one machine.
pub type Activity = Ring<Entry>;

impl Activity {
    /// Appends an event, and drops the oldest one if the log is full.
    pub fn write(&mut self, Mono(at_ms): Mono, event: Event) {
        self.push(|seq| Entry { seq, at_ms, event });
    }
}
