//! Automatic maintenance of the Raft membership.
//!
//! The leader promotes learners if there are too few voters, and replaces voters that have been
//! unreachable for too long. It removes new members that never connected. It also removes from the
//! replicated state the records of conductors that are no longer members. It makes one change at a
//! time and logs each change.
//!
//! Every member stores the addresses of its peers, tells the leader if its own address has changed,
//! and exits if the leader says that it is no longer a member.

use crate::codec::peer::MembershipChange;
use crate::handle::{Cluster, Inner};
use crate::identity::KnownPeers;
use crate::membership::address::{commit_own_address, find_leader, moved, report_new_address};
use crate::raft::types::RaftId;
use baton_model::command::Command;
use baton_model::deadlines;
use baton_model::ids::{ConductorId, LogIndex};
use baton_model::level::{self, LEVEL};
use baton_model::object::revocation::Revoked;
#[cfg(feature = "next-version")]
use baton_model::state::Change;
use baton_model::state::ConductorStatus;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, ServerState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum of voters: five tolerate two failures. More voters would make each write wait for more
/// disks.
const VOTERS_MAX: usize = 5;

/// Delay between two runs of the maintenance loop.
const TICK: Duration = Duration::from_millis(500);

/// A member counts as reachable if it acknowledged a heartbeat within this time, which is about ten
/// heartbeats.
const REACHABLE_WITHIN: Duration = Duration::from_secs(1);

/// A learner is promoted only if it is at most this many log entries behind the leader, because a
/// lagging voter would delay commits.
const LAG_MAX: u64 = 200;

/// A new member that has never responded is removed after this time. It may join again.
const NEWCOMER_LIMIT: Duration = Duration::from_secs(600);

/// Interval at which a follower or learner asks the leader whether it is still a member.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Replaces `CHECK_INTERVAL` on a member whose address has changed. It is shorter because such a
/// member is unreachable until it has told the leader its new address.
const MOVED_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The leader's view of one member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct MemberHealth {
    voter: bool,
    /// How long the member has been unreachable; zero if it is reachable.
    silent: Duration,
    /// Whether the member's log lags by at most `LAG_MAX` entries.
    caught_up: bool,
    /// Whether the member seems never to have connected: it has acknowledged no log entry to this
    /// leader, and the replicated state has no conductor record for it.
    new: bool,
}

/// The next change of the membership, if one is due.
fn plan(
    members: &BTreeMap<RaftId, MemberHealth>,
    lost_after: Duration,
) -> Option<MembershipChange> {
    let voters: BTreeSet<RaftId> = members
        .iter()
        .filter(|(_, sight)| sight.voter)
        .map(|(id, _)| *id)
        .collect();
    let lost = |id: &&RaftId| members[*id].silent >= lost_after;
    let mut candidates = members
        .iter()
        .filter(|(_, sight)| !sight.voter && sight.caught_up && sight.silent.is_zero())
        .map(|(id, _)| *id);
    if let Some(gone) = voters.iter().find(lost) {
        if let Some(successor) = candidates.next() {
            let mut next = voters.clone();
            next.remove(gone);
            next.insert(successor);
            return Some(MembershipChange::SetVoters(next));
        }
    } else {
        let candidates: Vec<RaftId> = candidates.collect();
        let possible = (voters.len() + candidates.len()).min(VOTERS_MAX);
        // Round down to an odd number: four voters, for example, tolerate no more failures than
        // three.
        let wanted = possible - usize::from(possible.is_multiple_of(2));
        if wanted > voters.len() {
            let next = candidates.into_iter().take(wanted - voters.len());
            return Some(MembershipChange::SetVoters(next.chain(voters).collect()));
        }
    }
    members
        .iter()
        .find(|(_, sight)| !sight.voter && sight.new && sight.silent >= NEWCOMER_LIMIT)
        .map(|(id, _)| MembershipChange::Remove(*id))
}

