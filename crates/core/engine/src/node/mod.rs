//! The node core: makes all decisions about one node. It runs on the node's *owner*, the conductor
//! that manages the node.
//!
//! The core is a synchronous state machine. `step(context, input)` returns *effects*, which are
//! descriptions of I/O. The node's actor performs the effects and feeds the results back. The core
//! is always in one [`Phase`]: it is idle, reads the power state, waits for a Raft commit, or runs
//! *work*. Work is any operation that needs the node's lock. An *intent* is that lock as it is
//! stored in the node record, with a description of the work.
//!
//! Each BMC call and each Raft proposal carries a *ticket*, a number that its response repeats. A
//! response whose ticket is no longer awaited is dropped. State that must survive a crash is
//! proposed to the Raft log, and used only after it has been applied, so a core can be rebuilt from
//! its record at any time.

mod agent;
mod check;
mod clean_up;
mod correct;
mod events;
mod health;
mod identity;
mod lock;
mod login;
mod login_budget;
mod problem;
mod proposed;
mod protections;
mod query;
mod queue;
mod reassignment;
mod record;
mod requests;
mod response;
mod rotation;
mod run_work;
mod schedule;
mod second_opinion;
mod side_reads;
mod stop;
mod suspend;
mod sync;
mod takeover;
mod turn;
mod vendor;
mod waiting;

#[cfg(test)]
mod tests;

pub use check::check_request;
pub use events::EventLimit;

use crate::interface::{CallerId, Context, Effect, Input};
use crate::timeline::NodeTimeline;
use crate::work::{Contact, Work, WorkEvent};
use baton_model::driver::layout::Layout;
use baton_model::env::Mono;
use baton_model::ids::{Ticket, WallMs};
use baton_model::machine::{CallResponse, Health, Sensor};
use baton_model::node::held::HoldReason;
use baton_model::node::power::PowerState;
use baton_model::node::provision::Verb;
use baton_model::node::record::{NodeRecord, REQUESTS_REMEMBERED};
use baton_model::port::node::NodeLive;
use baton_model::timeline::{Entry, EntryKind};
use events::Events;
use login::LoginStatus;
use login_budget::Retries;
use queue::QueuedRequest;
use rotation::Rotation;
use second_opinion::{Failback, Outage};
use side_reads::SideReads;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use stop::UnconfirmedStop;

/// The maximum number of requests that wait for one node's lock; further requests get Ironic's 409
/// at once.
///
/// When many clients iterate over the same machines, their requests pile up at the slowest machine:
/// fifty waiting requests have been observed. Each request waits for at most `node_lock_wait`. A
/// Redfish machine that changes its power state instantly serves a full queue in a third of that
/// time. An IPMI machine accepts a command only every few seconds, so most requests in its full
/// queue time out.
pub const QUEUE_MAX: usize = REQUESTS_REMEMBERED;

/// The delay between a power state read that differs from the record and the second read that
/// confirms the difference. Two equal reads this far apart are trusted even from an unreliable BMC;
/// with a shorter delay both could hit the same glitch.
pub const CONFIRM_AFTER: Duration = Duration::from_millis(500);

/// If a scheduled read has no response after this time, the core assumes that a message between
/// actors was lost. A slow BMC cannot be the cause: the sync pool, which schedules all calls to
/// BMCs, responds to every call within the call's deadline, and that deadline is at most half of
/// this time.
const READ_LOST_AFTER: Duration = Duration::from_secs(120);

/// The current activity of the core.
#[derive(Clone, Debug, Default)]
enum Phase {
    /// Nothing is in progress; the schedule decides what comes next.
    #[default]
    Idle,
    /// Reading the power state, for power sync or to find out whether a power fault is over.
    Reading {
        ticket: Ticket,
        purpose: ReadPurpose,
        sent_at: Mono,
    },
    /// Reading the power state before the lock is taken for `request`. The core waits for the
    /// reading until `deadline` at most.
    InitialRead {
        waiting: Box<QueuedRequest>,
        deadline: Mono,
    },
    /// A read has returned `seen`, which differs from the record. The confirming read is due at
    /// `at`.
    Confirming { seen: PowerState, at: Mono },
    /// Waiting for the result of a proposal.
    Proposing {
        ticket: Ticket,
        then: AfterCommit,
        /// The provision state transitions in the proposal.
        transitions: Vec<Verb>,
    },
    /// Running the work for which the node is locked.
    Working(Box<Work>),
}

