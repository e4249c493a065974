//! Admin reports on the cluster, its members and the node counts.

use super::compute::oldest_age_ms;
use super::trouble::{bad_health, held_for};
use super::{Admin, AdminState};
use crate::http::reply::Reply;
use axum::extract::State;
use baton_model::ids::ConductorId;
use baton_model::state::{ClusterState, ConductorStatus};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// `GET /admin/v1/cluster`.
pub(super) async fn report(State(admin): AdminState) -> Reply {
    Reply::of(&admin.ports.cluster.report())
}

/// Returns the name of a conductor status in the API.
pub(super) const fn status(status: ConductorStatus) -> &'static str {
    match status {
        ConductorStatus::Up => "up",
        ConductorStatus::Draining => "draining",
        ConductorStatus::Down => "down",
    }
}

/// `GET /admin/v1/members`: one row per conductor, which combines its Raft membership with its
/// conductor record.
pub(super) async fn members(State(admin): AdminState) -> Reply {
    let owned = &Counts::get(&admin).await.owned;
    let report = admin.ports.cluster.report();
    let state = admin.ports.state.read();
    let mut ids: Vec<ConductorId> = report.members.iter().map(|member| member.id).collect();
    ids.extend(state.conductors().keys().copied());
    ids.sort_unstable();
    ids.dedup();
    let members: Vec<Value> = ids
        .into_iter()
        .map(|id| {
            let member = report.members.iter().find(|member| member.id == id);
            let conductor = state.conductor(id);
            let behind = member
                .and_then(|member| member.matched)
                .map(|matched| report.last_log.0.saturating_sub(matched.0));
            json!({
                "id": id,
                "host": conductor
                    .map(|conductor| &conductor.host)
                    .or_else(|| member.map(|member| &member.host)),
                "address": member.map(|member| &member.address),
                "role": member.map(|member| member.role),
                "leader": report.leader == Some(id),
                // Without a Raft leader, nobody marks a dead conductor as down, so the recorded
                // status is unreliable.
                "status": conductor.map(|one| match report.leader {
                    Some(_) => status(one.status),
                    None => "unknown",
                }),
                "drained": conductor.map(|conductor| state.is_drained(&conductor.host)),
                "incarnation": conductor.map(|conductor| conductor.incarnation),
                "conductor_group": conductor.map(|conductor| &conductor.group),
                "rack": conductor.map(|conductor| &conductor.rack),
                "drivers": conductor.map(|conductor| &conductor.drivers),
                "version": conductor.map(|conductor| &conductor.version),
                "feature_level": member.and_then(|member| member.feature_level),
                "page": conductor.map(|conductor| &conductor.page),
                "matched": member.and_then(|member| member.matched),
                "behind": behind,
                "heard_ms": member.and_then(|member| member.heard_ms),
                "health": member.and_then(|member| member.health.as_ref()),
                "nodes": owned.get(&Some(id)).copied().unwrap_or(0),
            })
        })
        .collect();
    let without_conductor = owned.get(&None).copied().unwrap_or(0);
    Reply::of(&json!({
        "me": report.me,
        "leader": report.leader,
        "term": report.term,
        "feature_level": state.level(),
        "members": members,
        "nodes_without_conductor": without_conductor,
        "unowned_nodes": without_conductor,
    }))
}

/// Node counts of the whole cluster.
#[derive(Default)]
pub(super) struct Counts {
    nodes: u64,
    pub(super) owned: BTreeMap<Option<ConductorId>, u64>,
    power: BTreeMap<&'static str, u64>,
    pub(super) provision: BTreeMap<&'static str, u64>,
    pub(super) faults: BTreeMap<&'static str, u64>,
    pub(super) unhealthy: BTreeMap<&'static str, u64>,
    pub(super) held: BTreeMap<&'static str, u64>,
    pub(super) queued: u64,
    pub(super) maintenance: u64,
    locked: u64,
    busy_power: u64,
}

impl Counts {
    pub(super) async fn get(admin: &Admin) -> Arc<Self> {
        admin.counts.scan(&admin.ports.state, Self::of).await
    }

    fn of(state: &ClusterState) -> Self {
        let mut counts = Self::default();
        for node in state.nodes() {
            counts.nodes += 1;
            *counts.owned.entry(state.owner(node)).or_default() += 1;
            let power = node.power_state.map_or("unknown", |power| power.as_str());
            *counts.power.entry(power).or_default() += 1;
            let provision = node.provision_state.as_str();
            *counts.provision.entry(provision).or_default() += 1;
            if let Some(fault) = node.fault {
                *counts.faults.entry(fault.as_str()).or_default() += 1;
            }
            if let Some(health) = bad_health(node) {
                *counts.unhealthy.entry(health.as_str()).or_default() += 1;
            }
            if let Some(held) = node.awaiting_decision() {
                *counts.held.entry(held_for(held).as_str()).or_default() += 1;
            }
            counts.queued += u64::from(node.queued.is_some());
            counts.maintenance += u64::from(node.maintenance);
            counts.locked += u64::from(node.is_locked());
            counts.busy_power += u64::from(node.target_power_state.is_some());
        }
        counts
    }
}

/// `GET /admin/v1/summary`.
pub(super) async fn summary(State(admin): AdminState) -> Reply {
    let counts = Counts::get(&admin).await;
    let now = admin.ports.env.clock.wall();
    let state = admin.ports.state.copy();
    let without_conductor = counts.owned.get(&None).copied().unwrap_or(0);
    Reply::of(&json!({
        "nodes": counts.nodes,
        "power_state": counts.power,
        "provision_state": counts.provision,
        "fault": counts.faults,
        "maintenance": counts.maintenance,
        "locked": counts.locked,
        "changing_power": counts.busy_power,
        "without_conductor": without_conductor,
        "unowned": without_conductor,
        "outbox": {"depth": state.outbox_len(), "oldest_age_ms": oldest_age_ms(&state, now)},
    }))
}

#[cfg(test)]
pub(super) mod tests {
    use baton_model::ids::ConductorId;
    use baton_model::port::cluster::{MemberReport, MemberRole};

    /// A follower about which nothing is known.
    pub(crate) fn member(id: u64) -> MemberReport {
        MemberReport {
            id: ConductorId(id),
            host: format!("c{id}").into(),
            address: "".into(),
            role: MemberRole::Follower,
            matched: None,
            heard_ms: None,
            feature_level: None,
            health: None,
            connection_error: None,
            is_calling: true,
        }
    }
}
