//! Details of one node that Ironic's API does not show: which conductor manages it and why, its
//! epoch (fencing token), its lock, and when its power state was last read.

use super::AdminState;
use super::error::{AdminError, AdminResult};
use super::locks::lock;
use crate::http::out::time;
use crate::http::reply::Reply;
use axum::extract::{Path, Query, State};
use baton_model::level::Feature;
use baton_model::machine::{Call, CallResponse, Health, PowerReading};
use baton_model::node::power::PowerState;
use baton_model::node::record::NodeRecord;
use baton_model::ownership::{OwnedBy, owner_of, without_route};
use baton_model::port::node::{NodeLive, NodeRequest, NodeResponse};
use baton_model::state::ClusterState;
use serde::Deserialize;
use serde_json::{Value, json};

/// Renders the in-memory state that the node's conductor reported.
pub(super) fn live(known: &NodeLive) -> Value {
    json!({
        "confirmed_at": known.confirmed_at.and_then(time),
        "confirmed_age_ms": known.confirmed_age_ms,
        "next_sync_in_ms": known.next_sync_in_ms,
        "waiting_for": known.waiting_for,
        "boot_problem": known.boot_problem,
        "events": known.coverage.name(),
        "no_events_because": known.event_problem,
        "queued": known.queued,
        "sync_failures": known.sync_failures,
        "bmc_error": known.bmc_error,
        "rtt_us": known.rtt_us,
        "timeline": known.timeline.iter().map(|(at, what)| json!({"at": time(*at), "what": what})).collect::<Vec<_>>(),
    })
}

/// Returns the host name of the node's conductor, and how that conductor was chosen: by an operator
/// (`pin`) or by hashing (`hash`).
pub(super) fn manager(
    state: &ClusterState,
    node: &NodeRecord,
) -> (Option<Box<str>>, Option<&'static str>) {
    let found = owner_of(state.conductors(), node).map(|(conductor, why)| {
        let why = match why {
            OwnedBy::Pin => "pin",
            OwnedBy::Hash => "hash",
        };
        (state.host_of(conductor), why)
    });
    found.unzip()
}

/// `GET /admin/v1/nodes/{node}`.
pub(super) async fn show(State(admin): AdminState, Path(ident): Path<String>) -> AdminResult {
    let node = admin.node(&ident)?;
    let response = admin.request(node.id, NodeRequest::Inspect).await;
    let (known, unknown_because) = match response {
        Ok(NodeResponse::Live(known)) => (Some(live(&known)), None),
        Ok(_) => (None, Some("no response".to_owned())),
        Err(error) => (None, Some(error.to_string())),
    };
    let now = admin.ports.env.clock.wall();
    let state = admin.ports.state.read();
    let (conductor, why) = manager(&state, &node);
    let document = json!({
        "uuid": node.id,
        "name": node.name,
        "driver": node.driver,
        "provision_state": node.provision_state,
        "power_state": node.power_state,
        "power_state_from": node.power_source.map(|source| {
            json!({
                "cause": source.cause.as_str(), "conductor": state.host_of(source.conductor), "at": time(source.at),
            })
        }),
        "rack": node.rack(),
        "held": node.held.as_deref().map(super::corrections::held),
        "queued": node.queued.as_ref().map(|queued| queued.request.as_str()),
        "maintenance": node.maintenance,
        "fault": node.fault,
        "health": node.health().map(Health::as_str),
        "last_error": node.last_error,
        "conductor": conductor,
        "conductor_why": why,
        "owner": conductor,
        "owned_by": why,
        "pin": node.pin,
        "epoch": node.epoch,
        "revision": node.revision,
        "acted": node.acted.map(|(conductor, incarnation)| {
            json!({"host": state.host_of(conductor), "incarnation": incarnation})
        }),
        "login_refused": node.login_refused.as_ref().map(|refused| {
            json!({"bmc": refused.bmc, "username": refused.username, "reason": refused.reason})
        }),
        "previous_password": node.previous_password().map(|previous| {
            json!({"since": time(previous.since), "in_use": node.relies_on_previous_password().is_some()})
        }),
        "unreachable_from": Vec::from_iter(without_route(state.conductors(), &node).map(|(host, _)| host)),
        "unfenced_session": node.unfenced.as_ref().map(|write| write.session.to_string()),
        "lock": node.intent.as_ref().map(|intent| lock(&state, &node, intent, now)),
        "compute": node.instance_uuid.map(|instance| super::compute::last_event(&state, instance)),
        "live": known,
        "live_unknown_because": unknown_because,
    });
    drop(state);
    Ok(Reply::of(&document))
}

/// Query parameters: the Redfish path to read.
#[derive(Deserialize)]
#[serde(default)]
pub(super) struct ResourceQuery {
    path: Box<str>,
}

impl Default for ResourceQuery {
    fn default() -> Self {
        let path = "/redfish/v1".into();
        Self { path }
    }
}

/// `GET /admin/v1/nodes/{node}/redfish?path=/redfish/v1/Systems`: returns that resource from the
/// BMC.
pub(super) async fn resource(
    State(admin): AdminState,
    Path(ident): Path<String>,
    Query(ResourceQuery { path }): Query<ResourceQuery>,
) -> AdminResult {
    if !path.starts_with("/redfish/") {
        let text = format!("{path} is not below /redfish/.");
        return Err(AdminError::bad(text));
    }
    let node = admin.node(&ident)?;
    let request = NodeRequest::Ask(Call::ReadResource(path.clone()));
    let response = admin.request(node.id, request).await?;
    if let NodeResponse::Machine(response) = response
        && let CallResponse::Resource(found) = *response
        && !found.is_empty()
    {
        return Ok(Reply::of(&found.to_map()));
    }
    let text = format!("The BMC has no resource {path}.");
    Err(AdminError::not_found(text))
}

/// `POST /admin/v1/nodes/{node}/power/read`. A machine in transition may run, so it counts as on.
pub(super) async fn read_power(State(admin): AdminState, Path(ident): Path<String>) -> AdminResult {
    let node = admin.node(&ident)?;
    let request = NodeRequest::Ask(Call::ReadPower);
    let state = if let NodeResponse::Machine(response) = admin.request(node.id, request).await?
        && let CallResponse::Power(read) = *response
    {
        match read.power {
            PowerReading::PoweringOn | PowerReading::PoweringOff => Some(PowerState::On),
            settled => PowerState::from_reading(settled),
        }
    } else {
        None
    };
    Ok(Reply::of(&json!({"power_state": state})))
}

/// `POST /admin/v1/nodes/{node}/sync`: read the power state now.
pub(super) async fn sync(State(admin): AdminState, Path(ident): Path<String>) -> AdminResult {
    let node = admin.node(&ident)?;
    admin.request(node.id, NodeRequest::SyncNow).await?;
    Ok(Reply::accepted(None))
}

/// `POST /admin/v1/nodes/{node}/ignore-update`
pub(super) async fn ignore_update(
    State(admin): AdminState,
    Path(ident): Path<String>,
) -> AdminResult {
    let node = admin.node(&ident)?;
    if !admin.ports.state.read().has(Feature::UpdateWait) {
        return Err(AdminError::conflict(
            "Below feature level 4, nothing waits for updates.",
        ));
    }
    admin.request(node.id, NodeRequest::IgnoreUpdate).await?;
    Ok(Reply::accepted(None))
}
