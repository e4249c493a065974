//! Tests of clusters with one to five members over real sockets.

use crate::support::*;
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::{Cluster, ClusterError, Compaction, MembershipChange, Storage};
use baton_model::command::{Command, Reply, Session};
use baton_model::ids::{ConductorId, Incarnation, StartCount};
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{ClusterStatus, MemberRole, ProposeError};
use baton_model::port::node::{NodeError, NodeResponse};
use baton_model::port::peer::{Forwarded, PeerCallError, PeerHandler, Peers};
use baton_model::port::power::PowerReportResult;
use futures_util::FutureExt as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn one_member_keeps_what_it_acknowledged_and_counts_its_starts() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::Directory(dir.path().join("data"));
    for life in 1..=3 {
        let cluster = single(storage.clone()).await.unwrap();
        assert_eq!(cluster.starts(), StartCount(life));
        cluster.linearizable().await.unwrap();
        for n in 1..life {
            assert!(has(&cluster, n), "change {n} in life {life}");
        }
        let reply = cluster.propose(change(life)).await.unwrap();
        assert!(matches!(reply, Reply::Done { .. }));
        assert!(has(&cluster, life));
        cluster.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_process_on_the_data_directory_is_refused_in_plain_words() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::Directory(dir.path().join("data"));
    let first = single(storage.clone()).await.unwrap();
    let error = single(storage.clone()).await.err().unwrap();
    assert!(error.to_string().contains("in use by another process"));
    first.propose(change(1)).await.unwrap();
    first.shutdown().await;
    drop(first);
    single(storage).await.unwrap().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_storage_without_founding_is_no_member() {
    let options = options("c1", Storage::Memory(MemDisk::default()), &address());
    let started = start(options, 1).await;
    assert!(matches!(started, Err(ClusterError::NotAMember)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_that_no_peer_can_reach_is_refused_at_the_start() {
    let options = options("c1", Storage::Memory(MemDisk::default()), "0.0.0.0:6387");
    let error = start(options, 1).await.err().unwrap().to_string();
    assert!(error.contains("peers cannot reach 0.0.0.0"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_takes_proposals_and_sees_them() {
    let dir = tempfile::tempdir().unwrap();
    let founders = Founders::start(3, directories(dir.path()), Compaction::default()).await;
    for n in 1..=9 {
        let by = founders.get(n % 3 + 1);
        by.propose(change(n)).await.unwrap();
        assert!(has(by, n), "the proposer sees its own change");
        let reader = founders.get((n + 1) % 3 + 1);
        reader.linearizable().await.unwrap();
        assert!(has(reader, n), "a linearizable read sees change {n}");
    }
    for (id, sink) in &founders.sinks {
        let seen = || (sink.conductor_changes.load(Ordering::Relaxed) >= 9).then_some(());
        eventually(&format!("every change told to member {id}"), seen).await;
    }
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_proposals_at_once_share_entries_and_each_gets_its_own_reply() {
    let disks = std::array::from_fn::<_, 3, _>(|_| MemDisk::default());
    let founders = Founders::start(3, memory(&disks), Compaction::default()).await;
    let leader = founders.get(founders.leader().await);
    let before = *leader.applied().borrow();
    let all = (1..=200).map(|n| {
        // Every second proposal is refused, because it refers to a conductor session that was never
        // started.
        let stranger = Session {
            conductor: ConductorId(5000 + n),
            incarnation: Incarnation(1),
        };
        let command = if n % 2 == 0 {
            change(n)
        } else {
            Command::ConductorDraining(stranger)
        };
        async move { (n, leader.propose(command).await.unwrap()) }
    });
    for (n, reply) in futures_util::future::join_all(all).await {
        assert_eq!(
            matches!(reply, Reply::Refused(_)),
            n % 2 == 1,
            "{n}: {reply:?}"
        );
        assert_eq!(has(leader, n), n % 2 == 0, "{n}");
    }
    let entries = *leader.applied().borrow() - before;
    assert!(entries < 100, "200 proposals took {entries} entries");
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_others_go_on_when_the_leader_is_gone_and_it_catches_up() {
    let disks = std::array::from_fn::<_, 3, _>(|_| MemDisk::default());
    let mut founders = Founders::start(3, memory(&disks), Compaction::default()).await;
    founders.get(1).propose(change(1)).await.unwrap();
    let leader = founders.leader().await;
    let other = leader % 3 + 1;
    founders.stop(leader).await;
    founders.get(other).propose(change(2)).await.unwrap();
    founders.restart(leader).await.unwrap();
    let returned = founders.get(leader);
    assert_eq!(returned.starts(), StartCount(2));
    returned.linearizable().await.unwrap();
    assert!(has(returned, 1) && has(returned, 2));
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn without_a_majority_a_proposal_fails_and_is_never_called_safe_once_sent() {
    let disks = std::array::from_fn::<_, 3, _>(|_| MemDisk::default());
    let mut founders = Founders::start(3, memory(&disks), Compaction::default()).await;
    founders.get(1).propose(change(1)).await.unwrap();
    // The test needs a leader that appends the entry to its log but cannot commit it. Rarely, the
    // leader has already noticed that its followers are gone; it then appends nothing and can
    // return `Unavailable`. Such an attempt proves nothing, so the loop tries again.
    for n in 2..=5 {
        let leader = founders.leader().await;
        let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
        for id in followers {
            founders.stop(id).await;
        }
        let lonely = founders.get(leader).clone();
        let read = tokio::time::timeout(Duration::from_secs(2), lonely.linearizable());
        let (outcome, read) = tokio::join!(lonely.propose(change(n)), read);
        assert!(!matches!(read, Ok(Ok(()))), "a read without a quorum");
        let error = outcome.unwrap_err();

        // Restart one follower to restore the quorum. If the old leader appended the entry, it has
        // the longer log, so it wins the election and commits the entry.
        founders.restart(followers[0]).await.unwrap();
        lonely.propose(change(100 + n)).await.unwrap();
        if has(&lonely, n) {
            assert!(
                matches!(error, ProposeError::Unknown { .. }),
                "it was applied after {error:?}"
            );
            return founders.stop_all().await;
        }
        founders.restart(followers[1]).await.unwrap();
    }
    panic!("no proposal reached the log of the leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_moves_on_request_of_any_member() {
    let disks = std::array::from_fn::<_, 3, _>(|_| MemDisk::default());
    let founders = Founders::start(3, memory(&disks), Compaction::default()).await;
    let leader = founders.leader().await;
    let (to, asked) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let cluster = founders.get(asked);
    cluster.transfer_leader(ConductorId(to)).await.unwrap();
    assert_eq!(cluster.leader(), Some(ConductorId(to)));
    cluster.propose(change(1)).await.unwrap();
    let refused = cluster.transfer_leader(ConductorId(9)).await;
    assert!(matches!(refused, Err(ClusterError::Refused { .. })));
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newcomer_is_caught_up_by_snapshot_promoted_and_removed() {
    let compaction = Compaction {
        snapshot_every: 50,
        keep: 10,
    };
    let dir = tempfile::tempdir().unwrap();
    let founders = Founders::start(3, directories(dir.path()), compaction).await;
    for n in 1..=200 {
        founders.get(1).propose(change(n)).await.unwrap();
    }
    let via = vec![founders.addresses[&ConductorId(2)].clone()];
    let sink = Arc::new(Counts::default());
    let address = address();
    let mut lives = Vec::new();
    for life in 1..=2_u64 {
        let storage = Storage::Directory(dir.path().join("newcomer"));
        let mut options = options("newcomer", storage, &address);
        options.entry.via = via.clone();
        options.compaction = compaction;
        let newcomer = Cluster::start(options, env(40 + life), vec![sink.clone()])
            .await
            .unwrap();
        newcomer.linearizable().await.unwrap();
        assert!((1..=200).all(|n| has(&newcomer, n)));
        lives.push(newcomer.conductor());
        if life == 2 {
            let id = newcomer.conductor();
            assert_eq!(lives[0], id, "a second start is no second admission");
            newcomer
                .change_membership(MembershipChange::SetVoters([1, 2, 3, id.0].into()))
                .await
                .unwrap();
            let role = || {
                let report = founders.get(1).report();
                let member = report.members.iter().find(|member| member.id == id)?;
                (member.role == MemberRole::Follower).then_some(())
            };
            eventually("the newcomer as a voter", role).await;
            founders
                .get(3)
                .change_membership(MembershipChange::Remove(id.0))
                .await
                .unwrap();
            // The member that handled the request has the new membership now; the other members get
            // it with the leader's next message.
            let gone = || (founders.get(1).report().members.len() == 3).then_some(());
            eventually("the newcomer gone", gone).await;
        }
        newcomer.shutdown().await;
    }
    assert!(
        sink.resets.load(Ordering::Relaxed) >= 1,
        "it took a snapshot"
    );
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_the_voters_that_was_left_half_done_is_finished() {
    let dir = tempfile::tempdir().unwrap();
    let founders = Founders::start(4, directories(dir.path()), Compaction::default()).await;
    let leader = founders.leader().await;
    let other = leader % 4 + 1;
    let role_is = |wanted: MemberRole| {
        let cluster = founders.get(leader);
        move || {
            let report = cluster.report();
            let member = report.members.iter().find(|member| member.id.0 == other)?;
            (member.role == wanted).then_some(())
        }
    };
    let all: BTreeSet<u64> = (1..=4).collect();
    let three = all.iter().copied().filter(|id| *id != other).collect();
    let three = MembershipChange::SetVoters(three);
    founders.get(leader).change_membership(three).await.unwrap();
    eventually("three voters", role_is(MemberRole::Learner)).await;

    // Drop the `change_membership` future after two log entries, the probe of the quorum check and
    // the joint configuration. The leader must then complete the change by itself.
    let cluster = founders.get(leader);
    eventually("the last entry that the leader writes by itself", || {
        (cluster.state().read().level() == baton_model::level::LEVEL).then_some(())
    })
    .await;
    let joint = cluster.report().last_log.0 + 2;
    let mut change = cluster.change_membership(MembershipChange::SetVoters(all));
    while cluster.report().last_log.0 < joint {
        assert!((&mut change).now_or_never().is_none());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    drop(change);
    eventually("four voters", role_is(MemberRole::Follower)).await;
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn voters_are_not_changed_to_a_set_without_a_running_majority() {
    let disks = [(); 5].map(|()| MemDisk::default());
    let mut founders = Founders::start(5, memory(&disks), Compaction::default()).await;
    founders.leader().await;
    founders.stop(4).await;
    founders.stop(5).await;
    let cluster = founders.get(1);
    for unsafe_change in [
        MembershipChange::Remove(3),
        MembershipChange::SetVoters([1, 4, 5].into()),
    ] {
        let error = cluster.change_membership(unsafe_change).await.unwrap_err();
        assert!(matches!(error, ClusterError::Refused { .. }), "{error}");
        assert!(error.to_string().ends_with("behind: c4, c5"), "{error}");
    }
    // Without the member 5, two of the three remaining voters run.
    for id in [5, 3] {
        cluster
            .change_membership(MembershipChange::Remove(id))
            .await
            .unwrap();
    }
    founders.stop(3).await;
    founders.get(1).propose(change(1)).await.unwrap();
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_name_or_address_in_use_cannot_join() {
    let founders = Founders::start(1, memory(&[MemDisk::default()]), Compaction::default()).await;
    let mut options = options("c1", Storage::Memory(MemDisk::default()), &address());
    options.entry.via = founders.addresses.values().cloned().collect();
    options.entry.join_timeout = Duration::ZERO;
    let error = start(options, 9).await.err().unwrap().to_string();
    assert!(
        error.contains("host name c1 belongs to conductor 1, which is alive"),
        "{error}"
    );
    assert_eq!(founders.get(1).report().members.len(), 1);
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_of_another_cluster_is_refused() {
    let disks = std::array::from_fn::<_, 2, _>(|_| MemDisk::default());
    let mut others = Founders::start(2, memory(&disks), Compaction::default()).await;
    // Start a second cluster whose conductor 1 uses the address of the stopped conductor 1 of
    // `others`. Conductor 2 of `others` then mistakes the new conductor for its peer.
    others.stop(1).await;
    let mut options = options("c1", Storage::Memory(MemDisk::default()), "");
    options.listen = others.addresses[&ConductorId(1)].clone();
    options.address = options.listen.clone();
    options.entry.first = founder(1, &[(ConductorId(1), options.address.clone())].into());
    let one = start(options, 5).await.unwrap();
    let stranger = others.get(2);
    let called = stranger
        .power_report(ConductorId(1), 1, Duration::from_secs(5))
        .await;
    let Err(PeerCallError::NotSent { reason }) = called else {
        panic!("a stranger was heard: {called:?}");
    };
    assert!(reason.contains("the caller belongs to"), "{reason}");
    let write = tokio::time::timeout(Duration::from_secs(2), stranger.propose(change(1)));
    assert!(!matches!(write.await, Ok(Ok(_))));
    one.shutdown().await;
    others.stop_all().await;
}

struct Echo(ConductorId);

impl PeerHandler for Echo {
    fn forwarded(&self, request: Forwarded) -> BoxFuture<'_, Result<NodeResponse, NodeError>> {
        panic!("nobody forwards {request:?}")
    }

    fn add_pending_offs(&self, offs: Vec<baton_model::port::emergency::PendingOff>) {
        panic!("nobody sends {offs:?}")
    }

    fn power_report(&self, worst: u32) -> BoxFuture<'_, PowerReportResult> {
        let message = format!("conductor {} was asked for {worst}", self.0);
        Box::pin(async move { Err(message.into()) })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_reach_the_peer_they_are_meant_for() {
    let disks = std::array::from_fn::<_, 2, _>(|_| MemDisk::default());
    let founders = Founders::start(2, memory(&disks), Compaction::default()).await;
    for (id, cluster) in &founders.running {
        cluster.set_handler(Arc::new(Echo(ConductorId(*id))));
    }
    founders.leader().await;
    let one = founders.get(1);
    let answer = one.power_report(ConductorId(2), 42, DEADLINE).await;
    assert_eq!(answer, Ok(Err("conductor 2 was asked for 42".into())));
    let nobody = one.power_report(ConductorId(7), 42, DEADLINE).await;
    assert!(matches!(nobody, Err(PeerCallError::NotSent { .. })));
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_proposals_at_once_are_each_applied_once() {
    let dir = tempfile::tempdir().unwrap();
    let founders = Founders::start(3, directories(dir.path()), Compaction::default()).await;
    let mut running = tokio::task::JoinSet::new();
    for n in 0..600 {
        let cluster = founders.get(n % 3 + 1).clone();
        running.spawn(async move { cluster.propose(change(n)).await });
    }
    while let Some(done) = running.join_next().await {
        assert!(
            matches!(done, Ok(Ok(Reply::Done { .. }))),
            "a proposal failed: {done:?}"
        );
    }
    for (id, sink) in &founders.sinks {
        let seen = || (sink.conductor_changes.load(Ordering::Relaxed) >= 600).then_some(());
        eventually(&format!("every change told to member {id}"), seen).await;
    }
    let sinks = founders.sinks.clone();
    founders.stop_all().await;
    for (id, sink) in sinks {
        assert_eq!(
            sink.conductor_changes.load(Ordering::Relaxed),
            600,
            "member {id}"
        );
    }
}