impl Phase {
    /// Takes the running work if `applies` holds for it, which leaves the node idle.
    fn take_work_if(&mut self, applies: impl FnOnce(&Work) -> bool) -> Option<Box<Work>> {
        match std::mem::take(self) {
            Self::Working(work) if applies(&work) => Some(work),
            other => {
                *self = other;
                None
            }
        }
    }
}

/// The purpose of a power state read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReadPurpose {
    Sync,
    Confirm(PowerState),
    Recovery,
    /// Power sync must not act on the machine now (`Context::is_only_observed`), so the read can
    /// only confirm the record.
    Observe,
    /// The machine must stay off, and `Sync` does not apply.
    KeepOff,
}

/// The continuation that runs once a proposal has been applied.
#[derive(Clone, Debug)]
enum AfterCommit {
    /// Return to the schedule.
    Idle,
    /// Like `Idle`, but a scheduled read that has become due meanwhile is not skipped.
    KeepSchedule,
    /// Begin the work for which the proposal has taken the lock.
    Start {
        caller: Option<CallerId>,
        /// Whether the caller gets its response when the work ends, instead of when it begins.
        is_awaited: bool,
    },
    /// Respond to the caller. The proposal was all that the request needed.
    Respond { caller: CallerId },
    /// Resume the work for which a previous owner had locked the node.
    Resume,
    /// Continue the work, whose progress is now saved.
    ContinueWork(Box<Work>),
    /// The work has ended, and the proposal releases its lock. The proposal is retried until the
    /// lock is released.
    FinishWork(Box<Work>),
}

/// The core of one node at its owner.
#[derive(Clone, Debug)]
pub struct NodeCore {
    record: Arc<NodeRecord>,
    phase: Phase,
    /// The last power reading, the BMC session, and the progress of revocation (ending the BMC
    /// session of a previous lock holder).
    contact: Contact,
    /// When the next scheduled read is due.
    due: Mono,
    /// Set while a stop stands, and the machine has not been seen off.
    unconfirmed_stop: Option<Box<UnconfirmedStop>>,
    /// A random time that sets the offset of this node's schedule: periodic reads are due at whole
    /// intervals from this time.
    anchor: Mono,
    /// Power-ons wait in one queue per rack. This is the time at which the node's power-on became
    /// first in its queue.
    first_since: Option<Mono>,
    /// Whether the BMC did not respond to the last read of power sync.
    was_unreachable: bool,
    /// Nothing new starts before this time, because a proposal has failed or the queue of the sync
    /// pool was full.
    backoff_until: Mono,
    clean_up: clean_up::Schedule,
    /// When the current or the last lock was requested.
    lock_requested_at: Mono,
    /// When this owner last started a request, or else when the core was created.
    last_request: Mono,
    queue: VecDeque<QueuedRequest>,
    confirmed: Option<(Mono, WallMs)>,
    /// Consecutive failures of power sync since this conductor became the owner.
    failures: u32,
    rtt: Option<Duration>,
    bmc_error: Option<Box<str>>,
    /// Whether `bmc_error` says that the BMC did not respond.
    is_bmc_silent: bool,
    /// When this owner first saw the current `last_error`.
    error_since: Mono,
    /// When this owner last saw a sign of progress. The timeout of a waiting provision state, such
    /// as `clean wait`, counts from this time.
    waiting_since: Mono,
    /// The result of the last BMC login that this core has observed.
    login: LoginStatus,
    /// Which password is used, and the refused logins.
    rotation: Rotation,
    login_retries: Option<Box<Retries>>,
    /// Set while the BMC does not respond to this conductor.
    outage: Option<Box<Outage>>,
    /// Set while the node record lists conductors that could not reach the BMC, and that therefore
    /// should not own the node. Holds the state of the periodic checks of whether those conductors
    /// can reach the BMC again.
    failback: Option<Box<Failback>>,
    side_reads: SideReads,
    /// Set while Redfish events are wanted, from the first successful read on.
    events: Option<Box<Events>>,
    /// The health that came with the last read of the power state.
    health: Option<Health>,
    /// The response to `Call::ReadFaults`, while the node is held.
    faults: Option<Box<[Sensor]>>,
    leak: Option<Box<protections::LeakReport>>,
    /// The result of the last read, if the record may not show it yet.
    identity: Option<Box<baton_model::node::identity::Identity>>,
    /// The BMC's paths, if the record has others. They are not worth a log entry of their own.
    new_layout: Option<Arc<Layout>>,
    /// The most recent actions and observations.
    timeline: NodeTimeline,
}