/// The state kept between two runs of the maintenance loop.
struct MembershipUpkeep {
    /// On the leader: the hosts that were members in an earlier round. A member that has never had
    /// a session leaves no record.
    hosts: BTreeSet<String>,
    /// See [`crate::Options::voter_lost_after`].
    lost_after: Duration,
    /// For each unreachable member, when this leader first found it unreachable.
    silent: BTreeMap<RaftId, Instant>,
    stored_peers: Option<KnownPeers>,
    last_check: Instant,
}

impl Cluster {
    /// Starts the task that maintains the membership until this member stops.
    pub(crate) fn start_upkeep(&self, lost_after: Duration) {
        let inner = self.inner();
        let keeper = MembershipUpkeep {
            hosts: BTreeSet::new(),
            lost_after,
            silent: BTreeMap::new(),
            stored_peers: None,
            last_check: Instant::now(),
        };
        inner.start(
            "the upkeep of the membership",
            keep(Arc::downgrade(inner), keeper),
        );
    }
}

async fn keep(inner: Weak<Inner>, mut keeper: MembershipUpkeep) {
    loop {
        let Some(strong) = inner.upgrade() else {
            return;
        };
        let stop = strong.stop.clone();
        let cluster = Cluster::from_inner(strong);
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = keeper.run_round(&cluster) => {}
        }
        drop(cluster);
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep(TICK) => {}
        }
    }
}

impl MembershipUpkeep {
    async fn run_round(&mut self, cluster: &Cluster) {
        cluster
            .inner()
            .service
            .snapshots
            .drop_stalled(Instant::now());
        self.store_peers(cluster).await;
        let leads = cluster.raft().metrics().borrow_watched().state == ServerState::Leader;
        if leads {
            self.last_check = Instant::now();
            self.lead(cluster).await;
        } else {
            self.silent.clear();
            self.hosts.clear();
            self.check_own_membership(cluster).await;
        }
    }

    // --- On the leader ---------------------------------------------------------------------------

    async fn lead(&mut self, cluster: &Cluster) {
        commit_own_address(cluster).await;
        let finished = cluster.inner().service.finish_change(cluster.raft());
        let finished = tokio::time::timeout(deadlines::MEMBERSHIP, finished).await;
        // Plan a change only if no earlier change is still in joint consensus. During joint
        // consensus, `plan` could not distinguish the old voters from the new voters.
        if let Ok(Ok(())) = finished
            && let Some(change) = plan(&self.member_health(cluster), self.lost_after)
        {
            tracing::warn!(?change, "changing the members of the cluster");
            if let Err(error) = cluster.change_membership(change).await {
                tracing::warn!(%error, "could not change the members of the cluster; retrying");
            }
        }
        raise_level(cluster).await;
        let strays = strays(cluster);
        if self.end_invitations(cluster, &strays).await.is_none() {
            return;
        }
        for gone in strays {
            match cluster.propose(Command::ConductorRemove(gone)).await {
                Ok(_) => {
                    tracing::info!(conductor = %gone, "removed the record of a conductor that is not a member")
                }
                Err(error) => {
                    tracing::debug!(conductor = %gone, %error, "could not remove the record; retrying")
                }
            }
        }
    }

    /// Ends the invitations of the hosts that have left. A host that has only become a new member,
    /// as after the loss of its disk, has not left. Returns `None` after a failure.
    async fn end_invitations(&mut self, cluster: &Cluster, strays: &[ConductorId]) -> Option<()> {
        let stored = cluster
            .raft()
            .metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let members = stored
            .membership()
            .nodes()
            .map(|(_, member)| member.host.clone())
            .collect();
        let (state, index) = (
            cluster.state().copy(),
            LogIndex(stored.log_id().as_ref()?.index),
        );
        let records = strays.iter().filter_map(|id| state.conductor(*id));
        self.hosts
            .extend(records.map(|record| record.host.to_string()));
        for host in self.hosts.difference(&members) {
            let command = Revoked::Host(host).command(&state, index, &cluster.env());
            cluster.propose(command).await.ok()?;
        }
        self.hosts = members;
        Some(())
    }

