//! Makes the disk that a key such as `install_disk` names the root device hint of a node.

use super::row::Wanted;
use baton_model::hardware::root_device::choice::{Hints, hints_in};
use baton_model::node::record::NodeRecord;

/// The key of `properties` that has the hints.
pub(super) const HINTS: &str = "root_device";

/// Returns the hints that the node gets, if any. Such a key was not written for baton, so it
/// neither replaces a hint, nor moves a system at its next rebuild.
///
/// # Errors
/// The warning that the key is not used.
pub(super) fn new_hints(
    wanted: &Wanted,
    node: Option<&NodeRecord>,
) -> Result<Option<Hints>, String> {
    let Some(disk) = &wanted.disk else {
        return Ok(None);
    };
    let of_row = wanted.field("properties")[HINTS].as_object();
    let of_node = || {
        let node = node?;
        hints_in(&node.instance_info.summary_map(), &node.properties.to_map())
    };
    let cause = match (&disk.hints, of_row.cloned().or_else(of_node)) {
        (Some(hints), Some(own)) if *hints == own => return Ok(None),
        (_, Some(_)) => "the node has another root device hint",
        (None, None) => "it does not clearly name one disk for the system",
        _ if node.is_some_and(NodeRecord::has_instance) => "the node has an instance",
        (Some(hints), None) => return Ok(Some(hints.clone())),
    };
    Err(format!(
        "`{}` does not choose the disk for the image, because {cause}; to choose that disk, give the row a `root_device` such as /dev/sda",
        disk.key
    ))
}
