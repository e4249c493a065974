//! Keeps the ports of a node equal to its row and to its machine, whose cards can be replaced.

use super::address;
use super::fields::{add, is_like, kept, pointer};
use super::row::{STATIC_ADDRESS, Wanted};
use crate::backend::Request;
use crate::differences::port_fields;
use baton_model::hardware::InspectInterface;
use baton_model::host_interface::is_host_interface;
use baton_model::machine::Inventory;
use baton_model::nic::{self, NAMED_MAC};
use baton_model::node::record::NodeRecord;
use baton_model::object::vif::vif_of;
use baton_model::object::{Kind, Object};
use baton_model::state::ClusterState;
use baton_model::stored_inventory::stored_inventory;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

/// The key of `extra` which says that the machine may have other hardware than its node. It is
/// stored with the change that suggests so, so that an interrupted run cannot lose the check.
const CHECK_DUE: &str = "check_hardware";

pub(super) fn is_check_due(node: &NodeRecord) -> bool {
    kept(node, "extra")[CHECK_DUE] == true && is_inspected_by_bmc(node)
}

/// Returns the request that ends the check.
pub(super) fn end_of_check() -> Request {
    Request::Patch(json!([{"op": "remove", "path": pointer("/extra", CHECK_DUE)}]))
}

pub(super) fn is_inspected_by_bmc(node: &NodeRecord) -> bool {
    node.interfaces.inspect == InspectInterface::Redfish && node.inspection_finished_at.is_some()
}

fn port<'a>(state: &'a ClusterState, node: &NodeRecord, mac: &str) -> Option<&'a Object> {
    let port = state.objects().by_address(Kind::Port, mac)?;
    (port.node == Some(node.id)).then_some(&**port)
}

pub(super) fn has_new_mac(state: &ClusterState, node: &NodeRecord, wanted: &Wanted) -> bool {
    wanted.macs().any(|mac| port(state, node, mac).is_none())
}

/// Returns the MAC addresses in an inventory, without links to the BMC.
fn macs_in(inventory: &Value) -> BTreeSet<String> {
    let cards = inventory["interfaces"].as_array().into_iter().flatten();
    let cards = cards.filter(|card| !is_host_interface(card));
    let macs = cards.filter_map(|card| card["mac_address"].as_str());
    macs.map(str::to_ascii_lowercase).collect()
}

/// Returns the MAC addresses that the last inspection has found.
fn inspected_macs(state: &ClusterState, node: &NodeRecord) -> BTreeSet<String> {
    macs_in(&stored_inventory(state, node.id).unwrap_or_default())
}

/// Returns the requests that create the ports of a row, or give them the fields of the row.
pub(super) fn of_row(
    state: &ClusterState,
    node: Option<&NodeRecord>,
    wanted: &Wanted,
) -> Vec<Request> {
    let request = |(mac, fields): (&str, &Map<String, Value>)| {
        let Some(port) = node.and_then(|node| port(state, node, mac)) else {
            return Some(Request::CreatePort(fields.clone()));
        };
        let stored = port_fields(port);
        let changed = fields.iter().filter(|(key, value)| match key.as_str() {
            "description" | "name" | "physical_network" => stored[key] != **value,
            _ => !is_like(&stored[key], value),
        });
        let patch = Vec::from_iter(changed.map(|(key, value)| add(&format!("/{key}"), value)));
        (!patch.is_empty()).then(|| Request::PatchPort(port.id.to_string(), patch.into()))
    };
    wanted
        .macs()
        .zip(&wanted.ports)
        .filter_map(request)
        .collect()
}

/// Returns the operations for `extra` of an existing node.
pub(super) fn patch(
    state: &ClusterState,
    node: &NodeRecord,
    wanted: &Wanted,
    has_new_hardware: bool,
) -> Result<Vec<Value>, String> {
    let (stored, has_new_mac) = (kept(node, "extra"), has_new_mac(state, node, wanted));
    let named = stored[NAMED_MAC].as_str().map(str::to_ascii_lowercase);
    let is_named = named
        .as_ref()
        .is_some_and(|mac| port(state, node, mac).is_some());
    // An export lists the only port of a node, or the one that its static address names.
    let is_choice = !is_named
        && nic::each_port(state, node.id).nth(1).is_some()
        && nic::named(state, node).as_deref() != wanted.macs().next();
    let mut extra =
        wanted.extra((has_new_mac || is_choice) && named.as_deref() != Some(nic::NO_PORT));
    // A static address must not keep naming a deleted port.
    let follows_port =
        !extra.contains_key(STATIC_ADDRESS) && replaced(state, node, wanted, &mut None).is_some();
    if wanted.address.is_some() || follows_port {
        extra.insert(
            STATIC_ADDRESS.to_owned(),
            address::of_node(state, node, wanted)?,
        );
    }
    if has_new_hardware && is_inspected_by_bmc(node) {
        extra.insert(CHECK_DUE.to_owned(), true.into());
    }
    // A table has only texts, so its export must not change the type of a value.
    let is_same = |stored: &Value, value: &Value| {
        stored == value || *value == baton_inventory::cell(stored) && !stored.is_null()
    };
    let changed = extra
        .iter()
        .filter(|(key, value)| !is_same(&stored[key], value));
    Ok(changed
        .map(|(key, value)| add(&pointer("/extra", key), value))
        .collect())
}

