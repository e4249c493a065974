//! Decisions about work on nodes, such as a deployment, that crates other than `baton-engine` need.
//! `baton-engine` implements them. They are behind a trait so that a change in the engine does not
//! rebuild the crates that use them.

use super::node::NodeRequest;
use crate::command::{BreakLock, NodeChange};
use crate::hardware::Provided;
use crate::machine::Flow;
use crate::node::edit::Refused;
use crate::node::record::NodeRecord;
use crate::state::ClusterState;

/// Pure functions of the records; none of them performs I/O.
pub trait WorkRules: Sync {
    /// Validates a request before it is sent to the node's conductor, which validates it again.
    /// `allows_unmanaged` says whether an inspection may use a ramdisk that baton does not serve.
    ///
    /// # Errors
    /// Ironic's status and message.
    fn check_request(
        &self,
        node: &NodeRecord,
        request: &NodeRequest,
        provided: Provided,
        allows_unmanaged: bool,
    ) -> Result<(), Refused>;

    /// Returns the command that breaks the lock of a node and ends its work; `None` if the node is
    /// not locked.
    fn break_lock(
        &self,
        state: &ClusterState,
        node: &NodeRecord,
        reason: &str,
    ) -> Option<BreakLock>;

    /// Returns the changes that fail the work which was running when a backup was made.
    fn end_after_restore(&self, node: &NodeRecord, error: &str) -> Vec<NodeChange>;

    /// Whether any remaining step of this flow needs the deploy agent.
    fn needs_agent_again(&self, node: &NodeRecord, flow: Flow) -> bool;
}
