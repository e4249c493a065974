//! Work that holds a node's lock: one file for each kind, and one engine for what all kinds have in common.
//!
//! A kind of work is a small value that implements [`WorkKind`]: may it begin, what is done first, what an answer of the machine
//! means, what the end changes, and how a failure reads. The [`engine`] ends the session of a former holder, opens sessions,
//! announces commands, sends them, polls, and watches the time.
//!
//! To add a kind, write its file and name it in [`in_state`], if it is done in a provision state, or else in
//! [`of_intent`].

mod adopt;
mod agent;
mod clean_up;
mod command;
mod connect;
mod contact;
mod engine;
mod inspect;
mod jobs;
mod plan;
mod power;
mod refusal;
mod rescue;
mod steps;
mod tear_down;
mod verify;

pub(super) use agent::WORK_LIMIT;
pub(super) use clean_up::CleanUp;
pub(super) use contact::Contact;
pub use engine::can_be_handed_over;
pub(super) use engine::{Hands, RETRY_AFTER, Turn, Work, WorkEvent};
use refusal::{NotTaken, Remedy};

use super::edit::Refused;
use super::intent::{BmcWrite, IntentKind, Rewiring};
use super::interface::{Context, ReadError};
use super::knobs::Knobs;
use super::power::{Caller, PowerCause, PowerRequest, PowerState};
use super::provision::{ProvisionState, Verb};
use super::queued::Queued;
use super::record::NodeRecord;
use super::relatives::{Parent, Relatives};
use super::steps::Flow;
use crate::command::{NodeChange, by};
use crate::env::Mono;
use crate::hardware::Provided;
use crate::json::Json;
use crate::machine::{Answer, BmcCommand, Call, PowerAction, PowerReading};
use crate::port::node::NodeRequest;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// How long a BMC may be away while work on its machine is under way. One that restarts is back within five minutes, which is also what
/// Ironic gives it after an update of its firmware (`[redfish]firmware_update_wait_unresponsive_bmc`).
const BMC_AWAY_MAX: Duration = Duration::from_secs(600);

/// A kind of work, with what was asked for.
pub(super) trait WorkKind: fmt::Debug + Send + Sync {
    /// Whether the node can do it; if not, with Ironic's words. Asked when a request arrives, and again when it has the
    /// lock.
    fn check(&self, node: &NodeRecord, rules: Rules) -> Result<(), Refused>;

