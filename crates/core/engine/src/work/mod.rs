//! *Work* is any operation that holds a node's lock. This module has one file for each kind of
//! work, and one runner for what all kinds have in common. In the node record, the lock is an
//! *intent*, which also describes the work.
//!
//! A kind of work is a small value that implements [`WorkKind`]. It validates the request, plans
//! the actions, interprets responses, and provides the final changes or the error message. The
//! [`runner`] ends the BMC session of a previous lock holder, opens BMC sessions, sends commands,
//! polls, and enforces deadlines. It *announces* each command before sending it: it commits the
//! command to the Raft log, so that the next lock holder knows what may have been sent.
//!
//! To add a kind, write its file and add it to [`in_state`] if it runs in a provision state, or
//! else to [`of_intent`].

mod adopt;
mod agent;
mod boot_watch;
mod checks;
mod clean_up;
mod command;
mod command_failure;
mod connect;
mod contact;
pub(crate) mod detectors;
mod early_boot;
pub mod early_end;
mod files;
mod flow;
mod inspect;
mod medium;
mod password;
mod plan;
mod power;
mod rescue;
mod runner;
pub(crate) mod safety;
mod shutdown;
pub mod steps;
mod tear_down;
mod updates;
mod verify;

pub(crate) use agent::WORK_LIMIT;
use baton_model::node::error_info::ErrorInfo;
pub(crate) use boot_watch::BootWatch;
pub(crate) use clean_up::CleanUp;
use command_failure::{CommandFailure, Remedy};
pub(crate) use contact::Contact;
pub use runner::can_be_handed_over;
pub(crate) use runner::{RETRY_AFTER, Transition, Work, WorkContext, WorkEvent};

use super::interface::{CallError, Context};
use super::relatives::{Parent, Relatives};
use baton_model::command::{NodeChange, by};
use baton_model::env::Mono;
use baton_model::hardware::Provided;
use baton_model::json::Json;
use baton_model::machine::{BmcCommand, Call, CallResponse, Flow, PowerAction, PowerReading};
use baton_model::node::edit::Refused;
use baton_model::node::intent::{BmcWrite, IntentKind, Rewiring};
use baton_model::node::logins::Stage;
use baton_model::node::power::{Caller, PowerCause, PowerRequest, PowerState};
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::queued::Queued;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;
use baton_model::settings::NodeSettings;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// How long a BMC is allowed to be unreachable during work on its machine. A BMC that restarts is
/// back within five minutes, and this value is twice that. Ironic also allows five minutes after a
/// firmware update (`[redfish]firmware_update_wait_unresponsive_bmc`).
const BMC_OUTAGE_MAX: Duration = Duration::from_secs(600);

/// The decisions that are specific to one kind of work. The implementing type holds the arguments
/// of the request.
pub(super) trait WorkKind: fmt::Debug + Send + Sync {
    /// Checks whether the node can do this work, and returns Ironic's error if not. Called when a
    /// request arrives, and again just before the work takes the lock.
    fn check(&self, node: &NodeRecord, rules: Rules) -> Result<(), Refused>;

    /// Returns the contents of the Raft entry that takes the lock.
    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry;

