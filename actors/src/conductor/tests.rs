//! Tests of conductors with their node actors. Several conductors share one fake Raft log and the
//! same fake machines. Tokio's clock is paused.

use super::*;
use crate::shared::Lease;
use crate::sync_pool::{GetStats, SyncPoolActor};
use crate::testkit::{TestBmc, TestCluster, TestEnv};
use actix::Addr;
use baton_model::command::{DeleteNode, Reply, Session};
use baton_model::endpoint::BlockPrefix;
use baton_model::env::Env;
use baton_model::ids::{ConductorId, Epoch, RequestId, WallMs};
use baton_model::json::Json;
use baton_model::machine::{BmcCommand, BmcSession, Call, PowerAction, PowerReading};
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::port::cluster::{Proposer, Sessions};
use baton_model::port::lease::LeaseCheck;
use baton_model::port::node::{
    Caller, NodeError, NodeGateway, NodeLive, NodeRequest, NodeResponse,
};
use baton_model::settings::{NodeSettings, PoolSettings};
use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::runtime::Handle;
use tokio::task::LocalSet;
use uuid::Uuid;

mod emergency;
mod fences;
mod life;
mod login_search;
mod passwords;
mod preload;
mod relatives;
mod twins;

/// How long a conductor's session (its right to manage nodes) lasts without a renewal.
const TTL: Duration = Duration::from_secs(1);

/// The actors of one conductor process.
struct Conductor {
    addr: Addr<ConductorActor>,
    registry: Arc<Registry>,
    shared: Arc<Shared>,
    bmc: Arc<TestBmc>,
}

/// The replicated state and the machines that the conductors of a test share.
struct World {
    cluster: Arc<TestCluster>,
    env: Env,
    machines: TestBmc,
}

impl World {
    fn new() -> Self {
        Self {
            cluster: TestCluster::new(),
            env: TestEnv::env(5),
            machines: TestBmc::default(),
        }
    }

    /// A world whose log entries have the time of the clock.
    fn current() -> Self {
        let world = Self::new();
        world.cluster.env.get_or_init(|| world.env.clone());
        world
    }

    /// A world with one machine, and one conductor that manages it.
    async fn with_one_of_each() -> (Self, NodeId, Conductor) {
        let world = Self::new();
        let node = world.node(1);
        let only = world.conductor(1);
        only.is_up().await;
        eventually(|| only.registry.len() == 1).await;
        (world, node, only)
    }

    fn conductor(&self, number: u64) -> Conductor {
        let member = self.cluster.member(number);
        self.conductor_with(number, member.clone(), member)
    }

    fn conductor_with(
        &self,
        number: u64,
        proposer: Arc<dyn Proposer>,
        sessions: Arc<dyn Sessions>,
    ) -> Conductor {
        let me = ConductorId(number);
        let state = self.cluster.state.clone();
        let lease = Arc::new(Lease::new(self.env.clone(), state.clone(), me));
        let bmc = Arc::new(self.machines.another_client());
        let pool = SyncPoolActor::new(
            PoolSettings::default(),
            self.env.clone(),
            bmc.clone(),
            lease.clone(),
            Handle::current(),
        )
        .open(&self.cluster.vitals(), |start| start());
        let host: Box<str> = format!("host-{number}").into();
        let shared = Arc::new(Shared::new(
            self.env.clone(),
            state.clone(),
            proposer,
            sessions,
            lease,
            host.clone(),
            pool,
            BlockPrefix::default(),
            Arc::new(NodeSettings::default()),
        ));
        let feed = Arc::new(ChangeFeed::default());
        self.cluster.subscribe(feed.clone());
        let registry = Arc::new(Registry::new(state, feed.clone()));
        let profile = Profile {
            host,
            group: "".into(),
            rack: "".into(),
            drivers: Vec::new(),
            page: "".into(),
        };
        let addr = ConductorActor::new(
            shared.clone(),
            profile,
            SessionPeriods { ttl: TTL },
            feed,
            registry.clone(),
            Placement::Here,
            Handle::current(),
        )
        .open(&self.cluster.vitals());
        Conductor {
            addr,
            registry,
            shared,
            bmc,
        }
    }

