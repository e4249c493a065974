//! Changes of the Raft membership, which the leader makes one at a time.
//!
//! A new member starts as a learner and becomes a voter only after it has caught up. Member ids are
//! never reused. A member with an empty log under an old id would lack the votes and log entries
//! that were acknowledged under that id, which could cause a split brain.

mod address;
mod admit;
mod quorum;
mod upkeep;

pub(crate) use address::find_leader;
pub(crate) use admit::{admit, reserve};
pub(crate) use quorum::no_majority;

use crate::codec::peer::{LeaderError, MembershipChange};
use crate::raft::core::Raft;
use crate::raft::types::{RaftId, TypeConfig};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{ChangeMembers, ServerState};
use std::collections::{BTreeMap, BTreeSet};

type Written =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

/// Converts a write error of openraft into the error for the caller.
pub(crate) fn leader_error(
    error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
) -> LeaderError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            LeaderError::NotLeader(forward.leader_id)
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => {
            LeaderError::Unknown("the leader changed before the entry was committed".to_owned())
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            error @ (ChangeMembershipError::InProgress(_)
            | ChangeMembershipError::UncommittedLeaderLog(_)),
        )) => LeaderError::Wait(error.to_string()),
        RaftError::APIError(
            error @ (ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_)),
        ) => LeaderError::Refused(error.to_string()),
        RaftError::Fatal(fatal) => LeaderError::Unknown(fatal.to_string()),
    }
}

fn index(written: Written) -> Result<u64, LeaderError> {
    written
        .map(|response| response.log_id.index)
        .map_err(leader_error)
}

/// Carries out one membership change on the leader.
pub(crate) async fn change(raft: &Raft, change: MembershipChange) -> Result<u64, LeaderError> {
    require_leader(raft)?;
    match change {
        MembershipChange::CheckRemove(id) => check_removal(raft, id).await.map(|_| 0),
        MembershipChange::Remove(id) => remove(raft, id).await,
        MembershipChange::SetVoters(voters) => {
            quorum::check(raft, &voters).await?;
            set_voters(raft, voters).await
        }
        MembershipChange::Move { id, member } => {
            admit::check_newcomer(raft, id, &member)?;
            let moved = BTreeMap::from([(id, member)]);
            index(
                raft.change_membership(ChangeMembers::SetNodes(moved), true)
                    .await,
            )
        }
    }
}

/// Completes a membership change that was left in joint consensus. That happens if the leader dies
/// between the two phases of the change, or if the caller stops waiting.
///
/// Until the change is completed, each write also needs a majority of the old voters. With two old
/// voters, that majority is both, so the failure of either blocks all writes.
///
/// A voter that the change drops stays as a learner, because the joint configuration does not
/// record whether it was meant to leave the cluster entirely.
pub(crate) async fn finish(raft: &Raft) -> Result<(), LeaderError> {
    let voters = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        match &metrics.membership_config.membership().get_joint_config()[..] {
            [.., _, voters] => voters.clone(),
            _ => return Ok(()),
        }
    };
    // This needs no quorum check: every write already depends on a majority of these voters.
    set_voters(raft, voters.clone()).await?;
    tracing::warn!(
        ?voters,
        "finished a change of the voters that was left half done; if it was to remove a member, remove it again"
    );
    Ok(())
}

fn require_leader(raft: &Raft) -> Result<RaftId, LeaderError> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    if metrics.state == ServerState::Leader {
        Ok(metrics.id)
    } else {
        Err(LeaderError::NotLeader(metrics.current_leader))
    }
}

async fn set_voters(raft: &Raft, voters: BTreeSet<RaftId>) -> Result<u64, LeaderError> {
    let change = ChangeMembers::ReplaceAllVoters(voters);
    index(raft.change_membership(change, true).await)
}

/// Checks that the cluster keeps working without member `id`. Returns whether it is a voter.
async fn check_removal(raft: &Raft, id: RaftId) -> Result<bool, LeaderError> {
    let stored = raft.metrics().borrow_watched().membership_config.clone();
    let Some(member) = stored.get_node(&id) else {
        return Err(LeaderError::Refused(format!("conductor {id} is no member")));
    };
    // During joint consensus, a change starts from the newer set of voters.
    let newest = stored.membership().get_joint_config().last();
    let mut next = newest.cloned().unwrap_or_default();
    next.remove(&id);
    if next.is_empty() {
        return Err(LeaderError::Refused(format!(
            "{} is the only voter; the others get a vote when three conductors are running",
            member.host
        )));
    }
    quorum::check(raft, &next).await?;
    Ok(stored.voter_ids().any(|voter| voter == id))
}

async fn remove(raft: &Raft, id: RaftId) -> Result<u64, LeaderError> {
    let votes = check_removal(raft, id).await?;
    let ids = BTreeSet::from([id]);
    if votes {
        // The argument `false` is `retain`: the voter is removed entirely instead of becoming a
        // learner.
        index(
            raft.change_membership(ChangeMembers::RemoveVoters(ids), false)
                .await,
        )
    } else {
        index(
            raft.change_membership(ChangeMembers::RemoveNodes(ids), true)
                .await,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{LeaderId, LogId};
    use openraft::error::UncommittedLeaderLog;

    #[test]
    fn a_change_waits_for_the_first_commit_of_a_new_leader() {
        let leader_id = LeaderId {
            term: 2,
            node_id: 1,
        };
        let uncommitted = UncommittedLeaderLog {
            committed: None,
            leader_log_id: LogId::new(leader_id, 7),
        };
        let error = ClientWriteError::ChangeMembershipError(uncommitted.into());
        let error = leader_error(RaftError::APIError(error));
        assert!(matches!(error, LeaderError::Wait(_)), "{error:?}");
    }
}
