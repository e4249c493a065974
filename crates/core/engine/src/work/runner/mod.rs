//! The state machine that runs every kind of *work* (an operation that holds a node's lock). It
//! begins with *revocation*, which ends the BMC session of a previous lock holder, and ends with
//! the Raft log entry that releases the lock. In the node record, the lock is called an *intent*.
//!
//! The caller of [`Work::handle`] is the *node core*, the state machine that manages one node. The
//! function takes an event and returns what the node core has to do next ([`Transition`]). A BMC
//! command is sent only after it has been *announced*, that is, committed to the Raft log.

mod call;
mod check;
mod end;
mod former_session;
mod medium;
mod pending;
mod retry;
mod send;
mod shutdown;
mod stall;

use super::checks::{Check, OnFailure};
use super::early_end::Cause;
use super::steps::resume_error;
use super::{
    Action, BootWatch, Contact, Next, NodeView, WorkKind, by, cannot_resume_message, of_intent,
};
use crate::interface::{CallError, CallerId, Context, Effect, LogEvent};
use crate::pool::Priority;
use crate::timeline::NodeTimeline;
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::ids::{IntentId, RequestId, Ticket};
use baton_model::machine::{Call, CallResponse, Flow, PowerReading};
use baton_model::node::intent::IntentKind;
use baton_model::node::logins::Stage;
use baton_model::node::power::PowerState;
use baton_model::node::provision::{Takeover, Verb};
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::port::node::{LAST_ACTIVITY, NodeError, NodeResponse};
use call::Poll;
use former_session::{EarlyStop, Revocation};
use pending::PendingCommand;
use retry::RetryWindow;
use stall::Stall;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The delay before a retry, when the queue of BMC calls was full or a Raft proposal has failed.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Whether the steps of a cleaning, deployment or service must pause because an operator has put
/// the node into maintenance. Maintenance for a power fault does not count: baton sets that
/// automatically, and the work's own calls will show whether the BMC responds again.
fn must_pause(node: &NodeRecord, kind: &IntentKind) -> bool {
    let state = node.provision_state;
    node.maintenance
        && node.fault != Some(Fault::Power)
        && matches!(kind, IntentKind::Provision { .. })
        && Flow::of(state).is_some()
        && (state.is_working() || state.is_waiting())
}

/// How often work looks whether the lease is back. This does not divide the interval of renewals,
/// so that it also finds a lease that lasts for only a part of each interval.
const LEASE_POLL: Duration = Duration::from_millis(170);

/// The most that waits for the cluster add to the time limit of work: ten stalls of 30 s. After a
/// longer outage, nobody expects the machine to reboot any more.
const EXCLUDED_MAX: Duration = Duration::from_secs(300);

/// How often paused work checks whether the maintenance has ended.
const MAINTENANCE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Whether another conductor could continue the node's running work without loss. If so, a
/// conductor that is being drained hands the work over. If not, it finishes the work itself,
/// because a takeover would fail the work or leave its result unknown.
#[must_use]
pub fn can_be_handed_over(node: &NodeRecord) -> bool {
    let Some(intent) = &node.intent else {
        return true;
    };
    let write = intent.write.as_ref();
    let is_certain = write.is_none_or(|write| write.command.is_repeatable() || write.accepted);
    let state = node.provision_state;
    let is_resumed = !matches!(intent.kind, IntentKind::Provision { .. })
        || state.at_takeover() != Takeover::Fail
        || Flow::of(state).is_some_and(|flow| resume_error(node, flow).is_none());
    is_certain && is_resumed
}

