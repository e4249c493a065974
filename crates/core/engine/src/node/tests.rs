//! Tests of `NodeCore` with the real Raft state machine (`apply`), a scripted BMC and a simulated
//! clock.

mod asked;
mod bios;
mod boot;
mod checks;
mod connect;
mod corrections;
mod credentials;
mod deployment;
mod drivers;
mod emergency;
mod erasure;
mod error_kinds;
mod events;
mod fencing;
mod flash_guard;
mod former_medium;
mod handover;
mod hardware_faults;
mod health;
mod identity;
mod inspection;
mod job_lists;
mod jobs;
mod offers;
mod passing_faults;
mod patience;
mod possible_stop;
mod protections;
mod relatives;
mod requests;
mod rules;
mod second_opinion;
mod slowness;
mod steps;
mod updates;
mod urgent;

use super::*;
use crate::interface::{CallError, LogEvent, Probed};
use crate::work::early_end;
use baton_model::apply::apply;
use baton_model::command::{
    ActOnNode, Command, ConductorUp, EditNode, EventDone, EventOutcome, FencingToken, NodeChange,
    Proposal, ProposalId, Refusal, Reply, Session,
};
use baton_model::ids::{ConductorId, Incarnation, LogIndex, NodeId, RequestId, StartCount};
use baton_model::json::Json;
use baton_model::machine::{
    BmcCommand, BmcError, BmcModel, BmcSession, BootState, Call, Controller, Findings,
    FirmwareInventory, Inventory, ListedTask, PowerAction, PowerRead, PowerReading, Receipt, Task,
};
use baton_model::node::edit::NodeEdit;
use baton_model::node::intent::IntentKind;
use baton_model::node::power::{PowerCause, PowerRequest};
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::Fault;
use baton_model::object::{Kind, Object};
use baton_model::outbox::Delivery;
use baton_model::port::cluster::ProposeError;
use baton_model::port::node::{Caller, NodeError, NodeRequest, NodeResponse, ProbeResult};
use baton_model::settings::NodeSettings;
use baton_model::state::{ClusterState, Stored};
use proptest::prelude::*;
use uuid::Uuid;

const ME: Session = Session {
    conductor: ConductorId(1),
    incarnation: Incarnation(1),
};
const OTHER: Session = Session {
    conductor: ConductorId(2),
    incarnation: Incarnation(1),
};
const ON: BmcCommand = BmcCommand::Power(PowerAction::On);
const OFF: BmcCommand = BmcCommand::Power(PowerAction::Off);
const SOFT_OFF: BmcCommand = BmcCommand::Power(PowerAction::SoftOff);
const RESET: BmcCommand = BmcCommand::Power(PowerAction::Reset);
const SOFT_RESET: BmcCommand = BmcCommand::Power(PowerAction::SoftReset);
const NMI: BmcCommand = BmcCommand::Power(PowerAction::Nmi);
const NODE: NodeId = NodeId(Uuid::from_u128(42));

/// The test harness: one node, the `NodeCore` on the conductor that manages it, and a scripted BMC.
struct World {
    state: ClusterState,
    index: u64,
    core: NodeCore,
    settings: NodeSettings,
    now: Mono,
    lease_until: Mono,
    wake: Mono,
    /// The result of a power state read.
    bmc: Result<PowerReading, CallError>,
    /// The vendor that the BMC reports. `identified` counts the lookups.
    vendor: Option<Box<str>>,
    identified: u32,
    hardware: health::Hardware,
    event_service: events::Service,
    /// The Redfish task that the BMC reports for each long-running job, such as a firmware update.
    breaker_resets: u32,
    task: Option<Task>,
    /// The server error with which the BMC responds to a job.
    job_error: Option<Task>,
    listed_tasks: Option<Vec<ListedTask>>,
    task_reads: u32,
    firmware_inventory: FirmwareInventory,
    storage: Vec<Controller>,
    /// Whether the machine executes power commands. `pending` holds the power state that the last
    /// command leads to, and the time at which the machine reaches that state.
    obeys: bool,
    pending: Option<(Mono, PowerReading)>,
    commands: Vec<BmcCommand>,
    reads: u32,
    responses: Vec<(CallerId, Result<NodeResponse, NodeError>)>,
    log_down: bool,
    /// The current BMC session. When the core ends this session, the scripted BMC creates a new
    /// one.
    session: BmcSession,
    /// The BMC sessions that the core has ended. `end_session_result` is what the BMC responds to a
    /// request to end a session.
    ended: Vec<BmcSession>,
    end_session_result: Result<(), CallError>,
    /// The results of the next commands; `Ok` when the queue is empty.
    command_results: VecDeque<Result<(), CallError>>,
    /// If set, agent calls and BMC reads other than that of the power state (boot state, firmware,
    /// tasks and so on) fail with this error.
    read_error: Option<CallError>,
    /// Until this time, every call to the BMC fails with this error.
    outage: (Mono, CallError),
    /// The firmware data that the BMC reports. `findings_later` replaces it at a given time.
    findings: Findings,
    registry: CallResponse,
    findings_later: Option<(Mono, Findings)>,
    /// The inventory that the BMC reports.
    inventory: Inventory,
    /// The boot state that the BMC reports.
    boot_state: Result<BootState, CallError>,
    log_events: Vec<LogEvent>,
    is_owner: bool,
    is_locked_by_other: bool,
    requests: u32,
    /// If set, reads of the power and boot state get no response, and their tickets are collected
    /// in `unanswered`.
    delays_reads: bool,
    unanswered: Vec<Ticket>,
    /// Whether the node has children. `switched` collects the power requests that the core sends to
    /// the parent or the children, and `relatives` is the result of those requests.
    has_children: bool,
    switched: Vec<(RequestId, PowerRequest)>,
    relatives: Option<Result<(), Box<str>>>,
    /// The deploy agent in the machine.
    agent: deployment::Agent,
    usual_boot: Option<Duration>,
    /// The result when the core asks one of two other conductors to test whether it reaches the BMC
    /// (a probe). `probes` counts the probes.
    peer: Option<ProbeResult>,
    probes: u32,
}

