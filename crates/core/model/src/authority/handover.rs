//! Removes a project's data from a node when that project stops being the node's owner or lessee.

use super::authors::{self, ADDRESSES, Authors, FILES_URL, node_values};
use super::reserved::BOOT_FILE_KEYS;
use crate::json::Json;
use crate::level::Feature;
use crate::nic;
use crate::node::edit::NodeEdit;
use crate::node::kept::Kept;
use crate::node::provision::ProvisionState;
use crate::node::ramdisk;
use crate::node::record::NodeRecord;
use crate::state::ClusterState;
use serde_json::Value;

/// The values of `driver_info` that end with their author's tenure. The configuration has a
/// default for each, so the node works without them.
const BOOT_SETTINGS: [&str; 2] = ["driver_info/kernel_append_params", FILES_URL];

fn is_ramdisk_image(path: &str) -> bool {
    let key = path.strip_prefix("driver_info/");
    key.is_some_and(|key| BOOT_FILE_KEYS.contains(&key))
}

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

/// Removes from `new` the values of former projects that the next ramdisk or system would use, and
/// returns their paths. What an instance needs stays until the instance is gone.
///
/// This runs in `apply`, so a change of the result needs a new feature level.
pub(crate) fn forget_values(
    state: &ClusterState,
    old: &NodeRecord,
    new: &mut NodeRecord,
) -> Vec<String> {
    let is_vacant = new.provision_state.is_vacant();
    let is_vacated = is_vacant && !old.provision_state.is_vacant();
    let is_released = is_vacant && old.instance_uuid.is_some() && new.instance_uuid.is_none();
    let is_handover = loses_project(old, new) || is_vacated || is_released;
    let ends_ramdisks = state.has(Feature::FormerProjectRamdisks);
    // The project can have left at a feature level that kept its images.
    let (from, to) = (old.provision_state, new.provision_state);
    let begins_work = ends_ramdisks && from != to && (from.is_stable() || from.is_failed());
    if !is_handover && !begins_work {
        return Vec::new();
    }
    let mut paths = authors::of_former_projects(new);
    paths.retain(|path| {
        if is_ramdisk_image(path) {
            ends_ramdisks
        } else if !is_handover {
            false
        } else if BOOT_SETTINGS.contains(&path.as_str()) {
            // A live instance uses these settings whenever it starts.
            is_vacant || !ramdisk::is_live(new)
        } else if ADDRESSES.contains(&path.as_str()) {
            is_vacant
        } else {
            // `forget_instance_info` leaves these values if the node has an `instance_uuid`.
            is_released && path.starts_with("instance_info/")
        }
    });
    if !paths.is_empty() {
        for path in &paths {
            remove(new, path);
        }
        let left = node_values(new);
        let authors = Authors::of_node(new).after(&left, &left, None);
        authors.into_edit().apply(new);
    }
    // An owner can have booted its own ramdisk, and have removed the keys afterwards.
    let has_chosen_ramdisk = has_left(old.owner.as_deref(), new)
        || paths.iter().any(|path| path.starts_with("driver_info/"));
    if ends_ramdisks && has_chosen_ramdisk {
        ramdisk::mark_of_former_project(new);
    }
    paths
}

/// Removes the tracked value at `path`.
fn remove(node: &mut NodeRecord, path: &str) {
    match path.split_once('/') {
        Some(("driver_info", key)) => {
            let mut info = node.driver_info.to_map();
            info.remove(key);
            node.driver_info = Json::from_map(&info);
        }
        Some(("instance_info", key)) => {
            // Without the config drive, the summary is the same on all conductors.
            let mut info = node.instance_info.summary_map();
            info.remove("configdrive");
            info.remove(key);
            node.instance_info = Json::from_map(&info).into();
        }
        Some(("extra", key)) => {
            let Value::Object(mut extra) = nic::extra(node) else {
                return;
            };
            let (key, part) = key.split_once('/').unwrap_or((key, ""));
            let parts = extra.get_mut(key).and_then(Value::as_object_mut);
            // Without `address`, the other parts of a static address would fail a deployment.
            let has_address = parts.is_some_and(|parts| {
                parts.remove(part);
                !part.is_empty() && parts.contains_key("address")
            });
            if !has_address {
                extra.remove(key);
            }
            node.kept
                .update(Kept::field("extra", &Value::Object(extra)));
        }
        _ => node.kept.remove(path),
    }
}

/// Whether the change from `old` to `new` leaves an idle machine without an instance, but with the
/// virtual medium of a former project. This runs in `apply`.
pub(crate) fn leaves_medium(old: &NodeRecord, new: &NodeRecord) -> bool {
    let state = new.provision_state;
    (loses_project(old, new) || state != old.provision_state)
        && state.is_vacant()
        && (state.is_stable() || state.is_failed())
        && authors::has_former_medium(new)
}
