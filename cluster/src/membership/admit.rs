//! The leader's side of joining: reserves a member id for a new conductor and adds the conductor as
//! a learner. `join.rs` is the joining conductor's side.

use super::{check_removal, index, remove, require_leader};
use crate::codec::peer::LeaderError;
use crate::options::FOUNDING_ID_MAX;
use crate::peer::incarnations::SILENCE;
use crate::raft::core::Raft;
use crate::raft::types::{Member, RaftId};
use baton_model::ids::ConductorId;
use baton_model::state::{ConductorStatus, StateView};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{ChangeMembers, Instant as _};
use std::collections::BTreeMap;

/// Reserves a member id that is never given out again. The cluster does not record which conductor
/// got the id. So if that conductor dies before it has stored the id, there is nothing to clean up.
pub(crate) async fn reserve(
    raft: &Raft,
    state: &StateView,
    member: &Member,
) -> Result<RaftId, LeaderError> {
    let me = require_leader(raft)?;
    for (other, _) in same_host_members(raft, 0, member)? {
        refuse_if_alive(raft, state, other, member)?;
        check_removal(raft, other).await.map_err(retry_later)?;
    }
    // Commit a membership log entry that changes nothing, and derive the id from its log index,
    // which is unique. The cluster's initial members have ids up to `FOUNDING_ID_MAX`, so adding
    // that constant avoids their ids.
    let same = raft
        .metrics()
        .borrow_watched()
        .membership_config
        .get_node(&me)
        .cloned();
    let same: BTreeMap<_, _> = same.map(|member| (me, member)).into_iter().collect();
    let at = index(
        raft.change_membership(ChangeMembers::SetNodes(same), true)
            .await,
    )?;
    Ok(at + FOUNDING_ID_MAX)
}

/// Adds a new member as a learner under its reserved id. Idempotent. If an existing member has the
/// same host name and is down, that member is removed first: its host has evidently lost its disk
/// or was reinstalled.
pub(crate) async fn admit(
    raft: &Raft,
    state: &StateView,
    id: RaftId,
    member: &Member,
) -> Result<RaftId, LeaderError> {
    require_leader(raft)?;
    let (known, last) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let known = metrics.membership_config.get_node(&id).cloned();
        (known, metrics.last_log_index.unwrap_or(0))
    };
    if known.as_ref() == Some(member) {
        return Ok(id);
    }
    if known.is_some_and(|known| known.host != member.host) || id > last + FOUNDING_ID_MAX {
        return Err(LeaderError::Refused(format!(
            "conductor id {id} was not reserved for {}",
            member.host
        )));
    }
    for (other, known) in same_host_members(raft, id, member)? {
        refuse_if_alive(raft, state, other, member)?;
        tracing::warn!(
            conductor = other,
            host = known.host,
            newcomer = id,
            "replacing a failed member by a new one with the same host name"
        );
        remove(raft, other).await.map_err(retry_later)?;
    }
    index(raft.add_learner(id, member.clone(), false).await)?;
    tracing::info!(
        conductor = id,
        host = member.host,
        "added a new member as a learner"
    );
    Ok(id)
}

/// Lets a joining conductor retry while the member that it replaces cannot be removed.
fn retry_later(error: LeaderError) -> LeaderError {
    match error {
        LeaderError::Refused(reason) => LeaderError::Wait(reason),
        other => other,
    }
}

/// Returns the other members that have the host name of `member`. Fails if a member with a
/// different host name has the address of `member`.
fn same_host_members(
    raft: &Raft,
    id: RaftId,
    member: &Member,
) -> Result<Vec<(RaftId, Member)>, LeaderError> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let others: Vec<(RaftId, Member)> = metrics
        .membership_config
        .membership()
        .nodes()
        .filter(|(other, _)| **other != id)
        .map(|(other, known)| (*other, known.clone()))
        .collect();
    let in_the_way = others
        .iter()
        .find(|(_, known)| known.address == member.address && known.host != member.host);
    if let Some((other, known)) = in_the_way {
        return Err(LeaderError::Refused(format!(
            "address {} belongs to conductor {other} ({}); remove that one first if it is gone for good: \
             `baton cluster remove {}`",
            member.address, known.host, known.host
        )));
    }
    Ok(others
        .into_iter()
        .filter(|(_, known)| known.host == member.host)
        .collect())
}

/// Whether member `id` is alive: either the replicated state does not mark its conductor as down,
/// or it has recently acknowledged a heartbeat. Valid only on the leader.
fn is_alive(raft: &Raft, state: &StateView, id: RaftId) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let last_ack = metrics
        .heartbeat
        .as_ref()
        .and_then(|heard| heard.get(&id).copied().flatten());
    let session = state
        .read()
        .conductor(ConductorId(id))
        .is_some_and(|record| record.status != ConductorStatus::Down);
    id == metrics.id || session || last_ack.is_some_and(|heard| heard.elapsed() < SILENCE)
}

fn refuse_if_alive(
    raft: &Raft,
    state: &StateView,
    other: RaftId,
    member: &Member,
) -> Result<(), LeaderError> {
    if is_alive(raft, state, other) {
        return Err(LeaderError::Wait(format!(
            "host name {} belongs to conductor {other}, which is alive; stop that process, or give this conductor a name \
             of its own in `[DEFAULT] host`",
            member.host
        )));
    }
    Ok(())
}

pub(super) fn check_newcomer(raft: &Raft, id: RaftId, member: &Member) -> Result<(), LeaderError> {
    match same_host_members(raft, id, member)?.first() {
        Some((other, known)) => Err(LeaderError::Refused(format!(
            "host name {} belongs to conductor {other}; remove that one first if it is gone for good",
            known.host
        ))),
        None => Ok(()),
    }
}
