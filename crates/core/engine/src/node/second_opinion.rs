//! If a BMC does not respond to the node's conductor, another conductor *probes* it: it tries to
//! log in. If the probe succeeds, the node moves to that conductor (ADR 40).
//!
//! The move is proposed only after three things have happened in this order: a call fails on this
//! conductor, a probe succeeds on another conductor, and a further call fails on this conductor. So
//! a BMC that restarts or is dead does not move its node.
//!
//! After the move, the node record lists the old conductor as *avoided*. *Failback* takes that
//! conductor off the list when it passes probes again.

use super::{AfterCommit, NodeCore, Phase, READ_LOST_AFTER, sync};
use crate::interface::{CallError, Context, Effect, LogEvent, Probed, Prober};
use crate::pool::Priority;
use crate::work::{RETRY_AFTER, can_be_handed_over};
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::ids::Ticket;
use baton_model::machine::{BmcError, Call, CallResponse};
use baton_model::node::detour::Detour;
use baton_model::port::node::ProbeResult;
use std::time::Duration;

/// The number of conductors that probe after the first failed call. These probes are the *first
/// round*. One conductor is not enough, because it might use the same broken route as the node's
/// conductor.
const FIRST_ROUND_PROBES: usize = 2;

/// If a conductor could not make its probe, the next failed call causes another probe. This happens
/// at most this many times.
const REPEATS_MAX: u8 = 2;

/// After the first round of probes, there is one probe for every four failed calls. So if a whole
/// rack is dead, the probes add only 25 % to the calls to its BMCs.
const FAILURES_PER_PROBE: u32 = 4;

/// The number of consecutive probes that an avoided conductor must pass. A single one proves little
/// about a flapping route.
const PASSES_NEEDED: u8 = 2;

/// The time between the probes of avoided conductors if `power_failure_recovery_interval` is 0. It
/// equals the default of that option.
const FAILBACK_INTERVAL: Duration = Duration::from_secs(300);

/// The probing state while the BMC does not respond to this conductor.
#[derive(Clone, Debug, Default)]
pub(super) struct Outage {
    state: OutageState,
    /// Failed calls since the last probe.
    failures: u32,
    /// The number of probes so far, which selects the next conductor.
    probes: usize,
    /// Whether the first round of probes has been made.
    has_round: bool,
    /// Whether a probe is to be repeated.
    needs_repeat: bool,
    repeats: u8,
}

