//! When a node is [`Held`], and what ends the hold.
//!
//! A held node's machine is not in its expected power state. Normally baton would make a
//! *correction*: power the machine on or off to restore that state. For a held node, baton waits
//! for an operator's decision instead. The operator can *resume* the correction or *accept* the
//! actual state.

use super::held::{Held, HoldReason};
use super::intent::IntentKind;
use super::power::{Caller, PowerCause, PowerState};
use super::protection::ProtectionKind;
use super::provision::ProvisionState::{Available, Manageable};
use super::record::NodeRecord;
use crate::compat::texts;
use crate::machine::Flow;

impl Held {
    /// Returns the hold for a node that had no system in the backup that is being restored. No
    /// power state shows that the machine is still free: its user can have stopped it.
    pub(crate) fn after_restore(node: &NodeRecord) -> Option<Self> {
        // `apply` ends a hold that expects `Off` as soon as the machine is found off.
        let expected = PowerState::On;
        if node.is_held_for(HoldReason::Restore) {
            let held = node.held.as_deref().cloned();
            return held.map(|held| Self { expected, ..held });
        }
        // `baton deploy` repeats a failed deployment unless it has an instance.
        let state = node.provision_state;
        let is_free = matches!(state, Available | Manageable)
            || node.instance_uuid.is_none()
                && (state.is_vacant() || Flow::of(state) == Some(Flow::Deploy));
        let since = node.updated_at.unwrap_or(node.created_at);
        is_free.then(|| Self::new(expected, HoldReason::Restore, since))
    }
}

impl NodeRecord {
    /// Returns the hold if an operator has to decide about it now. That is so if the machine's
    /// power state is known, no power change is pending, and the node is not in maintenance. A hold
    /// caused by restoring a backup is always returned.
    #[must_use]
    pub fn awaiting_decision(&self) -> Option<&Held> {
        let differs = self.power_state.is_some() && self.target_power_state.is_none();
        let is_open = differs && !self.maintenance || self.is_held_for(HoldReason::Restore);
        self.held.as_deref().filter(|_| is_open)
    }

    /// Whether an operator can resume the correction, so that the machine is powered on or off.
    #[must_use]
    pub fn can_resume(&self) -> bool {
        self.awaiting_decision()
            .is_some_and(|held| held.fault.is_none() && held.reason != HoldReason::Restore)
    }

    /// Whether the node is held, and its machine is expected to be in this state.
    #[must_use]
    pub fn is_held_expecting(&self, state: PowerState) -> bool {
        self.held
            .as_ref()
            .is_some_and(|held| held.expected == state)
    }

    /// Whether nobody wants the machine off. Nova's comparison must not stop such a machine.
    #[must_use]
    pub fn should_run(&self) -> bool {
        !self.is_stop_requested
            && !self.must_stay_off()
            && !self.is_protected_by(ProtectionKind::EmergencyStop)
            && !self.is_held_expecting(PowerState::Off)
    }

    /// Updates `is_stop_requested` for an accepted request. A start also ends a hold that would
    /// switch the machine off: Nova starts a machine only for a tenant.
    pub(crate) fn note_stop_request(&mut self, work: &IntentKind) {
        match *work {
            _ if work.asks_for_start() => {
                self.is_stop_requested = false;
                let is_tenant = matches!(
                    work,
                    IntentKind::Power {
                        caller: Some(Caller::Compute),
                        ..
                    }
                );
                self.held.take_if(|held| {
                    is_tenant
                        && held.expected == PowerState::Off
                        && held.reason != HoldReason::Restore
                });
            }
            // It may come from Nova's comparison, which only follows the machine.
            IntentKind::Power {
                caller: Some(Caller::Compute),
                ..
            } if self.is_held_expecting(PowerState::On) => {}
            IntentKind::Power { .. } => self.is_stop_requested = true,
            _ => {}
        }
    }

    /// Sets `is_stop_requested` for a stop from below feature level 8, before the power state that
    /// shows that stop is lost.
    pub(crate) fn note_former_stop(&mut self, old: &Self) {
        let cause = old.power_source.map(|source| source.cause);
        self.is_stop_requested |= (old.power_state, self.power_state)
            == (Some(PowerState::Off), None)
            && matches!(cause, Some(PowerCause::User | PowerCause::Compute))
            && old.held.is_none();
    }

    /// Whether the node has a hold for this reason.
    pub fn is_held_for(&self, reason: HoldReason) -> bool {
        self.held.as_ref().is_some_and(|held| held.reason == reason)
    }

    /// Ends the hold, and accepts the machine's actual power state.
    pub(crate) fn accept_power_state(&mut self) {
        if self.held.take().is_some() && self.queued.as_ref().is_some_and(|q| q.caller.is_none()) {
            self.cancel_queued();
        }
        if texts::is_restored(self.maintenance_reason.as_deref()) {
            (self.maintenance, self.maintenance_reason) = (false, None);
        }
    }

    /// Ends the hold if `work`, the operation that is taking the node's lock, decides the power
    /// state anyway. That is so for a provisioning operation, and for an operator's request for the
    /// state opposite to the expected one. A request for the expected state ends the hold only when
    /// it succeeds; see `update_hold`. A hold caused by restoring a backup is not ended here.
    pub(crate) fn supersede_hold(&mut self, work: &IntentKind) {
        let decides = |held: &Held| match work {
            IntentKind::Power {
                request, caller, ..
            } => {
                // Nova only follows the recorded state, but Metal3 has one of its own.
                let decides = |caller: Caller| caller.is_operator() || caller == Caller::Program;
                caller.is_some_and(decides) && request.target() != held.expected
            }
            IntentKind::Provision { .. } => true,
            IntentKind::Command(_)
            | IntentKind::Connect(_)
            | IntentKind::Password(_)
            | IntentKind::EarlyBoot(_) => false,
        };
        self.held
            .take_if(|held| held.reason != HoldReason::Restore && decides(held));
    }

    /// Updates the hold after the record has changed from `old`. It runs when a Raft log entry is
    /// applied, so all versions of baton must get the same result.
    pub(crate) fn update_hold(&mut self, old: &Self) {
        let (Some(held), Some(actual)) = (&self.held, self.power_state) else {
            return;
        };
        let is_restored = held.reason == HoldReason::Restore;
        if is_restored && self.maintenance {
            return;
        }
        let is_released = is_restored && old.maintenance && old.fault.is_none();
        if actual == held.expected || is_released {
            self.held = None;
        } else if is_restored {
            self.maintenance = true;
            self.maintenance_reason = Some(texts::RESTORED.into());
        }
    }
}
