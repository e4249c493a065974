//! Which is newer: a protection, or the work that holds the lock? The one with the higher log
//! position (ADR 75).
//!
//! `apply` runs this code, so a change of its rules needs a new feature level.

use super::intent::IntentKind;
use super::protection::Protection;
use super::record::NodeRecord;
use crate::compat::protections::has_older_work;
use crate::ids::WallMs;
use crate::machine::{BmcCommand, PowerAction};
use serde::{Deserialize, Serialize};

/// The log positions of the last accepted requests; 0 for none, or for one below feature level 8.
/// They are in the node's record, so work keeps its position in a queue, while it is suspended, and
/// after a takeover. There are two, because a power request can suspend provision work.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RequestPositions {
    /// Of a power request.
    pub power: u64,
    /// Of a provision request.
    pub provision: u64,
}

impl RequestPositions {
    /// Notes an accepted request for this work.
    pub(crate) const fn note(&mut self, work: &IntentKind, position: u64) {
        match work {
            IntentKind::Power { .. } => self.power = position,
            IntentKind::Provision { .. } => self.provision = position,
            IntentKind::Command(_) | IntentKind::Connect(_) | IntentKind::Password(_) => {}
        }
    }
}

impl NodeRecord {
    /// Updates `last_start` if the lock of `old` has ended.
    pub(crate) fn note_last_start(&mut self, old: &Self, at: WallMs) {
        let present = self.intent.as_ref().map(|lock| lock.id);
        let ended = old.intent.as_ref().filter(|lock| Some(lock.id) != present);
        if let Some(write) = ended.and_then(|lock| lock.write.as_ref()) {
            match write.command {
                BmcCommand::Power(PowerAction::On) => self.last_start = Some(at),
                BmcCommand::Power(PowerAction::Off) => self.last_start = None,
                _ => {}
            }
        }
    }
}

impl Protection {
    /// Whether it has begun after the power request that holds the node's lock.
    pub(super) fn is_newer_than_power_request(&self, node: &NodeRecord) -> bool {
        let work = node.intent.as_ref().map(|lock| &lock.kind);
        matches!(work, Some(IntentKind::Power { .. })) && self.position > node.positions.power
    }

    /// Whether it has begun after the last provision request.
    pub(super) fn is_newer_than_provision_request(&self, node: &NodeRecord) -> bool {
        match (self.position, node.positions.provision) {
            (0, 0) => has_older_work(node, self),
            (own, request) => own > request,
        }
    }
}