/// An input of the `Work` state machine.
#[derive(Debug)]
pub(crate) enum WorkEvent {
    /// This conductor now holds the node's lock: it has taken a new lock, or claimed the lock of a
    /// previous holder.
    Begin,
    /// The timer may have expired.
    Wake,
    /// The result of a call or a command of this work.
    Response(Result<CallResponse, CallError>),
    /// The parent or child nodes have reached the requested power state, or one of them has failed.
    Relatives(Result<(), Box<str>>),
    /// The changes of `Transition::Save` were committed.
    Saved,
    /// A heartbeat of the deploy agent has brought new data, which these changes store.
    AgentHeartbeat(Vec<NodeChange>),
    /// The deploy agent or the network service has called baton, which usually means that it has
    /// finished something. The work should poll now.
    PollNow,
    /// A hard power-off waits for the lock, so the wait for a shutdown ends now.
    PowerOffQueued,
    /// The preparation or the download of the image has advanced.
    ImageProgress,
    /// The work only waits, and has to give up its lock for this reason.
    Interrupted(&'static str),
}

/// The result of handling a `WorkEvent`: the next action of the node core.
#[derive(Debug)]
pub(crate) enum Transition {
    /// Wait for a response or for the timer.
    Wait,
    /// Propose these changes, and send `WorkEvent::Saved` when they are committed.
    Save(Vec<NodeChange>),
    /// Propose these changes, which end the work and release the lock.
    Close(Vec<NodeChange>),
}

/// The current state of a piece of work.
#[derive(Clone, Debug)]
enum WorkState {
    /// Ending the BMC session that a command of a previous holder may still use.
    Revocation(Revocation),
    /// Repeating a call until the `WorkKind` accepts the response.
    Calling {
        call: Call,
        retries_errors: bool,
        poll: Poll,
        reason: Box<str>,
    },
    /// Polling for a power state. `last` is the result of the last poll, unless that has failed.
    AwaitingPower {
        state: PowerState,
        poll: Poll,
        last: Option<PowerReading>,
    },
    /// The next command is sent at `at`, but only after it has been announced for an open BMC
    /// session.
    Sending { at: Mono, pending: PendingCommand },
    /// Making a check before a command. With `time_left`, the work has that time afterwards.
    Checking {
        ticket: Ticket,
        check: Check,
        on_failure: OnFailure,
        time_left: Option<Duration>,
        pending: PendingCommand,
    },
    /// A command is in flight.
    Sent {
        ticket: Ticket,
        pending: PendingCommand,
    },
    /// Saving that the BMC has accepted a command that must not be repeated.
    SavingAcceptance,
    /// Waiting for the power change of the parent or child nodes.
    AwaitingRelatives(Ticket),
    /// Waiting for the first heartbeat of the deploy agent. `usual` is the longest recent boot time
    /// of similar machines.
    AwaitingAgent {
        deadline: Mono,
        usual: Option<Duration>,
    },
    /// Sleeping until this time.
    Settling(Mono),
    /// Waiting for the end of the maintenance, which is checked again at this time. The work then
    /// sends the command, or else plans its next actions.
    Paused(Mono, Option<PendingCommand>),
    /// `changes` have been proposed. After the commit, the next actions are planned from the
    /// updated record. A failed proposal is retried at `at`.
    Saving { at: Mono, changes: Vec<NodeChange> },
    /// The work has failed, and reads the power state one last time. When the read ends, or at
    /// `deadline`, `changes` are proposed to end the work.
    FinalPowerRead {
        ticket: Ticket,
        deadline: Mono,
        changes: Vec<NodeChange>,
    },
    /// The Raft log entry that releases the lock has been proposed. A failed proposal is retried at
    /// `at`.
    Closing { at: Mono, changes: Vec<NodeChange> },
}

/// A running operation that holds the node's lock.
#[derive(Clone, Debug)]
pub(crate) struct Work {
    pub(crate) intent: IntentId,
    kind: Option<Arc<dyn WorkKind>>,
    taken_over: bool,
    actions: VecDeque<Action>,
    state: WorkState,
    deadline: Mono,
    /// What [`Self::exclude_wait`] has added to the deadline.
    excluded: Duration,
    /// When the last event was handled. A proposal of the work has been waiting since then.
    pub(crate) last_event: Mono,
    /// Whether the work has switched the machine off for a reboot, and not seen it on since.
    is_rebooting: bool,
    /// Whether the work has replaced the URL of another conductor at the BMC.
    has_replaced_medium: bool,
    /// Whether the current action is `AwaitShutdown`.
    awaits_shutdown: bool,
    /// Whether the last check of the lease has failed.
    awaits_lease: bool,
    /// When an accepted power-on is sent once more, unless the machine has reacted by then.
    repeat_start_at: Option<Mono>,
    /// When the last command, a power-off, is sent again if the machine must stop and still runs.
    repeat_stop_at: Option<Mono>,
    has_repeated_stop: bool,
    /// Whether the wait for the last start was extended for a slow BMC.
    has_extended_start: bool,
    /// Whether an agent has sent its first heartbeat to this work.
    has_heard_agent: bool,
    stall: Stall,
    /// Set while the current action is retried after a transient error.
    retry: Option<RetryWindow>,
    /// The last response to a call, or to a command that starts a job on the BMC.
    last_response: Option<CallResponse>,
    /// The checks that have failed without stopping the work, for the node's history.
    warnings: Vec<Box<str>>,
    /// The progress of an emergency power-off that has not waited for revocation.
    early_stop: Option<EarlyStop>,
    /// The HTTP status for the caller if the work fails.
    status: u16,
    /// The caller that waits for the end of the work, and then gets `outcome`.
    pub(crate) caller: Option<CallerId>,
    pub(crate) outcome: Result<NodeResponse, NodeError>,
}

/// The parts of the node core that the runner uses while it handles one event.
pub(crate) struct WorkContext<'a> {
    pub(crate) node: &'a NodeRecord,
    pub(crate) context: Context<'a>,
    pub(crate) contact: &'a mut Contact,
    pub(crate) out: &'a mut Vec<Effect>,
    pub(crate) timeline: &'a NodeTimeline,
    pub(crate) password_stage: Option<Stage>,
    /// Whether the work is an emergency power-off, or a hard power-off for which one waits.
    pub(crate) is_urgent: bool,
}

