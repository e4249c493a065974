//! Admin routes for conductors: shows their leases (time-limited rights to manage nodes), and
//! drains a conductor, that is, takes it out of service without stopping it.

use super::cluster::status;
use super::error::AdminError;
use super::typed::{JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::cluster::scan;
use crate::http::out::time;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use baton_admin_types as wire;
use baton_model::command::{Command, DrainOrder, Refusal, Reply as Applied, Session};
use baton_model::ids::ConductorId;
use baton_model::state::{Attribute, ClusterState};
use std::collections::BTreeMap;

/// Counts the node locks of each session.
fn count_locks(state: &ClusterState) -> BTreeMap<Session, u64> {
    let mut locks = BTreeMap::new();
    let locked = state.nodes_with(Attribute::Locked);
    scan::each(locked.filter_map(|node| node.intent.as_ref()), |intent| {
        *locks.entry(intent.holder_session()).or_default() += 1;
        true
    });
    locks
}

/// `GET /admin/v1/leases`: for every conductor, its session (the period during which it keeps
/// renewing its lease) and the number of node locks that it holds. Only the holder of a lease and
/// the Raft leader know how long the lease remains valid, so `remaining_ms` is given only for the
/// responding conductor.
pub(super) async fn leases(State(admin): AdminState) -> JsonReply<wire::Leases> {
    let me = admin.ports.cluster.report().me;
    let remaining = admin.ports.lease.remaining();
    let state = admin.ports.state.copy();
    let locks = count_locks(&state);
    let leases = state
        .conductors()
        .iter()
        .map(|(id, conductor)| {
            let session = Session {
                conductor: *id,
                incarnation: conductor.incarnation,
            };
            wire::Lease {
                id: id.0,
                host: conductor.host.clone(),
                incarnation: conductor.incarnation.0,
                status: status(conductor.status),
                status_since: time(conductor.updated_at),
                drained_since: state.drained().get(&conductor.host).copied().and_then(time),
                locks: locks.get(&session).copied().unwrap_or(0),
                remaining_ms: (*id == me)
                    .then(|| u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX)),
            }
        })
        .collect();
    JsonReply::of(&wire::Leases { me: me.0, leases })
}

/// Returns the id of the conductor with this host name.
pub(super) fn find(admin: &Admin, host: &str) -> Result<ConductorId, AdminError> {
    let state = admin.ports.state.read();
    let Some((id, _)) = state.conductor_named(host) else {
        let known = state.conductors().values().map(|one| &*one.host);
        let known = Vec::from_iter(known).join(", ");
        let text = format!("Unknown conductor {host}. Known conductors: {known}.");
        return Err(AdminError::not_found(text));
    };
    Ok(id)
}

/// `GET /admin/v1/drains`: the host names that an operator has drained, including those of
/// conductors that are down or were removed.
pub(super) async fn drains(State(admin): AdminState) -> JsonReply<wire::Drains> {
    let state = admin.ports.state.read();
    let drains = state
        .drained()
        .iter()
        .map(|(host, since)| {
            let named = state.conductor_named(host);
            wire::Drain {
                host: host.clone(),
                since: time(*since),
                status: named.map(|(_, conductor)| status(conductor.status)),
            }
        })
        .collect();
    drop(state);
    JsonReply::of(&wire::Drains { drains })
}

/// `POST /admin/v1/conductors/{host}/drain`: moves all nodes away from the running conductor. The
/// conductor gets no nodes until it is undrained, even if it restarts. Operations that it has
/// already started finish there.
pub(super) async fn drain(
    State(admin): AdminState,
    Path(host): Path<String>,
) -> JsonResult<wire::DrainResult> {
    find(&admin, &host)?;
    order(&admin, host, true).await
}

/// `POST /admin/v1/conductors/{host}/undrain`: the conductor manages its share of the nodes again.
pub(super) async fn undrain(
    State(admin): AdminState,
    Path(host): Path<String>,
) -> JsonResult<wire::DrainResult> {
    // A host that was removed from the cluster can still be marked as drained, although `find`
    // would not find its conductor record.
    if !admin.ports.state.read().is_drained(&host) {
        find(&admin, &host)?;
    }
    order(&admin, host, false).await
}

async fn order(admin: &Admin, host: String, drained: bool) -> JsonResult<wire::DrainResult> {
    let command = Command::DrainOrder(DrainOrder {
        host: host.as_str().into(),
        drained,
    });
    match admin.ports.proposer.propose(command).await? {
        Applied::Done { .. } => {
            let state = admin.ports.state.copy();
            let named = state.conductor_named(&host);
            let mut locks = count_locks(&state);
            locks.retain(|session, _| named.is_some_and(|(id, _)| session.conductor == id));
            let document = wire::DrainResult {
                status: named.map(|(_, conductor)| status(conductor.status)),
                drained_since: state.drained().get(&*host).copied().and_then(time),
                running_work: locks.values().sum(),
                host,
            };
            Ok(JsonReply::of(&document))
        }
        Applied::Refused(Refusal::Rule(refused)) => Err(AdminError::new(
            StatusCode::from_u16(refused.status).unwrap_or(StatusCode::CONFLICT),
            refused.text.to_string(),
        )),
        Applied::Refused(other) => Err(AdminError::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("The cluster refused the change: {other:?}."),
        )),
    }
}
