//! The machines that may have had an emergency power-off of which nothing is stored.
//!
//! Without a majority, a conductor keeps an emergency power-off in a local file. If its disk takes
//! no write, a reboot erases the power-off without a trace. So the log records each reboot without
//! a majority, and every node then has a *possible stop*: baton does not start its machine. The
//! possible stop ends when the machine is seen running, or when a newer request starts the machine.

use super::emergency::obstacle;
use super::flash_guard::relative_flashes;
use super::record::NodeRecord;
use crate::state::ClusterState;

/// Why older work fails.
pub const NOT_STARTED: &str = "the machine may have been stopped in an emergency: it is off, and a \
     conductor was rebooted while the cluster had no majority. If a start is safe, repeat the request";

impl ClusterState {
    /// Returns the log position of the reboot, if the node has a possible stop.
    #[must_use]
    pub fn possible_stop(&self, node: &NodeRecord) -> Option<u64> {
        let reboot = self.corrections().last_reboot;
        // An emergency power-off leaves these machines on, and a firmware update has to go on.
        let is_exempt = || obstacle(node).is_some() || relative_flashes(self, node);
        (node.cleared_reboot < reboot && !is_exempt()).then_some(reboot)
    }
}
