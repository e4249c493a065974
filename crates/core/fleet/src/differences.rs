//! Describes what a request makes of a record: the old and the new value of each field, without
//! secrets.

use crate::backend::Request;
use baton_model::authority::lost_at_handover;
use baton_model::disks::Holder;
use baton_model::driver::passwords;
use baton_model::hardware::Provided;
use baton_model::inspection_rules::node_fields;
use baton_model::json::Json;
use baton_model::mask::{Audience, MASK, mask};
use baton_model::nic;
use baton_model::node::rack;
use baton_model::node::record::NodeRecord;
use baton_model::object::Object;
use baton_model::state::ClusterState;
use baton_model::text::one_line;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Maximum length of a shown value. A URL or the volumes of a usual RAID fit.
const VALUE_CHARS_MAX: usize = 200;

/// Returns a line such as `rack: "r1" -> "r2"` for each value that the request changes.
pub(crate) fn of(
    state: &ClusterState,
    node: &NodeRecord,
    request: &Request,
    provided: Provided,
) -> Vec<String> {
    let mut old = None;
    let port = |id: &str| {
        let mut ports = nic::ports(state, node.id).into_iter();
        ports.find(|(_, port)| port.id.to_string() == id)
    };
    let set = |path: &str, value: Value| json!([{"op": "add", "path": path, "value": value}]);
    let mut prefix = String::new();
    let patch = match request {
        Request::Patch(patch) | Request::ChangeDriver(patch) => patch.clone(),
        Request::SetRack(rack) => set("/rack", json!(rack)),
        Request::SetTraits(traits) => set("/traits", json!(traits)),
        Request::SetRaid(config) => set("/target_raid_config", config.clone()),
        Request::CreatePort(fields) => set("/port", json!(fields.get("address"))),
        Request::DeletePort(id) => {
            old = Some(json!({"port": port(id).map(|(mac, _)| mac)}));
            set("/port", Value::Null)
        }
        Request::PatchPort(id, patch) => {
            let Some((mac, port)) = port(id) else {
                return Vec::new();
            };
            (prefix, old) = (format!("ports/{mac}"), Some(port_fields(port)));
            patch.clone()
        }
        _ => Value::Null,
    };
    let mut old = old.unwrap_or_else(|| changed_fields(node, &patch));
    mask(&mut old, Audience::Reader);
    let mut lines = Vec::new();
    for change in patch.as_array().into_iter().flatten() {
        let path = change["path"].as_str().unwrap_or_default();
        let before = old.pointer(path).unwrap_or(&Value::Null);
        let mut after = json!({ path: change["value"] });
        mask(&mut after, Audience::Reader);
        let after = match change["op"].as_str() {
            Some("remove") => &Value::Null,
            // A value can be secret because of a key beside it.
            _ if *before == MASK => before,
            _ => &after[path],
        };
        // Only masked values are compared, so that a preview confirms no guessed password.
        if before != after || after.to_string().contains(MASK) {
            describe(&format!("{prefix}{path}"), before, after, &mut lines);
        }
    }
    if matches!(request, Request::Patch(_) | Request::ChangeDriver(_)) {
        lines.extend(side_effects(
            state,
            node,
            patch.as_array().map_or(&[], Vec::as_slice),
            provided,
        ));
    }
    if matches!(request, Request::ChangeDriver(_)) {
        lines.push("the interfaces become the defaults of the driver".to_owned());
    }
    lines
}

/// Returns the present values of the node's fields that a patch changes.
fn changed_fields(node: &NodeRecord, patch: &Value) -> Value {
    let changes = patch.as_array().into_iter().flatten();
    let roots = Vec::from_iter(changes.filter_map(|one| one["path"].as_str()?.split('/').nth(1)));
    let mut fields = node_fields(node, |name| roots.contains(&name));
    for root in roots {
        let value = match root {
            "rack" => json!(node.rack()),
            "chassis_uuid" => json!(node.chassis_uuid.map(|id| id.to_string())),
            "protected_reason" => {
                serde_json::from_str(node.kept.get(root).unwrap_or_default()).unwrap_or_default()
            }
            _ => continue,
        };
        fields.insert(root.to_owned(), value);
    }
    fields.into()
}