/// Returns the deletion of a node's only port, if an earlier row has named it and this one has
/// another MAC address. Of other ports that no BMC lists, only the operator knows whether their
/// cards are gone, so `warning` names them.
pub(super) fn replaced(
    state: &ClusterState,
    node: &NodeRecord,
    wanted: &Wanted,
    warning: &mut Option<String>,
) -> Option<Request> {
    if !has_new_mac(state, node, wanted) {
        return None;
    }
    let mut ports = nic::ports(state, node.id);
    let (is_only, listed) = (ports.len() == 1, inspected_macs(state, node));
    ports.retain(|(mac, _)| {
        wanted.macs().all(|own| own != mac) && !(is_inspected_by_bmc(node) && listed.contains(mac))
    });
    let (mac, port) = ports.first()?;
    let is_named = kept(node, "extra")[NAMED_MAC] == *mac;
    if is_only && is_named && wanted.ports.len() == 1 && vif_of(port).is_none() {
        *warning = Some(format!("loses the port {mac}, which the row has replaced"));
        return Some(Request::DeletePort(port.id.to_string()));
    }
    let macs = Vec::from_iter(ports.iter().map(|(mac, _)| mac.as_str())).join(" ");
    *warning = Some(format!(
        "keeps the ports {macs}, which the row lacks; delete those of removed cards with `baton edit NODE --unset ports/MAC`"
    ));
    None
}

/// Returns the requests that create a port for each card that a BMC lists, unless `except` has it.
pub(super) fn of_cards(
    state: &ClusterState,
    found: &Inventory,
    except: &BTreeSet<String>,
) -> Vec<Request> {
    let is_new = |mac: &&str| {
        !except.contains(*mac) && state.objects().by_address(Kind::Port, mac).is_none()
    };
    let body = |mac: &str| Map::from_iter([("address".to_owned(), mac.into())]);
    let macs = found.ports.iter().map(|port| &*port.mac).filter(is_new);
    macs.map(body).map(Request::CreatePort).collect()
}

/// What follows from a card that a BMC lists, and did not list at the last inspection.
pub(super) struct NewHardware {
    /// The MAC addresses that the BMC lists no more.
    pub(super) removed: Vec<String>,
    /// Delete their ports, and what refers to them.
    pub(super) deletions: Vec<Request>,
    /// Create the ports of the new cards.
    pub(super) creations: Vec<Request>,
}

impl NewHardware {
    /// Returns `None` without a new card. A missing one alone proves nothing: some BMCs list fewer
    /// cards while the machine is off.
    pub(super) fn of(state: &ClusterState, node: &NodeRecord, found: &Inventory) -> Option<Self> {
        let before = inspected_macs(state, node);
        let now = macs_in(&found.document.to_map().into());
        if now.is_subset(&before) {
            return None;
        }
        let removed: Vec<String> = before.difference(&now).cloned().collect();
        let (extra, mut patch) = (kept(node, "extra"), Vec::new());
        for path in [format!("/{NAMED_MAC}"), format!("/{STATIC_ADDRESS}/mac")] {
            let mac = extra.pointer(&path).and_then(Value::as_str);
            if mac.is_some_and(|mac| removed.contains(&mac.to_ascii_lowercase())) {
                patch.push(json!({"op": "remove", "path": format!("/extra{path}")}));
            }
        }
        let patch = (!patch.is_empty()).then(|| Request::Patch(patch.into()));
        let ports = removed.iter().filter_map(|mac| port(state, node, mac));
        let ports = ports.map(|port| Request::DeletePort(port.id.to_string()));
        Some(Self {
            deletions: patch.into_iter().chain(ports).collect(),
            creations: of_cards(state, found, &before),
            removed,
        })
    }
}
