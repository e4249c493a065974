//! The clean, deploy and service steps of a node: which ones exist, in which order they run, and
//! whether they can be resumed after a takeover.
//!
//! As in Ironic, a flow's step list and the current index are stored in `driver_internal_info`, and
//! the running step in `clean_step`, `deploy_step` or `service_step`. Each step is stored before it
//! begins, so the next owner of the node knows which one was running ([`after_takeover`]).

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
pub(crate) use interruption::{
    defer_abort, forget_ramdisk, has_begun, is_abort_pending, leave_steps,
};
pub use list::{automated, deploy, needs_agent_again};
pub(crate) use list::{unlisted, with_offers};
pub use progress::{Progress, Resume, after_takeover};
pub(crate) use progress::{is_manual, step_of};
pub(crate) use request::end_lease;
pub use request::{LESSEE, check, request_changes};
pub use runbook::CleaningRunbooks;

impl Flow {
    /// Returns the flow that a working, waiting or hold state belongs to.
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

/// The kind of change to the BIOS settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BiosChange {
    /// Sets some settings to new values.
    Apply,
    /// Resets all settings to the factory defaults.
    Reset,
}

/// The operation that a step performs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Brings the machine into a power state.
    Power(PowerRequest),
    /// Brings the node's child nodes into a power state, but not the node itself.
    Children(PowerRequest),
    /// Stops the flow until a user requests `unhold`.
    Hold,
    /// Waits for this many seconds.
    Wait(u32),
    /// Changes BIOS settings, which requires a restart.
    Bios(BiosChange),
    /// Selects the Intel Speed Select profile of the processors for the next boot.
    SpeedSelect,
    /// Runs jobs on the BMC.
    Jobs(JobStep),
    /// Clears the event log of the BMC.
    ClearLog,
    /// Boots the ramdisk with the deploy agent.
    Ramdisk,
    /// Boots the instance from its live medium or its volume, and makes that boot device
    /// persistent.
    LiveMedium,
    /// Runs a step in the deploy agent.
    Agent,
    /// Makes the written disk bootable.
    FinishDisk,
    /// Switches the machine off, and makes its disk the persistent boot device.
    EndRamdisk,
    /// A step of a fake interface that needs no callback.
    Instant,
    /// A step that continues after the conductor has released the lock. Its end is reported later.
    Asynchronous,
}

impl Kind {
    /// Whether an interrupted step may simply be run again. A reboot may not: the machine may have
    /// restarted already, and a second restart was not requested.
    #[must_use]
    pub const fn is_repeatable(self) -> bool {
        match self {
            Self::Power(PowerRequest::On | PowerRequest::Off | PowerRequest::SoftOff)
            // The owners of the children deduplicate the request by its id.
            | Self::Children(_)
            | Self::ClearLog
            | Self::Hold
            | Self::Wait(_)
            | Self::SpeedSelect
            // Settings that are already applied are not sent again, and a second reset changes
            // nothing.
            | Self::Bios(_)
            // The record has the progress of each job.
            | Self::Jobs(_)
            // The agent keeps the results of the commands that it has run.
            | Self::Ramdisk
            // A live medium keeps no state, so another boot loses nothing.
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