    /// Plans the next actions from the record. Called only when no previous holder of the lock can
    /// act on the machine any more. A conductor that takes the work over starts here too: see
    /// [`NodeView::taken_over`].
    fn begin(&self, view: NodeView<'_>) -> Next;

    /// Interprets the response to an `Action::Call`.
    ///
    /// # Errors
    /// The reason why the call has to be repeated: the machine has not reached the expected state
    /// yet.
    fn on_response(&self, _: NodeView<'_>, _: ActionResponse<'_>) -> Result<Next, Box<str>> {
        Ok(Next::Continue)
    }

    /// Decides how to continue when all actions are done. `last_response` is the last response to a
    /// call of this work.
    fn end(&self, view: NodeView<'_>, last_response: Option<CallResponse>) -> Next;

    /// Returns the command as the BMC gets it, with the secrets that its announcement leaves out;
    /// `None` if it is not needed any more.
    fn prepare_command(&self, _: NodeView<'_>, command: &BmcCommand) -> Option<BmcCommand> {
        Some(command.clone())
    }

    /// Whether the work fails if it cannot log in to the BMC for an [`Action::TrySend`].
    fn needs_bmc(&self) -> bool {
        true
    }

    /// Returns how long a busy or unreachable BMC is retried before the work fails. By default,
    /// this time is shorter until a command was sent, or the ramdisk booted. A failure at that
    /// point loses little, and a user who has mistyped the BMC's address gets the error soon.
    fn retry_timeout(&self, view: NodeView<'_>) -> Duration {
        view.default_retry_timeout()
    }

    /// Whether a BMC that is known to start its machine slowly gets more time for that.
    fn allows_slow_start(&self) -> bool {
        true
    }

    /// Returns the age of the lock at which all retries end, even in the middle of an attempt.
    fn retry_limit(&self) -> Option<Duration> {
        None
    }

    /// Returns how long a power command waits for an update before the work fails. With `None`, it
    /// outlasts a task that never ends, but not an endless series of tasks.
    fn update_wait_max(&self, _: NodeView<'_>) -> Option<Duration> {
        None
    }

    /// Whether releasing the lock now could harm the machine. If so, a failed call is retried until
    /// the call's time limit, regardless of the error.
    fn keeps_lock(&self, _: NodeView<'_>) -> bool {
        false
    }

    /// Returns the minimum delay before a failed command is sent again; `None` if it must not be
    /// retried any more.
    fn min_retry_delay(&self, _: NodeView<'_>, _: CommandFailure<'_>) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    /// Decides how to continue after a command has failed and is not retried.
    fn on_command_failure(&self, view: NodeView<'_>, failure: CommandFailure<'_>) -> Remedy {
        failure
            .for_one_boot(view)
            .map_or(Remedy::None, Remedy::Instead)
    }

    /// Decides how to continue when the deploy agent has not sent a heartbeat in time.
    /// `cause` says how far the boot has come, and what to check.
    fn on_agent_timeout(&self, view: NodeView<'_>, cause: &str) -> Next {
        agent::on_boot_timeout(view, cause)
    }

    /// Formats an error for `last_error`. `is_read_error` is set if a read of the machine has
    /// failed.
    fn failure_message(&self, node: &NodeRecord, error: &str, is_read_error: bool) -> String;

    /// Describes the text of `failure_message`. Not used for provision work.
    fn failure_info(&self, _: &NodeRecord) -> ErrorInfo {
        ErrorInfo::default()
    }

    /// Returns the changes to store on failure, besides `last_error`. Not used for provision work
    /// (such as a deployment), whose failure is handled by the module `early_end`.
    fn failure_changes(&self, _: &NodeRecord) -> Vec<NodeChange> {
        Vec::new()
    }

    /// Returns the reason why a new lock holder cannot resume the work; `None` if it can. Only
    /// called if [`ProvisionState::at_takeover`] is `Fail`.
    fn resume_error(&self, _: &NodeRecord) -> Option<String> {
        Some(String::new())
    }

    /// Whether the caller gets its response only when the work has ended.
    fn is_awaited(&self) -> bool {
        false
    }

    /// Returns the HTTP status for the caller after a command has failed with this error.
    fn status(&self, error: &CallError) -> u16 {
        error.status()
    }
}

/// Returns the work that runs in a provision state, if any. `requested` is the provision verb that
/// leads to the state, with its arguments; `None` if the node is already in the state.
fn in_state(state: ProvisionState, requested: Option<(Verb, &Json)>) -> Option<Arc<dyn WorkKind>> {
    Some(match state {
        ProvisionState::Verifying => Arc::new(verify::Verify),
        ProvisionState::Adopting => Arc::new(adopt::Adopt),
        ProvisionState::Inspecting | ProvisionState::InspectWait => Arc::new(
            inspect::Inspect::new(requested.map(|(_, arguments)| arguments)),
        ),
        ProvisionState::Deleting => Arc::new(tear_down::TearDown {
            arguments: requested.map(|(_, arguments)| arguments.clone()),
        }),
        ProvisionState::Rescuing | ProvisionState::RescueWait => Arc::new(rescue::Rescue::new(
            requested.map(|(_, arguments)| arguments),
        )),
        ProvisionState::Unrescuing => Arc::new(rescue::Unrescue),
        ProvisionState::Cleaning
        | ProvisionState::CleanWait
        | ProvisionState::Deploying
        | ProvisionState::WaitCallBack
        | ProvisionState::Servicing
        | ProvisionState::ServiceWait => Arc::new(flow::FlowWork::new(Flow::of(state)?, requested)),
        _ => return None,
    })
}

/// Returns the work for an intent of a node in this provision state.
fn of_intent(kind: &IntentKind, node: &NodeRecord) -> Option<Arc<dyn WorkKind>> {
    match kind {
        IntentKind::Power {
            request,
            timeout_s,
            caller,
        } => Some(Arc::new(power::Power::new(*request, *timeout_s, *caller))),
        IntentKind::Command(command) => Some(Arc::new(command::OneCommand(command.clone()))),
        IntentKind::Connect(Rewiring::CleanUp) => Some(Arc::new(CleanUp::of(node))),
        IntentKind::Connect(Rewiring::Attach) => Some(Arc::new(connect::Connect { detach: None })),
        IntentKind::Connect(Rewiring::Detach(vif)) => Some(Arc::new(connect::Connect {
            detach: Some(vif.clone()),
        })),
        IntentKind::Password(work) => Some(Arc::new(password::Password(*work))),
        IntentKind::EarlyBoot(work) => Some(Arc::new(*work)),
        IntentKind::Provision { .. } => in_state(node.provision_state, None),
    }
}

/// Whether the response to this command says that the BMC has taken it, and not only that a
/// conductor will send it.
#[must_use]
pub fn is_awaited(command: &baton_model::machine::BmcCommand) -> bool {
    command::OneCommand(command.clone()).is_awaited()
}

/// Returns the intent kind and the work for a request; `None` if the request needs no lock, for
/// example because it only changes the provision state.
pub(super) fn of_request(
    node: &NodeRecord,
    request: &NodeRequest,
) -> Option<(IntentKind, Arc<dyn WorkKind>)> {
    let kind = match request {
        NodeRequest::Power {
            request,
            timeout_s,
            caller,
        } => IntentKind::Power {
            request: *request,
            timeout_s: *timeout_s,
            caller: Some(*caller),
        },
        NodeRequest::PacedPower((request, timeout_s)) => IntentKind::Power {
            request: *request,
            timeout_s: *timeout_s,
            caller: Some(Caller::Operator),
        },
        NodeRequest::Command(command) => IntentKind::Command(command.clone()),
        NodeRequest::Connect(rewiring) => IntentKind::Connect(rewiring.clone()),
        NodeRequest::Password(work) => IntentKind::Password(*work),
        NodeRequest::EarlyBoot(work) => IntentKind::EarlyBoot(*work),
        NodeRequest::Provision { verb, arguments } => {
            let mut state = node.provision_state.after(*verb)?;
            if *verb == Verb::Unhold {
                state = state.after(Verb::Resume)?;
            }
            let work = in_state(state, Some((*verb, arguments)))?;
            return Some((IntentKind::Provision { verb: *verb }, work));
        }
        NodeRequest::SyncNow
        | NodeRequest::Inspect
        | NodeRequest::Probe(_)
        | NodeRequest::Event(_)
        | NodeRequest::IgnoreUpdate
        | NodeRequest::Guarded(_)
        | NodeRequest::Attributed(_)
        | NodeRequest::Console(_)
        | NodeRequest::Ask(_)
        | NodeRequest::Heartbeat(_)
        | NodeRequest::Observed(_)
        | NodeRequest::Seen(_) => return None,
    };
    let work = of_intent(&kind, node)?;
    Some((kind, work))
}

/// Returns the work for a queued power change.
pub(super) fn of_queued(change: &Queued) -> impl WorkKind {
    power::Power::new(change.request, change.timeout_s, change.caller)
}

/// The inputs of request validation besides the node record. A caller can leave unknown values at
/// their defaults, because the node's conductor validates the request again.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules {
    /// The parent node that supplies this node with power.
    pub parent: Option<Parent>,
    /// The maximum length of a `wait` step, in seconds.
    pub wait_step_max: Option<u32>,
    /// The services and features that the configuration provides.
    pub provided: Provided,
    /// Whether it is allowed to inspect a machine with a ramdisk that baton does not serve.
    pub allows_unmanaged: bool,
}

/// The contents of the Raft entry that takes the lock.
#[derive(Debug)]
pub(super) struct LockEntry {
    /// The time limit of the work.
    pub(super) limit: Duration,
    /// Further changes, besides the lock and the provision state transition.
    pub(super) changes: Vec<NodeChange>,
    /// The first BMC command, if it is already known. The Raft log entry that takes the lock then
    /// also announces this command.
    pub(super) first: Option<BmcCommand>,
}

impl LockEntry {
    /// The default time limit of provision work. Ironic has no such limit, so a node can hang in
    /// that work forever. This value equals Ironic's callback timeouts of 30 minutes.
    const PROVISION_LIMIT: Duration = Duration::from_secs(1800);

