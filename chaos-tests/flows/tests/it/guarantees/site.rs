//! A site: the [`World`], the fleet operations that run, and the [`Judge`].

use super::backend::{FleetOperation, Responder};
use super::events::Event;
use super::judge::{Guarantee, Judge, Progress, Promises, ensure};
use crate::neighbour::NEIGHBOUR;
use crate::scenarios::Scenario;
use crate::world::{NODE, Point, World};
use baton_engine::interface::{CallerId, Effect};
use baton_fleet::backend::Response;
use baton_fleet::kinds::Action;
use baton_model::command::{Command, DiscoveredNode};
use baton_model::ids::WallMs;
use baton_model::machine::Call;
use baton_model::node::edit::Refused;
use baton_model::node::power::PowerState;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::port::node::NodeError;
use baton_model::state::ClusterState;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;
use tokio::runtime::Runtime;

/// The site is at rest when nothing has changed for this long: enough for power sync to read the
/// machine and correct it.
const QUIET: Duration = Duration::from_secs(36);

/// Far more than the longest fleet operation needs. It only stops a loop.
const STEPS_MAX: u32 = 5000;

#[derive(Clone)]
pub(super) struct Backup {
    pub(super) state: ClusterState,
    pub(super) promises: Promises,
}

/// All of a site that can be copied.
#[derive(Clone)]
pub(super) struct Snapshot {
    pub(super) world: World,
    pub(super) judge: Judge,
    pub(super) backup: Option<Backup>,
    /// The number of requests so far.
    pub(super) requests: CallerId,
    is_at_rest: bool,
    /// The number of entries of the machine's journal that are judged.
    judged: usize,
    provision_state: ProvisionState,
}

impl Snapshot {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let mut world = World::new(scenario);
        world.checker = None;
        // The node again, with the port that `baton deploy` needs.
        world.state = ClusterState::default();
        world.commit(Command::RaiseLevel(scenario.level));
        let mut snapshot = Self {
            world,
            judge: Judge::default(),
            backup: None,
            requests: 0,
            is_at_rest: true,
            judged: 0,
            provision_state: scenario.node.provision_state,
        };
        snapshot.enroll(scenario.node.clone());
        snapshot
    }

    pub(super) fn enroll(&mut self, node: NodeRecord) {
        self.world
            .commit(Command::NodeDiscover(Box::new(DiscoveredNode {
                node,
                inventory: Default::default(),
                ports: vec!["52:54:00:00:00:01".into()],
                port_edits: Vec::new(),
            })));
        self.world.take_over();
    }
}

/// A request that the node's conductor has not responded to yet.
pub(super) struct Pending {
    pub(super) caller: CallerId,
    pub(super) event: Event,
    pub(super) responder: Option<Responder>,
}

pub(super) struct Site<'a> {
    pub(super) now: Snapshot,
    pub(super) operations: Vec<(Event, FleetOperation)>,
    pub(super) pending: Vec<Pending>,
    /// Has the paused clock of the fleet operations.
    runtime: &'a Runtime,
}

impl<'a> Site<'a> {
    pub(super) const fn new(now: Snapshot, runtime: &'a Runtime) -> Self {
        Self {
            now,
            operations: Vec::new(),
            pending: Vec::new(),
            runtime,
        }
    }

    /// Returns a copy, unless a request is in progress: a future cannot be copied.
    pub(super) fn snapshot(&self) -> Option<Snapshot> {
        (self.operations.is_empty() && self.pending.is_empty()).then(|| self.now.clone())
    }

    pub(super) fn node(&self) -> &NodeRecord {
        self.now.world.node()
    }

    pub(super) fn is_qualifying(&self) -> bool {
        self.operations
            .iter()
            .any(|(event, _)| *event == Event::Qualify)
    }

    const fn wall(&self) -> WallMs {
        WallMs(self.now.world.now.0)
    }

