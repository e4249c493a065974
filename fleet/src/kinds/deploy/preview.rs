//! What a deployment would do with each machine, by the records alone.

use super::network::Network;
use baton_admin_types::{DeployPlan, DeployPreview, FailureCause};
use baton_model::machine::DISK_BYTES_MIN;
use baton_model::nic::{self, NAMED_MAC, NO_PORT};
use baton_model::node::ramdisk::BootMethod;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use baton_model::text::one_line;
use serde_json::Value;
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

/// Describes the disk that the agent takes (`hardware.py`, `get_os_install_device`).
fn disk(state: &ClusterState, node: &NodeRecord) -> String {
    let hints =
        [&node.instance_info, &node.properties].map(|all| all.to_map().remove("root_device"));
    let mut hints = hints.iter().flatten().filter_map(Value::as_object);
    if let Some(hints) = hints.find(|hints| !hints.is_empty()) {
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), Into::into);
        let pairs = hints
            .iter()
            .map(|(key, value)| format!("{key}={}", text(value)));
        return pairs.collect::<Vec<_>>().join(" ");
    }
    let inventory = nic::stored_inventory(state, node.id);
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
    ];
    all.into_iter()
        .filter_map(|(holds, text)| holds.then_some(text))
}