fn declined() -> CallError {
    CallError::Bmc(BmcError::Declined {
        bmc: "192.0.2.1:623".into(),
        operation: "close session",
        reason: "insufficient privilege level".into(),
    })
}

fn session_over() -> CallError {
    CallError::Bmc(BmcError::SessionOver {
        bmc: "192.0.2.1:623".into(),
        operation: "power off",
    })
}

fn dead() -> Result<PowerReading, CallError> {
    Err(CallError::Bmc(BmcError::Silent {
        bmc: "192.0.2.1:623".into(),
        operation: "power status",
        within: Duration::from_secs(2),
        attempts: 3,
        cause: Default::default(),
        delivery: baton_model::machine::Delivery::Unknown,
    }))
}

impl World {
    /// Adds or replaces a record in the cluster state directly, without a Raft log entry.
    fn store(&mut self, record: Stored) {
        self.state = ClusterState::restore(self.state.all_stored().chain([record]));
    }

    fn new(edit: impl FnOnce(&mut NodeRecord)) -> Self {
        let mut record = NodeRecord::new(NODE, "ipmi".into(), WallMs(0));
        record.interfaces.power = "ipmitool".into();
        record.interfaces.deploy = "direct".into();
        record.provision_state = ProvisionState::Active;
        record.power_state = Some(PowerState::On);
        edit(&mut record);
        let settings = NodeSettings {
            notify: true,
            ..NodeSettings::default()
        };
        let context = Context {
            level: baton_model::level::FIRST,
            now: Mono(0),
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
            settings: &settings,
            host: "one",
            randomness: [7; 6],
            event_randomness: [1, 2],
        };
        let core = NodeCore::new(
            Arc::new(record.clone()),
            context,
            FirstRead::WithinInterval,
            1000,
        );
        let mut world = Self {
            state: ClusterState::default(),
            index: 0,
            core,
            settings,
            now: Mono(0),
            lease_until: Mono(u64::MAX),
            wake: Mono(0),
            bmc: Ok(PowerReading::On),
            vendor: None,
            breaker_resets: 0,
            task: None,
            job_error: None,
            listed_tasks: None,
            task_reads: 0,
            firmware_inventory: FirmwareInventory::default(),
            storage: Vec::new(),
            identified: 0,
            hardware: health::Hardware::default(),
            event_service: events::Service::default(),
            obeys: true,
            pending: None,
            commands: Vec::new(),
            reads: 0,
            responses: Vec::new(),
            log_down: false,
            session: BmcSession::Ipmi(1),
            ended: Vec::new(),
            end_session_result: Ok(()),
            command_results: VecDeque::new(),
            read_error: None,
            outage: (Mono(0), CallError::Postponed("".into())),
            findings: Findings::default(),
            registry: CallResponse::BiosRegistry(None),
            findings_later: None,
            inventory: Inventory::default(),
            boot_state: Ok(BootState::default()),
            log_events: Vec::new(),
            is_owner: true,
            is_locked_by_other: false,
            requests: 0,
            delays_reads: false,
            unanswered: Vec::new(),
            has_children: false,
            switched: Vec::new(),
            relatives: Some(Ok(())),
            agent: deployment::Agent::default(),
            peer: None,
            probes: 0,
            usual_boot: None,
        };
        for (session, host) in [(ME, "one"), (OTHER, "two")] {
            world.commit(Command::ConductorUp(ConductorUp {
                session,
                host: host.into(),
                group: if session == ME {
                    "".into()
                } else {
                    "elsewhere".into()
                },
                rack: "".into(),
                drivers: Vec::new(),
                version: "1".into(),
                page: "".into(),
            }));
        }
        world.commit(Command::NodeCreate(Box::new(record)));
        world.rebuild();
        world
    }

    /// Builds a new core from the replicated record, as after a crash or a takeover.
    fn rebuild(&mut self) {
        let record = self.state.node(NODE).expect("the node exists").clone();
        self.core = NodeCore::new(record, self.context(), FirstRead::WithinInterval, 1000);
        self.wake = self.now;
    }

