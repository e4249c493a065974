//! The agent port: operations inside a machine, through the deploy agent in its ramdisk, or on its
//! behalf.

use super::BoxFuture;
use crate::machine::{AgentCall, AgentFailure, CallResponse};
use crate::node::record::NodeRecord;
use serde_json::Value;
use std::sync::Arc;

/// Access to the deploy agents of all machines.
pub trait Agents: Send + Sync {
    /// Starts an operation or returns its progress; see [`AgentCall`]. `node` provides the agent's
    /// address and the data that it needs.
    fn call(
        &self,
        node: Arc<NodeRecord>,
        call: AgentCall,
    ) -> BoxFuture<'static, Result<CallResponse, AgentFailure>>;
}

/// Validates and stores the config drives of users.
pub trait Drives: Send + Sync {
    /// Checks that a user's config drive is usable. The error is a message for the user. Ends
    /// within a second.
    fn check(&self, drive: Value) -> BoxFuture<'static, Result<(), Box<str>>>;

    /// Returns the value to store in the record of `node` for a checked drive: the drive itself, or
    /// its address in an object store. A retry may succeed after an error. Ends within a minute.
    fn keep(&self, node: Arc<NodeRecord>, drive: Value) -> BoxFuture<'_, Result<Value, Box<str>>>;
}
