//! Protections as versions up to 0.4.0 store them, and as all versions do until feature level 5:
//! in the maintenance fields and the hold, which have room for only one. Also their order against
//! work below feature level 8, where neither has a log position.

use super::texts;
use crate::ids::{IntentId, WallMs};
use crate::node::edit::clip;
use crate::node::held::HoldReason;
use crate::node::protection::{Protection, ProtectionKind};
use crate::node::provision::ProvisionState::{InspectWait, Inspecting, RescueWait, Rescuing};
use crate::node::record::{Fault, NodeRecord};
use crate::qualification::Saved;

/// Returns the protections of a record that has no set yet.
pub(crate) fn of_former_fields(node: &NodeRecord) -> Vec<Protection> {
    let protection = |kind, reason: Option<&str>| Protection {
        kind,
        holder: None,
        since: node.updated_at.unwrap_or(node.created_at).max(WallMs(1)),
        reason: reason.map(Into::into),
        first_work: IntentId(0),
        is_for_reboot: false,
        position: 0,
        first_position: 0,
    };
    let reason = node.maintenance_reason.as_deref();
    let is_restored = node.is_held_for(HoldReason::Restore);
    let mut all = Vec::new();
    match node.fault {
        _ if !node.maintenance => {}
        Some(fault) => all.push(protection(ProtectionKind::Fault(fault), reason)),
        None if texts::is_fenced(reason) => all.push(protection(ProtectionKind::Fence, None)),
        None if is_restored && texts::is_restored(reason) => {}
        None => all.push(protection(ProtectionKind::Maintenance, reason)),
    }
    let is_read = node.power_state.is_some() || texts::is_restored(reason);
    if is_restored && is_read && node.maintenance && node.fault.is_none() {
        all.push(protection(ProtectionKind::Restore, None));
    }
    let fault = node.held.as_ref().and_then(|held| held.fault.as_deref());
    if fault.is_some_and(texts::is_leak) {
        all.push(protection(ProtectionKind::Leak, fault));
    }
    // A qualification pins its node, so most records need not be parsed.
    if node.pin.is_some() && Saved::has_machine(node) {
        all.push(protection(ProtectionKind::Qualification, None));
    }
    all
}

/// Whether the provision work began before this maintenance. The lock of an inspection or a rescue
/// does not tell, because suspended work takes a new one. Work with steps pauses in any
/// maintenance.
pub(crate) fn has_older_work(node: &NodeRecord, maintenance: &Protection) -> bool {
    let lock = node.intent.as_ref().map_or(IntentId(0), |lock| lock.id);
    match node.provision_state {
        _ if lock < maintenance.first_work => true,
        // It was set below feature level 5, so its time is not known.
        _ if maintenance.first_work == IntentId(0) => false,
        Inspecting | InspectWait => node
            .inspection_started_at
            .is_some_and(|at| at < maintenance.since),
        // A request for a rescue is refused during maintenance.
        Rescuing | RescueWait => true,
        _ => false,
    }
}

pub(crate) fn enter_maintenance(node: &mut NodeRecord, fault: Fault, reason: &str) {
    if !node.maintenance {
        (node.maintenance, node.fault) = (true, Some(fault));
        node.maintenance_reason = Some(clip(reason));
    }
}

pub(crate) fn leave_maintenance(node: &mut NodeRecord, fault: Fault) {
    if node.maintenance && node.fault == Some(fault) {
        (node.maintenance, node.maintenance_reason, node.fault) = (false, None, None);
    }
}
