//! `GET /admin/v1/watch`: streams node changes as server-sent events, when this conductor applies
//! them from the Raft log.
//!
//! Each event carries the node's state after the change, so a client needs no second request.
//! Consecutive changes of one node can be merged into one event. A client that falls behind gets a
//! `reset` event and must read all nodes again.

use super::AdminState;
use super::error::AdminError;
use super::fleet::attention_level;
use super::reported::Reported;
use super::trouble::findings;
use super::typed::Events;
use crate::cluster::changes::WatchUpdate;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use baton_admin_types as wire;
use baton_model::ids::{NodeId, WallMs};
use baton_model::state::ClusterState;
use bytes::Bytes;
use futures_util::stream::unfold;
use serde_json::json;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::timeout;

/// Maximum number of concurrent clients: enough for dashboards and a few exporters.
pub(super) const WATCHERS_MAX: usize = 64;

/// Interval of keep-alive comments on an idle stream; proxies close idle connections after a
/// minute.
const ALIVE_EVERY: Duration = Duration::from_secs(15);

/// Responds with the event stream.
pub(super) async fn watch(State(admin): AdminState) -> Result<Events, AdminError> {
    let Ok(permit) = Arc::clone(&admin.watchers).try_acquire_owned() else {
        let text = "Too many clients are watching this conductor; use another one.";
        return Err(AdminError::new(StatusCode::SERVICE_UNAVAILABLE, text));
    };
    let updates = admin.ports.changes.subscribe_updates();
    Reported::recent(&admin).await;
    let first = Some(Bytes::from_static(b"retry: 1000\n\n"));
    let stream = unfold(
        (admin, updates, permit, first),
        async |(admin, mut updates, permit, first)| {
            if let Some(first) = first {
                return Some((Ok::<_, Infallible>(first), (admin, updates, permit, None)));
            }
            let update = timeout(ALIVE_EVERY, updates.recv()).await;
            let (reported, now) = (Reported::cached(&admin), admin.ports.env.clock.wall());
            let chunk = match update {
                Err(_) => Bytes::from_static(b": alive\n\n"),
                Ok(Err(RecvError::Closed) | Ok(WatchUpdate::End)) => return None,
                Ok(Err(RecvError::Lagged(_)) | Ok(WatchUpdate::Reset)) => {
                    Bytes::from_static(b"event: reset\ndata: {}\n\n")
                }
                Ok(Ok(WatchUpdate::Node(id))) => {
                    event(&admin.ports.state.read(), id, &reported, now)
                }
            };
            Some((Ok(chunk), (admin, updates, permit, None)))
        },
    );
    Ok(Events(Body::from_stream(stream)))
}

fn event(state: &ClusterState, id: NodeId, reported: &Reported, now: WallMs) -> Bytes {
    let Some(node) = state.node(id) else {
        let data = wire::NodeGone { uuid: id.0 };
        return Bytes::from(format!("event: gone\ndata: {}\n\n", json!(data)));
    };
    let holder = node.intent.as_ref().map(|intent| intent.holder);
    let data = wire::NodeChanged {
        uuid: id.0,
        name: node.name.clone(),
        revision: node.revision.0,
        provision_state: node.provision_state.as_str(),
        target_provision_state: node.target_provision_state.map(|state| state.as_str()),
        power_state: node.power_state.map(|state| state.as_str()),
        target_power_state: node.target_power_state.map(|state| state.as_str()),
        maintenance: node.maintenance,
        fault: node.fault.map(|fault| fault.as_str()),
        care: attention_level(node, &findings(state, node, reported, now)),
        last_error: node.last_error.clone(),
        instance_uuid: node.instance_uuid,
        reservation: holder.map(|holder| state.host_of(holder)),
        conductor: state.owner(node).map(|owner| state.host_of(owner)),
    };
    Bytes::from(format!("event: node\ndata: {}\n\n", json!(data)))
}
