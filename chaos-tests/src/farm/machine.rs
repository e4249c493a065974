//! One machine of the farm: the fake machine of `baton-flows`, and a list of the commands that it
//! has received (the ledger).

use super::{Account, ProcessId};
use crate::trace::{Trace, short};
use crate::world::net::Host;
use baton_flows::machine::{self, Durations, Edge, Event};
use baton_flows::rng::Rng;
use baton_model::env::Mono;
use baton_model::ids::{Epoch, NodeId};
use baton_model::machine::{BmcCommand, BmcSession, Call, Health, PowerAction, PowerReading};
use baton_model::node::record::NodeRecord;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

/// How long a machine takes to change its power, in milliseconds.
const CHANGE_MS: (u64, u64) = (50, 2500);

/// The duration of a slow power change, which is one change in ten.
const SLOW_CHANGE_MS: (u64, u64) = (2500, 5000);

/// No machine of the farm is provisioned, so it needs no boot files from its node.
static NO_NODE: LazyLock<NodeRecord> = LazyLock::new(NodeRecord::default);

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
    hardware: machine::Machine,
    /// The number of journal entries that were copied to the trace.
    traced: usize,
    /// Whether the BMC ignores all requests.
    pub(super) silent: bool,
    /// When each conductor last read the machine's power state.
    reads: BTreeMap<Host, u64>,
    chance: Rng,
}

impl Machine {
    pub(super) fn new(node: NodeId, on: bool, chance: Rng) -> Self {
        let mut hardware = machine::Machine::new(&NO_NODE, on, Durations::default());
        hardware.switching.is_shown = true;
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
            hardware,
            traced: 0,
            health: None,
            silent: false,
            reads: BTreeMap::new(),
            chance,
        }
    }

    /// Returns the power state, including the transitional states.
    #[must_use]
    pub const fn reading(&self) -> PowerReading {
        self.hardware.reading()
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
    pub(super) fn session(&mut self, mut known: Option<u32>) -> u32 {
        drop(self.hardware.call_bmc(&mut known, &Call::ReadPower));
        known.unwrap_or_default()
    }

    pub(super) fn has_session(&self, session: u32) -> bool {
        self.hardware.has_session(session)
    }

    pub(super) fn end_session(&mut self, session: u32) {
        let end = Call::EndSession(BmcSession::Ipmi(session));
        drop(self.hardware.call_bmc(&mut None, &end));
    }

    /// Advances the machine to `now`, and copies its power changes to the trace.
    pub(super) fn settle(&mut self, now: u64, trace: &Trace) {
        self.hardware.advance(Mono(now), &NO_NODE);
        let journal = self.hardware.journal();
        for (_, event) in &journal[std::mem::replace(&mut self.traced, journal.len())..] {
            if let Event::Power {
                edge, is_commanded, ..
            } = *event
            {
                let (cause, command) = match is_commanded {
                    false => ("by its button", None),
                    true => ("as commanded", self.ledger.last()),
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
    }

    pub(super) fn press(&mut self, now: u64, trace: &Trace) {
        match self.hardware.is_on() {
            true => self.hardware.switch_off_by_hand(),
            false => self.hardware.switch_on_by_hand(),
        }
        self.settle(now, trace);
    }

    /// Executes a command whose session is open.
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
        self.hardware.switching.takes = Duration::from_millis(self.chance.between(low, high));
        let (command, session) = (BmcCommand::Power(action), BmcSession::Unbound);
        drop(
            self.hardware
                .call_bmc(&mut None, &Call::Send { command, session }),
        );
        self.settle(arrived, trace);
    }
}
