//! The rules for creating, changing and deleting objects (all records other than nodes), with
//! Ironic's statuses and texts. They are checked when a Raft log entry is applied.

use super::{BODY_BYTES_MAX, Key, Kind, Object, PER_NODE_MAX, user};
use crate::command::Refusal;
use crate::ids::NodeId;
use crate::node::edit::Refused;
use crate::node::power::{PowerState, show};
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use crate::state::{Attribute, ClusterState};
use serde_json::{Map, Value};
use std::sync::Arc;
use uuid::Uuid;

fn rule(status: u16, text: String) -> Refusal {
    Refusal::Rule(Refused::new(status, text))
}

/// Whether a new object may enter the state.
pub(crate) fn check_create(state: &ClusterState, object: &Object) -> Result<(), Refusal> {
    if state.objects().get(object.kind, object.id).is_some() {
        let text = format!(
            "{} with UUID {} already exists.",
            with_article(object.kind),
            object.id
        );
        return Err(rule(409, text));
    }
    if let Some(node) = object.node {
        let count = state
            .objects()
            .of_node(node, object.kind, None)
            .take(PER_NODE_MAX)
            .count();
        if count >= PER_NODE_MAX {
            let text = format!(
                "Node {node} has {PER_NODE_MAX} objects of the kind {} already, which is the maximum.",
                object.kind
            );
            return Err(rule(400, text));
        }
    }
    check_common(state, object)?;
    if let Some(node) = owner(state, object)? {
        check_lock(state, node)?;
        if object.kind == Kind::Port {
            let body = object.fields();
            let joins = body.get("portgroup_uuid").is_some_and(|id| !id.is_null());
            if joins {
                check_connectivity(node, object)?;
            }
        }
    }
    Ok(())
}

/// Whether `old` may become `new`.
pub(crate) fn check_replace(
    state: &ClusterState,
    old: &Object,
    new: &Object,
) -> Result<(), Refusal> {
    check_common(state, new)?;
    if !user::is_admin(new) {
        user::check_not_last_admin(state, old)?;
    }
    for object in [old, new] {
        let Some(node) = owner(state, object)? else {
            continue;
        };
        if old.kind != Kind::Allocation {
            check_lock(state, node)?;
        }
        match old.kind {
            Kind::Port => check_port_edit(node, old, new)?,
            Kind::Portgroup => check_group_edit(state, old, new)?,
            Kind::VolumeConnector | Kind::VolumeTarget => check_off(node, old.kind, "update")?,
            Kind::Chassis
            | Kind::Allocation
            | Kind::DeployTemplate
            | Kind::Runbook
            | Kind::InspectionRule
            | Kind::History
            | Kind::HistoryPage
            | Kind::Inventory
            | Kind::Bios
            | Kind::BiosRegistry
            | Kind::Firmware
            | Kind::Report
            | Kind::Revocation
            | Kind::Removal
            | Kind::User => {}
        }
    }
    Ok(())
}

/// Checks whether an object may be deleted.
pub(crate) fn check_delete(state: &ClusterState, object: &Object) -> Result<(), Refusal> {
    user::check_not_last_admin(state, object)?;
    if object.kind == Kind::Chassis {
        let mut nodes = state.nodes_with(Attribute::Chassis(object.id));
        if nodes.next().is_some() {
            let text = format!(
                "Cannot complete the requested action because chassis {} contains nodes.",
                object.id
            );
            return Err(rule(400, text));
        }
    }
    let Some(node) = owner(state, object)? else {
        return Ok(());
    };
    match object.kind {
        Kind::Portgroup => {
            let members = members(state, node.id, object.id).next().is_some();
            if members {
                let text = format!(
                    "Cannot complete the requested action because portgroup {} contains ports.",
                    object.id
                );
                return Err(rule(400, text));
            }
        }
        Kind::VolumeConnector | Kind::VolumeTarget => {
            // Nobody uses a machine in these states (Ironic `DELETE_ALLOWED_STATES`).
            let is_unused = matches!(
                node.provision_state,
                ProvisionState::Enroll | ProvisionState::Manageable | ProvisionState::AdoptFailed
            );
            if !is_unused {
                check_off(node, object.kind, "deletion")?;
            }
        }
        Kind::Allocation => return check_release(node, object.id),
        // Refuse to delete a port that an instance uses (Ironic `manager.py`, `destroy_port`).
        Kind::Port
            if node.provision_state == ProvisionState::Active
                && !node.maintenance
                && object.json().text().contains("\"tenant_vif_port_id\"") =>
        {
            let text = format!(
                "Cannot delete the port {} as VIF is attached to it and node {} is active. Detach the VIF, or set the node to \
                 maintenance.",
                object.id, node.id
            );
            return Err(rule(409, text));
        }
        Kind::Port
        | Kind::Chassis
        | Kind::DeployTemplate
        | Kind::Runbook
        | Kind::InspectionRule
        | Kind::History
        | Kind::HistoryPage
        | Kind::Inventory
        | Kind::Bios
        | Kind::BiosRegistry
        | Kind::Firmware
        | Kind::Report
        | Kind::Revocation
        | Kind::Removal
        | Kind::User => {}
    }
    check_lock(state, node)
}

