//! Tests of the notifier, the actor that sends power events to Nova: which events are sent, and
//! which are held back.

use super::*;
use crate::shared::Lease;
use crate::sync_pool::SyncPoolActor;
use crate::testkit::{TestBmc, TestCluster, TestEnv};
use actix::Addr;
use baton_model::command::{
    ActOnNode, ConductorUp, EventDone, EventOutcome, NodeChange, OwnerToken, Session,
};
use baton_model::endpoint::BlockPrefix;
use baton_model::env::Mono;
use baton_model::ids::{ConductorId, Epoch, Incarnation, NodeId, WallMs};
use baton_model::node::power::{PowerCause, PowerRequest, PowerState};
use baton_model::node::record::NodeRecord;
use baton_model::outbox::{Delivery, EventStatus};
use baton_model::port::BoxFuture;
use baton_model::port::compute::{MaySend, Notifier as _, PowerUpdate, StopAuthor};
use baton_model::settings::{NodeSettings, PoolSettings};
use std::sync::Mutex;
use tokio::task::LocalSet;
use tokio::time::Instant;
use uuid::Uuid;

const ME: Session = Session {
    conductor: ConductorId(1),
    incarnation: Incarnation(1),
};

/// A fake Nova that returns the scripted `responses`. When they are used up, every request
/// succeeds.
#[derive(Default)]
struct Nova {
    responses: Mutex<Vec<Result<Vec<ItemResult>, ComputeError>>>,
    received: Mutex<Vec<Vec<PowerUpdate>>>,
    /// How long it takes to get a Keystone token, before anything is sent to Nova.
    token: Mutex<Duration>,
    /// What a read of any server shows, unless it is gone.
    server: Mutex<Option<ServerPower>>,
    /// How long it takes to name the author of a stop.
    author_delay: Mutex<Duration>,
    /// Until when other reads get responses all the time.
    reads_until: Mutex<Option<Instant>>,
}

impl Compute for Nova {
    fn power_update<'a>(
        &'a self,
        batch: &'a [PowerUpdate],
        may_send: MaySend<'a>,
    ) -> BoxFuture<'a, Result<Vec<ItemResult>, ComputeError>> {
        Box::pin(async move {
            let token = *self.token.lock().unwrap();
            tokio::time::sleep(token).await;
            if !may_send() {
                return Err(ComputeError::Withheld);
            }
            self.received.lock().unwrap().push(batch.to_vec());
            tokio::time::sleep(Duration::from_millis(30)).await;
            let answer = self.responses.lock().unwrap().pop();
            answer.unwrap_or_else(|| Ok(vec![ItemResult(200); batch.len()]))
        })
    }

    fn server_power<'a>(
        &'a self,
        servers: &'a [Uuid],
    ) -> BoxFuture<'a, Result<Vec<ServerPower>, ComputeError>> {
        let server = self.server.lock().unwrap().unwrap_or(ServerPower::Gone);
        Box::pin(async move { Ok(vec![server; servers.len()]) })
    }

    fn stop_author(&self, _: Uuid) -> BoxFuture<'_, Option<StopAuthor>> {
        let delay = *self.author_delay.lock().unwrap();
        Box::pin(async move {
            tokio::time::sleep(delay).await;
            Some(StopAuthor::Comparison)
        })
    }

    fn time_since_read(&self) -> Option<Duration> {
        self.reads_until.lock().unwrap().map(|end| end.elapsed())
    }
}

fn up(cluster: &TestCluster, session: Session) {
    cluster.commit(Command::ConductorUp(ConductorUp {
        session,
        host: "one".into(),
        group: "".into(),
        rack: "".into(),
        drivers: vec!["fake-hardware".into()],
        version: "1".into(),
        page: "".into(),
    }));
}

struct Bench {
    cluster: Arc<TestCluster>,
    notifier: Addr<NotifierActor>,
    view: Arc<NotifierView>,
    lease: Arc<Lease>,
    nova: Arc<Nova>,
}

