//! The `capabilities` in a node's `properties` and `instance_info`. They have three forms: an
//! object, a string with a JSON object, which Nova writes, and a string such as
//! `boot_mode:uefi,secure_boot:true`.

use super::record::NodeRecord;
use crate::driver::python::{display, is_truthy};
use crate::text::one_line;
use serde_json::{Map, Value};

const KEY: &str = "capabilities";

/// The capabilities that affect a deployment, with their values (Ironic `deploy_utils.py`,
/// `SUPPORTED_CAPABILITIES`).
const SUPPORTED: [(&str, [&str; 2]); 3] = [
    ("boot_mode", ["bios", "uefi"]),
    ("secure_boot", ["true", "false"]),
    ("disk_label", ["msdos", "gpt"]),
];

/// The longest part of a wrong value that a message repeats; enough to recognise it.
const SHOWN_CHARS_MAX: usize = 80;

/// Returns the capabilities in `fields`, or `None` if they have none of the three forms. In a
/// comma-separated list, the first item of a name counts, and items without a colon are ignored.
fn parse(fields: &Map<String, Value>) -> Option<Map<String, Value>> {
    match fields.get(KEY).unwrap_or(&Value::Null) {
        Value::Null => Some(Map::new()),
        Value::Object(all) => Some(all.clone()),
        Value::String(text) if is_json(text) => serde_json::from_str(text).ok(),
        Value::String(list) => {
            let items = list.rsplit(',').filter_map(|item| item.split_once(':'));
            let items = items.map(|(name, value)| (name.trim().to_owned(), value.trim().into()));
            Some(items.collect())
        }
        Value::Bool(_) | Value::Number(_) | Value::Array(_) => None,
    }
}

fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[', '"'])
}

/// Returns one capability from `fields`, which are `properties` or `instance_info`.
#[must_use]
pub fn capability(fields: &Map<String, Value>, name: &str) -> Option<String> {
    parse(fields)?.get(name)?.as_str().map(str::to_owned)
}

/// Sets one capability in a node's properties, or removes it if `value` is `None`. The capabilities
/// keep their form.
pub fn set_capability(properties: &mut Map<String, Value>, name: &str, value: Option<&str>) {
    let edit = |all: &mut Map<String, Value>| match value {
        Some(value) => drop(all.insert(name.to_owned(), value.into())),
        None => drop(all.remove(name)),
    };
    let stored = properties.entry(KEY).or_insert(Value::Null);
    if let Value::Object(all) = stored {
        return edit(all);
    }
    let text = stored.as_str().unwrap_or_default();
    if let Ok(mut all) = serde_json::from_str::<Map<String, Value>>(text) {
        edit(&mut all);
        *stored = Value::Object(all).to_string().into();
        return;
    }
    let others = text.split(',').filter(|item| {
        let known = item.split(':').next().unwrap_or_default().trim();
        !known.is_empty() && known != name
    });
    let wanted = value.map(|value| format!("{name}:{value}"));
    let list: Vec<&str> = others.chain(wanted.as_deref()).collect();
    *stored = list.join(",").into();
}

/// Checks the capabilities that affect a deployment (Ironic `deploy_utils.validate_capabilities`).
/// Unlike in Ironic, both fields can have each form, and `secure_boot` can have capital letters,
/// because released versions deploy such nodes correctly.
///
/// # Errors
/// Ironic's text.
pub fn check(node: &NodeRecord) -> Result<(), String> {
    for (field, fields) in [
        ("properties", &node.properties),
        ("instance_info", node.instance_info.summary()),
    ] {
        let all = parse(&fields.to_map()).ok_or_else(|| {
            format!(
                "Error parsing capabilities from Node {} {field} field. A dictionary or a \"jsonified\" dictionary is expected.",
                node.id
            )
        })?;
        for (name, valid) in SUPPORTED {
            let is_valid = |word: &str| match name {
                "secure_boot" => valid.contains(&&*word.to_ascii_lowercase()),
                _ => valid.contains(&word),
            };
            if let Some(value) = all.get(name).filter(|value| is_truthy(value))
                && !value.as_str().is_some_and(is_valid)
            {
                return Err(format!(
                    "The parameter '{name}' from {field}/capabilities has an invalid value: '{}'. Acceptable values are: {}, as strings.",
                    one_line(&display(value), SHOWN_CHARS_MAX),
                    valid.join(", ")
                ));
            }
        }
    }
    check_boot_mode(node)
}

