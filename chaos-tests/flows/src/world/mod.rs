//! A simulation of one node: the replicated state, the node core (the code that decides what
//! happens next with the node), and the machine. The core requests actions, called effects, such as
//! a BMC call or a proposal for the Raft log. Effects are performed one at a time, so a test can
//! stop at any of them. A clone of the `World` continues independently.

#![expect(missing_docs, reason = "only the tests of this crate use it")]

mod bug;
mod neighbour;
mod operator;
pub mod passwords;
mod run;
mod scenario;

pub use bug::Bug;
pub use neighbour::{NEIGHBOUR, Neighbour, Relation};
pub use operator::{Line, Operator};
pub use scenario::Scenario;

use crate::invariants::{Checker, Invariant, Violation};
use crate::machine::Machine;
use crate::requests::power;
use baton_engine::EngineRules;
use baton_engine::interface::{CallError, CallerId, Context, Effect, Input};
use baton_engine::node::{FirstRead, NodeCore};
use baton_engine::relatives::{Parent, caller_for_relatives, dependents};
use baton_engine::work::early_end;
use baton_model::apply::{apply, leave_backup};
use baton_model::command::{
    ActOnNode, Command, ConductorUp, EditNode, OwnerToken, Proposal, ProposalId, Reply, Session,
};
use baton_model::env::Mono;
use baton_model::ids::{ConductorId, Incarnation, LogIndex, NodeId, RequestId, StartCount, WallMs};
use baton_model::level::LEVEL;
use baton_model::machine::{Call, CallResponse, ProvisionCall};
use baton_model::node::cleanup;
use baton_model::node::early_boot;
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::PowerState;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{NodeError, NodeRequest, NodeResponse};
use baton_model::settings::NodeSettings;
use baton_model::state::{ClusterState, Stored};
use passwords::password_of;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

pub const NODE: NodeId = NodeId(Uuid::from_u128(43));

/// The minimum interval between timer events. It keeps the number of polls low, and is shorter than
/// any activity of the machine.
const TICK: Duration = Duration::from_secs(2);

/// A node counts as stable when nothing has changed for this long: enough for power sync to read
/// the machine and correct its power state.
const QUIET: Duration = Duration::from_secs(36);

/// Every provisioning operation in these tests ends within this time, even if it runs into all its
/// timeouts.
const DEADLINE: Duration = Duration::from_secs(1500);

/// A place where a provisioning operation can be interrupted.
#[derive(Clone, PartialEq, Debug)]
pub enum Point {
    /// The core has requested a call or a proposal, which has not been performed yet.
    Effect(Effect),
    /// The core waits, and time is about to pass.
    Wait,
}

/// A call that is still in flight, although another conductor has taken over the node from its
/// sender.
#[derive(Clone, Debug)]
pub struct LateCall {
    pub arrives: Mono,
    pub call: Call,
    /// The sender's copy of the node record.
    pub node: Arc<NodeRecord>,
}

#[derive(Clone)]
pub struct World {
    pub state: ClusterState,
    pub machine: Machine,
    pub neighbour: Option<Box<Neighbour>>,
    pub operator: Operator,
    pub settings: Arc<NodeSettings>,
    pub now: Mono,
    /// The time by which the node must be stable.
    pub deadline: Mono,
    pub late: Option<LateCall>,
    /// Whether the deploy agent sends a heartbeat while the next BMC command is in flight.
    pub heartbeat_races: bool,
    pub bug: Option<Bug>,
    /// The last refusal of a request.
    pub refusal: Option<NodeError>,
    /// The responses to [`World::request_as`] that nobody has collected yet.
    pub responses: Vec<(CallerId, Result<NodeResponse, NodeError>)>,
    /// A log of all effects, if tracing is enabled.
    pub trace: Option<Vec<String>>,
    pub checker: Option<Checker>,
    /// What the core has requested, and has not been performed yet.
    pub effects: VecDeque<Effect>,
    violation: Option<Violation>,
    index: u64,
    owner: Session,
    core: NodeCore,
    pub bmc_session: Option<u32>,
    pub wake: Mono,
    /// The node does not count as stable before this time.
    busy_until: Mono,
}

