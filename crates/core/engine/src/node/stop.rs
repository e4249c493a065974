//! Keeps a machine off while its emergency stop, lockout or fence stands.
//!
//! Power sync switches such a machine off whenever it finds it running. Until the machine has been
//! seen off, the stop is *unconfirmed*, and the machine is read much more often. A power-off that
//! follows from such a read is a *repetition*: no request waits for it.

use super::sync::needs_recovery;
use super::{NodeCore, Phase};
use crate::interface::{Context, Effect};
use crate::work::{Work, WorkEvent};
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::hardware::PowerDriver;
use baton_model::machine::{Call, PowerReading};
use baton_model::node::power::{Caller, PowerCause, PowerRequest, PowerState};
use baton_model::node::queued::Queued;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{MustBeOff, decide_emergency, must_be_off};
use std::time::Duration;

/// The interval of the reads for an unconfirmed stop. That leaves 5 s of the promised 15 s for the
/// read, the commits and the command.
const QUICK_INTERVAL: Duration = Duration::from_secs(10);

/// The quick reads end if the BMC shows no power state for this long. A BMC restarts within a
/// fraction of it, and a rack whose power is cut stays silent.
const QUICK_READS_MAX: Duration = Duration::from_secs(30 * 60);

/// A standing stop whose machine may still run.
#[derive(Clone, Debug)]
pub(super) struct UnconfirmedStop {
    next_read: Mono,
    /// After this time, only the scheduled reads are left.
    quick_until: Mono,
    /// Whether the machine was seen on since the core was last idle.
    was_seen_on: bool,
}

impl UnconfirmedStop {
    fn new(next_read: Mono) -> Box<Self> {
        Box::new(Self {
            next_read,
            quick_until: next_read + QUICK_READS_MAX,
            was_seen_on: false,
        })
    }

    /// Returns what the record tells a conductor that has just got the node.
    pub(super) fn of(node: &NodeRecord, now: Mono) -> Option<Box<Self>> {
        (must_be_off(node).stands() && !is_known_off(node)).then(|| Self::new(now))
    }
}

/// A power-off that fails leaves the recorded state as it was, even if that is "off".
fn is_known_off(node: &NodeRecord) -> bool {
    node.power_state == Some(PowerState::Off) && !node.has_power_error()
}

fn has_power_off_lock(node: &NodeRecord) -> bool {
    let lock = node.intent.as_ref();
    lock.is_some_and(|lock| lock.kind.is_hard_power_off())
}

impl NodeCore {
    // --- Whether the machine has been seen off ---------------------------------------------------

    /// Notes that the machine may run, if a stop stands.
    fn doubt_stop(&mut self, now: Mono) {
        if must_be_off(&self.record).stands() {
            let new = || UnconfirmedStop::new(now + QUICK_INTERVAL);
            self.unconfirmed_stop.get_or_insert_with(new).quick_until = now + QUICK_READS_MAX;
        }
    }

    /// Follows a change of the record from `old`.
    pub(super) fn update_stop(&mut self, now: Mono, old: &NodeRecord) {
        let node = &self.record;
        let has_power_off_ended = has_power_off_lock(old) && !node.is_locked();
        if !must_be_off(node).stands() || has_power_off_ended && is_known_off(node) {
            self.unconfirmed_stop = None;
        } else if !must_be_off(old).stands() && node.has_power_error() {
            // No request may be under way that sends the next command.
            self.unconfirmed_stop = Some(UnconfirmedStop::new(now));
        } else if has_power_off_ended || !must_be_off(old).stands() {
            self.doubt_stop(now);
        }
    }

    /// Follows a read of the node's own machine.
    pub(super) fn compare_with_stop(&mut self, now: Mono, reading: PowerReading) {
        match reading {
            PowerReading::Unknown => return,
            PowerReading::Off => self.unconfirmed_stop = None,
            _ => self.doubt_stop(now),
        }
        if let Some(stop) = &mut self.unconfirmed_stop {
            stop.was_seen_on |= PowerState::from_reading(reading) == Some(PowerState::On);
        }
    }

    /// Records a machine as on that has run on during a failed power-off. After a power-off that
    /// succeeds, nobody needs to learn of that short run. Returns whether anything was proposed.
    pub(super) fn store_failed_stop(
        &mut self,
        context: Context<'_>,
        out: &mut Vec<Effect>,
    ) -> bool {
        let stop = self.unconfirmed_stop.as_mut();
        let was_seen_on = stop.is_some_and(|stop| std::mem::take(&mut stop.was_seen_on));
        let node = &self.record;
        let is_news =
            was_seen_on && node.has_power_error() && node.power_state != Some(PowerState::On);
        if is_news {
            let change = context.power(Some(PowerState::On), PowerCause::Sync);
            self.propose_if_unchanged(vec![change], out);
        }
        is_news
    }

    // --- Reads -----------------------------------------------------------------------------------

    /// Returns the unconfirmed stop, if a running machine would be switched off now.
    pub(super) fn stop_to_confirm(&self, context: Context<'_>) -> Option<&UnconfirmedStop> {
        let stop = self.unconfirmed_stop.as_deref()?;
        let may_switch = match context.must_be_off(&self.record) {
            MustBeOff::Barred => !context.relative_flashes,
            MustBeOff::Stopped => !self.contact.updates.is_blocking(),
            MustBeOff::No | MustBeOff::Suspended => false,
        };
        let is_possible =
            PowerDriver::of(&self.record).has_bmc() && decide_emergency(&self.record).is_ok();
        (may_switch && is_possible).then_some(stop)
    }