impl Bench {
    fn new(with_client: bool) -> Self {
        let cluster = TestCluster::new();
        let env = TestEnv::env(3);
        let member = cluster.member(1);
        let lease = Arc::new(Lease::new(env.clone(), cluster.state.clone(), ME.conductor));
        lease.begin(ME.incarnation);
        lease.extend(Mono(u64::MAX));
        let pool = SyncPoolActor::new(
            PoolSettings::default(),
            env.clone(),
            Arc::new(TestBmc::default()),
            lease.clone(),
            Handle::current(),
        )
        .open(&cluster.vitals(), |start| start());
        let shared = Shared::new(
            env.clone(),
            cluster.state.clone(),
            member.clone(),
            member,
            lease.clone(),
            "one".into(),
            pool,
            BlockPrefix::default(),
            Arc::new(NodeSettings::default()),
        );
        let nova = Arc::new(Nova::default());
        let client: Option<Arc<dyn Compute>> = with_client.then_some(nova.clone());
        let settings = OutboxSettings::default();
        let feed = Arc::new(ChangeFeed::default());
        cluster.subscribe(feed.clone());
        let state = cluster.state.clone();
        let window = Duration::from_secs(600);
        let view = Arc::new(NotifierView::new(env, state, window, client.clone()));
        let notifier = NotifierActor::new(
            Arc::new(shared),
            client,
            feed,
            view.clone(),
            settings,
            Handle::current(),
        );
        up(&cluster, ME);
        Self {
            notifier: notifier.open(&cluster.vitals()),
            cluster,
            view,
            lease,
            nova,
        }
    }

    fn up(&self, session: Session) {
        up(&self.cluster, session);
    }

    /// Records a power change of node `n`. Creates the node, with instance `n`, if it does not
    /// exist.
    fn change(&self, n: u128, state: PowerState) {
        let node = NodeId(Uuid::from_u128(n));
        if self.cluster.state.read().node(node).is_none() {
            let mut record = NodeRecord::new(node, "fake-hardware".into(), WallMs(0));
            record.instance_uuid = Some(Uuid::from_u128(n));
            self.cluster.commit(Command::NodeCreate(Box::new(record)));
        }
        let epoch = self
            .cluster
            .state
            .read()
            .node(node)
            .map_or(Epoch(0), |record| record.epoch);
        self.cluster.commit(Command::NodeAct(ActOnNode {
            node,
            token: OwnerToken { session: ME, epoch },
            expect: None,
            changes: vec![NodeChange::Power {
                state: Some(state),
                cause: PowerCause::User,
                notify: true,
            }],
        }));
    }

    fn depth(&self) -> usize {
        self.cluster.state.read().outbox_len()
    }

    async fn drained(&self) {
        let empty = async {
            while self.depth() > 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(300), empty)
            .await
            .expect("the outbox empties");
    }
}

