//! How a [`Protection`] enters and leaves the record.
//!
//! `apply` runs this code, so a change of its rules needs a new feature level.

use super::edit::clip;
use super::held::HoldReason;
use super::protection::{Fault, Protection, ProtectionKind};
use super::record::NodeRecord;
use crate::compat::{protections, texts};
use crate::ids::WallMs;
use std::borrow::Cow;

/// The maintenance reason of [`ProtectionKind::Restore`].
const MAY_BE_IN_USE: &str = "This machine was free in the backup that the cluster was restored \
    from, and may be in use. Check it. If it is free, run `baton corrections accept NAME`; if not, \
    adopt it first.";

impl NodeRecord {
    /// Returns the protections, in the order of their kinds.
    #[must_use]
    pub fn protections(&self) -> Cow<'_, [Protection]> {
        match &self.protections {
            Some(stored) => Cow::Borrowed(stored),
            None => Cow::Owned(protections::of_former_fields(self)),
        }
    }

    /// Whether the node has a protection of this kind.
    #[must_use]
    pub fn is_protected_by(&self, kind: ProtectionKind) -> bool {
        self.protections().iter().any(|one| one.kind == kind)
    }

    /// Whether the BMC's address is known to lead to another machine than the node's.
    #[must_use]
    pub fn has_other_machine(&self) -> bool {
        self.checks_identity() && self.is_protected_by(ProtectionKind::Identity)
    }

    /// Whether power sync switches the machine off whenever it runs, even in maintenance.
    #[must_use]
    pub fn must_stay_off(&self) -> bool {
        let kinds = [ProtectionKind::Lockout, ProtectionKind::Fence];
        self.protections()
            .iter()
            .any(|one| kinds.contains(&one.kind))
            && !self.has_other_machine()
    }

    /// Whether the node's fence is the first half of a reboot.
    #[must_use]
    pub fn is_fenced_for_reboot(&self) -> bool {
        self.protections().iter().any(|one| one.is_for_reboot)
    }

    /// Adds or ends the fence of a reboot. Another fence stays as it is.
    pub(crate) fn set_reboot_fence(&mut self, is_set: bool) {
        if is_set && !self.is_protected_by(ProtectionKind::Fence) {
            self.protect(ProtectionKind::Fence, None);
            for one in self.protections.iter_mut().flatten() {
                one.is_for_reboot = one.kind == ProtectionKind::Fence;
            }
        } else if !is_set && self.is_fenced_for_reboot() {
            self.lift(|kind| kind == ProtectionKind::Fence);
        }
    }

    /// Adds a protection, or replaces the one of this kind.
    pub(crate) fn protect(&mut self, kind: ProtectionKind, reason: Option<&str>) {
        let mut all = self.protections().into_owned();
        // A script that sets the same maintenance again must not pause the work since the first.
        let reason = reason.map(clip);
        let same = all
            .iter()
            .find(|one| one.kind == kind && one.reason == reason);
        let position = same.map_or(0, |one| one.position);
        // A power fault ends by itself, so it must not be the only trace of another maintenance.
        let power_fault = ProtectionKind::Fault(Fault::Power);
        all.retain(|one| one.kind != kind && !(one.kind == power_fault && kind.is_maintenance()));
        all.push(Protection {
            kind,
            holder: None,
            since: WallMs(0),
            reason,
            first_work: self.next_intent,
            is_for_reboot: false,
            position,
            first_position: 0,
        });
        all.sort_by_key(|one| one.kind);
        self.store_protections(all);
    }

    /// Ends the protections of the kinds for which `ends` is true.
    pub(crate) fn lift(&mut self, ends: impl Fn(ProtectionKind) -> bool) {
        let all = self.protections().into_owned();
        let (ended, kept): (Vec<_>, _) = all.into_iter().partition(|one| ends(one.kind));
        // The hold would bring the protection back.
        self.held.take_if(|held| {
            ended.iter().any(|one| match one.kind {
                ProtectionKind::Restore => held.reason == HoldReason::Restore,
                ProtectionKind::Leak => held.reason != HoldReason::Restore && held.fault.is_some(),
                _ => false,
            })
        });
        // Power sync then learns the machine that the address leads to now.
        if ended.iter().any(|one| one.kind == ProtectionKind::Identity) {
            (self.identity, self.has_new_address) = (None, false);
        }
        self.ignores_leak &= !ends(ProtectionKind::Leak);
        self.store_protections(kept);
    }

    /// Gives the protections that the current log entry has added their time, their log positions
    /// and their holder. `old` is the record before that entry.
    pub(crate) fn sign_protections(
        &mut self,
        old: Option<&Self>,
        at: WallMs,
        position: u64,
        user: Option<&str>,
    ) {
        let all = self.protections.iter_mut().flatten();
        for added in all.filter(|one| one.since == WallMs(0)) {
            (added.since, added.holder) = (at, user.map(Into::into));
            if added.position == 0 {
                added.position = position;
            }
            let former = old.map(Self::protections).unwrap_or_default();
            let former = former.iter().find(|one| one.kind == added.kind);
            added.first_position = former.map_or(position, |one| one.first_position);
        }
    }

    /// Stores the set, and shows its first maintenance in Ironic's fields.
    pub(crate) fn store_protections(&mut self, all: Vec<Protection>) {
        let shown = all.iter().find(|one| one.kind.is_maintenance());
        self.maintenance = shown.is_some();
        self.maintenance_reason = shown.and_then(|one| match one.kind {
            ProtectionKind::Fence => Some(texts::FENCED.into()),
            ProtectionKind::Restore => Some(MAY_BE_IN_USE.into()),
            ProtectionKind::Lockout => Some("locked out by an emergency power-off".into()),
            _ => one.reason.clone(),
        });
        self.fault = shown.and_then(|one| match one.kind {
            ProtectionKind::Fault(fault) => Some(fault),
            _ => None,
        });
        self.protections = Some(all.into());
    }
}
