//! The clean-up that remains after work on a node, such as a deployment, was interrupted. It is
//! stored in the node record, so a conductor that takes over the node can finish it.

use super::provision::ProvisionState;
use serde::{Deserialize, Serialize};

/// The cluster feature level that adds [`Unfinished`]. Below it, only networks and volumes are
/// cleaned up.
pub const LEVEL: u32 = 3;

/// The pending clean-up of a node. The default means that there is none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Unfinished {
    /// Set if work that waits for the machine has released the node's lock so that a user's request
    /// can run.
    pub suspended: Option<Suspended>,
    /// The power change that the clean-up has to make.
    pub power: Option<PowerCleanup>,
    /// The clean-up has to eject the virtual medium.
    pub eject: bool,
    /// The machine was last started to boot a ramdisk whose agent token has been revoked. The
    /// current work on the node, or else the next one, has to shut that ramdisk down.
    pub ramdisk: bool,
    /// The BMC could still be running a job, such as a firmware update. The flag is cleared when
    /// the node leaves maintenance.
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
    /// Clears the items that are obsolete in the provision state that the node enters. It runs when
    /// a Raft log entry is applied, so all versions of baton must get the same result.
    pub(crate) const fn enter(&mut self, state: ProvisionState) {
        self.suspended = None;
        if state.is_working() {
            // The new work replaces a clean-up that has not run. If a virtual medium was still to
            // be ejected, the new work has to shut down its ramdisk instead.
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
