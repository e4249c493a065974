//! The fields of a node as inspection rules see them, and the edits that result from their changes.

use crate::driver::passwords;
use crate::hardware::{ConsoleInterface, Enabled, Interfaces, Slot, compose};
use crate::json::Json;
use crate::mask::{Audience, MASK, masked, unmask};
use crate::node::edit::NodeEdit;
use crate::node::kept::Kept;
use crate::node::record::NodeRecord;
use serde_json::{Map, Value, json};

/// The maximum total size of the node fields that rules have changed. Without a limit, the fields
/// could grow with each inspection until they no longer fit into a Raft log entry.
const CHANGED_BYTES_MAX: usize = 256 << 10;

/// The longest name of a shard, as in the API.
const SHARD_CHARS_MAX: usize = 255;

/// Returns the fields that rules can read, by their names in the API.
#[must_use]
pub(super) fn of(node: &NodeRecord) -> Map<String, Value> {
    wanted(node, |_| true)
}

/// Returns some of the fields that rules can read, by their names in the API.
#[must_use]
pub fn wanted(node: &NodeRecord, is_wanted: impl Fn(&str) -> bool) -> Map<String, Value> {
    let kept = |name: &str| serde_json::from_str::<Value>(node.kept.get(name)?).ok();
    let named: &[(&str, &dyn Fn() -> Value)] = &[
        ("uuid", &|| json!(node.id)),
        ("name", &|| json!(node.name)),
        ("driver", &|| json!(node.driver)),
        // Passwords are masked here. So any password that is not masked after the rules have run
        // was set by a rule.
        ("driver_info", &|| {
            masked(&node.driver_info, Audience::Automation)
        }),
        ("driver_internal_info", &|| {
            node.driver_internal_info.to_map().into()
        }),
        ("properties", &|| node.properties.to_map().into()),
        ("instance_info", &|| node.instance_info.summary_map().into()),
        ("raid_config", &|| node.raid_config.to_map().into()),
        ("target_raid_config", &|| {
            node.target_raid_config.to_map().into()
        }),
        ("extra", &|| kept("extra").unwrap_or_else(|| json!({}))),
        ("network_data", &|| {
            kept("network_data").unwrap_or_else(|| json!({}))
        }),
        ("description", &|| json!(kept("description"))),
        ("shard", &|| json!(kept("shard"))),
        ("health", &|| json!(kept("health"))),
        ("instance_name", &|| json!(kept("instance_name"))),
        ("retired_reason", &|| json!(kept("retired_reason"))),
        ("traits", &|| json!(node.traits)),
        ("resource_class", &|| json!(node.resource_class)),
        ("conductor_group", &|| json!(node.conductor_group)),
        ("owner", &|| json!(node.owner)),
        ("lessee", &|| json!(node.lessee)),
        ("instance_uuid", &|| json!(node.instance_uuid)),
        ("parent_node", &|| json!(node.parent_node)),
        ("power_state", &|| {
            json!(node.power_state.map(|state| state.as_str()))
        }),
        ("provision_state", &|| json!(node.provision_state.as_str())),
        ("maintenance", &|| json!(node.maintenance)),
        ("maintenance_reason", &|| json!(node.maintenance_reason)),
        ("fault", &|| json!(node.fault.map(|fault| fault.as_str()))),
        ("automated_clean", &|| json!(node.automated_clean)),
        ("protected", &|| json!(node.protected)),
        ("retired", &|| json!(node.retired)),
        ("console_enabled", &|| json!(node.console_enabled)),
        ("disable_power_off", &|| json!(node.disable_power_off)),
        ("boot_mode", &|| json!(node.boot_mode)),
        ("secure_boot", &|| json!(node.secure_boot)),
    ];
    let named = named.iter().filter(|(name, _)| is_wanted(name));
    let mut fields = Map::from_iter(named.map(|(name, value)| ((*name).to_owned(), value())));
    for slot in Slot::ALL
        .into_iter()
        .filter(|slot| is_wanted(&field_of(*slot)))
    {
        fields.insert(field_of(slot), json!(slot.of(&node.interfaces)));
    }
    fields
}

fn field_of(slot: Slot) -> String {
    format!("{}_interface", slot.as_str())
}

fn is_interface(name: &str) -> bool {
    Slot::ALL.into_iter().any(|slot| field_of(slot) == name)
}

/// Checks that rules can change the field `name`.
pub(super) fn check_changeable(name: &str) -> Result<(), String> {
    if name == "driver" || is_interface(name) || edit(name, &Value::Null).is_some() {
        return Ok(());
    }
    Err(format!("rules cannot change the node's field `{name}`"))
}

/// Returns the edits that give `node` the fields `after`.
pub(super) fn edits(
    node: &NodeRecord,
    after: &Map<String, Value>,
    enabled: &Enabled,
) -> Result<Vec<NodeEdit>, String> {
    let before = of(node);
    let (mut edits, mut bytes) = (Vec::new(), 0);
    for (name, value) in after
        .iter()
        .filter(|(name, value)| before.get(*name) != Some(*value))
    {
        check_changeable(name)?;
        bytes += value.to_string().len();
        if bytes > CHANGED_BYTES_MAX {
            return Err(format!(
                "inspection rules make `{name}` of the node too large: more than {CHANGED_BYTES_MAX} bytes change"
            ));
        }
        let edit = match name.as_str() {
            "driver_info" => edit(name, &driver_info(node, value)),
            "instance_info" if let Some(info) = value.as_object() => {
                let info = node.complete_instance_info(info.clone());
                Some(
                    info.map(NodeEdit::InstanceInfo)
                        .map_err(|error| error.to_string()),
                )
            }
            _ => edit(name, value),
        };
        edits.extend(edit.transpose()?);
    }
    let hardware = hardware(node, after, enabled);
    edits.extend(hardware.map_err(|reason| {
        format!("inspection rules cannot set the driver or an interface: {reason}")
    })?);
    Ok(edits)
}

