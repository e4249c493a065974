//! Compares the further fields of a row, such as `properties`, with those of its existing node.

use super::row::Wanted;
use baton_model::hardware::Slot;
use baton_model::json::Json;
use baton_model::node::capabilities::{capability, set_capability};
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use serde_json::{Map, Value, json};

/// The fields that change with the user of a machine. An old file must not take the machine away.
pub(super) const OF_USERS: [&str; 3] = ["owner", "lessee", "instance_info"];

/// A field that has a request of its own.
pub(super) const RAID: &str = "target_raid_config";

/// The properties that an inspection measures, in place of those of the file.
const MEASURED: [&str; 4] = ["cpus", "cpu_arch", "memory_mb", "local_gb"];

/// Returns an operation of a JSON patch.
pub(super) fn add(path: &str, value: &Value) -> Value {
    json!({"op": "add", "path": path, "value": value})
}

/// Returns the JSON pointer to a key of the object at `parent`.
pub(super) fn pointer(parent: &str, key: &str) -> String {
    format!("{parent}/{}", key.replace('~', "~0").replace('/', "~1"))
}

/// Returns a field that baton only stores; null if the node has none.
pub(super) fn kept(node: &NodeRecord, field: &str) -> Value {
    let value = node.kept.get(field).map(serde_json::from_str);
    value.and_then(Result::ok).unwrap_or_default()
}

/// Compares values that the API normalizes: it takes `"True"` for `true`, and lowers the case.
pub(super) fn is_like(one: &Value, other: &Value) -> bool {
    let text = |value: &Value| value.to_string().replace('"', "");
    text(one).eq_ignore_ascii_case(&text(other))
}

/// Whether a row has a value for this field, and the node has another one.
pub(super) fn differs(state: &ClusterState, node: &NodeRecord, field: &str, value: &Value) -> bool {
    let is_field = |slot: &Slot| field.strip_suffix("_interface") == Some(slot.as_str());
    match (field, Slot::ALL.into_iter().find(is_field)) {
        _ if value.is_null() => false,
        (_, Some(slot)) => value != slot.of(&node.interfaces),
        ("uuid", _) => !is_like(value, &json!(node.id.to_string())),
        ("driver", _) => *value != json!(node.driver),
        ("resource_class", _) => *value != json!(node.resource_class),
        ("owner", _) => *value != json!(node.owner),
        ("lessee", _) => *value != json!(node.lessee),
        ("instance_info", _) => value
            .as_object()
            .is_none_or(|info| node.instance_info != Json::from_map(info)),
        ("conductor_group", _) => !is_like(value, &json!(node.conductor_group)),
        ("automated_clean", _) => !is_like(value, &json!(node.automated_clean)),
        ("disable_power_off", _) => !is_like(value, &json!(node.disable_power_off)),
        ("chassis_uuid", _) => !is_like(value, &json!(node.chassis_uuid.map(|id| id.to_string()))),
        ("parent_node", _) => {
            let parent = node.parent_node.and_then(|parent| state.node(parent));
            parent.is_none_or(|parent| {
                *value != json!(parent.name) && differs(state, parent, "uuid", value)
            })
        }
        _ => *value != kept(node, field),
    }
}

/// Returns the operations that give a node the fields of its row.
pub(super) fn patch(
    state: &ClusterState,
    node: &NodeRecord,
    wanted: &Wanted,
    is_verified: bool,
) -> Result<Vec<Value>, String> {
    let mut patch = Vec::new();
    for (field, value) in wanted.fields.expose().as_object().into_iter().flatten() {
        match field.as_str() {
            // These are compared with the login, the ports and the rack.
            "driver_info" | "extra" | "traits" | RAID => {}
            "driver" if !is_verified => {}
            "properties" => {
                let stored = node.properties.to_map();
                for (key, value) in properties(node, value) {
                    if stored.get(&key) != Some(&value) {
                        patch.push(add(&pointer("/properties", &key), &value));
                    }
                }
            }
            _ if OF_USERS.contains(&field.as_str()) || !differs(state, node, field, value) => {}
            "uuid" | "driver" => {
                return Err(format!(
                    "the row has another `{field}` than the node; correct the row, or delete the node first with `baton remove`"
                ));
            }
            _ => patch.push(add(&format!("/{field}"), value)),
        }
    }
    Ok(patch)
}

/// Returns the properties of a node with those of its row.
fn properties(node: &NodeRecord, of_row: &Value) -> Map<String, Value> {
    let mut all = node.properties.to_map();
    for (key, value) in of_row.as_object().into_iter().flatten() {
        // Clients of Ironic store these numbers as texts.
        let stays = MEASURED.contains(&key.as_str())
            && all.get(key).is_some_and(|own| {
                is_like(own, value) || (node.inspection_finished_at.is_some() && own != "")
            });
        match value.as_str() {
            _ if stays => {}
            // An inspection adds capabilities, such as the boot mode.
            Some(list) if key == "capabilities" && !list.starts_with('{') => {
                for (name, value) in list.split(',').filter_map(|item| item.split_once(':')) {
                    let (name, value) = (name.trim(), Some(value.trim()));
                    if capability(&all, name).as_deref() != value {
                        set_capability(&mut all, name, value);
                    }
                }
            }
            _ => drop(all.insert(key.clone(), value.clone())),
        }
    }
    all
}