    /// What enters the log together with the lock.
    fn opening(&self, view: NodeView<'_>) -> LockEntry;

    /// What is done first, once no former holder can act on the machine any more. A new holder of the lock begins here too:
    /// see [`NodeView::taken_over`].
    fn begin(&self, view: NodeView<'_>) -> Next;

    /// What the answer to a question of this work means.
    ///
    /// # Errors
    /// The machine is not there yet, and is asked again. Why.
    fn heard(&self, _: NodeView<'_>, _: StepAnswer<'_>) -> Result<Next, Box<str>> {
        Ok(Next::GoOn)
    }

    /// What follows when all steps are done. `told` is the last answer to a question of this work.
    fn end(&self, view: NodeView<'_>, told: Option<Answer>) -> Next;

    /// How long the BMC may be busy or silent before the work fails. Before anything was done to the machine little is lost, and
    /// whoever mistyped an address wants to know.
    fn patience(&self, view: NodeView<'_>) -> Duration {
        view.usual_patience()
    }

    /// Whether the lock protects the machine now, so that a question is asked until its limit whatever the BMC says.
    fn keeps_lock(&self, _: NodeView<'_>) -> bool {
        false
    }

    /// The least pause before a command is sent again that the BMC did not take just now; `None` if it was sent often enough.
    fn pause(&self, _: NodeView<'_>, _: NotTaken<'_>) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    /// What helps when the BMC does not take a command, however often it is sent.
    fn refused(&self, view: NodeView<'_>, refusal: NotTaken<'_>) -> Remedy {
        refusal
            .for_one_boot(view)
            .map_or(Remedy::None, Remedy::Instead)
    }

    /// What follows when the deploy agent has not called in time. `seen` is the last sign of its machine.
    fn silent(&self, _: NodeView<'_>, seen: &str) -> Next {
        Next::Fail(seen.to_owned())
    }

    /// How a failure reads in `last_error`. `reading`: the machine could not be read.
    fn failure(&self, node: &NodeRecord, error: &str, reading: bool) -> String;

    /// What a failure changes besides `last_error`. Not for provision work: `node::early_end` ends that.
    fn failed(&self, _: &NodeRecord) -> Vec<NodeChange> {
        Vec::new()
    }

    /// Why a new holder of the lock cannot go on, where [`ProvisionState::at_takeover`] says that it fails; `None` if it can.
    fn lost(&self, _: &NodeRecord) -> Option<String> {
        Some(String::new())
    }

    /// Whether whoever asked for it waits for its end.
    fn is_awaited(&self) -> bool {
        false
    }

    /// The status of the answer when a command failed with this error.
    fn status(&self, error: &ReadError) -> u16 {
        error.status()
    }
}

/// The work that is done in a provision state; `None` where there is none. `asked` is the verb that leads there, with its
/// arguments, while the node has not moved yet.
fn in_state(state: ProvisionState, asked: Option<(Verb, &Json)>) -> Option<Arc<dyn WorkKind>> {
    Some(match state {
        ProvisionState::Verifying => Arc::new(verify::Verify),
        ProvisionState::Adopting => Arc::new(adopt::Adopt),
        ProvisionState::Inspecting | ProvisionState::InspectWait => Arc::new(inspect::Inspect),
        ProvisionState::Deleting => Arc::new(tear_down::TearDown),
        ProvisionState::Rescuing | ProvisionState::RescueWait => {
            Arc::new(rescue::Rescue::new(asked.map(|(_, arguments)| arguments)))
        }
        ProvisionState::Unrescuing => Arc::new(rescue::Unrescue),
        ProvisionState::Cleaning
        | ProvisionState::CleanWait
        | ProvisionState::Deploying
        | ProvisionState::WaitCallBack
        | ProvisionState::Servicing
        | ProvisionState::ServiceWait => Arc::new(steps::Steps::new(Flow::of(state)?, asked)),
        _ => return None,
    })
}

/// The work for an intent of a node in this provision state.
fn of_intent(kind: &IntentKind, state: ProvisionState) -> Option<Arc<dyn WorkKind>> {
    match kind {
        IntentKind::Power {
            request,
            timeout_s,
            caller,
        } => Some(Arc::new(power::Power::new(*request, *timeout_s, *caller))),
        IntentKind::Command(command) => Some(Arc::new(command::OneCommand(command.clone()))),
        IntentKind::Connect(Rewiring::CleanUp) => Some(Arc::new(CleanUp)),
        IntentKind::Connect(Rewiring::Attach) => Some(Arc::new(connect::Connect { detach: None })),
        IntentKind::Connect(Rewiring::Detach(vif)) => Some(Arc::new(connect::Connect {
            detach: Some(vif.clone()),
        })),
        IntentKind::Provision { .. } => in_state(state, None),
    }
}

/// What the log holds of a request, and its work; `None` if a move of the provision state is all there is to it.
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
        NodeRequest::Connect(why) => IntentKind::Connect(why.clone()),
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
        | NodeRequest::Console(_)
        | NodeRequest::Ask(_)
        | NodeRequest::Heartbeat(_)
        | NodeRequest::Seen(_) => return None,
    };
    let work = of_intent(&kind, node.provision_state)?;
    Some((kind, work))
}

/// The work of a power change that has its turn.
pub(super) fn of_queued(change: &Queued) -> Arc<dyn WorkKind> {
    Arc::new(power::Power::new(
        change.request,
        change.timeout_s,
        change.caller,
    ))
}

/// What the rules for a request depend on besides the node. Whoever does not know it leaves it out: the owner asks again.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules {
    /// The node that this one takes its power from.
    pub parent: Option<Parent>,
    /// How long a `wait` step may be, in seconds.
    pub wait_step_max: Option<u32>,
    /// What the configuration provides.
    pub provided: Provided,
    /// Whether a machine may be inspected with a ramdisk that baton does not have.
    pub allows_unmanaged: bool,
}

/// What enters the log together with the lock.
#[derive(Debug)]
pub(super) struct LockEntry {
    /// How long the work may take.
    pub(super) limit: Duration,
    /// Besides the lock and the move of the provision state.
    pub(super) changes: Vec<NodeChange>,
    /// The first command, where it is known already: then the entry that opens the intent announces it.
    pub(super) first: Option<BmcCommand>,
}

impl LockEntry {
    /// Ironic has no limit for provision work, and a node may hang in it for ever; its own callback timeouts are 30
    /// minutes.
    const PROVISION_LIMIT: Duration = Duration::from_secs(1800);

    /// For work behind a provision verb.
    fn provision(mut changes: Vec<NodeChange>) -> Self {
        changes.push(NodeChange::LastError(None));
        Self {
            limit: Self::PROVISION_LIMIT,
            changes,
            first: None,
        }
    }
}