/// Checks whether an allocation may release its node (Ironic `api/controllers/v1/allocation.py`,
/// `delete`).
pub(crate) fn check_release(node: &NodeRecord, allocation: Uuid) -> Result<(), Refusal> {
    let settled = node.target_provision_state.is_none()
        || node.provision_state.allows_edit_in_transition()
        || node.maintenance;
    if (node.provision_state == ProvisionState::Active && !node.maintenance) || !settled {
        let text = format!(
            "Cannot delete allocation {allocation}: its node {} is in state \"{}\"; undeploy it first or set it into \
             maintenance mode.",
            node.id, node.provision_state
        );
        return Err(rule(409, text));
    }
    Ok(())
}

fn check_common(state: &ClusterState, object: &Object) -> Result<(), Refusal> {
    let bytes = object.body.len();
    if bytes > BODY_BYTES_MAX {
        let text = format!(
            "{} {} has {bytes} bytes; at most {BODY_BYTES_MAX} are kept.",
            object.kind, object.id
        );
        return Err(rule(400, text));
    }
    for key in object.keys() {
        let taken = state
            .objects()
            .holder(object.kind, &key)
            .is_some_and(|other| other.id != object.id);
        if taken {
            return Err(rule(409, duplicate(object.kind, &key)));
        }
    }
    if object.kind == Kind::Port {
        check_group_of(state, object)?;
    }
    Ok(())
}

/// A noun with its article.
fn with_article(kind: Kind) -> String {
    let article = if matches!(kind, Kind::Allocation | Kind::InspectionRule) {
        "An"
    } else {
        "A"
    };
    format!("{article} {}", kind.noun().to_lowercase())
}

fn duplicate(kind: Kind, key: &Key) -> String {
    let a = with_article(kind);
    match key {
        Key::Name(name) => format!("{a} with name {name} already exists."),
        Key::Address(address) => format!("{a} with MAC address {address} already exists."),
        Key::Connector(kind, id) => {
            format!("{a} with type {kind} connector ID {id} already exists.")
        }
        Key::BootIndex(_, index) => {
            format!("{a} with boot index '{index}' for the same node already exists.")
        }
    }
}

/// Returns the node that an object belongs to, if it belongs to one. Fails if that node does not
/// exist.
fn owner<'a>(
    state: &'a ClusterState,
    object: &Object,
) -> Result<Option<&'a Arc<NodeRecord>>, Refusal> {
    object
        .node
        .map(|node| {
            state
                .node(node)
                .ok_or_else(|| rule(400, format!("Node {node} could not be found.")))
        })
        .transpose()
}

pub(crate) fn check_lock(state: &ClusterState, node: &NodeRecord) -> Result<(), Refusal> {
    match node.lock_against_edits(state.level()) {
        Some(intent) => Err(Refusal::Locked {
            host: state.host_of(intent.holder),
        }),
        None => Ok(()),
    }
}

/// Requires the machine to be off, because a running machine could be using its volumes.
fn check_off(node: &NodeRecord, kind: Kind, change: &str) -> Result<(), Refusal> {
    if node.power_state == Some(PowerState::Off) {
        return Ok(());
    }
    let action = format!("{} {change}", kind.noun().to_lowercase());
    let refused = Refused::in_state(node.id, action, show(node.power_state));
    Err(Refusal::Rule(refused))
}

/// Fields of a port that decide how it is wired.
const CONNECTIVITY: [&str; 4] = [
    "portgroup_uuid",
    "pxe_enabled",
    "local_link_connection",
    "physical_network",
];

