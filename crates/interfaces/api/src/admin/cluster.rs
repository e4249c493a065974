//! Admin reports on the cluster, its members and the node counts.

use super::compute::oldest_age_ms;
use super::trouble::{bad_health, held_for};
use super::typed::JsonReply;
use super::{Admin, AdminState};
use axum::extract::State;
use baton_admin_types as wire;
use baton_model::ids::ConductorId;
use baton_model::port::cluster::MemberHealth;
use baton_model::state::{ClusterState, ConductorStatus};
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

/// `GET /admin/v1/cluster`.
pub(super) async fn report(State(admin): AdminState) -> JsonReply<wire::Cluster> {
    let report = admin.ports.cluster.report();
    let own = report.members.iter().find(|member| member.id == report.me);
    let storage = own.and_then(|own| own.health.as_ref()?.storage.as_ref());
    let damaged_fields = storage.map_or(0, |storage| storage.damaged);
    let members = report.members.into_iter().map(|member| wire::RaftMember {
        id: member.id.0,
        host: member.host,
        address: member.address,
        role: variant_name(member.role),
        matched: member.matched.map(|index| index.0),
        heard_ms: member.heard_ms,
        health: member.health.as_ref().map(health),
        connection_error: member.connection_error,
    });
    JsonReply::of(&wire::Cluster {
        cluster: report.cluster,
        me: report.me.0,
        leader: report.leader.map(|id| id.0),
        term: report.term,
        last_log: report.last_log.0,
        applied: report.applied.0,
        snapshot: report.snapshot.map(|index| index.0),
        members: members.collect(),
        disk_bytes: report.disk_bytes,
        intruder: report.intruder.map(|intruder| wire::Intruder {
            cluster: intruder.cluster,
            host: intruder.host,
            heard_ms: intruder.heard_ms,
        }),
        sessions_lost: report.sessions_lost,
        heartbeat_ms: report.heartbeat_ms,
        damaged_fields,
    })
}

fn variant_name(variant: impl Serialize) -> String {
    json!(variant).as_str().unwrap_or_default().to_owned()
}

fn health(health: &MemberHealth) -> wire::MemberHealth {
    wire::MemberHealth {
        applied: health.applied.0,
        sync_ms: health.sync_ms,
        round_trip_ms: health.round_trip_ms,
        clock_offset_ms: health.clock_offset_ms,
        impairment: health.impairment.map(variant_name),
        request_error: health.request_error.clone(),
    }
}

pub(super) const fn status(status: ConductorStatus) -> wire::ConductorStatus {
    match status {
        ConductorStatus::Up => wire::ConductorStatus::Up,
        ConductorStatus::Draining => wire::ConductorStatus::Draining,
        ConductorStatus::Down => wire::ConductorStatus::Down,
    }
}

/// `GET /admin/v1/members`: one row per conductor, which combines its Raft membership with its
/// conductor record.
pub(super) async fn members(State(admin): AdminState) -> JsonReply<wire::Members> {
    let owned = &Counts::get(&admin).await.owned;
    let report = admin.ports.cluster.report();
    let state = admin.ports.state.read();
    let mut ids: Vec<ConductorId> = report.members.iter().map(|member| member.id).collect();
    ids.extend(state.conductors().keys().copied());
    ids.sort_unstable();
    ids.dedup();
    let members = ids
        .into_iter()
        .map(|id| {
            let member = report.members.iter().find(|member| member.id == id);
            let conductor = state.conductor(id);
            let behind = member
                .and_then(|member| member.matched)
                .map(|matched| report.last_log.0.saturating_sub(matched.0));
            wire::Member {
                id: id.0,
                host: conductor
                    .map(|conductor| conductor.host.clone())
                    .or_else(|| member.map(|member| member.host.clone())),
                address: member.map(|member| member.address.clone()),
                role: member.map(|member| variant_name(member.role)),
                leader: report.leader == Some(id),
                // Without a Raft leader, nobody marks a dead conductor as down, so the recorded
                // status is unreliable.
                status: conductor.map(|one| match report.leader {
                    Some(_) => status(one.status),
                    None => wire::ConductorStatus::Unknown,
                }),
                drained: conductor.map(|conductor| state.is_drained(&conductor.host)),
                incarnation: conductor.map(|conductor| conductor.incarnation.0),
                conductor_group: conductor.map(|conductor| conductor.group.clone()),
                rack: conductor.map(|conductor| conductor.rack.clone()),
                drivers: conductor.map_or_else(Vec::new, |one| one.drivers.clone()),
                version: conductor.map(|conductor| conductor.version.clone()),
                feature_level: member.and_then(|member| member.feature_level),
                page: conductor.map(|conductor| conductor.page.clone()),
                matched: member.and_then(|member| Some(member.matched?.0)),
                behind,
                heard_ms: member.and_then(|member| member.heard_ms),
                health: member.and_then(|member| member.health.as_ref()).map(health),
                nodes: owned.get(&Some(id)).copied().unwrap_or(0),
            }
        })
        .collect();
    let without_conductor = owned.get(&None).copied().unwrap_or(0);
    JsonReply::of(&wire::Members {
        me: report.me.0,
        leader: report.leader.map(|id| id.0),
        term: report.term,
        feature_level: state.level(),
        members,
        nodes_without_conductor: without_conductor,
    })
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
pub(super) async fn summary(State(admin): AdminState) -> JsonReply<wire::Summary> {
    let counts = Counts::get(&admin).await;
    let now = admin.ports.env.clock.wall();
    let state = admin.ports.state.copy();
    let without_conductor = counts.owned.get(&None).copied().unwrap_or(0);
    let owned =
        |counts: &BTreeMap<&str, u64>| counts.iter().map(|(&name, &n)| (name.into(), n)).collect();
    JsonReply::of(&wire::Summary {
        nodes: counts.nodes,
        power_state: owned(&counts.power),
        provision_state: owned(&counts.provision),
        fault: owned(&counts.faults),
        maintenance: counts.maintenance,
        locked: counts.locked,
        changing_power: counts.busy_power,
        without_conductor,
        site: admin.site(),
        outbox: wire::Outbox {
            sending: admin.ports.notifier.is_sending(),
            depth: state.outbox_len(),
            oldest_age_ms: oldest_age_ms(&state, now),
        },
    })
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
