//! Pins: an operator assigns a node to a conductor, by host name. A pin applies while that
//! conductor is up and belongs to the node's conductor group. Because the pin names the host, it
//! still applies if the conductor rejoins the cluster with another id.

use super::conductors;
use super::error::AdminError;
use super::nodes::manager;
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::cluster::attribution;
use crate::cluster::scan::blocking;
use crate::http::error::ApiError;
use crate::http::identity::Identity;
use axum::extract::{Path, State};
use baton_admin_types as wire;
use baton_model::command::{Command, EditNode, Reply as Applied};
use baton_model::ids::NodeId;
use baton_model::node::edit::NodeEdit;
use baton_model::qualification::Saved;
use baton_model::state::Attribute;
use std::collections::BTreeMap;

/// Maximum number of pins in a list. Pins are meant for a few exceptional nodes; to place many
/// nodes, operators use conductor groups.
const PINS_MAX: usize = 1000;

/// `GET /admin/v1/pins`.
pub(super) async fn list(State(admin): AdminState) -> JsonReply<wire::Pins> {
    let state = admin.ports.state.copy();
    let by_id = state
        .nodes_with(Attribute::Pinned)
        .map(|node| (node.id, node));
    let pinned: BTreeMap<_, _> = blocking(|| by_id.collect());
    let pins = pinned.values().take(PINS_MAX).map(|node| {
        let (current, why) = manager(&state, node);
        wire::Pin {
            node: node.id.0,
            name: node.name.clone(),
            conductor: node.pin.clone().unwrap_or_default(),
            current_conductor: current,
            current_conductor_why: why,
        }
    });
    JsonReply::of(&wire::Pins {
        total: pinned.len(),
        pins: pins.collect(),
    })
}

/// `PUT /admin/v1/nodes/{node}/pin`.
pub(super) async fn set(
    State(admin): AdminState,
    Path(ident): Path<String>,
    identity: Identity,
    body: JsonBody<wire::PinRequest>,
) -> JsonResult<wire::PinResult> {
    let request = body.parse(r#"{"conductor": "<host>"}"#)?;
    let node = admin.node(&ident)?;
    let conductor = conductors::find(&admin, &request.conductor)?;
    let group = admin
        .ports
        .state
        .read()
        .conductor(conductor)
        .map(|record| record.group.clone())
        .unwrap_or_default();
    if group != node.conductor_group {
        let text = format!(
            "Conductor {} serves the group '{group}' and node {} is in '{}'.",
            request.conductor, node.id, node.conductor_group
        );
        return Err(AdminError::conflict(text));
    }
    edit(&admin, &identity, node.id, Some(request.conductor.into())).await
}

/// `DELETE /admin/v1/nodes/{node}/pin`.
pub(super) async fn clear(
    State(admin): AdminState,
    Path(ident): Path<String>,
    identity: Identity,
) -> JsonResult<wire::PinResult> {
    let node = admin.node(&ident)?;
    edit(&admin, &identity, node.id, None).await
}

async fn edit(
    admin: &Admin,
    identity: &Identity,
    node: NodeId,
    pin: Option<Box<str>>,
) -> JsonResult<wire::PinResult> {
    // The pin is how a conductor finds the settings that it has to restore.
    if Saved::of(&*admin.node(&node.to_string())?).is_some() {
        let text = "The node is being qualified; try again when its settings are restored.";
        return Err(AdminError::conflict(text));
    }
    let command = Command::NodeEdit(EditNode {
        node,
        expect: None,
        edits: vec![NodeEdit::Pin(pin.clone())],
    });
    let command = attribution::command(&admin.ports.state, identity.user().as_deref(), command);
    match admin.ports.proposer.propose(command).await? {
        Applied::Done { .. } => {
            let state = admin.ports.state.read();
            let found = state.node(node).map(|record| manager(&state, record));
            let (conductor, why) = found.unwrap_or_default();
            let document = wire::PinResult {
                node: node.0,
                pin,
                conductor,
                conductor_why: why,
            };
            drop(state);
            Ok(JsonReply::of(&document))
        }
        Applied::Refused(other) => Err(ApiError::refused(node, other).into()),
    }
}
