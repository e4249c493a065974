//! `/v1/events`: Neutron's port events. Each event is added to the node's timeline. If an operation
//! on the node is waiting for a switch port, the event makes it poll Neutron immediately. An event
//! is only a hint: the operation always reads the port's state from Neutron.

use crate::cluster::Handle;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::parse_uuid;
use crate::http::reply::Reply;
use baton_model::object::Kind;
use baton_model::port::node::NodeRequest;
use baton_model::timeline::{Entry, EntryKind};
use serde_json::Value;

/// Events that neutron sends (Ironic `api/controllers/v1/event.py`).
const EVENTS: [&str; 3] = [
    "network.bind_port",
    "network.unbind_port",
    "network.delete_port",
];

/// The states of a port in Neutron, and the status of a deleted port.
const STATES: [&str; 5] = ["ACTIVE", "BUILD", "DOWN", "ERROR", "DELETED"];

/// Maximum number of events from one request that are forwarded to the conductors of their nodes.
/// Neutron collects events for two seconds and sends them in one request.
const EVENTS_MAX: usize = 256;

/// `POST /v1/events`.
pub(crate) async fn take(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let body = call.json()?;
    let events = body
        .get("events")
        .and_then(Value::as_array)
        .ok_or_else(|| ApiError::missing("events"))?;
    if events.is_empty() {
        return Err(ApiError::bad("Schema error: [] should be non-empty"));
    }
    for event in events {
        let name = event.get("event").and_then(Value::as_str);
        let name = name.unwrap_or_default();
        if !EVENTS.contains(&name) {
            return Err(ApiError::bad(format!("Invalid event type: {name}")));
        }
    }
    let timeline_entry = |event: &Value| {
        let address = event["mac_address"].as_str()?.to_ascii_lowercase();
        let port = parse_uuid(event["port_id"].as_str()?)?;
        let status = STATES.into_iter().find(|known| event["status"] == *known)?;
        let state = cluster.state();
        let find = |kind| state.objects().by_address(kind, &address)?.node;
        let node = state.node(find(Kind::Port).or_else(|| find(Kind::Portgroup))?)?;
        let subject = format!("Neutron reports its port {port}");
        let entry = Entry::new(EntryKind::Other, &subject, status);
        Some((node.clone(), NodeRequest::Observed(entry)))
    };
    let entries: Vec<_> = events
        .iter()
        .filter_map(timeline_entry)
        .take(EVENTS_MAX)
        .collect();
    for (node, request) in entries {
        if cluster.work(&call, &node, request).await.is_err() {
            // The remaining events are skipped, because each of them might also wait for an
            // unavailable conductor.
            break;
        }
    }
    Ok(Reply::done(None))
}
