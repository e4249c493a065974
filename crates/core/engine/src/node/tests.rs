//! The harness for the tests of `NodeCore`: the real Raft state machine (`apply`), a scripted BMC
//! and a simulated clock.

mod asked;
mod basics;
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
mod flash_guard;
mod former_medium;
mod handover;
mod hardware_faults;
mod health;
mod holders;
mod identity;
mod inspection;
mod job_lists;
mod jobs;
mod kexec;
mod live_medium;
mod offers;
mod old_work;
mod passing_faults;
mod patience;
mod possible_stop;
mod power_events;
mod protections;
mod relatives;
mod requests;
mod revocation;
mod rules;
mod second_opinion;
mod shutdown;
mod slowness;
mod stabilization;
mod steps;
mod stop;
mod updates;
mod urgent;

use super::*;
use crate::interface::{CallError, LogEvent, Probed};
use crate::work::early_end;
use baton_model::apply::apply;
use baton_model::command::{
    ActOnNode, Command, ConductorUp, EditNode, EventDone, EventOutcome, NodeChange, OwnerToken,
    Proposal, ProposalId, Refusal, Reply, Session,
};
use baton_model::ids::{ConductorId, Incarnation, LogIndex, NodeId, RequestId, StartCount};
use baton_model::json::Json;
use baton_model::level::LEVEL;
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
const INSTANCE: Uuid = Uuid::from_u128(9);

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
        Self::upgraded(LEVEL, edit, Vec::new())
    }

    /// Returns a cluster at the current feature level whose node was created, and got `changes`,
    /// while the cluster had `level`.
    fn upgraded(level: u32, edit: impl FnOnce(&mut NodeRecord), changes: Vec<NodeChange>) -> Self {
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
            level: LEVEL,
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
        world.commit(Command::RaiseLevel(level));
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
        if !changes.is_empty() {
            let reply = world.commit_changes(changes);
            assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
        }
        world.commit(Command::RaiseLevel(LEVEL));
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
            level: self.state.level(),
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
        self.commit_changes(changes);
        self.deliver_record();
    }

    /// Removes the kind of `last_error`, which is not stored below feature level 4.
    fn forget_error_kind(&mut self) {
        let mut record = self.record().clone();
        assert!(record.last_error_info.take().is_some());
        self.store(Stored::Node(Arc::new(record)));
        self.rebuild();
    }

    fn commit_changes(&mut self, changes: Vec<NodeChange>) -> Reply {
        let epoch = self.record().epoch;
        self.commit(Command::NodeAct(ActOnNode {
            node: NODE,
            token: OwnerToken { session: ME, epoch },
            expect: None,
            changes,
        }))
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
            Call::ReadMedia | Call::ReadHttpBoot => Ok(self.boot_medium(call)),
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
        let stale_write = &self.record().stale_write;
        let enforces_stop = matches!(intent.kind, IntentKind::Power { caller: None, .. })
            && self.context().must_be_off(self.record()).stands();
        let is_early_stop =
            stale_write.is_some() && command == OFF && (self.core.is_urgent() || enforces_stop);
        if !is_early_stop {
            let write = intent.write.as_ref().expect("a write is announced");
            assert_eq!((&write.command, &write.session), (&command, session));
            assert_eq!(*stale_write, None, "a former holder's write is not revoked");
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
                        starts_slowly: self.hardware.starts_slowly,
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
                            let token = OwnerToken { session: ME, epoch };
                            let act = ActOnNode {
                                node: NODE,
                                token,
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
