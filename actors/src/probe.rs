//! Probes: one conductor tests whether it can reach the BMC of a node that another conductor
//! manages. The managing conductor calls `request_probe`, and the probing conductor calls `run`.

use crate::shared::Shared;
use crate::sync_pool::{Forget, Probe};
use baton_engine::interface::{Probed, Prober};
use baton_engine::login::{self, Attempt};
use baton_engine::pool::{Failure, PoolRefusal};
use baton_engine::pool::{Job, Priority};
use baton_model::endpoint::Endpoint;
use baton_model::ids::{NodeId, RequestId, Ticket};
use baton_model::machine::Call;
use baton_model::node::record::RefusedLogin;
use baton_model::ownership::others;
use baton_model::port::node::{NodeRequest, NodeResponse, ProbeResult};
use baton_model::port::peer::Forwarded;
use std::time::Duration;
use tokio::sync::oneshot;

/// Timeout of the BMC call, including queueing; the same as for a periodic read of the power state.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout of the request to the other conductor: the BMC call plus a margin for the network.
const REQUEST_TIMEOUT: Duration = CALL_TIMEOUT.saturating_add(Duration::from_secs(5));

/// Asks another conductor to probe the node's BMC. Returns `None` if there is no conductor to ask.
pub(crate) async fn request_probe(
    shared: &Shared,
    node: NodeId,
    prober: Prober,
    is_urgent: bool,
) -> Option<Probed> {
    let peers = shared.peers.get()?;
    let (to, host, others, seen) = {
        let state = shared.state.read();
        let record = state.node(node)?;
        let others = others(state.conductors(), record, shared.lease.me());
        let to = match &prober {
            Prober::Other(turn) => others.get(turn.checked_rem(others.len())?),
            Prober::Host(host) => others.iter().find(|id| state.host_of(**id) == *host),
        };
        (*to?, state.host_of(*to?), others.len(), record.revision)
    };
    let request = Forwarded {
        node,
        id: RequestId("probe".into()),
        request: NodeRequest::Probe(is_urgent),
        seen,
    };
    let reach = match peers.forward(to, request, REQUEST_TIMEOUT).await {
        Ok(Ok(NodeResponse::Probed(reach))) => reach,
        _ => ProbeResult::Unknown,
    };
    Some(Probed {
        host,
        others,
        reach,
    })
}

/// Probes the BMC, subject to the limits of this conductor's sync pool (the scheduler of BMC
/// calls). Returns `None` if calling the BMC is not allowed.
pub(crate) async fn run(shared: &Shared, node: NodeId, is_urgent: bool) -> Option<ProbeResult> {
    let (job, target) = {
        let state = shared.state.read();
        let record = state.node(node)?;
        let target = login::target(record, record.uses_previous_password()).ok()?;
        let endpoint = Endpoint::of(node, &target, shared.prefix);
        let attempt = Attempt {
            node: record,
            call: &Call::ReadPower,
            bmc: endpoint.bmc,
            target: &target,
            now: shared.env.clock.wall(),
            window: shared.settings().login_window,
        };
        attempt.admit(&state).ok()?;
        let job = Job {
            node,
            endpoint,
            priority: if is_urgent {
                Priority::User
            } else {
                Priority::Recovery
            },
            call: Call::LogIn,
            deadline: shared.env.clock.now() + CALL_TIMEOUT,
            ticket: Ticket(0),
            epoch: record.epoch,
            login_reason: record.reason_to_log_in(),
        };
        (job, target)
    };
    let (bmc, (reply_to, reply)) = (job.endpoint.bmc, oneshot::channel());
    let probe = Probe {
        job,
        target: target.clone(),
        reply_to,
    };
    shared.pool.try_send(probe).ok()?;
    let reach = match reply.await.ok()?.outcome {
        Ok(_) => ProbeResult::Read,
        Err(Failure::Bmc(error)) => {
            RefusedLogin::of(&error).map_or(ProbeResult::Failed, ProbeResult::Refused)
        }
        Err(Failure::Refused(PoolRefusal::Silent { .. })) => ProbeResult::Failed,
        Err(Failure::Refused(_) | Failure::Lost { .. }) => ProbeResult::Unknown,
    };
    // Remove the BMC from the sync pool, unless the node has moved here meanwhile. Otherwise the
    // probe would keep one of the BMC's few sessions open, and after a failed probe the pool would
    // keep counting the BMC as unresponsive.
    let is_ours = {
        let state = shared.state.read();
        state.node(node).and_then(|record| state.owner(record)) == Some(shared.lease.me())
    };
    if !is_ours {
        // If the pool's mailbox is full, the BMC session is left to expire.
        drop(shared.pool.try_send(Forget {
            bmc,
            node,
            target,
            may_be_subscribed: false,
        }));
    }
    Some(reach)
}