    /// Creates the entry for work that a provision verb starts.
    fn provision(mut changes: Vec<NodeChange>) -> Self {
        changes.push(NodeChange::LastError(None));
        Self::new(Self::PROVISION_LIMIT, changes)
    }

    /// An entry that announces no command.
    const fn new(limit: Duration, changes: Vec<NodeChange>) -> Self {
        Self {
            limit,
            changes,
            first: None,
        }
    }
}

/// The read-only inputs for the decisions of a `WorkKind`.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeView<'a> {
    pub(super) node: &'a NodeRecord,
    pub(super) context: Context<'a>,
    /// The last power reading, if it is fresh enough to replace a new read.
    pub(super) reading: Option<PowerReading>,
    /// When the deploy agent sent its last heartbeat.
    pub(super) last_heartbeat: Option<Mono>,
    /// What is known about the running boot of the ramdisk.
    pub(super) boot: Option<&'a BootWatch>,
    /// The stage of a password change, which the record shows only after the next commit.
    pub(super) password_stage: Option<Stage>,
    /// Whether a previous lock holder has begun the work, or its progress is uncertain for another
    /// reason.
    pub(super) taken_over: bool,
}

impl<'a> NodeView<'a> {
    /// Returns the last command that was announced for this work, possibly by a previous holder.
    fn announced(&self) -> Option<&'a BmcWrite> {
        self.node.intent.as_ref()?.write.as_ref()
    }

    /// Whether the last command of this work has switched the machine on, or restarted it.
    fn has_started_machine(&self) -> bool {
        self.announced().and_then(|write| write.command.leads_to()) == Some(PowerReading::On)
    }

    /// Whether provision work has got a machine that earlier work has booted.
    fn continues_boot(&self) -> bool {
        let was_started =
            |ramdisk: Ramdisk| ramdisk.url.is_some() || ramdisk.early_mode().is_some();
        self.node.has_provision_lock()
            && (self.node.unfinished.ramdisk || Ramdisk::of(self.node).is_some_and(was_started))
    }

    /// Returns the default of [`WorkKind::retry_timeout`].
    fn default_retry_timeout(&self) -> Duration {
        if self.announced().is_some() || self.continues_boot() {
            BMC_OUTAGE_MAX
        } else {
            self.context.settings.change_timeout
        }
    }

    /// Returns the change that records the power state.
    pub(super) fn power(&self, state: Option<PowerState>, cause: PowerCause) -> NodeChange {
        self.context.power(state, cause)
    }
}

