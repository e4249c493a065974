//! The clean-up that remains after interrupted work. It is in the record, so it survives a
//! takeover.

use super::provision::ProvisionState;
use serde::{Deserialize, Serialize};

/// The feature level that adds [`Unfinished`]. Below it, only networks and volumes are cleaned up.
pub const LEVEL: u32 = 3;

/// The pending clean-up of a node. The default means that there is none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Unfinished {
    /// The waiting work has released its lock for a request.
    pub suspended: Option<Suspended>,
    /// The power change that the clean-up has to make.
    pub power: Option<PowerCleanup>,
    /// The clean-up has to eject the virtual medium.
    pub eject: bool,
    /// The machine was last started for a ramdisk whose token is revoked. The flow that runs now,
    /// or else the next one, has to end that ramdisk.
    pub ramdisk: bool,
    /// The BMC may still run a job, such as a firmware update. Ends with the maintenance.
    pub job: bool,
    /// A former holder of the lock may still send requests to Neutron, Cinder or a switch.
    pub late_requests: bool,
}

/// How suspended work proceeds when the lock is free again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Suspended {
    /// It continues, as soon as the machine is on.
    Resume,
    /// It fails: a power request has stopped the deploy agent during a step.
    Fail,
}

/// A power change after an abort.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PowerCleanup {
    /// End the ramdisk.
    Stop,
    /// End the ramdisk, start the instance, and make the node `active`.
    StartInstance,
}

impl Unfinished {
    /// Clears the items that are obsolete in the state that the node enters. This is a rule of
    /// `apply`.
    pub(crate) const fn enter(&mut self, state: ProvisionState) {
        self.suspended = None;
        if state.is_working() {
            // The new work takes over from a clean-up that has not run.
            self.ramdisk |= self.eject;
            (self.eject, self.power) = (false, None);
        } else if state.is_stable() {
            self.ramdisk = false;
        }
    }

    /// Whether the clean-up has commands for the BMC now.
    pub const fn needs_bmc(self) -> bool {
        !self.job && (self.eject || self.power.is_some())
    }
}
