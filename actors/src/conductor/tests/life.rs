//! Tests that the failure of a vital actor (one that must run as long as the process) is reported,
//! and that a conductor keeps renewing its session (its right to manage nodes) while its node
//! actors start slowly.

use super::*;
use crate::notifier::{NotifierActor, NotifierView};
use crate::testkit::TestMember;
use crate::vital::Panic;
use baton_model::env::{Clock, Entropy};
use baton_model::ids::{Incarnation, IntentId};
use baton_model::node::intent::{Intent, IntentKind};
use baton_model::node::provision::Verb;
use baton_model::outbox::OutboxSettings;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{ProposeError, RenewError};
use baton_model::state::Stored;
use std::sync::atomic::AtomicUsize;
use std::sync::{Mutex, mpsc};
use tokio::sync::Notify;
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn the_end_of_an_actor_that_must_live_is_reported() {
    local(async {
        let world = World::new();
        let one = world.conductor(1);
        one.is_up().await;
        let view = NotifierView::new(
            world.env.clone(),
            world.cluster.state.clone(),
            Duration::ZERO,
            None,
        );
        let notifier = NotifierActor::new(
            one.shared.clone(),
            None,
            Arc::new(ChangeFeed::default()),
            Arc::new(view),
            OutboxSettings::default(),
            Handle::current(),
        )
        .open(&world.cluster.vitals());
        assert_eq!(world.cluster.ended(), [""; 0]);
        // Each actor panics, so the message gets no response.
        assert!(notifier.send(Panic).await.is_err());
        assert!(one.shared.pool.send(Panic).await.is_err());
        assert!(one.addr.send(Panic).await.is_err());
        let ended = world.cluster.ended();
        for (what, report) in ["the notifier", "the sync pool", "the conductor actor"]
            .iter()
            .zip(&ended)
        {
            assert_eq!(*report, format!("{what} panicked (the log has the panic)"));
        }
        assert_eq!(ended.len(), 3);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_lock_was_released_in_a_snapshot_is_read_again() {
    local(async {
        let (world, _, only) = World::with_one_of_each().await;
        // A live conductor in another group, which owns no nodes.
        let holder = Session {
            conductor: ConductorId(2),
            incarnation: Incarnation(1),
        };
        world.cluster.commit(Command::ConductorUp(ConductorUp {
            session: holder,
            host: "host-2".into(),
            group: "another".into(),
            rack: "".into(),
            drivers: Vec::new(),
            version: "1".into(),
            page: "".into(),
        }));
        let snapshot = |intent: Option<Intent>| {
            let mut state = world.cluster.state.write();
            let mut all: Vec<_> = state.all_stored().collect();
            for stored in &mut all {
                if let Stored::Node(record) = stored {
                    let record = Arc::make_mut(record);
                    record.intent = intent.clone().map(Box::new);
                    record.revision.0 += 1;
                }
            }
            *state = ClusterState::restore(all);
            drop(state);
            world.cluster.reset();
        };
        let reads = || world.machines.with("10.0.0.1", |machine| machine.reads);
        snapshot(Some(Intent {
            id: IntentId(1),
            kind: IntentKind::Provision {
                verb: Verb::Inspect,
            },
            holder: holder.conductor,
            incarnation: holder.incarnation,
            epoch: Epoch(1),
            since: WallMs(0),
            limit_s: 60,
            request: None,
            write: None,
        }));
        tokio::time::sleep(Duration::from_secs(1)).await;
        let before = reads();
        let interval = only.shared.settings().sync_interval.expect("it is on");
        tokio::time::sleep(interval * 2).await;
        assert_eq!(reads(), before);
        snapshot(None);
        tokio::time::sleep(interval * 2).await;
        assert!(reads() > before);
    })
    .await;
}

/// Wraps `Sessions` and records the longest gap between renewals. A real cluster would end the
/// session if a gap exceeded the session's TTL.
struct RenewalRecorder {
    inner: Arc<dyn Sessions>,
    renewed: Mutex<Option<Instant>>,
    /// The longest time between two renewals.
    longest: Mutex<Duration>,
}

impl Sessions for RenewalRecorder {
    fn renew(&self, session: Session) -> BoxFuture<'_, Result<Duration, RenewError>> {
        let before = self.renewed.lock().unwrap().replace(Instant::now());
        let gap = before.map_or(Duration::ZERO, |before| before.elapsed());
        let mut longest = self.longest.lock().unwrap();
        *longest = gap.max(*longest);
        self.inner.renew(session)
    }

    fn next_incarnation(&self) -> BoxFuture<'_, Result<Incarnation, ProposeError>> {
        self.inner.next_incarnation()
    }
}

/// An environment in which generating a random number takes two milliseconds. This slows down the
/// start of each node actor, which needs a random number to schedule its first power read.
struct Slow {
    env: Env,
    started: AtomicUsize,
}

impl Entropy for Slow {
    fn next_u64(&self) -> u64 {
        let began = Instant::now();
        while began.elapsed() < Duration::from_millis(2) {
            std::hint::spin_loop();
        }
        self.started.fetch_add(1, Ordering::Relaxed);
        self.env.entropy.next_u64()
    }
}

impl Clock for Slow {
    fn now(&self) -> Mono {
        self.env.clock.now()
    }

    fn wall(&self) -> WallMs {
        self.env.clock.wall()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn a_session_is_renewed_while_thousands_of_node_actors_start() {
    const NODES: usize = 2 * STARTS_MAX;
    local(async {
        let mut world = World::new();
        let env = Arc::new(Slow {
            env: world.env.clone(),
            started: AtomicUsize::new(0),
        });
        let slow = env.clone();
        world.env = Env {
            clock: env.clone(),
            entropy: env,
        };
        for n in 1..=NODES {
            let id = NodeId(Uuid::from_u128(u128::try_from(n).expect("it fits")));
            let record = NodeRecord::new(id, "fake-hardware".into(), WallMs(0));
            world.cluster.commit(Command::NodeCreate(Box::new(record)));
        }
        let member = world.cluster.member(1);
        let sessions = Arc::new(RenewalRecorder {
            inner: member.clone(),
            renewed: Mutex::default(),
            longest: Mutex::default(),
        });
        let one = world.conductor_with(1, member, sessions.clone());
        let registry = one.registry.clone();
        let pause = std::thread::spawn(move || {
            let reached = |len| {
                while registry.len() < len {
                    std::hint::spin_loop();
                }
                Instant::now()
            };
            let first = reached(STARTS_MAX);
            reached(STARTS_MAX + 1).duration_since(first)
        });
        let began = Instant::now();
        while slow.started.load(Ordering::Relaxed) < NODES {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let took = began.elapsed();
        assert!(took >= Duration::from_secs(2), "a slow start: {took:?}");
        let pause = pause.join().expect("it only looks");
        assert!(pause >= START_PAUSE, "the rest came {pause:?} later");
        let longest = *sessions.longest.lock().unwrap();
        assert!(longest < TTL, "not renewed for {longest:?} of {took:?}");
    })
    .await;
}

/// A member that has applied the log only once `true` is set.
struct Behind(Arc<dyn Proposer>, Mutex<bool>);

impl Proposer for Behind {
    fn propose(
        &self,
        command: Command,
    ) -> BoxFuture<'_, Result<baton_model::command::Reply, ProposeError>> {
        self.0.propose(command)
    }

    fn barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        let reason = "this conductor lags behind the leader".into();
        let has_caught_up = self.1.lock().unwrap().then_some(());
        Box::pin(std::future::ready(
            has_caught_up.ok_or(ProposeError::Unavailable { reason }),
        ))
    }
}

#[tokio::test(start_paused = true)]
async fn a_conductor_gets_no_nodes_while_it_receives_the_records_or_after_a_drain() {
    local(async {
        let world = World::new();
        let member = world.cluster.member(1);
        let behind = Arc::new(Behind(member.clone(), Mutex::new(false)));
        let one = world.conductor_with(1, behind.clone(), member);
        let drained = world.conductor_with(2, behind.clone(), world.cluster.member(2));
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert!(world.cluster.state.read().conductors().is_empty());
        let grace_period = Duration::ZERO;
        drained.addr.send(Drain { grace_period }).await.unwrap();
        *behind.1.lock().unwrap() = true;
        one.is_up().await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(world.cluster.state.read().conductors().len(), 1);
    })
    .await;
}

/// A member whose proposals wait for `may_apply`, and that reports its renewals.
struct Gated {
    member: Arc<TestMember>,
    proposed: Notify,
    may_apply: Notify,
    renewed: mpsc::Sender<Session>,
}

impl Proposer for Gated {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(async move {
            self.proposed.notify_one();
            self.may_apply.notified().await;
            self.member.propose(command).await
        })
    }

    fn barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        self.member.barrier()
    }
}

