//! The log of a simulated machine's events other than power changes: boots, agent steps, virtual
//! media and BMC jobs.
//!
//! Tests use it to prove that a disk was erased or that a job was sent once, independently of the
//! conductor's records. Power has its own [`Journal`](crate::journal::Journal) on the same clock.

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
    /// The agent has found its node.
    AgentStarted {
        /// The token that authenticates the agent's heartbeats.
        token: String,
        /// The URL of the agent's command API.
        url: String,
    },
    /// The agent began a step.
    StepStarted {
        /// Its name without the interface, such as `write_image`.
        step: String,
    },
    /// The step succeeded.
    StepFinished {
        /// Its name.
        step: String,
    },
    /// The agent has stopped its API for good.
    Lockdown,
    /// A virtual medium was inserted.
    MediumInserted,
    /// A virtual drive was emptied.
    MediumEjected,
    /// A request for a firmware or RAID job arrived.
    JobReceived {
        /// The firmware, such as `bios-2.0`, or the request to the RAID controller.
        job: String,
        /// Whether the BMC created a task for the request.
        accepted: bool,
    },
    /// The BMC could not fetch the file of the job, and installs nothing.
    JobNotFetched {
        /// The job, as in `JobReceived`.
        job: String,
    },
    /// The BMC began to apply the job.
    JobRunning {
        /// The job, as in `JobReceived`.
        job: String,
        /// How long the job runs, unless the power changes.
        for_ms: u64,
    },
}

/// An event with its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Counts the entries of this machine, from 1.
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
