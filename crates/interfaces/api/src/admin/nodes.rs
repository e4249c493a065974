//! Details of one node that Ironic's API does not show: which conductor manages it and why, its
//! epoch, its lock, and when its power state was last read.

use super::AdminState;
use super::caller::Caller;
use super::error::AdminError;
use super::locks::lock;
use super::staleness;
use super::typed::{Accepted, JsonReply, JsonResult};
use crate::http::out::time;
use axum::extract::{Path, Query, State};
use baton_admin_types as wire;
use baton_fleet::kinds::{ACTIONS, Action};
use baton_model::json::Json;
use baton_model::machine::{Call, CallResponse, PowerReading};
use baton_model::node::power::PowerState;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::object::removal::Removal;
use baton_model::ownership::{OwnedBy, owner_of, without_route};
use baton_model::port::node::{NodeRequest, NodeResponse};
use baton_model::state::ClusterState;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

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

/// Returns the reason for each action that the node would refuse. Only the Bare Metal API, which
/// is behind `caller`, knows the options on which power and provision requests depend.
fn refusals(
    state: &ClusterState,
    node: &NodeRecord,
    caller: Option<&Caller>,
) -> BTreeMap<String, String> {
    let check = |request| Some(caller?.cluster.check(node, &request).err()?.text.into());
    let actions = ACTIONS.map(|(name, action)| {
        let by_api = match action {
            Action::Power(request) => check(NodeRequest::PacedPower((request, None))),
            _ => None,
        };
        (
            name,
            by_api.or_else(|| Some(action.refusal(state, node)?.text)),
        )
    });
    let verbs = ["manage", "inspect", "abort", "unhold", "active"].map(|name| {
        let arguments = Json::EMPTY;
        let request =
            Verb::parse_target(name).map(|verb| NodeRequest::Provision { verb, arguments });
        (name, request.and_then(check))
    });
    let all = actions.into_iter().chain(verbs);
    all.filter_map(|(name, text)| Some((name.to_owned(), text?)))
        .collect()
}

/// `GET /admin/v1/nodes/{node}`.
pub(super) async fn show(
    State(admin): AdminState,
    Path(ident): Path<String>,
    caller: Result<Caller, AdminError>,
) -> JsonResult<wire::Node> {
    let node = admin.node(&ident)?;
    let response = admin.request(node.id, NodeRequest::Inspect).await;
    let (known, unknown_because) = match response {
        Ok(NodeResponse::Live(known)) => (Some(staleness::render_live(&known)), None),
        Ok(_) => (None, Some("no response".to_owned())),
        Err(error) => (None, Some(error.to_string())),
    };
    let now = admin.ports.env.clock.wall();
    let state = admin.ports.state.copy();
    let (conductor, why) = manager(&state, &node);
    let document = wire::Node {
        uuid: node.id.0,
        name: node.name.clone(),
        driver: node.driver.clone(),
        provision_state: node.provision_state.as_str().into(),
        power_state: node.power_state.map(|state| state.to_string()),
        power_state_from: node.power_source.map(|source| wire::PowerSource {
            cause: source.cause.as_str().into(),
            conductor: state.host_of(source.conductor),
            at: time(source.at),
        }),
        rack: node.rack(),
        held: node.held.as_deref().map(super::corrections::held),
        queued: node.queued.as_ref().map(|one| one.request.as_str().into()),
        maintenance: node.maintenance,
        fault: node.fault.map(|fault| fault.as_str().into()),
        health: node.health().map(|health| health.as_str().into()),
        last_error: node.last_error.clone(),
        conductor,
        conductor_why: why.map(Into::into),
        pin: node.pin.clone(),
        epoch: node.epoch.0,
        revision: node.revision.0,
        acted: node.acted.map(|(conductor, incarnation)| wire::Acted {
            host: state.host_of(conductor),
            incarnation: incarnation.0,
        }),
        login_refused: node
            .login_refused
            .as_ref()
            .map(|refused| wire::RefusedLogin {
                bmc: refused.bmc.clone(),
                username: refused.username.clone(),
                reason: refused.reason.clone(),
            }),
        previous_password: node
            .previous_password()
            .map(|previous| wire::PreviousPassword {
                since: time(previous.since),
                in_use: node.relies_on_previous_password().is_some(),
            }),
        unreachable_from: Vec::from_iter(
            without_route(state.conductors(), &node).map(|(host, _)| host.into()),
        ),
        unfenced_session: node
            .stale_write
            .as_ref()
            .map(|write| write.session.to_string()),
        lock: node
            .intent
            .as_ref()
            .map(|intent| lock(&state, &node, intent, now)),
        compute: node
            .instance_uuid
            .map(|instance| super::compute::last_event(&state, instance)),
        protections: Vec::from_iter(node.protections().iter().map(|one| wire::Protection {
            kind: one.kind.as_str().into(),
            holder: one.holder.clone(),
            since: time(one.since),
            reason: one.reason.clone(),
            help: one.kind.remedy().into(),
        })),
        refusals: refusals(&state, &node, caller.ok().as_ref()),
        live: known,
        live_unknown_because: unknown_because,
        system: node.deployed_system().map(|system| wire::InstalledSystem {
            port: system.port.as_ref().map(|port| port.mac.clone()),
            started_at: system.started.and_then(|started| time(started.at)),
            address: system.started.map(|started| started.address.to_string()),
            boot_loader_is_untried: node.has_untried_boot_loader(),
        }),
    };
    Ok(JsonReply::of(&document))
}

