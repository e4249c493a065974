//! The *protections* of a node: every reason to leave its machine alone, each with its holder.
//!
//! A protection ends only by itself, never as a side effect of another one. Ironic's three
//! maintenance fields follow from the set. [`super::verdict`] says what each kind forbids.
//!
//! `apply` runs this code, so a change of its rules needs a new feature level.

use super::edit::clip;
use super::held::HoldReason;
use super::record::{Fault, NodeRecord};
use crate::compat::{protections, texts};
use crate::ids::{IntentId, WallMs};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Why a machine is protected. Stored in the log: append variants only.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ProtectionKind {
    /// A user has set maintenance.
    Maintenance,
    /// `baton power off --emergency --lockout`
    Lockout,
    /// A cluster manager such as Pacemaker relies on the machine staying off.
    Fence,
    /// The machine was free in the backup that the cluster was restored from, and may be in use.
    Restore,
    /// baton has set maintenance after a failure.
    Fault(Fault),
    /// An emergency power-off, until the next request that starts the machine.
    EmergencyStop,
    /// A detector of the machine reports a leak.
    Leak,
    /// `baton release --erase` was accepted, and the disks are not overwritten yet.
    Erasure,
}

impl ProtectionKind {
    /// One kind for each name.
    pub const ALL: [Self; 8] = [
        Self::Maintenance,
        Self::Lockout,
        Self::Fence,
        Self::Restore,
        Self::Fault(Fault::Clean),
        Self::EmergencyStop,
        Self::Leak,
        Self::Erasure,
    ];

    /// The kinds that `baton lift` ends. The others end with the maintenance.
    pub const LIFTABLE: [Self; 4] = [
        Self::Lockout,
        Self::EmergencyStop,
        Self::Leak,
        Self::Erasure,
    ];

    /// Returns the name in the admin API, in selectors and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Maintenance => "maintenance",
            Self::Lockout => "lockout",
            Self::Fence => "fence",
            Self::Restore => "restore",
            Self::Fault(_) => "fault",
            Self::EmergencyStop => "emergency-stop",
            Self::Leak => "leak",
            Self::Erasure => "erasure",
        }
    }

    /// Whether the API shows the node as in maintenance, so that Nova and allocations skip it.
    #[must_use]
    pub const fn is_maintenance(self) -> bool {
        !matches!(self, Self::EmergencyStop | Self::Leak | Self::Erasure)
    }

    /// Returns how an operator ends the protection.
    #[must_use]
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Maintenance | Self::Fault(_) => {
                "`baton maintenance off NAME` ends the maintenance."
            }
            Self::Lockout => "`baton lift lockout NAME` allows a start again.",
            Self::Fence => {
                "Start it with `fence_baton -o on`, or run `baton maintenance off NAME` first."
            }
            Self::Restore => {
                "An operator has to check it, and then run `baton corrections accept NAME`."
            }
            Self::EmergencyStop => {
                "`baton power on NAME` starts the machine; `baton lift emergency-stop NAME` leaves it as it is."
            }
            Self::Leak => {
                "The protection ends when the detector is dry. If the detector is wrong, run `baton lift leak NAME`."
            }
            Self::Erasure => {
                "`baton release NAME` overwrites the disks; `baton lift erasure NAME` waives that."
            }
        }
    }
}

/// One reason to leave a machine alone. A node has at most one protection of each kind.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Protection {
    /// What it protects against.
    pub kind: ProtectionKind,
    /// The user who has set it; `None` for baton itself, and for a user without a login.
    pub holder: Option<Box<str>>,
    /// When it began; 0 until its log entry is applied.
    pub since: WallMs,
    /// The text of its holder.
    pub reason: Option<Box<str>>,
    /// Work whose lock has this id or a higher one began after the protection.
    pub first_work: IntentId,
}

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

    /// Whether power sync switches the machine off whenever it runs, even in maintenance.
    #[must_use]
    pub fn must_stay_off(&self) -> bool {
        self.is_protected_by(ProtectionKind::Lockout) || self.is_protected_by(ProtectionKind::Fence)
    }

    /// Adds a protection, or replaces the one of this kind.
    pub(crate) fn protect(&mut self, kind: ProtectionKind, reason: Option<&str>) {
        let mut all = self.protections().into_owned();
        // A power fault ends by itself, so it must not be the only trace of another maintenance.
        let power_fault = ProtectionKind::Fault(Fault::Power);
        all.retain(|one| one.kind != kind && !(one.kind == power_fault && kind.is_maintenance()));
        all.push(Protection {
            kind,
            holder: None,
            since: WallMs(0),
            reason: reason.map(clip),
            first_work: self.next_intent,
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
        self.store_protections(kept);
    }

    /// Gives the protections that the current log entry has added their time and their holder.
    pub(crate) fn sign_protections(&mut self, at: WallMs, user: Option<&str>) {
        let all = self.protections.iter_mut().flatten();
        for added in all.filter(|one| one.since == WallMs(0)) {
            (added.since, added.holder) = (at, user.map(Into::into));
        }
    }

    /// Stores the set, and shows its first maintenance in Ironic's fields.
    pub(crate) fn store_protections(&mut self, all: Vec<Protection>) {
        let shown = all.iter().find(|one| one.kind.is_maintenance());
        self.maintenance = shown.is_some();
        self.maintenance_reason = shown.and_then(|one| match one.kind {
            ProtectionKind::Fence => Some(texts::FENCED.into()),
            ProtectionKind::Restore => Some(texts::RESTORED.into()),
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
