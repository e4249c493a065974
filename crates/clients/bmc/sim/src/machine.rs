//! One simulated machine: its power, the delays of its power supply and operating system, and its
//! journal of power commands and edges (actual changes of the power).
//!
//! This module has no I/O or clock: time is an argument, so the chaos tests can drive it without
//! sockets. Delayed changes are applied lazily by [`Machine::settle`], which records each edge with
//! the time at which the edge was due, not the time of the call.

use super::journal::{Edge, Journal, JournalEvent, Origin, Outcome};
use baton_model::env::Mono;
use baton_model::machine::{PowerAction, PowerReading};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// How the machine reacts to a soft-off, which asks its operating system to shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SoftOff {
    /// Shuts down and powers off after this long.
    After(Duration),
    /// Ignores the soft-off; the BMC still acknowledges the command.
    Ignored,
    /// The BMC refuses the command.
    Refused,
}

/// How long power changes take. A change with a duration of zero is already complete when
/// `Machine::command` returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// From the command until the machine is on.
    pub on: Duration,
    /// From the command until the machine is off.
    pub off: Duration,
    /// How long the machine stays off during a power cycle.
    pub cycle: Duration,
    /// From the command until the reset happens.
    pub reset: Duration,
    /// The reaction to a soft-off.
    pub soft_off: SoftOff,
}

impl Timing {
    /// Everything happens at once.
    pub const INSTANT: Self = Self::each(Duration::ZERO);

    /// Returns a timing in which every change takes `delay`.
    #[must_use]
    pub const fn each(delay: Duration) -> Self {
        Self {
            on: delay,
            off: delay,
            cycle: delay,
            reset: delay,
            soft_off: SoftOff::After(delay),
        }
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self::INSTANT
    }
}

/// How long the power button must be held until the power is cut (ACPI).
const BUTTON_OVERRIDE: Duration = Duration::from_secs(4);

#[derive(Clone, Debug)]
struct PendingEdge {
    due: Mono,
    edge: Edge,
    origin: Origin,
}

/// The power state and journal of a simulated machine.
#[derive(Clone, Debug)]
pub struct Machine {
    on: bool,
    /// Number of boots so far.
    starts: u32,
    /// The time of the last boot; `None` if the machine has been running from the beginning.
    started_at: Option<Mono>,
    settled_at: Mono,
    pending: VecDeque<PendingEdge>, // at most two: a cycle is off, then on
    timing: Timing,
    button_held_until: Mono,
    journal: Journal,
    /// Wakes the task that publishes the BMC's events, if there is one.
    pub(crate) changed: Option<Arc<Notify>>,
}

impl Machine {
    /// Creates a machine with no pending power change.
    #[must_use]
    pub const fn new(on: bool, timing: Timing, journal_capacity: u16) -> Self {
        Self {
            on,
            starts: 0,
            started_at: None,
            settled_at: Mono(0),
            pending: VecDeque::new(),
            timing,
            button_held_until: Mono(0),
            journal: Journal::new(journal_capacity),
            changed: None,
        }
    }

    /// Applies every change that is due by `now`.
    pub fn settle(&mut self, now: Mono) {
        self.settled_at = now;
        while let Some(step) = self.pending.pop_front_if(|step| step.due <= now) {
            self.edge(step.due, step.edge, step.origin);
        }
    }

    /// The true power state, transitions included.
    pub fn power(&mut self, now: Mono) -> PowerReading {
        self.settle(now);
        match (self.on, self.pending.front().map(|step| step.edge)) {
            (true, Some(Edge::Off)) => PowerReading::PoweringOff,
            (false, Some(Edge::On)) => PowerReading::PoweringOn,
            (true, _) => PowerReading::On,
            (false, _) => PowerReading::Off,
        }
    }

    /// Whether the machine has power right now. While the machine is powering on or off, this
    /// returns the state from before the change.
    pub fn is_on(&mut self, now: Mono) -> bool {
        self.settle(now);
        self.on
    }

    /// Executes a power command. It replaces any pending change of an earlier command.
    pub fn command(&mut self, now: Mono, action: PowerAction, origin: Origin) -> Outcome {
        self.settle(now);
        self.notify();
        let timing = self.timing;
        let outcome = match action {
            PowerAction::On => self.turn(now, Edge::On, timing.on, &origin),
            PowerAction::Off => self.turn(now, Edge::Off, timing.off, &origin),
            PowerAction::SoftOff => match timing.soft_off {
                SoftOff::After(delay) => self.turn(now, Edge::Off, delay, &origin),
                SoftOff::Ignored => Outcome::Ignored,
                SoftOff::Refused => Outcome::Refused,
            },
            PowerAction::Reset => self.disturb(now, Edge::Reset, timing.reset, &origin),
            PowerAction::SoftReset => match timing.soft_off {
                SoftOff::After(delay) => self.disturb(now, Edge::Reset, delay, &origin),
                SoftOff::Ignored => Outcome::Ignored,
                SoftOff::Refused => Outcome::Refused,
            },
            PowerAction::Nmi => self.disturb(now, Edge::Nmi, Duration::ZERO, &origin),
            PowerAction::Cycle => {
                let outcome = self.disturb(now, Edge::Off, timing.off, &origin);
                if outcome == Outcome::Started {
                    self.pending.push_back(PendingEdge {
                        due: now + timing.off + timing.cycle + timing.on,
                        edge: Edge::On,
                        origin: origin.clone(),
                    });
                }
                outcome
            }
        };
        self.journal
            .write(now, JournalEvent::Command(action, outcome), origin);
        self.settle(now);
        outcome
    }

