//! Decides on whose authority baton uses the resources that a record names
//! (docs/explanation/threat-model.md).
//!
//! baton's own service credentials give access to the resources of all projects. A user must not
//! gain that access by writing the name of a resource into a record. There are two cases:
//!
//! - Images, volumes, Neutron networks and runbooks belong to projects. [`authors`] stores the
//!   project that named the resource. That project's rights are checked at each use, regardless of
//!   who starts the operation.
//! - VLANs, switch ports, files on a conductor and the like belong to no project. [`reserved`]
//!   finds them in a change, and the API refuses the change unless the policy allows it.

pub mod authors;
pub mod cables;
pub(crate) mod handover;
pub mod reserved;

use crate::command::Command;
use crate::level::Feature;
use crate::node::record::NodeRecord;
use crate::object::{Object, ObjectCommand};
use crate::state::ClusterState;
use authors::{ADDRESSES, Authors, EXTRA, node_values, volume_values};
use reserved::Reserved;

/// Returns the node that `command` creates or edits, as it is before and after the command.
fn nodes<'a>(
    state: &'a ClusterState,
    command: &Command,
) -> Option<(Option<&'a NodeRecord>, NodeRecord)> {
    match command {
        Command::NodeCreate(new) => Some((None, NodeRecord::clone(new))),
        Command::NodeEdit(edit) => {
            let old = state.node(edit.node)?;
            let mut new = NodeRecord::clone(old);
            for one in &edit.edits {
                one.clone().apply(&mut new);
            }
            Some((Some(old), new))
        }
        _ => None,
    }
}

/// Returns the object (a record other than a node, such as a port) that `command` creates or
/// replaces, as it is before and after the command.
fn objects<'a, 'b>(
    state: &'a ClusterState,
    command: &'b mut Command,
) -> Option<(Option<&'a Object>, &'b mut Object)> {
    match command {
        Command::Object(
            ObjectCommand::Create(new) | ObjectCommand::Replace { object: new, .. },
        ) => {
            let old = state.objects().get(new.kind, new.id);
            Some((old.map(|old| &**old), new))
        }
        _ => None,
    }
}

/// Returns the paths of the values that a node loses if it gets this owner and this lessee.
#[must_use]
pub fn lost_at_handover(
    state: &ClusterState,
    old: &NodeRecord,
    owner: Option<&str>,
    lessee: Option<&str>,
) -> Vec<String> {
    let mut new = old.clone();
    (new.owner, new.lessee) = (owner.map(Into::into), lessee.map(Into::into));
    if let Some(forget) = handover::forget_instance_info(old, &new) {
        forget.apply(&mut new);
    }
    let (before, after) = (
        old.instance_info.summary_map(),
        new.instance_info.summary_map(),
    );
    let keys = before.keys().filter(|key| !after.contains_key(*key));
    let mut paths = Vec::from_iter(keys.map(|key| format!("instance_info/{key}")));
    paths.extend(handover::forget_values(state, old, &mut new));
    paths
}

/// Extends `command` so that it records `caller` as the author of the values that the command sets.
/// Returns the values among them that only operators may set. `caller` is the project of the API
/// user, or `None` for a user who may change all nodes. If the command removes a project as a
/// node's owner or lessee, it is also extended to remove that project's `instance_info`.
///
/// The result is based on the record in `state`. The calling code must ensure that the command is
/// refused if that record changes before the command is applied.
#[must_use]
pub fn attribute(
    state: &ClusterState,
    command: &mut Command,
    caller: Option<&str>,
) -> Vec<Reserved> {
    if let Some((old, mut new)) = nodes(state, command) {
        if let Command::NodeEdit(edit) = command
            && let Some(forget) = old.and_then(|old| handover::forget_instance_info(old, &new))
        {
            forget.clone().apply(&mut new);
            edit.edits.push(forget);
        }
        let stored = Authors::of_node(&new);
        let before = old.map(node_values).unwrap_or_default();
        let mut after = node_values(&new);
        let is_lessee = caller == new.lessee.as_deref() && caller != new.owner.as_deref();
        let is_recorded = |path: &str| match path {
            _ if ADDRESSES.contains(&path) => is_lessee,
            _ if path.starts_with(EXTRA) => is_lessee && state.has(Feature::RackDescriptions),
            _ => true,
        };
        // A changed value that is left out here has no author afterwards.
        after.retain(|path, value| before.get(path) == Some(&*value) || is_recorded(path));
        let authors = stored.after(&before, &after, caller);
        match command {
            // If no value with a tracked author changes, add no edit, even if some stored authors
            // are outdated. While a node is locked, only flags such as `maintenance` can be edited.
            // An extra edit of the authors would make a request to set such a flag fail.
            _ if before == after || authors == stored => {}
            Command::NodeCreate(record) => authors.into_edit().apply(record),
            Command::NodeEdit(edit) => edit.edits.push(authors.into_edit()),
            _ => {}
        }
        let found = caller.map(|project| reserved::in_node(state, old, &new, project));
        return found.unwrap_or_default();
    }
    let Some((old, new)) = objects(state, command) else {
        return Vec::new();
    };
    let values = volume_values(new);
    if !values.is_empty() {
        let before = old.map(volume_values).unwrap_or_default();
        let authors = Authors::of_object(new).after(&before, &values, caller);
        authors.store_in(new);
    }
    let found = caller.map(|_| reserved::in_object(state, old, new));
    found.unwrap_or_default()
}