    fn member_health(&mut self, cluster: &Cluster) -> BTreeMap<RaftId, MemberHealth> {
        let metrics = cluster.raft().metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<RaftId> = membership.voter_ids().collect();
        let state = cluster.state();
        let state = state.read();
        let now = Instant::now();
        let mut sights = BTreeMap::new();
        for (id, _) in membership.nodes() {
            let last_ack = metrics
                .heartbeat
                .as_ref()
                .and_then(|heard| heard.get(id).copied().flatten());
            let here = *id == metrics.id
                || last_ack.is_some_and(|heard| heard.elapsed() < REACHABLE_WITHIN);
            let silent = if here {
                self.silent.remove(id);
                Duration::ZERO
            } else {
                let since = *self.silent.entry(*id).or_insert(now);
                // At least 1 ms, because zero would mean that the member is reachable.
                now.duration_since(since).max(Duration::from_millis(1))
            };
            let matched = metrics
                .replication
                .as_ref()
                .and_then(|all| all.get(id).copied().flatten());
            let last = metrics.last_log_index.unwrap_or(0);
            let sight = MemberHealth {
                voter: voters.contains(id),
                silent,
                caught_up: matched.is_some_and(|matched| matched.index + LAG_MAX >= last),
                // `matched` alone is not enough: after an election it is `None` for every member
                // that the new leader has not reached yet. The conductor's record in the replicated
                // state survives an election.
                new: matched.is_none() && state.conductor(ConductorId(*id)).is_none(),
            };
            sights.insert(*id, sight);
        }
        self.silent.retain(|id, _| sights.contains_key(id));
        sights
    }

    // --- On every member -------------------------------------------------------------------------

    async fn store_peers(&mut self, cluster: &Cluster) {
        let peers = {
            let metrics = cluster.raft().metrics();
            let metrics = metrics.borrow_watched();
            let nodes = metrics.membership_config.membership().nodes();
            KnownPeers {
                cluster: cluster.cluster_id(),
                addresses: nodes
                    .filter(|(id, _)| **id != metrics.id)
                    .map(|(_, member)| member.address.clone())
                    .collect(),
            }
        };
        // Until the leader has admitted this member, the local membership lists no peers. Do not
        // overwrite the addresses that were stored during the join with that empty list.
        if self.stored_peers.as_ref() == Some(&peers)
            || peers.addresses.is_empty() && self.stored_peers.is_none()
        {
            return;
        }
        let inner = cluster.inner().clone();
        if inner.vault.is_in_memory() {
            self.stored_peers = Some(peers);
            return;
        }
        let noting = peers.clone();
        let noted = tokio::task::spawn_blocking(move || inner.vault.set_peers(&noting)).await;
        match noted {
            Ok(Ok(())) => self.stored_peers = Some(peers),
            Ok(Err(error)) => {
                tracing::warn!(%error, "could not store the addresses of the other members")
            }
            Err(error) => {
                tracing::warn!(%error, "could not store the addresses of the other members")
            }
        }
    }

    /// Asks the leader whether this member is still in the membership, and with which address. The
    /// member has to ask, because it receives no messages after a removal or a change of address.
    /// The last known leader may be gone, so all members are queried.
    async fn check_own_membership(&mut self, cluster: &Cluster) {
        let pause = match moved(cluster) {
            Some(_) => MOVED_CHECK_INTERVAL,
            None => CHECK_INTERVAL,
        };
        if self.last_check.elapsed() < pause {
            return;
        }
        let me = cluster.conductor().0;
        if let Some(standing) = find_leader(cluster).await {
            match standing.members.get(&me) {
                None => cluster.inner().fatal.expel(format!(
                    "this conductor ({me}) was removed from the cluster. To add it again, move its data directory away \
                     and run `baton cluster join`"
                )),
                Some(known) if known.address != cluster.address() => {
                    report_new_address(cluster, &standing).await;
                }
                Some(_) => {}
            }
        }
        self.last_check = Instant::now();
    }
}

