//! Pins: an operator assigns a node to a conductor, by host name. A pin applies while that
//! conductor is up and serves the node's group, even if it rejoins with another id.

use super::Admin;
use super::conductors;
use super::error::AdminError;
use super::nodes::manager;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use baton_model::command::{Command, EditNode, Reply as Applied};
use baton_model::ids::NodeId;
use baton_model::node::edit::NodeEdit;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Maximum number of pins in a list. Pins are for exceptions; conductor groups suit larger numbers.
const PINS_MAX: usize = 1000;

/// The body of a request to pin a node.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PinRequest {
    conductor: String,
}

/// `GET /admin/v1/pins`.
pub(super) async fn list(State(admin): State<Arc<Admin>>) -> Reply {
    let state = admin.ports.state.read();
    let pinned = state
        .nodes()
        .filter_map(|node| node.pin.as_ref().map(|pin| (node, pin)));
    let mut total = 0;
    let mut pins: Vec<Value> = Vec::new();
    for (node, pin) in pinned {
        total += 1;
        if pins.len() < PINS_MAX {
            let (current, why) = manager(&state, node);
            pins.push(json!({
                "node": node.id,
                "name": node.name,
                "conductor": pin,
                "current_conductor": current,
                "current_conductor_why": why,
                "owner": current,
                "owned_by": why,
            }));
        }
    }
    drop(state);
    Reply::of(&json!({"total": total, "pins": pins}))
}

/// `PUT /admin/v1/nodes/{node}/pin`.
pub(super) async fn set(
    State(admin): State<Arc<Admin>>,
    Path(ident): Path<String>,
    body: Bytes,
) -> Result<Reply, AdminError> {
    let request: PinRequest = serde_json::from_slice(&body).map_err(|error| {
        let text = format!("Send {{\"conductor\": \"<host>\"}}: {error}");
        AdminError::new(StatusCode::BAD_REQUEST, text)
    })?;
    let node = admin.node(&ident)?;
    let (conductor, ..) = conductors::find(&admin, &request.conductor)?;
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
        return Err(AdminError::new(StatusCode::CONFLICT, text));
    }
    edit(&admin, node.id, Some(request.conductor.into())).await
}

/// `DELETE /admin/v1/nodes/{node}/pin`.
pub(super) async fn clear(
    State(admin): State<Arc<Admin>>,
    Path(ident): Path<String>,
) -> Result<Reply, AdminError> {
    let node = admin.node(&ident)?;
    edit(&admin, node.id, None).await
}

async fn edit(admin: &Admin, node: NodeId, pin: Option<Box<str>>) -> Result<Reply, AdminError> {
    let command = Command::NodeEdit(EditNode {
        node,
        expect: None,
        edits: vec![NodeEdit::Pin(pin.clone())],
    });
    match admin.ports.proposer.propose(command).await? {
        Applied::Done { .. } => {
            let state = admin.ports.state.read();
            let record = state.node(node);
            let (conductor, why) = record
                .map(|record| manager(&state, record))
                .unwrap_or_default();
            let document = json!({
                "node": node,
                "pin": pin,
                "conductor": conductor,
                "conductor_why": why,
                "owner": conductor,
                "owned_by": why,
            });
            drop(state);
            Ok(Reply::of(&document))
        }
        Applied::Refused(other) => {
            let error = ApiError::refused(node, other);
            Err(AdminError::new(error.status, error.text))
        }
    }
}