    /// Lets the event happen, and runs until the site is at rest. After each change of the record
    /// or the machine, `interrupts` can stop the run in the middle of work.
    pub(super) fn play(
        &mut self,
        event: Event,
        mut interrupts: impl FnMut(&Self) -> bool,
    ) -> Result<(), Guarantee> {
        let _clock = self.runtime.enter();
        self.now.world.log(|| format!("######## {event:?}"));
        self.note(event, Progress::Sent);
        let may_interrupt = matches!(event, Event::OrderlyReboot | Event::DroppedStart);
        self.now.judge.is_disturbed |=
            !Event::ORDINARY.contains(&event) || !self.now.is_at_rest && !may_interrupt;
        if std::mem::take(&mut self.now.is_at_rest) && !self.now.world.is_swapped() {
            let Snapshot { world, judge, .. } = &mut self.now;
            judge.expect_obedience(event, world.node(), &world.machine);
        }
        let (mut last, mut changed_at) = (self.changes(), self.now.world.now);
        self.begin(event);
        for _ in 0..STEPS_MAX {
            self.judge_deployment()?;
            self.run_operations();
            self.judge()?;
            if std::mem::replace(&mut last, self.changes()) != last {
                changed_at = self.now.world.now;
                if interrupts(self) {
                    return Ok(());
                }
            }
            let is_qualifying = self.is_qualifying();
            let Snapshot { world, judge, .. } = &mut self.now;
            if let Some(effect) = world.effects.pop_front() {
                if matches!(&effect, Effect::Call { call, .. } if call.reads_faults()) {
                    let is_recorded_on = world.node().power_state == Some(PowerState::On);
                    let is_reboot = world.machine.is_on() || is_recorded_on;
                    judge.has_judged_reboot = is_reboot && !world.machine.leaks;
                }
                world.pass(Point::Effect(effect));
                continue;
            }
            judge.has_command_in_flight = false;
            judge.before_wait()?;
            if world.now.since(changed_at) >= QUIET && world.node().target_power_state.is_none() {
                self.now.is_at_rest = true;
                self.judge_ordinary_work()?;
                return self
                    .now
                    .judge
                    .at_rest(self.now.world.node(), &self.now.world.machine);
            }
            let before = world.now;
            if is_qualifying {
                // It makes short pauses of its own.
                world.wake = world.now;
            }
            world.pass(Point::Wait);
            if !self.operations.is_empty() {
                let passed = world.now.since(before);
                self.runtime.block_on(tokio::time::advance(passed));
            }
        }
        panic!("{event:?} never ends");
    }

    fn changes(&self) -> (u64, usize) {
        let journal = self.now.world.machine.journal();
        let is_change = |(_, seen): &&_| *seen != baton_flows::machine::Event::LeakReported;
        (
            self.node().revision.0,
            journal.iter().filter(is_change).count(),
        )
    }

    pub(super) fn note(&mut self, event: Event, progress: Progress) {
        let Snapshot { world, judge, .. } = &mut self.now;
        judge.note(event, progress, world.node());
        let is_command = |effect: &Effect| {
            matches!(
                effect,
                Effect::Call {
                    call: Call::Send { .. },
                    ..
                }
            )
        };
        judge.has_command_in_flight |= world.effects.iter().any(is_command);
    }

    /// Delivers the responses of the node's conductor, and serves the fleet operations until all
    /// of them wait.
    fn run_operations(&mut self) {
        loop {
            for (caller, response) in std::mem::take(&mut self.now.world.responses) {
                let at = self.pending.iter().position(|one| one.caller == caller);
                let pending = self.pending.remove(at.expect("a request"));
                let result = response.map(Response::from).map_err(|error| match error {
                    NodeError::Refused(refused) => refused,
                    other => Refused::new(503, other.to_string()),
                });
                self.respond(pending.event, pending.responder, result);
            }
            let mut requests = Vec::new();
            for (event, mut operation) in std::mem::take(&mut self.operations) {
                let Some(result) = operation.poll(&self.now.world.state, self.wall()) else {
                    requests.extend(
                        operation
                            .take_requests()
                            .into_iter()
                            .map(|one| (event, one)),
                    );
                    self.operations.push((event, operation));
                    continue;
                };
                self.now.world.log(|| format!("{event:?}: {result:?}"));
                if result.is_ok() {
                    self.note(event, Progress::Succeeded);
                    self.on_success(event);
                }
            }
            if requests.is_empty() {
                return;
            }
            for (event, request) in requests {
                self.serve(event, request);
            }
        }
    }