impl WorkContext<'_> {
    /// Returns the read-only inputs for the decisions of a `WorkKind`.
    fn view(&self, taken_over: bool) -> NodeView<'_> {
        NodeView {
            node: self.node,
            context: self.context,
            reading: self.contact.reading(self.context.now),
            last_heartbeat: self.contact.last_heartbeat,
            boot: self.contact.boot.as_deref(),
            password_stage: self.password_stage,
            taken_over,
        }
    }

    const fn now(&self) -> Mono {
        self.context.now
    }

    fn log(&mut self, note: LogEvent) {
        self.out.push(Effect::Log(note));
    }

    fn call(&mut self, call: Call) -> Ticket {
        self.call_within(call, None)
    }

    fn call_within(&mut self, call: Call, limit: Option<Duration>) -> Ticket {
        let priority = if self.is_urgent {
            Priority::Emergency
        } else {
            Priority::User
        };
        self.contact.call_within(call, priority, limit, self.out)
    }
}

impl Work {
    /// Creates the work for `intent`, the node's lock, which this conductor holds. `caller` waits
    /// for the end of the work.
    pub(crate) fn new(intent: IntentId, taken_over: bool, caller: Option<CallerId>) -> Self {
        Self {
            intent,
            kind: None,
            taken_over,
            actions: VecDeque::new(),
            state: WorkState::Settling(Mono(0)),
            deadline: Mono(u64::MAX),
            excluded: Duration::ZERO,
            last_event: Mono(0),
            is_rebooting: false,
            has_replaced_medium: false,
            awaits_shutdown: false,
            awaits_lease: false,
            repeat_start_at: None,
            repeat_stop_at: None,
            has_repeated_stop: false,
            has_extended_start: false,
            has_heard_agent: false,
            stall: Stall::default(),
            retry: None,
            last_response: None,
            warnings: Vec::new(),
            early_stop: None,
            status: 500,
            caller,
            outcome: Ok(NodeResponse::Done),
        }
    }

    /// Handles one event.
    pub(crate) fn handle(&mut self, event: WorkEvent, ctx: &mut WorkContext<'_>) -> Transition {
        let now = ctx.now();
        self.last_event = now;
        self.stall.measure(now);
        let transition = self.dispatch(event, ctx);
        // A wait for the cluster is as much a stall as a pause of the process.
        self.stall.expect_event(match transition {
            Transition::Wait if !self.awaits_lease => self.wake_at(now),
            _ => now,
        });
        transition
    }

