//! One simulated machine that runs provisioning flows (deployment, cleaning and so on), with the
//! committed record of its node and the `Checker` that tests the invariants.

use super::{Kind, Reply, Request, Response};
use crate::farm::{ProcessId, address, password};
use crate::oracle::Oracle;
use crate::trace::{Trace, short};
use crate::world::net::Host;
use baton_flows::invariants::{Checker, Invariant, UnrecordedStop, Violation};
use baton_flows::judge::{Excuse, Judge, Shown, Ticket};
use baton_flows::machine::{Account, Durations, Edge, Event, INSTALL_STEPS, Machine, System};
use baton_flows::rng::Rng;
use baton_flows::{nodes, requests};
use baton_model::env::Mono;
use baton_model::hardware::{PowerDriver, bmc_target};
use baton_model::ids::{NodeId, RequestId};
use baton_model::machine::{Call, CallResponse, ProvisionCall};
use baton_model::node::intent::IntentKind;
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState as State;
use baton_model::node::ramdisk::Heartbeat;
use baton_model::node::record::NodeRecord;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// The durations are short, so that several flows fit into a minute. A firmware or RAID job still
/// lasts longer than two power sync intervals.
const DURATIONS: Durations = Durations {
    self_test: Duration::from_millis(1500),
    step: Duration::from_secs(1),
    heartbeat: Duration::from_secs(2),
    job: Duration::from_secs(7),
};

/// The time for the first command of a stop in a healthy cluster: a few commits, and the pause
/// between two commands to one BMC.
const AT_ONCE: Duration = Duration::from_secs(4);

/// How long a conductor waits for the response to a call that a silent BMC has lost.
const LOST_CALL_MS: u64 = 4000;

/// How long a command can be on its way after a response: the rest of a lease, during which its
/// conductor may not know of that response, and the slowest packet.
const ON_ITS_WAY: Duration = Duration::from_secs(1);

/// Texts in `last_error` that give an acceptable reason for a flow to end early. The reason must be
/// an action of the user, or a call that must not be repeated and may have been lost. The manual
/// promises that a flow survives all other failures.
const REASONS: [&str; 5] = [
    "which has probably not arrived",
    "An administrator broke the lock",
    "aborted",
    "A power request has stopped the deploy agent",
    "did not respond to `power reset`",
];

/// The text that baton adds to `last_error` for a clean-up that it will retry. This is not a
/// failure of the flow.
const CLEAN_UP_NOTE: &str = "The machine may still have its former networks and volumes";

/// How a flow has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// The kind of the flow.
    pub kind: Kind,
    /// Whether the flow has reached its target without an error.
    pub is_complete: bool,
}

/// What a client has learned of its request in the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ending {
    Succeeded,
    /// It has had no effect.
    Refused,
    /// It may have had an effect.
    Failed,
    /// It has no response, and may yet arrive.
    Lost,
}

/// An entry of a machine's journal, with the record that its node had then.
pub struct Observed {
    /// The simulated time.
    pub at: u64,
    /// What has happened.
    pub event: Event,
    node: Arc<NodeRecord>,
}

impl Observed {
    /// Whether the node had this image in its `instance_info`.
    #[must_use]
    pub fn has_image(&self, image: &str) -> bool {
        self.node.instance_info.summary().text().contains(image)
    }
}

/// A fake machine that runs flows, with its node's record, its checker and the results so far.
pub struct FlowMachine {
    /// The flows that have ended, the oldest first.
    pub outcomes: Vec<Outcome>,
    /// The invariants that did not hold, each with its time.
    pub violations: Vec<(u64, Violation)>,
    /// How much later than usual the machine responds.
    pub delay_ms: u64,
    /// The journal of the machine.
    pub(crate) events: Vec<Observed>,
    /// When its power state was last read.
    pub(crate) read_at: u64,
    pub(crate) has_sent_inventory: bool,
    /// Whether somebody has tried to interfere with its fleet operation.
    pub(crate) is_interfered: bool,
    /// The judge of the guarantees.
    pub(crate) judge: Judge,
    /// When the judge has found a violation.
    pub(crate) violated_at: Option<u64>,
    tickets: Ticket,
    /// Until when a fault excuses a late command, and which kind of fault.
    disturbance: (u64, Excuse),
    /// Whether the last call to its BMC has made the reads for a job.
    pub(super) is_prepared: bool,
    /// The heartbeat that the machine's deploy agent is about to send.
    pub(super) heartbeat: Option<Heartbeat>,
    /// The requests for flows that have not begun.
    pub(super) requested: BTreeMap<RequestId, Kind>,
    /// A conductor was paused at a `Breakpoint` during a call for this machine. The pause lasts
    /// until this time.
    pub(super) held_until: u64,
    running: Option<Kind>,
    /// Whether a power action, such as a user's power request, has locked the node during the
    /// running flow. If so, the flow is allowed to fail, for example by a timeout.
    was_switched: bool,
    node: Arc<NodeRecord>,
    /// How many committed versions of the record were checked.
    versions: usize,
    address: Box<str>,
    machine: Machine,
    /// `None` if its user protects the machine, which the invariants of flows do not expect.
    checker: Option<Checker>,
    /// The open BMC session of each conductor process and password. A process is identified by its
    /// host and its start count on that host.
    sessions: BTreeMap<(Host, u64, Box<str>), Option<u32>>,
    trace: Trace,
}

