//! The power of the fake machine, and the ways in which its BMC fails to change it.

use super::bmc::{NAME, declined};
use super::{Edge, Event, Machine, System};
use baton_model::env::Mono;
use baton_model::machine::{BmcCommand, BmcError, BootDevice, PowerAction, PowerReading};
use std::time::Duration;

/// How a machine goes on and off.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Switching {
    /// The time from the command to the change. A command for the former state cancels the change.
    pub takes: Duration,
    /// Whether the BMC reports `PoweringOn` or `PoweringOff` meanwhile, and not the former state.
    pub is_shown: bool,
}

/// What becomes of a command.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Handling {
    /// It is carried out.
    Obeyed,
    /// It is confirmed, and has no effect.
    Dropped,
    /// It gets an error that no retry helps with.
    Refused,
    /// It gets 503.
    Busy,
}

/// A class of commands.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Commands {
    /// Power-ons.
    Start,
    /// Hard power-offs.
    Stop,
    /// All commands.
    Any,
}

/// A single failure of the BMC: what it does with the next command of a class.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Quirk(pub Handling, pub Commands);

impl Quirk {
    /// Every quirk.
    #[must_use]
    pub fn all() -> Vec<Self> {
        let classes = [Commands::Start, Commands::Stop, Commands::Any];
        let handlings = [Handling::Dropped, Handling::Refused, Handling::Busy];
        let rows = handlings.map(|handling| classes.map(|class| Self(handling, class)));
        rows.concat()
    }

    fn hits(self, action: Option<PowerAction>) -> bool {
        match self.1 {
            Commands::Start => action == Some(PowerAction::On),
            Commands::Stop => action == Some(PowerAction::Off),
            Commands::Any => true,
        }
    }
}

impl Machine {
    /// Returns the power state that the BMC reports.
    #[must_use]
    pub const fn reading(&self) -> PowerReading {
        match (self.is_on, self.is_switching() && self.switching.is_shown) {
            (true, false) => PowerReading::On,
            (false, false) => PowerReading::Off,
            (true, true) => PowerReading::PoweringOff,
            (false, true) => PowerReading::PoweringOn,
        }
    }

    /// Whether a commanded change of the power has yet to happen.
    #[must_use]
    pub const fn is_switching(&self) -> bool {
        self.switches_at.is_some()
    }

    /// Switches the machine off, as a person at the rack would.
    pub fn switch_off_by_hand(&mut self) {
        // A machine that is starting has power already, so the journal shows its loss.
        self.is_on |= self.switches_at.is_some();
        self.switch(Edge::Off, false);
    }

    /// Switches the machine on, as a person at the rack or its power restore policy would.
    pub fn switch_on_by_hand(&mut self) {
        self.switch(Edge::On, false);
    }

    /// Records a command, and returns whether it is to be carried out.
    pub(super) fn receive(&mut self, command: &BmcCommand) -> Result<bool, BmcError> {
        let action = match command {
            BmcCommand::Power(action) => Some(*action),
            _ => None,
        };
        let is_soft = matches!(action, Some(PowerAction::SoftOff | PowerAction::SoftReset));
        let handling = match self.quirk.take_if(|quirk| quirk.hits(action)) {
            Some(Quirk(handling, _)) => handling,
            None if is_soft && self.hangs => Handling::Dropped,
            None if action == Some(PowerAction::Off) && self.dropped_stops > 0 => {
                self.dropped_stops -= 1;
                Handling::Dropped
            }
            None => Handling::Obeyed,
        };
        if action.is_some() || handling != Handling::Obeyed {
            self.record(Event::Command(action, handling));
        }
        match handling {
            Handling::Obeyed | Handling::Dropped => Ok(handling == Handling::Obeyed),
            Handling::Refused => Err(declined(command.operation(), "not in this state")),
            Handling::Busy => Err(BmcError::Busy {
                bmc: NAME.into(),
                reason: "try again".into(),
                retry_after: None,
            }),
        }
    }

    /// Carries out a power command.
    pub(super) fn power(&mut self, action: PowerAction) -> Result<(), &'static str> {
        match action {
            PowerAction::On => self.begin_switch(true),
            PowerAction::Off | PowerAction::SoftOff => self.begin_switch(false),
            // IPMI 2.0 §28.3: a reset does not switch a machine on.
            _ if !self.is_on => return Err("the machine is off"),
            PowerAction::Reset | PowerAction::SoftReset => self.switch(Edge::Reset, true),
            PowerAction::Cycle => {
                self.switch(Edge::Off, true);
                self.switch(Edge::On, true);
            }
            PowerAction::Nmi => {}
        }
        Ok(())
    }

    fn begin_switch(&mut self, on: bool) {
        let at = self.switches_at.unwrap_or(self.now + self.switching.takes);
        self.switches_at = (self.is_on != on).then_some(at);
        self.advance_power(self.now);
    }

    pub(super) fn advance_power(&mut self, now: Mono) {
        if let Some(at) = self.switches_at.take_if(|at| *at <= now) {
            self.now = at;
            self.switch(if self.is_on { Edge::Off } else { Edge::On }, true);
        }
    }

    pub(super) fn switch(&mut self, edge: Edge, is_commanded: bool) {
        if self.is_on == (edge == Edge::On) {
            return;
        }
        self.record(Event::Power {
            edge,
            is_commanded,
            in_job: self.is_known_to_write(),
        });
        (self.is_on, self.switches_at) = (edge != Edge::Off, None);
        self.hangs &= self.is_on && edge == Edge::On;
        (self.system, self.agent, self.self_test) = (System::Nothing, None, None);
        if self.is_on {
            let device = self
                .boot_order
                .map_or(BootDevice::Disk, |order| order.device);
            self.boot_order.take_if(|order| !order.persistent);
            self.self_test = Some((self.now + self.durations.self_test, device));
            if let Some(next) = self.next_bios.take() {
                self.bios = next;
            }
            self.jobs.machine_starts(self.now);
        }
    }
}
