//! Which is newer: a protection, or the work that holds the lock? The one with the higher log
//! position (ADR 75).
//!
//! `apply` runs this code, so a change of its rules needs a new feature level.

use super::intent::{Intent, IntentKind};
use super::protection::Protection;
use super::record::{NodeRecord, RequestPositions};
use crate::compat::protections::has_older_work;
use crate::ids::WallMs;
use crate::machine::{BmcCommand, PowerAction};

impl RequestPositions {
    /// Notes an accepted request for this work.
    pub(crate) const fn note(&mut self, work: &IntentKind, position: u64) {
        match work {
            IntentKind::Power { .. } => self.power = position,
            IntentKind::Provision { .. } => self.provision = position,
            IntentKind::Command(_)
            | IntentKind::Connect(_)
            | IntentKind::Password(_)
            | IntentKind::EarlyBoot(_) => {}
        }
    }
}

impl NodeRecord {
    /// Updates `last_start` if the lock of `old` has ended, or has passed to another conductor.
    pub(crate) fn note_last_start(&mut self, old: &Self, at: WallMs) {
        let tenure = |lock: &Intent| (lock.id, lock.epoch);
        let present = self.intent.as_deref().map(tenure);
        let Some(ended) = old
            .intent
            .as_deref()
            .filter(|lock| Some(tenure(lock)) != present)
        else {
            return;
        };
        match (
            ended.write.as_ref().map(|write| &write.command),
            &ended.kind,
        ) {
            (Some(BmcCommand::Power(PowerAction::On)), _) => self.last_start = Some(at),
            // A power request announces these only after it has seen the machine on.
            (
                Some(BmcCommand::Power(PowerAction::Off | PowerAction::SoftOff)),
                IntentKind::Power { .. },
            ) => self.last_start = None,
            _ => {}
        }
    }
}

impl Protection {
    /// Whether it has begun after the power request that holds the node's lock. A new reason does
    /// not count, because the request would fail and could leave a rebooting machine off.
    pub(super) fn is_newer_than_power_request(&self, node: &NodeRecord) -> bool {
        let work = node.intent.as_ref().map(|lock| &lock.kind);
        matches!(work, Some(IntentKind::Power { .. })) && self.first_position > node.positions.power
    }

    /// Whether it has begun, or got a new reason, after the last provision request.
    pub(super) fn is_newer_than_provision_request(&self, node: &NodeRecord) -> bool {
        match (self.position, node.positions.provision) {
            (0, 0) => has_older_work(node, self),
            (own, request) => own > request,
        }
    }
}