/// Creates the node of a machine. Redfish and IPMI alternate. Of every six nodes, two have
/// `disable_power_off` and one boots from a volume.
pub(super) fn node(number: u64, chance: &mut Rng) -> NodeRecord {
    let id = NodeId(Uuid::from_u64_pair(chance.bits(), chance.bits()));
    let state = chance.pick(&[State::Manageable, State::Available, State::Active]);
    let state = state.copied().unwrap_or(State::Manageable);
    let mut node = nodes::redfish(id, &format!("198.51.100.{}", number + 1), state);
    if number % 2 == 1 {
        nodes::use_ipmi(&mut node);
    }
    match number % 6 {
        2 | 5 => nodes::disable_power_off(&mut node),
        3 => node.interfaces.storage = "cinder".into(),
        _ => {}
    }
    node.target_raid_config = requests::object(&requests::volumes());
    node.instance_info = nodes::instance_info(&node).into();
    node
}

fn respond<E: Send + 'static>(reply: Reply<E>, result: Result<CallResponse, E>) -> Response {
    // The caller may have given up, or be gone.
    Box::new(move || drop(reply.send(result)))
}

impl FlowMachine {
    pub(super) fn new(node: NodeRecord, trace: &Trace) -> Self {
        trace.log(format_args!(
            "machine {} runs flows: {}, storage '{}', disable_power_off {}",
            short(node.id),
            node.driver,
            node.interfaces.storage,
            node.disable_power_off
        ));
        let is_on = node.power_state == Some(PowerState::On);
        let target = bmc_target(&node);
        Self {
            outcomes: Vec::new(),
            violations: Vec::new(),
            delay_ms: 0,
            events: Vec::new(),
            read_at: 0,
            has_sent_inventory: false,
            is_interfered: false,
            judge: Judge::new(is_on, Shown::from(&node), AT_ONCE),
            violated_at: None,
            tickets: 0,
            disturbance: (0, Excuse::FailedConductor),
            is_prepared: false,
            heartbeat: None,
            requested: BTreeMap::new(),
            held_until: 0,
            running: None,
            was_switched: false,
            versions: 0,
            address: target.as_ref().map_or("", address).into(),
            machine: Machine::new(&node, is_on, DURATIONS),
            checker: Some(Checker::new(&node, true)),
            node: Arc::new(node),
            sessions: BTreeMap::new(),
            trace: trace.clone(),
        }
    }

    /// Makes the BMC accept only the password that the node has now.
    pub(super) fn with_account(mut self) -> Self {
        self.machine.account = bmc_target(&self.node).ok().map(|target| Account {
            password: password(&target).into(),
            ends_sessions: false,
            declines: false,
            is_expired: false,
        });
        self
    }

    pub(crate) const fn hardware(&self) -> &Machine {
        &self.machine
    }

    /// Leaves the machine to the judge alone, and returns its hardware for changes by hand.
    pub(crate) fn unchecked(&mut self) -> &mut Machine {
        self.checker = None;
        &mut self.machine
    }

    pub(crate) const fn note_unrecorded_stop(&mut self, stop: UnrecordedStop) {
        if let Some(checker) = &mut self.checker {
            checker.unrecorded_stop = Some(stop);
        }
    }

    /// Notes a fault that can delay commands to this machine until this time.
    pub(crate) fn disturb(&mut self, until: u64, excuse: Excuse) {
        self.disturbance = self.disturbance.max((until, excuse));
    }

    /// Whether a fault has reached the machine, or those who manage it, after this time.
    pub(crate) const fn was_disturbed_after(&self, at: u64) -> bool {
        self.disturbance.0 > at
    }

    /// Makes the BMC stop responding, or respond again.
    pub(super) fn set_silent(&mut self, is_silent: bool) {
        if is_silent {
            self.machine.silence_until(Mono(u64::MAX));
        } else if self.machine.is_silent() {
            self.machine.silence_until(Mono(0));
            self.disturb(self.trace.now() + LOST_CALL_MS, Excuse::OutOfReach);
        }
    }

