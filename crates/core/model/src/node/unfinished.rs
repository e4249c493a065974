//! The clean-up that remains after work on a node was interrupted. *Work* is an operation that
//! locks the node, such as a deployment. The clean-up is stored in the node record, so a conductor
//! that takes over the node can finish it.

use super::provision::ProvisionState;
use serde::{Deserialize, Serialize};

/// The pending clean-up of a node. The default means that there is none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Unfinished {
    /// Set while an operation is suspended. The operation was waiting for the machine, and released
    /// the node's lock so that a user's request can run.
    pub suspended: Option<Suspended>,
    /// The power change that the clean-up has to make.
    pub power: Option<PowerCleanup>,
    /// The clean-up has to eject the virtual medium.
    pub eject: bool,
    /// The machine was last started to boot a ramdisk, and the token of that ramdisk's agent has
    /// been revoked. The current operation on the node has to shut the ramdisk down. If none is
    /// running, the next operation has to.
    pub ramdisk: bool,
    /// The BMC could still be running a job, such as a firmware update. The flag is cleared when
    /// the node leaves maintenance.
    pub job: bool,
    /// Requests from a former holder of the node's lock could still reach Neutron, Cinder or a
    /// network switch.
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

/// A power change after an abort or a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PowerCleanup {
    /// Shut the machine down.
    Stop,
    /// Shut the ramdisk down, start the instance, and make the node `active`.
    StartInstance,
}

impl Unfinished {
    /// Clears the items that are obsolete in the provision state that the node enters. It runs when
    /// a Raft log entry is applied, so all versions of baton must get the same result.
    pub(crate) const fn enter(&mut self, state: ProvisionState) {
        self.suspended = None;
        if state.is_working() {
            // The new operation replaces a clean-up that has not run. If a virtual medium was still
            // to be ejected, the new operation instead has to shut down the ramdisk from that
            // medium.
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
