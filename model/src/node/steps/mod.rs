//! The steps engine: what a node's clean, deploy and service steps are, in which order they run, and what is known about
//! them after a takeover.
//!
//! The list of a flow and the place in it are kept in `driver_internal_info`, the running step in `clean_step`,
//! `deploy_step` or `service_step`, as Ironic does. Each step is written there before it begins, so whoever owns the
//! node next knows which one was running ([`after_takeover`]).

mod catalog;
mod interruption;
mod list;
mod progress;
mod request;
mod runbook;
pub(super) mod speed_select;

#[cfg(test)]
mod tests;

use super::jobs::JobStep;
use super::power::PowerRequest;
use super::provision::ProvisionState;

pub use crate::machine::Flow;
pub use catalog::{all_steps, is_for_children, name_of, named_children};
pub(crate) use catalog::{fake_failure, fake_findings, kind, name, uses_agent};
pub(crate) use interruption::{end_later, forget_ramdisk, has_begun, is_to_end, leave_steps};
pub use list::{automated, deploy, needs_agent_again};
pub(crate) use list::{unlisted, with_offers};
pub use progress::{Progress, Resume, after_takeover};
pub(crate) use progress::{is_manual, step_of};
pub(crate) use request::end_lease;
pub use request::{LESSEE, check, wanted};
pub use runbook::CleaningRunbooks;

impl Flow {
    /// The flow whose steps a state runs, waits for or holds.
    #[must_use]
    pub const fn of(state: ProvisionState) -> Option<Self> {
        match state {
            ProvisionState::Cleaning | ProvisionState::CleanWait | ProvisionState::CleanHold => {
                Some(Self::Clean)
            }
            ProvisionState::Deploying
            | ProvisionState::WaitCallBack
            | ProvisionState::DeployHold => Some(Self::Deploy),
            ProvisionState::Servicing
            | ProvisionState::ServiceWait
            | ProvisionState::ServiceHold => Some(Self::Service),
            _ => None,
        }
    }
}

/// What is done to BIOS settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BiosChange {
    /// Some get other values.
    Apply,
    /// All get those of the factory.
    Reset,
}

/// What a step does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Brings the machine into a power state.
    Power(PowerRequest),
    /// Brings the node's child nodes into a power state, and not the node.
    Children(PowerRequest),
    /// Stops until a user says `unhold`.
    Hold,
    /// Lets so many seconds pass.
    Wait(u32),
    /// Changes BIOS settings, which takes a restart.
    Bios(BiosChange),
    /// Chooses a performance profile of the processors, for their next start.
    SpeedSelect,
    /// Has the BMC carry out jobs.
    Jobs(JobStep),
    /// Clears the event log of the BMC.
    ClearLog,
    /// Boots the ramdisk with the deploy agent.
    Ramdisk,
    /// Boots the medium or the volume that the instance consists of, now and from now on.
    LiveMedium,
    /// Something that the deploy agent does.
    Agent,
    /// Makes the written disk bootable.
    FinishDisk,
    /// Switches the machine off, and has it boot from its disk from now on.
    EndRamdisk,
    /// Something that a fake interface does at once.
    Instant,
    /// Something that goes on after the conductor has let go of the node; its end is reported later.
    Asynchronous,
}

impl Kind {
    /// Whether a step that was interrupted may simply be run again. A machine that was being restarted may have come
    /// back already; restarting it once more is not what was asked for.
    #[must_use]
    pub const fn is_repeatable(self) -> bool {
        match self {
            Self::Power(PowerRequest::On | PowerRequest::Off | PowerRequest::SoftOff)
            // Their owners know a request that they have had.
            | Self::Children(_)
            | Self::ClearLog
            | Self::Hold
            | Self::Wait(_)
            | Self::SpeedSelect
            // Settings that are there already are not told again, and a reset changes nothing the second time.
            | Self::Bios(_)
            // The record says how far each job is.
            | Self::Jobs(_)
            // The agent knows what it has done.
            | Self::Ramdisk
            // It keeps nothing, so another start loses nothing.
            | Self::LiveMedium
            | Self::Agent
            | Self::FinishDisk
            | Self::EndRamdisk
            | Self::Instant => true,
            Self::Power(PowerRequest::Reboot | PowerRequest::SoftReboot) | Self::Asynchronous => {
                false
            }
        }
    }
}
