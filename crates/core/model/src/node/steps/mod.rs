//! How the clean, deploy and service steps of a node are stored. The crate `baton-engine` defines
//! and runs them. A *flow* is one sequence of steps: a cleaning, a deployment or a servicing.
//!
//! As in Ironic, a step is a JSON object. A flow's step list and the current index are stored in
//! `driver_internal_info`, and the running step in `clean_step`, `deploy_step` or `service_step`.
//! Each step is stored before it begins, so a conductor that takes over the node knows which one
//! was running.

mod progress;

pub(crate) use progress::step_of;
pub use progress::{Progress, is_manual};

use super::edit::NodeEdit;
use super::provision::ProvisionState;
use super::ramdisk::Ramdisk;
use super::record::NodeRecord;
use crate::command::NodeChange;
use crate::ids::NodeId;
use crate::json::Json;
use crate::machine::Flow;
use serde_json::{Map, Value};

/// The key in the arguments of a deploy request whose value is the project that becomes the node's
/// lessee (`automatic_lessee_source`).
pub const LESSEE: &str = "lessee";

/// The argument of a cleaning, and the field of a runbook, which says that the ramdisk is booted
/// only for a step of the agent.
pub const DISABLE_RAMDISK: &str = "disable_ramdisk";

/// Ironic's key in `driver_internal_info` for a node whose lessee is removed together with its
/// instance.
pub const LESSEE_IS_AUTOMATIC: &str = "automatic_lessee";

impl Flow {
    /// Returns the flow that a working, waiting or hold state belongs to.
    #[must_use]
    pub const fn of(state: ProvisionState) -> Option<Self> {
        match state {
            ProvisionState::Cleaning | ProvisionState::CleanWait | ProvisionState::CleanHold => {
                Some(Self::Clean)
            }
            ProvisionState::Deploying
            | ProvisionState::WaitCallBack
            | ProvisionState::DeployHold => Some(Self::Deploy),
            ProvisionState::Servicing
            | ProvisionState::ServiceWait
            | ProvisionState::ServiceHold => Some(Self::Service),
            _ => None,
        }
    }
}

/// Returns a string field of a step, such as `interface` or `step`; empty if it is missing.
pub fn string_field<'a>(step: &'a Value, key: &str) -> &'a str {
    step.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// Like `name`, for a step that is stored as JSON text.
#[must_use]
pub fn name_of(step: &Json) -> String {
    name(&Value::Object(step.to_map()))
}

/// Returns the name of a step for messages: `interface.step`.
pub fn name(step: &Value) -> String {
    let (interface, step) = (string_field(step, "interface"), string_field(step, "step"));
    if interface.is_empty() {
        step.to_owned()
    } else {
        format!("{interface}.{step}")
    }
}

/// Whether a step runs on the node's child nodes instead of the node itself.
#[must_use]
pub fn is_for_children(step: &Value) -> bool {
    step["execute_on_child_nodes"] == true
}

/// Whether a step belongs to the interface `raid`.
#[must_use]
pub fn is_raid(step: &Value) -> bool {
    step["interface"] == "raid"
}

/// Returns the child nodes that a step is limited to.
#[must_use]
pub fn named_children(step: &Value) -> Option<Vec<NodeId>> {
    let named = step["limit_child_node_execution"].as_array()?;
    let ids = named.iter().filter_map(|id| id.as_str()?.parse().ok());
    Some(ids.map(NodeId).collect())
}

/// Removes the steps of the node's current flow if the move to the state `to` ends that flow,
/// whether it has succeeded or not. Otherwise the next flow of this kind would run the old steps.
/// Steps left over from a manual cleaning could then erase disks.
pub fn leave_steps(node: &mut NodeRecord, to: ProvisionState) {
    let flow = Flow::of(node.provision_state).filter(|flow| Flow::of(to) != Some(*flow));
    if let Some(flow) = flow {
        Progress::of(node, flow).leave(node);
    }
}

/// Returns the change that removes the node's ramdisk state, if it has any.
pub fn forget_ramdisk(node: &NodeRecord) -> Option<NodeChange> {
    Ramdisk::of(node).map(|_| NodeChange::ForgetRamdisk)
}

/// Returns the flow whose command runs a step in the agent. The erasure in a deployment consists of
/// clean steps.
#[must_use]
pub fn flow_in_agent(node: &NodeRecord, flow: Flow, step: &Value) -> Flow {
    let erases = name(step) == crate::disks::ERASE_STEP || crate::disks::keys::is_added(step);
    match erases && node.holders().handover.is_some() {
        true => Flow::Clean,
        false => flow,
    }
}

/// Returns the change that removes the lessee, if a deployment has set it automatically. `info` is
/// the node's `driver_internal_info`, which the caller has to store.
pub fn end_lease(info: &mut Map<String, Value>) -> Option<NodeChange> {
    let is_automatic = info.remove(LESSEE_IS_AUTOMATIC) == Some(Value::Bool(true));
    is_automatic.then_some(NodeChange::Edit(NodeEdit::Lessee(None)))
}
