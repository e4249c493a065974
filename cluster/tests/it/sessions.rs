//! Tests of conductor sessions (a conductor's right to manage nodes) over real sockets: a renewed
//! session stays valid, even across a leader change, and an unrenewed session expires.

use crate::support::*;
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::peer::tcp::Tcp;
use baton_cluster::{Cluster, Compaction};
use baton_model::command::{Command, ConductorUp, Reply, Session};
use baton_model::env::{Clock, Env, Mono};
use baton_model::ids::{ConductorId, WallMs};
use baton_model::port::cluster::{RenewError, Sessions};
use baton_model::state::ConductorStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub(crate) const TTL: Duration = Duration::from_millis(500);

pub(crate) async fn begin(cluster: &Cluster) -> Session {
    let incarnation = cluster.next_incarnation().await.unwrap();
    let session = Session {
        conductor: cluster.conductor(),
        incarnation,
    };
    let reply = cluster
        .propose(Command::ConductorUp(ConductorUp {
            session,
            host: format!("host-{}", cluster.conductor()).into(),
            group: "".into(),
            rack: "".into(),
            drivers: Vec::new(),
            version: "1".into(),
            page: "".into(),
        }))
        .await
        .unwrap();
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    session
}

/// Renews the session four times per TTL, as a conductor does.
fn keep_renewing(cluster: &Cluster, session: Session) -> JoinHandle<()> {
    let cluster = cluster.clone();
    tokio::spawn(async move {
        loop {
            drop(cluster.renew(session).await);
            tokio::time::sleep(TTL / 4).await;
        }
    })
}

pub(crate) fn status(cluster: &Cluster, conductor: ConductorId) -> Option<ConductorStatus> {
    cluster
        .state()
        .read()
        .conductor(conductor)
        .map(|record| record.status)
}

async fn founders() -> Founders {
    let disks: Vec<MemDisk> = (0..3).map(|_| MemDisk::default()).collect();
    Founders::start_with(
        3,
        memory(&disks),
        Compaction::default(),
        Arc::new(Tcp::default()),
        TTL,
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewed_session_lives_and_a_silent_one_is_declared_down() {
    let founders = founders().await;
    founders.leader().await;
    let (one, two) = (founders.get(1), founders.get(2));
    let alive = begin(one).await;
    let renewing = keep_renewing(one, alive);
    let silent = begin(two).await;
    eventually("the silent conductor to be declared down", || {
        (status(one, silent.conductor) == Some(ConductorStatus::Down)).then_some(())
    })
    .await;
    assert_eq!(status(one, alive.conductor), Some(ConductorStatus::Up));
    assert_eq!(two.renew(silent).await, Err(RenewError::Over));
    renewing.abort();

    let reborn = begin(two).await;
    assert!(reborn.incarnation > silent.incarnation);
    assert_eq!(two.renew(reborn).await, Ok(Duration::ZERO));
    assert_eq!(
        two.renew(silent).await,
        Err(RenewError::Over),
        "the old life stays over"
    );
    founders.stop_all().await;
}

/// A clock that panics once `fails` is set, to simulate a bug in a task that reads the time.
struct Failing {
    clock: Arc<dyn Clock>,
    fails: AtomicBool,
}

impl Clock for Failing {
    fn now(&self) -> Mono {
        assert!(!self.fails.load(Ordering::Relaxed), "a planted bug");
        self.clock.now()
    }

    fn wall(&self) -> WallMs {
        self.clock.wall()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn session_watcher_panic_is_fatal() {
    let mut options = alone(memory(&[MemDisk::default()])(1));
    // The task that checks for expired sessions reads the clock several times per TTL.
    options.sessions.ttl = Duration::from_millis(400);
    let env = env(1);
    let clock = Arc::new(Failing {
        clock: env.clock,
        fails: AtomicBool::new(false),
    });
    let env = Env {
        clock: clock.clone(),
        ..env
    };
    let cluster = Cluster::start(options, env, Vec::new()).await.unwrap();
    begin(&cluster).await;
    // The task that raises the level reads the clock too, and would panic first.
    eventually("the newest level", || {
        (cluster.state().read().level() == baton_model::level::LEVEL).then_some(())
    })
    .await;
    assert_eq!(*cluster.fatal().borrow(), None);
    clock.fails.store(true, Ordering::Relaxed);
    let mut fatal = cluster.fatal();
    let fatal = tokio::time::timeout(DEADLINE, fatal.wait_for(Option::is_some)).await;
    let what = fatal.unwrap().unwrap().clone().unwrap().what;
    assert!(
        what.starts_with("the watch over sessions panicked"),
        "{what}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_leader_is_gone_its_session_ends_and_renewed_ones_go_on() {
    let mut founders = founders().await;
    let leader = founders.leader().await;
    // Start renewing each follower's session as soon as it begins. Stopping the leader below can
    // take longer than the TTL, and the sessions would expire meanwhile.
    let (mut survivors, mut renewing) = (Vec::new(), Vec::new());
    for id in (1..=3).filter(|id| *id != leader) {
        let session = begin(founders.get(id)).await;
        renewing.push(keep_renewing(founders.get(id), session));
        survivors.push(session);
    }
    begin(founders.get(leader)).await;
    founders.stop(leader).await;
    let witness = founders.get(survivors[0].conductor.0).clone();
    eventually("the former leader to be declared down", || {
        (status(&witness, ConductorId(leader)) == Some(ConductorStatus::Down)).then_some(())
    })
    .await;
    for session in &survivors {
        assert_eq!(
            status(&witness, session.conductor),
            Some(ConductorStatus::Up)
        );
    }
    renewing.iter().for_each(JoinHandle::abort);
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_transfers_leadership_and_stops_renewing_keeps_its_granted_lease() {
    let founders = founders().await;
    let leader = founders.leader().await;
    // A new leader lets the old leader's session expire early only if the voters kept the leader
    // lease, that is, waited out the lease before voting. Voters report that they did not in two
    // cases: just after their start, and in a leadership transfer. This test is about the transfer,
    // so wait until the start is long enough ago.
    tokio::time::sleep(TTL * 2).await;
    let old_leader = founders.get(leader);
    let session = begin(old_leader).await;
    let new_leader = founders.get(leader % 3 + 1);
    let sent = Instant::now();
    assert_eq!(old_leader.renew(session).await, Ok(Duration::ZERO));
    old_leader
        .transfer_leader(new_leader.conductor())
        .await
        .unwrap();
    eventually("the silent session to be declared over", || {
        (status(new_leader, session.conductor) == Some(ConductorStatus::Down)).then_some(())
    })
    .await;
    let holder_may_act = TTL - TTL / 5;
    assert!(
        sent.elapsed() >= holder_may_act,
        "declared over after {:?}, while its holder might act",
        sent.elapsed()
    );
    founders.stop_all().await;
}
