//! The cluster as one member sees it, for operators.

use crate::handle::Cluster;
use crate::raft::types::RaftId;
use baton_model::duration::millis;
use baton_model::ids::{ConductorId, LogIndex};
use baton_model::level::LEVEL;
use baton_model::port::cluster::{
    ClusterReport, ClusterStatus, Intruder, MemberReport, MemberRole,
};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, ServerState};
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// If there was no contact with the leader for this long (about twenty heartbeats), the status no
/// longer shows it as the leader.
const STALE: Duration = Duration::from_secs(2);

/// How long the status shows that a conductor of another cluster has tried to connect. Such a
/// conductor retries every few seconds.
const INTRUDER_KEPT: Duration = Duration::from_secs(60);

impl Cluster {
    fn intruder(&self) -> Option<Intruder> {
        let called = &self.inner().service.foreign_caller;
        let called = called.lock().unwrap_or_else(PoisonError::into_inner);
        let (cluster, host, at) = called.as_ref()?;
        let ago = at.elapsed();
        (ago < INTRUDER_KEPT).then(|| Intruder {
            cluster: *cluster,
            host: host.as_str().into(),
            heard_ms: millis(ago),
        })
    }
}

impl ClusterStatus for Cluster {
    fn report(&self) -> ClusterReport {
        let metrics = self.raft().metrics().borrow_watched().clone();
        let service = &self.inner().service;
        let (health, processes) = (&service.health, &service.processes);
        let membership = metrics.membership_config.membership();
        let since_contact = |id: RaftId| {
            if id == metrics.id {
                return None;
            }
            let heartbeat = metrics.heartbeat.as_ref();
            let answered = heartbeat
                .and_then(|all| all.get(&id).copied().flatten())
                .map(|heard| heard.elapsed());
            answered.or_else(|| processes.silence(id))
        };
        let here =
            |id: RaftId| id == metrics.id || since_contact(id).is_some_and(|ago| ago < STALE);
        // After all contact is lost, openraft keeps reporting the last leader, even on that leader
        // itself. So show another member as the leader only if a message from it arrived recently.
        // Show this member as the leader only if it is in contact with a majority of the voters.
        let leads = |id: &RaftId| {
            let voters: Vec<RaftId> = membership.voter_ids().collect();
            let majority = voters.iter().filter(|voter| here(**voter)).count() * 2 > voters.len();
            here(*id) && (*id != metrics.id || majority)
        };
        let leader = metrics.current_leader.filter(leads);
        // During joint consensus, a member counts as a voter only if it is in both configurations.
        let votes = |id: RaftId| {
            let mut configs = membership.get_joint_config().iter();
            configs.all(|voters| voters.contains(&id))
        };
        let role = |id: RaftId| {
            if leader == Some(id) {
                MemberRole::Leader
            } else if !votes(id) {
                MemberRole::Learner
            } else if id == metrics.id && metrics.state == ServerState::Candidate {
                MemberRole::Candidate
            } else {
                MemberRole::Follower
            }
        };
        let matched = |id: RaftId| {
            if id == metrics.id {
                return metrics.last_log_index.map(LogIndex);
            }
            let replication = metrics.replication.as_ref()?;
            let log_id = replication.get(&id).copied().flatten()?;
            Some(LogIndex(log_id.index))
        };
        // Raft needs no contact between followers while there is a leader. So on a follower, the
        // silence of another follower must not be shown as a problem.
        let expects_contact =
            |id: RaftId| leader.is_none_or(|leader| leader == metrics.id || leader == id);
        let heard_ms = |id: RaftId| {
            let heard = since_contact(id).filter(|_| expects_contact(id))?;
            u64::try_from(heard.as_millis()).ok()
        };
        ClusterReport {
            cluster: self.cluster_id(),
            me: ConductorId(metrics.id),
            leader: leader.map(ConductorId),
            term: metrics.current_term,
            last_log: LogIndex(metrics.last_log_index.unwrap_or(0)),
            applied: LogIndex(metrics.last_applied.map_or(0, |id| id.index)),
            snapshot: metrics.snapshot.map(|id| LogIndex(id.index)),
            members: membership
                .nodes()
                .map(|(id, member)| MemberReport {
                    id: ConductorId(*id),
                    host: member.host.as_str().into(),
                    address: member.address.as_str().into(),
                    role: role(*id),
                    matched: matched(*id),
                    heard_ms: heard_ms(*id),
                    feature_level: if *id == metrics.id {
                        Some(LEVEL)
                    } else {
                        // Show the supported feature level (data format version) only for members
                        // that this one is in contact with. What a follower knows about another
                        // follower may date from before an upgrade.
                        processes.level(*id).filter(|_| expects_contact(*id))
                    },
                    health: if *id == metrics.id {
                        Some(health.own())
                    } else {
                        health.of_peer(*id)
                    },
                    connection_error: health.connection_error(*id),
                    is_calling: processes.silence(*id).is_some_and(|ago| ago < STALE),
                })
                .collect(),
            disk_bytes: Some(self.store().disk_use().bytes),
            unreserved_bytes: self.store().disk_use().unreserved_bytes,
            write_error: self.inner().write_error.clone(),
            intruder: self.intruder(),
            sessions_lost: self.session_book().sessions_lost.load(Ordering::Relaxed),
            heartbeat_ms: self.raft().config().heartbeat_interval,
        }
    }
}
