//! The openraft instance, and helper functions that query it.

use super::state_machine::StateMachine;
use super::types::{RaftId, TypeConfig};
use crate::codec::peer::LeaderError;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::error::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ReadPolicy, ServerState};
use std::time::Duration;

/// The openraft instance of a member.
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Whether `id` is a member. Only the leader knows for sure, so on a follower or learner this
/// always returns `true`.
pub(crate) fn is_member(raft: &Raft, id: RaftId) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics.state != ServerState::Leader || metrics.membership_config.get_node(&id).is_some()
}

/// Returns the address of member `id`, from this member's copy of the Raft membership.
pub(crate) fn address_of(raft: &Raft, id: RaftId) -> Option<String> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics
        .membership_config
        .get_node(&id)
        .map(|member| member.address.clone())
}

/// Returns the index that a reader must have applied to see everything committed so far. Succeeds
/// only on the leader.
pub(crate) async fn read_index(raft: &Raft) -> Result<u64, LeaderError> {
    // The heartbeat for this read can wait for the response to the previous one.
    let wait = Duration::from_millis(raft.config().election_timeout_max) * 2;
    let with_heartbeat = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(wait);
    match raft.get_read_log_id(with_heartbeat).await {
        Ok((id, _)) => Ok(id.index()),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
            Err(LeaderError::NotLeader(forward.leader_id))
        }
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
            Err(LeaderError::NotLeader(None))
        }
        Err(RaftError::Fatal(fatal)) => Err(LeaderError::Unknown(fatal.to_string())),
    }
}

/// On the leader, starts a leadership transfer to member `to`. If `to` is zero, the target is the
/// other voter with the most up-to-date log. Returns the last log index without waiting for the
/// transfer.
pub(crate) async fn transfer_leadership(raft: &Raft, to: RaftId) -> Result<u64, LeaderError> {
    let (leader, me, to, votes, last) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let best = || {
            let matched = |id: &RaftId| metrics.replication.as_ref()?.get(id).copied().flatten();
            let others = metrics
                .membership_config
                .voter_ids()
                .filter(|id| *id != metrics.id);
            others.max_by_key(|id| matched(id).map(|log_id| log_id.index))
        };
        let to = if to == 0 { best().unwrap_or(0) } else { to };
        let votes = metrics.membership_config.voter_ids().any(|id| id == to);
        (
            metrics.current_leader,
            metrics.id,
            to,
            votes,
            metrics.last_log_index,
        )
    };
    if leader != Some(me) {
        return Err(LeaderError::NotLeader(leader));
    }
    if to == 0 {
        return Err(LeaderError::Refused(
            "there is no other voting member".to_owned(),
        ));
    }
    if !votes {
        return Err(LeaderError::Refused(format!("conductor {to} has no vote")));
    }
    raft.trigger()
        .transfer_leader(to)
        .await
        .map_err(|fatal| LeaderError::Unknown(fatal.to_string()))?;
    Ok(last.unwrap_or(0))
}

/// Returns the most recent leader of a term before `term` that has an entry in this member's log.
///
/// Other leaders may have been elected between the returned leader and `term`. They can be ignored,
/// because they never confirmed their leadership. To confirm it, a leader has to commit an entry,
/// and that entry would be in this member's log too.
pub(crate) async fn leader_before(raft: &Raft, term: u64) -> Option<RaftId> {
    let found = raft.with_raft_state(move |state| {
        let ids = &state.log_ids;
        let down = (0..=ids.last()?.index).rev();
        let mut known = down.map_while(|index| ids.get(index));
        known.find(|id| id.leader_id.term < term)
    });
    Some(found.await.ok()??.leader_id.node_id)
}

/// Waits until this member learns of a leader other than `leader`.
pub(crate) async fn other_leader(raft: &Raft, leader: RaftId) {
    let mut metrics = raft.server_metrics();
    // `leader` can come from a hint that is newer than these metrics.
    drop(metrics.borrow_and_update());
    while metrics.changed().await.is_ok() {
        if metrics
            .borrow_and_update()
            .current_leader
            .is_some_and(|now| now != leader)
        {
            return;
        }
    }
}

/// Returns this member's current term.
pub(crate) fn term_of(raft: &Raft) -> u64 {
    raft.metrics().borrow_watched().current_term
}
