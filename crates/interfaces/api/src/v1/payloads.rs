//! The payloads of notifications: Ironic's versioned objects (`ironic/objects/*.py`), filled from
//! the API's field tables.
//!
//! Each version of a payload has a fixed set of fields, so a new API field does not appear here
//! automatically. No policy restricts who reads a payload, so secrets are masked in the same way as
//! for an API caller with read-only access.

use super::nodes::fields::NODES;
use super::object::ObjectItem;
use super::{allocations, chassis, deploy_templates, portgroups, ports, runbooks, volume};
use crate::resource::item::Item;
use crate::resource::table::Resource;
use baton_model::mask::{Audience, MASK, mask};
use baton_model::notification::{Action, Notification, Subject};
use baton_model::object::Kind;
use serde_json::{Value, json};
use std::sync::Arc;

/// The fields of every payload.
const COMMON: &str = "uuid created_at updated_at extra";

/// The fields that every payload about a node has in addition to `COMMON`.
const NODE: &str = "name description driver conductor_group resource_class owner lessee traits properties instance_uuid \
    power_state target_power_state provision_state target_provision_state provision_updated_at clean_step deploy_step last_error \
    maintenance maintenance_reason fault protected protected_reason retired retired_reason console_enabled disable_power_off \
    boot_mode secure_boot inspection_started_at inspection_finished_at bios_interface boot_interface console_interface \
    deploy_interface inspect_interface management_interface network_interface power_interface raid_interface rescue_interface \
    storage_interface vendor_interface";

/// Returns the name of the notification's subject as it appears in the event type (such as `node`),
/// and the payload. Returns `None` for a kind of record that has no notifications.
pub(crate) fn payload(notification: &Notification) -> Option<(String, Value)> {
    let (word, name, version, mut data) = match &notification.subject {
        Subject::Node(node) => {
            let (name, version, fields, mut data) = of_node(notification.action);
            let mut shown = Arc::clone(node);
            // The config drive is masked, so it is not read from disk.
            if let Some((summary, _)) = node.instance_info.as_offloaded() {
                Arc::make_mut(&mut shown).instance_info = summary.clone().into();
            }
            fill(&mut data, &NODES, &shown.into(), &[COMMON, NODE, fields]);
            ("node".to_owned(), format!("{name}Payload"), version, data)
        }
        Subject::Object(object) => {
            let (name, version, resource, fields) = of_object(object.kind)?;
            let mut data = json!({});
            fill(
                &mut data,
                resource,
                &Arc::clone(object).into(),
                &[COMMON, fields],
            );
            // The properties are redacted as a whole: they hold the volume's credentials, under
            // JSON keys that depend on the volume's driver.
            if object.kind == Kind::VolumeTarget && data["properties"] != json!({}) {
                data["properties"] = json!({"redacted_contents": MASK});
            }
            (
                name.to_lowercase(),
                format!("{name}CRUDPayload"),
                version,
                data,
            )
        }
    };
    mask(&mut data, Audience::Reader);
    let payload = json!({
        "ironic_object.namespace": "ironic",
        "ironic_object.name": name,
        "ironic_object.version": version,
        "ironic_object.data": data,
    });
    Some((word, payload))
}

/// Returns, for an action on a node: Ironic's payload class, its version, the node fields in
/// addition to `COMMON` and `NODE`, and the fields that describe the action.
fn of_node(action: Action) -> (&'static str, &'static str, &'static str, Value) {
    match action {
        Action::Create | Action::Update | Action::Delete => (
            "NodeCRUD",
            "1.15",
            "chassis_uuid instance_info driver_info",
            json!({}),
        ),
        Action::MaintenanceSet => ("Node", "1.17", "", json!({})),
        Action::PowerSet(to) => ("NodeSetPowerState", "1.17", "", json!({"to_power": to})),
        Action::PowerStateCorrected(from) => (
            "NodeCorrectedPowerState",
            "1.17",
            "",
            json!({"from_power": from}),
        ),
        Action::ProvisionSet {
            verb,
            from,
            from_target,
        } => (
            "NodeSetProvisionState",
            "1.18",
            "instance_info driver_internal_info",
            json!({
                "event": verb.as_str(),
                "previous_provision_state": from.as_str(),
                "previous_target_provision_state": from_target.map(|state| state.as_str()),
            }),
        ),
    }
}

/// Returns, for a kind of object: Ironic's class name, its payload version, the API's field table,
/// and the fields in addition to `COMMON`.
#[rustfmt::skip] // one kind per row
fn of_object(kind: Kind) -> Option<(&'static str, &'static str, &'static Resource<ObjectItem>, &'static str)> {
    Some(match kind {
        Kind::Port => ("Port", "1.8", &ports::PORTS,
            "name description address node_uuid portgroup_uuid local_link_connection physical_network pxe_enabled is_smartnic vendor \
             category available_for_dynamic_portgroup"),
        Kind::Portgroup => ("Portgroup", "1.3", &portgroups::PORTGROUPS,
            "name address node_uuid mode properties physical_network category standalone_ports_supported dynamic_portgroup"),
        Kind::Chassis => ("Chassis", "1.0", &chassis::CHASSIS, "description"),
        Kind::VolumeConnector => ("VolumeConnector", "1.0", &volume::CONNECTORS, "node_uuid type connector_id"),
        Kind::VolumeTarget => ("VolumeTarget", "1.0", &volume::TARGETS, "node_uuid volume_type volume_id boot_index properties"),
        Kind::Allocation => ("Allocation", "1.1", &allocations::ALLOCATIONS,
            "name node_uuid state last_error owner resource_class traits candidate_nodes"),
        Kind::DeployTemplate => ("DeployTemplate", "1.0", &deploy_templates::TEMPLATES, "name steps"),
        Kind::Runbook => ("Runbook", "1.1", &runbooks::RUNBOOKS, "name description steps disable_ramdisk owner public traits"),
        _ => return None,
    })
}

fn fill<T: Item>(data: &mut Value, resource: &Resource<T>, item: &T, lists: &[&str]) {
    let names = lists.iter().flat_map(|list| list.split_whitespace());
    for field in names.filter_map(|name| resource.field(name)) {
        data[field.name] = match field.value(item) {
            Value::String(time) if field.name.ends_with("_at") => {
                time.replace("+00:00", "Z").into()
            }
            other => other,
        };
    }
}
