//! The root device hints of a node.

use baton_model::hardware::root_device::choice::{Hints, hints_in};
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;

/// Returns the hints that the next deployment will have.
pub(super) fn hints_of(node: &NodeRecord) -> Option<Hints> {
    // An undeployment clears `instance_info`.
    let is_cleared = node.has_instance() && node.provision_state != ProvisionState::DeployFailed;
    let instance_info = if is_cleared {
        Hints::new()
    } else {
        node.instance_info.summary_map()
    };
    hints_in(&instance_info, &node.properties.to_map())
}

pub(super) fn hints_of_instance(node: &NodeRecord) -> Option<Hints> {
    hints_in(&node.instance_info.summary_map(), &node.properties.to_map())
}

/// Whether the root device hints name a software RAID.
pub(super) fn hints_name_array(node: &NodeRecord) -> bool {
    let name = hints_of(node).and_then(|mut hints| hints.remove("name"));
    name.is_some_and(|name| name.to_string().contains("/dev/md"))
}