/// Raises the feature level of the cluster (the version of the data format that it uses) to the
/// highest level that all members support.
async fn raise_level(cluster: &Cluster) {
    let common = {
        let metrics = cluster.raft().metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        let lives = &cluster.inner().service.processes;
        let level = |id: RaftId| {
            if id == metrics.id {
                return LEVEL;
            }
            // The version of a member that has not connected yet is unknown, so assume the lowest
            // level.
            lives.level(id).unwrap_or(level::FIRST)
        };
        nodes.map(|(id, _)| level(*id)).min()
    };
    let now = cluster.state().read().level();
    if let Some(level) = common.filter(|common| *common > now) {
        match cluster.propose(Command::RaiseLevel(level)).await {
            Ok(_) => tracing::info!(
                event = "feature_level_raised",
                level,
                "all members run the new version; raised the feature level of the cluster"
            ),
            Err(error) => {
                tracing::warn!(level, %error, "could not raise the feature level of the cluster; retrying");
            }
        }
    }
    #[cfg(feature = "next-version")]
    if level::Feature::NextVersion.is_in(now)
        && cluster.state().read().stored(Change::NextVersion).is_none()
    {
        drop(cluster.propose(Command::NextVersion("used".into())).await);
    }
}

/// Returns the conductors that the replicated state records as down and that are no longer Raft
/// members.
fn strays(cluster: &Cluster) -> Vec<ConductorId> {
    let members: BTreeSet<RaftId> = {
        let metrics = cluster.raft().metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        nodes.map(|(id, _)| *id).collect()
    };
    let state = cluster.state();
    let state = state.read();
    state
        .conductors()
        .iter()
        .filter(|(id, record)| record.status == ConductorStatus::Down && !members.contains(&id.0))
        .map(|(id, _)| *id)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOST: Duration = Duration::from_secs(30);

    const fn voter(silent_s: u64) -> MemberHealth {
        MemberHealth {
            voter: true,
            silent: Duration::from_secs(silent_s),
            caught_up: silent_s == 0,
            new: false,
        }
    }

    const fn learner(silent_s: u64) -> MemberHealth {
        MemberHealth {
            voter: false,
            ..voter(silent_s)
        }
    }

    fn planned(sights: &[MemberHealth]) -> Option<MembershipChange> {
        plan(&(1..).zip(sights.iter().copied()).collect(), LOST)
    }

    fn set(voters: impl IntoIterator<Item = RaftId>) -> Option<MembershipChange> {
        Some(MembershipChange::SetVoters(voters.into_iter().collect()))
    }

    #[test]
    fn learners_vote_in_odd_numbers_up_to_five() {
        assert_eq!(planned(&[voter(0)]), None);
        assert_eq!(planned(&[voter(0), learner(0)]), None);
        assert_eq!(planned(&[voter(0), learner(0), learner(0)]), set(1..=3));
        assert_eq!(planned(&[voter(0), voter(0), voter(0), learner(0)]), None);
        let five = [voter(0), voter(0), voter(0), learner(0), learner(0)];
        assert_eq!(planned(&five), set(1..=5));
        assert_eq!(
            planned(&[[voter(0); 5].as_slice(), &[learner(0); 3]].concat()),
            None
        );
        assert_eq!(planned(&[voter(0), voter(0), learner(0)]), set(1..=3));
    }

    #[test]
    fn a_lost_voter_is_replaced_only_by_a_learner_that_is_there() {
        let lost = [voter(0), voter(0), voter(30), learner(0)];
        assert_eq!(planned(&lost), set([1, 2, 4]));
        assert_eq!(planned(&[voter(0), voter(0), voter(29), learner(0)]), None);
        assert_eq!(planned(&[voter(0), voter(0), voter(99)]), None);
        assert_eq!(planned(&[voter(0), voter(0), voter(99), learner(1)]), None);
        let lagging = MemberHealth {
            caught_up: false,
            ..learner(0)
        };
        assert_eq!(planned(&[voter(0), voter(0), voter(99), lagging]), None);
    }

    #[test]
    fn a_newcomer_that_never_came_is_forgotten_and_a_learner_that_was_there_is_not() {
        let never = MemberHealth {
            new: true,
            ..learner(600)
        };
        let forgotten = Some(MembershipChange::Remove(2));
        assert_eq!(planned(&[voter(0), never]), forgotten);
        assert_eq!(planned(&[voter(0), learner(600)]), None);
        let soon = MemberHealth {
            new: true,
            ..learner(599)
        };
        assert_eq!(planned(&[voter(0), soon]), None);
    }
}
