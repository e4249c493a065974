//! The root device hints of a node.

use baton_model::json::Json;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use std::borrow::Cow;

/// Returns the node without the `instance_info` that an undeployment is going to clear, which can
/// have hints.
pub(super) fn without_ended_instance(node: &NodeRecord) -> Cow<'_, NodeRecord> {
    let mut node = Cow::Borrowed(node);
    if super::has_system(&node) && node.provision_state != ProvisionState::DeployFailed {
        node.to_mut().instance_info = Json::EMPTY.into();
    }
    node
}

/// Whether the root device hints of the next deployment name a software RAID.
pub(super) fn hints_name_array(node: &NodeRecord) -> bool {
    without_ended_instance(node).hints_name("/dev/md")
}