fn check_connectivity(node: &NodeRecord, port: &Object) -> Result<(), Refusal> {
    let allowed = matches!(
        node.provision_state,
        ProvisionState::Enroll
            | ProvisionState::Inspecting
            | ProvisionState::InspectWait
            | ProvisionState::Manageable
    );
    if allowed || node.maintenance {
        return Ok(());
    }
    let text = format!(
        "Port {} can not have any connectivity attributes ({}) updated unless node {} is in a enroll, inspecting, inspect \
         wait, manageable state or in maintenance mode.",
        port.id,
        CONNECTIVITY.join(", "),
        node.id
    );
    Err(rule(409, text))
}

fn check_port_edit(node: &NodeRecord, old: &Object, new: &Object) -> Result<(), Refusal> {
    let (before, after) = (old.fields(), new.fields());
    let differs = |key: &str| before.get(key) != after.get(key);
    if CONNECTIVITY.into_iter().any(differs) {
        check_connectivity(node, old)?;
    }
    let in_use = node.instance_uuid.is_some() || node.provision_state == ProvisionState::Active;
    if differs("address") && in_use && !node.maintenance {
        let text = format!(
            "Cannot update the MAC address of port {}: node {} is active or has an instance and is not in maintenance \
             mode.",
            old.id, node.id
        );
        return Err(rule(409, text));
    }
    Ok(())
}

/// Returns a field of an object's body, if it is a string.
#[must_use]
pub fn text<'a>(body: &'a Map<String, Value>, key: &str) -> Option<&'a str> {
    body.get(key).and_then(Value::as_str)
}

/// The ports of a node that belong to a group.
pub fn members(
    state: &ClusterState,
    node: NodeId,
    group: Uuid,
) -> impl Iterator<Item = (&Arc<Object>, Map<String, Value>)> {
    let group = group.to_string();
    state
        .objects()
        .of_node(node, Kind::Port, None)
        .map(|port| (port, port.fields()))
        .filter(move |(_, body)| text(body, "portgroup_uuid") == Some(&group))
}

/// Checks that a port's group exists, and has the same node and physical network as the port.
fn check_group_of(state: &ClusterState, port: &Object) -> Result<(), Refusal> {
    let body = port.fields();
    let Some(wanted) = text(&body, "portgroup_uuid") else {
        return Ok(());
    };
    let missing = || rule(400, format!("Portgroup {wanted} could not be found."));
    let id = Uuid::try_parse(wanted).map_err(|_| missing())?;
    let group = state
        .objects()
        .get(Kind::Portgroup, id)
        .ok_or_else(missing)?;
    if group.node != port.node {
        let text = format!(
            "Port {} can not join portgroup {id}: they belong to different nodes.",
            port.id
        );
        return Err(rule(400, text));
    }
    let Some(node) = port.node else { return Ok(()) };
    let network = text(&body, "physical_network");
    let differs = members(state, node, id)
        .any(|(other, body)| other.id != port.id && text(&body, "physical_network") != network);
    if differs {
        let text = format!(
            "Port {} has another physical network than the other ports of portgroup {id}.",
            port.id
        );
        return Err(rule(409, text));
    }
    if group.fields().get("standalone_ports_supported") == Some(&Value::Bool(false))
        && body.get("pxe_enabled") == Some(&Value::Bool(true))
        && text(&body, "portgroup_uuid").is_some()
        && state
            .objects()
            .get(Kind::Port, port.id)
            .is_some_and(|old| text(&old.fields(), "portgroup_uuid") != Some(wanted))
    {
        let text = format!(
            "Port {} has pxe_enabled, which portgroup {id} does not allow: it has no standalone ports.",
            port.id
        );
        return Err(rule(409, text));
    }
    Ok(())
}

fn check_group_edit(state: &ClusterState, old: &Object, new: &Object) -> Result<(), Refusal> {
    let now_alone = |object: &Object| {
        object.fields().get("standalone_ports_supported") == Some(&Value::Bool(false))
    };
    let Some(node) = old.node else { return Ok(()) };
    if now_alone(new) && !now_alone(old) {
        let pxe = members(state, node, old.id)
            .any(|(_, body)| body.get("pxe_enabled") == Some(&Value::Bool(true)));
        if pxe {
            let text = format!(
                "Portgroup {} can not refuse standalone ports while ports of it have pxe_enabled.",
                old.id
            );
            return Err(rule(409, text));
        }
    }
    Ok(())
}
