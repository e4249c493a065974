//! Simulates an hour of power sync (the periodic reads of the power state) over a network that
//! loses one datagram in twenty. It runs production code on a simulated clock: `NodeCore` (the
//! state machine of a node), `SyncPool` (the scheduler for BMC calls) and the IPMI `Conversation`.
//! The test fails if any BMC is treated as dead.

use super::*;
use baton_engine::interface::{Context, Effect, Input};
use baton_engine::node::{FirstRead, NodeCore};
use baton_engine::pool::{self, Outcome, Priority, SyncPool};
use baton_model::command::{self, NodeChange};
use baton_model::driver::BmcTarget;
use baton_model::endpoint::{BlockPrefix, Endpoint};
use baton_model::ids::{Epoch, LogIndex, NodeId, Revision, WallMs};
use baton_model::machine::{Call, CallResponse, PowerRead};
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::settings::{NodeSettings, PoolSettings};
use rand::RngExt as _;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use uuid::Uuid;

const NODES: u64 = 100;
const INTERVAL: Duration = Duration::from_secs(60);
const LOSS: f64 = 0.05;

/// One node, together with all the components through which baton reads its machine. Machines share
/// no bottleneck, so each node is simulated separately.
struct NodeHarness {
    world: World,
    core: NodeCore,
    record: Arc<NodeRecord>,
    pool: SyncPool<()>,
    settings: NodeSettings,
    wake: Mono,
    reads: u64,
    failed: u64,
    faults: u64,
}

impl NodeHarness {
    fn new(n: u64, lost: &Rc<Cell<u64>>) -> Self {
        let mut record = NodeRecord::new(
            NodeId(Uuid::from_u128(u128::from(n))),
            "ipmi".into(),
            WallMs(0),
        );
        record.interfaces.power = "ipmitool".into();
        record.provision_state = ProvisionState::Active;
        record.power_state = Some(PowerState::On);
        let settings = NodeSettings {
            sync_interval: Some(INTERVAL),
            ..NodeSettings::default()
        };
        let mut world = World::new(target());
        let rng = Rc::new(RefCell::new(StdRng::seed_from_u64(n)));
        let lost = Rc::clone(lost);
        world.lose = Box::new(move || {
            let loses = rng.borrow_mut().random_bool(LOSS);
            lost.set(lost.get() + u64::from(loses));
            loses
        });
        let record = Arc::new(record);
        let core = NodeCore::new(
            Arc::clone(&record),
            context(world.now, &settings),
            FirstRead::WithinInterval,
            n * 997,
        );
        let pool = SyncPool::new(PoolSettings::default(), n, world.now);
        Self {
            world,
            core,
            record,
            pool,
            settings,
            wake: Mono(0),
            reads: 0,
            failed: 0,
            faults: 0,
        }
    }

    /// Runs one call through the `SyncPool`, which sets the call's time limit (`budget`) and
    /// records its outcome.
    fn call(&mut self, call: Call, job: Job) -> Result<Reply, BmcError> {
        let target = BmcTarget::Ipmi(Arc::clone(self.world.conversation.target()));
        let request = pool::Job {
            node: self.record.id,
            endpoint: Endpoint::of(self.record.id, &target, BlockPrefix::default()),
            priority: Priority::Sync,
            call,
            deadline: self.world.now + Duration::from_secs(60),
            ticket: baton_model::ids::Ticket(1),
            epoch: Epoch(0),
            limit: None,
            needs_uuid: false,
            permit: baton_engine::login::Permit::of(&self.record, &target),
        };
        let mut out = Vec::new();
        let id = self.pool.submit(self.world.now, request, (), &mut out);
        let Some(pool::Effect::Start { budget, .. }) = out.pop() else {
            panic!("a breaker opened over a network that only loses datagrams");
        };
        let before = self.world.now;
        let result = self.world.run_within(job, budget);
        let outcome = match &result {
            Ok(_) => Outcome::Answered,
            Err(error) => Outcome::Failed(error),
        };
        let took = self.world.now.since(before);
        self.pool
            .finished(self.world.now, id, took, outcome, &mut out);
        result
    }

    fn step(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let context = context(self.world.now, &self.settings);
            for effect in self.core.step(context, input) {
                match effect {
                    Effect::Call {
                        ticket,
                        call: Call::ReadPower,
                        ..
                    } => {
                        self.reads += 1;
                        let result = match self.call(Call::ReadPower, Job::PowerState) {
                            Ok(reply) => {
                                Ok(CallResponse::Power(PowerRead::new(power(&reply), None)))
                            }
                            Err(error) => {
                                self.failed += 1;
                                Err(error.into())
                            }
                        };
                        inputs.push_back(Input::Response {
                            ticket,
                            result,
                            rtt: Duration::ZERO,
                        });
                    }
                    Effect::Propose {
                        ticket, changes, ..
                    } => {
                        let mut record = NodeRecord::clone(&self.record);
                        record.revision = record.revision.next();
                        for change in changes {
                            if matches!(change, NodeChange::EnterMaintenance { .. }) {
                                self.faults += 1;
                            }
                        }
                        self.record = Arc::new(record);
                        inputs.push_back(Input::Record(Arc::clone(&self.record)));
                        let done = command::Reply::Done {
                            index: LogIndex(1),
                            revision: Revision(1),
                            epoch: Epoch(0),
                        };
                        inputs.push_back(Input::Proposed {
                            ticket,
                            result: Ok(done),
                        });
                    }
                    Effect::Call {
                        call: Call::Send { command, .. },
                        ..
                    } => panic!("`{command}`, which nobody asked for"),
                    Effect::WakeAt(at) => self.wake = at,
                    Effect::Call { .. }
                    | Effect::SwitchRelatives { .. }
                    | Effect::Respond { .. }
                    | Effect::ForgetBmc
                    | Effect::Probe { .. }
                    | Effect::SensorsRead { .. }
                    | Effect::Log(_) => {}
                }
            }
        }
    }
}

fn context(now: Mono, settings: &NodeSettings) -> Context<'_> {
    Context {
        now,
        wall: WallMs(0),
        lease_until: Mono(u64::MAX),
        is_owner: true,
        is_locked_by_other: false,
        has_children: false,
        relative_flashes: false,
        identity: None,
        possible_stop: None,
        turn: None,
        parent: None,
        usual_boot: None,
        objects: &[],
        level: baton_model::level::LEVEL,
        settings,
        host: "one",
        randomness: [0; 6],
        event_randomness: [1, 2],
    }
}

#[test]
fn an_hour_of_five_percent_loss_faults_nobody_and_switches_nothing() {
    let lost = Rc::new(Cell::new(0));
    let (mut reads, mut failed, mut faults) = (0, 0, 0);
    for n in 0..NODES {
        let mut harness = NodeHarness::new(n, &lost);
        let end = harness.world.now + Duration::from_secs(3600);
        harness.step(Input::Wake);
        while harness.wake < end {
            harness.world.now = harness.world.now.max(harness.wake);
            harness.step(Input::Wake);
        }
        reads += harness.reads;
        failed += harness.failed;
        faults += harness.faults;
    }
    assert!(reads >= NODES * 59, "{reads} reads");
    assert!(
        lost.get() > reads / 10,
        "only {} datagrams were lost",
        lost.get()
    );
    assert_eq!(faults, 0, "{failed} of {reads} reads failed");
    // Allow one failed read in 200. A read without an open session needs five round trips, and all
    // of them, with any retransmissions, must fit into a time limit of two seconds.
    assert!(failed * 200 <= reads, "{failed} of {reads} reads failed");
}
