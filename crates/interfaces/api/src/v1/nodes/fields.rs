//! The fields of a node (Ironic `api/controllers/v1/node.py`): a field that is not in [`NODES`]
//! does not exist for clients.
//!
//! A new field that baton only stores for its users needs one row, `Row::kept(…)`. No other code
//! and no storage format has to change. If the field comes with a new microversion, raise
//! [`MAX`](crate::http::version::MAX) to that version.

use super::filters::FILTERS;
use super::network_data;
use super::node::Node;
use crate::cluster::{find_node, node_tenancy};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::parse_uuid;
use crate::http::patch::Patch;
use crate::http::policy::{Access, Action};
use crate::resource::field::{Field, Show};
use crate::resource::form::{Form, is_free_name, show, text};
use crate::resource::table::{Detail, ItemEdit, Resource, actions};
use baton_model::driver::passwords;
use baton_model::hardware::{ConsoleInterface, Slot};
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::node::edit::NodeEdit;
use baton_model::node::provision::ProvisionState;
use serde_json::Value;
use uuid::Uuid;

type Row = Field<Node>;

/// Declares the field for one kind of hardware interface, such as `boot_interface`.
macro_rules! interface {
    ($name:literal, $since:literal, $slot:ident) => {
        Row::own($name, $since, |o, n, _| {
            let name = Slot::$slot.of(&n.interfaces);
            o.opt_str((!name.is_empty()).then_some(name))
        })
        .stored(Form::Own(word), |d, v| {
            d.slots.push((Slot::$slot, text_of(v).unwrap_or_default()));
        })
        .settable()
    };
}

/// Declares a field with links to a sub-resource of a node.
macro_rules! below {
    ($name:literal, $since:literal) => {
        Row::own($name, $since, |o, n, look| {
            look.uuid_links(o, n.id.0, concat!("/", $name))
        })
        .shown(Show::Full)
        .unsortable()
    };
}

