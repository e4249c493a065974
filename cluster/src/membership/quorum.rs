//! The leader's check before it changes the voters.
//!
//! A membership takes effect when it is appended to the log, and only its own majority can undo it.
//! So a change to voters of which too few are running would stop the cluster.

use super::leader_error;
use crate::codec::peer::LeaderError;
use crate::raft::core::Raft;
use crate::raft::types::{Membership, RaftId};
use baton_model::deadlines;
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::BTreeSet;

/// Fails unless a majority of the current voters, and of `next`, is reachable and has caught up.
///
/// The probe is a blank log entry, which a voter can store only after all earlier ones. Past
/// heartbeats would not show that a voter died a moment ago, or that its disk hangs.
pub(super) async fn check(raft: &Raft, next: &BTreeSet<RaftId>) -> Result<(), LeaderError> {
    let mut metrics = raft.metrics();
    let before = metrics.borrow_watched().last_log_index;
    let verdict = || {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let Some(replication) = &metrics.replication else {
            return Err(LeaderError::NotLeader(metrics.current_leader));
        };
        let healthy: BTreeSet<RaftId> = replication
            .iter()
            .filter(|(_, matched)| matched.map(|log_id| log_id.index) > before)
            .map(|(id, _)| *id)
            .collect();
        let membership = metrics.membership_config.membership();
        for voters in membership.get_joint_config().iter().chain([next]) {
            let needed = voters.len() / 2 + 1;
            if voters.intersection(&healthy).count() < needed {
                return Err(LeaderError::Refused(format!(
                    "the cluster would have no majority: it needs {needed} of the voters {}. \
                     Unreachable or behind: {}",
                    hosts(membership, voters.iter().copied()),
                    hosts(membership, voters.difference(&healthy).copied()),
                )));
            }
        }
        Ok(())
    };
    let probe = async {
        raft.write_blank()
            .await
            .map_err(|error| match leader_error(error) {
                // A leader accepts no writes while it has no contact with a majority.
                LeaderError::NotLeader(None) => LeaderError::Wait(no_majority(raft)),
                other => other,
            })?;
        while matches!(verdict(), Err(LeaderError::Refused(_))) {
            if metrics.changed().await.is_err() {
                break;
            }
        }
        verdict()
    };
    let probed = tokio::time::timeout(deadlines::SLOW_COMMIT, probe).await;
    probed.unwrap_or_else(|_| verdict())
}

/// The message for a change that no leader can check.
pub(crate) fn no_majority(raft: &Raft) -> String {
    let stored = raft.metrics().borrow_watched().membership_config.clone();
    format!(
        "no majority of the voters {} responds, so the members were not changed. Start the missing \
         conductors; if they are lost, see docs/how-to/lose-quorum-and-recover.md",
        hosts(stored.membership(), stored.voter_ids())
    )
}

/// Lists the host names of members, for a message.
fn hosts(membership: &Membership, ids: impl Iterator<Item = RaftId>) -> String {
    let host = |id| match membership.get_node(&id) {
        Some(member) => member.host.clone(),
        None => format!("conductor {id}"),
    };
    ids.map(host).collect::<Vec<_>>().join(", ")
}
