//! Removes a project's data from a node when an edit ends that project's role as the node's owner
//! or lessee.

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

/// Whether a project stops being the node's owner or lessee, and no instance needs the data that
/// the project has stored in the node. If the node has an `instance_uuid`, that instance is assumed
/// to need the data. The exception is a node in `deploy failed` if the leaving project is the one
/// that used the node: the lessee, or the owner if there is no lessee.
pub(crate) fn ends_use(old: &NodeRecord, new: &NodeRecord) -> bool {
    let user = old.lessee.as_deref().or(old.owner.as_deref());
    let is_abandoned = new.provision_state == ProvisionState::DeployFailed && has_left(user, new);
    loses_project(old, new)
        && new.provision_state.is_vacant()
        && (new.instance_uuid.is_none() || is_abandoned)
}

/// Returns the edit that removes a leaving project's data from `instance_info`. The config drive is
/// always removed. All other values are removed too if a leaving project has chosen what to boot.
/// Values that differ between `old` and `new` were just set for the next project, and stay.
pub(super) fn forget_instance_info(old: &NodeRecord, new: &NodeRecord) -> Option<NodeEdit> {
    if !ends_use(old, new) {
        return None;
    }
    let mut projects = authors::of_instance_info(old);
    let forgets_all = projects.any(|project| has_left(Some(&*project), new));
    // Only a value in memory can be new. None can have been made from a damaged config drive.
    let may_be_new = new.instance_info.as_offloaded().is_none();
    let before = may_be_new.then(|| old.instance_info.load()).flatten();
    let before = before.map_or_else(|| old.instance_info.summary_map(), |whole| whole.to_map());
    let mut info = new.instance_info.summary_map();
    let count = info.len();
    // The config drive is always removed, because a deployment stores it without recording which
    // project it came from.
    info.retain(|key, value| {
        before.get(key) != Some(&*value) || !forgets_all && key != "configdrive"
    });
    (info.len() < count).then(|| NodeEdit::InstanceInfo(Json::from_map(&info)))
}
