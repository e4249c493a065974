//! Probes: one conductor tests whether it can reach the BMC of a node that another conductor
//! manages. The managing conductor calls `request_probe`, and the probing conductor calls `run`.

use crate::direct_calls::{CALL_TIMEOUT, DirectCalls};
use crate::shared::Shared;
use baton_engine::interface::{Probed, Prober};
use baton_engine::pool::{Failure, NotStarted, Priority};
use baton_model::ids::{NodeId, RequestId};
use baton_model::machine::Call;
use baton_model::node::record::RefusedLogin;
use baton_model::ownership::others;
use baton_model::port::node::{NodeRequest, NodeResponse, ProbeResult};
use baton_model::port::peer::Forwarded;
use std::time::Duration;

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
    let priority = if is_urgent {
        Priority::User
    } else {
        Priority::Recovery
    };
    let bmc = {
        let state = shared.state.read();
        let node = state.node(node)?;
        // Running work switches between the two passwords before the record shows that. A refused
        // probe would block its logins, if it runs here.
        if node.is_locked() && node.previous_password().is_some() {
            return None;
        }
        DirectCalls::new(shared, &state, node, priority).ok()?
    };
    let reach = match bmc.call(Call::LogIn).await {
        Ok(_) => ProbeResult::Read,
        Err(Failure::Bmc(error)) => {
            RefusedLogin::of(&error).map_or(ProbeResult::Failed, ProbeResult::Refused)
        }
        Err(Failure::NotStarted(NotStarted::Silent { .. })) => ProbeResult::Failed,
        Err(Failure::NotStarted(_) | Failure::Lost { .. }) => ProbeResult::Unknown,
    };
    bmc.close();
    Some(reach)
}