    fn dispatch(&mut self, event: WorkEvent, ctx: &mut WorkContext<'_>) -> Transition {
        match event {
            WorkEvent::Begin if ctx.contact.needs_revocation(ctx.node) => {
                self.start_revocation(ctx)
            }
            WorkEvent::Begin => self.start(ctx),
            WorkEvent::Wake => self.wake(ctx),
            WorkEvent::Response(result) => self.on_response(result, ctx),
            WorkEvent::Relatives(Ok(())) => self.advance(ctx),
            WorkEvent::Relatives(Err(reason)) => self.fail(&reason, false, ctx),
            WorkEvent::Saved => self.on_saved(ctx),
            WorkEvent::AgentHeartbeat(mut changes) => {
                self.has_heard_agent = true;
                if ctx.node.provision_state.is_waiting() {
                    changes.push(by(Verb::Resume));
                }
                self.apply_next(Next::Save(changes), ctx)
            }
            WorkEvent::Interrupted(reason) => self.fail(reason, false, ctx),
            WorkEvent::PowerOffQueued => self.cut_shutdown(ctx),
            WorkEvent::ImageProgress => {
                if let WorkState::Calling {
                    call: Call::Provision(_),
                    poll,
                    ..
                } = &mut self.state
                {
                    poll.extend(ctx.now());
                }
                Transition::Wait
            }
            WorkEvent::PollNow => match &self.state {
                WorkState::Calling { poll, .. } if !poll.is_in_flight() => self.make_call(ctx),
                _ => Transition::Wait,
            },
        }
    }

    /// Whether the outcome is decided and only has to be stored.
    pub(crate) const fn is_ending(&self) -> bool {
        matches!(
            self.state,
            WorkState::FinalPowerRead { .. } | WorkState::Closing { .. }
        )
    }

    /// Whether the work has sent a command, and waits for the power state.
    pub(crate) const fn awaits_power(&self) -> bool {
        matches!(self.state, WorkState::AwaitingPower { .. })
    }

    /// Whether the work waits for the end of a maintenance.
    pub(crate) const fn is_paused(&self) -> bool {
        matches!(self.state, WorkState::Paused(..))
    }

    /// Whether another conductor can take the work over right now. That requires that the work only
    /// waits for the BMC, that no command is in flight, and that no caller waits for the outcome.
    pub(crate) const fn can_be_interrupted(&self) -> bool {
        let waits_for_bmc = match &self.state {
            WorkState::Calling { call, .. } => !matches!(call, Call::Provision(_)),
            WorkState::Revocation(_) | WorkState::AwaitingPower { .. } => true,
            WorkState::Sending { .. } | WorkState::Checking { .. } => true,
            WorkState::Paused(_, pending) => pending.is_some(),
            _ => false,
        };
        waits_for_bmc && self.caller.is_none()
    }

    /// Whether the work accepts the first heartbeat of a deploy agent now. It does not while it
    /// restarts the machine, because such a heartbeat would come from an old agent that is about to
    /// be stopped.
    pub(crate) fn accepts_agent(&self, node: &NodeRecord) -> bool {
        match self.state {
            WorkState::Revocation(_)
            | WorkState::FinalPowerRead { .. }
            | WorkState::Closing { .. } => false,
            WorkState::AwaitingPower { .. } => self.actions.is_empty(),
            _ => node.provision_state.is_waiting(),
        }
    }

    /// Whether the work waits for the response with this ticket.
    pub(crate) fn awaits(&self, ticket: Ticket) -> bool {
        match &self.state {
            WorkState::Revocation(
                Revocation::InFlight { ticket: asked, .. }
                | Revocation::Reading { ticket: asked, .. },
            )
            | WorkState::Checking { ticket: asked, .. }
            | WorkState::Sent { ticket: asked, .. }
            | WorkState::FinalPowerRead { ticket: asked, .. }
            | WorkState::AwaitingRelatives(asked) => *asked == ticket,
            WorkState::Calling { poll, .. } | WorkState::AwaitingPower { poll, .. } => {
                poll.awaits(ticket)
            }
            WorkState::Revocation(_)
            | WorkState::Sending { .. }
            | WorkState::SavingAcceptance
            | WorkState::AwaitingAgent { .. }
            | WorkState::Settling(_)
            | WorkState::Paused(..)
            | WorkState::Saving { .. }
            | WorkState::Closing { .. } => false,
        }
    }