/// When the first scheduled read of a new core is due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FirstRead {
    /// Within one interval, so that a fleet's reads spread out: the conductor has just started, or
    /// the node has just been created.
    WithinInterval,
    /// At once, for a node that another conductor has owned until now. The time of the previous
    /// owner's last read is unknown, and operators want to know that this conductor reaches the
    /// machine. The sync pool limits the rate of the resulting burst.
    Soon,
}

/// The time over which [`FirstRead::Soon`] spreads the reads. It is short enough to add little to
/// the duration of a takeover, and long enough that ten thousand actors do not call in the same
/// millisecond.
const SOON: Duration = Duration::from_millis(100);

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

impl NodeCore {
    /// Creates the core for a node that this conductor owns from now on. `random` selects the time
    /// of the first read.
    #[must_use]
    pub fn new(
        record: Arc<NodeRecord>,
        context: Context<'_>,
        first: FirstRead,
        random: u64,
    ) -> Self {
        let interval = Self::interval_of(&record, context.settings);
        let random_time =
            |within: Duration| Mono(context.now.0.saturating_add(random % millis(within).max(1)));
        // A node that was restored from a backup cannot be used before its first read.
        let is_urgent = first == FirstRead::Soon || record.is_held_for(HoldReason::Restore);
        Self {
            rotation: Rotation::of(&record, context.now),
            side_reads: SideReads::new(&record, context.now),
            unconfirmed_stop: UnconfirmedStop::of(&record, context.now),
            login_retries: None,
            outage: None,
            failback: None,
            events: None,
            record,
            phase: Phase::Idle,
            contact: Contact::default(),
            due: random_time(if is_urgent {
                interval.min(SOON)
            } else {
                interval
            }),
            anchor: random_time(interval),
            first_since: None,
            was_unreachable: false,
            backoff_until: Mono(0),
            clean_up: clean_up::Schedule::new(context.now),
            lock_requested_at: context.now,
            last_request: context.now,
            queue: VecDeque::new(),
            confirmed: None,
            failures: 0,
            rtt: None,
            bmc_error: None,
            is_bmc_silent: false,
            error_since: context.now,
            waiting_since: context.now,
            login: LoginStatus::default(),
            health: None,
            faults: None,
            leak: None,
            identity: None,
            new_layout: None,
            timeline: NodeTimeline::default(),
        }
    }

    /// Returns the latest record that the core has received.
    #[must_use]
    pub const fn record(&self) -> &Arc<NodeRecord> {
        &self.record
    }

    /// Returns when the BMC last confirmed the recorded power state. The staleness SLO is measured
    /// from this time.
    #[must_use]
    pub fn confirmed_at(&self) -> Option<Mono> {
        self.confirmed.map(|(at, _)| at)
    }