    fn context(&self) -> Context<'static> {
        Context {
            level: self.state.level(),
            now: self.now,
            wall: WallMs(self.now.0),
            lease_until: self.lease_until,
            is_owner: self.is_owner,
            is_locked_by_other: self.is_locked_by_other,
            has_children: self.has_children,
            relative_flashes: baton_model::node::flash_guard::relative_flashes(
                &self.state,
                self.record(),
            ),
            identity: None,
            possible_stop: self.state.possible_stop(self.record()),
            parent: crate::relatives::Parent::of(&self.state, self.record()),
            usual_boot: self.usual_boot,
            turn: self.state.queue_status(self.record()),
            objects: Vec::leak(self.objects()),
            settings: Box::leak(Box::new(self.settings.clone())),
            host: "one",
            randomness: [self.index; 6],
            event_randomness: [1, 2],
        }
    }

    fn objects(&self) -> Vec<Arc<Object>> {
        let objects = self.state.objects();
        let node = self.core.record();
        if let (ProvisionState::Cleaning, Some(runbooks)) =
            (node.provision_state, &self.settings.cleaning_runbooks)
        {
            return runbooks.find(objects, node).into_iter().collect();
        }
        baton_model::inspection::report::inputs(objects, node)
    }

    fn commit(&mut self, command: Command) -> Reply {
        self.index += 1;
        let id = ProposalId {
            conductor: ConductorId(1),
            starts: StartCount(1),
            seq: self.index,
        };
        let proposal = Proposal {
            id,
            at: WallMs(self.now.0),
            command,
        };
        apply(&mut self.state, LogIndex(self.index), proposal).reply
    }

    fn record(&self) -> &NodeRecord {
        self.state.node(NODE).expect("the node exists")
    }

    fn failures(&self) -> u32 {
        self.core.failures
    }

    fn edit(&mut self, edit: NodeEdit) {
        let edits = vec![edit];
        self.commit(Command::NodeEdit(EditNode {
            node: NODE,
            expect: None,
            edits,
        }));
        self.deliver_record();
    }

    /// Breaks (forcibly releases) the node's lock as an administrator would, if the node is locked.
    fn break_lock(&mut self) {
        if let Some(command) = early_end::break_lock(&self.state, self.record(), "it hung") {
            self.commit(Command::LockBreak(command));
            self.deliver_record();
        }
    }

    /// Delivers the response to an earlier power state read.
    fn respond_to_read(&mut self, ticket: Ticket, result: Result<PowerReading, CallError>) {
        let session = Some(self.session.clone());
        self.step(Input::Response {
            ticket,
            result: result.map(|power| CallResponse::Power(PowerRead::new(power, session))),
            rtt: Duration::ZERO,
        });
    }

    /// Commits changes as the node's conductor, bypassing the core.
    fn act(&mut self, changes: Vec<NodeChange>) {
        let epoch = self.record().epoch;
        self.commit(Command::NodeAct(ActOnNode {
            node: NODE,
            fence: FencingToken { session: ME, epoch },
            expect: None,
            changes,
        }));
        self.deliver_record();
    }

    fn error(&self) -> Option<&str> {
        self.record().last_error.as_deref()
    }

    /// Returns the severity and the text of each row of the node's history, oldest first.
    fn history(&self) -> Vec<(String, String)> {
        let rows = baton_model::object::history::of_node(&self.state, NODE).into_iter();
        let field = |body: &serde_json::Map<String, serde_json::Value>, key: &str| {
            body[key].as_str().expect("a text").to_owned()
        };
        rows.map(|row| row.fields())
            .map(|body| (field(&body, "severity"), field(&body, "event")))
            .collect()
    }

    fn deliver_record(&mut self) {
        let record = self.state.node(NODE).expect("the node exists").clone();
        self.step(Input::Record(record));
    }

    fn request(&mut self, caller: CallerId, request: NodeRequest) {
        self.requests += 1;
        let id = RequestId(format!("req-{}", self.requests).into());
        self.step(Input::Request {
            caller,
            id,
            request,
        });
    }

    fn power(&mut self, caller: CallerId, request: PowerRequest) {
        self.request(
            caller,
            NodeRequest::Power {
                request,
                timeout_s: None,
                caller: Caller::Operator,
            },
        );
    }

    /// Returns the response to an agent call, or to any BMC read except that of the power state.
    fn query_response(&mut self, call: &Call) -> Result<CallResponse, CallError> {
        if let Some(error) = &self.read_error {
            return Err(error.clone());
        }
        if let Some((_, findings)) = self.findings_later.take_if(|(at, _)| *at <= self.now) {
            self.findings = findings;
        }
        match call {
            Call::ReadBoot => self.boot_state.clone().map(CallResponse::Boot),
            Call::ReadFirmware => Ok(CallResponse::Firmware(self.findings.clone())),
            Call::ReadFirmwareInventory => {
                let findings = self.findings.clone();
                let found = FirmwareInventory {
                    findings,
                    ..self.firmware_inventory.clone()
                };
                Ok(CallResponse::FirmwareInventory(Box::new(found)))
            }
            Call::ReadTasks => {
                self.task_reads += 1;
                Ok(CallResponse::Tasks(self.listed_tasks.clone()))
            }
            Call::PrepareJob(_) => Ok(CallResponse::Done),
            _ if call.reads_faults() => self.hardware.faults(call),
            Call::ReadSystemUuid => Ok(CallResponse::SystemUuid(self.hardware.uuid)),
            Call::ReadBiosRegistry => Ok(self.registry.clone()),
            Call::ReadInventory => Ok(CallResponse::Inventory(Box::new(self.inventory.clone()))),
            Call::Provision(call) => self.agent.respond(self.now, call),
            other => panic!("nobody asks {other:?} here"),
        }
    }

    /// Simulates a command at the BMC, and asserts that the core was allowed to send it.
    fn sent(
        &mut self,
        command: BmcCommand,
        session: &BmcSession,
    ) -> Result<CallResponse, CallError> {
        let intent = self.record().intent.as_ref();
        let intent = intent.expect("a write needs an open intent");
        let epoch = self.core.record().epoch;
        assert_eq!(intent.epoch, epoch, "a write of a former tenure");
        assert!(self.now < self.lease_until, "a write without a lease");
        let unfenced = &self.record().unfenced;
        let enforces_stop = matches!(intent.kind, IntentKind::Power { caller: None, .. })
            && self.context().keeps_stopped(self.record());
        let is_early_stop =
            unfenced.is_some() && command == OFF && (self.core.is_urgent() || enforces_stop);
        if !is_early_stop {
            let write = intent.write.as_ref().expect("a write is announced");
            assert_eq!((&write.command, &write.session), (&command, session));
            assert_eq!(*unfenced, None, "a former holder is not fenced");
        }
        let result = self.command_results.pop_front().unwrap_or(Ok(()));
        if self.obeys
            && result.is_ok()
            && let BmcCommand::Power(action) = &command
        {
            let to = match action {
                PowerAction::Off | PowerAction::SoftOff => PowerReading::Off,
                _ => PowerReading::On,
            };
            self.pending = Some((self.now + Duration::from_millis(300), to));
        }
        self.commands.push(command);
        result.map(|()| CallResponse::Done)
    }

    fn end_session(&mut self, session: BmcSession) -> Result<CallResponse, CallError> {
        assert_eq!(self.record().epoch, self.core.record().epoch);
        assert!(self.now < self.lease_until, "an end without a lease");
        self.end_session_result.clone()?;
        if session == self.session {
            let next = u32::try_from(self.ended.len()).expect("few") + 100;
            self.session = BmcSession::Ipmi(next);
        }
        self.ended.push(session);
        Ok(CallResponse::Done)
    }

    /// Returns the simulated response to any call.
    fn respond_to(&mut self, call: Call) -> Result<CallResponse, CallError> {
        if self.now < self.outage.0 && !matches!(call, Call::Provision(_)) {
            return Err(self.outage.1.clone());
        }
        match call {
            Call::ReadPower | Call::LogIn => {
                self.reads += 1;
                let session = Some(self.session.clone());
                let health = self.hardware.health;
                self.machine().map(|power| {
                    CallResponse::Power(PowerRead {
                        health,
                        uuid: self.hardware.uuid,
                        uuid_error: self.hardware.uuid_error.clone(),
                        ..PowerRead::new(power, session)
                    })
                })
            }
            Call::ReadLog(_) => Ok(self.hardware.log()),
            Call::WatchEvents(request) => self.event_service.respond(&request),
            Call::ReadSensors(source) => self.hardware.respond(&source),
            Call::Identify => {
                self.identified += 1;
                Ok(CallResponse::Model(BmcModel {
                    vendor: self.vendor.clone(),
                    ..BmcModel::default()
                }))
            }
            Call::ReadTask(_) if self.read_error.is_none() => {
                Ok(CallResponse::Task(self.task.clone().expect("a task")))
            }
            Call::ReadStorage => Ok(CallResponse::Storage(self.storage.clone())),
            Call::Send {
                command: command @ BmcCommand::Job(_),
                session,
            } => {
                self.sent(command, &session)?;
                if let Some(error) = self.job_error.clone() {
                    return Ok(CallResponse::Task(error));
                }
                let task = self.task.as_ref().map(|_| "/task".into());
                Ok(CallResponse::Receipt(Receipt {
                    task,
                    at_restart: false,
                }))
            }
            Call::Send { command, session } => self.sent(command, &session),
            Call::EndSession(session) => self.end_session(session),
            other => self.query_response(&other),
        }
    }

    fn machine(&mut self) -> Result<PowerReading, CallError> {
        if let Some((at, state)) = self.pending
            && at <= self.now
        {
            self.bmc = Ok(state);
            self.pending = None;
        }
        self.bmc.clone()
    }

    fn step(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let identity = input.identity(&self.state, self.record());
            for effect in self.core.step(
                Context {
                    identity,
                    ..self.context()
                },
                input,
            ) {
                match effect {
                    Effect::Call {
                        ticket,
                        call: call @ (Call::ReadPower | Call::ReadBoot),
                        ..
                    } if self.delays_reads => {
                        self.reads += u32::from(call == Call::ReadPower);
                        self.unanswered.push(ticket);
                    }
                    Effect::Call { ticket, call, .. } => {
                        let result = self.respond_to(call);
                        inputs.push_back(Input::Response {
                            ticket,
                            result,
                            rtt: Duration::ZERO,
                        });
                    }
                    Effect::SwitchRelatives {
                        ticket,
                        id,
                        request,
                        ..
                    } => {
                        assert_eq!(self.commands, Vec::new(), "relatives come first");
                        self.switched.push((id, request));
                        if let Some(result) = self.relatives.clone() {
                            inputs.push_back(Input::Relatives { ticket, result });
                        }
                    }
                    Effect::Propose {
                        ticket,
                        epoch,
                        expect,
                        changes,
                    } => {
                        let result = if self.log_down {
                            Err(ProposeError::Unavailable {
                                reason: "no leader".into(),
                            })
                        } else {
                            let fence = FencingToken { session: ME, epoch };
                            let act = ActOnNode {
                                node: NODE,
                                fence,
                                expect,
                                changes,
                            };
                            let reply = self.commit(Command::NodeAct(act));
                            let record = self.state.node(NODE).expect("the node exists").clone();
                            inputs.push_back(Input::Record(record));
                            Ok(reply)
                        };
                        inputs.push_back(Input::Proposed { ticket, result });
                    }
                    Effect::Respond { caller, response } => self.responses.push((caller, response)),
                    Effect::WakeAt(at) => self.wake = at,
                    Effect::Log(event) => self.log_events.push(event),
                    Effect::ForgetBmc => self.breaker_resets += 1,
                    Effect::Probe { ticket, .. } => {
                        self.probes += 1;
                        let probed = self.peer.clone().map(|reach| Probed {
                            host: "two".into(),
                            others: 2,
                            reach,
                        });
                        inputs.push_back(Input::Probed { ticket, probed });
                    }
                    Effect::SensorsRead { counts, .. } => self.hardware.counts += counts,
                }
            }
        }
    }

    /// Advances the clock, and wakes the core each time its timer is due.
    fn advance(&mut self, span: Duration) {
        let end = self.now + span;
        for _ in 0..100_000 {
            if self.wake > end {
                self.now = end;
                return;
            }
            self.now = self.now.max(self.wake);
            self.step(Input::Wake);
        }
        panic!("the core never rests; it is {:?}", self.core.phase);
    }

    fn interval(&mut self) {
        self.advance(Duration::from_secs(120));
    }
}