    /// Executes a hard power-off by holding the power button.
    pub(crate) fn hold_button(&mut self, now: Mono, origin: Origin) -> Outcome {
        let usual = self.timing;
        self.timing.off = usual.off.max(BUTTON_OVERRIDE);
        let outcome = self.command(now, PowerAction::Off, origin);
        (self.timing, self.button_held_until) = (usual, self.next_change().unwrap_or(now));
        outcome
    }

    pub(crate) fn is_button_held(&self, now: Mono) -> bool {
        now < self.button_held_until && !self.pending.is_empty()
    }

    /// Records a command that the BMC acknowledged without passing it to the machine (an injected
    /// fault).
    pub fn ignored(&mut self, now: Mono, action: PowerAction, origin: Origin) {
        self.settle(now);
        self.journal
            .write(now, JournalEvent::Command(action, Outcome::Ignored), origin);
    }

    /// Changes the power at once, without a BMC command. This simulates the power button, a tripped
    /// fuse, or a shutdown by the operating system.
    pub fn force(&mut self, now: Mono, on: bool, origin: Origin) {
        self.settle(now);
        self.notify();
        self.pending.clear();
        if self.on != on {
            self.edge(now, if on { Edge::On } else { Edge::Off }, origin);
        }
    }

    /// Applies the changes that are due by `now`, and returns the journal.
    pub fn journal(&mut self, now: Mono) -> &Journal {
        self.settle(now);
        &self.journal
    }

    /// Returns the number of boots, as of the last call of `settle`.
    #[must_use]
    pub const fn starts(&self) -> u32 {
        self.starts
    }

    /// Returns the time since the last boot, as of the last call of `settle`; `None` if it is off.
    pub(crate) fn uptime(&self) -> Option<Duration> {
        let since = |at| self.settled_at.since(at);
        self.on
            .then(|| self.started_at.map_or(Duration::MAX, since))
    }

    /// Returns when the next delayed change is due.
    pub(crate) fn next_change(&self) -> Option<Mono> {
        self.pending.front().map(|step| step.due)
    }

    pub(crate) fn notify(&self) {
        if let Some(changed) = &self.changed {
            changed.notify_one();
        }
    }

    fn turn(&mut self, now: Mono, edge: Edge, delay: Duration, origin: &Origin) -> Outcome {
        let wanted = edge == Edge::On;
        let heading = self.pending.back().map_or(self.on, |step| match step.edge {
            Edge::On => true,
            Edge::Off => false,
            Edge::Reset | Edge::Nmi => self.on,
        });
        if heading == wanted && (self.on == wanted || !self.pending.is_empty()) {
            let sooner = now + delay;
            if let Some(step) = self.pending.back_mut()
                && step.edge == edge
                && step.due > sooner
            {
                step.due = sooner; // a hard off overtakes the soft one that is still shutting down
                step.origin = origin.clone();
                return Outcome::Started;
            }
            return Outcome::AlreadyThere;
        }
        self.pending.clear();
        if self.on == wanted {
            return Outcome::Started; // the command cancels a pending change
        }
        self.pending.push_back(PendingEdge {
            due: now + delay,
            edge,
            origin: origin.clone(),
        });
        Outcome::Started
    }

    fn disturb(&mut self, now: Mono, edge: Edge, delay: Duration, origin: &Origin) -> Outcome {
        if !self.on {
            return Outcome::NeedsPower;
        }
        self.pending.clear();
        self.pending.push_back(PendingEdge {
            due: now + delay,
            edge,
            origin: origin.clone(),
        });
        Outcome::Started
    }

    fn edge(&mut self, at: Mono, edge: Edge, origin: Origin) {
        match edge {
            Edge::On | Edge::Reset => {
                self.on |= edge == Edge::On;
                self.starts = self.starts.wrapping_add(1);
                self.started_at = Some(at);
            }
            Edge::Off => self.on = false,
            Edge::Nmi => {}
        }
        self.journal.write(at, JournalEvent::Edge(edge), origin);
    }
}

#[cfg(test)]
mod tests;
