//! The root device hints of a node.

use baton_model::hardware::root_device::choice::{Hints, hints_in};
use baton_model::json::Json;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use std::borrow::Cow;

/// Returns the node without the `instance_info` that an undeployment is going to clear.
pub(super) fn without_ended_instance(node: &NodeRecord) -> Cow<'_, NodeRecord> {
    let mut node = Cow::Borrowed(node);
    if super::has_system(&node) && node.provision_state != ProvisionState::DeployFailed {
        node.to_mut().instance_info = Json::EMPTY.into();
    }
    node
}

/// Returns the hints that the next deployment will have.
pub(super) fn hints_of(node: &NodeRecord) -> Option<Hints> {
    hints_of_instance(&without_ended_instance(node))
}

pub(super) fn hints_of_instance(node: &NodeRecord) -> Option<Hints> {
    hints_in(&node.instance_info.summary_map(), &node.properties.to_map())
}

/// Whether the root device hints name a software RAID.
pub(super) fn hints_name_array(node: &NodeRecord) -> bool {
    let name = hints_of(node).and_then(|mut hints| hints.remove("name"));
    name.is_some_and(|name| name.to_string().contains("/dev/md"))
}