fn context<'a>(
    settings: &'a NodeSettings,
    now: Mono,
    state: &ClusterState,
    id: NodeId,
    random: u64,
) -> Context<'a> {
    let node = state.node(id);
    Context {
        now,
        wall: WallMs(now.0),
        lease_until: Mono(u64::MAX),
        is_owner: true,
        is_locked_by_other: false,
        has_children: dependents(state, id).next().is_some(),
        relative_flashes: false,
        identity: None,
        possible_stop: node.and_then(|node| state.possible_stop(node)),
        turn: node.and_then(|node| state.queue_status(node)),
        parent: node.and_then(|node| Parent::of(state, node)),
        usual_boot: None,
        objects: &[],
        level: state.level(),
        settings,
        host: "conductor",
        randomness: [random; 6],
        event_randomness: [1, 2],
    }
}

impl World {
    pub fn new(scenario: &Scenario) -> Self {
        let (node, settings) = (&scenario.node, Arc::new(scenario.settings.clone()));
        let state = ClusterState::default();
        let start = context(&settings, Mono(0), &state, NODE, 0);
        let mut world = Self {
            state,
            machine: scenario.machine(),
            neighbour: None,
            operator: Operator::new(&scenario.script),
            core: NodeCore::new(Arc::new(node.clone()), start, FirstRead::Soon, 0),
            checker: Some(Checker::new(node, settings.automated_clean)),
            settings,
            now: Mono(0),
            deadline: Mono(0) + DEADLINE,
            late: None,
            heartbeat_races: false,
            bug: None,
            refusal: None,
            responses: Vec::new(),
            trace: None,
            violation: None,
            index: 0,
            owner: Session {
                conductor: ConductorId(0),
                incarnation: Incarnation(1),
            },
            bmc_session: None,
            effects: VecDeque::new(),
            wake: Mono(0),
            busy_until: Mono(0) + QUIET,
        };
        world.commit(Command::RaiseLevel(LEVEL));
        world.commit(Command::NodeCreate(Box::new(node.clone())));
        world.take_over();
        world
    }

    pub fn node(&self) -> &Arc<NodeRecord> {
        self.state.node(NODE).expect("the node exists")
    }