    /// Whether this conductor's lease (its time-limited right to manage nodes) is valid. Logs the
    /// first check of a series that fails.
    fn check_lease(&mut self, ctx: &mut WorkContext<'_>) -> bool {
        let has_lease = ctx.now() < ctx.context.lease_until;
        if !has_lease && !self.awaits_lease {
            ctx.log(LogEvent::LeaseLost);
        }
        self.awaits_lease = !has_lease;
        has_lease
    }

    /// Extends the time limit of the work by a wait for the cluster. That limit is for the machine.
    pub(crate) fn exclude_wait(&mut self, wait: Duration) {
        let wait = wait.min(EXCLUDED_MAX.saturating_sub(self.excluded));
        (self.deadline, self.excluded) = (self.deadline + wait, self.excluded + wait);
    }

    /// Schedules the retry of a failed proposal.
    pub(crate) fn try_again_at(&mut self, later: Mono) {
        self.exclude_wait(RETRY_AFTER);
        match &mut self.state {
            WorkState::Sending { at, .. }
            | WorkState::Saving { at, .. }
            | WorkState::Closing { at, .. } => *at = later,
            // Do not retry. This Raft log entry only records that the BMC has accepted the command.
            // Without the entry, a conductor that takes over later is merely less certain whether
            // the command was executed.
            WorkState::SavingAcceptance => self.state = WorkState::Settling(later),
            _ => {}
        }
    }

    /// Returns the response for the waiting caller, if any. It is sent after the Raft log entry
    /// that releases the lock has been committed.
    pub(crate) fn response_effect(&self) -> Option<Effect> {
        let response = self.outcome.clone();
        self.caller
            .map(|caller| Effect::Respond { caller, response })
    }

    /// Describes what the work is waiting for, for operators.
    pub(crate) fn waiting_for(&self, now: Mono, boot: Option<&BootWatch>) -> Box<str> {
        let description = self.describe_state(boot);
        match &self.retry {
            Some(retry) => format!("{description}{}", retry.describe(now)).into(),
            None => description,
        }
    }

    fn describe_state(&self, boot: Option<&BootWatch>) -> Box<str> {
        let text = match &self.state {
            WorkState::Sending { .. } | WorkState::Revocation(_) if self.awaits_lease => {
                "the leader to renew the session of this conductor"
            }
            WorkState::Revocation(Revocation::InFlight { .. } | Revocation::Retry { .. }) => {
                "the BMC to close the session of the former conductor"
            }
            WorkState::Revocation(_) => "the timeout of a command of the former conductor",
            WorkState::Calling { reason, .. } if !reason.is_empty() => return reason.clone(),
            WorkState::Calling {
                call: Call::Provision(call),
                ..
            } => return format!("`{}` to finish", call.operation()).into(),
            WorkState::Calling { call, .. } => {
                return format!("the response of the BMC to `{}`", call.operation()).into();
            }
            WorkState::Checking { check, .. } if *check != Check::Job => match check {
                Check::Medium => "the BMC to show its boot medium",
                Check::MediumFiles => "the files of the live system",
                Check::Updates => "the BMC to list its tasks",
                Check::Leaks | Check::Faults => "the BMC to show its sensors",
                _ => "the response of the BMC to a power state read",
            },
            WorkState::Sending { pending, .. }
            | WorkState::Checking { pending, .. }
            | WorkState::Sent { pending, .. } => {
                return format!("the BMC to accept `{}`", pending.command).into();
            }
            WorkState::FinalPowerRead { .. } => {
                "the response of the BMC to a last power state read"
            }
            WorkState::SavingAcceptance => "the commit of the BMC's response to a command",
            WorkState::AwaitingPower { .. } if self.awaits_shutdown => "the system to shut down",
            WorkState::AwaitingPower { state, .. } => {
                return format!("the machine to be in state `{state}`").into();
            }
            WorkState::AwaitingRelatives(_) => "its parent node or child nodes to be switched",
            WorkState::AwaitingAgent { usual, .. } => {
                if let Some(problem) = boot.and_then(BootWatch::problem) {
                    return format!("the deploy agent, but {problem}").into();
                }
                let progress = boot.map(|boot| format!("; {}", boot.progress()));
                let progress = progress.unwrap_or_default();
                let usual = usual.map(|usual| usual.as_secs());
                let usual = usual.map(|usual| format!("; such machines took up to {usual} s"));
                let usual = usual.unwrap_or_default();
                return format!(
                    "the machine to boot the ramdisk, and its deploy agent to send a heartbeat{progress}{usual}"
                )
                .into();
            }
            WorkState::Settling(_) => "the machine to settle",
            WorkState::Paused(..) => "the end of the maintenance",
            WorkState::Saving { .. } => "the commit of the next step",
            WorkState::Closing { .. } => "the commit of the outcome",
        };
        text.into()
    }