impl Sessions for Gated {
    fn renew(&self, session: Session) -> BoxFuture<'_, Result<Duration, RenewError>> {
        self.renewed.send(session).ok();
        self.member.renew(session)
    }

    fn next_incarnation(&self) -> BoxFuture<'_, Result<Incarnation, ProposeError>> {
        self.member.next_incarnation()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_first_renewal_does_not_wait_for_the_conductor_actor() {
    local(async {
        let world = World::new();
        let (renewed, renewals) = mpsc::channel();
        let member = Arc::new(Gated {
            member: world.cluster.member(1),
            proposed: Notify::new(),
            may_apply: Notify::new(),
            renewed,
        });
        let one = world.conductor_with(1, member.clone(), member.clone());
        member.proposed.notified().await;
        // The actor runs on this thread, so it is blocked from before `ConductorUp` is applied.
        member.may_apply.notify_one();
        let first = renewals.recv_timeout(Duration::from_secs(30));
        assert_eq!(first, Ok(one.session()));
        assert!(world.cluster.state.read().is_live(one.session()));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_conductor_that_flaps_returns_later_unless_nobody_else_can_manage_its_nodes() {
    local(async {
        let world = World::new();
        let (one, two) = (world.conductor(1), world.conductor(2));
        two.is_up().await;
        one.is_up().await;
        let seconds_until_return = async || {
            world.cluster.commit(Command::ConductorDown(one.session()));
            let lost = Instant::now();
            while !world.cluster.state.read().is_live(one.session()) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            lost.elapsed().as_secs()
        };
        for expected in [0, 1, 2, 4, 8] {
            assert_eq!(seconds_until_return().await, expected);
        }
        two.addr.send(Stop).await.expect("it runs");
        assert_eq!(seconds_until_return().await, 0);
    })
    .await;
}
