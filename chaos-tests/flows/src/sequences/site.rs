//! A site: the [`World`], the fleet operations that run, and the [`Judge`].

use super::backend::{FleetOperation, Responder};
use super::events::Event;
use crate::judge::{Excuse, Guarantee, Judge, Promises, Request, Shown, Ticket};
use crate::machine::Event as Seen;
use crate::world::{NEIGHBOUR, NODE, Point, Scenario, World};
use baton_engine::interface::{CallerId, Effect};
use baton_fleet::backend::Response;
use baton_fleet::kinds::Action;
use baton_model::command::{Command, DiscoveredNode};
use baton_model::ids::WallMs;
use baton_model::level::LEVEL;
use baton_model::machine::Call;
use baton_model::node::edit::Refused;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::port::node::NodeError;
use baton_model::state::ClusterState;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

/// The site is at rest when nothing has changed for two intervals of power sync and this time,
/// which is enough for a correction.
const QUIET_MARGIN: Duration = Duration::from_secs(6);

/// The first command of a stop may take one step of the clock, which is the pause before a retry.
const AT_ONCE: Duration = Duration::from_secs(2);

/// Far more than the longest fleet operation needs. It only stops a loop.
const STEPS_MAX: u32 = 5000;

#[derive(Clone)]
pub(super) struct Backup {
    pub(super) state: ClusterState,
    pub(super) promises: Promises,
}

/// All of a site that can be copied.
#[derive(Clone)]
pub struct Snapshot {
    /// The node and its machine.
    pub world: World,
    pub(super) judge: Judge,
    pub(super) backup: Option<Backup>,
    /// The number of requests so far.
    pub(super) requests: CallerId,
    /// Whether anything but ordinary events has happened.
    pub(super) is_disturbed: bool,
    is_at_rest: bool,
    /// The number of entries of the machine's journal that are judged.
    judged: usize,
    /// The record that the judge was shown last.
    shown: Arc<NodeRecord>,
}

impl Snapshot {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let mut world = World::new(scenario);
        world.checker = None;
        // The node again, with the port that `baton deploy` needs.
        world.state = ClusterState::default();
        world.commit(Command::RaiseLevel(LEVEL));
        let mut snapshot = Self {
            world,
            judge: Judge::new(false, Shown::default(), AT_ONCE),
            backup: None,
            requests: 0,
            is_disturbed: false,
            is_at_rest: true,
            judged: 0,
            shown: Arc::default(),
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
    /// The user's request that is accepted with this one.
    pub(super) ticket: Option<Ticket>,
    /// `None` unless a fleet operation has sent it.
    pub(super) responder: Option<Responder>,
}

/// A fleet operation that runs.
pub(super) struct Running {
    pub(super) event: Event,
    pub(super) ticket: Ticket,
    pub(super) operation: FleetOperation,
}

/// A site to which events can happen.
pub struct Site<'a> {
    /// Its present state.
    pub now: Snapshot,
    pub(super) operations: Vec<Running>,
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

    /// Returns the committed record.
    #[must_use]
    pub fn node(&self) -> &NodeRecord {
        self.now.world.node()
    }

    pub(super) fn runs(&self, event: Event) -> bool {
        self.operations.iter().any(|one| one.event == event)
    }

    const fn wall(&self) -> WallMs {
        WallMs(self.now.world.now.0)
    }

    /// Lets the event happen, and runs until the site is at rest. After each change of the record
    /// or the machine, `interrupts` can stop the run in the middle of work.
    ///
    /// # Errors
    /// The guarantee that is violated.
    pub fn play(
        &mut self,
        event: Event,
        mut interrupts: impl FnMut(&Self) -> bool,
    ) -> Result<(), Guarantee> {
        let _clock = self.runtime.enter();
        self.now.world.log(|| format!("######## {event:?}"));
        let may_interrupt = [Event::OrderlyReboot, Event::DROPPED_START].contains(&event);
        let was_at_rest = std::mem::take(&mut self.now.is_at_rest);
        self.now.is_disturbed |=
            !Event::ORDINARY.contains(&event) || !was_at_rest && !may_interrupt;
        let (mut last, mut changed_at) = (self.changes(), self.now.world.now);
        let interval = self.now.world.settings.sync_interval;
        let quiet = interval.unwrap_or_default() * 2 + QUIET_MARGIN;
        self.begin(event);
        for _ in 0..STEPS_MAX {
            self.run_operations();
            self.now.judge.verdict()?;
            if std::mem::replace(&mut last, self.changes()) != last {
                changed_at = self.now.world.now;
                if interrupts(self) {
                    return Ok(());
                }
            }
            let world = &mut self.now.world;
            if let Some(effect) = world.effects.pop_front() {
                world.pass(Point::Effect(effect));
            } else if world.now.since(changed_at) < quiet
                || world.machine.is_silent()
                || world.node().target_power_state.is_some()
                // Ordinary work always ends, but its wait after a takeover can outlast `quiet`.
                || world.node().is_locked() && !self.now.is_disturbed
            {
                self.wait();
            } else {
                self.now.is_at_rest = true;
                self.now.judge.at_rest();
                return self.judge_ordinary_work().and(self.now.judge.verdict());
            }
        }
        panic!("{event:?} never ends");
    }

    fn wait(&mut self) {
        let world = &mut self.now.world;
        let before = world.now;
        // These make short pauses of their own.
        let mut requests = self.operations.iter().map(|one| one.event.operation());
        if requests.any(|one| one == Request::Qualify || one.is_stop()) {
            world.wake = world.now;
        }
        world.pass(Point::Wait);
        if !self.operations.is_empty() {
            let passed = world.now.since(before);
            self.runtime.block_on(tokio::time::advance(passed));
        }
    }