    /// Handles one input.
    pub fn step(&mut self, context: Context<'_>, input: Input) -> Vec<Effect> {
        let mut out = Vec::new();
        match input {
            Input::Wake => {}
            Input::Record(record) => self.on_record(context, record, &mut out),
            Input::Response {
                ticket,
                result,
                rtt,
            } => {
                if let Ok(CallResponse::Task(task)) = &result {
                    let entry = Entry::new(EntryKind::Other, "task of the BMC", &task.message);
                    self.timeline.observe(context.wall, entry);
                }
                self.on_response(context, ticket, result, rtt, &mut out);
            }
            Input::Relatives { ticket, result } => {
                self.wake_work(context, ticket, WorkEvent::Relatives(result), &mut out);
            }
            Input::Probed { ticket, probed } => self.on_probed(context, ticket, probed, &mut out),
            Input::Event { not_before } => self.on_event(context.now, not_before),
            Input::Stream { ticket, state } => self.on_stream(context.now, ticket, state),
            Input::ConsoleRefused(reason) => self.on_console_refused(context, &reason),
            Input::Proposed { ticket, result } => {
                self.on_proposed(context, ticket, result, &mut out)
            }
            Input::Request {
                caller,
                id,
                request,
            } => {
                self.on_request(context, caller, id, request, &mut out);
            }
        }
        self.drop_unwanted_events(context);
        self.retry_login(context, &mut out);
        self.track_queue_position(context);
        self.advance_probes(context, &mut out);
        self.run_schedule(context, &mut out);
        self.watch_boot(context, &mut out);
        self.timeline.add_effects(context.wall, &out);
        self.advance_side_reads(context, &mut out);
        if self.queue.is_empty() {
            // Most nodes are idle, and each would keep 700 bytes after its first request.
            self.queue = VecDeque::new();
        }
        out.push(Effect::WakeAt(self.next_wake(context)));
        out
    }

    /// Returns the state that exists only in the owner's memory, for display to operators.
    #[must_use]
    pub fn live(&self, now: Mono) -> NodeLive {
        NodeLive {
            confirmed_at: self.confirmed.map(|(_, wall)| wall),
            confirmed_age_ms: self.confirmed.map(|(at, _)| millis(now.since(at))),
            next_sync_in_ms: Some(millis(self.due.since(now))),
            waiting_for: self.waiting_for(now),
            queued: u32::try_from(self.queue.len()).unwrap_or(u32::MAX),
            sync_failures: self.failures,
            bmc_error: self.bmc_error.clone(),
            rtt_us: self
                .rtt
                .map(|rtt| u64::try_from(rtt.as_micros()).unwrap_or(u64::MAX)),
            timeline: self.timeline.entries(),
            coverage: self.coverage(),
            event_problem: self.event_problem(),
            events_received: self.events_received(),
            boot_problem: self.boot_problem().map(Into::into),
        }
    }

    /// Returns the entries of the timeline from `since` on, oldest first.
    #[must_use]
    pub fn timeline_since(&self, since: WallMs) -> Vec<(WallMs, Entry)> {
        self.timeline.since(since).cloned().collect()
    }

    fn waiting_for(&self, now: Mono) -> Option<Box<str>> {
        if let Some(task) = self.contact.updates.blocking() {
            return Some(format!("the end of the BMC's task {task}").into());
        }
        let text = match &self.phase {
            Phase::Idle => {
                let rack = self.record.queued.as_ref()?.rack.as_ref()?;
                return Some(format!("its turn among the starts in rack {rack}").into());
            }
            Phase::Reading {
                purpose: ReadPurpose::Recovery,
                ..
            } => "the BMC to respond again (power fault recovery)",
            Phase::Reading { .. } => "the response of the BMC to a periodic power state read",
            Phase::InitialRead { .. } => {
                "the response of the BMC to the first power state read of a request"
            }
            Phase::Confirming { .. } => {
                "a second power state read, because the first one differs from the recorded state"
            }
            Phase::Proposing { .. } => "the commit of a change",
            Phase::Working(work) => {
                return Some(work.waiting_for(now, self.contact.boot.as_deref()));
            }
        };
        Some(text.into())
    }
}
