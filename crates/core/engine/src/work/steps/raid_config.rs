//! Stores in the node record the RAID volumes that the deploy agent has created or deleted.

use baton_model::command::NodeChange;
use baton_model::json::Json;
use baton_model::node::capabilities::set_capability;
use baton_model::node::edit::NodeEdit;
use baton_model::node::record::NodeRecord;
use serde_json::Value;

/// Returns the changes after a RAID step. `found` has the volumes that the agent reports; it is
/// empty after they were deleted.
pub(super) fn changed(node: &NodeRecord, found: Json) -> Vec<NodeChange> {
    let mut properties = node.properties.to_map();
    let volumes = found.to_map().remove("logical_disks");
    let mut volumes = volumes
        .as_ref()
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    match volumes.find(|volume| volume["is_root_volume"] == true) {
        // Images are written to the root volume from now on.
        Some(root) => {
            if let Some(size) = root["size_gb"].as_u64() {
                properties.insert("local_gb".to_owned(), size.into());
            }
            if let Some(hint) = root.get("root_device_hint") {
                properties.insert("root_device".to_owned(), hint.clone());
            }
            set_capability(&mut properties, "raid_level", root["raid_level"].as_str());
        }
        None if found.is_empty() => {
            properties.remove("root_device");
        }
        None => {}
    }
    vec![
        NodeChange::RaidConfig(found),
        NodeChange::Edit(NodeEdit::Properties(Json::from_map(&properties))),
    ]
}
