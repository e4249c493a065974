//! The node core: makes all decisions about one node, on the conductor that owns it.
//!
//! The core is a synchronous state machine: `step(context, input)` returns effects, and the actor
//! performs them and feeds the results back. The core is always in one [`Phase`]: it is idle, reads
//! the power state, waits for a commit, or runs work. Each call and proposal carries a ticket, and
//! a response whose ticket is no longer awaited is dropped. State that must survive is proposed,
//! and used only after it has been applied, so a core can be rebuilt from its record at any time.

mod agent;
mod ask;
mod bios_registry;
mod check;
mod clean_up;
mod correct;
mod health;
mod lock;
mod login;
mod proposed;
mod requests;
mod rotation;
mod second_opinion;
mod suspend;
mod sync;
mod takeover;
mod turn;
mod vendor;
mod waiting;

#[cfg(test)]
mod tests;

pub use super::interface::{Asker, Context, Effect, Input, Note, Probed, Prober, ReadError};
pub use super::knobs::{BootTries, Knobs, Limits, RandomDelay, Safeguards, WaitLimits};
pub use super::work::{Rules, can_be_handed_over};
pub use check::check_request;

use super::boot;
use super::held::HoldReason;
use super::intent::IntentKind;
use super::power::PowerState;
use super::provision::{ProvisionState, Verb};
use super::record::{NodeRecord, REQUESTS_REMEMBERED};
use super::timeline::NodeTimeline;
use super::work::{Contact, Hands, RETRY_AFTER, Turn, Work, WorkEvent};
use crate::command::NodeChange;
use crate::env::Mono;
use crate::ids::{Revision, Ticket, WallMs};
use crate::machine::{Answer, BmcCommand, BootState, Findings, Health};
use crate::pool::Priority;
use crate::port::node::{NodeError, NodeLive};
use ask::OpenQuestion;
use bios_registry::RegistryRead;
use health::Sensing;
use login::Login;
use requests::Waiting;
use rotation::Rotation;
use second_opinion::{Outage, Return};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use vendor::Maker;
use waiting::is_sign_of_life;

/// The maximum number of requests that wait for one node's lock; further ones get Ironic's 409 at
/// once. Clients that iterate over the same machines pile up at the slowest one: fifty have been
/// observed. A Redfish machine that switches instantly serves a full queue in a third of
/// `node_lock_wait`. At an IPMI machine, which accepts a command only every few seconds, most
/// requests time out.
pub const QUEUE_MAX: usize = REQUESTS_REMEMBERED;

/// The delay between a read that differs from the record and the read that confirms it. Two equal
/// reads this far apart are trusted even from an unreliable BMC; with a shorter delay both could
/// hit the same glitch.
pub const CONFIRM_AFTER: Duration = Duration::from_millis(500);

/// The fallback wake-up interval while the core only waits for an input.
const IDLE: Duration = Duration::from_secs(600);

/// After this time, the response to a scheduled read is considered lost between actors. The sync
/// pool responds to every job within its deadline, which is at most half as long.
const READ_LOST_AFTER: Duration = Duration::from_secs(120);

/// The current activity of the core.
#[derive(Clone, Debug, Default)]
enum Phase {
    /// Nothing is in progress; the schedule decides what comes next.
    #[default]
    Idle,
    /// Reading for power sync or recovery.
    Reading {
        ticket: Ticket,
        why: Why,
        asked: Mono,
    },
    /// Reading the power state before the lock is taken for this request, at most until `deadline`.
    Looking { waiting: Waiting, until: Mono },
    /// A read has returned `seen`, which differs from the record. The confirming read is due at
    /// `at`.
    Confirming { seen: PowerState, at: Mono },
    /// Waiting for the result of a proposal.
    Proposing {
        ticket: Ticket,
        then: Then,
        /// The provision state transitions in the proposal.
        moves: Vec<Verb>,
    },
    /// Running the work of the open intent.
    Working(Box<Work>),
}

/// The purpose of a power state read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Why {
    Sync,
    Confirm(PowerState),
    Recovery,
    /// Power sync must not act on the machine now (`Context::is_only_observed`), so the read can
    /// only confirm the record.
    Observe,
}

