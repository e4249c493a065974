//! The machines that may have had an emergency power-off of which nothing is stored.
//!
//! Without a majority, a conductor keeps an emergency power-off in a local file. If its disk takes
//! no write, a reboot erases the power-off without a trace. So the log records each reboot without
//! a majority, and every node then has a *possible stop*: baton does not start its machine. The
//! possible stop ends when the machine is seen running, or when a newer request starts the machine.

use super::flash_guard::{may_write_firmware, relative_flashes};
use super::record::NodeRecord;
use crate::command::Command;
use crate::corrections::CorrectionsCommand;
use crate::state::ClusterState;

/// Why older work fails.
pub const NOT_STARTED: &str = "the machine may have been stopped in an emergency: it is off, and a \
     conductor was rebooted while the cluster had no majority. If a start is safe, repeat the request";

impl ClusterState {
    /// Returns the log position of the reboot, if the node has a possible stop.
    #[must_use]
    pub fn possible_stop(&self, node: &NodeRecord) -> Option<u64> {
        let reboot = self.corrections().last_reboot;
        (node.cleared_reboot < reboot).then_some(reboot)
    }

    /// Returns the command that records a reboot without a majority. It visits every node.
    #[must_use]
    pub fn reboot_command(&self) -> Command {
        let exempt = self.nodes().filter(|node| {
            // A job that is newer than a possible stop has not prevented that stop.
            self.possible_stop(node).is_none()
                && (may_write_firmware(node) || relative_flashes(self, node))
        });
        Command::Corrections(CorrectionsCommand::Rebooted(
            exempt.map(|node| node.id).collect(),
        ))
    }
}
