//! Calls to the BMC of a node that need not have an actor on this conductor. They go through the
//! sync pool, so its limits apply.

use crate::shared::Shared;
use crate::sync_pool::{Forget, Probe};
use baton_engine::login::{self, Attempt, Permit};
use baton_engine::pool::{Failure, Job, Priority};
use baton_model::driver::BmcTarget;
use baton_model::endpoint::Endpoint;
use baton_model::ids::{Epoch, NodeId, Ticket};
use baton_model::machine::{Call, CallResponse};
use baton_model::node::login_purpose::Purpose;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use std::time::Duration;
use tokio::sync::oneshot;

/// Timeout of a call, including queueing; the same as for a periodic read of the power state.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct DirectCalls<'a> {
    shared: &'a Shared,
    node: NodeId,
    target: BmcTarget,
    endpoint: Endpoint,
    priority: Priority,
    epoch: Epoch,
    permit: Permit,
}

impl<'a> DirectCalls<'a> {
    /// Fails if `driver_info` is not usable, or if a login could lock the account.
    pub(crate) fn new(
        shared: &'a Shared,
        state: &ClusterState,
        node: &NodeRecord,
        priority: Priority,
    ) -> Result<Self, String> {
        let target = login::target(node, node.uses_previous_password());
        let target = target.map_err(|error| error.to_string())?;
        let endpoint = Endpoint::of(node.id, &target, shared.prefix);
        let purpose = match priority {
            Priority::Emergency => Purpose::Emergency,
            _ => Purpose::Routine,
        };
        let (now, window) = (shared.env.clock.wall(), shared.settings().login_window);
        let permit = Attempt::new(node, &target, endpoint.bmc, purpose).admit(state, now, window);
        let permit = permit.map_err(|error| error.to_string())?;
        Ok(Self {
            shared,
            node: node.id,
            target,
            endpoint,
            priority,
            epoch: node.epoch,
            permit,
        })
    }

    pub(crate) async fn call(&self, call: Call) -> Result<CallResponse, Failure> {
        let operation = call.operation();
        let job = Job {
            node: self.node,
            endpoint: self.endpoint,
            priority: self.priority,
            call,
            deadline: self.shared.env.clock.now() + CALL_TIMEOUT,
            ticket: Ticket(0),
            epoch: self.epoch,
            limit: None,
            needs_uuid: false,
            permit: self.permit,
        };
        let (target, (reply_to, reply)) = (self.target.clone(), oneshot::channel());
        // A full mailbox drops `reply_to`.
        drop(self.shared.pool.try_send(Probe {
            job,
            target,
            reply_to,
        }));
        reply
            .await
            .map_err(|_| Failure::Lost { operation })?
            .outcome
    }

    /// Removes the BMC from the sync pool, unless this conductor manages the node. Otherwise one of
    /// the BMC's few sessions would stay open, and after a failed call the pool would keep counting
    /// the BMC as unresponsive.
    pub(crate) fn close(self) {
        let owner = {
            let state = self.shared.state.read();
            state.node(self.node).and_then(|node| state.owner(node))
        };
        if owner != Some(self.shared.lease.me()) {
            // If the pool's mailbox is full, the BMC session is left to expire.
            drop(self.shared.pool.try_send(Forget {
                bmc: self.endpoint.bmc,
                node: self.node,
                target: self.target,
            }));
        }
    }
}