/// The continuation that runs once a proposal has been applied.
#[derive(Clone, Debug)]
enum Then {
    /// Return to the schedule.
    Rest,
    /// Begin the work of the intent that was just opened.
    Start {
        asker: Option<Asker>,
        /// Whether the caller gets its response when the work ends, instead of when it begins.
        is_awaited: bool,
    },
    /// Respond to the caller. The proposal was all that the request needed.
    Answer { asker: Asker },
    /// Resume the work of the intent that a previous owner left open.
    Resume,
    /// Continue the work, whose progress is now saved.
    Work(Box<Work>),
    /// The work has ended, and the proposal closes its intent. The proposal is retried until the
    /// intent is closed.
    Close(Box<Work>),
}

/// The core of one node at its owner.
#[derive(Clone, Debug)]
pub struct NodeCore {
    record: Arc<NodeRecord>,
    phase: Phase,
    /// The last power reading, the BMC session and the fencing state.
    contact: Contact,
    /// When the next scheduled read is due.
    due: Mono,
    /// A random time that sets the phase of the schedule: periodic reads are due at whole intervals
    /// from it.
    anchor: Mono,
    /// Since when the node's queued power-on is first in the queue of its rack.
    first_since: Option<Mono>,
    /// Whether the BMC did not respond to the last read of power sync.
    was_unreachable: bool,
    /// Nothing new starts before this time, because a proposal has failed or the queue of the sync
    /// pool was full.
    hold_until: Mono,
    clean_up: clean_up::Schedule,
    /// When the current or the last lock was requested.
    lock_wanted: Mono,
    /// When this owner last started a request, or else when the core was created.
    last_request: Mono,
    queue: VecDeque<Waiting>,
    confirmed: Option<(Mono, WallMs)>,
    /// Consecutive failures of power sync since this conductor became the owner.
    failures: u32,
    rtt: Option<Duration>,
    bmc_error: Option<Box<str>>,
    /// When this owner first saw the current `last_error`.
    error_since: Mono,
    /// When this owner last saw a sign of progress, from which the timeout of a waiting state
    /// counts.
    waiting_since: Mono,
    /// The result of the last BMC login that this core has observed.
    login: Login,
    /// Which password is used, and the refused logins.
    rotation: Rotation,
    /// Set while the BMC does not respond to this conductor.
    outage: Option<Box<Outage>>,
    /// Set while probes check whether an avoided conductor can reach the BMC again.
    returning: Option<Box<Return>>,
    /// The state of the lookup of `properties.vendor`.
    maker: Maker,
    /// Read-only calls in flight, with their callers.
    inquiries: Vec<OpenQuestion>,
    /// Firmware data that was read from the BMC and is not stored yet.
    found: Option<Box<Findings>>,
    /// The pending action for the registry of BIOS settings.
    registry: Option<RegistryRead>,
    /// The boot state that was read from the BMC and is not stored yet.
    boots: Option<BootState>,
    /// The health that came with the last read of the power state.
    health: Option<Health>,
    /// The sensor state, if the sensors are read periodically or were viewed recently.
    sensing: Option<Box<Sensing>>,
    /// The most recent actions and observations.
    timeline: NodeTimeline,
}

/// When the first scheduled read of a new core is due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FirstRead {
    /// Within one interval, so that a fleet's reads spread out: the conductor has just started, or
    /// the node has just been created.
    WithinInterval,
    /// At once: another conductor has owned the node until now, the time of its last read is
    /// unknown, and operators want to know that this conductor reaches the machine. The sync pool
    /// limits the rate of the resulting burst.
    Soon,
}

/// The time over which [`FirstRead::Soon`] spreads the reads. It is much less than a takeover may
/// take, and long enough that ten thousand actors do not call in the same millisecond.
const SOON: Duration = Duration::from_millis(100);

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