fn new_value(change: &Value) -> Option<&Value> {
    change.get("value").filter(|_| change["op"] != "remove")
}

/// Returns the owner and the lessee after a patch.
fn projects_after<'a>(
    node: &'a NodeRecord,
    patch: &'a [Value],
) -> (Option<&'a str>, Option<&'a str>) {
    let after = |path: &str, before: Option<&'a str>| {
        let last = patch.iter().rfind(|change| change["path"] == path);
        last.map_or(before, |change| new_value(change)?.as_str())
    };
    (
        after("/owner", node.owner.as_deref()),
        after("/lessee", node.lessee.as_deref()),
    )
}

/// Returns whose data is erased after a patch, unless the node has a runbook for cleaning.
#[must_use]
pub fn erased_by_patch(node: &NodeRecord, patch: &[Value], provided: Provided) -> Option<Holder> {
    let (owner, lessee) = projects_after(node, patch);
    if (owner, lessee) == (node.owner.as_deref(), node.lessee.as_deref()) {
        return None;
    }
    let mut changed = node.clone();
    (changed.owner, changed.lessee) = (owner.map(Into::into), lessee.map(Into::into));
    let provided = provided.without_runbook().unwrap_or(provided);
    provided.erases_after_edit(&changed)
}

/// Returns a line for each value that a patch removes or changes without naming it, and for an
/// erasure that it starts.
fn side_effects(
    state: &ClusterState,
    node: &NodeRecord,
    patch: &[Value],
    provided: Provided,
) -> Vec<String> {
    let has_effects = |change: &Value| {
        let path = change["path"].as_str().unwrap_or_default();
        path.starts_with("/driver_info") || ["/owner", "/lessee"].contains(&path)
    };
    if !patch.iter().any(has_effects) {
        return Vec::new();
    }
    let stored = node.driver_info.to_map();
    let (mut info, mut set) = (stored.clone(), BTreeSet::new());
    for change in patch {
        let value = new_value(change);
        match change["path"].as_str().unwrap_or_default() {
            "/driver_info" => {
                info = value
                    .and_then(Value::as_object)
                    .cloned()
                    .unwrap_or_default();
                set.extend(info.keys().filter(|key| info[*key] != MASK).cloned());
            }
            path => match (path.strip_prefix("/driver_info/"), value) {
                (Some(key), Some(value)) => {
                    info.insert(key.to_owned(), value.clone());
                    set.extend((*value != MASK).then(|| key.to_owned()));
                }
                (Some(key), None) => drop(info.remove(key)),
                (None, _) => {}
            },
        }
    }
    let mut result = info.clone();
    passwords::edit(&stored, &mut result, |key| set.contains(key));
    let removed = info.keys().filter(|key| !result.contains_key(*key));
    let removed = removed.map(|key| match passwords::LOGIN_KEYS.contains(&key.as_str()) {
        true => format!(
            "warning: driver_info/{key} is removed, so baton cannot log in until you set it again (`--bmc` moves a BMC with its password)"
        ),
        false => format!("driver_info/{key} is removed"),
    });
    let (owner, lessee) = projects_after(node, patch);
    let lost = lost_at_handover(state, node, owner, lessee).into_iter();
    let lost = lost.map(|path| {
        format!(
            "{} is removed with its project",
            one_line(&path, VALUE_CHARS_MAX)
        )
    });
    let mut changed = node.clone();
    // Without an assigned rack, the subnet of the BMC is the rack.
    changed.driver_info = Json::from_map(&info);
    let has_moved = changed.rack() != node.rack() && &*changed.rack() != rack::UNKNOWN;
    let rack =
        has_moved.then(|| format!("rack: {} -> {}", json!(node.rack()), json!(changed.rack())));
    let condition = match provided.without_runbook() {
        Some(_) => "unless it has a runbook for cleaning, ",
        None => "",
    };
    let holder = erased_by_patch(node, patch, provided);
    let erasure = holder.map(|holder| {
        format!(
            "{condition}its disks are overwritten, which can take hours, because they have data of {holder}"
        )
    });
    removed.chain(rack).chain(lost).chain(erasure).collect()
}

