//! If a BMC does not respond, another conductor probes it, and the node moves there if the probe
//! succeeds (ADR 40).
//!
//! Nothing is proposed unless a call fails here, a probe succeeds there, and another call fails
//! here, in this order. So a BMC that restarts or is dead does not move its node.

use super::{Context, Effect, NodeCore, Note, Phase, READ_LOST_AFTER, ReadError, Then, sync};
use crate::command::NodeChange;
use crate::env::Mono;
use crate::ids::Ticket;
use crate::machine::{Answer, BmcError, Call};
use crate::node::detour::{self, Detour};
use crate::node::interface::{Probed, Prober};
use crate::node::work::{RETRY_AFTER, can_be_handed_over};
use crate::pool::Priority;
use crate::port::node::Reach;
use std::time::Duration;

/// The number of conductors that probe after the first failure. One is not enough, because two
/// conductors may share a broken route.
const ROUND: usize = 2;

/// If a conductor could not make its probe, the next failure causes another one, at most this many
/// times.
const REPEATS_MAX: u8 = 2;

/// After the first round, there is one probe per this many failed calls, so a dead rack gets 25 %
/// more calls.
const FAILURES_PER_PROBE: u32 = 4;

/// The number of consecutive probes that an avoided conductor must pass. A single one proves little
/// about a flapping route.
const PASSES_NEEDED: u8 = 2;

/// The time between the probes of avoided conductors if `power_failure_recovery_interval` is 0. It
/// equals the default of that option.
const RETURN_INTERVAL: Duration = Duration::from_secs(300);

/// The probing state while the BMC does not respond to this conductor.
#[derive(Clone, Debug, Default)]
pub(super) struct Outage {
    step: Step,
    /// Failed calls since the last probe.
    failures: u32,
    /// The number of probes so far, which selects the next conductor.
    probes: usize,
    /// Whether the first round has been made.
    has_round: bool,
    /// Whether a probe is to be repeated.
    is_owed: bool,
    repeats: u8,
}