#[test]
fn an_unknown_state_is_recorded_at_the_first_read() {
    let mut world = World::new(|node| node.power_state = None);
    world.bmc = Ok(PowerReading::Off);
    world.interval();
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert!(world.core.confirmed_at().is_some());
}

#[test]
fn a_quiet_node_is_read_once_an_interval_and_writes_nothing() {
    let mut world = World::new(|_| {});
    let index = world.index;
    for _ in 0..10 {
        world.interval();
    }
    assert!((10..=11).contains(&world.reads), "{} reads", world.reads);
    assert_eq!(world.index, index);
}

#[test]
fn a_reload_that_shortens_the_interval_or_turns_power_sync_on_applies_at_once() {
    for former in [None, Some(Duration::from_secs(86_400))] {
        let mut world = World::new(|_| {});
        let usual = std::mem::replace(&mut world.settings.sync_interval, former);
        world.interval();
        let reads = world.reads;
        world.settings.sync_interval = usual;
        world.step(Input::Wake);
        world.interval();
        assert_eq!(world.reads, reads + 1);
    }
}

#[test]
fn the_next_read_is_never_further_off_than_an_interval_however_much_work_ends() {
    let mut world = World::new(|_| {});
    for n in 0..30 {
        let request = if n % 2 == 0 {
            PowerRequest::Off
        } else {
            PowerRequest::On
        };
        world.power(n, request);
        world.advance(Duration::from_secs(20));
        assert_eq!(world.record().intent, None);
        let due = world.core.due.since(world.now);
        assert!(due <= world.settings.sync_interval.unwrap(), "{due:?}");
    }
}