    pub fn log(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!(
                "{:7.1} s  {:.400}",
                self.now.0 as f64 / 1e3,
                line()
            ));
        }
    }

    /// Keeps the node from counting as stable until `span` plus `QUIET` from now.
    pub fn keep_busy(&mut self, span: Duration) {
        self.busy_until = self.busy_until.max(self.now + span + QUIET);
    }

    // --- The cluster -----------------------------------------------------------------------------

    pub fn commit(&mut self, command: Command) -> Reply {
        self.index += 1;
        let proposal = Proposal {
            id: ProposalId {
                conductor: ConductorId(1),
                starts: StartCount(1),
                seq: self.index,
            },
            at: WallMs(self.now.0),
            command,
        };
        let before = self.state.node(NODE).map(|node| node.provision_state);
        let reply = apply(&mut self.state, LogIndex(self.index), proposal).reply;
        if let Some(after) = self.state.node(NODE).map(|node| node.provision_state) {
            if before != Some(after) {
                self.keep_busy(Duration::ZERO);
                self.log(|| format!("=== {after}"));
            }
            self.observe();
        }
        reply
    }

    /// Declares the node's conductor down, which discards that conductor's in-memory state, and
    /// lets another conductor take over.
    pub fn take_over(&mut self) {
        self.log(|| "takeover".to_owned());
        self.commit(Command::ConductorDown(self.owner));
        self.owner.conductor.0 += 1;
        self.commit(Command::ConductorUp(ConductorUp {
            session: self.owner,
            host: format!("conductor-{}", self.owner.conductor).into(),
            group: "".into(),
            rack: "".into(),
            drivers: Vec::new(),
            version: "".into(),
            page: "".into(),
        }));
        let context = context(&self.settings, self.now, &self.state, NODE, 0);
        self.core = NodeCore::new(
            self.node().clone(),
            context,
            FirstRead::WithinInterval,
            9000,
        );
        self.bmc_session = None;
        self.effects.clear();
        self.operator.retry_now();
        self.keep_busy(Duration::ZERO);
        self.step(Input::Wake);
    }

    pub fn edit(&mut self, edits: Vec<NodeEdit>) -> Reply {
        self.log(|| format!("edit {edits:?}"));
        let reply = self.commit(Command::NodeEdit(EditNode {
            node: NODE,
            expect: None,
            edits,
        }));
        self.keep_busy(Duration::ZERO);
        self.show_record();
        reply
    }

    pub fn break_lock(&mut self) {
        if let Some(mut command) = early_end::break_lock(&self.state, self.node(), "it hangs") {
            self.log(|| "the lock is broken".to_owned());
            if let (Some(bug), Some((_, changes))) = (self.bug, &mut command.outcome) {
                bug.change_entry(changes);
            }
            self.commit(Command::LockBreak(command));
            self.keep_busy(Duration::ZERO);
            self.show_record();
        }
    }

    pub fn request(&mut self, id: RequestId, request: NodeRequest) {
        self.request_as(0, id, request);
    }

    /// Like `request`. Unless `caller` is 0, the response goes to `responses`.
    pub fn request_as(&mut self, caller: CallerId, id: RequestId, request: NodeRequest) {
        self.step(Input::Request {
            caller,
            id,
            request,
        });
    }

    /// Starts a new cluster from the records of a backup.
    pub fn restore(&mut self, backup: &ClusterState) {
        self.state = ClusterState::restore(backup.all_stored().filter_map(|record| match record {
            Stored::Conductor(..) => None,
            Stored::Node(mut node) => {
                leave_backup(Arc::make_mut(&mut node), &EngineRules);
                Some(Stored::Node(node))
            }
            other => Some(other),
        }));
        self.take_over();
    }

    // --- The core --------------------------------------------------------------------------------

    pub fn show_record(&mut self) {
        let mut record = self.node().clone();
        if self.bug == Some(Bug::HideMaintenance) && record.maintenance {
            NodeEdit::Lift(ProtectionKind::Maintenance).apply(Arc::make_mut(&mut record));
        }
        if self.bug == Some(Bug::HideStop) && record.is_protected_by(ProtectionKind::EmergencyStop)
        {
            let record = Arc::make_mut(&mut record);
            NodeEdit::Lift(ProtectionKind::EmergencyStop).apply(record);
            record.power_state = Some(PowerState::On);
        }
        if self.bug == Some(Bug::ForgetOrder) {
            Arc::make_mut(&mut record).positions.power = u64::MAX;
        }
        self.step(Input::Record(record));
    }

    pub fn context<'a>(
        &self,
        settings: &'a NodeSettings,
        id: NodeId,
        input: &Input,
    ) -> Context<'a> {
        let identity = input.identity(&self.state, self.state.node(id).expect("it exists"));
        Context {
            identity: self.bug.map_or(identity, |bug| bug.identity(identity?)),
            ..context(settings, self.now, &self.state, id, self.index)
        }
    }

    fn step(&mut self, input: Input) {
        let context = self.context(&self.settings, NODE, &input);
        for effect in self.core.step(context, input) {
            match effect {
                Effect::WakeAt(at) => self.wake = at,
                Effect::ForgetBmc => self.bmc_session = None,
                Effect::Respond { caller, response } if caller != 0 => {
                    self.log(|| format!("response: {response:?}"));
                    self.responses.push((caller, response));
                }
                Effect::Respond {
                    response: Err(error),
                    ..
                } => {
                    self.log(|| format!("refused: {error}"));
                    if matches!(error, NodeError::Unavailable { .. } | NodeError::Unknown(_)) {
                        self.operator.retry_now();
                    }
                    self.refusal = Some(error);
                }
                Effect::Call { .. } | Effect::Propose { .. } | Effect::SwitchRelatives { .. } => {
                    self.effects.push_back(effect);
                }
                _ => {}
            }
        }
    }

    /// Performs an effect and returns its response. The core gets the response only when it is
    /// passed to `deliver`.
    pub fn perform(&mut self, effect: Effect) -> Input {
        self.perform_for(NODE, effect)
    }

    pub fn perform_for(&mut self, node: NodeId, effect: Effect) -> Input {
        self.log(|| format!("{effect:?}"));
        match effect {
            Effect::Call { ticket, call, .. } => Input::Response {
                ticket,
                result: self.call(&call),
                rtt: Duration::ZERO,
            },
            Effect::Propose {
                ticket,
                epoch,
                expect,
                mut changes,
            } => {
                if let Some(bug) = self.bug {
                    bug.change_entry(&mut changes);
                }
                let session = self.owner;
                let result = Ok(self.commit(Command::NodeAct(ActOnNode {
                    node,
                    token: OwnerToken { session, epoch },
                    expect,
                    changes,
                })));
                Input::Proposed { ticket, result }
            }
            Effect::SwitchRelatives {
                ticket,
                targets,
                id,
                request,
                ..
            } => {
                let found = targets.find(&self.state, self.node(), request);
                if found.is_ok_and(|found| !found.is_empty()) {
                    let request = power(request, caller_for_relatives(self.node()));
                    self.step_neighbour(Input::Request {
                        caller: 0,
                        id,
                        request,
                    });
                }
                Input::Relatives {
                    ticket,
                    result: Ok(()),
                }
            }
            other => unreachable!("{other:?} has no response"),
        }
    }

    /// Gives the core the response to an effect. If the node record has changed, the core gets the
    /// new record first, as it does in production.
    pub fn deliver(&mut self, response: Input) {
        if self.core.record().revision != self.node().revision {
            self.show_record();
        }
        self.step(response);
    }

    fn call(&mut self, call: &Call) -> Result<CallResponse, CallError> {
        // As in production, a conductor sends no command after it has seen that it has lost the
        // node's lock.
        let node = self.node().clone();
        if call.needs_lease() && !node.is_locked() {
            return Err(CallError::Postponed("the lock is lost".into()));
        }
        if self.machine.account.is_some() && !matches!(call, Call::Provision(_) | Call::Send { .. })
        {
            let session = self.bmc_session.filter(|_| *call != Call::LogIn);
            let password = password_of(&node, self.core.uses_previous_password());
            self.machine.log_in(session, &password)?;
        }
        let calls = self.bug.map_or_else(
            || vec![call.clone()],
            |bug| bug.calls(call, &self.machine, &node),
        );
        let mut result = Ok(CallResponse::Done);
        for call in calls {
            result = match &call {
                Call::Provision(call) => self.machine.provision(&node, call).map_err(Into::into),
                _ => self.call_bmc(NODE, &call).map_err(Into::into),
            };
        }
        if let (Some(bug), Ok(response)) = (self.bug, &mut result) {
            bug.change_response(response, &node);
        }
        self.observe();
        result
    }

    fn observe(&mut self) {
        let node = self.state.node(NODE).expect("the node exists");
        if let Some(checker) = &mut self.checker
            && let Err(violation) = checker.observe(node, &self.machine)
        {
            self.violation.get_or_insert(violation);
        }
    }

    // --- Time ------------------------------------------------------------------------------------

    /// Returns the next point. Returns `None` if the node is stable, an invariant was violated, or
    /// the deadline has passed.
    pub fn next_point(&mut self) -> Option<Point> {
        if let Some(late) = self.late.take_if(|late| late.arrives <= self.now) {
            self.arrive(&late);
        }
        if self.effects.is_empty() {
            self.operate();
        }
        let waits_early = Ramdisk::is_early(self.node()) && !self.node().maintenance;
        if waits_early {
            self.deadline = self
                .deadline
                .max(Mono(0) + DEADLINE + early_boot::WAIT_MAX * 2);
        }
        if self.violation.is_some() || self.now > self.deadline {
            return None;
        }
        if let Some(effect) = self.effects.pop_front() {
            return Some(Point::Effect(effect));
        }
        let state = self.node().provision_state;
        let is_busy = self.now < self.busy_until
            || self.node().is_locked()
            || state.is_working()
            || state.is_waiting() && !state.as_str().ends_with("hold")
            || waits_early
            || self.node().unfinished.needs_bmc()
            || self.machine.is_writing()
            || self.late.is_some()
            || cleanup::is_due(self.node());
        is_busy.then_some(Point::Wait)
    }

    /// Goes past a point without an interruption.
    pub fn pass(&mut self, point: Point) {
        match point {
            Point::Effect(effect) => {
                if matches!(&effect, Effect::Call { call, .. } if call.is_write())
                    && std::mem::take(&mut self.heartbeat_races)
                {
                    self.machine.hasten_heartbeat();
                    self.advance_machine();
                }
                let response = self.perform(effect);
                self.deliver(response);
            }
            Point::Wait => self.wait(),
        }
    }

    fn wait(&mut self) {
        let late = self.late.as_ref().map(|late| late.arrives);
        let events = [self.machine.next_event(), late, self.operator.next_event()];
        let next = events.into_iter().flatten().fold(self.wake, Mono::min);
        self.now = next.max(self.now + TICK);
        self.advance_machine();
        self.step_neighbour(Input::Wake);
        if self.wake <= self.now {
            self.step(Input::Wake);
        }
    }

    fn advance_machine(&mut self) {
        let node = self.node().clone();
        let heartbeat = self.machine.advance(self.now, &node);
        self.observe();
        if let Some(heartbeat) = heartbeat {
            self.request(RequestId("".into()), NodeRequest::Heartbeat(heartbeat));
        }
    }

    /// Lets time pass during which no conductor manages the node.
    pub fn outage(&mut self, span: Duration) {
        self.now = self.now + span;
        let node = self.node().clone();
        self.machine.advance(self.now, &node);
    }

    fn arrive(&mut self, late: &LateCall) {
        self.log(|| format!("late: {:?}", late.call));
        match &late.call {
            Call::Provision(ProvisionCall::Connect(network)) => {
                self.machine.connect_late(&late.node, *network);
            }
            // Nobody reads the response.
            Call::Provision(call) => drop(self.machine.provision(&late.node, call)),
            call => drop(self.machine.call_bmc(&mut None, call)),
        }
        self.observe();
    }

    /// Runs until the node is stable, and checks the invariants of that state.
    pub fn finish(&mut self) -> Result<(), Violation> {
        // The number of iterations is far more than the longest timeout needs. The limit only stops
        // a node core that loops without ever waiting.
        for _ in 0..20_000 {
            let Some(point) = self.next_point() else {
                if let Some(violation) = self.violation.take() {
                    return Err(violation);
                }
                let node = self.node().clone();
                let checker = self.checker.as_mut().expect("a checker");
                return checker.at_rest(&node, &self.machine);
            };
            self.pass(point);
        }
        Invariant::AtRest.ensure(false, "the core never stops")
    }

    /// Returns a fingerprint of all state that affects which provisioning operations a stable node
    /// can run next.
    pub fn fingerprint(&self) -> String {
        let (node, machine) = (self.node(), &self.machine);
        let keys: Vec<String> = node
            .driver_internal_info
            .to_map()
            .into_iter()
            .map(|(key, _)| key)
            .collect();
        let record = (
            node.provision_state,
            node.power_state,
            node.maintenance,
            node.unfinished,
        );
        let is_revoked = node.stale_write.is_none();
        let inside = (
            machine.system(node),
            machine.agent_serves(),
            machine.medium().is_some(),
        );
        let has_data = self.checker.as_ref().map(Checker::has_tenant_data);
        format!(
            "{:?}",
            (
                record,
                keys,
                is_revoked,
                inside,
                machine.connections(),
                has_data
            )
        )
    }

    /// Has the operator bring the node to `available`, from any state.
    pub fn recover(&mut self) {
        self.operator.recover();
        self.machine.hang_boots(0);
        self.deadline = self.deadline.max(self.now + DEADLINE);
        self.keep_busy(Duration::ZERO);
    }
}
