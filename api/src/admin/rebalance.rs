//! Previews which nodes would move to another conductor. A node's conductor is a pure function of
//! the node and the set of conductors, so it can be computed for a hypothetical set.

use super::AdminState;
use super::conductors;
use super::error::{AdminError, AdminResult};
use crate::cluster::scan;
use crate::http::reply::Reply;
use axum::extract::{Query, State};
use baton_model::ids::ConductorId;
use baton_model::ownership::owner_of;
use baton_model::state::ConductorStatus;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Query parameters: comma-separated host names.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RebalanceQuery {
    /// Conductors that are assumed to give up their nodes, because they are taken out of service or
    /// leave the cluster.
    without: Option<String>,
    /// Conductors assumed to be up again.
    with: Option<String>,
}

/// `GET /admin/v1/rebalance?without=host-1,host-2&with=host-3`.
pub(super) async fn preview(
    State(admin): AdminState,
    Query(query): Query<RebalanceQuery>,
) -> AdminResult {
    let mut supposed = admin.ports.state.read().conductors().clone();
    let changes = [
        (query.without, ConductorStatus::Down),
        (query.with, ConductorStatus::Up),
    ];
    for (hosts, status) in changes {
        for host in hosts.iter().flat_map(|hosts| hosts.split(',')) {
            let id = conductors::find(&admin, host.trim())?;
            if let Some(record) = supposed.get_mut(&id) {
                record.status = status;
            }
        }
    }
    if supposed.is_empty() {
        return Err(AdminError::conflict("No conductor has joined yet."));
    }
    let (mut nodes, mut busy) = (0_u64, 0_u64);
    let mut moves = BTreeMap::<(Option<ConductorId>, Option<ConductorId>), u64>::new();
    let mut shares = BTreeMap::<Option<ConductorId>, (u64, u64)>::new();
    let state = admin.ports.state.copy();
    scan::each(state.nodes(), |node| {
        let from = state.owner(node);
        let to = owner_of(&supposed, node).map(|(owner, _)| owner);
        nodes += 1;
        shares.entry(from).or_default().0 += 1;
        shares.entry(to).or_default().1 += 1;
        if from != to {
            *moves.entry((from, to)).or_default() += 1;
            busy += u64::from(node.is_locked());
        }
        true
    });
    let host = |id: &Option<ConductorId>| id.map(|id| state.host_of(id));
    let shares: Vec<Value> = shares
        .iter()
        .map(|(id, (now, then))| json!({"conductor": host(id), "now": now, "then": then}))
        .collect();
    let moved: u64 = moves.values().sum();
    let moves: Vec<Value> = moves
        .iter()
        .map(|((from, to), nodes)| json!({"from": host(from), "to": host(to), "nodes": nodes}))
        .collect();
    let document = json!({
        "nodes": nodes,
        "moved": moved,
        "moved_with_running_work": busy,
        "moves": moves,
        "shares": shares,
    });
    Ok(Reply::of(&document))
}