/// Checks that the instance requests no other boot mode than the one in `properties`. A request for
/// secure boot overrides both (Ironic `boot_mode_utils.get_boot_mode_for_deploy`).
fn check_boot_mode(node: &NodeRecord) -> Result<(), String> {
    let instance = node.instance_info.summary_map();
    if capability(&instance, "secure_boot").is_some_and(|word| word.eq_ignore_ascii_case("true")) {
        return Ok(());
    }
    let mode = |fields: &Map<String, Value>| {
        capability(fields, "boot_mode").filter(|mode| !mode.is_empty())
    };
    let deploy_mode = instance
        .get("deploy_boot_mode")
        .filter(|mode| is_truthy(mode));
    let requested =
        mode(&instance).or_else(|| deploy_mode.and_then(Value::as_str).map(str::to_owned));
    match (requested, mode(&node.properties.to_map())) {
        (Some(requested), Some(fixed)) if !requested.eq_ignore_ascii_case(&fixed) => Err(format!(
            "Node {} boot mode {} violates node properties/capabilities {fixed}",
            node.id,
            one_line(&requested, SHOWN_CHARS_MAX)
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NodeId, WallMs};
    use crate::json::Json;
    use proptest::collection::btree_map;
    use proptest::prelude::*;
    use serde_json::json;

    fn fields(capabilities: Value) -> Map<String, Value> {
        Map::from_iter([(KEY.to_owned(), capabilities)])
    }

    #[test]
    fn an_instance_cannot_request_another_boot_mode_than_its_node_has() {
        let mut node = NodeRecord::new(NodeId(uuid::Uuid::nil()), "ipmi".into(), WallMs(0));
        node.properties = Json::from_map(&fields(json!("boot_mode:bios")));
        for (instance, is_refused) in [
            (json!({"capabilities": r#"{"boot_mode": "uefi"}"#}), true),
            (json!({"capabilities": {"boot_mode": "uefi"}}), true),
            (json!({"deploy_boot_mode": "uefi"}), true),
            (json!({"deploy_boot_mode": "BIOS"}), false),
            (
                json!({"capabilities": {"boot_mode": "bios"}, "deploy_boot_mode": "uefi"}),
                false,
            ),
            (
                json!({"capabilities": {"boot_mode": "uefi", "secure_boot": "true"}}),
                false,
            ),
            (json!({"capabilities": {"boot_mode": ""}}), false),
        ] {
            node.instance_info = Json::from_map(instance.as_object().expect("an object")).into();
            let error = check(&node).err();
            assert_eq!(
                error.map(|error| error.contains("uefi violates")),
                is_refused.then_some(true),
                "{instance}"
            );
        }
    }

    #[test]
    fn capabilities_that_would_be_ignored_are_refused() {
        for (capabilities, error) in [
            (json!(r#"{"secure_boot": "true", "rack": 7}"#), ""),
            (json!("secure_boot:True, disk_label:gpt,other"), ""),
            (json!({"secure_boot": false, "boot_mode": ""}), ""),
            (json!(null), ""),
            (json!(""), ""),
            (json!("{'secure_boot': 'true'}"), "Error parsing"),
            (json!(r#"["secure_boot:true"]"#), "Error parsing"),
            (json!(["boot_mode:uefi"]), "Error parsing"),
            (json!({"secure_boot": true}), "invalid value: 'True'"),
            (json!(r#"{"boot_mode": "UEFI"}"#), "are: bios, uefi"),
            (json!("disk_label:mbr"), "'disk_label'"),
        ] {
            let plain = NodeRecord::new(NodeId(uuid::Uuid::nil()), "ipmi".into(), WallMs(0));
            let (mut one, mut other) = (plain.clone(), plain);
            one.properties = Json::from_map(&fields(capabilities.clone()));
            other.instance_info = one.properties.clone().into();
            for node in [one, other] {
                let found = check(&node).err().unwrap_or_default();
                assert_eq!(
                    found.is_empty(),
                    error.is_empty(),
                    "{capabilities}: {found}"
                );
                assert!(found.contains(error), "{capabilities}: {found}");
            }
        }
    }

    proptest! {
        #[test]
        fn each_form_is_read_and_edited_alike(
            mut all in btree_map("[ab]{1,2}", "[a-z:]{1,3}", 0..4),
            name in "[ab]{1,2}",
            value in proptest::option::of("[a-z]{1,3}"),
        ) {
            let list: Vec<String> = all.iter().map(|(name, value)| format!("{name}:{value}")).collect();
            let forms = [json!(all), json!(json!(all).to_string()), json!(list.join(","))];
            let before = all.remove(&name);
            all.extend(value.clone().map(|value| (name.clone(), value)));
            let form_of = |stored: &Value| stored.as_str().map(is_json);
            for form in forms {
                let mut properties = fields(form.clone());
                prop_assert_eq!(&capability(&properties, &name), &before);
                set_capability(&mut properties, &name, value.as_deref());
                prop_assert_eq!(json!(parse(&properties)), json!(all));
                prop_assert_eq!(form_of(&properties[KEY]), form_of(&form));
            }
        }
    }
}