/// Returns the fields of a port, including the defaults that are not stored.
pub(crate) fn port_fields(port: &Object) -> Value {
    let mut fields = json!({
        "uuid": port.id.to_string(), "name": port.name, "pxe_enabled": true, "is_smartnic": false,
    });
    for (key, value) in port.fields() {
        fields[key] = value;
    }
    fields
}

fn describe(path: &str, old: &Value, new: &Value, lines: &mut Vec<String>) {
    if let (Value::Object(one), Value::Object(other)) = (old, new)
        && one != other
    {
        for key in BTreeSet::from_iter(one.keys().chain(other.keys())) {
            if old[key] != new[key] {
                describe(&format!("{path}/{key}"), &old[key], &new[key], lines);
            }
        }
        return;
    }
    let [old, new] = [old, new].map(|value| match value {
        Value::Null => "none".to_owned(),
        _ => one_line(&value.to_string(), VALUE_CHARS_MAX),
    });
    let field = one_line(path.trim_start_matches('/'), VALUE_CHARS_MAX);
    lines.push(format!("{field}: {old} -> {new}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::{NodeId, WallMs};

    #[test]
    fn a_password_that_goes_with_its_target_is_named() {
        let mut node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
        let info = r#"{"ipmi_address": "a", "ipmi_username": "u", "ipmi_password": "A"}"#;
        node.driver_info = Json::parse(info).unwrap();
        for (keys, is_removed) in [
            (&["ipmi_address"][..], true),
            (&["ipmi_username"], true),
            (&["ipmi_port"], true),
            (&["ipmi_address", "ipmi_password"], false),
            (&["deploy_kernel"], false),
        ] {
            let add =
                |key| json!({"op": "add", "path": format!("/driver_info/{key}"), "value": "7"});
            let request = Request::Patch(keys.iter().map(add).collect());
            let lines = of(&crate::empty_state(), &node, &request, Provided::default()).join("; ");
            assert_eq!(
                lines.contains("ipmi_password is removed"),
                is_removed,
                "{lines}"
            );
        }
    }

    #[test]
    fn both_values_are_shown_without_secrets() {
        let mut node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
        node.driver_info = Json::parse(r#"{"ipmi_password": "A", "ipmi_port": 623}"#).unwrap();
        node.properties = Json::parse(r#"{"cpus": 4, "local_gb": 9}"#).unwrap();
        let patch = json!([
            {"op": "add", "path": "/driver_info/ipmi_password", "value": "A"},
            {"op": "add", "path": "/driver_info/ipmi_pasword", "value": "B"},
            {"op": "remove", "path": "/driver_info/ipmi_port"},
            {"op": "add", "path": "/extra/url", "value": "http://u:C@h/a"},
            {"op": "add", "path": "/properties", "value": {"cpus": 8, "local_gb": 9}},
            {"op": "add", "path": "/driver", "value": "ipmi"},
        ]);
        assert_eq!(
            of(
                &crate::empty_state(),
                &node,
                &Request::Patch(patch),
                Provided::default()
            ),
            [
                r#"driver_info/ipmi_password: "******" -> "******""#,
                r#"driver_info/ipmi_pasword: none -> "******""#,
                "driver_info/ipmi_port: 623 -> none",
                r#"extra/url: none -> "http://******@h/a""#,
                "properties/cpus: 4 -> 8",
            ]
        );
    }
}