/// `GET /admin/v1/nodes/{node}/redfish?path=/redfish/v1/Systems`: returns that resource from the
/// BMC.
pub(super) async fn resource(
    State(admin): AdminState,
    Path(ident): Path<String>,
    Query(query): Query<wire::RedfishQuery>,
) -> JsonResult<Map<String, Value>> {
    let path = query.path.unwrap_or_else(|| "/redfish/v1".into());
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
        return Ok(JsonReply::of(&found.to_map()));
    }
    let text = format!("The BMC has no resource {path}.");
    Err(AdminError::not_found(text))
}

/// `POST /admin/v1/nodes/{node}/power/read`. A machine in transition may run, so it counts as on.
pub(super) async fn read_power(
    State(admin): AdminState,
    Path(ident): Path<String>,
) -> JsonResult<wire::PowerRead> {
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
    Ok(JsonReply::of(&wire::PowerRead {
        power_state: state.map(|state| state.to_string()),
    }))
}

/// `POST /admin/v1/nodes/{node}/sync`: read the power state now.
pub(super) async fn sync(
    State(admin): AdminState,
    Path(ident): Path<String>,
) -> Result<Accepted, AdminError> {
    let node = admin.node(&ident)?;
    admin.request(node.id, NodeRequest::SyncNow).await?;
    Ok(Accepted)
}

/// `POST /admin/v1/nodes/{node}/ignore-update`
pub(super) async fn ignore_update(
    State(admin): AdminState,
    Path(ident): Path<String>,
) -> Result<Accepted, AdminError> {
    let node = admin.node(&ident)?;
    admin.request(node.id, NodeRequest::IgnoreUpdate).await?;
    Ok(Accepted)
}

/// `GET /admin/v1/removals/{node}`
pub(super) async fn removals(
    State(admin): AdminState,
    Path(ident): Path<String>,
) -> JsonReply<Vec<wire::Removal>> {
    let state = admin.ports.state.copy();
    let rows = Removal::find(&state, &ident).map(|(stored, one)| wire::Removal {
        event: format!(
            "{} deleted the node {} through {}.",
            one.user.as_deref().unwrap_or("A caller without a login"),
            stored.id,
            one.conductor
        ),
        node_uuid: stored.id,
        created_at: time(stored.created_at),
        name: one.name,
        user: one.user,
        conductor: one.conductor,
        erasure: one.erasure.map(|(at, event)| wire::LastErasure {
            created_at: time(at),
            event,
        }),
    });
    JsonReply::of(&rows.collect())
}