    /// Creates a node in the provision state `active`, powered on, with its BMC at `10.0.0.<n>`.
    fn node(&self, n: u8) -> NodeId {
        self.node_at(n, n)
    }

    /// Like `node`, with the BMC at `10.0.0.<address>`.
    fn node_at(&self, n: u8, address: u8) -> NodeId {
        let id = NodeId(Uuid::from_u128(u128::from(n)));
        let mut record = NodeRecord::new(id, "ipmi".into(), WallMs(0));
        record.interfaces.power = "ipmitool".into();
        record.provision_state = ProvisionState::Active;
        record.power_state = Some(PowerState::On);
        let info = format!("{{\"ipmi_address\": \"10.0.0.{address}\"}}");
        record.driver_info = Json::parse(&info).expect("valid");
        self.cluster.commit(Command::NodeCreate(Box::new(record)));
        id
    }

    fn record(&self, node: NodeId) -> Arc<NodeRecord> {
        self.cluster.state.read().node(node).expect("there").clone()
    }

    fn is_settled(&self, node: NodeId, power: PowerState) -> bool {
        let record = self.record(node);
        record.power_state == Some(power) && record.intent.is_none()
    }
}

impl Conductor {
    fn session(&self) -> Session {
        self.shared.lease.session()
    }

    async fn is_up(&self) {
        eventually(|| self.shared.lease.until() > Mono(0)).await;
    }

    async fn power(&self, node: NodeId, request: PowerRequest) -> Result<NodeResponse, NodeError> {
        let timeout_s = None;
        let caller = Caller::Operator;
        self.request(
            node,
            NodeRequest::Power {
                request,
                timeout_s,
                caller,
            },
        )
        .await
    }

    async fn power_off_as(&self, node: NodeId, caller: Caller) -> Result<NodeResponse, NodeError> {
        let request = NodeRequest::Power {
            request: PowerRequest::Off,
            timeout_s: None,
            caller,
        };
        self.request(node, request).await
    }

    /// Asks the node's actor for its in-memory state, which is not in the node record.
    async fn live(&self, node: NodeId) -> NodeLive {
        match self.request(node, NodeRequest::Inspect).await {
            Ok(NodeResponse::Live(live)) => live,
            other => panic!("{other:?}"),
        }
    }

    async fn request(&self, node: NodeId, request: NodeRequest) -> Result<NodeResponse, NodeError> {
        static ASKED: AtomicU64 = AtomicU64::new(0);
        let number = ASKED.fetch_add(1, Ordering::Relaxed);
        let id = RequestId(format!("req-{number}").into());
        self.registry.request(node, id, request).await
    }
}