#[derive(Clone, Debug, Default)]
enum Step {
    /// Waiting for further failures.
    #[default]
    Waiting,
    /// This many conductors are to probe, one after another.
    Due(usize),
    /// A probe is in flight, and `left` more may follow.
    Asking {
        ticket: Ticket,
        left: usize,
        since: Mono,
    },
    /// `host` has reached the BMC, so this conductor makes the same call to confirm that it cannot.
    /// An ordinary read has a shorter timeout, and may fail merely because the BMC has become slow.
    Confirming {
        host: Box<str>,
        since: Mono,
        read: Read,
    },
    /// The node is to move, because the named conductor has reached the BMC and this one has not.
    Moving(Box<str>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Read {
    At(Mono),
    Sent(Ticket),
}

impl Read {
    fn is_due(self, now: Mono) -> bool {
        matches!(self, Self::At(at) if at <= now)
    }
}

/// The state of the probes that check whether an avoided conductor can take the node back.
#[derive(Clone, Debug)]
pub(super) struct Return {
    probe: Read,
    /// Selects the avoided conductor.
    index: usize,
    passes: u8,
}

impl NodeCore {
    /// Updates the outage state from the result of a call. Returns whether the call was this
    /// module's confirmation, which nothing else waits for.
    pub(super) fn note_reach(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        result: &Result<Answer, ReadError>,
        rtt: Duration,
    ) -> bool {
        let mut is_own = false;
        if let Some(Step::Confirming { read, .. }) = self.outage.as_mut().map(|one| &mut one.step)
            && *read == Read::Sent(ticket)
        {
            // Schedule a retry, in case the call was never sent. If it was, the `match` below
            // replaces this state.
            *read = Read::At(context.now + RETRY_AFTER);
            is_own = true;
        }
        // Ignore failed sensor calls: a BMC may be slow only at those.
        let counts = context.level >= detour::LEVEL && self.sensing_for(ticket).is_none();
        match result {
            Err(ReadError::Bmc(BmcError::Silent { .. } | BmcError::Unreachable { .. }))
                if counts =>
            {
                let outage = self.outage.get_or_insert_default();
                outage.failed(is_own, context.now - rtt);
            }
            // A refusal also proves that the route works.
            Ok(Answer::Power(_))
            | Err(ReadError::Bmc(BmcError::Refused { .. } | BmcError::Busy { .. })) => {
                self.outage = None;
            }
            _ => {}
        }
        is_own
    }

    /// Schedules a probe now, because power sync will set a fault after its next failure.
    pub(super) fn ask_before_fault(&mut self) {
        if let Some(outage) = &mut self.outage
            && matches!(outage.step, Step::Waiting)
        {
            outage.step = Step::Due(1);
        }
    }

    /// Whether another conductor is probing the BMC, or has reached it.
    pub(super) fn awaits_second_opinion(&self) -> bool {
        let step = self.outage.as_ref().map(|outage| &outage.step);
        matches!(
            step,
            Some(Step::Asking { .. } | Step::Confirming { .. } | Step::Moving(_))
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
        if let Some(Reach::Refused(refusal)) = probed.as_ref().map(|probed| &probed.reach) {
            let result = Err(ReadError::Bmc(refusal.into()));
            self.note_password(context, ticket, result, out);
        }
        let has_reached = |probed: &Probed| probed.reach.has_reached();
        let at = self.next_return_probe(context);
        if let Some(way) = &mut self.returning
            && way.probe == Read::Sent(ticket)
        {
            way.note(probed.as_ref().is_some_and(has_reached), at);
            return;
        }
        let Some(outage) = &mut self.outage else {
            return;
        };
        let left = match outage.step {
            Step::Asking {
                ticket: asked,
                left,
                ..
            } if asked == ticket => left,
            _ => return,
        };
        outage.step = match probed {
            Some(probed) if has_reached(&probed) => Step::Confirming {
                host: probed.host,
                since: context.now,
                read: Read::At(context.now),
            },
            Some(probed) => {
                if probed.reach == Reach::Unknown && outage.repeats < REPEATS_MAX {
                    outage.repeats += 1;
                    outage.is_owed = true;
                }
                if left > 0 && probed.others > ROUND - left {
                    Step::Due(left)
                } else {
                    Step::Waiting
                }
            }
            // This conductor is alone in its group, so another round at the next failure costs
            // nothing.
            None => {
                outage.has_round = false;
                Step::Waiting
            }
        };
    }

    /// Sends the probe or the confirmation that is due, or moves the node.
    pub(super) fn follow_route(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if !context.is_owner {
            return;
        }
        let Some(mut outage) = self.outage.take() else {
            self.follow_return(context, out);
            return;
        };
        let now = context.now;
        match &mut outage.step {
            // An operator has pinned the node here, and the record already shows the broken route.
            Step::Due(_) if self.is_pinned_here(context) && self.record.avoids(context.host) => {
                outage.step = Step::Waiting;
            }
            Step::Due(count) => {
                let (ticket, left) = (self.contact.ticket(), *count - 1);
                out.push(Effect::Probe {
                    ticket,
                    prober: Prober::Other(outage.probes),
                    is_urgent: self.record.is_locked(),
                });
                outage.has_round |= left > 0;
                (outage.failures, outage.probes) = (0, outage.probes.wrapping_add(1));
                let since = now;
                outage.step = Step::Asking {
                    ticket,
                    left,
                    since,
                };
            }
            Step::Asking { since, .. } | Step::Confirming { since, .. }
                if now.since(*since) >= READ_LOST_AFTER =>
            {
                outage.step = Step::Waiting;
            }
            Step::Confirming { read, .. } if read.is_due(now) => {
                *read = Read::Sent(self.contact.call(Call::LogIn, Priority::User, out));
            }
            Step::Moving(host) => self.move_away(context, host, out),
            Step::Waiting | Step::Asking { .. } | Step::Confirming { .. } => {}
        }
        self.outage = Some(outage);
    }

    /// Returns when [`Self::follow_route`] has to run next, unless a response comes first.
    pub(super) fn route_due(&self, context: Context<'_>) -> Option<Mono> {
        let read = match self.outage.as_ref().map(|outage| &outage.step) {
            Some(Step::Confirming { read, .. }) => *read,
            Some(_) => return None,
            None => self.returning.as_ref()?.probe,
        };
        match read {
            Read::At(at) if at > context.now => Some(at),
            Read::At(_) | Read::Sent(_) => None,
        }
    }

    /// Resets the probing state, after the list of avoided conductors or the BMC settings have
    /// changed.
    pub(super) fn restart_route(&mut self) {
        (self.outage, self.returning) = (None, None);
    }

    fn is_pinned_here(&self, context: Context<'_>) -> bool {
        self.record.pin.as_deref() == Some(context.host)
    }

    fn detour(&self) -> Detour {
        self.record.detour.as_deref().cloned().unwrap_or_default()
    }

    fn is_free(&self, context: Context<'_>) -> bool {
        matches!(self.phase, Phase::Idle) && !self.record.is_locked() && !self.is_held(context.now)
    }

    /// Proposes to move the node away. Running work moves with it if the next conductor can resume
    /// the work; otherwise the move waits.
    fn move_away(&mut self, context: Context<'_>, to: &str, out: &mut Vec<Effect>) {
        let mut changes = Vec::new();
        match std::mem::take(&mut self.phase) {
            Phase::Working(work)
                if can_be_handed_over(&self.record)
                    && work.can_be_interrupted()
                    && !self.is_pinned_here(context) =>
            {
                changes.push(NodeChange::ReleaseIntent(work.intent));
                self.drop_work(&work, out);
                // Without a backoff, this core would claim the lock that it has just released.
                self.hold(context);
            }
            other => {
                self.phase = other;
                if !self.is_free(context) {
                    return;
                }
            }
        }
        let detour = self.detour().after_move(context.host, to, context.wall);
        changes.push(NodeChange::Detour(Box::new(detour)));
        out.push(Effect::Note(Note::RouteBroken {
            reached_by: to.into(),
        }));
        self.propose(None, changes, Then::Rest, out);
    }

    fn next_return_probe(&self, context: Context<'_>) -> Mono {
        let shortest = context.knobs.recovery_interval.unwrap_or(RETURN_INTERVAL);
        context.now + self.detour().probe_interval(shortest)
    }

    /// Lets the avoided conductors probe in turn while the BMC responds to this conductor, and
    /// takes those that pass off the list.
    fn follow_return(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let node = self.record.clone();
        let Some(detour) = node.detour.as_ref().filter(|one| !one.avoided.is_empty()) else {
            return;
        };
        let next = self.next_return_probe(context);
        let is_free = self.is_free(context);
        let way = self.returning.get_or_insert_with(|| {
            Box::new(Return {
                probe: Read::At(next),
                index: 0,
                passes: 0,
            })
        });
        let Some((host, _)) = detour.avoided.get(way.index % detour.avoided.len()) else {
            return;
        };
        if way.passes >= PASSES_NEEDED {
            if is_free {
                out.push(Effect::Note(Note::RouteRepaired { host: host.clone() }));
                let change = NodeChange::Detour(Box::new(detour.without(host)));
                self.propose(None, vec![change], Then::Rest, out);
            }
        } else if way.probe.is_due(context.now) {
            if node.maintenance && !sync::needs_recovery(&node) || node.is_locked() {
                way.probe = Read::At(next);
            } else if &**host == context.host {
                // This conductor owns the node although it is avoided, so its own reads serve as
                // the probe.
                way.note(self.confirmed.is_some(), next);
            } else {
                let ticket = self.contact.ticket();
                way.probe = Read::Sent(ticket);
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
        match &self.step {
            // While the circuit breaker is open, other calls may always take the one attempt that
            // it allows, so their failure counts as confirmation too.
            Step::Confirming { host, since, read }
                if is_confirmation || matches!(read, Read::At(_)) && started >= *since =>
            {
                self.step = Step::Moving(host.clone());
            }
            Step::Waiting if !self.has_round => self.step = Step::Due(ROUND),
            Step::Waiting if self.is_owed || self.failures >= FAILURES_PER_PROBE => {
                (self.step, self.is_owed) = (Step::Due(1), false);
            }
            _ => {}
        }
    }
}

impl Return {
    fn note(&mut self, has_passed: bool, next: Mono) {
        self.probe = Read::At(next);
        if has_passed {
            self.passes += 1;
        } else {
            (self.passes, self.index) = (0, self.index.wrapping_add(1));
        }
    }
}
