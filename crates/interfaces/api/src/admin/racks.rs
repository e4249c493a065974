//! `/admin/v1/racks`: node counts and watts per rack, and the assignment of nodes to racks.

use super::digest::Confirmed;
use super::error::AdminError;
use super::fleet::selected;
use super::reported::Reported;
use super::trouble::findings;
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::cluster::attribution;
use crate::cluster::scan::blocking;
use crate::http::error::ApiError;
use crate::http::identity::Identity;
use axum::extract::State;
use baton_admin_types as wire;
use baton_model::command::{Command, EditNode, Refusal, Reply as Applied};
use baton_model::ids::{NodeId, WallMs};
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::PowerState;
use baton_model::node::rack::{NAME_BYTES_MAX, is_name};
use baton_model::state::ClusterState;
use futures_util::future::try_join_all;
use std::collections::BTreeMap;

/// Number of node edits that are proposed together, so that they share Raft log entries and writes
/// to disk.
const EDITS_AT_ONCE: usize = 64;

/// `GET /admin/v1/racks`
pub(super) async fn list(State(admin): AdminState) -> JsonReply<wire::Racks> {
    let (reported, now) = (Reported::recent(&admin).await, admin.ports.env.clock.wall());
    let count = |state: &ClusterState| count(state, &reported, now);
    let racks = admin.racks.scan(&admin.ports.state, count).await;
    blocking(|| JsonReply::of(&*racks))
}

fn count(state: &ClusterState, reported: &Reported, now: WallMs) -> wire::Racks {
    let mut racks: BTreeMap<Box<str>, wire::Rack> = BTreeMap::new();
    for node in state.nodes() {
        let rack = racks.entry(node.rack()).or_default();
        rack.nodes += 1;
        rack.on += u64::from(node.power_state == Some(PowerState::On));
        rack.off += u64::from(node.power_state == Some(PowerState::Off));
        rack.queued += u64::from(node.queued.is_some());
        rack.attention += u64::from(!findings(state, node, reported, now).is_empty());
    }
    let racks = racks.into_iter().map(|(name, rack)| {
        let power = reported.racks.get(&name);
        wire::Rack {
            watts: power.map(|sum| (sum.milliwatts + 500) / 1000),
            metered: power.map_or(0, |sum| sum.nodes),
            name,
            ..rack
        }
    });
    wire::Racks {
        racks: racks.collect(),
    }
}

/// Sets the rack of a node, unless the node has been deleted.
pub(super) async fn set(
    admin: &Admin,
    identity: &Identity,
    node: NodeId,
    rack: Option<Box<str>>,
) -> Result<(), AdminError> {
    let edit = Command::NodeEdit(EditNode {
        node,
        expect: None,
        edits: vec![NodeEdit::Rack(rack)],
    });
    let edit = attribution::command(&admin.ports.state, identity.user().as_deref(), edit);
    match admin.ports.proposer.propose(edit).await? {
        Applied::Done { .. } | Applied::Refused(Refusal::NoSuchNode) => Ok(()),
        Applied::Refused(other) => Err(ApiError::refused(node, other).into()),
    }
}

/// `POST /admin/v1/racks/assign`
pub(super) async fn assign(
    State(admin): AdminState,
    identity: Identity,
    body: JsonBody<wire::RackRequest>,
) -> JsonResult<wire::RackAssigned> {
    let example = r#"{"select": "<selector>", "rack": "<name>" or null}"#;
    let request = body.parse(example)?;
    if request.rack.as_deref().is_some_and(|name| !is_name(name)) {
        let text =
            format!("The name of a rack has 1 to {NAME_BYTES_MAX} letters, digits and `-_.:/`.");
        return Err(AdminError::bad(text));
    }
    // Selectors ignore case, so `R1` and `r1` must be one rack.
    let rack: Option<Box<str>> = request.rack.map(|name| name.to_lowercase().into());
    admin.ports.proposer.barrier().await?;
    let (mut nodes, _) = selected(&admin, &request.select)?;
    blocking(|| Confirmed::new(request.digest.as_deref())?.narrow(&mut nodes))?;
    let differing = nodes.iter().filter(|node| node.rack_name != rack);
    let differing: Vec<_> = blocking(|| differing.map(|node| node.id).collect());
    for part in differing.chunks(EDITS_AT_ONCE) {
        let edits = part
            .iter()
            .map(|&node| set(&admin, &identity, node, rack.clone()));
        try_join_all(edits.collect::<Vec<_>>()).await?;
    }
    Ok(JsonReply::of(&wire::RackAssigned {
        rack,
        nodes: nodes.len(),
    }))
}