#[tokio::test(start_paused = true)]
async fn every_change_is_sent_once_and_marked_done() {
    let test = async {
        let bench = Bench::new(true);
        for n in 1..=3 {
            bench.change(n, PowerState::On);
        }
        assert_eq!(bench.depth(), 3);
        bench.drained().await;
        let got = bench.nova.received.lock().unwrap().clone();
        assert_eq!((got.len(), got[0].len()), (1, 3));
        tokio::time::sleep(PUBLISH_EVERY * 2).await;
        let stats = bench.view.stats();
        assert_eq!((stats.accepted, stats.depth), (3, 0));
        let state = bench.cluster.state.read();
        let status = state.event_of(Uuid::from_u128(2)).unwrap().status;
        assert!(matches!(status, EventStatus::Delivered { .. }));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn failures_are_repeated_and_hopeless_events_become_dead_letters() {
    let test = async {
        let bench = Bench::new(true);
        let down = Err(ComputeError::Unavailable {
            cause: UnavailableCause::Status(503),
            reason: "503".into(),
            retry_after: None,
        });
        // The responses are used starting with the last element.
        let mixed = Ok(vec![ItemResult(400), ItemResult(500)]);
        *bench.nova.responses.lock().unwrap() = vec![mixed, down];
        bench.change(1, PowerState::On);
        bench.change(2, PowerState::Off);
        bench.drained().await;
        let sizes: Vec<usize> = bench
            .nova
            .received
            .lock()
            .unwrap()
            .iter()
            .map(Vec::len)
            .collect();
        assert_eq!(sizes, [2, 2, 1]);
        let dead = |n| {
            let state = bench.cluster.state.read();
            state.event_of(Uuid::from_u128(n)).unwrap().is_dead()
        };
        assert_eq!((dead(1), dead(2)), (true, false));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn what_the_cluster_cannot_store_now_is_not_sent_again() {
    let test = async {
        let bench = Bench::new(true);
        bench.change(1, PowerState::On);
        bench.cluster.set_down(true);
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(bench.depth(), 1);
        bench.cluster.set_down(false);
        bench.drained().await;
        assert_eq!(bench.nova.received.lock().unwrap().len(), 1);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_client_it_only_watches() {
    let test = async {
        let bench = Bench::new(false);
        bench.change(1, PowerState::On);
        tokio::time::sleep(Duration::from_secs(30)).await;
        let stats = bench.view.stats();
        assert_eq!((stats.depth, bench.depth()), (1, 1));
        assert!(stats.oldest >= Duration::from_secs(10));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_leaves_without_a_lease_not_even_after_the_wait_for_a_token() {
    let test = async {
        let bench = Bench::new(true);
        bench.lease.end();
        bench.change(1, PowerState::On);
        tokio::time::sleep(Duration::from_secs(30)).await;
        // The conductor's lease (its right to act) ends while the Nova client waits for its
        // Keystone token.
        *bench.nova.token.lock().unwrap() = Duration::from_secs(2);
        bench.lease.extend(Mono(u64::MAX));
        tokio::time::sleep(Duration::from_millis(1500)).await;
        bench.lease.end();
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(bench.nova.received.lock().unwrap().len(), 0);
        bench.lease.extend(Mono(u64::MAX));
        bench.drained().await;
        assert_eq!(bench.nova.received.lock().unwrap().len(), 1);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_session_claims_events_that_the_old_one_may_have_sent_and_waits() {
    let test = async {
        let bench = Bench::new(true);
        bench.lease.end();
        bench.change(1, PowerState::On);
        let next = Session {
            incarnation: Incarnation(2),
            ..ME
        };
        bench.up(next);
        bench.lease.begin(next.incarnation);
        bench.lease.extend(Mono(u64::MAX));
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(bench.nova.received.lock().unwrap().len(), 0);
        let sender = |bench: &Bench| {
            let state = bench.cluster.state.read();
            state.event_of(Uuid::from_u128(1)).unwrap().sender
        };
        assert_eq!(sender(&bench), next);
        bench.drained().await;
        assert_eq!(bench.nova.received.lock().unwrap().len(), 1);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn the_compute_service_may_not_undo_what_it_has_not_heard_of() {
    let test = async {
        let bench = Bench::new(true);
        let instance = Uuid::from_u128(1);
        bench.cluster.set_down(true);
        bench.change(1, PowerState::On);
        let found = bench.view.contradiction(instance, PowerRequest::Off);
        assert_eq!(found.map(|found| found.state), Some(PowerState::On));
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert!(
            bench
                .view
                .contradiction(instance, PowerRequest::Off)
                .is_some()
        );
        bench.cluster.set_down(false);
        bench.drained().await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert!(
            bench
                .view
                .contradiction(instance, PowerRequest::Off)
                .is_none()
        );
        drop(bench.notifier);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn an_unconfirmed_event_is_confirmed_when_nova_has_caught_up() {
    let test = async {
        let bench = Bench::new(true);
        bench.change(1, PowerState::Off);
        let instance = Uuid::from_u128(1);
        let event = || {
            bench
                .cluster
                .state
                .read()
                .event_of(instance)
                .unwrap()
                .clone()
        };
        bench.cluster.commit(Command::EventsDone(vec![EventDone {
            instance,
            seq: event().seq,
            outcome: EventOutcome::Delivered(Delivery::Unconfirmed),
            in_doubt: false,
        }]));
        for (shown, is_recorded) in [(PowerState::On, false), (PowerState::Off, true)] {
            let (state, busy) = (Some(shown), false);
            *bench.nova.server.lock().unwrap() = Some(ServerPower::Known { state, busy });
            tokio::time::sleep(unconfirmed::INTERVAL * 2).await;
            assert_eq!(event().is_recorded(), is_recorded, "Nova shows {shown}");
        }
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_a_busy_nova_but_not_for_one_that_hangs() {
    let test = async {
        let bench = Bench::new(true);
        let named = Some(StopAuthor::Comparison);
        for (author_delay_s, reads_for_s, expected_author, expected_wait_s) in [
            (4, None, named, 4),
            (40, Some(40), named, 40),
            (3600, None, None, 5),
            (3600, Some(0), None, 5),
            (3600, Some(12), None, 17),
            (3600, Some(3600), None, 50),
        ] {
            let asked_at = Instant::now();
            *bench.nova.author_delay.lock().unwrap() = Duration::from_secs(author_delay_s);
            *bench.nova.reads_until.lock().unwrap() =
                reads_for_s.map(|seconds| asked_at + Duration::from_secs(seconds));
            let author = bench.view.stop_author(Uuid::from_u128(1)).await;
            assert_eq!(author, expected_author, "{reads_for_s:?}");
            assert_eq!(asked_at.elapsed().as_secs(), expected_wait_s);
        }
    };
    LocalSet::new().run_until(test).await;
}
