//! The node actor: one for each node that this conductor manages. The actor makes no decisions. It
//! carries out those of the node core (`NodeCore`), a state machine without I/O that decides what
//! happens next with the node.
//!
//! All state of the actor is in the replicated node record, or can be restored with a few BMC
//! reads. So a panic at any point is safe: the conductor actor rebuilds the node actor.

mod console;
pub(crate) mod effects;
mod events;
mod messages;
mod preload;
mod relatives;

pub use messages::{HandleRequest, Poke, Retire};

use crate::console::Console;
use crate::shared::Shared;
use crate::sync_pool::BmcReport;
use crate::twins::{Comparison, twin_in};
use actix::{
    Actor, ActorContext, ActorFutureExt as _, AsyncContext as _, Context, Handler, ResponseFuture,
    SpawnHandle, WrapFuture as _,
};
use baton_engine::freshness::Watch;
use baton_engine::interface;
use baton_engine::interface::{CallError, CallerId, Input};
use baton_engine::node::{FirstRead, NodeCore};
use baton_engine::pool::{Failure, Report};
use baton_engine::relatives::{Parent, dependents};
use baton_model::driver::{BmcTarget, DriverInfoError};
use baton_model::endpoint::{BmcKey, Endpoint, MachineKey};
use baton_model::env::Mono;
use baton_model::ids::NodeId;
use baton_model::inspection::report;
use baton_model::machine::CallResponse;
use baton_model::node::flash_guard::relative_flashes;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, Object};
use baton_model::port::node::{NodeError, NodeRequest, NodeResponse};
use baton_model::settings::NodeSettings;
use events::StreamTask;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Mailbox capacity of a node actor. The running operation, such as a power action, waits for at
/// most one `BmcReport` at a time. The other messages are requests and `Poke`s, which are refused
/// or retried if the mailbox is full.
pub const MAILBOX: usize = 64;

/// Owns one node: its lock, its state and its timer.
pub struct NodeActor {
    id: NodeId,
    shared: Arc<Shared>,
    core: NodeCore,
    timer: Option<(Mono, SpawnHandle)>,
    /// The BMC according to `driver_info`, resolved on first use.
    resolved_bmc: Option<Result<ResolvedBmc, DriverInfoError>>,
    bmc: Option<BmcKey>,
    callers: BTreeMap<CallerId, oneshot::Sender<Result<NodeResponse, NodeError>>>,
    next_caller: CallerId,
    console: Option<Box<Console>>,
    stream: Option<Box<StreamTask>>,
    preload: Option<Box<preload::Preload>>,
    /// The last comparison with a node whose machine has the same UUID.
    comparison: Option<Box<Comparison>>,
    /// The freshness of the node's power state (how it is monitored, and when it was last
    /// confirmed), as last published to `Shared`.
    published_freshness: Option<(Watch, Option<Mono>)>,
}

/// The BMC of a node. `endpoint` identifies the BMC in the sync pool (the scheduler of BMC calls).
/// `machine` is used to detect two nodes that name the same machine.
#[derive(Clone)]
struct ResolvedBmc {
    target: BmcTarget,
    endpoint: Endpoint,
    machine: Option<MachineKey>,
    /// Whether `target` uses the password that `driver_info` had before the latest password change.
    is_previous: bool,
}

impl NodeActor {
    /// Creates the actor for a node that this conductor has started to own.
    #[must_use]
    pub fn new(shared: Arc<Shared>, record: Arc<NodeRecord>, first: FirstRead) -> Self {
        let settings = shared.settings();
        let context = context(&shared, &settings, &[], &record, None);
        let random = shared.env.entropy.next_u64();
        let (id, mut core) = (record.id, NodeCore::new(record, context, first, random));
        if shared
            .state
            .read()
            .objects()
            .get(Kind::Bios, id.0)
            .is_none()
        {
            core.on_missing_bios();
        }
        Self {
            published_freshness: None,
            console: None,
            stream: None,
            preload: None,
            comparison: None,
            id,
            core,
            timer: None,
            resolved_bmc: None,
            bmc: None,
            callers: BTreeMap::new(),
            next_caller: 0,
            shared,
        }
    }

