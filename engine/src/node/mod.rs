//! The node core: makes all decisions about one node, on the conductor that owns it.
//!
//! The core is a synchronous state machine: `step(context, input)` returns effects, and the actor
//! performs them and feeds the results back. The core is always in one [`Phase`]: it is idle, reads
//! the power state, waits for a commit, or runs work. Each call and proposal carries a ticket, and
//! a response whose ticket is no longer awaited is dropped. State that must survive is proposed,
//! and used only after it has been applied, so a core can be rebuilt from its record at any time.

mod agent;
mod bios_registry;
mod check;
mod clean_up;
mod correct;
mod health;
mod lock;
mod login;
mod proposed;
mod query;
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

use super::interface::{CallError, CallerId, Context, Effect, Input, LogEvent};
use baton_model::settings::NodeSettings;
pub use check::check_request;

use super::timeline::NodeTimeline;
use super::work::{Contact, RETRY_AFTER, Transition, Work, WorkContext, WorkEvent};
use crate::pool::Priority;
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::ids::{Revision, Ticket, WallMs};
use baton_model::machine::{BmcCommand, BootState, CallResponse, Findings, Health};
use baton_model::node::boot;
use baton_model::node::held::HoldReason;
use baton_model::node::intent::IntentKind;
use baton_model::node::power::PowerState;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::{NodeRecord, REQUESTS_REMEMBERED};
use baton_model::port::node::{NodeError, NodeLive};
use bios_registry::RegistryRead;
use health::SensorState;
use login::LoginStatus;
use query::PendingQuery;
use requests::QueuedRequest;
use rotation::Rotation;
use second_opinion::{Failback, Outage};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use vendor::VendorLookup;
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
        purpose: ReadPurpose,
        sent_at: Mono,
    },
    /// Reading the power state before the lock is taken for this request, at most until `deadline`.
    InitialRead {
        request: QueuedRequest,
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
    /// Running the work of the open intent.
    Working(Box<Work>),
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
}

