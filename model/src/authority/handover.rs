//! Removes a project's data when an edit takes a node from its owner or lessee.

use super::authors;
use crate::json::Json;
use crate::node::edit::NodeEdit;
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;

fn has_left(project: Option<&str>, new: &NodeRecord) -> bool {
    project.is_some() && ![new.owner.as_deref(), new.lessee.as_deref()].contains(&project)
}

/// Whether the owner or the lessee of `old` is neither owner nor lessee of `new`.
pub(crate) fn loses_project(old: &NodeRecord, new: &NodeRecord) -> bool {
    has_left(old.owner.as_deref(), new) || has_left(old.lessee.as_deref(), new)
}

/// Whether a project loses the node and no instance needs the data prepared for it. `instance_uuid`
/// reserves the node for an instance, unless the deployment has failed and the project that uses
/// the node leaves.
pub(crate) fn ends_use(old: &NodeRecord, new: &NodeRecord) -> bool {
    let user = old.lessee.as_deref().or(old.owner.as_deref());
    let is_abandoned = new.provision_state == ProvisionState::DeployFailed && has_left(user, new);
    loses_project(old, new)
        && new.provision_state.is_vacant()
        && (new.instance_uuid.is_none() || is_abandoned)
}

/// The edit that removes the config drive, and all of `instance_info` if a project that leaves has
/// chosen what to boot. Values that the change to `new` sets are for the next project, and stay.
pub(super) fn forget_instance_info(old: &NodeRecord, new: &NodeRecord) -> Option<NodeEdit> {
    if !ends_use(old, new) {
        return None;
    }
    let mut projects = authors::of_instance_info(old);
    let forgets_all = projects.any(|project| has_left(Some(&*project), new));
    let (before, mut info) = (old.instance_info.to_map(), new.instance_info.to_map());
    let count = info.len();
    // A deployment stores the config drive without an author.
    info.retain(|key, value| {
        before.get(key) != Some(&*value) || !forgets_all && key != "configdrive"
    });
    (info.len() < count).then(|| NodeEdit::InstanceInfo(Json::from_map(&info)))
}