/// Returns the edits of the driver and the interfaces. If the driver changes, each interface that
/// no rule has set and that the new driver cannot use is replaced by the default.
fn hardware(
    node: &NodeRecord,
    after: &Map<String, Value>,
    enabled: &Enabled,
) -> Result<Vec<NodeEdit>, String> {
    let name_in = |field: &str| match after.get(field) {
        Some(Value::String(name)) => Ok(name.as_str()),
        Some(Value::Null) | None => Ok(""),
        Some(_) => Err(format!("`{field}` must be a text")),
    };
    let driver = name_in("driver")?;
    let keeps_driver = *driver == *node.driver;
    let kind = enabled.hardware_type(driver);
    let (mut wanted, mut unchanged) = (Interfaces::default(), Vec::new());
    for slot in Slot::ALL {
        let name = name_in(&field_of(slot))?;
        let is_changed = name != slot.of(&node.interfaces);
        let is_usable =
            enabled.allows(slot, name) && kind.is_some_and(|kind| kind.accepts(slot, name));
        if is_changed || is_usable {
            slot.set(&mut wanted, name.into());
        }
        unchanged.extend((keeps_driver && !is_changed).then_some((slot, name)));
    }
    if unchanged.len() == Slot::ALL.len() {
        return Ok(Vec::new());
    }
    let composed = compose(driver, Some(node.id), &wanted, enabled);
    let mut interfaces = composed.map_err(|refused| refused.to_string())?;
    // As in a PATCH, the other interfaces stay even if they are no longer enabled.
    for (slot, name) in unchanged {
        slot.set(&mut interfaces, name.into());
    }
    // The open console could no longer be closed by the interface that has opened it.
    if node.console_enabled && (!keeps_driver || interfaces.console != node.interfaces.console) {
        return Err("the node's console is enabled; disable it first".to_owned());
    }
    // The command would run with the stored password, which its author may not know. A PATCH has to
    // set the password too.
    if interfaces.console == ConsoleInterface::Ssh
        && node.interfaces.console != ConsoleInterface::Ssh
        && node
            .driver_info
            .to_map()
            .contains_key("redfish_ssh_command")
    {
        return Err(
            "the node has a redfish_ssh_command; set its console_interface yourself".to_owned(),
        );
    }
    let driver = (!keeps_driver).then(|| NodeEdit::Driver(driver.into()));
    Ok(driver
        .into_iter()
        .chain([NodeEdit::Interfaces(Box::new(interfaces))])
        .collect())
}

/// Returns the new `driver_info`. `edited` is its masked form after the rules have changed it. A
/// password that is still masked gets its stored value back, unless the rules have changed where it
/// would be sent.
fn driver_info(node: &NodeRecord, edited: &Value) -> Value {
    let stored = node.driver_info.to_map();
    let mut new = edited.clone();
    unmask(&mut new, &Value::Object(stored.clone()));
    if let Value::Object(new) = &mut new {
        passwords::edit(&stored, new, |key| edited[key] != MASK);
    }
    new
}

/// Returns the edit that sets the field `name` to `value`; `None` if rules cannot set that field on
/// its own.
fn edit(name: &str, value: &Value) -> Option<Result<NodeEdit, String>> {
    let wrong = |wanted: &str| format!("the node's field `{name}` must be {wanted}");
    let text = || match value {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(Box::<str>::from(text.as_str()))),
        Value::Number(number) => Ok(Some(number.to_string().into())),
        _ => Err(wrong("a text")),
    };
    let object = || {
        value
            .as_object()
            .map(Json::from_map)
            .ok_or_else(|| wrong("an object"))
    };
    let keep = |value: &Value| NodeEdit::Keep(Kept::field(name, value));
    Some(match name {
        "name" => text().map(NodeEdit::Name),
        "driver_info" => object().map(NodeEdit::DriverInfo),
        "properties" => object().map(NodeEdit::Properties),
        "instance_info" => object().map(NodeEdit::InstanceInfo),
        "extra" => object().map(|_| keep(value)),
        "shard"
            if value
                .as_str()
                .is_some_and(|shard| shard.chars().count() > SHARD_CHARS_MAX) =>
        {
            Err(wrong(&format!(
                "a text of at most {SHARD_CHARS_MAX} characters"
            )))
        }
        "description" | "shard" => text().map(|text| keep(&json!(text))),
        "resource_class" => text().map(NodeEdit::ResourceClass),
        "conductor_group" => {
            text().map(|group| NodeEdit::ConductorGroup(group.unwrap_or_default()))
        }
        "owner" => text().map(NodeEdit::Owner),
        "lessee" => text().map(NodeEdit::Lessee),
        "automated_clean" if value.is_boolean() || value.is_null() => {
            Ok(NodeEdit::AutomatedClean(value.as_bool()))
        }
        "automated_clean" => Err(wrong("true or false")),
        "traits" => {
            let traits = value.as_array().into_iter().flatten();
            Ok(NodeEdit::Traits(
                traits.filter_map(Value::as_str).map(Box::from).collect(),
            ))
        }
        _ => return None,
    })
}