/// The response to an `Action::Call`, with its context.
#[derive(Clone, Copy, Debug)]
pub(super) struct ActionResponse<'a> {
    response: &'a CallResponse,
    /// The time since the first attempt of the call.
    waited: Duration,
    /// Whether no other action follows the call.
    is_last: bool,
}

impl ActionResponse<'_> {
    /// Returns the power state in the response, unless it is unknown or still changing.
    fn power(&self) -> Option<PowerState> {
        match self.response {
            CallResponse::Power(read) => PowerState::from_reading(read.power),
            _ => None,
        }
    }
}

/// One thing that the runner does for a piece of work, such as sending a command or waiting. A
/// clean, deploy or service step consists of any number of actions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// Repeat a call until [`WorkKind::on_response`] accepts the response, for at most `limit`.
    Call {
        call: Call,
        limit: Duration,
        /// Whether to retry after any error that does not need an operator, for example while the
        /// machine starts.
        retries_errors: bool,
    },
    /// Send a command.
    Send(BmcCommand),
    /// Send a command, and continue even if the BMC declines it.
    TrySend(BmcCommand),
    /// Poll until the machine is in this power state, for at most `limit`.
    AwaitPower { state: PowerState, limit: Duration },
    /// Ask the system of a running machine to shut down, and wait for at most this time. A
    /// power-off must follow.
    ShutDown(Duration),
    /// The wait of `ShutDown`. The work continues after this time, even if the machine still runs.
    AwaitShutdown(Duration),
    /// Wait for the first heartbeat of the deploy agent, until this time after the machine's start.
    AwaitAgent(Duration),
    /// Read the power state, and run the matching branch before the remaining actions.
    IfPower { on: Vec<Action>, off: Vec<Action> },
    /// Continue as if the `WorkKind` had returned this value.
    Then(Next),
    /// Do nothing. A later list of actions starts the machine, so the power-off before this action
    /// begins a reboot.
    StartLater,
    /// Sleep for this time.
    Settle(Duration),
    /// Change the power state of the parent or child nodes, and wait for at most `limit`.
    SwitchRelatives {
        targets: Relatives,
        request: PowerRequest,
        limit: Duration,
        /// Distinguishes the ids of the power requests if the same work has several of these
        /// actions.
        number: usize,
    },
}