    fn changes(&self) -> (u64, usize) {
        let journal = self.now.world.machine.journal();
        let is_change = |(_, seen): &&_| {
            !matches!(
                seen,
                Seen::LeakReported | Seen::DryReported | Seen::DetectorUnread
            )
        };
        (
            self.node().revision.0,
            journal.iter().filter(is_change).count(),
        )
    }

    /// Tells the judge of a request, and returns its ticket.
    pub(super) fn send(&mut self, request: Request) -> Ticket {
        self.now.requests += 1;
        self.now.judge.sent(self.now.requests, request);
        self.now.requests
    }

    /// Tells the judge of the last response to a request.
    pub(super) fn end(&mut self, ticket: Ticket, is_success: bool) {
        let Snapshot { world, judge, .. } = &mut self.now;
        judge.ended(ticket, is_success);
        let is_command = |effect: &Effect| {
            matches!(
                effect,
                Effect::Call {
                    call: Call::Send { .. },
                    ..
                }
            )
        };
        if world.effects.iter().any(is_command) {
            judge.expect_command(world.now);
        }
    }

    /// Delivers the responses of the node's conductor, and serves the fleet operations until all
    /// of them wait.
    fn run_operations(&mut self) {
        loop {
            self.inform_judge();
            for (caller, response) in std::mem::take(&mut self.now.world.responses) {
                let at = self.pending.iter().position(|one| one.caller == caller);
                let pending = self.pending.remove(at.expect("a request"));
                let result = response.map(Response::from).map_err(|error| match error {
                    NodeError::Refused(refused) => refused,
                    other => Refused::new(503, other.to_string()),
                });
                self.respond(pending.ticket, pending.responder, result);
            }
            let (mut requests, mut has_ended) = (Vec::new(), false);
            for mut one in std::mem::take(&mut self.operations) {
                let (event, ticket) = (one.event, one.ticket);
                let Some(result) = one.operation.poll(&self.now.world.state, self.wall()) else {
                    let sent = one.operation.take_requests().into_iter();
                    requests.extend(sent.map(|sent| (event, ticket, sent)));
                    self.operations.push(one);
                    continue;
                };
                self.now.world.log(|| format!("{event:?}: {result:?}"));
                if result.is_ok() {
                    self.on_success(event);
                }
                self.end(ticket, result.is_ok());
                has_ended = true;
            }
            if requests.is_empty() && !has_ended {
                return;
            }
            for (event, ticket, request) in requests {
                self.serve(event, ticket, request);
            }
        }
    }

    fn on_success(&mut self, event: Event) {
        let Snapshot { world, judge, .. } = &mut self.now;
        let is_fence = matches!(event, Event::FenceReboot | Event::Named(Action::Fence));
        let is_wrong = is_fence && world.is_swapped() && world.machine.is_on();
        judge.require(!is_wrong, Guarantee::OtherMachineIsLeftAlone);
        if event == Event::FenceReboot {
            self.begin(Event::Named(Action::Unfence));
        }
    }

    pub(super) fn respond(
        &mut self,
        ticket: Option<Ticket>,
        responder: Option<Responder>,
        result: Result<Response, Refused>,
    ) {
        if let Some(ticket) = ticket.filter(|_| matches!(result, Ok(Response::Done))) {
            self.now.judge.accepted(ticket);
        }
        match (responder, ticket) {
            (Some(responder), _) => drop(responder.send(result)),
            (None, Some(ticket)) => self.end(ticket, result.is_ok()),
            (None, None) => {}
        }
    }

    /// Gives the judge the new entries of the journal, and the node if it has changed.
    pub(super) fn inform_judge(&mut self) {
        let Snapshot {
            world,
            judge,
            judged,
            shown,
            ..
        } = &mut self.now;
        if let Some(other) = &mut world.neighbour {
            let is_recent = world.now.since(other.moved_at) <= Duration::from_secs(10);
            let excuse = (is_recent && !world.machine.has_sessions).then_some(Excuse::JustMoved);
            let is_stray = std::mem::take(&mut other.has_stray_command);
            judge.require_or(!is_stray, excuse, Guarantee::OtherMachineIsLeftAlone);
        }
        let (node, journal) = (world.node(), world.machine.journal());
        let has_new_board = node.identity != world.machine.uuid;
        let is_in_doubt = has_new_board && node.is_protected_by(ProtectionKind::Fence);
        judge.obstacle = (world.is_swapped() || is_in_doubt).then_some(Excuse::OtherMachine);
        for (at, seen) in &journal[std::mem::replace(judged, journal.len())..] {
            judge.observe(*at, seen);
        }
        judge.advance(world.now);
        if !Arc::ptr_eq(shown, node) {
            judge.shown(Shown::from(&**node));
            shown.clone_from(node);
        }
    }

    /// Hashes what decides how the site reacts to events. It leaves out times, counters and tokens.
    pub(super) fn fingerprint(&self) -> u64 {
        let Snapshot {
            world,
            judge,
            backup,
            is_at_rest,
            is_disturbed,
            ..
        } = &self.now;
        let (machine, mut hasher) = (&world.machine, DefaultHasher::new());
        let inside = (
            machine.is_on(),
            machine.system(self.node()) as u8,
            machine.agent_serves(),
            machine.leaks(),
            machine.will_fail(),
            machine.quirk,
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
                .map(|one| (one.event, one.operation.is_stopped())),
        );
        let running = format!("{running:?} {}", self.pending.len());
        (
            describe(self.node()),
            inside,
            judge,
            backup,
            (is_at_rest, is_disturbed),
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