impl NodeCore {
    /// Creates the core for a node that this conductor owns from now on. `random` selects the time
    /// of the first read.
    #[must_use]
    pub fn new(record: Arc<NodeRecord>, context: Context<'_>, first: FirstRead, draw: u64) -> Self {
        let interval = Self::interval_of(&record, context.knobs);
        let drawn =
            |within: Duration| Mono(context.now.0.saturating_add(draw % millis(within).max(1)));
        // A node from a backup cannot be used before its first read.
        let is_urgent = first == FirstRead::Soon || record.is_held_for(HoldReason::Restore);
        let maker = Maker::of(&record, context.now);
        Self {
            rotation: Rotation::of(&record, context.now),
            outage: None,
            returning: None,
            record,
            phase: Phase::Idle,
            contact: Contact::default(),
            due: drawn(if is_urgent {
                interval.min(SOON)
            } else {
                interval
            }),
            anchor: drawn(interval),
            first_since: None,
            was_unreachable: false,
            hold_until: Mono(0),
            clean_up: clean_up::Schedule::new(context.now),
            lock_wanted: context.now,
            last_request: context.now,
            queue: VecDeque::new(),
            confirmed: None,
            failures: 0,
            rtt: None,
            bmc_error: None,
            error_since: context.now,
            waiting_since: context.now,
            login: Login::default(),
            maker,
            inquiries: Vec::new(),
            found: None,
            registry: None,
            boots: None,
            health: None,
            sensing: None,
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
            Input::Answer {
                ticket,
                result,
                rtt,
            } => {
                if let Ok(Answer::Task(task)) = &result {
                    let what = format!("task of the BMC: {}", task.words);
                    self.timeline.see(context.wall, what.into());
                }
                self.on_answer(context, ticket, result, rtt, &mut out);
            }
            Input::Relatives { ticket, result } => {
                self.wake_work(context, ticket, WorkEvent::Relatives(result), &mut out);
            }
            Input::Probed { ticket, probed } => self.on_probed(context, ticket, probed, &mut out),
            Input::Proposed { ticket, result } => {
                self.on_proposed(context, ticket, result, &mut out)
            }
            Input::Request { asker, id, request } => {
                self.on_request(context, asker, id, request, &mut out);
            }
        }
        self.note_turn(context);
        self.follow_route(context, &mut out);
        self.look(context, &mut out);
        self.timeline.note(context.wall, &out);
        let sensors_due = self.sense(context, &mut out);
        let wake = self.next_wake(context);
        let others = sensors_due.into_iter().chain(self.route_due(context));
        out.push(Effect::WakeAt(others.fold(wake, Mono::min)));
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
        }
    }

    fn waiting_for(&self, now: Mono) -> Option<Box<str>> {
        match &self.phase {
            Phase::Idle => {
                let rack = self.record.queued.as_ref()?.rack.as_ref()?;
                Some(format!("its turn among the starts in rack {rack}").into())
            }
            Phase::Reading {
                why: Why::Recovery, ..
            } => Some("the BMC to respond again (power fault recovery)".into()),
            Phase::Reading { .. } => {
                Some("the response of the BMC to a periodic power state read".into())
            }
            Phase::Looking { .. } => {
                Some("the response of the BMC to the first power state read of a request".into())
            }
            Phase::Confirming { .. } => Some(
                "a second power state read, because the first one differs from the \
                recorded state"
                    .into(),
            ),
            Phase::Proposing { .. } => Some("the commit of a change".into()),
            Phase::Working(work) => Some(work.waiting_for(now)),
        }
    }

    // --- Shared by the parts of the
    // core ----------------------------------------------------------

    /// Dispatches the response of a call to the part of the core that waits for its ticket.
    fn on_answer(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        result: Result<Answer, ReadError>,
        rtt: Duration,
        out: &mut Vec<Effect>,
    ) {
        let is_confirmation = self.note_reach(context, ticket, &result, rtt);
        let result = self.note_password(context, ticket, result, out);
        let Some(result) = result.filter(|_| !is_confirmation) else {
            return;
        };
        if let Some(sensing) = self.sensing_for(ticket) {
            sensing.hear(context, result, out);
            return;
        }
        if self.is_inquired(ticket) {
            self.on_told(context, ticket, result, out);
            return;
        }
        if self.maker.is_asked(ticket) {
            self.on_identified(context, result.ok(), out);
            return;
        }
        // A detached read was made before an intent was opened, or was a scheduled read that
        // yielded to a request. Its response still provides the power state and the BMC session.
        let is_left = self.contact.ends(ticket);
        let why = match &self.phase {
            Phase::Reading {
                ticket: asked, why, ..
            } if *asked == ticket => Some(*why),
            _ => None,
        };
        let is_work = matches!(&self.phase, Phase::Working(work) if work.awaits(ticket));
        if !is_left && why.is_none() && !is_work {
            out.push(Effect::Note(Note::LateAnswer { ticket }));
            return;
        }
        self.note_answer(context, &result, rtt);
        if let Some(why) = why {
            self.on_read(context, why, result, out);
        } else if is_work {
            if let Ok(Answer::Power(read)) = &result
                && PowerState::from_reading(read.power).is_some()
            {
                self.confirmed = Some((context.now, context.wall));
            }
            self.wake_work(context, ticket, WorkEvent::Answer(result), out);
        } else if let Phase::Looking { until, .. } = &mut self.phase {
            *until = context.now;
        }
    }

    fn note_answer(
        &mut self,
        context: Context<'_>,
        result: &Result<Answer, ReadError>,
        rtt: Duration,
    ) {
        self.note_login(result);
        match result {
            Ok(Answer::Power(read)) => {
                self.rtt = Some(rtt);
                self.contact.note(context.now, read);
                self.note_health(read.health);
                self.bmc_error = None;
            }
            Ok(_) | Err(ReadError::Agent(_)) => {}
            Err(error) => self.bmc_error = Some(error.to_string().into()),
        }
    }

    // ---
    // Work -------------------------------------------------------------------------------------

    /// Begins the work of the record's open intent, which this conductor holds.
    fn begin_work(
        &mut self,
        context: Context<'_>,
        taken_over: bool,
        asker: Option<Asker>,
        out: &mut Vec<Effect>,
    ) {
        let Some(intent) = &self.record.intent else {
            self.hold(context);
            return;
        };
        let work = Work::new(intent.id, taken_over, asker);
        self.go_on(context, Box::new(work), WorkEvent::Begin, out);
    }

    /// Passes `event` to the running work if that waits for `ticket`; otherwise logs a late
    /// response.
    fn wake_work(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        event: WorkEvent,
        out: &mut Vec<Effect>,
    ) {
        match std::mem::take(&mut self.phase) {
            Phase::Working(work) if work.awaits(ticket) => self.go_on(context, work, event, out),
            other => {
                self.phase = other;
                out.push(Effect::Note(Note::LateAnswer { ticket }));
            }
        }
    }

    fn go_on(
        &mut self,
        context: Context<'_>,
        mut work: Box<Work>,
        event: WorkEvent,
        out: &mut Vec<Effect>,
    ) {
        // The lock may be broken between the commit of a proposal and its reply.
        if self.record.intent.as_ref().map(|intent| intent.id) != Some(work.intent) {
            self.drop_work(&work, out);
            return;
        }
        let mut hands = Hands {
            node: &self.record,
            context,
            contact: &mut self.contact,
            out,
            timeline: &self.timeline,
        };
        match work.go(event, &mut hands) {
            Turn::Wait => self.phase = Phase::Working(work),
            Turn::Note(changes) => self.propose(None, changes, Then::Work(work), out),
            Turn::Close(changes) => self.propose(None, changes, Then::Close(work), out),
        }
    }

    // ---
    // Proposals --------------------------------------------------------------------------------

    fn propose(
        &mut self,
        expect: Option<Revision>,
        mut changes: Vec<NodeChange>,
        then: Then,
        out: &mut Vec<Effect>,
    ) {
        changes.extend(self.login_news());
        changes.extend(self.logins_change());
        self.note_bios_settings(&changes);
        let mut moves = Vec::new();
        for change in &changes {
            if let NodeChange::Provision { verb, .. } = change {
                moves.push(*verb);
            }
        }
        let ticket = self.contact.ticket();
        out.push(Effect::Propose {
            ticket,
            epoch: self.record.epoch,
            expect,
            changes,
        });
        self.phase = Phase::Proposing {
            ticket,
            then,
            moves,
        };
    }

    fn rest(&mut self, until: Mono) {
        self.phase = Phase::Idle;
        self.due = until;
    }

    fn interval_of(record: &NodeRecord, knobs: &Knobs) -> Duration {
        /// Check the node once an hour even if nothing is scheduled, to recover from a missed
        /// change of the options or the record.
        const IDLE: Duration = Duration::from_secs(3600);
        let wanted = if sync::needs_recovery(record) {
            knobs.recovery_interval
        } else {
            knobs.sync_interval
        };
        wanted.unwrap_or(IDLE)
    }

    /// Returns the next time in the node's own phase, at most one interval from now. So the reads
    /// stay spread over the interval even after an event that affects many nodes at once, such as a
    /// takeover or a bulk action.
    fn next_due(&self, context: Context<'_>) -> Mono {
        let interval = millis(Self::interval_of(&self.record, context.knobs)).max(1);
        let past = (context.now.0 % interval + interval - self.anchor.0 % interval) % interval;
        Mono(context.now.0.saturating_add(interval - past))
    }

    // ---
    // Record -----------------------------------------------------------------------------------

    fn on_record(&mut self, context: Context<'_>, record: Arc<NodeRecord>, out: &mut Vec<Effect>) {
        if record.revision <= self.record.revision {
            return;
        }
        let old = std::mem::replace(&mut self.record, record);
        if old.last_error != self.record.last_error {
            self.error_since = context.now;
        }
        if is_sign_of_life(&old, &self.record) {
            self.waiting_since = context.now;
        }
        if old.maintenance && !self.record.maintenance {
            self.failures = 0;
        }
        if old.epoch != self.record.epoch {
            self.restart_clean_up(context.now, &old);
        }
        if old.properties != self.record.properties {
            self.maker = Maker::of(&self.record, context.now);
        }
        self.note_moves(old.provision_state, out);
        self.note_power(&old, out);
        self.note_for_sensors(&old);
        let is_verified = old.provision_state == ProvisionState::Verifying
            && self.record.provision_state == ProvisionState::Manageable;
        // A read that was sent before the command, and is still in flight, must not overwrite the
        // new value.
        let has_set_boot = self.record.intent.is_none()
            && old.intent.as_ref().is_some_and(|intent| {
                matches!(
                    intent.kind,
                    IntentKind::Command(BmcCommand::SetBootMode(_) | BmcCommand::SetSecureBoot(_))
                )
            });
        if has_set_boot {
            self.outdate_boots();
        }
        // A deployment has changed the firmware's settings.
        let is_set_up = old.provision_state != ProvisionState::Active
            && self.record.provision_state == ProvisionState::Active
            && (boot::wants_secure_boot(&self.record) || boot::mode_to_set(&self.record).is_some());
        if is_verified || is_set_up {
            self.learn(out);
        }
        self.note_lock(context, &old, out);
        if old.login_reason != self.record.login_reason {
            self.login = Login::default();
        }
        let reconfigured = old.driver_info != self.record.driver_info
            || old.interfaces.power != self.record.interfaces.power;
        self.note_credentials(context.now, reconfigured);
        if reconfigured || old.detour != self.record.detour {
            self.restart_route();
        }
        if reconfigured {
            // A rotated password or a corrected address is tried at once, not after an interval.
            out.push(Effect::ForgetBmc);
            self.contact.forget();
            self.bmc_error = None;
            self.outdate_inquiries();
            self.sensing = None;
        }
        // A refused login was cleared after a repair, so check at once whether the login works now.
        let may_log_in = old.login_refused.is_some() && self.record.login_refused.is_none();
        let is_free = matches!(
            self.phase,
            Phase::Idle | Phase::Reading { .. } | Phase::Confirming { .. }
        );
        if let (Phase::Reading { ticket, .. }, Some(_)) = (&self.phase, &self.record.queued) {
            // A read must not hold up the queue of the rack.
            self.contact.leave(*ticket);
        }
        if is_free && (reconfigured || may_log_in || self.record.queued.is_some()) {
            self.rest(context.now);
        }
        let schedule_changed = sync::needs_recovery(&old) != sync::needs_recovery(&self.record)
            || old.maintenance != self.record.maintenance;
        if schedule_changed && matches!(self.phase, Phase::Idle) {
            let soonest = self.next_due(context);
            self.due = if self.record.maintenance {
                soonest
            } else {
                self.due.min(soonest)
            };
        }
        let held = self.record.intent.as_ref().map(|intent| intent.id);
        match std::mem::take(&mut self.phase) {
            Phase::Working(work) if held != Some(work.intent) || self.record.epoch != old.epoch => {
                self.drop_work(&work, out);
            }
            other => self.phase = other,
        }
    }

    /// Abandons work whose lock was broken or taken over. Responses that are still in flight for it
    /// will be dropped as late.
    fn drop_work(&mut self, work: &Work, out: &mut Vec<Effect>) {
        if let Some(asker) = work.asker {
            let error = NodeError::Unavailable {
                reason: "the lock was taken away before the work had ended".into(),
                retry_after_s: 1,
            };
            let answer = Err(error);
            out.push(Effect::Answer { asker, answer });
        }
        self.phase = Phase::Idle;
        // The power state may be unknown now.
        self.due = Mono(0);
    }

    // --- The
    // schedule -----------------------------------------------------------------------------

    /// Handles the timers of the current phase. If the core is idle, starts the next activity:
    /// first unfinished work, then queued requests, then the schedule.
    fn look(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        self.expire_waiting(context, out);
        if !context.is_owner {
            self.dismiss_waiting(out);
        }
        match &self.phase {
            Phase::Idle => {}
            Phase::Confirming { seen, at } if *at <= context.now => {
                let why = Why::Confirm(*seen);
                let is_free = self.record.intent.is_none() && self.queue.is_empty();
                if is_free && self.is_read_for(context, why) {
                    self.read(context, why, Priority::Sync, out);
                    return;
                }
                self.phase = Phase::Idle;
            }
            Phase::Confirming { .. } if !self.queue.is_empty() => self.phase = Phase::Idle,
            Phase::Looking { until, .. } if *until <= context.now => {
                self.end_of_look(context, out);
                return;
            }
            Phase::Reading { asked, .. } if context.now.since(*asked) >= READ_LOST_AFTER => {
                self.phase = Phase::Idle;
            }
            Phase::Looking { .. }
            | Phase::Confirming { .. }
            | Phase::Reading { .. }
            | Phase::Proposing { .. } => return,
            Phase::Working(_) => {
                let repairs =
                    context.is_owner && self.repair_due().is_some_and(|at| at <= context.now);
                if (repairs || self.is_lock_wanted(context)) && self.suspend(context, out) {
                    return;
                }
                if let Phase::Working(work) = std::mem::take(&mut self.phase) {
                    self.go_on(context, work, WorkEvent::Wake, out);
                }
                return;
            }
        }
        if self.is_held(context.now) {
            return;
        }
        if self.record.intent.is_some() {
            if !context.other_holds {
                self.take_over(context, out);
            }
            return;
        }
        if !context.is_owner {
            return;
        }
        if self.left_over(context, out)
            || self.serve_waiting(context, out)
            || self.take_turn(context, out)
            || self.clean_up(context, out)
            || self.end_of_patience(context, out)
            || self.resume(context, out)
            || self.record_login(out)
            || self.record_learnt(out)
            || self.follow_registry(context, out)
        {
            return;
        }
        self.check_password(context, out);
        if self.due <= context.now {
            self.scheduled_read(context, out);
        }
    }

    /// Returns when the actor's only timer should fire next.
    fn next_wake(&self, context: Context<'_>) -> Mono {
        let phase = match &self.phase {
            Phase::Idle if self.is_held(context.now) => self.hold_until,
            // Either the actor stops soon, or this conductor owns the node again. Poll for that: a
            // conductor learns of its new session shortly after the cluster does, and no change of
            // the record wakes the core then.
            Phase::Idle if !context.is_owner => context.now + RETRY_AFTER,
            Phase::Idle if self.record.intent.is_some() => context.now + IDLE,
            Phase::Idle if self.record.queued.is_some() => {
                self.turn_due(context).unwrap_or(context.now + RETRY_AFTER)
            }
            Phase::Idle => {
                let patience = self.patience_ends(context.knobs).map(|(at, _)| at);
                patience
                    .into_iter()
                    .chain(self.clean_up_due(context))
                    .chain(self.password_check_due())
                    .fold(self.due, Mono::min)
            }
            Phase::Confirming { at, .. } | Phase::Looking { until: at, .. } => *at,
            // The response wakes the core; the timer only guards against a lost response.
            Phase::Reading { .. } | Phase::Proposing { .. } => context.now + IDLE,
            Phase::Working(work) => {
                let repair = self.repair_due().filter(|at| *at > context.now);
                repair
                    .into_iter()
                    .fold(work.wake_at(context.now), Mono::min)
            }
        };
        self.queue
            .iter()
            .map(|waiting| waiting.until)
            .fold(phase, Mono::min)
    }
}
