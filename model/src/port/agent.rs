//! The agent port: how something is done inside a machine, by the deploy agent in its ramdisk, or for it.

use super::BoxFuture;
use crate::machine::{AgentCall, AgentFailure, Answer};
use crate::node::record::NodeRecord;
use serde_json::Value;
use std::sync::Arc;

/// Access to the deploy agents of all machines.
pub trait Agents: Send + Sync {
    /// Has something done, or tells how it goes; see [`AgentCall`]. `node` says where the agent is and what it has to know.
    fn call(
        &self,
        node: Arc<NodeRecord>,
        call: AgentCall,
    ) -> BoxFuture<'static, Result<Answer, AgentFailure>>;
}

/// Takes config drives from users.
pub trait Drives: Send + Sync {
    /// Whether a machine could get this config drive, as its user hands it in. The error is for him. Ends within a second.
    fn check(&self, drive: Value) -> BoxFuture<'static, Result<(), Box<str>>>;

    /// What the record of `node` gets for a drive that was checked: the drive, or its address in an object store. Another attempt may
    /// succeed after an error. Ends within a minute.
    fn keep(&self, node: Arc<NodeRecord>, drive: Value) -> BoxFuture<'_, Result<Value, Box<str>>>;
}
