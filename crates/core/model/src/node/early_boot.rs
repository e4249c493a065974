//! An *early boot* starts the deploy agent of a free machine that waits for its turn in a
//! deployment (ADR 81). The node stays `available`, and nothing is written to its disks.

use super::intent::IntentKind;
use super::power::PowerState;
use super::provision::ProvisionState::Available;
use super::ramdisk::{BootMethod, Ramdisk};
use super::record::NodeRecord;
use super::unfinished::{PowerCleanup, Unfinished};
use crate::command::NodeChange;
use crate::hardware::DeployInterface::{Autodetect, Direct};
use crate::hardware::{PowerDriver, Provided};
use std::time::Duration;

/// How long the agent waits for its deployment, if nobody ends the early boot. That is four rounds
/// of deployments, and as long as Ironic waits for an agent.
pub const WAIT_MAX: Duration = Duration::from_secs(1800);

/// Whether the machine can boot early, and a power-off undoes that. A machine whose networks baton
/// changes would hold an address in the provisioning network, which other clients need.
#[must_use]
pub fn is_possible(node: &NodeRecord, provided: Provided) -> bool {
    let is_free = node.provision_state == Available && !node.has_instance();
    let is_at_rest = node.power_state == Some(PowerState::Off)
        && node.protections().is_empty()
        && node.held.is_none()
        && node.queued.is_none()
        && node.unfinished == Unfinished::default();
    let has_own_power =
        PowerDriver::of(node).has_bmc() && !node.disable_power_off && node.parent_node.is_none();
    let boots_agent =
        matches!(node.interfaces.deploy, Direct | Autodetect) && BootMethod::of(node).is_some();
    is_free && is_at_rest && has_own_power && boots_agent && !provided.connects(node)
}

/// Whether work for an early boot has the node's lock.
#[must_use]
pub fn has_lock(node: &NodeRecord) -> bool {
    let kind = node.intent.as_ref().map(|intent| &intent.kind);
    matches!(kind, Some(IntentKind::EarlyBoot(_)))
}

/// Returns the changes that end an early boot, if there is one. Without `power`, somebody else
/// decides about the power from now on.
#[must_use]
pub fn end(node: &NodeRecord, power: Option<PowerCleanup>) -> Vec<NodeChange> {
    if !Ramdisk::is_early(node) {
        return Vec::new();
    }
    let left = Unfinished {
        power,
        eject: BootMethod::of(node) == Some(BootMethod::Media),
        ..node.unfinished
    };
    vec![NodeChange::ForgetRamdisk, NodeChange::Unfinished(left)]
}