#[test]
fn a_machine_switched_off_behind_our_back_is_forced_on_after_two_agreeing_reads() {
    let mut world = World::new(|_| {});
    world.store(Stored::Level(2));
    world.bmc = Ok(PowerReading::Off);
    world.interval();
    assert_eq!(world.commands, vec![ON]);
    assert_eq!(world.record().power_state, Some(PowerState::On));
    assert_eq!(world.record().intent, None);
    let history = world.history();
    let (severity, event) = history.last().expect("somebody will ask who switched it");
    assert_eq!(severity, "INFO");
    assert!(event.contains("power sync sent \"power on\""), "{event}");
    world.interval();
    assert_eq!(world.failures(), 0);
    assert_eq!(world.commands.len(), 1);
}

#[test]
fn one_odd_read_forces_nothing() {
    let mut world = World::new(|_| {});
    world.bmc = Ok(PowerReading::Off);
    world.pending = Some((Mono(1200), PowerReading::On));
    world.advance(Duration::from_secs(60));
    assert!(world.reads >= 2);
    assert_eq!(world.commands, Vec::new());
    assert_eq!(world.record().power_state, Some(PowerState::On));
}

#[test]
fn without_force_or_with_disable_power_off_the_state_is_recorded_and_compute_is_told() {
    for disable in [false, true] {
        let instance = Uuid::from_u128(9);
        let mut world = World::new(|node| {
            node.disable_power_off = disable;
            node.instance_uuid = Some(instance);
        });
        world.settings.force = disable;
        world.bmc = Ok(PowerReading::Off);
        world.interval();
        assert_eq!(world.commands, Vec::new());
        assert_eq!(world.record().power_state, Some(PowerState::Off));
        let event = world
            .state
            .outbox_of(instance)
            .expect("the event is in the same entry");
        assert_eq!(event.state, PowerState::Off);
    }
}

#[test]
fn a_dead_bmc_faults_the_node_after_the_retries_and_recovery_ends_the_fault() {
    let mut world = World::new(|_| {});
    world.bmc = dead();
    for failures in 1..=3 {
        world.interval();
        assert_eq!(world.failures(), failures);
        assert!(!world.record().maintenance);
    }
    world.interval();
    assert_eq!(world.record().fault, Some(Fault::Power));
    assert_eq!(world.record().power_state, None);
    let reason = world
        .record()
        .maintenance_reason
        .clone()
        .expect("there is a reason");
    assert!(
        reason.starts_with("During sync_power_state, max retries exceeded for node"),
        "{reason}"
    );
    assert!(reason.contains("192.0.2.1:623"), "{reason}");

    world.bmc = Ok(PowerReading::Off);
    world.advance(Duration::from_secs(301));
    assert!(!world.record().maintenance);
    assert_eq!(world.record().fault, None);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert_eq!(world.failures(), 0);
}

#[test]
fn corrected_credentials_are_tried_at_once() {
    let mut world = World::new(|_| {});
    world.bmc = dead();
    for _ in 0..4 {
        world.interval();
    }
    assert!(world.record().maintenance);
    world.bmc = Ok(PowerReading::On);
    let info = baton_model::json::Json::parse(r#"{"ipmi_password":"new"}"#).expect("valid");
    world.edit(NodeEdit::DriverInfo(info));
    assert!(!world.record().maintenance, "recovery did not run at once");
}

#[test]
fn manual_maintenance_is_never_left_and_not_synced() {
    let mut world = World::new(|node| node.maintenance = true);
    for _ in 0..10 {
        world.interval();
    }
    assert_eq!(world.reads, 0);
    assert!(world.record().maintenance);
}

#[test]
fn a_power_request_is_in_the_log_before_the_command_and_closed_with_its_result() {
    let mut world = World::new(|node| {
        node.last_error = Some("old".into());
        node.instance_uuid = Some(Uuid::from_u128(5));
    });
    world.power(1, PowerRequest::Off);
    assert_eq!(world.responses, vec![(1, Ok(NodeResponse::Accepted))]);
    assert_eq!(world.record().target_power_state, Some(PowerState::Off));
    assert_eq!(world.record().last_error, None);
    assert!(world.record().is_locked());
    world.advance(Duration::from_secs(1));
    assert_eq!(world.commands, vec![OFF]);
    let record = world.record();
    assert_eq!(record.power_state, Some(PowerState::Off));
    assert_eq!(
        (record.target_power_state, record.is_locked()),
        (None, false)
    );
    assert_eq!(world.state.outbox_len(), 1);
    world.interval();
    assert_eq!(
        world.commands.len(),
        1,
        "power sync leaves the new state alone"
    );
}

#[test]
fn a_machine_already_there_is_left_alone() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::On);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, Vec::new());
    assert!(!world.record().is_locked());
}

#[test]
fn a_reading_from_before_a_request_does_not_fulfil_it() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::On);
    world.advance(Duration::from_millis(100));
    assert!(!world.record().is_locked());
    world.bmc = Ok(PowerReading::Off);
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(1));
    assert_eq!(world.commands, [BmcCommand::Power(PowerAction::On)]);
}

#[test]
fn transitional_readings_end_no_wait_and_a_machine_that_does_not_obey_fails_the_request() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    world.bmc = Ok(PowerReading::PoweringOff);
    world.advance(Duration::from_secs(59));
    assert!(world.record().is_locked());
    world.advance(Duration::from_secs(5));
    let error = world
        .record()
        .last_error
        .clone()
        .expect("there is an error");
    assert_eq!(
        &*error,
        "Failed to change power state to 'power off' by 'power off': Failed to set node power state to power off."
    );
    assert_eq!(
        world.record().power_state,
        Some(PowerState::On),
        "power_state is left unchanged"
    );
    assert_eq!(world.record().target_power_state, None);
}