/// `/v1/nodes`
#[rustfmt::skip] // one field per row
pub(crate) static NODES: Resource<Node> = Resource {
    path: "nodes",
    word: "node",
    source: Vec::new(),
    fields: &[
        Row::own("uuid", 1, |o, n, _| o.opt_uuid(Some(n.id.0)))
            .stored(Form::Uuid, |d, v| d.record.id = uuid_of(&v).map_or(d.record.id, NodeId)).create(),
        Row::own("created_at", 1, |o, n, _| o.opt_time(Some(n.created_at))).shown(Show::Full),
        Row::own("updated_at", 1, |o, n, _| o.opt_time(n.updated_at)).shown(Show::Full),
        Row::own("automated_clean", 47, |o, n, _| o.opt_bool(n.automated_clean))
            .stored(Form::Flag, |d, v| d.edit(NodeEdit::AutomatedClean(v.as_bool()))).settable(),
        interface!("bios_interface", 40, Bios),
        interface!("boot_interface", 31, Boot),
        interface!("console_interface", 31, Console),
        interface!("deploy_interface", 31, Deploy),
        interface!("firmware_interface", 86, Firmware),
        interface!("inspect_interface", 31, Inspect),
        interface!("management_interface", 31, Management),
        interface!("network_interface", 20, Network),
        interface!("power_interface", 31, Power),
        interface!("raid_interface", 31, Raid),
        interface!("rescue_interface", 38, Rescue),
        interface!("storage_interface", 33, Storage),
        interface!("vendor_interface", 31, Vendor),
        Row::own("boot_mode", 75, |o, n, _| o.opt_str(n.boot_mode.as_deref()))
            .stored(Form::Text(16), |d, v| d.edit(NodeEdit::BootMode(text_of(v)))).create(),
        Row::own("clean_step", 7, |o, n, _| o.json(&n.clean_step)).masked().unsortable(),
        Row::own("conductor_group", 46, |o, n, _| o.str(&n.conductor_group)).default("\"\"")
            .stored(Form::Own(group), |d, v| d.edit(NodeEdit::ConductorGroup(text_of(v).unwrap_or_default()))).settable(),
        Row::own("console_enabled", 1, |o, n, _| o.bool(n.console_enabled))
            .stored(Form::Flag, |d, v| d.edit(NodeEdit::ConsoleEnabled(is_true(&v)))).create(),
        Row::own("deploy_step", 44, |o, n, _| o.json(&n.deploy_step)).masked().unsortable(),
        Row::own("disable_power_off", 95, |o, n, _| o.bool(n.disable_power_off))
            .stored(Form::Flag, |d, v| d.edit(NodeEdit::DisablePowerOff(is_true(&v)))).settable(),
        Row::kept("description", 51, Form::Text(4096)).settable(),
        Row::own("driver", 1, |o, n, _| o.str(&n.driver))
            .stored(Form::Own(word), |d, v| d.driver = text_of(v)).settable().required(),
        Row::own("driver_info", 1, |o, n, _| o.json(&n.driver_info))
            .masked_for(|n, access| may(access, "baremetal:node:update:driver_info", n))
            .stored(Form::Object, |d, v| d.edit(NodeEdit::DriverInfo(json_of(&v)))).settable().unsortable(),
        Row::own("driver_internal_info", 3, |o, n, _| o.json(&n.driver_internal_info)).masked().unsortable(),
        // Secrets in `extra` are not masked, as in Ironic: the field holds the users' own free-form
        // data.
        Row::kept("extra", 1, Form::Object).default("{}").settable().unsortable(),
        Row::own("fault", 42, |o, n, _| o.opt_str(n.fault.map(|fault| fault.as_str()))),
        Row::kept("health", 109, Form::ReadOnly),
        Row::own("inspection_started_at", 6, |o, n, _| o.opt_time(n.inspection_started_at)),
        Row::own("inspection_finished_at", 6, |o, n, _| o.opt_time(n.inspection_finished_at)),
        Row::own("instance_info", 1, |o, n, render| match render.access {
            // Every client gets a mask for the config drive, so it is not read from disk.
            Some(_) => o.json(n.instance_info.summary()),
            // A patch can replace or remove a damaged drive. `Node::replace` refuses one that keeps
            // it.
            None => o.json(n.instance_info.load().as_ref().unwrap_or(n.instance_info.summary())),
        })
            .masked_for(|n, access| may(access, "baremetal:node:update_instance_info", n))
            .stored(Form::Object, |d, v| d.edit(NodeEdit::InstanceInfo(json_of(&v)))).settable().unsortable(),
        Row::kept("instance_name", 104, Form::Text(255)).settable(),
        Row::own("instance_uuid", 1, |o, n, _| o.opt_uuid(n.instance_uuid))
            .stored(Form::Uuid, |d, v| d.edit(NodeEdit::InstanceUuid(uuid_of(&v)))).settable(),
        Row::own("last_error", 1, |o, n, _| o.opt_str(n.last_error.as_deref())).masked(),
        Row::own("lessee", 65, |o, n, _| o.opt_str(n.lessee.as_deref()))
            .stored(Form::Text(255), |d, v| d.edit(NodeEdit::Lessee(text_of(v)))).settable(),
        Row::own("maintenance", 1, |o, n, _| o.bool(n.maintenance))
            .stored(Form::Flag, |d, v| d.edit(NodeEdit::Maintenance { on: is_true(&v), reason: None })).settable(),
        Row::own("maintenance_reason", 1, |o, n, _| o.opt_str(n.maintenance_reason.as_deref())),
        Row::own("name", 5, |o, n, _| o.opt_str(n.name.as_deref()))
            .stored(Form::Text(255), |d, v| d.edit(NodeEdit::Name(text_of(v)))).settable(),
        Row::kept("network_data", 66, Form::Own(network_data::validate)).default("{}").settable().unsortable()
            .masked_for(|n, access| may(access, "baremetal:node:update:network_data", n)),
        Row::own("owner", 50, |o, n, _| o.opt_str(n.owner.as_deref()))
            .stored(Form::Text(255), |d, v| d.edit(NodeEdit::Owner(text_of(v)))).settable(),
        Row::own("parent_node", 83, |o, n, _| o.opt_uuid(n.parent_node.map(|parent| parent.0)))
            .stored(Form::Uuid, |d, v| d.edit(NodeEdit::ParentNode(uuid_of(&v).map(NodeId)))).settable(),
        Row::own("power_state", 1, |o, n, _| o.opt_str(n.power_state.map(|state| state.as_str()))),
        Row::own("properties", 1, |o, n, _| o.json(&n.properties))
            .stored(Form::Object, |d, v| d.edit(NodeEdit::Properties(json_of(&v)))).settable().unsortable(),
        Row::own("protected", 48, |o, n, _| o.bool(n.protected))
            .stored(Form::Flag, |d, v| d.edit(NodeEdit::Protected(is_true(&v)))).patch(),
        Row::kept("protected_reason", 48, Form::Text(4096)).patch(),
        Row::own("provision_state", 1, |o, n, render| match n.provision_state {
            // Before API version 1.2, the state `available` is shown as null.
            ProvisionState::Available if !render.version.has(2) => o.raw("null"),
            ProvisionState::InspectWait if !render.version.has(39) => o.str(ProvisionState::Inspecting.as_str()),
            state => o.str(state.as_str()),
        }),
        Row::own("provision_updated_at", 1, |o, n, _| o.opt_time(n.provision_updated_at)),
        Row::own("raid_config", 12, |o, n, _| o.json(&n.raid_config)).masked().unsortable(),
        Row::own("target_raid_config", 12, |o, n, _| o.json(&n.target_raid_config)).masked().unsortable(),
        Row::own("reservation", 1, |o, n, _| o.opt_str(n.reservation.as_deref())),
        Row::own("resource_class", 21, |o, n, _| o.opt_str(n.resource_class.as_deref()))
            .stored(Form::Text(80), |d, v| d.edit(NodeEdit::ResourceClass(text_of(v)))).settable(),
        Row::own("retired", 61, |o, n, _| o.bool(n.retired))
            .stored(Form::Flag, |d, v| d.edit(NodeEdit::Retired(is_true(&v)))).settable(),
        Row::kept("retired_reason", 61, Form::Text(4096)).settable(),
        Row::own("secure_boot", 75, |o, n, _| o.opt_bool(n.secure_boot))
            .stored(Form::Flag, |d, v| d.edit(NodeEdit::SecureBoot(v.as_bool()))).create(),
        Row::own("service_step", 87, |o, n, _| o.json(&n.service_step)).masked().unsortable(),
        Row::kept("shard", 82, Form::Text(255)).settable(),
        Row::own("target_power_state", 1, |o, n, _| o.opt_str(n.target_power_state.map(|state| state.as_str()))),
        Row::own("target_provision_state", 1, |o, n, _| o.opt_str(n.target_provision_state.map(|state| state.as_str()))),
        Row::own("traits", 37, |o, n, _| o.strs(&n.traits)).unsortable(),
        Row::own("conductor", 49, |o, n, _| o.opt_str(n.conductor.as_deref())).unsortable(),
        Row::own("allocation_uuid", 52, |o, n, _| o.opt_uuid(n.allocation_uuid)).unsortable(),
        Row::own("chassis_uuid", 1, |o, n, _| o.opt_uuid(n.chassis_uuid))
            .stored(Form::Uuid, |d, v| d.edit(NodeEdit::ChassisUuid(uuid_of(&v)))).settable().unsortable(),
        Row::own("links", 1, |o, n, render| render.uuid_links(o, n.id.0, "")).shown(Show::Full).unsortable(),
        below!("ports", 1),
        below!("states", 14),
        below!("portgroups", 24),
        below!("volume", 32),
    ],
    summary: &["instance_uuid", "maintenance", "power_state", "provision_state", "uuid", "name"],
    detail: Detail::Gated,
    filters: FILTERS,
    check,
    actions: actions!("node", "list_all"),
};

