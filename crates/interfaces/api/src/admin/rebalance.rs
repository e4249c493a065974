//! Previews which nodes would move to another conductor. A node's conductor is a pure function of
//! the node and the set of conductors, so it can be computed for a hypothetical set.

use super::AdminState;
use super::conductors;
use super::error::AdminError;
use super::typed::{JsonReply, JsonResult};
use crate::cluster::scan;
use axum::extract::{Query, State};
use baton_admin_types as wire;
use baton_model::ids::ConductorId;
use baton_model::ownership::owner_of;
use baton_model::state::ConductorStatus;
use std::collections::BTreeMap;

/// `GET /admin/v1/rebalance?without=host-1,host-2&with=host-3`.
pub(super) async fn preview(
    State(admin): AdminState,
    Query(query): Query<wire::RebalanceQuery>,
) -> JsonResult<wire::Rebalance> {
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
    let shares = shares
        .iter()
        .map(|(id, &(now, then))| wire::NodeShare {
            conductor: host(id),
            now,
            then,
        })
        .collect();
    let moved: u64 = moves.values().sum();
    let moves = moves
        .iter()
        .map(|((from, to), &nodes)| wire::NodeMove {
            from: host(from),
            to: host(to),
            nodes,
        })
        .collect();
    let document = wire::Rebalance {
        nodes,
        moved,
        moved_with_running_work: busy,
        moves,
        shares,
    };
    Ok(JsonReply::of(&document))
}
