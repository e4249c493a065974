//! How log entries change the protections of a node, from feature level 5 on.

use super::Entry;
use crate::compat::{self, texts};
use crate::level::Feature;
use crate::node::edit::NodeEdit;
use crate::node::held::HoldReason;
use crate::node::intent::IntentKind;
use crate::node::power::{Caller, PowerState};
use crate::node::protection::ProtectionKind as Kind;
use crate::node::record::{Fault, NodeRecord};
use crate::qualification::{Saved, fingerprint};
use crate::state::ClusterState;

impl Entry<'_> {
    /// Like [`apply_edit`]. A user who ends the protection `leak` says that the detector is wrong.
    /// One who waives an erasure also waives the disks that it has to find.
    pub(super) fn apply_user_edit(&self, record: &mut NodeRecord, edit: NodeEdit) {
        let overrules = matches!(edit, NodeEdit::Lift(Kind::Leak))
            && (record.ignores_leak || record.is_protected_by(Kind::Leak));
        if edit == NodeEdit::Lift(Kind::Erasure) {
            record.edit_disks(|disks| (disks.known, disks.has_run_system) = ([].into(), false));
            record.waive_handover();
        } else if matches!(edit, NodeEdit::Protect((Kind::Erasure, _))) {
            // The erasure is strict from now on.
            record.edit_disks(|disks| disks.holders.handover = None);
        }
        apply_edit(record, edit);
        record.ignores_leak |= overrules && self.state.has(Feature::LeakChecks);
    }

    /// Gives a record its set of protections, before its first change at feature level 5.
    pub(super) fn migrate_protections(&self, record: &mut NodeRecord) {
        if self.state.has(Feature::Protections) && record.protections.is_none() {
            record.store_protections(record.protections().into_owned());
        }
    }
}

const fn is_migrated(record: &NodeRecord) -> bool {
    record.protections.is_some()
}

/// Applies an edit. Ironic's maintenance is one protection among others.
pub(super) fn apply_edit(record: &mut NodeRecord, edit: NodeEdit) {
    match edit {
        NodeEdit::Maintenance { on, reason } if is_migrated(record) => match reason {
            _ if !on => record.lift(|kind| kind.is_maintenance() && kind != Kind::Lockout),
            reason if texts::is_fenced(reason.as_deref()) => record.protect(Kind::Fence, None),
            reason => record.protect(Kind::Maintenance, reason.as_deref()),
        },
        NodeEdit::Qualification(ref saved) if is_migrated(record) => {
            let has_ended = saved.is_none();
            edit.apply(record);
            if has_ended {
                record.lift(|kind| kind == Kind::Qualification);
            } else if Saved::has_machine(record) && !record.is_protected_by(Kind::Qualification) {
                // The qualification has begun below feature level 5.
                record.protect(Kind::Qualification, None);
            }
        }
        other => other.apply(record),
    }
}

pub(super) fn enter_maintenance(record: &mut NodeRecord, fault: Fault, reason: &str) {
    let has_fault = || {
        let all = record.protections();
        all.iter().any(|one| matches!(one.kind, Kind::Fault(_)))
    };
    if is_migrated(record) {
        if !record.maintenance || fault != Fault::Power && !has_fault() {
            record.protect(Kind::Fault(fault), Some(reason));
        }
    } else {
        compat::protections::enter_maintenance(record, fault, reason);
    }
}

pub(super) fn leave_maintenance(record: &mut NodeRecord, fault: Fault) {
    if is_migrated(record) {
        record.lift(|kind| kind == Kind::Fault(fault));
    } else {
        compat::protections::leave_maintenance(record, fault);
    }
}

/// Records an emergency power-off, whether or not it has reached the machine.
pub(super) fn note_emergency(record: &mut NodeRecord) {
    let is_covered = record.must_stay_off() && !record.is_fenced_for_reboot();
    // With `disable_power_off`, it would strike whenever somebody clears that flag.
    if is_migrated(record) && !is_covered && !record.disable_power_off {
        record.protect(Kind::EmergencyStop, None);
    }
}

/// Begins or ends an emergency stop for an accepted request.
pub(super) fn follow_request(state: &ClusterState, record: &mut NodeRecord, work: &IntentKind) {
    // The power-off of a reboot leaves no stop behind.
    if let IntentKind::Power {
        caller: Some(caller @ (Caller::Emergency | Caller::Fence)),
        ..
    } = work
        && (!record.is_fenced_for_reboot()
            || *caller == Caller::Emergency && state.has(Feature::StopsInReboots))
    {
        note_emergency(record);
    } else if work.asks_for_start() && is_migrated(record) {
        record.lift(|kind| kind == Kind::EmergencyStop);
    }
}

/// Ends or confirms the hold of a restored node, and any other hold that is no longer needed.
pub(super) fn update_hold(old: &NodeRecord, record: &mut NodeRecord) {
    let restored = record.held.as_ref();
    let restored = restored.filter(|held| held.reason == HoldReason::Restore);
    let Some(held) = restored.filter(|_| is_migrated(record)) else {
        return record.update_hold(old);
    };
    match record.power_state {
        _ if record.is_protected_by(Kind::Restore) => {}
        None => {}
        // Only a restore by 0.8.0 or older has left a hold that expects `Off`.
        Some(PowerState::Off) if held.expected == PowerState::Off => record.held = None,
        Some(_) => record.protect(Kind::Restore, None),
    }
}

/// Ends the hold, and accepts the machine's power state. A leak stays a leak.
pub(super) fn accept(record: &mut NodeRecord) {
    record.accept_power_state();
    if is_migrated(record) {
        record.lift(|kind| matches!(kind, Kind::Restore | Kind::EmergencyStop));
    }
}

/// Forgets the machine of a node that a user has given another BMC address.
pub(super) fn forget_identity(state: &ClusterState, old: &NodeRecord, record: &mut NodeRecord) {
    let is_edited = old.driver_info != record.driver_info || old.driver != record.driver;
    if !is_edited || fingerprint(old) == fingerprint(record) {
        return;
    }
    record.leak_detectors = None;
    if record.checks_identity() {
        record.lift(|kind| kind == Kind::Identity);
        record.identity = None;
    }
    let was_unique = old
        .system_uuid()
        .and_then(|uuid| state.node_by_system_uuid(uuid))
        .is_some();
    record.has_new_address = state.has(Feature::Repairs) && (was_unique || old.has_new_address);
}

/// Notes the end of a maintenance, or the removal of the UUID from `driver_info`. Nobody opens a
/// machine for a fence, and the read that ends a power fault has seen the UUID.
pub(super) fn note_repair(old: &NodeRecord, record: &mut NodeRecord) {
    let has_ended = old.maintenance
        && !record.maintenance
        && old.fault != Some(Fault::Power)
        && old
            .protections()
            .iter()
            .any(|one| one.kind.is_maintenance() && one.kind != Kind::Fence);
    let is_removed = old.driver_info != record.driver_info
        && old.configured_uuid().is_some()
        && record.configured_uuid().is_none();
    record.may_have_new_mainboard |= record.identity.is_some() && (has_ended || is_removed);
}
