//! The rules for *work* (operations on a node, such as a deployment) that crates other than
//! `baton-engine` need. `baton-engine` implements the rules. They are behind a trait so that a
//! change in the engine does not rebuild the crates that use them.

use super::dry_run::{Plan, Reading};
use super::node::NodeRequest;
use crate::command::{BreakLock, NodeChange};
use crate::hardware::Provided;
use crate::machine::{Call, Flow};
use crate::node::edit::Refused;
use crate::node::provision::Verb;
use crate::node::record::NodeRecord;
use crate::object::Object;
use crate::state::ClusterState;
use serde_json::{Map, Value};
use std::ops::ControlFlow;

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

    /// Returns the command that removes the lock of a node by force and ends the operation that
    /// holds it; `None` if the node is not locked.
    fn break_lock(
        &self,
        state: &ClusterState,
        node: &NodeRecord,
        reason: &str,
    ) -> Option<BreakLock>;

    /// Returns the changes to make after a backup is restored. They mark the operation that was
    /// running at the time of the backup as failed.
    fn end_after_restore(&self, node: &NodeRecord, error: &str) -> Vec<NodeChange>;

    /// Whether any remaining step of `flow` (a cleaning, deployment or servicing) needs the deploy
    /// agent.
    fn needs_agent_again(&self, node: &NodeRecord, flow: Flow) -> bool;

    /// Whether a provision request, or the automated cleaning that follows it, boots the deploy
    /// agent for other work than an inspection. `runbook` is the node's for that cleaning.
    fn boots_agent(
        &self,
        node: &NodeRecord,
        verb: Verb,
        arguments: &Map<String, Value>,
        provided: Provided,
        runbook: Option<&Object>,
    ) -> bool;

    /// Plans the steps of a provision request without running them. `Continue` names a read-only
    /// call that the plan needs: add its result to `readings`, and call this method again.
    fn dry_run(
        &self,
        node: &NodeRecord,
        verb: Verb,
        arguments: &Map<String, Value>,
        readings: &[Reading],
    ) -> ControlFlow<Plan, Call>;
}
