//! `/admin/v1/racks`: node counts per rack, and the assignment of nodes to racks.

use super::AdminState;
use super::error::{AdminError, AdminResult};
use super::fleet::{each_node, selected};
use super::trouble::NodeProblem;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use axum::extract::State;
use baton_model::command::{Command, EditNode, Refusal, Reply as Applied};
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::PowerState;
use bytes::Bytes;
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;

/// Maximum length of a rack name; the same as that of a label in DNS or Kubernetes.
const NAME_BYTES_MAX: usize = 63;

/// Number of node edits that are proposed together, so that they share Raft log entries and writes
/// to disk.
const EDITS_AT_ONCE: usize = 64;

#[derive(Default, Serialize)]
struct Rack {
    name: Box<str>,
    nodes: u64,
    on: u64,
    off: u64,
    queued: u64,
    attention: u64,
}

/// `GET /admin/v1/racks`
pub(super) async fn list(State(admin): AdminState) -> Reply {
    let mut racks: BTreeMap<Box<str>, Rack> = BTreeMap::new();
    each_node(&admin.ports.state, |_, node| {
        let rack = racks.entry(node.rack()).or_default();
        rack.nodes += 1;
        rack.on += u64::from(node.power_state == Some(PowerState::On));
        rack.off += u64::from(node.power_state == Some(PowerState::Off));
        rack.queued += u64::from(node.queued.is_some());
        rack.attention += u64::from(NodeProblem::of(node).next().is_some());
    });
    let racks = racks.into_iter().map(|(name, rack)| Rack { name, ..rack });
    Reply::of(&json!({"racks": racks.collect::<Vec<_>>()}))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Assignment {
    select: String,
    /// The rack name. The field is required. Null restores the default, which names the rack after
    /// the subnet of the node's BMC.
    #[serde(deserialize_with = "Option::deserialize")]
    rack: Option<String>,
}

/// Whether `name` is a valid rack name. It must be usable in a selector (a filter expression for
/// nodes), so it must not contain characters that have a special meaning there.
fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// `POST /admin/v1/racks/assign`
pub(super) async fn assign(State(admin): AdminState, body: Bytes) -> AdminResult {
    let example = r#"{"select": "<selector>", "rack": "<name>" or null}"#;
    let request: Assignment = AdminError::parse(&body, example)?;
    if request.rack.as_deref().is_some_and(|name| !is_name(name)) {
        let text =
            format!("The name of a rack has 1 to {NAME_BYTES_MAX} letters, digits and `-_.:/`.");
        return Err(AdminError::bad(text));
    }
    admin.needs_level_3("Naming racks")?;
    // Selectors ignore case, so `R1` and `r1` must be one rack.
    let rack: Option<Box<str>> = request.rack.map(|name| name.to_lowercase().into());
    admin.ports.proposer.barrier().await?;
    let (nodes, _) = selected(&admin, &request.select)?;
    let differing = nodes.iter().filter(|node| node.rack_name != rack);
    let differing: Vec<_> = differing.map(|node| node.id).collect();
    for part in differing.chunks(EDITS_AT_ONCE) {
        let edits = part.iter().map(|&node| {
            admin.ports.proposer.propose(Command::NodeEdit(EditNode {
                node,
                expect: None,
                edits: vec![NodeEdit::Rack(rack.clone())],
            }))
        });
        let replies = try_join_all(edits.collect::<Vec<_>>()).await?;
        for (node, reply) in part.iter().zip(replies) {
            match reply {
                Applied::Done { .. } | Applied::Refused(Refusal::NoSuchNode) => {}
                Applied::Refused(other) => return Err(ApiError::refused(*node, other).into()),
            }
        }
    }
    Ok(Reply::of(&json!({"rack": rack, "nodes": nodes.len()})))
}