    // --- Time ------------------------------------------------------------------------------------

    /// Returns when the timer must fire next.
    pub(crate) fn wake_at(&self, now: Mono) -> Mono {
        let at = match &self.state {
            WorkState::Revocation(revocation) => revocation.wake_at(),
            WorkState::Calling { poll, .. } | WorkState::AwaitingPower { poll, .. } => {
                poll.wake_at()
            }
            WorkState::Sending { at, .. }
            | WorkState::AwaitingAgent { deadline: at, .. }
            | WorkState::Settling(at)
            | WorkState::Paused(at, _)
            | WorkState::Saving { at, .. } => *at,
            // The work has already failed, so its overall deadline no longer applies.
            WorkState::FinalPowerRead { deadline, .. } => return (*deadline).max(now),
            // The work has ended, so its overall deadline no longer applies.
            WorkState::Closing { at, .. } => return (*at).max(now),
            WorkState::Checking { .. }
            | WorkState::Sent { .. }
            | WorkState::SavingAcceptance
            | WorkState::AwaitingRelatives(_) => self.deadline,
        };
        at.min(self.fails_at())
            .min(self.next_stall_probe(now))
            .max(now)
    }

    fn wake(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        let now = ctx.now();
        if let WorkState::Closing { at, changes } = &self.state {
            return if *at <= now {
                Transition::Close(changes.clone())
            } else {
                Transition::Wait
            };
        }
        if let WorkState::FinalPowerRead {
            deadline, changes, ..
        } = &self.state
        {
            return if *deadline <= now {
                let changes = changes.clone();
                self.close_after_final_read(None, changes, ctx)
            } else {
                Transition::Wait
            };
        }
        if now >= self.fails_at() {
            let error = match &self.retry {
                _ if self.awaits_lease => format!(
                    "the operation exceeded its deadline, waiting for {}",
                    self.describe_state(None)
                ),
                Some(retry) => retry.error.to_string(),
                None => "the operation exceeded its deadline".to_owned(),
            };
            return self.fail(&error, false, ctx);
        }
        if let Some(refused) = self.refused_restart(ctx) {
            return self.refuse(&refused, ctx);
        }
        if let WorkState::AwaitingAgent { deadline, .. } = &mut self.state
            && let Some(boot) = &mut ctx.contact.boot
        {
            *deadline = *deadline + boot.take_loading_time();
        }
        match &self.state {
            WorkState::Checking {
                pending,
                time_left: Some(time_left),
                ..
            } if ctx.is_urgent => {
                self.deadline = now + *time_left;
                self.send_now(PendingCommand::new(pending.command.clone(), false), ctx)
            }
            WorkState::Sending { pending, .. }
                if ctx.is_urgent && pending.checks.waits_since.is_some() =>
            {
                self.send_now(PendingCommand::new(pending.command.clone(), false), ctx)
            }
            // It has sent no command yet, and the emergency power-off does not wait for children.
            WorkState::AwaitingRelatives(_) if ctx.is_urgent && !ctx.node.has_emergency_lock() => {
                self.fail("an emergency power-off has replaced it", false, ctx)
            }
            WorkState::Revocation(revocation) => self.advance_revocation(*revocation, ctx),
            WorkState::AwaitingPower { state, poll, last } if poll.is_expired(now) => {
                self.on_power_timeout(*state, *last, ctx)
            }
            // The last poll has found the machine running, so the BMC may have dropped the command.
            WorkState::AwaitingPower {
                state: PowerState::Off,
                poll,
                last: Some(_),
            } if self.is_stop_overdue(ctx) => {
                self.repeat_stop_at = None;
                self.has_repeated_stop = true;
                self.repeat(send::STOP, PowerState::Off, poll.time_left(now), ctx)
            }
            WorkState::Calling {
                call, poll, reason, ..
            } if poll.is_expired(now) => {
                let error = if reason.is_empty() {
                    let (operation, limit) = (call.operation(), poll.limit().as_secs());
                    format!("`{operation}` was not finished within its limit of {limit} s")
                } else {
                    let minutes = poll.limit().as_secs() / 60;
                    format!("{reason} (after {minutes} minutes)")
                };
                self.fail(&error, false, ctx)
            }
            WorkState::Calling { poll, .. } | WorkState::AwaitingPower { poll, .. }
                if poll.is_due(now) =>
            {
                self.make_call(ctx)
            }
            WorkState::Sending { at, .. } if *at <= now => self.send(ctx),
            WorkState::AwaitingAgent { deadline, .. } if *deadline <= now => {
                let boot = ctx.contact.boot.get_or_insert_default();
                boot.set_overdue();
                let mut cause = boot.problem().unwrap_or_default();
                let last_activity = ctx.timeline.last(ctx.context.wall);
                if !last_activity.starts_with(&cause) {
                    cause = format!("{cause}{LAST_ACTIVITY}{last_activity}");
                }
                let next = self.kind.clone().map_or(Next::Continue, |kind| {
                    kind.on_agent_timeout(ctx.view(self.taken_over), &cause)
                });
                self.apply_next(next, ctx)
            }
            WorkState::Settling(at) if *at <= now => self.advance(ctx),
            WorkState::Paused(at, pending) if *at <= now => match pending.clone() {
                Some(pending) => self.send_now(pending, ctx),
                None => self.start(ctx),
            },
            WorkState::Saving { at, changes } if *at <= now => Transition::Save(changes.clone()),
            _ => Transition::Wait,
        }
    }