/// What a kind of work decides on.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeView<'a> {
    pub(super) node: &'a NodeRecord,
    pub(super) context: Context<'a>,
    /// The last reading, if it is as good as one made now.
    pub(super) seen: Option<PowerReading>,
    /// When the deploy agent called last.
    pub(super) called: Option<Mono>,
    /// A former holder of the lock has begun the work, or how far it has come is as uncertain as then.
    pub(super) taken_over: bool,
}

impl<'a> NodeView<'a> {
    /// The last command that was announced for this work, be it by a former holder.
    fn announced(&self) -> Option<&'a BmcWrite> {
        self.node.intent.as_ref()?.write.as_ref()
    }

    /// Whether the last command of this work has switched the machine on, or restarted it.
    fn has_started_machine(&self) -> bool {
        self.announced().and_then(|write| write.command.leads_to()) == Some(PowerReading::On)
    }

    /// See [`WorkKind::patience`].
    fn usual_patience(&self) -> Duration {
        if self.announced().is_some() {
            BMC_AWAY_MAX
        } else {
            self.context.knobs.change_timeout
        }
    }

    /// Records the power state.
    pub(super) fn power(&self, state: Option<PowerState>, cause: PowerCause) -> NodeChange {
        NodeChange::Power {
            state,
            cause,
            notify: self.context.knobs.notify,
        }
    }
}

/// An answer to a question of the work.
#[derive(Clone, Copy, Debug)]
pub(super) struct StepAnswer<'a> {
    answer: &'a Answer,
    /// Since it was asked first.
    waited: Duration,
    /// No other step comes after the question.
    is_last: bool,
}

impl StepAnswer<'_> {
    /// The settled power state that was read.
    fn power(&self) -> Option<PowerState> {
        match self.answer {
            Answer::Power(read) => PowerState::from_reading(read.power),
            _ => None,
        }
    }
}

/// One step of a piece of work.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// Ask the machine, until [`WorkKind::heard`] is satisfied, at most so long.
    Ask {
        call: Call,
        limit: Duration,
        /// Ask again whatever the BMC says: its machine starts.
        patient: bool,
    },
    /// Send a command.
    Send(BmcCommand),
    /// Send a command, and go on if the BMC declines it.
    Try(BmcCommand),
    /// Poll until the machine is in this power state, at most so long.
    Await { state: PowerState, limit: Duration },
    /// Wait until the deploy agent calls, at most so long.
    Expect(Duration),
    /// Read the power state, and take the steps for it before those that are left.
    IfPower { on: Vec<Step>, off: Vec<Step> },
    /// Continue like this.
    Then(Next),
    /// Let time pass.
    Settle(Duration),
    /// Switch other machines, at most so long.
    Relatives {
        whom: Relatives,
        request: PowerRequest,
        limit: Duration,
        /// Tells it from others of the same work.
        number: usize,
    },
}

impl Step {
    /// Longer than any answer takes, queueing included: it only guards against one that never comes.
    const ANSWER_LIMIT: Duration = Duration::from_secs(180);

    const fn ask(call: Call) -> Self {
        Self::Ask {
            call,
            limit: Self::ANSWER_LIMIT,
            patient: false,
        }
    }

    /// Asks the owners of other nodes to switch them.
    fn relatives(whom: Relatives, request: PowerRequest, number: usize, knobs: &Knobs) -> Self {
        Self::Relatives {
            whom,
            request,
            // As long as a request of theirs, and their wait for their locks.
            limit: plan::limit(request, None, knobs) + knobs.lock_wait,
            number,
        }
    }

    const fn power(action: PowerAction) -> Self {
        Self::Send(BmcCommand::Power(action))
    }
}

/// How a piece of work goes on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Next {
    /// With the next step.
    GoOn,
    /// With these steps, in place of those that were left.
    Do(Vec<Step>),
    /// With what the record says, once these changes are in the log.
    Note(Vec<NodeChange>),
    /// It is done; these changes are in the entry that releases the lock.
    Done(Vec<NodeChange>),
    /// It has failed, for this reason.
    Fail(String),
}

/// Refuses what Ironic does not do to a node in maintenance.
fn check_maintenance(node: &NodeRecord, operation: &str) -> Result<(), Refused> {
    if !node.maintenance {
        return Ok(());
    }
    let text = format!(
        "The {operation} operation can't be performed on node {} because it's in maintenance mode.",
        node.id
    );
    Err(Refused::new(400, text))
}

/// What a new owner says of work that it cannot go on with.
pub(super) fn lost(node: &NodeRecord, host: &str, why: &str) -> String {
    format!(
        "The {} state can't be resumed by conductor {host}{why}. Moving to fail state.",
        node.provision_state
    )
}
