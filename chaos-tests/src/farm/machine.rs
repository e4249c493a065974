//! One simulated machine: the power model of `baton-bmc-sim`, a list of the commands that it
//! received (the ledger), and the login sessions of its BMC.

use super::{Account, ProcessId};
use crate::rng::Rng;
use crate::trace::{Trace, short};
use crate::world::net::Host;
use baton_bmc_sim::journal::{Edge, JournalEvent, Origin, Via};
use baton_bmc_sim::machine::{self, Timing};
use baton_model::env::Mono;
use baton_model::ids::{Epoch, NodeId};
use baton_model::machine::{Health, PowerAction, PowerReading};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a machine takes to change its power, in milliseconds.
const CHANGE_MS: (u64, u64) = (50, 2500);

/// The duration of a slow power change, which is one change in ten.
const SLOW_CHANGE_MS: (u64, u64) = (2500, 5000);

/// The capacity of the power model's event log (journal). Entries need to stay there only until
/// they are copied to the simulation's trace, and one event writes at most three entries.
const JOURNAL: u16 = 8;

/// A command that reached a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Received {
    /// When the conductor sent the command.
    pub sent: u64,
    /// When it arrived.
    pub arrived: u64,
    /// The process that sent the command.
    pub from: ProcessId,
    /// The node's epoch, a number that increases each time another conductor takes over the node.
    /// This is the value at the time when the sender last checked its lease (its right to act).
    /// `None` if the sender never checked its lease.
    pub epoch: Option<Epoch>,
    /// The requested power action.
    pub action: PowerAction,
}

/// A change of a machine's power.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Switch {
    /// When it happened.
    pub at: u64,
    /// Whether the machine is on afterwards.
    pub is_on: bool,
    /// Its cause; `None` for the power button.
    pub command: Option<Received>,
}

/// A simulated machine with its BMC. The machine is only powered on and off, and is never
/// provisioned.
#[derive(Clone, Debug)]
pub struct Machine {
    /// The id of the machine's node.
    pub node: NodeId,
    /// Every command, in the order of arrival.
    pub ledger: Vec<Received>,
    /// The initial power state, and every change.
    pub switches: Vec<Switch>,
    pub(super) health: Option<Health>,
    /// The account of its BMC.
    pub account: Account,
    /// The arrival time and the sending host of each power read, including reads that the BMC
    /// ignored.
    pub calls: Vec<(u64, Host)>,
    power: machine::Machine,
    /// The power state at the last call of `settle`.
    reading: PowerReading,
    /// The number of the last journal entry that was copied to the trace.
    traced: u64,
    /// Whether the BMC ignores all requests.
    pub(super) silent: bool,
    sessions: BTreeSet<u32>,
    next_session: u32,
    /// When each conductor last read the machine's power state.
    reads: BTreeMap<Host, u64>,
    chance: Rng,
}

impl Machine {
    pub(super) fn new(node: NodeId, on: bool, chance: Rng) -> Self {
        Self {
            node,
            ledger: Vec::new(),
            switches: vec![Switch {
                at: 0,
                is_on: on,
                command: None,
            }],
            account: Account::default(),
            calls: Vec::new(),
            power: machine::Machine::new(on, Timing::INSTANT, JOURNAL),
            reading: if on {
                PowerReading::On
            } else {
                PowerReading::Off
            },
            traced: 0,
            health: None,
            silent: false,
            sessions: BTreeSet::new(),
            next_session: 1,
            reads: BTreeMap::new(),
            chance,
        }
    }

    /// Returns the power state, including the transitional states.
    #[must_use]
    pub const fn reading(&self) -> PowerReading {
        self.reading
    }

    /// Returns when the conductor on `host` last read the machine's power state.
    #[must_use]
    pub fn read_by(&self, host: Host) -> Option<u64> {
        self.reads.get(&host).copied()
    }

    pub(super) fn record_read(&mut self, host: Host, now: u64) {
        self.reads.insert(host, now);
    }

    /// Returns `known` if that session is open, and otherwise opens a new session.
    pub(super) fn session(&mut self, known: Option<u32>) -> u32 {
        if let Some(known) = known.filter(|known| self.sessions.contains(known)) {
            return known;
        }
        let new = self.next_session;
        self.next_session += 1;
        self.sessions.insert(new);
        new
    }

    pub(super) fn has_session(&self, session: u32) -> bool {
        self.sessions.contains(&session)
    }

    pub(super) fn end_session(&mut self, session: u32) {
        self.sessions.remove(&session);
    }

    /// Advances the machine to `now`, and copies its power changes to the trace.
    pub(super) fn settle(&mut self, now: u64, trace: &Trace) {
        self.reading = self.power.power(Mono(now));
        let journal = self.power.journal(Mono(now));
        for entry in journal.after(self.traced) {
            if let JournalEvent::Edge(edge) = entry.event {
                let (cause, command) = match entry.origin.via {
                    Via::BehindTheBack => ("by its button", None),
                    Via::Ipmi | Via::Redfish | Via::Control => ("as commanded", self.ledger.last()),
                };
                self.switches.push(Switch {
                    at: now,
                    is_on: edge != Edge::Off,
                    command: command.copied(),
                });
                trace.log(format_args!(
                    "machine {}: {edge:?}, {cause}",
                    short(self.node)
                ));
            }
        }
        self.traced = journal.written();
    }

    pub(super) fn press(&mut self, now: u64, trace: &Trace) {
        let on = self.power.is_on(Mono(now));
        self.power.force(Mono(now), !on, Origin::BEHIND_THE_BACK);
        self.settle(now, trace);
    }

    /// Executes a command. If the power change of an older command is still in progress, the new
    /// command replaces that change.
    pub(super) fn command(&mut self, received: Received, trace: &Trace) {
        let Received {
            from,
            epoch,
            action,
            arrived,
            ..
        } = received;
        let tenure = epoch.map_or_else(|| "none".to_owned(), |epoch| epoch.to_string());
        trace.log(format_args!(
            "machine {} is told `{action}` by conductor {} (boot {}, epoch {tenure})",
            short(self.node),
            from.host,
            from.boot
        ));
        self.ledger.push(received);
        let (low, high) = if self.chance.chance(10) {
            SLOW_CHANGE_MS
        } else {
            CHANGE_MS
        };
        let delay = Duration::from_millis(self.chance.between(low, high));
        self.power.set_timing(Timing {
            cycle: Duration::ZERO,
            ..Timing::each(delay)
        });
        let origin = Origin {
            via: Via::Ipmi,
            ..Origin::BEHIND_THE_BACK
        };
        self.power.command(Mono(arrived), action, origin);
        self.settle(arrived, trace);
    }
}
