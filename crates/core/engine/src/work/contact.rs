//! What a conductor keeps in memory about its contact with a machine: the last power reading, the
//! open BMC session, the revocation state, and the progress of a boot.
//!
//! *Revocation* makes sure that the last command of a previous holder of the node's lock can no
//! longer take effect. *Work* is an operation that holds the lock. A *ticket* is a number that
//! matches a response to its call.

use super::boot_watch::BootWatch;
use super::detectors::Detectors;
use super::updates::Updates;
use crate::interface::{CallError, Context, Effect};
use crate::pool::Priority;
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::hardware::PowerDriver;
use baton_model::ids::Ticket;
use baton_model::machine::{BmcSession, Call, CallResponse, PowerRead, PowerReading};
use baton_model::node::intent::BmcWrite;
use baton_model::node::power::PowerState;
use baton_model::node::record::NodeRecord;
use std::time::Duration;

/// How long after a read the BMC session of that read is assumed to be still open. BMCs keep an
/// idle session for at least a minute.
const SESSION_FRESH: Duration = Duration::from_secs(10);

/// Work usually begins by reading the power state. A cached reading that is younger than this is
/// used instead.
const READING_FRESH: Duration = Duration::from_secs(1);

/// For this time after a power request, a heartbeat can be a delayed one of the agent that the
/// request has stopped. No machine boots a new agent sooner.
const HEARTBEAT_DELAY_MAX: Duration = Duration::from_secs(30);

/// The result of the last successful power state read.
#[derive(Clone, Debug)]
struct LastRead {
    at: Mono,
    /// `None` if a command has been sent since the read.
    reading: Option<PowerReading>,
    session: Option<BmcSession>,
    /// Unlike `reading`, this outlasts commands.
    is_off: bool,
}

/// Issues the tickets of calls, and caches the results that later calls can reuse.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contact {
    last_ticket: Ticket,
    last_read: Option<LastRead>,
    /// A power state read in flight that nothing waits for. The next work can use its response.
    detached_read: Option<Ticket>,
    /// The last command of the previous lock holder, if it has been revoked. Either this conductor
    /// has ended the BMC session of that command, or it has waited until the command's time limit
    /// had passed.
    revoked: Option<Box<BmcWrite>>,
    /// When the deploy agent sent its last heartbeat; `None` if a command has been sent since.
    pub(crate) last_heartbeat: Option<Mono>,
    /// When the last power command was sent, unless provision work has sent it.
    pub(super) switched_at: Option<Mono>,
    /// When this conductor has seen the machine start after its last power command. A boot counts
    /// from then, whichever work has begun it.
    pub(crate) started_at: Option<Mono>,
    /// Set while the machine boots the deploy agent, and after an agent was refused.
    pub(crate) boot: Option<Box<BootWatch>>,
    pub(crate) updates: Updates,
    pub(crate) detectors: Detectors,
    /// The reboot of the node's possible stop, once the machine has been seen after that reboot,
    /// and whether the machine was running at any of these times.
    seen_after_reboot: Option<(u64, bool)>,
}

impl Contact {
    /// Returns a new ticket, unique within this `Contact`.
    pub(crate) fn ticket(&mut self) -> Ticket {
        self.last_ticket = self.last_ticket.next();
        self.last_ticket
    }

    /// Emits a call to the BMC or the deploy agent. Returns the ticket that its response will
    /// carry.
    pub(crate) fn call(&mut self, call: Call, priority: Priority, out: &mut Vec<Effect>) -> Ticket {
        self.call_within(call, priority, None, out)
    }

    /// Like `call`; `limit` replaces the usual timeout.
    pub(crate) fn call_within(
        &mut self,
        call: Call,
        priority: Priority,
        limit: Option<Duration>,
        out: &mut Vec<Effect>,
    ) -> Ticket {
        let ticket = self.ticket();
        out.push(Effect::Call {
            ticket,
            call,
            priority,
            limit,
        });
        ticket
    }

    /// Caches the result of a power state read.
    pub(crate) fn record_read(&mut self, context: Context<'_>, read: &PowerRead) {
        self.record_running(context, read.power == PowerReading::On);
        self.last_read = Some(LastRead {
            at: context.now,
            reading: Some(read.power),
            session: read.session.clone(),
            is_off: matches!(read.power, PowerReading::Off | PowerReading::PoweringOff),
        });
    }

    /// Notes a heartbeat as a sign that the agent is alive, unless it may be older than a restart.
    pub(crate) fn record_heartbeat(&mut self, now: Mono) {
        let is_new = |at: Mono| now.since(at) >= HEARTBEAT_DELAY_MAX;
        self.last_heartbeat = self.switched_at.is_none_or(is_new).then_some(now);
    }

    /// Notes whether the machine is running now, which decides about a possible stop.
    pub(crate) fn record_running(&mut self, context: Context<'_>, is_running: bool) {
        self.seen_after_reboot = context.possible_stop.map(|reboot| {
            let has_run = self.has_run_after(reboot) == Some(true);
            (reboot, has_run || is_running)
        });
    }