    fn on_success(&mut self, event: Event) {
        let Snapshot { world, judge, .. } = &mut self.now;
        if matches!(event, Event::FenceReboot | Event::Named(Action::Fence))
            && world.is_swapped()
            && world.machine.is_on()
        {
            judge.violation = Some(Guarantee::OtherMachineIsLeftAlone);
        }
        if event == Event::FenceReboot {
            self.note(Event::Named(Action::Unfence), Progress::Sent);
            self.begin(Event::Named(Action::Unfence));
        }
    }

    pub(super) fn respond(
        &mut self,
        event: Event,
        responder: Option<Responder>,
        result: Result<Response, Refused>,
    ) {
        if matches!(result, Ok(Response::Done)) {
            self.note(event, Progress::Accepted);
        }
        if let Some(responder) = responder {
            drop(responder.send(result));
        }
    }

    fn judge(&mut self) -> Result<(), Guarantee> {
        let Snapshot {
            world,
            judge,
            judged,
            ..
        } = &mut self.now;
        let (node, journal) = (world.node(), world.machine.journal());
        let is_stray = world
            .neighbour
            .as_ref()
            .is_some_and(|one| one.has_stray_command);
        ensure(!is_stray, Guarantee::OtherMachineIsLeftAlone)?;
        judge.is_out_of_reach = world.is_swapped()
            || node.identity != world.machine.uuid && node.is_protected_by(ProtectionKind::Fence);
        judge.check_assumptions(node, &world.machine);
        judge.check_requests()?;
        for (_, seen) in &journal[std::mem::replace(judged, journal.len())..] {
            judge.judge(seen)?;
        }
        Ok(())
    }

    /// Must run before a fleet operation can react to the end of a deployment.
    fn judge_deployment(&mut self) -> Result<(), Guarantee> {
        let state = self.node().provision_state;
        let before = std::mem::replace(&mut self.now.provision_state, state);
        if before == ProvisionState::Deploying && state == ProvisionState::Active {
            self.now.judge.deployed()?;
        }
        Ok(())
    }

    /// Hashes what decides how the site reacts to events. It leaves out times, counters and tokens.
    pub(super) fn fingerprint(&self) -> u64 {
        let Snapshot {
            world,
            judge,
            backup,
            is_at_rest,
            ..
        } = &self.now;
        let (machine, mut hasher) = (&world.machine, DefaultHasher::new());
        let inside = (
            machine.is_on(),
            machine.system(self.node()) as u8,
            machine.agent_serves(),
            machine.leaks,
            machine.will_fail(),
            machine.drops_start,
            self.node().identity == machine.uuid,
            world
                .neighbour
                .as_ref()
                .map(|one| (one.is_swapped, one.machine.is_on())),
            world.state.node(NEIGHBOUR).map(|node| describe(node)),
        );
        let backup = backup.as_ref();
        let backup = backup.and_then(|one| Some((describe(one.state.node(NODE)?), one.promises)));
        let running = Vec::from_iter(
            self.operations
                .iter()
                .map(|(event, one)| (event, one.is_stopped())),
        );
        let running = format!("{running:?} {}", self.pending.len());
        (
            describe(self.node()),
            inside,
            judge,
            backup,
            is_at_rest,
            running,
        )
            .hash(&mut hasher);
        hasher.finish()
    }
}

fn describe(node: &NodeRecord) -> String {
    let states = (
        node.provision_state,
        node.target_provision_state,
        node.power_state,
        node.target_power_state,
        node.power_source.map(|source| source.cause),
    );
    let work = (
        node.intent.as_ref().map(|lock| {
            (
                &lock.kind,
                lock.write.as_ref().map(|write| write.command.operation()),
            )
        }),
        node.queued.as_ref().map(|queued| queued.work()),
        [&node.clean_step, &node.deploy_step, &node.service_step].map(name_of),
        node.unfinished,
    );
    let flags = (
        Vec::from_iter(node.protections().iter().map(|one| one.kind)),
        node.held
            .as_ref()
            .map(|held| (held.reason, held.expected, held.fault.is_some())),
        node.retired,
        (
            node.ignores_leak,
            (node.may_have_new_mainboard, node.has_new_address),
            node.is_fenced_for_reboot(),
        ),
        node.instance_uuid,
        node.instance_info.len(),
    );
    format!("{states:?} {work:?} {flags:?}")
}