    /// Passes one input to the core and carries out the resulting effects.
    fn handle_input(&mut self, input: Input, ctx: &mut Context<Self>) {
        let settings = self.shared.settings();
        // Build the core's context from the record that the core will use for its decision: the
        // record in the input if there is one, otherwise the record that the core already has.
        let record = match &input {
            Input::Record(record) => record.clone(),
            _ => self.core.record().clone(),
        };
        let written = work_inputs(&self.shared, &settings, &record);
        let Some(input) = self.preload(input, &record, &written, ctx) else {
            return;
        };
        let context = context(&self.shared, &settings, &written, &record, Some(&input));
        let (readings, former) = (self.core.sensor_snapshot(), self.core.record().clone());
        let coverage = self.core.coverage();
        let problem = self.core.problem();
        let effects = self.core.step(context, input);
        if problem != self.core.problem() {
            let mut problems = self.shared.problems();
            let known = problems.remove(&self.id);
            let since = known.map_or(context.wall, |(since, _)| since);
            problems.extend(self.core.problem().map(|new| (self.id, (since, new))));
        }
        // A new record can have another rack.
        let (latest, current) = (self.core.sensor_snapshot(), self.core.record());
        if readings != latest || latest.is_some() && !Arc::ptr_eq(&former, current) {
            let entry = latest.map(|readings| (readings, current.rack()));
            self.shared.sensors().set(self.id, entry);
        }
        let (watch, confirmed) = self.core.freshness(context);
        for effect in effects {
            self.carry_out(effect, ctx);
        }
        self.update_console(ctx);
        self.update_stream(ctx);
        if self.published_freshness != Some((watch, confirmed)) {
            self.published_freshness = Some((watch, confirmed));
            let now = self.shared.env.clock.now();
            self.shared
                .freshness()
                .update(now, self.id, watch, confirmed);
        }
        if coverage != self.core.coverage() {
            let mut freshness = self.shared.freshness();
            freshness.set_coverage(self.id, self.core.coverage());
        }
    }

    /// Passes the current node record to the core if the record has changed. This is called before
    /// the core gets the result of a Raft proposal, so that the core already sees the changes that
    /// the proposal made.
    fn refresh(&mut self, ctx: &mut Context<Self>) {
        let record = self.shared.state.read().node(self.id).cloned();
        if let Some(record) = record.filter(|record| record.revision > self.core.record().revision)
        {
            self.handle_input(Input::Record(record), ctx);
        }
    }
}

impl Drop for NodeActor {
    fn drop(&mut self) {
        self.shared.freshness().remove(self.id);
        self.shared.sensors().set(self.id, None);
        self.shared.problems().remove(&self.id);
    }
}

/// Returns the stored objects that the node's running operation reads: for an inspection, the
/// rules, ports, inventory and report; for cleaning and service, the firmware versions, and the
/// runbook with a port.
fn work_inputs(shared: &Shared, settings: &NodeSettings, record: &NodeRecord) -> Vec<Arc<Object>> {
    match record.provision_state {
        ProvisionState::Inspecting | ProvisionState::InspectWait => {
            let state = shared.state.read();
            report::inputs(state.objects(), record)
        }
        ProvisionState::Cleaning | ProvisionState::Servicing => {
            let state = shared.state.read();
            let runbooks = settings.cleaning_runbooks.as_ref();
            let runbook = runbooks.and_then(|all| all.find(state.objects(), record));
            let firmware = state.objects().get(Kind::Firmware, record.id.0);
            let port = baton_model::nic::each_port(&state, record.id)
                .next()
                .map(|(_, port)| port);
            let stored = firmware
                .into_iter()
                .chain(port.filter(|_| runbook.is_some()));
            stored.cloned().chain(runbook).collect()
        }
        _ => Vec::new(),
    }
}

fn context<'a>(
    shared: &'a Shared,
    settings: &'a NodeSettings,
    written: &'a [Arc<Object>],
    record: &NodeRecord,
    input: Option<&Input>,
) -> interface::Context<'a> {
    let session = shared.lease.session();
    let state = shared.state.read();
    let is_owner = state.owner(record) == Some(session.conductor) && state.is_live(session);
    let other_holds = record
        .intent
        .as_ref()
        .map(|intent| intent.holder_session())
        .is_some_and(|holder| holder != session && state.is_live(holder));
    let has_children = dependents(&state, record.id).next().is_some();
    let usual_boot = record
        .provision_state
        .is_waiting()
        .then(|| shared.boot_times().usual(record))
        .flatten();
    interface::Context {
        usual_boot,
        is_owner,
        is_locked_by_other: other_holds,
        has_children,
        relative_flashes: relative_flashes(&state, record),
        identity: input.and_then(|input| input.identity(&state, record)),
        possible_stop: state.possible_stop(record),
        parent: Parent::of(&state, record),
        turn: state.queue_status(record),
        now: shared.env.clock.now(),
        wall: shared.env.clock.wall(),
        lease_until: shared.lease.until(),
        objects: written,
        level: state.level(),
        settings,
        host: &shared.host,
        randomness: std::array::from_fn(|_| shared.env.entropy.next_u64()),
        event_randomness: std::array::from_fn(|_| shared.env.entropy.next_u64()),
    }
}

