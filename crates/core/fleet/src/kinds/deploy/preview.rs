//! What a deployment would do with each machine, by the records alone.

use super::network::{Network, link, network_data};
use baton_admin_types::{DeployPlan, DeployPreview, FailureCause};
use baton_model::machine::DISK_BYTES_MIN;
use baton_model::nic::{self, NAMED_MAC, NO_PORT};
use baton_model::node::ramdisk::BootMethod;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use baton_model::text::one_line;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum length of a text that a machine or a user has supplied; it has to fit into a table.
const TEXT_CHARS_MAX: usize = 80;

/// Returns the plans of the first `limit` nodes, and the warnings for all.
#[must_use]
pub fn preview(state: &ClusterState, nodes: &[Arc<NodeRecord>], limit: usize) -> DeployPreview {
    let mut by_cause = BTreeMap::<&str, Vec<Box<str>>>::new();
    for node in nodes {
        for cause in warnings(state, node) {
            by_cause.entry(cause).or_default().push(node.label());
        }
    }
    let warnings = by_cause.into_iter().map(|(cause, nodes)| FailureCause {
        cause: cause.to_owned(),
        nodes,
    });
    let listed = nodes.iter().take(limit);
    DeployPreview {
        machines: listed.map(|node| plan(state, node)).collect(),
        warnings: warnings.collect(),
        raid: nodes
            .iter()
            .filter(|node| super::raid::wanted(node).is_some())
            .map(|node| node.label())
            .collect(),
    }
}

fn plan(state: &ClusterState, node: &NodeRecord) -> DeployPlan {
    let network = Network::of(state, node);
    let (address, port) = match &network {
        Ok(Network::Static(fixed)) => (fixed.to_string(), None),
        Ok(Network::Bond(_, Some(fixed))) => (fixed.to_string(), Some("the bond")),
        Ok(Network::Bond(_, None) | Network::Given(_)) => {
            ("by network_data".to_owned(), Some("by network_data"))
        }
        Ok(Network::Dhcp) if nic::extra(node)[NAMED_MAC] == NO_PORT => {
            ("DHCP".to_owned(), Some("the image chooses"))
        }
        Ok(Network::Dhcp) => ("DHCP".to_owned(), None),
        Err(_) => ("invalid".to_owned(), None),
    };
    let port = port.map(str::to_owned).or_else(|| nic::named(state, node));
    DeployPlan {
        node: node.label(),
        disk: one_line(&disk(state, node), TEXT_CHARS_MAX),
        port: port.unwrap_or_else(|| "the ramdisk finds it".to_owned()),
        address,
    }
}

/// Returns the root device hints that the agent uses.
fn hints(node: &NodeRecord) -> Option<Map<String, Value>> {
    let mut places = [node.instance_info.summary(), &node.properties].into_iter();
    places.find_map(|all| match all.to_map().remove("root_device")? {
        Value::Object(hints) if !hints.is_empty() => Some(hints),
        _ => None,
    })
}

/// Whether a disk of an inventory contradicts a hint. Expressions are not compared, nor are names
/// and models, which a BMC spells differently from Linux.
fn contradicts(disk: &Value, key: &str, hint: &Value) -> bool {
    let hint = text(hint);
    let hint = hint.trim().trim_start_matches("s==").trim_start();
    match (key, &disk[key]) {
        _ if hint.contains(['<', '>', '=']) => false,
        ("serial" | "wwn", Value::String(own)) => !own.trim().eq_ignore_ascii_case(hint),
        ("serial" | "wwn" | "size", Value::Null) => true,
        ("size", own) => {
            let sizes = own.as_u64().zip(hint.parse::<u64>().ok());
            sizes.is_some_and(|(bytes, gib)| bytes >> 30 != gib)
        }
        _ => false,
    }
}

/// A preview works without an inventory, so a damaged one counts as none.
fn known_inventory(state: &ClusterState, node: &NodeRecord) -> Value {
    nic::stored_inventory(state, node.id).unwrap_or_default()
}

/// Whether the hints exclude all disks of the last inspection. That is no proof of a failure: disks
/// get replaced, and a BMC lists drives where Linux sees their volume.
fn lacks_root_disk(state: &ClusterState, node: &NodeRecord) -> bool {
    hints(node).is_some_and(|mut hints| {
        let inventory = known_inventory(state, node);
        let disks = inventory["disks"].as_array().into_iter().flatten();
        // An empty bay matches nothing, but what no disk reports is unknown.
        hints.retain(|key, _| disks.clone().any(|disk| !disk[key].is_null()));
        let is_excluded = |disk| hints.iter().any(|(key, hint)| contradicts(disk, key, hint));
        !hints.is_empty() && disks.clone().all(is_excluded)
    })
}

/// Returns what keeps the system from getting the `network_data` of its node.
fn network_data_warning(state: &ClusterState, node: &NodeRecord) -> Option<&'static str> {
    let data = network_data(node)?;
    if let Network::Static(_) = Network::of(state, node).ok()? {
        return Some("network_data has no bond, so the system gets only the static address");
    }
    let ports = nic::ports(state, node.id);
    let is_unknown = |link: &Value| {
        let mac = link["ethernet_mac_address"].as_str().map(nic::normalized);
        link["type"] == "phy" && mac.is_some_and(|mac| ports.iter().all(|(own, _)| *own != mac))
    };
    (!ports.is_empty() && link(&data, is_unknown).is_some()).then_some(
        "network_data has a MAC address that is no port of the node; if the machine lacks it, cloud-init configures no network",
    )
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), Into::into)
}

/// Describes the disk that the agent takes (`hardware.py`, `get_os_install_device`).
fn disk(state: &ClusterState, node: &NodeRecord) -> String {
    if let Some(hints) = hints(node) {
        let pairs = hints
            .iter()
            .map(|(key, value)| format!("{key}={}", text(value)));
        return pairs.collect::<Vec<_>>().join(" ");
    }
    let inventory = known_inventory(state, node);
    let disks = inventory["disks"].as_array().into_iter().flatten();
    let disks = disks.filter_map(|disk| Some((disk["size"].as_u64()?, disk["model"].as_str())));
    match disks.filter(|(bytes, _)| *bytes >= DISK_BYTES_MIN).min() {
        Some((bytes, model)) => {
            let gb = bytes / 1_000_000_000;
            format!("the smallest: {gb} GB {}", model.unwrap_or_default())
        }
        None => "the smallest".to_owned(),
    }
}

fn warnings(state: &ClusterState, node: &NodeRecord) -> impl Iterator<Item = &'static str> {
    let extra = nic::extra(node);
    let fixed = &extra["static_address"];
    let is_named = extra[NAMED_MAC].is_string() && extra[NAMED_MAC] != NO_PORT;
    let boots_ipxe = BootMethod::of(node) == Some(BootMethod::Network);
    let all = [
        (
            fixed.is_object() && fixed["gateway"].is_null(),
            "the static address has no gateway, so the system reaches only its own subnet",
        ),
        (
            is_named && nic::named(state, node).is_none(),
            "extra.primary_mac is no port of the node, so the ramdisk finds the port",
        ),
        (
            boots_ipxe && node.secure_boot == Some(true),
            "Secure Boot is on, and refuses an iPXE that is not signed: switch it off, or boot by virtual media",
        ),
        (
            lacks_root_disk(state, node),
            "no inspected disk matches the root device hints (a size is in GiB); without such a disk or volume, the deployment fails after erasing",
        ),
    ];
    all.into_iter()
        .filter_map(|(holds, text)| holds.then_some(text))
        .chain(network_data_warning(state, node))
}