    /// Tells the judge of a request, and returns its ticket.
    pub(crate) fn send(&mut self, request: baton_flows::judge::Request) -> Ticket {
        self.observe();
        self.tickets += 1;
        self.judge.sent(self.tickets, request);
        self.tickets
    }

    /// Tells the judge of the end of a request.
    pub(crate) fn end(&mut self, ticket: Ticket, outcome: Ending) {
        if matches!(outcome, Ending::Succeeded | Ending::Failed) {
            self.judge.accepted(ticket);
        }
        match outcome {
            Ending::Lost => self.judge.lost(ticket),
            _ => self.judge.ended(ticket, outcome == Ending::Succeeded),
        }
        if outcome == Ending::Succeeded {
            self.judge
                .expect_command(Mono(self.trace.now()) + ON_ITS_WAY);
        }
    }

    /// Returns the judge as it would be if the run ended now.
    pub(crate) fn final_judge(&self) -> Judge {
        let mut judge = self.judge.clone();
        judge.at_rest();
        judge
    }

    /// Returns each power-on and reset.
    pub fn starts(&self) -> impl Iterator<Item = &Observed> {
        let events = self.events.iter();
        events.filter(|one| matches!(one.event, Event::Power { edge, .. } if edge != Edge::Off))
    }

    /// Returns each time that the deploy agent has written this image.
    pub(crate) fn writes_of(&self, image: &str) -> impl Iterator<Item = &Observed> {
        let events = self.events.iter().filter(move |one| one.has_image(image));
        events.filter(
            |one| matches!(&one.event, Event::Step(step) if INSTALL_STEPS.contains(&&**step)),
        )
    }

    /// Returns the newest committed record of the node. Before the node is enrolled, returns the
    /// record that will be enrolled.
    #[must_use]
    pub const fn node(&self) -> &Arc<NodeRecord> {
        &self.node
    }

    /// Whether the creation of the machine's node has been committed to the Raft log.
    #[must_use]
    pub const fn is_enrolled(&self) -> bool {
        self.versions > 0
    }

    /// The address of its BMC.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns how often a delayed request of a previous conductor has changed the machine's
    /// networks or volumes.
    #[must_use]
    pub fn late_requests(&self) -> usize {
        self.machine.count(&Event::LateRequest)
    }

    /// Checks that the node is in a stable state and that nothing is left behind.
    ///
    /// # Errors
    /// The first invariant that does not hold.
    pub fn at_rest(&self) -> Result<(), Violation> {
        let checker = self.checker.clone();
        checker.map_or(Ok(()), |mut one| one.at_rest(&self.node, &self.machine))
    }

    /// Whether `at_rest` succeeds. If so, the `Checker` stops tolerating wrong networks because of
    /// earlier delayed requests.
    pub(super) fn settle(&mut self) -> bool {
        let is_settled = self.at_rest().is_ok();
        let checker = self.checker.as_mut().filter(|_| is_settled);
        checker.is_some_and(|one| one.at_rest(&self.node, &self.machine).is_ok())
    }

    pub(super) fn runs_ramdisk(&self) -> bool {
        self.machine.system(&self.node) == System::Ramdisk
    }

    /// Lets another tool begin an update, if the BMC can show that. It stops only an idle instance.
    pub(super) fn begin_foreign_update(&mut self) {
        if PowerDriver::of(&self.node) == PowerDriver::Redfish && !self.is_writing() {
            self.log("gets an update from another tool");
            let is_idle = self.node.provision_state == State::Active && self.at_rest().is_ok();
            self.machine
                .begin_foreign_update(is_idle && !self.node.disable_power_off);
        }
    }

    pub(super) const fn is_stopped_for_update(&self) -> bool {
        self.machine.is_stopped_for_update()
    }

    pub(super) fn is_writing(&self) -> bool {
        self.machine.is_writing()
    }

    /// Checks the versions of the node record that were committed since the last call.
    pub(crate) fn follow(&mut self, oracle: &Oracle) {
        while let Some(record) = oracle.version(self.node.id, self.versions) {
            (self.node, self.versions) = (record, self.versions + 1);
            self.judge.shown(Shown::from(&*self.node));
            self.observe();
            self.follow_flow();
        }
    }

    /// Follows the node's record, and advances the machine to `now`.
    pub(super) fn advance(&mut self, now: u64, oracle: &Oracle) {
        let (until, excuse) = self.disturbance;
        self.judge.obstacle = (now < until).then_some(excuse);
        self.follow(oracle);
        self.heartbeat = self.machine.advance(Mono(now), &self.node);
        if self.events.len() < self.machine.journal().len() {
            self.observe();
        }
        self.judge.advance(Mono(now));
        if let (Err(guarantee), None) = (self.judge.verdict(), self.violated_at) {
            self.log(format_args!("VIOLATES {guarantee}"));
            self.violated_at = Some(now);
        }
    }