fn may(access: &Access, action: Action, node: &Node) -> bool {
    access.allows(action, || node_tenancy(node))
}

// --- From checked values to those of the record --------------------------------------------------

fn text_of(value: Value) -> Option<Box<str>> {
    match value {
        Value::String(text) => Some(text.into()),
        _ => None,
    }
}

fn uuid_of(value: &Value) -> Option<Uuid> {
    value.as_str().and_then(parse_uuid)
}

fn is_true(value: &Value) -> bool {
    value.as_bool().unwrap_or(false)
}

fn json_of(value: &Value) -> Json {
    value.as_object().map_or(Json::EMPTY, Json::from_map)
}

// --- Forms ---------------------------------------------------------------------------------------

/// Validates that a driver or interface name is a string. Whether such a driver or interface exists
/// is checked later, when the whole node is validated.
fn word(_: &Call, name: &str, value: &Value) -> Result<Value, String> {
    let types = if name == "driver" {
        "'string'"
    } else {
        "'string', 'null'"
    };
    let is_text = value.is_string().then(|| value.clone());
    is_text.ok_or_else(|| format!("{name} is not of type {types}"))
}

fn group(_: &Call, name: &str, value: &Value) -> Result<Value, String> {
    let group = text(name, value)?;
    let known = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
    if group.len() <= 255 && group.bytes().all(known) {
        Ok(Value::from(group.to_lowercase()))
    } else {
        Err(format!(
            "{} does not match '^[a-zA-Z0-9_\\\\-\\\\.]*$'",
            show(value)
        ))
    }
}

// --- Rules ---------------------------------------------------------------------------------------

/// Names that a node cannot have, because they are path segments below `/v1/nodes`.
const RESERVED_NAMES: [&str; 6] = [
    "maintenance",
    "management",
    "states",
    "vendor_passthru",
    "detail",
    "validate",
];

