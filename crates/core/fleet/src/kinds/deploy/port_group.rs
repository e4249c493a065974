//! Turns a port group, which is how Ironic describes a bond, into `network_data.json`.

use baton_model::nic::{self, links::LINK_CHECK_MS};
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, Object};
use baton_model::state::ClusterState;
use serde_json::{Value, json};

fn group_of(port: &Object) -> Option<String> {
    Some(port.fields().get("portgroup_uuid")?.as_str()?.to_owned())
}

/// Whether the node has a port group, even an empty one.
pub(super) fn exists(state: &ClusterState, node: &NodeRecord) -> bool {
    let mut groups = state.objects().of_node(node.id, Kind::Portgroup, None);
    groups.next().is_some()
}

/// Returns the links of the group that has the port `mac`. The bond has the id `bond`.
pub(super) fn links(state: &ClusterState, node: &NodeRecord, mac: &str) -> Option<Value> {
    let mut ports = nic::ports(state, node.id);
    let id = group_of(ports.iter().find(|(own, _)| own == mac)?.1)?;
    ports.retain(|(_, port)| group_of(port).as_ref() == Some(&id));
    let group = state.objects().get(Kind::Portgroup, id.parse().ok()?)?;
    let group = Value::Object(group.fields());
    let mut members: Vec<String> = ports.into_iter().map(|(mac, _)| mac).collect();
    members.sort();
    let mut bond = json!({
        "id": "bond", "type": "bond", "bond_links": members, "bond_miimon": LINK_CHECK_MS,
        "bond_mode": group["mode"].as_str().unwrap_or("active-backup"),
        "ethernet_mac_address": group["address"].as_str().unwrap_or(mac),
    });
    for (key, value) in group["properties"].as_object().into_iter().flatten() {
        // netplan would refuse the whole network for a primary or an ARP target. The other options
        // of ARP monitoring need that target, and the group has its own mode.
        if ["bond-primary", "bond-mode"].contains(&key.as_str()) || key.starts_with("bond-arp-") {
            continue;
        }
        // With that monitoring gone, the bond needs its link checks.
        if key == "bond-miimon" && (*value == 0 || *value == "0") {
            continue;
        }
        let key = key.replace('-', "_");
        let option = key.strip_prefix("bond_").unwrap_or(&key);
        if option != "links" {
            bond[format!("bond_{option}")] = value.clone();
        }
    }
    let card = |mac| json!({"id": mac, "type": "phy", "ethernet_mac_address": mac});
    Some(members.iter().map(card).chain([bond]).collect())
}