    /// Carries out a call. Returns `None` if the call is for the BMC and the BMC is set not to
    /// respond.
    pub(super) fn call(&mut self, from: ProcessId, request: Request) -> Option<Response> {
        let response = match request {
            Request::Bmc(..) if self.machine.is_silent() => return None,
            Request::Bmc(call, password, reply) => {
                let session = self
                    .sessions
                    .entry((from.host, from.boot, password.clone()))
                    .or_default();
                let login = match call {
                    Call::Send { .. } => Ok(()),
                    _ => self.machine.log_in(*session, &password),
                };
                let result = login.and_then(|()| self.machine.call_bmc(session, &call));
                if call == Call::ReadPower {
                    self.read_at = self.trace.now();
                }
                if let Call::Send { command, .. } = &call {
                    let error = result.as_ref().err().map(|error| format!(": {error}"));
                    let (host, error) = (from.host, error.unwrap_or_default());
                    self.log(format_args!(
                        "gets `{command}` from conductor {host}{error}"
                    ));
                }
                respond(reply, result)
            }
            Request::Provision(known, call, reply) => {
                let result = match call {
                    ProvisionCall::Connect(network) if known.epoch < self.node.epoch => {
                        self.machine.connect_late(&known, network);
                        Ok(CallResponse::Done)
                    }
                    _ => self.machine.provision(&known, &call),
                };
                self.has_sent_inventory |= matches!(result, Ok(CallResponse::Inventory(_)));
                if let ProvisionCall::Connect(network) = call {
                    let (host, now) = (from.host, self.machine.connections());
                    self.log(format_args!(
                        "is connected to {network:?} by conductor {host}: {now:?}"
                    ));
                }
                respond(reply, result)
            }
        };
        self.observe();
        Some(response)
    }

    /// Makes the next call of a process with this password log in again.
    pub(super) fn forget(&mut self, from: ProcessId, password: &str) {
        if self.machine.account.is_some() {
            self.sessions
                .remove(&(from.host, from.boot, password.into()));
        }
    }

    fn log(&self, what: impl std::fmt::Display) {
        let name = short(self.node.id);
        self.trace.log(format_args!("machine {name} {what}"));
    }

    fn observe(&mut self) {
        for (at, event) in self.machine.journal().iter().skip(self.events.len()) {
            if !matches!(event, Event::DryReported | Event::Silent(_)) {
                self.log(format_args!("records {event:?}"));
            }
            self.judge.observe(*at, event);
            let (at, event, node) = (at.0, event.clone(), self.node.clone());
            self.events.push(Observed { at, event, node });
        }
        if let Some(checker) = &mut self.checker {
            let result = checker.observe(&self.node, &self.machine);
            self.report(result);
        }
    }

    fn report(&mut self, result: Result<(), Violation>) {
        // Every check finds the same violation again for as long as it lasts, so report it only
        // once.
        if let Err(violation) = result
            && self.violations.iter().all(|(_, known)| *known != violation)
        {
            self.log(format_args!("VIOLATES {violation}"));
            self.violations.push((self.trace.now(), violation));
        }
    }

    /// Tracks the start and the end of a flow, and checks the reason of an early end.
    fn follow_flow(&mut self) {
        let node = self.node.clone();
        let (state, error) = (node.provision_state, node.last_error.as_deref());
        if let Some(kind) = node
            .requests
            .last()
            .and_then(|id| self.requested.remove(id))
        {
            self.end_flow(Some("another flow has begun"));
            (self.running, self.was_switched) = (Some(kind), false);
        }
        let held_for = node.intent.as_ref().map(|intent| &intent.kind);
        self.was_switched |= matches!(held_for, Some(IntentKind::Power { .. }));
        let Some(kind) = self
            .running
            .filter(|_| !state.is_working() && !state.is_waiting())
        else {
            return;
        };
        let error = error.filter(|error| !error.trim_start().starts_with(CLEAN_UP_NOTE));
        let error = error.or((!kind.ends_in(state)).then_some("no last_error"));
        self.end_flow(error);
        if let Some(error) = error {
            let has_reason = REASONS.iter().any(|reason| error.contains(reason));
            let text = format!("{} has ended in '{state}': {error}", kind.name());
            self.report(Invariant::AtRest.ensure(has_reason || self.was_switched, text));
        }
    }

    fn end_flow(&mut self, error: Option<&str>) {
        let Some(kind) = self.running.take() else {
            return;
        };
        match error {
            None => self.log(format_args!("completes {}", kind.name())),
            Some(error) => self.log(format_args!("ends {} early: {error}", kind.name())),
        }
        let is_complete = error.is_none();
        self.outcomes.push(Outcome { kind, is_complete });
    }
}