/// The continuation that runs once a proposal has been applied.
#[derive(Clone, Debug)]
enum AfterCommit {
    /// Return to the schedule.
    Idle,
    /// Begin the work of the intent that was just opened.
    Start {
        caller: Option<CallerId>,
        /// Whether the caller gets its response when the work ends, instead of when it begins.
        is_awaited: bool,
    },
    /// Respond to the caller. The proposal was all that the request needed.
    Respond { caller: CallerId },
    /// Resume the work of the intent that a previous owner left open.
    Resume,
    /// Continue the work, whose progress is now saved.
    ContinueWork(Box<Work>),
    /// The work has ended, and the proposal closes its intent. The proposal is retried until the
    /// intent is closed.
    FinishWork(Box<Work>),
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
    /// When this owner first saw the current `last_error`.
    error_since: Mono,
    /// When this owner last saw a sign of progress, from which the timeout of a waiting state
    /// counts.
    waiting_since: Mono,
    /// The result of the last BMC login that this core has observed.
    login: LoginStatus,
    /// Which password is used, and the refused logins.
    rotation: Rotation,
    /// Set while the BMC does not respond to this conductor.
    outage: Option<Box<Outage>>,
    /// Set while probes check whether an avoided conductor can reach the BMC again.
    failback: Option<Box<Failback>>,
    /// The state of the lookup of `properties.vendor`.
    vendor_lookup: VendorLookup,
    /// Read-only calls in flight, with their callers.
    queries: Vec<PendingQuery>,
    /// Firmware data that was read from the BMC and is not stored yet.
    unsaved_firmware: Option<Box<Findings>>,
    /// The pending action for the registry of BIOS settings.
    registry: Option<RegistryRead>,
    /// The boot state that was read from the BMC and is not stored yet.
    unsaved_boot_state: Option<BootState>,
    /// The health that came with the last read of the power state.
    health: Option<Health>,
    /// The sensor state, if the sensors are read periodically or were viewed recently.
    sensor_state: Option<Box<SensorState>>,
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
    pub fn new(
        record: Arc<NodeRecord>,
        context: Context<'_>,
        first: FirstRead,
        random: u64,
    ) -> Self {
        let interval = Self::interval_of(&record, context.settings);
        let random_time =
            |within: Duration| Mono(context.now.0.saturating_add(random % millis(within).max(1)));
        // A node from a backup cannot be used before its first read.
        let is_urgent = first == FirstRead::Soon || record.is_held_for(HoldReason::Restore);
        let vendor_lookup = VendorLookup::of(&record, context.now);
        Self {
            rotation: Rotation::of(&record, context.now),
            outage: None,
            failback: None,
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
            error_since: context.now,
            waiting_since: context.now,
            login: LoginStatus::default(),
            vendor_lookup,
            queries: Vec::new(),
            unsaved_firmware: None,
            registry: None,
            unsaved_boot_state: None,
            health: None,
            sensor_state: None,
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
                    let message = format!("task of the BMC: {}", task.words);
                    self.timeline.observe(context.wall, message.into());
                }
                self.on_response(context, ticket, result, rtt, &mut out);
            }
            Input::Relatives { ticket, result } => {
                self.wake_work(context, ticket, WorkEvent::Relatives(result), &mut out);
            }
            Input::Probed { ticket, probed } => self.on_probed(context, ticket, probed, &mut out),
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
        self.track_queue_position(context);
        self.advance_probes(context, &mut out);
        self.run_schedule(context, &mut out);
        self.timeline.add_effects(context.wall, &out);
        let sensors_due = self.poll_sensors(context, &mut out);
        let wake = self.next_wake(context);
        let others = sensors_due.into_iter().chain(self.probe_due(context));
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
                purpose: ReadPurpose::Recovery,
                ..
            } => Some("the BMC to respond again (power fault recovery)".into()),
            Phase::Reading { .. } => {
                Some("the response of the BMC to a periodic power state read".into())
            }
            Phase::InitialRead { .. } => {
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

    // --- Shared by the parts of the core ---------------------------------------------------------

    /// Dispatches the response of a call to the part of the core that waits for its ticket.
    fn on_response(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        result: Result<CallResponse, CallError>,
        rtt: Duration,
        out: &mut Vec<Effect>,
    ) {
        let is_confirmation = self.track_reachability(context, ticket, &result, rtt);
        let result = self.track_password_result(context, ticket, result, out);
        let Some(result) = result.filter(|_| !is_confirmation) else {
            return;
        };
        if let Some(sensing) = self.sensor_state_for(ticket) {
            sensing.on_response(context, result, out);
            return;
        }
        if self.is_pending_query(ticket) {
            self.on_query_response(context, ticket, result, out);
            return;
        }
        if self.vendor_lookup.awaits(ticket) {
            self.on_identified(context, result.ok(), out);
            return;
        }
        // A detached read was made before an intent was opened, or was a scheduled read that
        // yielded to a request. Its response still provides the power state and the BMC session.
        let is_detached = self.contact.finish_detached_read(ticket);
        let purpose = match &self.phase {
            Phase::Reading {
                ticket: expected,
                purpose: why,
                ..
            } if *expected == ticket => Some(*why),
            _ => None,
        };
        let is_work = matches!(&self.phase, Phase::Working(work) if work.awaits(ticket));
        if !is_detached && purpose.is_none() && !is_work {
            out.push(Effect::Log(LogEvent::LateResponse { ticket }));
            return;
        }
        self.update_bmc_status(context, &result, rtt);
        if let Some(purpose) = purpose {
            self.on_read(context, purpose, result, out);
        } else if is_work {
            if let Ok(CallResponse::Power(read)) = &result
                && PowerState::from_reading(read.power).is_some()
            {
                self.confirmed = Some((context.now, context.wall));
            }
            self.wake_work(context, ticket, WorkEvent::Response(result), out);
        } else if let Phase::InitialRead {
            deadline: until, ..
        } = &mut self.phase
        {
            *until = context.now;
        }
    }

    fn update_bmc_status(
        &mut self,
        context: Context<'_>,
        result: &Result<CallResponse, CallError>,
        rtt: Duration,
    ) {
        self.update_login_status(result);
        match result {
            Ok(CallResponse::Power(read)) => {
                self.rtt = Some(rtt);
                self.contact.record_read(context.now, read);
                self.set_health(read.health);
                self.bmc_error = None;
            }
            Ok(_) | Err(CallError::Agent(_)) => {}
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
        caller: Option<CallerId>,
        out: &mut Vec<Effect>,
    ) {
        let Some(intent) = &self.record.intent else {
            self.back_off(context);
            return;
        };
        let work = Work::new(intent.id, taken_over, caller);
        self.drive_work(context, Box::new(work), WorkEvent::Begin, out);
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
            Phase::Working(work) if work.awaits(ticket) => {
                self.drive_work(context, work, event, out)
            }
            other => {
                self.phase = other;
                out.push(Effect::Log(LogEvent::LateResponse { ticket }));
            }
        }
    }

    fn drive_work(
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
        let mut ctx = WorkContext {
            node: &self.record,
            context,
            contact: &mut self.contact,
            out,
            timeline: &self.timeline,
        };
        match work.handle(event, &mut ctx) {
            Transition::Wait => self.phase = Phase::Working(work),
            Transition::Save(changes) => {
                self.propose(None, changes, AfterCommit::ContinueWork(work), out)
            }
            Transition::Close(changes) => {
                self.propose(None, changes, AfterCommit::FinishWork(work), out)
            }
        }
    }

    // ---
    // Proposals --------------------------------------------------------------------------------

    fn propose(
        &mut self,
        expect: Option<Revision>,
        mut changes: Vec<NodeChange>,
        then: AfterCommit,
        out: &mut Vec<Effect>,
    ) {
        changes.extend(self.login_refusal_change());
        changes.extend(self.logins_change());
        self.schedule_registry_read(&changes);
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
            transitions: moves,
        };
    }

    fn idle_until(&mut self, until: Mono) {
        self.phase = Phase::Idle;
        self.due = until;
    }

    fn interval_of(record: &NodeRecord, settings: &NodeSettings) -> Duration {
        /// Check the node once an hour even if nothing is scheduled, to recover from a missed
        /// change of the options or the record.
        const IDLE: Duration = Duration::from_secs(3600);
        let wanted = if sync::needs_recovery(record) {
            settings.recovery_interval
        } else {
            settings.sync_interval
        };
        wanted.unwrap_or(IDLE)
    }

    /// Returns the next time in the node's own phase, at most one interval from now. So the reads
    /// stay spread over the interval even after an event that affects many nodes at once, such as a
    /// takeover or a bulk action.
    fn next_due(&self, context: Context<'_>) -> Mono {
        let interval = millis(Self::interval_of(&self.record, context.settings)).max(1);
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
            self.vendor_lookup = VendorLookup::of(&self.record, context.now);
        }
        self.log_transitions(old.provision_state, out);
        self.log_power_change(&old, out);
        self.update_sensor_state(&old);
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
            self.invalidate_boot_state();
        }
        // A deployment has changed the firmware's settings.
        let is_set_up = old.provision_state != ProvisionState::Active
            && self.record.provision_state == ProvisionState::Active
            && (boot::wants_secure_boot(&self.record) || boot::mode_to_set(&self.record).is_some());
        if is_verified || is_set_up {
            self.query_boot_and_firmware(out);
        }
        self.log_lock_change(context, &old, out);
        if old.login_reason != self.record.login_reason {
            self.login = LoginStatus::default();
        }
        let reconfigured = old.driver_info != self.record.driver_info
            || old.interfaces.power != self.record.interfaces.power;
        self.update_rotation(context.now, reconfigured);
        if reconfigured || old.detour != self.record.detour {
            self.reset_probes();
        }
        if reconfigured {
            // A rotated password or a corrected address is tried at once, not after an interval.
            out.push(Effect::ForgetBmc);
            self.contact.forget();
            self.bmc_error = None;
            self.invalidate_queries();
            self.sensor_state = None;
        }
        // A refused login was cleared after a repair, so check at once whether the login works now.
        let may_log_in = old.login_refused.is_some() && self.record.login_refused.is_none();
        let is_free = matches!(
            self.phase,
            Phase::Idle | Phase::Reading { .. } | Phase::Confirming { .. }
        );
        if let (Phase::Reading { ticket, .. }, Some(_)) = (&self.phase, &self.record.queued) {
            // A read must not hold up the queue of the rack.
            self.contact.detach_read(*ticket);
        }
        if is_free && (reconfigured || may_log_in || self.record.queued.is_some()) {
            self.idle_until(context.now);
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
        if let Some(caller) = work.caller {
            let error = NodeError::Unavailable {
                reason: "the lock was taken away before the work had ended".into(),
                retry_after_s: 1,
            };
            let response = Err(error);
            out.push(Effect::Respond { caller, response });
        }
        self.phase = Phase::Idle;
        // The power state may be unknown now.
        self.due = Mono(0);
    }

    // --- The schedule ----------------------------------------------------------------------------

    /// Handles the timers of the current phase. If the core is idle, starts the next activity:
    /// first unfinished work, then queued requests, then the schedule.
    fn run_schedule(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        self.expire_waiting(context, out);
        if !context.is_owner {
            self.dismiss_waiting(out);
        }
        match &self.phase {
            Phase::Idle => {}
            Phase::Confirming { seen, at } if *at <= context.now => {
                let purpose = ReadPurpose::Confirm(*seen);
                let is_free = self.record.intent.is_none() && self.queue.is_empty();
                if is_free && self.purpose_applies(context, purpose) {
                    self.read(context, purpose, Priority::Sync, out);
                    return;
                }
                self.phase = Phase::Idle;
            }
            Phase::Confirming { .. } if !self.queue.is_empty() => self.phase = Phase::Idle,
            Phase::InitialRead {
                deadline: until, ..
            } if *until <= context.now => {
                self.end_initial_read(context, out);
                return;
            }
            Phase::Reading { sent_at: asked, .. }
                if context.now.since(*asked) >= READ_LOST_AFTER =>
            {
                self.phase = Phase::Idle;
            }
            Phase::InitialRead { .. }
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
                    self.drive_work(context, work, WorkEvent::Wake, out);
                }
                return;
            }
        }
        if self.is_backing_off(context.now) {
            return;
        }
        if self.record.intent.is_some() {
            if !context.is_locked_by_other {
                self.take_over(context, out);
            }
            return;
        }
        if !context.is_owner {
            return;
        }
        if self.end_orphaned_work(context, out)
            || self.serve_waiting(context, out)
            || self.take_turn(context, out)
            || self.clean_up(context, out)
            || self.fail_if_timed_out(context, out)
            || self.resume(context, out)
            || self.store_login_status(out)
            || self.store_query_results(out)
            || self.advance_registry_read(context, out)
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
            Phase::Idle if self.is_backing_off(context.now) => self.backoff_until,
            // Either the actor stops soon, or this conductor owns the node again. Poll for that: a
            // conductor learns of its new session shortly after the cluster does, and no change of
            // the record wakes the core then.
            Phase::Idle if !context.is_owner => context.now + RETRY_AFTER,
            Phase::Idle if self.record.intent.is_some() => context.now + IDLE,
            Phase::Idle if self.record.queued.is_some() => {
                self.turn_due(context).unwrap_or(context.now + RETRY_AFTER)
            }
            Phase::Idle => {
                let timeout_at = self.wait_deadline(context.settings).map(|(at, _)| at);
                timeout_at
                    .into_iter()
                    .chain(self.clean_up_due(context))
                    .chain(self.password_check_due())
                    .fold(self.due, Mono::min)
            }
            Phase::Confirming { at, .. } | Phase::InitialRead { deadline: at, .. } => *at,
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
            .map(|waiting| waiting.deadline)
            .fold(phase, Mono::min)
    }
}