impl Actor for NodeActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(MAILBOX);
        self.report_refused_login();
        self.handle_input(Input::Wake, ctx);
    }
}

// --- Poke ----------------------------------------------------------------------------------------

impl Handler<Poke> for NodeActor {
    type Result = ();

    fn handle(&mut self, _: Poke, ctx: &mut Self::Context) {
        self.refresh(ctx);
        // Wake the core even if the record is unchanged: the node may have been assigned to another
        // conductor, or the conductor that holds its lock may have died.
        self.handle_input(Input::Wake, ctx);
    }
}

// --- Retire --------------------------------------------------------------------------------------

impl Handler<Retire> for NodeActor {
    type Result = ();

    fn handle(&mut self, _: Retire, ctx: &mut Self::Context) {
        for (_, caller) in std::mem::take(&mut self.callers) {
            // The proposal for its request can still be committed.
            let error = NodeError::Unknown("the node is moving to another conductor".into());
            // The caller may have stopped waiting; the response is then discarded.
            drop(caller.send(Err(error)));
        }
        self.stream = None;
        self.forget_bmc();
        ctx.stop();
    }
}

// --- HandleRequest -------------------------------------------------------------------------------

impl Handler<HandleRequest> for NodeActor {
    type Result = ResponseFuture<Result<NodeResponse, NodeError>>;

    fn handle(&mut self, message: HandleRequest, ctx: &mut Self::Context) -> Self::Result {
        if let NodeRequest::Console(request) = message.request {
            return self.handle_console_request(message.id, request, ctx);
        }
        if let NodeRequest::Event(token) = message.request {
            return Box::pin(std::future::ready(self.handle_pushed_event(token, ctx)));
        }
        let (sender, receiver) = oneshot::channel();
        let caller = self.next_caller;
        self.next_caller = self.next_caller.wrapping_add(1);
        self.callers.insert(caller, sender);
        self.refresh(ctx);
        self.handle_input(
            Input::Request {
                caller,
                id: message.id,
                request: message.request,
            },
            ctx,
        );
        Box::pin(async move {
            let gone = NodeError::Unknown(
                "the request was interrupted by an internal error; see the log of the conductor"
                    .into(),
            );
            receiver.await.unwrap_or(Err(gone))
        })
    }
}

// --- BmcReport -----------------------------------------------------------------------------------

impl Handler<BmcReport> for NodeActor {
    type Result = ();

    fn handle(&mut self, BmcReport(report): BmcReport, ctx: &mut Self::Context) {
        let node = self.core.record();
        let twin = match &report.outcome {
            Ok(CallResponse::Power(read)) => twin_in(&self.shared.state.read(), node, read),
            _ => None,
        };
        let Some(twin) = twin else {
            return self.pass_on(report, false, ctx);
        };
        let now = self.shared.env.clock.now();
        if let Some(last) = (self.comparison.as_ref()).filter(|last| last.holds(node, &twin, now)) {
            return self.pass_on(report, last.differ, ctx);
        }
        let (shared, node) = (Arc::clone(&self.shared), Arc::clone(node));
        let compared = async move { Comparison::of(&shared, &node, &twin).await };
        ctx.spawn(compared.into_actor(self).map(|comparison, actor, ctx| {
            let differ = comparison.differ;
            actor.comparison = Some(Box::new(comparison));
            actor.pass_on(report, differ, ctx);
        }));
    }
}

impl NodeActor {
    fn pass_on(&mut self, mut report: Report, differs_from_twin: bool, ctx: &mut Context<Self>) {
        if let Ok(CallResponse::Power(read)) = &mut report.outcome {
            read.differs_from_twin = differs_from_twin;
        }
        let input = Input::Response {
            ticket: report.ticket,
            result: report.outcome.map_err(call_error),
            rtt: report.rtt.unwrap_or(Duration::ZERO),
        };
        self.handle_input(input, ctx);
    }
}

/// Converts the failure of a job in the sync pool (the scheduler of BMC calls) into an error for
/// the core. The BMC is blamed for a job that has not started only if its last error is the reason.
fn call_error(failure: Failure) -> CallError {
    let message = failure.to_string().into();
    match failure {
        Failure::Bmc(error) => CallError::Bmc(error),
        Failure::NotStarted(reason) => match reason.last_error().cloned() {
            Some(last) => CallError::Blocked { last, message },
            None => CallError::Postponed(message),
        },
        Failure::Lost { .. } => CallError::Lost(message),
    }
}