    // --- Actions ---------------------------------------------------------------------------------

    /// Plans the next actions from the record. Called after revocation, and each time the work has
    /// saved its progress.
    fn start(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        let Some(intent) = &ctx.node.intent else {
            return Transition::Wait;
        };
        if self.kind.is_none() {
            self.deadline = ctx.now() + Duration::from_secs(u64::from(intent.limit_s));
        }
        let Some(kind) = of_intent(&intent.kind, ctx.node) else {
            return self.close(Vec::new(), ctx);
        };
        self.kind = Some(kind.clone());
        if self.taken_over
            && matches!(intent.kind, IntentKind::Provision { .. })
            && ctx.node.provision_state.at_takeover() == Takeover::Fail
            && let Some(reason) = kind.resume_error(ctx.node)
        {
            let error = cannot_resume_message(ctx.node, ctx.context.host, &reason);
            return self.fail_with_message(Cause::Takeover, &error, ctx);
        }
        if must_pause(ctx.node, &intent.kind) {
            return self.pause(ctx);
        }
        // The previous holder has judged the reboot, or the machine still runs.
        self.is_rebooting |= self.taken_over && intent.has_begun_reboot();
        let next = kind.begin(ctx.view(self.taken_over));
        self.apply_next(next, ctx)
    }

    /// Pauses the work during maintenance, or fails it if pausing is disabled.
    fn pause(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        if !ctx.context.settings.pauses {
            return self.fail("the node was set to maintenance", false, ctx);
        }
        // Clearing `kind` makes `start` set a new deadline after the pause.
        (self.kind, self.is_rebooting) = (None, false);
        self.deadline = Mono(u64::MAX);
        self.state = WorkState::Paused(ctx.now() + MAINTENANCE_CHECK_INTERVAL, None);
        Transition::Wait
    }