#[test]
fn a_machine_that_is_still_powering_on_at_the_timeout_counts_as_on() {
    let mut world = World::new(|node| node.power_state = Some(PowerState::Off));
    (world.obeys, world.bmc) = (false, Ok(PowerReading::Off));
    world.power(1, PowerRequest::On);
    world.bmc = Ok(PowerReading::PoweringOn);
    world.advance(Duration::from_secs(59));
    assert!(world.record().is_locked());
    world.advance(Duration::from_secs(600));
    assert_eq!(world.record().last_error, None);
    assert_eq!(world.record().power_state, Some(PowerState::On));
    assert_eq!(world.commands, [BmcCommand::Power(PowerAction::On)]);
}

#[test]
fn a_paused_machine_has_power_and_does_not_fulfil_a_power_on() {
    let mut world = World::new(|_| {});
    (world.obeys, world.bmc) = (false, Ok(PowerReading::Paused));
    world.advance(Duration::from_secs(900));
    assert!(world.commands.is_empty() && !world.record().maintenance);

    world.power(1, PowerRequest::On);
    world.advance(Duration::from_secs(65));
    assert_eq!(world.commands, [BmcCommand::Power(PowerAction::On)]);
    let error = world.last_error();
    assert!(error.ends_with("paused: reboot it."), "{error}");

    world.obeys = true;
    world.power(2, PowerRequest::Reboot);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.record().last_error, None);
    assert_eq!(world.bmc, Ok(PowerReading::On));
}

/// A machine can power off after the request has timed out, because some operating systems take
/// longer to shut down than any timeout. Power sync must not power it on again.
#[test]
fn a_machine_that_follows_a_request_after_its_end_is_not_switched_back() {
    for breaks in [false, true] {
        let mut world = World::new(|_| {});
        world.obeys = false;
        world.power(1, PowerRequest::SoftOff);
        if breaks {
            world.advance(Duration::from_secs(5));
            world.break_lock();
        }
        world.advance(Duration::from_secs(1200));
        assert!(!world.record().is_locked());
        assert_eq!(world.record().power_state, Some(PowerState::On));
        world.commands.clear();
        world.bmc = Ok(PowerReading::Off);
        world.advance(Duration::from_secs(200));
        assert_eq!(world.record().power_state, Some(PowerState::Off));
        assert_eq!(world.commands, Vec::new(), "nobody asked for that");
        // From here on, power sync enforces the recorded state again.
        world.obeys = true;
        world.bmc = Ok(PowerReading::On);
        world.advance(Duration::from_secs(200));
        assert_eq!(world.commands, [OFF]);
    }
}

/// After a failed power request, power sync accepts any change of the power state. A later
/// successful request makes power sync enforce the recorded state again.
#[test]
fn after_a_request_that_worked_the_recorded_state_is_kept_again() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_secs(120));
    world.obeys = true;
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(120));
    world.commands.clear();
    world.bmc = Ok(PowerReading::Off);
    world.advance(Duration::from_secs(200));
    assert_eq!(world.commands, [ON]);
}

#[test]
fn a_reboot_is_off_and_on_and_with_disable_power_off_a_reset() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::Reboot);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, vec![OFF, ON]);
    assert!(!world.record().is_locked());

    let mut world = World::new(|node| node.disable_power_off = true);
    world.power(1, PowerRequest::Reboot);
    world.advance(Duration::from_secs(20));
    assert_eq!(world.commands, vec![RESET]);
    world.power(2, PowerRequest::Off);
    let refused = world.responses.last().expect("answered").clone();
    assert!(matches!(refused, (2, Err(NodeError::Refused(refused))) if refused.status == 409));
}

#[test]
fn a_second_request_waits_for_the_lock_and_one_that_waits_too_long_gets_409() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::Off);
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(3));
    assert_eq!(world.responses.len(), 2);
    assert_eq!(world.commands, vec![OFF, ON]);

    world.obeys = false;
    world.power(3, PowerRequest::Off);
    world.power(4, PowerRequest::On);
    world.advance(Duration::from_secs(11));
    let text = format!(
        "Node {NODE} is locked by host one, please retry after the current operation is completed."
    );
    let (caller, response) = world.responses.last().expect("answered").clone();
    assert_eq!(caller, 4);
    assert_eq!(
        response,
        Err(NodeError::Refused(baton_model::node::edit::Refused {
            status: 409,
            text: text.into(),
            kind: baton_model::node::edit::RefusalKind::Locked
        }))
    );
}

#[test]
fn fifty_clients_at_one_machine_all_get_their_turn() {
    let mut world = World::new(|_| {});
    world.settings.lock_wait = Duration::from_secs(30);
    for caller in 1..=50 {
        let request = [PowerRequest::On, PowerRequest::Off][usize::from(caller % 2 == 1)];
        world.power(caller, request);
    }
    world.advance(Duration::from_secs(30));
    let refused = world.responses.iter().filter(|(_, answer)| answer.is_err());
    assert_eq!((world.responses.len(), refused.count()), (50, 0));
    assert_eq!(world.commands.len(), 50);
}

#[test]
fn without_a_lease_no_command_leaves_and_reads_go_on() {
    let mut world = World::new(|_| {});
    world.lease_until = Mono(0);
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_secs(20));
    assert_eq!(world.commands, Vec::new());
    world.lease_until = Mono(u64::MAX);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, vec![OFF]);
}

#[test]
fn a_new_owner_resumes_what_is_idempotent() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    let epoch = world.record().epoch;
    world.rebuild();
    world.obeys = true;
    world.advance(Duration::from_secs(2));
    assert_eq!(world.commands, vec![OFF, OFF]);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert!(!world.record().is_locked());
    assert!(
        world.record().epoch > epoch,
        "what a former actor has queued is void, even of this very conductor"
    );
}

#[test]
fn work_left_without_its_intent_is_cleaned_up_by_the_new_owner() {
    let mut world = World::new(|node| {
        node.target_power_state = Some(PowerState::Off);
        node.provision_state = ProvisionState::Rescuing;
    });
    world.advance(Duration::from_secs(1));
    assert_eq!(world.record().target_power_state, None);
    assert_eq!(world.record().provision_state, ProvisionState::RescueFailed);
}

