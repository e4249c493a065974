//! Sends and handles the requests between the admin APIs of two conductors.

use super::{Admin, logs};
use baton_model::ids::ConductorId;
use baton_model::port::BoxFuture;
use baton_model::port::admin::{AdminCall, AdminHandler, AdminResult, LogLines};
use std::sync::Arc;

impl AdminHandler for Admin {
    fn handle(self: Arc<Self>, call: AdminCall) -> BoxFuture<'static, AdminResult> {
        Box::pin(async move {
            match call {
                AdminCall::Cancel { operation, reason } => {
                    self.operations.cancel(operation, reason)?;
                    // Its machines wait for a change of their nodes.
                    self.ports.changes.wake_all();
                    Ok(LogLines::new())
                }
                AdminCall::Logs(node) => Ok(logs::here(&self, node).await),
            }
        })
    }
}

impl Admin {
    /// Sends a request to a conductor, which can be this one.
    pub(super) async fn call(self: &Arc<Self>, to: ConductorId, call: AdminCall) -> AdminResult {
        let is_other = to != self.ports.cluster.report().me;
        let Some(peers) = self.ports.peers.as_ref().filter(|_| is_other) else {
            return Arc::clone(self).handle(call).await;
        };
        peers
            .call_admin(to, call)
            .await
            .map_err(|error| error.to_string())?
    }
}