    fn apply_next(&mut self, next: Next, ctx: &mut WorkContext<'_>) -> Transition {
        match next {
            Next::Continue => self.advance(ctx),
            Next::Run(actions) => {
                self.actions = actions.into();
                self.advance(ctx)
            }
            Next::Save(changes) => {
                self.state = WorkState::Saving {
                    at: Mono(u64::MAX),
                    changes: changes.clone(),
                };
                Transition::Save(changes)
            }
            Next::Done(_) if self.resume_revocation(ctx) => Transition::Wait,
            Next::Done(changes) => self.close(changes, ctx),
            Next::FailInDoubt(error) => self.fail_with_cause(Cause::Timeout, &error, false, ctx),
            Next::Fail(error) => self.fail_with_cause(Cause::Failure, &error, false, ctx),
        }
    }

    /// Starts the next action, or calls `WorkKind::end` if none is left.
    fn advance(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        let now = ctx.now();
        (self.retry, self.awaits_shutdown) = (None, self.requests_shutdown());
        match self.actions.pop_front() {
            Some(Action::Send(command)) => {
                return self.send_now(PendingCommand::new(command, false), ctx);
            }
            Some(Action::TrySend(command)) => {
                return self.send_now(PendingCommand::new(command, true), ctx);
            }
            Some(Action::Call {
                call,
                limit,
                retries_errors,
            }) => {
                self.state = WorkState::Calling {
                    call,
                    retries_errors,
                    poll: Poll::new(now, Duration::ZERO, limit),
                    reason: Box::default(),
                };
                return self.start_call(ctx);
            }
            Some(branch @ (Action::IfPower { .. } | Action::ShutDown(_))) => {
                // Read the power state first. The action stays in the queue, and the response
                // selects what takes its place.
                self.actions.push_front(branch);
                self.actions.push_front(Action::call(Call::ReadPower));
                return self.advance(ctx);
            }
            Some(Action::Then(next)) => return self.apply_next(next, ctx),
            Some(Action::StartLater) => return self.advance(ctx),
            Some(Action::Settle(span)) if span.is_zero() => return self.advance(ctx),
            Some(Action::AwaitAgent(span)) => {
                self.state = WorkState::AwaitingAgent {
                    deadline: ctx.contact.started_at.unwrap_or(now) + span,
                    usual: ctx.context.usual_boot,
                };
            }
            Some(Action::Settle(span)) => self.state = WorkState::Settling(now + span),
            Some(Action::AwaitPower { state, limit }) => self.await_power(state, limit, now),
            Some(Action::AwaitShutdown(limit)) => self.await_power(PowerState::Off, limit, now),
            Some(Action::SwitchRelatives {
                targets,
                request,
                limit,
                number,
            }) => {
                let ticket = ctx.contact.ticket();
                self.state = WorkState::AwaitingRelatives(ticket);
                // A conductor that resumes this work derives the same request id, so the parent or
                // child nodes do not execute the power request twice.
                let id = format!("req-{}-{}-{number}", ctx.node.id, self.intent).into();
                ctx.out.push(Effect::SwitchRelatives {
                    ticket,
                    targets,
                    id: RequestId(id),
                    request,
                    limit,
                });
            }
            None => {
                let Some(kind) = self.kind.clone() else {
                    return self.close(Vec::new(), ctx);
                };
                let next = kind.end(ctx.view(self.taken_over), self.last_response.take());
                return self.apply_next(next, ctx);
            }
        }
        Transition::Wait
    }

    // --- Proposals -------------------------------------------------------------------------------

    /// Continues after the proposed changes were committed.
    fn on_saved(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        match self.state {
            WorkState::Sending { .. } => self.send(ctx),
            WorkState::SavingAcceptance => self.advance(ctx),
            WorkState::Saving { .. } => {
                // The record now reflects this conductor's own progress, not that of a previous
                // holder.
                self.taken_over = false;
                self.start(ctx)
            }
            _ => Transition::Wait,
        }
    }
}