impl Action {
    /// The time to wait for the response to a call. No call takes this long, even with its time in
    /// the queue of BMC calls, so the timeout only guards against a lost response.
    const RESPONSE_TIMEOUT: Duration = Duration::from_secs(180);

    const fn call(call: Call) -> Self {
        Self::Call {
            call,
            limit: Self::RESPONSE_TIMEOUT,
            retries_errors: false,
        }
    }

    /// Creates a call that is repeated after errors too, for at most `limit`.
    const fn poll(call: Call, limit: Duration) -> Self {
        Self::Call {
            call,
            limit,
            retries_errors: true,
        }
    }

    /// Creates the action that requests a power change from the conductors of the parent or child
    /// nodes.
    fn relatives(
        targets: Relatives,
        request: PowerRequest,
        number: usize,
        settings: &NodeSettings,
    ) -> Self {
        Self::SwitchRelatives {
            targets,
            request,
            // The time limit of the power change of those nodes, plus the time that they are
            // allowed to wait for their locks.
            limit: plan::limit(request, None, settings) + settings.lock_wait,
            number,
        }
    }

    /// Whether the action starts the machine, or stands for a later start.
    const fn starts(&self) -> bool {
        match self {
            Self::Send(command) => command.is_start(),
            other => matches!(other, Self::StartLater),
        }
    }

    const fn power(action: PowerAction) -> Self {
        Self::Send(BmcCommand::Power(action))
    }
}

/// The decision of a `WorkKind` on how its work continues.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Next {
    /// Continue with the next action.
    Continue,
    /// Replace the remaining actions with these.
    Run(Vec<Action>),
    /// Commit these changes, then call `WorkKind::begin` again with the updated record.
    Save(Vec<NodeChange>),
    /// The work has succeeded. These changes go into the Raft log entry that releases the lock.
    Done(Vec<NodeChange>),
    /// The work has failed for this reason.
    Fail(String),
    /// The work has failed for this reason, and it is not certain that its BMC job has stopped.
    FailInDoubt(String),
}

/// Returns the error message for work that the node's new conductor cannot resume.
pub(super) fn cannot_resume_message(node: &NodeRecord, host: &str, reason: &str) -> String {
    format!(
        "The {} state can't be resumed by conductor {host}{reason}. Moving to fail state.",
        node.provision_state
    )
}