    /// Whether the machine was running after the reboot; `None` if it has not been seen since.
    pub(super) fn has_run_after(&self, reboot: u64) -> Option<bool> {
        let (seen, has_run) = self.seen_after_reboot?;
        (seen == reboot).then_some(has_run)
    }

    /// Returns the change that ends the node's possible stop, if the machine has been running.
    pub(crate) fn possible_stop_change(&self, node: &NodeRecord) -> Option<NodeChange> {
        let (reboot, has_run) = self.seen_after_reboot?;
        (has_run && node.cleared_reboot < reboot).then_some(NodeChange::RanAfterReboot(reboot))
    }

    /// Takes the result of `Call::ReadTasks`.
    pub(crate) fn record_tasks(
        &mut self,
        context: Context<'_>,
        result: &Result<CallResponse, CallError>,
    ) {
        let listed = match result {
            Ok(CallResponse::Tasks(listed)) => Some(listed.as_deref().unwrap_or_default()),
            _ => None,
        };
        self.updates.observe(context, listed);
    }

    /// Notes that another call has just used the BMC session of the last read.
    pub(crate) const fn keep_session(&mut self, now: Mono) {
        if let Some(seen) = &mut self.last_read {
            (seen.at, seen.reading) = (now, None);
        }
    }

    /// Drops the cached reading and BMC session. Called when the BMC settings have changed or the
    /// BMC session has ended.
    pub(crate) fn forget(&mut self) {
        self.last_read = None;
    }

    /// Drops the cached reading if it would fulfil a new request for `target`. The machine may have
    /// left that state since the read, and the request would succeed without a command.
    pub(crate) fn forget_reading_of(&mut self, target: PowerState) {
        if let Some(seen) = &mut self.last_read {
            seen.reading.take_if(|reading| target.is_reached(*reading));
        }
    }

    /// Invalidates the cached reading, `detached_read` and the last heartbeat. Called for each
    /// command, because a command can change the machine's state.
    pub(super) fn invalidate(&mut self) {
        self.detached_read = None;
        self.last_heartbeat = None;
        if let Some(seen) = &mut self.last_read {
            seen.reading = None;
        }
    }

    /// Whether a previous holder's BMC session has to be ended before any command is sent.
    pub(crate) fn needs_revocation(&self, node: &NodeRecord) -> bool {
        node.stale_write.is_some()
            && node.stale_write != self.revoked
            && PowerDriver::of(node).has_bmc()
    }

    /// Records that the previous holder's command is revoked. Earlier readings may be out of date.
    pub(super) fn mark_revoked(&mut self, node: &NodeRecord) {
        self.revoked.clone_from(&node.stale_write);
        self.invalidate();
    }

    /// Resets the revocation state after this conductor has taken over the node's lock. The record
    /// now names the command of another previous holder, which has to be revoked too.
    pub(crate) fn reset_revocation(&mut self) {
        self.revoked = None;
    }

    /// Returns `NodeChange::WriteRevoked` if revocation is complete but the node record does not
    /// show that yet.
    pub(crate) fn revocation_change(&self, node: &NodeRecord) -> Option<NodeChange> {
        (node.stale_write.is_some() && !self.needs_revocation(node))
            .then_some(NodeChange::WriteRevoked)
    }

    /// Returns the last reading, if it is fresh enough to replace a new read.
    pub(crate) fn reading(&self, now: Mono) -> Option<PowerReading> {
        let seen = self.last_read.as_ref()?;
        seen.reading.filter(|_| now.since(seen.at) < READING_FRESH)
    }

    /// Whether the machine was off or going off at the last read.
    pub(super) fn was_off(&self) -> bool {
        self.last_read.as_ref().is_some_and(|seen| seen.is_off)
    }

    /// Like `reading`, with the BMC session.
    pub(super) fn fresh_read(&self, now: Mono) -> Option<PowerRead> {
        Some(PowerRead::new(self.reading(now)?, self.session(now)))
    }

    /// Returns the BMC session of the last read, if it is likely to be still open.
    pub(crate) fn session(&self, now: Mono) -> Option<BmcSession> {
        let seen = self.last_read.as_ref()?;
        seen.session
            .clone()
            .filter(|_| now.since(seen.at) < SESSION_FRESH)
    }

    /// Returns the BMC session of the last read, however long ago that was.
    pub(crate) fn last_session(&self) -> Option<BmcSession> {
        self.last_read.as_ref()?.session.clone()
    }

    /// Marks a read in flight as detached: nothing waits for it any more, but the next work can use
    /// its response.
    pub(crate) fn detach_read(&mut self, ticket: Ticket) {
        self.detached_read = Some(ticket);
    }

    /// Takes the ticket of the detached read, so that the caller can wait for it.
    pub(super) fn take_detached_read(&mut self) -> Option<Ticket> {
        self.detached_read.take()
    }

    /// Returns whether `ticket` belongs to the detached read, and clears that read if so.
    pub(crate) fn finish_detached_read(&mut self, ticket: Ticket) -> bool {
        self.detached_read
            .take_if(|known| *known == ticket)
            .is_some()
    }
}