/// Waits, on tokio's paused clock, until `holds` returns `true`.
async fn eventually(mut holds: impl FnMut() -> bool) {
    for _ in 0..100_000 {
        if holds() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("it never came to be");
}

async fn local<F: Future<Output = ()>>(test: F) {
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn a_command_that_was_paused_before_it_left_is_dropped_by_the_bmc() {
    local(async {
        let (world, node, first) = World::with_one_of_each().await;

        // Simulates a process that is suspended after it has checked its lease (its right to act)
        // and before it sends the command.
        first.bmc.hold_writes(true);
        let answer = first.power(node, PowerRequest::Off).await;
        assert_eq!(answer, Ok(NodeResponse::Accepted));
        eventually(|| {
            let record = world.record(node);
            record.intent.as_ref().is_some_and(|i| i.write.is_some())
        })
        .await;
        tokio::time::sleep(Duration::from_millis(50)).await;

        let second = world.conductor(2);
        second.is_up().await;
        world
            .cluster
            .commit(Command::ConductorDown(first.session()));
        eventually(|| world.is_settled(node, PowerState::Off)).await;
        second.power(node, PowerRequest::On).await.expect("taken");
        eventually(|| world.is_settled(node, PowerState::On)).await;

        first.bmc.hold_writes(false);
        let dropped = || {
            let machine = |m: &mut crate::testkit::TestMachine| m.dropped_commands.clone();
            world.machines.with("10.0.0.1", machine)
        };
        eventually(|| !dropped().is_empty()).await;
        assert_eq!(dropped(), vec![PowerAction::Off]);
        world.machines.with("10.0.0.1", |machine| {
            assert_eq!(machine.acted, vec![PowerAction::Off, PowerAction::On]);
            assert_eq!(machine.power, PowerReading::On);
        });
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_lease_lets_only_the_announced_command_leave() {
    local(async {
        let (world, node, first) = World::with_one_of_each().await;
        first.bmc.hold_writes(true);
        first.power(node, PowerRequest::Off).await.expect("taken");
        let record = world.record(node);
        let write = record.intent.as_ref().and_then(|i| i.write.clone());
        let session = write.expect("announced").session;
        let may = |epoch, action, session: &BmcSession| {
            let call = Call::Send {
                command: BmcCommand::Power(action),
                session: session.clone(),
            };
            first.shared.lease.may_send(node, epoch, &call)
        };
        let epoch = record.epoch;
        assert!(may(epoch, PowerAction::Off, &session));
        assert!(!may(epoch, PowerAction::On, &session));
        assert!(!may(epoch, PowerAction::Off, &BmcSession::Ipmi(99)));
        assert!(!may(Epoch(epoch.0 + 1), PowerAction::Off, &session));

        // After another conductor has taken over the power action, this conductor is allowed
        // neither to send the command nor to end the BMC session.
        let second = world.conductor(2);
        second.is_up().await;
        world
            .cluster
            .commit(Command::ConductorDown(first.session()));
        assert!(!may(epoch, PowerAction::Off, &session));
        let lease = &first.shared.lease;
        assert!(!lease.may_send(node, epoch, &Call::EndSession(session)));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_start_that_waits_in_the_pool_yields_to_a_newer_lockout() {
    use baton_model::command::EditNode;
    use baton_model::node::edit::NodeEdit;
    use baton_model::node::protection::ProtectionKind::Lockout;
    local(async {
        let (world, node, first) = World::with_one_of_each().await;
        world
            .machines
            .with("10.0.0.1", |machine| machine.power = PowerReading::Off);
        first.bmc.hold_writes(true);
        first.power(node, PowerRequest::On).await.expect("taken");
        let record = world.record(node);
        let write = record.intent.as_ref().and_then(|i| i.write.clone());
        let write = write.expect("announced");
        let (command, session) = (write.command, write.session);
        let call = Call::Send { command, session };
        assert!(first.shared.lease.may_send(node, record.epoch, &call));
        world.cluster.commit(Command::NodeEdit(EditNode {
            node,
            expect: None,
            edits: vec![NodeEdit::Protect((Lockout, None))],
        }));
        assert!(!first.shared.lease.may_send(node, record.epoch, &call));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn nodes_follow_ownership_and_a_lost_feed_costs_nothing() {
    local(async {
        let world = World::new();
        let nodes: Vec<NodeId> = (1..=40).map(|n| world.node(n)).collect();
        let (first, second) = (world.conductor(1), world.conductor(2));
        first.is_up().await;
        second.is_up().await;
        eventually(|| first.registry.len() + second.registry.len() == nodes.len()).await;
        assert!(first.registry.len() > 10 && second.registry.len() > 10);

        // Simulates the installation of a Raft snapshot: the conductors are told only that the
        // whole state was replaced (`reset`), not which records have changed.
        let late = world.conductor(3);
        late.is_up().await;
        eventually(|| late.registry.len() > 5).await;
        let state = world.cluster.state.clone();
        let before = late.registry.len();
        {
            let mut state = state.write();
            let mut all: Vec<_> = state.all_stored().collect();
            all.retain(|stored| {
                !matches!(stored, baton_model::state::Stored::Conductor(id, _) if *id == ConductorId(2))
            });
            *state = baton_model::state::ClusterState::restore(all);
        }
        world.cluster.reset();
        eventually(|| first.registry.len() + late.registry.len() == nodes.len()).await;
        eventually(|| second.registry.is_empty()).await;
        assert!(late.registry.len() > before);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_deleted_and_created_again_at_once_has_its_new_machine() {
    local(async {
        let (world, node, _only) = World::with_one_of_each().await;
        let reads = |address: &str| world.machines.with(address, |machine| machine.reads);
        eventually(|| reads("10.0.0.1") > 0).await;
        let maintenance = NodeEdit::Maintenance {
            on: true,
            reason: None,
        };
        world.cluster.commit(Command::NodeEdit(EditNode {
            node,
            expect: None,
            edits: vec![maintenance],
        }));
        let deleted = world.cluster.commit(Command::NodeDelete(DeleteNode {
            node,
            available_too: true,
            precondition: None,
        }));
        assert!(matches!(deleted, Reply::Done { .. }), "{deleted:?}");
        assert_eq!(world.node_at(1, 2), node);
        eventually(|| reads("10.0.0.2") > 0).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_actor_that_panics_is_rebuilt_and_its_work_is_taken_up_again() {
    local(async {
        let (world, node, only) = World::with_one_of_each().await;
        // The BMC carries out the power command. The node actor then panics when it proposes to
        // release the node's lock.
        only.bmc.hold_writes(true);
        only.power(node, PowerRequest::Off).await.expect("taken");
        world.cluster.panic_next(1);
        only.bmc.hold_writes(false);
        eventually(|| world.cluster.panics_left() == 0).await;
        eventually(|| world.is_settled(node, PowerState::Off)).await;
        assert_eq!(world.record(node).last_error, None);
        assert!(!world.record(node).maintenance);
        world.machines.with("10.0.0.1", |machine| {
            assert_eq!(
                machine.acted,
                vec![PowerAction::Off],
                "already there, so not sent again"
            );
            assert_eq!(
                machine.sessions.len(),
                1,
                "the dead actor's session was ended"
            );
        });
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_actor_keeps_panicking_goes_into_maintenance_and_the_others_go_on() {
    local(async {
        let world = World::new();
        let (bad, good) = (world.node(1), world.node(2));
        let only = world.conductor(1);
        only.is_up().await;
        eventually(|| only.registry.len() == 2).await;
        world
            .cluster
            .panic_next(u64::try_from(REBUILDS_MAX).expect("small"));
        for _ in 0..REBUILDS_MAX {
            let left = world.cluster.panics_left();
            // If the actor panics, the caller gets `Unavailable`, which means retry.
            let answer = only.power(bad, PowerRequest::Off).await;
            assert!(matches!(answer, Err(NodeError::Unknown(_))), "{answer:?}");
            eventually(|| world.cluster.panics_left() < left).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        eventually(|| world.record(bad).maintenance).await;
        let reason = world.record(bad).maintenance_reason.clone();
        assert!(reason.is_some_and(|reason| reason.contains("failed 4 times")));
        only.power(good, PowerRequest::Off).await.expect("taken");
        eventually(|| world.is_settled(good, PowerState::Off)).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_hands_all_nodes_over_while_running_work_ends_where_it_began() {
    local(async {
        let world = World::new();
        let nodes: Vec<NodeId> = (1..=20).map(|n| world.node(n)).collect();
        let (first, second) = (world.conductor(1), world.conductor(2));
        first.is_up().await;
        second.is_up().await;
        eventually(|| first.registry.len() + second.registry.len() == nodes.len()).await;
        let busy = first.registry.nodes()[0];
        let address = format!("10.0.0.{}", busy.0.as_u128());
        first.bmc.hold_writes(true);
        first.power(busy, PowerRequest::Off).await.expect("taken");

        let drained = first.addr.send(Drain {
            grace_period: Duration::from_secs(60),
        });
        let drained = tokio::task::spawn_local(drained);
        eventually(|| second.registry.len() == nodes.len()).await;
        eventually(|| first.registry.nodes() == vec![busy]).await;
        assert!(!drained.is_finished());
        let waits = second.power(busy, PowerRequest::On);
        tokio::pin!(waits);
        let early = tokio::time::timeout(Duration::from_secs(1), &mut waits).await;
        assert!(early.is_err(), "the lock is still held");

        first.bmc.hold_writes(false);
        drained.await.expect("no panic").expect("alive");
        waits.await.expect("taken by the new owner");
        eventually(|| world.is_settled(busy, PowerState::On)).await;
        eventually(|| first.registry.is_empty()).await;
        assert_eq!(world.record(busy).last_error, None);
        world.machines.with(&address, |machine| {
            assert_eq!(machine.acted, vec![PowerAction::Off, PowerAction::On]);
            assert_eq!(machine.dropped_commands, Vec::new());
        });
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_conductor_without_a_substitute_serves_its_nodes_during_its_drain() {
    local(async {
        let (world, busy, only) = World::with_one_of_each().await;
        let other = world.node(2);
        eventually(|| only.registry.len() == 2).await;
        world.machines.with("10.0.0.1", |one| one.silent = true);
        only.power(busy, PowerRequest::Off).await.expect("taken");
        let grace_period = Duration::from_secs(60);
        let drained = tokio::task::spawn_local(only.addr.send(Drain { grace_period }));
        tokio::time::sleep(Duration::from_secs(4)).await;

        only.bmc.hold_writes(true);
        only.power(other, PowerRequest::Off).await.expect("taken");
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert!(!drained.is_finished(), "the new action gets its time too");
        only.bmc.hold_writes(false);
        drained.await.expect("no panic").expect("alive");
        assert!(world.is_settled(other, PowerState::Off));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn work_that_does_not_end_is_handed_over_and_finished_by_the_next() {
    local(async {
        let (world, node, first) = World::with_one_of_each().await;
        first.bmc.hold_writes(true);
        first
            .power(node, PowerRequest::Reboot)
            .await
            .expect("taken");
        let second = world.conductor(2);
        second.is_up().await;
        let grace_period = Duration::from_secs(60);
        first
            .addr
            .send(Drain { grace_period })
            .await
            .expect("alive");
        first.addr.send(Stop).await.expect("alive");
        eventually(|| world.is_settled(node, PowerState::On)).await;
        assert_eq!(world.record(node).last_error, None);
        world.machines.with("10.0.0.1", |machine| {
            assert_eq!(machine.acted, vec![PowerAction::Off, PowerAction::On]);
        });
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_conductor_that_was_declared_down_begins_a_new_life_and_owns_again() {
    local(async {
        let world = World::new();
        let node = world.node(1);
        let only = world.conductor(1);
        only.is_up().await;
        let before = only.session();
        world.cluster.commit(Command::ConductorDown(before));
        eventually(|| only.session() != before).await;
        only.is_up().await;
        eventually(|| only.registry.len() == 1).await;
        only.power(node, PowerRequest::Off).await.expect("taken");
        eventually(|| world.is_settled(node, PowerState::Off)).await;
        only.addr.send(Stop).await.expect("alive");
        assert_eq!(only.shared.lease.until(), Mono(0));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn what_another_conductor_owned_is_read_at_once_and_a_start_spreads_out() {
    local(async {
        let world = World::new();
        let nodes: Vec<NodeId> = (1..=60).map(|n| world.node(n)).collect();
        let reads = |n: usize| {
            let address = format!("10.0.0.{}", n + 1);
            world.machines.with(&address, |machine| machine.reads)
        };
        let (first, second) = (world.conductor(1), world.conductor(2));
        first.is_up().await;
        second.is_up().await;
        eventually(|| first.registry.len() + second.registry.len() == nodes.len()).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        let early = (0..nodes.len()).filter(|n| reads(*n) > 0).count();
        assert!(
            early < nodes.len() / 2,
            "{early} of 60 were read in 2 of 120 s"
        );

        let orphans: Vec<usize> = (0..nodes.len())
            .filter(|n| second.registry.get(nodes[*n]).is_some())
            .collect();
        let before: Vec<u64> = orphans.iter().map(|n| reads(*n)).collect();
        second.addr.send(Stop).await.expect("alive");
        tokio::time::sleep(Duration::from_secs(2)).await;
        for (n, before) in orphans.iter().zip(before) {
            assert!(
                reads(*n) > before,
                "machine {n} was not read by its new owner"
            );
        }
    })
    .await;
}

fn refused(world: &World) -> u64 {
    world.machines.with("10.0.0.1", |machine| machine.refused)
}

#[tokio::test(start_paused = true)]
async fn a_login_refused_to_one_conductor_is_not_tried_by_the_next_without_a_reason() {
    local(async {
        let world = World::new();
        let node = world.node(1);
        world.machines.with("10.0.0.1", |machine| {
            machine.password = Some("rotated".into())
        });
        let first = world.conductor(1);
        first.is_up().await;
        eventually(|| world.record(node).maintenance).await;
        assert_eq!(refused(&world), 2, "a login and its early retry");

        let second = world.conductor(2);
        second.is_up().await;
        world
            .cluster
            .commit(Command::ConductorDown(first.session()));
        eventually(|| second.registry.len() == 1).await;
        // baton does not retry the refused login by itself, even after waiting longer than a BMC's
        // account lockout lasts.
        tokio::time::sleep(Duration::from_secs(600)).await;
        let record = world.record(node);
        let error = record.last_error.as_deref().unwrap_or_default();
        assert!(
            error.contains("refused user `admin`")
                && error.contains("New credentials in driver_info"),
            "{error}"
        );
        assert_eq!(refused(&world), 2, "no further login");

        // The last login of the budget is reserved for new credentials, so a user's request causes
        // none. That holds for `second` too, which knows of the refusals only from the node record.
        second.power(node, PowerRequest::Off).await.expect("taken");
        eventually(|| !world.record(node).is_locked()).await;
        tokio::time::sleep(Duration::from_secs(300)).await;
        assert_eq!(refused(&world), 2);

        // The operator corrects the credentials, on any conductor.
        let info = r#"{"ipmi_address": "10.0.0.1", "ipmi_password": "rotated"}"#;
        let edit = NodeEdit::DriverInfo(Json::parse(info).expect("valid"));
        world.cluster.commit(Command::NodeEdit(EditNode {
            node,
            expect: None,
            edits: vec![edit],
        }));
        let corrected = tokio::time::Instant::now();
        while world.record(node).maintenance || second.live(node).await.sync_failures > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert!(
            corrected.elapsed() < Duration::from_secs(5),
            "{:?}",
            corrected.elapsed()
        );
        assert_eq!(refused(&world), 2);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_login_that_was_repaired_at_the_bmc_works_at_whoever_owns_the_node_next() {
    local(async {
        let world = World::new();
        let node = world.node(1);
        let password = |password: Option<&str>| {
            world.machines.with("10.0.0.1", |machine| {
                machine.password = password.map(Into::into);
            });
        };
        password(Some("rotated"));
        let first = world.conductor(1);
        first.is_up().await;
        let second = world.conductor(2);
        second.is_up().await;
        // Both conductors learn of the refused login from the node record; only the conductor that
        // manages the node has tried the BMC, with one early retry.
        eventually(|| world.record(node).maintenance).await;
        assert_eq!(refused(&world), 2);

        password(None);
        world.cluster.commit(Command::NodeEdit(EditNode {
            node,
            expect: None,
            edits: vec![NodeEdit::Maintenance {
                on: false,
                reason: None,
            }],
        }));
        let (owner, next) = if first.registry.len() == 1 {
            (&first, &second)
        } else {
            (&second, &first)
        };
        world
            .cluster
            .commit(Command::ConductorDown(owner.session()));
        eventually(|| next.registry.len() == 1).await;
        next.power(node, PowerRequest::Off).await.expect("taken");
        eventually(|| world.is_settled(node, PowerState::Off)).await;
        let record = world.record(node);
        assert_eq!((&record.last_error, record.maintenance), (&None, false));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_moves_to_another_bmc_leaves_the_old_one() {
    local(async {
        let world = World::new();
        let node = world.node(1);
        world
            .machines
            .with("10.0.0.1", |machine| machine.silent = true);
        let conductor = world.conductor(1);
        conductor.is_up().await;
        eventually(|| world.record(node).fault.is_some()).await;
        let stats = conductor.shared.pool.send(GetStats).await.expect("stats");
        assert_eq!((stats.bmcs, stats.breakers_open), (1, 1));

        let edit = |info: &str| {
            world.cluster.commit(Command::NodeEdit(EditNode {
                node,
                expect: None,
                edits: vec![NodeEdit::DriverInfo(Json::parse(info).expect("valid"))],
            }));
        };
        edit(r#"{"ipmi_address": "10.0.0.2"}"#);
        eventually(|| !world.record(node).maintenance).await;
        let stats = conductor.shared.pool.send(GetStats).await.expect("stats");
        assert_eq!((stats.bmcs, stats.breakers_open), (1, 0));

        // If `driver_info` has no address at all, the previous BMC is still removed from the sync
        // pool (the scheduler of BMC calls).
        edit("{}");
        while conductor.live(node).await.sync_failures == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let stats = conductor.shared.pool.send(GetStats).await.expect("stats");
        assert_eq!(stats.bmcs, 0);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_second_node_with_the_same_bmc_gets_an_error_and_the_first_keeps_working() {
    local(async {
        let world = World::new();
        let (rightful, other) = (world.node(1), world.node_at(2, 1));
        world.cluster.commit(Command::NodeEdit(EditNode {
            node: rightful,
            expect: None,
            edits: vec![NodeEdit::Name(Some("rack1-u1".into()))],
        }));
        let conductors = [world.conductor(1), world.conductor(2)];
        for conductor in &conductors {
            conductor.is_up().await;
        }
        let owner = async |node| {
            eventually(|| {
                conductors
                    .iter()
                    .any(|one| one.registry.get(node).is_some())
            })
            .await;
            conductors
                .iter()
                .find(|one| one.registry.get(node).is_some())
                .expect("just seen")
        };
        owner(other)
            .await
            .power(other, PowerRequest::Off)
            .await
            .expect("taken");
        eventually(|| world.record(other).last_error.is_some()).await;
        let record = world.record(other);
        let error = record.last_error.as_deref().unwrap_or_default();
        let named = format!("this BMC already belongs to node {rightful} (rack1-u1)");
        assert!(error.contains(&named), "{error}");
        // Two nodes name the same BMC. Power sync does not power the machine on or off for the
        // second node (`other`) either, regardless of the recorded power states. That node gets a
        // fault, which puts it into maintenance.
        tokio::time::sleep(Duration::from_secs(900)).await;
        assert!(world.record(other).maintenance);
        world
            .machines
            .with("10.0.0.1", |machine| assert_eq!(machine.acted, Vec::new()));
        owner(rightful)
            .await
            .power(rightful, PowerRequest::Off)
            .await
            .expect("taken");
        eventually(|| world.is_settled(rightful, PowerState::Off)).await;
        // Once its address is corrected, the node leaves maintenance by itself.
        let info = r#"{"ipmi_address": "10.0.0.2"}"#;
        let edit = NodeEdit::DriverInfo(Json::parse(info).expect("valid"));
        world.cluster.commit(Command::NodeEdit(EditNode {
            node: other,
            expect: None,
            edits: vec![edit],
        }));
        eventually(|| !world.record(other).maintenance).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn freshness_is_counted_without_asking() {
    local(async {
        let world = World::new();
        let dead = world.node(1);
        world.node(2);
        world.node(3);
        world
            .machines
            .with("10.0.0.1", |machine| machine.silent = true);
        let only = world.conductor(1);
        only.is_up().await;
        tokio::time::sleep(Duration::from_secs(280)).await;
        let report = || {
            let now = only.shared.env.clock.now();
            let after = Duration::from_secs(200);
            only.shared.freshness().report(now, 5, after)
        };
        let now = report();
        assert_eq!((now.ages.count(), now.unconfirmed, now.stale), (2, 1, 1));
        assert_eq!(
            now.worst.first().map(|row| (row.node, row.confirmed)),
            Some((dead, false))
        );
        assert!(now.ages.within(120) == 2, "{now:?}");
        // The node whose BMC is silent gets a fault, which puts it into maintenance. The report
        // then counts the node as `recovering`, not as `stale`.
        eventually(|| world.record(dead).maintenance).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let now = report();
        assert_eq!((now.recovering, now.stale, now.unconfirmed), (1, 0, 0));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_request_for_a_new_node_waits_for_no_timer() {
    local(async {
        let (world, _, only) = World::with_one_of_each().await;
        // The clock is paused, so it advances only when a timer is needed.
        let before = tokio::time::Instant::now();
        for number in 2..5 {
            only.live(world.node(number)).await;
        }
        assert_eq!(before.elapsed(), Duration::ZERO);
    })
    .await;
}