fn check(edit: &mut ItemEdit<'_>) -> Result<(), ApiError> {
    check_name(edit)?;
    check_sizes(edit)?;
    name_parent(edit)?;
    let Some(patch) = edit.patch else {
        return Ok(());
    };
    if edit.call.query.flag("reset_interfaces")?.is_some() {
        edit.call.require_version(45)?;
        if !patch.roots().contains("driver") {
            return Err(ApiError::bad(
                "The reset_interfaces parameter can only be used when changing the node's driver.",
            ));
        }
    }
    let chassis = "chassis_uuid";
    let has_chassis = |fields: &serde_json::Map<String, Value>| {
        fields.get(chassis).is_some_and(|value| !value.is_null())
    };
    if has_chassis(&edit.before) && !has_chassis(&edit.after) {
        edit.call.require_version(25)?;
    }
    edit_driver_info(edit, patch);
    check_stored_command(edit)
}

fn check_name(edit: &ItemEdit<'_>) -> Result<(), ApiError> {
    let name: &str = match edit.after.get("name") {
        same if same == edit.before.get("name") => return Ok(()),
        Some(Value::Null) => "None",
        Some(Value::String(name))
            if is_free_name(name) && !RESERVED_NAMES.contains(&name.as_str()) =>
        {
            return Ok(());
        }
        Some(Value::String(name)) => name,
        Some(_) | None => return Ok(()),
    };
    let name: String = name.chars().take(255).collect();
    Err(ApiError::bad(match edit.patch {
        None => format!("Cannot create node with invalid name '{name}'"),
        Some(_) => format!("Cannot change name to invalid name '{name}'"),
    }))
}

/// Checks that the sizes in `properties` are whole numbers of 0 or more, given as JSON numbers or
/// strings (Ironic `objects/node.py`, `_validate_property_values`).
fn check_sizes(edit: &ItemEdit<'_>) -> Result<(), ApiError> {
    const FIELD: &str = "properties";
    let Some(after) = edit.after.get(FIELD) else {
        return Ok(());
    };
    let before = edit.before.get(FIELD).unwrap_or(&Value::Null);
    let is_size = |value: &Value| match value {
        Value::Null => true,
        Value::Bool(_) | Value::Array(_) | Value::Object(_) => false,
        Value::Number(number) => number.as_f64().is_some_and(|number| number >= 0.0),
        Value::String(text) => text.trim().parse::<u64>().is_ok(),
    };
    let wrong: Vec<String> = ["local_gb", "memory_mb"]
        .into_iter()
        .filter(|key| !is_size(&after[*key]) && after[*key] != before[*key])
        .map(|key| format!("{key}={}", show(&after[key])))
        .collect();
    if wrong.is_empty() {
        return Ok(());
    }
    Err(ApiError::bad(format!(
        "The following properties should be non-negative integers, but provided values are: {}",
        wrong.join(", ")
    )))
}

/// Replaces the name of a parent node with its UUID.
fn name_parent(edit: &mut ItemEdit<'_>) -> Result<(), ApiError> {
    let Some(Value::String(parent)) = edit.after.get_mut("parent_node") else {
        return Ok(());
    };
    if parse_uuid(parent).is_none() {
        let state = edit.cluster.state();
        let found = find_node(&state, edit.call, parent);
        let found = found.map_err(|error| ApiError::bad(error.text))?;
        *parent = found.id.to_string();
    }
    Ok(())
}

/// A change of the console interface can activate a stored `redfish_ssh_command`, which then runs
/// with the node's `redfish_password`. Older baton versions, without SSH consoles, let a caller
/// store such a command without knowing the password. So a patch that could activate the command
/// must also set `redfish_password`.
fn check_stored_command(edit: &ItemEdit<'_>) -> Result<(), ApiError> {
    let [before, after] = [&edit.before, &edit.after]
        .map(|node| node.get("console_interface").and_then(Value::as_str));
    let may_begin =
        before != after && after.is_none_or(|name| name == ConsoleInterface::Ssh.as_str());
    let has_command = || {
        let info = edit.after.get("driver_info").cloned();
        info.or_else(|| (edit.stored)("driver_info"))
            .is_some_and(|info| !info["redfish_ssh_command"].is_null())
    };
    if may_begin
        && has_command()
        && edit
            .patch
            .is_some_and(|patch| !patch.sets_value("driver_info", "redfish_password"))
    {
        return Err(ApiError::bad(
            "The node has a redfish_ssh_command. Check it, and set redfish_password together with the console interface.",
        ));
    }
    Ok(())
}

fn edit_driver_info(edit: &mut ItemEdit<'_>, patch: &Patch) {
    const FIELD: &str = "driver_info";
    if let (Some(Value::Object(stored)), Some(Value::Object(new))) =
        (edit.before.get(FIELD), edit.after.get_mut(FIELD))
    {
        passwords::edit(stored, new, |key| patch.sets_value(FIELD, key));
    }
}
