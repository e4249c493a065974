//! What the admin API of one conductor needs from the process of another one.

use super::BoxFuture;
use super::peer::PeerCallError;
use crate::ids::{ConductorId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// A request of another conductor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminCall {
    /// Cancels a fleet operation that the receiver runs for a client.
    Cancel {
        /// The id of the operation.
        operation: u32,
        /// What its client reads.
        reason: Box<str>,
    },
    /// Asks for recent logs: those about a node, or else all.
    Logs(Option<NodeId>),
}

/// The last lines of logs, by the names of the logs.
pub type LogLines = BTreeMap<String, Vec<String>>;

/// The response to an [`AdminCall`]. It is empty unless logs were requested.
pub type AdminResult = Result<LogLines, Box<str>>;

/// Sends requests to other conductors. Implemented by `baton-cluster`.
pub trait AdminPeers: Send + Sync {
    /// Sends a request, and waits some seconds for the response.
    fn call_admin(
        &self,
        to: ConductorId,
        call: AdminCall,
    ) -> BoxFuture<'_, Result<AdminResult, PeerCallError>>;

    /// Sets the handler for incoming requests; only the first call has an effect.
    fn set_admin_handler(&self, handler: Weak<dyn AdminHandler>);
}

/// Handles requests. Implemented by `baton-api`.
pub trait AdminHandler: Send + Sync {
    /// Handles one request. The sender has authorized its user.
    fn handle(self: Arc<Self>, call: AdminCall) -> BoxFuture<'static, AdminResult>;
}

/// Returns this conductor's logs for [`AdminCall::Logs`]. Those of agents can contain secrets.
pub type ReadLogs = Arc<dyn Fn(Option<NodeId>) -> BoxFuture<'static, LogLines> + Send + Sync>;