#[test]
fn the_outcome_of_work_waits_for_the_log_and_is_not_lost() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::Off);
    world.log_down = true;
    world.advance(Duration::from_secs(30));
    assert!(world.record().is_locked());
    world.log_down = false;
    world.advance(Duration::from_secs(2));
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert!(!world.record().is_locked());
    assert_eq!(world.commands, vec![OFF]);
}

#[test]
fn a_request_without_a_log_is_refused_as_retryable_and_does_nothing() {
    let mut world = World::new(|_| {});
    world.log_down = true;
    world.power(1, PowerRequest::Off);
    assert!(matches!(
        world.responses.last(),
        Some((1, Err(NodeError::Unavailable { .. })))
    ));
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, Vec::new());
}

#[test]
fn manage_reads_the_bmc_and_an_unanswered_manage_returns_to_enroll() {
    let mut world = World::new(|node| {
        node.provision_state = ProvisionState::Enroll;
        node.power_state = None;
    });
    let manage = NodeRequest::Provision {
        verb: Verb::Manage,
        arguments: baton_model::json::Json::EMPTY,
    };
    world.bmc = dead();
    world.request(1, manage.clone());
    world.advance(Duration::from_secs(70));
    assert_eq!(world.record().provision_state, ProvisionState::Enroll);
    let error = world
        .record()
        .last_error
        .clone()
        .expect("there is an error");
    assert!(
        error.starts_with(&format!(
            "Failed to get power state for node {NODE}. Error: "
        )),
        "{error}"
    );
    world.bmc = Ok(PowerReading::Off);
    world.request(2, manage);
    assert_eq!(world.record().provision_state, ProvisionState::Manageable);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert_eq!(world.record().last_error, None);
}

#[test]
fn a_machine_is_not_called_clean_unless_it_was_cleaned() {
    let provide = NodeRequest::Provision {
        verb: Verb::Provide,
        arguments: baton_model::json::Json::EMPTY,
    };
    let mut world = World::new(|node| node.provision_state = ProvisionState::Manageable);
    world.request(1, provide.clone());
    assert_eq!(world.record().provision_state, ProvisionState::CleanFailed);
    assert!(
        world
            .record()
            .last_error
            .as_deref()
            .is_some_and(|text| text.contains("automated_clean"))
    );
    let mut world = World::new(|node| {
        node.provision_state = ProvisionState::Manageable;
        node.automated_clean = Some(false);
    });
    world.request(1, provide);
    assert_eq!(world.record().provision_state, ProvisionState::Available);
}

#[test]
fn undeploy_switches_off_and_forgets_the_instance() {
    let mut world = World::new(|node| {
        node.automated_clean = Some(false);
        node.instance_uuid = Some(Uuid::from_u128(3));
    });
    let delete = NodeRequest::Provision {
        verb: Verb::Delete,
        arguments: baton_model::json::Json::EMPTY,
    };
    // The node has no BMC address, so the undeploy is refused. Otherwise the instance would be
    // removed while the machine keeps running.
    world.request(1, delete.clone());
    assert!(
        matches!(&world.responses[..], [(1, Err(NodeError::Refused(refused)))] if refused.text.contains("ipmi_address"))
    );
    let info = serde_json::json!({"ipmi_address": "192.0.2.1"});
    world.edit(NodeEdit::DriverInfo(deployment::object(info)));
    world.request(2, delete);
    world.advance(Duration::from_secs(2));
    assert_eq!(world.commands, vec![OFF]);
    assert_eq!(world.record().provision_state, ProvisionState::Available);
    assert_eq!(world.record().instance_uuid, None);
}

#[derive(Clone, Debug)]
enum Event {
    Advance(u64),
    Bmc(u8),
    Power(u8),
    Maintenance(bool),
    Log(bool),
    Lease(bool),
    Crash,
    Break,
    Session(u32),
    EndSessionResult(u8),
    CommandResult(u8),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        (1u64..200_000).prop_map(Event::Advance),
        (0u8..5).prop_map(Event::Bmc),
        (0u8..5).prop_map(Event::Power),
        any::<bool>().prop_map(Event::Maintenance),
        any::<bool>().prop_map(Event::Log),
        any::<bool>().prop_map(Event::Lease),
        Just(Event::Crash),
        Just(Event::Break),
        (1u32..5).prop_map(Event::Session),
        (0u8..4).prop_map(Event::EndSessionResult),
        (0u8..4).prop_map(Event::CommandResult),
    ]
}

/// Checks that every command is sent under the node's lock, with a valid lease and the current
/// epoch (asserted in `World::sent`). Also checks that the node becomes stable after the faults
/// end: unlocked, without a target power state, and with a recently confirmed power state.
fn assert_stabilizes(events: Vec<Event>) {
    let mut world = World::new(|_| {});
    for (caller, event) in events.into_iter().enumerate() {
        match event {
            Event::Advance(millis) => world.advance(Duration::from_millis(millis)),
            Event::Bmc(kind) => {
                world.pending = None;
                world.bmc = match kind {
                    0 => dead(),
                    1 => Ok(PowerReading::Off),
                    2 => Ok(PowerReading::PoweringOn),
                    3 => Err(CallError::Postponed("full".into())),
                    _ => Ok(PowerReading::On),
                };
            }
            Event::Power(kind) => {
                let request = PowerRequest::ALL[usize::from(kind)];
                world.power(caller as CallerId, request);
            }
            Event::Maintenance(on) => world.edit(NodeEdit::Maintenance { on, reason: None }),
            Event::Log(up) => world.log_down = !up,
            Event::Lease(held) => world.lease_until = if held { Mono(u64::MAX) } else { world.now },
            Event::Crash => world.rebuild(),
            Event::Break => world.break_lock(),
            Event::Session(id) => world.session = BmcSession::Ipmi(id),
            Event::EndSessionResult(kind) => {
                world.end_session_result = match kind {
                    0 => Err(declined()),
                    1 => Err(CallError::Postponed("full".into())),
                    2 => dead().map(drop),
                    _ => Ok(()),
                }
            }
            Event::CommandResult(kind) => world.command_results.push_back(match kind {
                0 => Err(declined()),
                1 => Err(session_over()),
                2 => dead().map(drop),
                _ => Ok(()),
            }),
        }
    }
    world.log_down = false;
    world.lease_until = Mono(u64::MAX);
    world.pending = None;
    world.bmc = Ok(PowerReading::On);
    world.edit(NodeEdit::Maintenance {
        on: false,
        reason: None,
    });
    world.advance(Duration::from_secs(3000));
    let record = world.record();
    assert!(record.intent.is_none(), "still locked: {:?}", record.intent);
    assert_eq!(record.target_power_state, None);
    assert!(!record.maintenance);
    let confirmed = world.core.confirmed_at().expect("confirmed");
    assert!(world.now.since(confirmed) <= Duration::from_secs(121));
    // The machine ends up in the recorded state.
    let actual = world.machine().ok().and_then(PowerState::from_reading);
    assert_eq!(actual, world.record().power_state);
}