#[derive(Clone, Debug, Default)]
enum OutageState {
    /// Waiting for further failures.
    #[default]
    Waiting,
    /// The number of conductors that are to probe next, one after another.
    Due(usize),
    /// A probe is in flight, and `left` more may follow.
    Probing {
        ticket: Ticket,
        left: usize,
        since: Mono,
    },
    /// `host` has reached the BMC, so this conductor makes the same call as the probe, to confirm
    /// that it cannot reach the BMC itself. A failed ordinary read would not prove that: it has a
    /// shorter timeout, and can fail merely because the BMC has become slow.
    Confirming {
        host: Box<str>,
        since: Mono,
        read: CallState,
    },
    /// The node is to move, because the named conductor has reached the BMC and this one has not.
    Moving(Box<str>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CallState {
    At(Mono),
    Sent(Ticket),
}

impl CallState {
    fn is_due(self, now: Mono) -> bool {
        matches!(self, Self::At(at) if at <= now)
    }
}

/// The state of the probes that check whether an avoided conductor can take the node back.
#[derive(Clone, Debug)]
pub(super) struct Failback {
    probe: CallState,
    /// Selects the avoided conductor.
    index: usize,
    passes: u8,
}

impl NodeCore {
    /// Updates the outage state from the result of a call. Returns whether the call was the one
    /// sent in `OutageState::Confirming`. No code outside this module waits for that call.
    pub(super) fn track_reachability(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        result: &Result<CallResponse, CallError>,
        rtt: Duration,
    ) -> bool {
        let mut is_own = false;
        if let Some(OutageState::Confirming { read, .. }) =
            self.outage.as_mut().map(|one| &mut one.state)
            && *read == CallState::Sent(ticket)
        {
            // Schedule a retry, in case the call was never sent. If the call was sent, the `match`
            // below replaces this state.
            *read = CallState::At(context.now + RETRY_AFTER);
            is_own = true;
        }
        // Ignore failed calls about sensors and events: some BMCs are slow only with those.
        let is_optional = self.side_reads.is_sensor_call(ticket) || self.is_event_call(ticket);
        match result {
            Err(CallError::Bmc(BmcError::Silent { .. } | BmcError::Unreachable { .. }))
                if !is_optional =>
            {
                let outage = self.outage.get_or_insert_default();
                outage.failed(is_own, context.now - rtt);
            }
            // A refused login or a "busy" response also proves that the route to the BMC works.
            Ok(CallResponse::Power(_))
            | Err(CallError::Bmc(BmcError::Refused { .. } | BmcError::Busy { .. })) => {
                self.outage = None;
            }
            _ => {}
        }
        is_own
    }

    /// Schedules a probe now. Called when the next failure of power sync would put the node into
    /// the fault `power failure`.
    pub(super) fn probe_before_fault(&mut self) {
        if let Some(outage) = &mut self.outage
            && matches!(outage.state, OutageState::Waiting)
        {
            outage.state = OutageState::Due(1);
        }
    }

    /// Whether another conductor is probing the BMC, or has reached it.
    pub(super) fn awaits_second_opinion(&self) -> bool {
        let state = self.outage.as_ref().map(|outage| &outage.state);
        matches!(
            state,
            Some(
                OutageState::Probing { .. }
                    | OutageState::Confirming { .. }
                    | OutageState::Moving(_)
            )
        )
    }

    /// Handles the response to [`Effect::Probe`].
    pub(super) fn on_probed(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        probed: Option<Probed>,
        out: &mut Vec<Effect>,
    ) {
        if let Some(ProbeResult::Refused(refusal)) = probed.as_ref().map(|probed| &probed.reach) {
            let result = Err(CallError::Bmc(refusal.into()));
            self.track_password_result(context, ticket, result, out);
        }
        let has_reached = |probed: &Probed| probed.reach.has_reached();
        let at = self.next_failback_probe(context);
        if let Some(failback) = &mut self.failback
            && failback.probe == CallState::Sent(ticket)
        {
            failback.record_probe(probed.as_ref().is_some_and(has_reached), at);
            return;
        }
        let Some(outage) = &mut self.outage else {
            return;
        };
        let left = match outage.state {
            OutageState::Probing {
                ticket: expected,
                left,
                ..
            } if expected == ticket => left,
            _ => return,
        };
        outage.state = match probed {
            Some(probed) if has_reached(&probed) => OutageState::Confirming {
                host: probed.host,
                since: context.now,
                read: CallState::At(context.now),
            },
            Some(probed) => {
                if probed.reach == ProbeResult::Unknown && outage.repeats < REPEATS_MAX {
                    outage.repeats += 1;
                    outage.needs_repeat = true;
                }
                if left > 0 && probed.others > FIRST_ROUND_PROBES - left {
                    OutageState::Due(left)
                } else {
                    OutageState::Waiting
                }
            }
            // No other conductor in the conductor group could probe. Let the next failed call start
            // the first round again; without other conductors, that costs nothing.
            None => {
                outage.has_round = false;
                OutageState::Waiting
            }
        };
    }

    /// Sends the probe or the confirmation that is due, or moves the node.
    pub(super) fn advance_probes(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if !context.is_owner {
            return;
        }
        let Some(mut outage) = self.outage.take() else {
            self.advance_failback(context, out);
            return;
        };
        let now = context.now;
        match &mut outage.state {
            // An operator has assigned (pinned) the node to this conductor, so the node cannot
            // move. The record also lists this conductor as avoided already. So a probe could
            // change nothing.
            OutageState::Due(_)
                if self.is_pinned_here(context) && self.record.avoids(context.host) =>
            {
                outage.state = OutageState::Waiting;
            }
            OutageState::Due(count) => {
                let (ticket, left) = (self.contact.ticket(), *count - 1);
                out.push(Effect::Probe {
                    ticket,
                    prober: Prober::Other(outage.probes),
                    is_urgent: self.record.is_locked(),
                });
                outage.has_round |= left > 0;
                (outage.failures, outage.probes) = (0, outage.probes.wrapping_add(1));
                outage.state = OutageState::Probing {
                    ticket,
                    left,
                    since: now,
                };
            }
            OutageState::Probing { since, .. } | OutageState::Confirming { since, .. }
                if now.since(*since) >= READ_LOST_AFTER =>
            {
                outage.state = OutageState::Waiting;
            }
            OutageState::Confirming { read, .. } if read.is_due(now) => {
                *read = CallState::Sent(self.contact.call(Call::LogIn, Priority::User, out));
            }
            OutageState::Moving(host) => self.move_away(context, host, out),
            OutageState::Waiting | OutageState::Probing { .. } | OutageState::Confirming { .. } => {
            }
        }
        self.outage = Some(outage);
    }

    /// Returns when [`Self::advance_probes`] has to run next, unless a response comes first.
    pub(super) fn probe_due(&self, context: Context<'_>) -> Option<Mono> {
        let read = match self.outage.as_ref().map(|outage| &outage.state) {
            Some(OutageState::Confirming { read, .. }) => *read,
            Some(_) => return None,
            None => self.failback.as_ref()?.probe,
        };
        match read {
            CallState::At(at) if at > context.now => Some(at),
            CallState::At(_) | CallState::Sent(_) => None,
        }
    }

    /// Resets the probing state, after the list of avoided conductors or the BMC settings have
    /// changed.
    pub(super) fn reset_probes(&mut self) {
        (self.outage, self.failback) = (None, None);
    }

    fn is_pinned_here(&self, context: Context<'_>) -> bool {
        self.record.pin.as_deref() == Some(context.host)
    }

    fn detour(&self) -> Detour {
        self.record.detour.as_deref().cloned().unwrap_or_default()
    }

    fn is_free(&self, context: Context<'_>) -> bool {
        matches!(self.phase, Phase::Idle)
            && !self.record.is_locked()
            && !self.is_backing_off(context.now)
    }

    /// Proposes to move the node to another conductor. If an operation is running and the next
    /// conductor can resume it, the operation moves too. Otherwise the move waits until the
    /// operation has ended.
    fn move_away(&mut self, context: Context<'_>, to: &str, out: &mut Vec<Effect>) {
        let mut changes = Vec::new();
        let may_move = can_be_handed_over(&self.record) && !self.is_pinned_here(context);
        if let Some(work) = self
            .phase
            .take_work_if(|work| may_move && work.can_be_interrupted())
        {
            changes.push(NodeChange::ReleaseIntent(work.intent));
            self.drop_work(&work, out);
            // Without a backoff, this core would claim the lock that it has just released.
            self.back_off(context);
        } else if !self.is_free(context) {
            return;
        }
        let detour = self.detour().after_move(context.host, to, context.wall);
        changes.push(NodeChange::Detour(Box::new(detour)));
        out.push(Effect::Log(LogEvent::RouteBroken {
            reached_by: to.into(),
        }));
        self.propose(None, changes, AfterCommit::Idle, out);
    }

    fn next_failback_probe(&self, context: Context<'_>) -> Mono {
        let shortest = context
            .settings
            .recovery_interval
            .unwrap_or(FAILBACK_INTERVAL);
        context.now + self.detour().probe_interval(shortest)
    }

    /// While the BMC responds to this conductor, lets the avoided conductors probe it in turn. A
    /// conductor that passes enough probes is taken off the list of avoided conductors.
    fn advance_failback(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let node = self.record.clone();
        let Some(detour) = node.detour.as_ref().filter(|one| !one.avoided.is_empty()) else {
            return;
        };
        let next = self.next_failback_probe(context);
        let is_free = self.is_free(context);
        let failback = self.failback.get_or_insert_with(|| {
            Box::new(Failback {
                probe: CallState::At(next),
                index: 0,
                passes: 0,
            })
        });
        let Some((host, _)) = detour.avoided.get(failback.index % detour.avoided.len()) else {
            return;
        };
        if failback.passes >= PASSES_NEEDED {
            if is_free {
                out.push(Effect::Log(LogEvent::RouteRepaired { host: host.clone() }));
                let change = NodeChange::Detour(Box::new(detour.without(host)));
                self.propose(None, vec![change], AfterCommit::Idle, out);
            }
        } else if failback.probe.is_due(context.now) {
            if node.maintenance && !sync::needs_recovery(&node) || node.is_locked() {
                failback.probe = CallState::At(next);
            } else if &**host == context.host {
                // This conductor is on the avoided list but manages the node anyway, so its own
                // reads serve as the probe.
                failback.record_probe(self.confirmed.is_some(), next);
            } else {
                let ticket = self.contact.ticket();
                failback.probe = CallState::Sent(ticket);
                out.push(Effect::Probe {
                    ticket,
                    prober: Prober::Host(host.clone()),
                    is_urgent: false,
                });
            }
        }
    }
}

impl Outage {
    /// Records that a call which began at `started` got no response.
    fn failed(&mut self, is_confirmation: bool, started: Mono) {
        self.failures = self.failures.saturating_add(1);
        match &self.state {
            // While the BMC's circuit breaker is open, it allows only an occasional attempt. Other
            // calls might use up all these attempts, so that the confirming call is never sent. So
            // the failure of any call that began after the probe counts as confirmation too.
            OutageState::Confirming { host, since, read }
                if is_confirmation || matches!(read, CallState::At(_)) && started >= *since =>
            {
                self.state = OutageState::Moving(host.clone());
            }
            OutageState::Waiting if !self.has_round => {
                self.state = OutageState::Due(FIRST_ROUND_PROBES)
            }
            OutageState::Waiting if self.needs_repeat || self.failures >= FAILURES_PER_PROBE => {
                (self.state, self.needs_repeat) = (OutageState::Due(1), false);
            }
            _ => {}
        }
    }
}

impl Failback {
    fn record_probe(&mut self, has_passed: bool, next: Mono) {
        self.probe = CallState::At(next);
        if has_passed {
            self.passes += 1;
        } else {
            (self.passes, self.index) = (0, self.index.wrapping_add(1));
        }
    }
}
