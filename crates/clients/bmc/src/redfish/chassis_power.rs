//! Decides for how long a chassis that is on contradicts a system that is off (ADR 69).

use super::decode;
use baton_model::machine::{PowerAction, PowerReading};
use hyper::Uri;
use serde_json::Value;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// How long the chassis can contradict the system. x86-power-control holds the button for at most
/// this time.
pub(super) const LAG_MAX: Duration = Duration::from_secs(15);

/// Replaces `LAG_MAX` if the chassis cannot be read at all. ACPI cuts the power after 4 s.
const UNREAD_MAX: Duration = Duration::from_secs(5);

/// The result of one read of the chassis.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ChassisRead {
    On,
    Failed,
    /// It is off, or shows no power state.
    Off,
    /// It has power without this machine.
    Shared,
}

/// What the power of the chassis says about the machine.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Relation {
    #[default]
    Follows,
    /// It has gone off later than the system, so the system alone proves no power-off.
    Lags,
    /// It has stayed on or unreadable after a power-off, and has not been off since.
    StaysOn,
    /// It is shared, and is not read again.
    Shared,
}

/// What the client knows about the first chassis of a system.
#[derive(Default)]
pub(super) struct ChassisPower {
    path: Option<Box<str>>,
    relation: Relation,
    /// Since when only the system has been off.
    lags_since: Option<Instant>,
    /// Whether the chassis was read as on since the last command.
    was_on: bool,
    /// Whether the last command was a power-off. After a start, the chassis is on first.
    is_stopping: bool,
}

impl ChassisPower {
    pub(super) fn on_system(&mut self, system: &Value) {
        self.path = decode::link_at(system, "/Links/Chassis/0").map(|path| path.to_string().into());
    }

    pub(super) fn on_reading(&mut self, reading: PowerReading) {
        self.lags_since.take_if(|_| reading != PowerReading::Off);
    }

    pub(super) fn on_command(&mut self, action: PowerAction) {
        (self.lags_since, self.was_on) = (None, false);
        self.is_stopping = action.leads_to() == Some(PowerReading::Off);
    }

    /// Returns the path of the chassis, if it is worth a read.
    pub(super) fn path(&self) -> Option<Uri> {
        decode::link(self.path.as_deref()?).filter(|_| self.relation != Relation::Shared)
    }

    /// Returns whether the machine may have power. `during` is the time of the read.
    pub(super) fn judge(&mut self, read: ChassisRead, during: Range<Instant>) -> bool {
        self.was_on |= read == ChassisRead::On;
        if let ChassisRead::Off | ChassisRead::Shared = read {
            self.relation = match self.relation {
                _ if read == ChassisRead::Shared => Relation::Shared,
                Relation::Follows if self.is_stopping && self.was_on => Relation::Lags,
                Relation::Lags => Relation::Lags,
                _ => Relation::Follows,
            };
            (self.lags_since, self.is_stopping) = (None, false);
            return false;
        }
        let lags = self.relation == Relation::Lags;
        let limit = if self.was_on { LAG_MAX } else { UNREAD_MAX };
        let is_overdue = during.end >= *self.lags_since.get_or_insert(during.start) + limit;
        if lags && self.is_stopping {
            return read == ChassisRead::On || !is_overdue;
        }
        if is_overdue && self.is_stopping {
            self.relation = Relation::StaysOn;
        }
        self.relation != Relation::StaysOn && !is_overdue
    }
}