proptest! {
    #[test]
    fn after_any_history_the_node_stabilizes(events in prop::collection::vec(event(), 1..60)) {
        assert_stabilizes(events);
    }
}

#[test]
fn the_node_stabilizes_after_a_request_without_lease_and_log() {
    use Event::{Advance, Lease, Log, Power};
    assert_stabilizes(vec![
        Lease(false),
        Power(1),
        Advance(7122),
        Log(false),
        Advance(112_878),
    ]);
}

// --- Compute events ------------------------------------------------------------------------------

const INSTANCE: Uuid = Uuid::from_u128(9);

impl World {
    /// Takes the pending power event for Nova from the outbox, and marks the event as delivered.
    fn take_power_event(&mut self) -> Option<(PowerState, PowerCause)> {
        let event = self.state.outbox_of(INSTANCE)?.clone();
        self.commit(Command::EventsDone(vec![EventDone {
            instance: INSTANCE,
            seq: event.seq,
            outcome: EventOutcome::Delivered(Delivery::Accepted),
            in_doubt: false,
        }]));
        Some((event.state, event.cause))
    }
}

/// For a node with an instance, each way of changing the recorded power state causes exactly one
/// power event for Nova.
#[test]
fn each_change_of_the_power_state_causes_exactly_one_event() {
    type Path = fn(&mut World);
    let (on, off) = (PowerState::On, PowerState::Off);
    let user: Path = |world| {
        world.power(1, PowerRequest::Off);
        world.advance(Duration::from_secs(5));
    };
    let compute: Path = |world| {
        let request = NodeRequest::Power {
            request: PowerRequest::Off,
            timeout_s: None,
            caller: Caller::Compute,
        };
        world.request(1, request);
        world.advance(Duration::from_secs(5));
    };
    let short_circuit: Path = |world| {
        // The machine is already off, so only the record changes. Ironic sends no event in this
        // case.
        world.bmc = Ok(PowerReading::Off);
        world.power(1, PowerRequest::Off);
        world.advance(Duration::from_secs(5));
        assert_eq!(world.commands, Vec::new());
    };
    let sync_record: Path = |world| {
        world.settings.force = false;
        world.bmc = Ok(PowerReading::Off);
        world.interval();
    };
    let recovery: Path = |world| {
        world.bmc = dead();
        for _ in 0..4 {
            world.interval();
        }
        assert_eq!(world.record().fault, Some(Fault::Power));
        assert_eq!(
            world.take_power_event(),
            None,
            "an unknown state is not told"
        );
        world.bmc = Ok(PowerReading::Off);
        world.advance(Duration::from_secs(301));
    };
    let takeover: Path = |world| {
        world.obeys = false;
        world.power(1, PowerRequest::Off);
        world.rebuild();
        world.bmc = Ok(PowerReading::Off);
        world.advance(Duration::from_secs(30));
    };
    let paths: [(&str, Path, PowerCause); 6] = [
        ("user", user, PowerCause::User),
        ("compute", compute, PowerCause::Compute),
        ("short-circuit", short_circuit, PowerCause::User),
        ("sync record", sync_record, PowerCause::Sync),
        ("recovery", recovery, PowerCause::Recovery),
        ("takeover", takeover, PowerCause::User),
    ];
    for (name, path, cause) in paths {
        let mut world = World::new(|node| node.instance_uuid = Some(INSTANCE));
        assert_eq!(world.record().power_state, Some(on));
        path(&mut world);
        assert_eq!(world.record().power_state, Some(off), "{name}");
        assert_eq!(world.take_power_event(), Some((off, cause)), "{name}");
        world.interval();
        world.interval();
        assert_eq!(world.take_power_event(), None, "{name} spoke twice");
    }
}

#[test]
fn restoring_the_recorded_state_causes_no_event() {
    let mut world = World::new(|node| node.instance_uuid = Some(INSTANCE));
    world.bmc = Ok(PowerReading::Off);
    world.interval();
    world.advance(Duration::from_secs(30));
    assert_eq!(world.commands, vec![ON]);
    assert_eq!(world.take_power_event(), None);
}

#[test]
fn verification_and_adoption_cause_power_events() {
    let request = |world: &mut World, verb| {
        let arguments = baton_model::json::Json::EMPTY;
        world.request(1, NodeRequest::Provision { verb, arguments });
        world.advance(Duration::from_secs(5));
    };
    let mut world = World::new(|node| {
        node.instance_uuid = Some(INSTANCE);
        node.provision_state = ProvisionState::Enroll;
        node.interfaces.boot = "fake".into();
        node.power_state = None;
    });
    request(&mut world, Verb::Manage);
    assert_eq!(world.record().provision_state, ProvisionState::Manageable);
    assert_eq!(
        world.take_power_event(),
        Some((PowerState::On, PowerCause::Verify))
    );
    request(&mut world, Verb::Adopt);
    assert_eq!(world.record().provision_state, ProvisionState::Active);
    assert_eq!(
        world.take_power_event(),
        Some((PowerState::On, PowerCause::Adoption))
    );
}