    /// Returns when the next quick read is due.
    pub(super) fn quick_read_due(&self, context: Context<'_>) -> Option<Mono> {
        let stop = self.stop_to_confirm(context)?;
        (stop.next_read <= stop.quick_until).then_some(stop.next_read)
    }

    pub(super) fn is_quick_read_due(&self, context: Context<'_>) -> bool {
        let due = self.quick_read_due(context);
        due.is_some_and(|due| due <= context.now)
    }

    /// Makes the next quick read due, because the last one or its proposal may be lost. The
    /// request of a failed stop changes the record just when the first repetition is proposed.
    pub(super) fn hasten_quick_read(&mut self, now: Mono) {
        if let Some(stop) = &mut self.unconfirmed_stop {
            stop.next_read = now.min(stop.next_read);
        }
    }

    /// Notes that a read of power sync begins. Returns whether it counts as a quick read.
    pub(super) fn begin_stop_read(&mut self, context: Context<'_>) -> bool {
        let is_quick = self.quick_read_due(context).is_some();
        if let Some(stop) = &mut self.unconfirmed_stop {
            stop.next_read = context.now + QUICK_INTERVAL;
        }
        is_quick
    }

    /// Whether the machine is read only to keep it off. The failure of such a read sets no power
    /// fault, which would forget that the machine was last seen on.
    pub(super) fn is_only_kept_off(&self, context: Context<'_>) -> bool {
        let node = &self.record;
        let awaits_recovery = needs_recovery(node) && context.settings.recovery_interval.is_some();
        match context.must_be_off(node) {
            MustBeOff::Barred => true,
            MustBeOff::Stopped if awaits_recovery => false,
            MustBeOff::Stopped => {
                !node.wants_power_sync() || self.stop_to_confirm(context).is_some()
            }
            MustBeOff::No | MustBeOff::Suspended => false,
        }
    }

    // --- Repetitions -----------------------------------------------------------------------------

    /// Returns the change that switches a running machine off, if a fence, a lockout or an
    /// emergency stop demands that. The brake does not apply. A hold of the corrections applies
    /// only after an emergency stop.
    pub(super) fn standing_stop(&self, context: Context<'_>) -> Option<NodeChange> {
        decide_emergency(&self.record).ok()?;
        match context.must_be_off(&self.record) {
            MustBeOff::Barred => Some(NodeChange::Queue(Some(Queued {
                request: PowerRequest::Off,
                timeout_s: None,
                caller: Some(Caller::Emergency),
                rack: None,
                serial: 0,
            }))),
            MustBeOff::Stopped => Some(self.correction(context, PowerState::Off, None)),
            MustBeOff::No | MustBeOff::Suspended => None,
        }
    }

    /// Handles a read of a machine that is only kept off.
    pub(super) fn keep_off(
        &mut self,
        context: Context<'_>,
        actual: PowerState,
        out: &mut Vec<Effect>,
    ) {
        self.confirmed = Some((context.now, context.wall));
        self.failures = 0;
        let change = match self.standing_stop(context) {
            Some(stop) if actual == PowerState::On => stop,
            _ if self.record.power_state != Some(actual) => {
                context.power(Some(actual), PowerCause::Sync)
            }
            _ => {
                self.due = self.next_due(context);
                return;
            }
        };
        self.propose_if_unchanged(vec![change], out);
    }

    /// Ends a repetition whose stop no longer stands. One that has failed before also gives way to
    /// a request, because a BMC that ignores commands would keep the node locked for ever. Returns
    /// whether it has ended one.
    pub(super) fn end_repetition(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        let node = &self.record;
        let has_request = node.intent.iter().any(|lock| lock.request.is_some());
        if !has_power_off_lock(node) || has_request {
            return false;
        }
        let reason = match must_be_off(node) {
            MustBeOff::No if node.has_emergency_lock() => "the lockout or the fence has ended",
            // It is an ordinary correction.
            MustBeOff::No => return false,
            MustBeOff::Suspended if node.maintenance && !node.has_emergency_lock() => {
                "the node was set to maintenance"
            }
            _ if node.has_power_error() && !self.queue.is_empty() => "a request has interrupted it",
            _ => return false,
        };
        let Some(work) = self.phase.take_work_if(Work::can_be_interrupted) else {
            return false;
        };
        self.drive_work(context, work, WorkEvent::Interrupted(reason), out);
        true
    }

    /// Reads the power state while paused work has the lock of a machine that must stay off.
    pub(super) fn watch_paused(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if matches!(&self.phase, Phase::Working(work) if work.is_paused())
            && self.due <= context.now
            && context.settings.sync_interval.is_some()
            && context.must_be_off(&self.record) == MustBeOff::Barred
            && PowerDriver::of(&self.record).has_bmc()
        {
            self.due = self.next_due(context);
            self.start_side_read(None, Call::ReadPower, out);
        }
    }

    /// Ends paused work whose machine was found running, so that power sync can switch it off.
    pub(super) fn end_paused(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if context.must_be_off(&self.record) == MustBeOff::Barred
            && decide_emergency(&self.record).is_ok()
            && let Some(work) = self.phase.take_work_if(Work::is_paused)
        {
            self.doubt_stop(context.now);
            let reason = "the machine was found running while it was fenced or locked out";
            self.drive_work(context, work, WorkEvent::Interrupted(reason), out);
        }
    }
}
