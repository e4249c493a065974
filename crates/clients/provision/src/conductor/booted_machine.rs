//! Checks that a deploy agent runs in the machine of its node. With a network boot, only a MAC
//! address ties the two together, and lists of machines have swapped ones.

use super::Inner;
use baton_model::disks::{Disk, DiskInventory, SystemDisk};
use baton_model::hardware::bmc_target;
use baton_model::machine::{Inventory, ProvisionError};
use baton_model::nic;
use baton_model::node::inspected::bmc_addresses;
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::state::{Attribute, ClusterState};
use futures_util::future::join_all;
use std::net::IpAddr;
use std::sync::Arc;

/// How many names of other BMCs are resolved for one boot: those of a rack.
const NAMES_MAX: usize = 64;

/// Whether the node's BMC has one of `addresses`; `None` if its name cannot be resolved.
async fn has_bmc(node: &NodeRecord, addresses: &[IpAddr]) -> Option<bool> {
    let own = baton_http::addresses_of(bmc_target(node).ok()?.host()?).await;
    (!own.is_empty()).then(|| own.iter().any(|one| addresses.contains(one)))
}

impl Inner {
    /// Fails if the machine with this inventory has the BMC of another node. An address that no
    /// node has proves nothing, because a proxy or NAT can be between the conductor and the BMC.
    /// Behind those, a BMC can also have the address of one in another network.
    pub(super) async fn check_machine(
        &self,
        node: &NodeRecord,
        found: &Inventory,
    ) -> Result<(), ProvisionError> {
        let addresses = bmc_addresses(found);
        if addresses.is_empty() || has_bmc(node, &addresses).await != Some(false) {
            return Ok(());
        }
        let others: Vec<Arc<NodeRecord>> = {
            let state = self.records.state.copy();
            let disks = found.disk_inventory();
            let with_address = addresses
                .iter()
                .flat_map(|ip| state.with_bmc_host(&ip.to_string()));
            // The machine was started for its true node, whose work runs or has just failed.
            let failed = [ProvisionState::CleanFailed, ProvisionState::DeployFailed];
            let failed = failed
                .into_iter()
                .flat_map(|one| state.nodes_with(Attribute::ProvisionState(one)));
            let all = with_address.chain(state.expecting_agents()).chain(failed);
            let all = all.filter(|other| may_have_booted(&state, other, found));
            // An active machine usually boots from its disk, but it can restart from the network.
            let active = state.nodes_with(Attribute::ProvisionState(ProvisionState::Active));
            let active = active.filter(|other| has_system_of(other, node, &disks));
            let all = all
                .chain(active)
                .filter(|other| !are_relatives(node, other));
            all.take(NAMES_MAX).cloned().collect()
        };
        let results = join_all(others.iter().map(|other| has_bmc(other, &addresses))).await;
        let mut pairs = others.iter().zip(results);
        let other = pairs.find(|(_, has)| *has == Some(true));
        other.map_or(Ok(()), |(other, _)| {
            Err(ProvisionError::permanent(format!(
                "the machine that has booted has the BMC of node {}, so its disks were not touched; correct the MAC addresses of both nodes",
                other.id
            )))
        })
    }
}

/// A child node, such as a DPU, can see the BMC of its parent.
fn are_relatives(node: &NodeRecord, other: &NodeRecord) -> bool {
    node.parent_node == Some(other.id) || other.parent_node == Some(node.id)
}

/// Whether the machine that has booted for `node` with these disks has the system of `other`. A
/// disk that both nodes have recorded shows nothing: virtual machines can share a serial number.
fn has_system_of(other: &NodeRecord, node: &NodeRecord, disks: &DiskInventory) -> bool {
    other.system_disk().is_some_and(|system| {
        let system = system.with_wwn();
        let is_system = |disk: &Disk| disk.size == system.size && disk.is_same_device(&system);
        let own = node.system_disk().map(SystemDisk::with_wwn);
        disks.devices().any(|device| is_system(&device.disk)) && !own.iter().any(is_system)
    })
}

/// Whether the machine of `other` can be the one that has booted, if its BMC address says so.
fn may_have_booted(state: &ClusterState, other: &NodeRecord, found: &Inventory) -> bool {
    let mut owners = (found.ports.iter()).filter_map(|port| nic::node_of(state, &port.mac));
    let is_off = other.power_state == Some(PowerState::Off) && other.wants_power_sync();
    let rests = !other.is_locked()
        && match other.provision_state {
            // It boots from its disk.
            ProvisionState::Active => true,
            ProvisionState::Available | ProvisionState::Manageable => is_off,
            _ => false,
        };
    owners.any(|owner| owner.id == other.id) || !rests
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::disks::DiskRecord;
    use baton_model::ids::{NodeId, WallMs};
    use baton_model::json::Json;
    use baton_model::object::{Kind, Object};
    use baton_model::state::Stored;
    use serde_json::{Value, json};
    use uuid::Uuid;

    const MAC: &str = "00:00:5e:00:53:01";

    fn to_json(value: &Value) -> Json {
        Json::from_map(value.as_object().unwrap())
    }

    fn node(number: u128, port: u16) -> NodeRecord {
        let mut node = NodeRecord::new(NodeId(Uuid::from_u128(number)), "ipmi".into(), WallMs(0));
        let info = json!({"ipmi_address": format!("192.0.2.{number}"), "ipmi_port": port});
        (node.interfaces.power, node.driver_info) = ("ipmitool".into(), to_json(&info));
        node
    }

    #[test]
    fn an_equal_bmc_address_shows_a_swap_only_if_the_other_machine_can_have_booted() {
        use PowerState::{Off, On};
        use ProvisionState::{Active, Available, CleanFailed, CleanWait};
        for (port, state, power, maintenance, has_card, is_swap) in [
            // Both machines were started, each for the other's node.
            (623, CleanWait, On, false, false, true),
            (6231, CleanWait, On, false, false, true),
            (623, CleanFailed, Off, false, false, true),
            (623, Available, On, false, false, true),
            // Nobody has read this power state lately.
            (623, Available, Off, true, false, true),
            // The machine is in another network, in which its BMC has that address.
            (623, Active, On, false, false, false),
            (623, Available, Off, false, false, false),
            (6231, Active, On, false, false, false),
            (6231, Available, Off, false, false, false),
            // A card of the other node outweighs all that.
            (6231, Available, Off, false, true, true),
            (623, Active, On, false, true, true),
        ] {
            let (own, mut other) = (node(1, port), node(2, 623));
            (other.provision_state, other.power_state) = (state, Some(power));
            other.maintenance = maintenance;
            let card = Object {
                node: Some(if has_card { other.id } else { own.id }),
                body: to_json(&json!({"address": MAC})).into(),
                ..Object::new(Kind::Port, Uuid::from_u128(3), WallMs(0))
            };
            let nodes = [&own, &other].map(|node| Stored::Node(Arc::new(node.clone())));
            let records =
                ClusterState::restore(nodes.into_iter().chain([Stored::Object(card.into())]));
            let found = Inventory {
                ports: vec![MAC.into()],
                ..Inventory::default()
            };
            assert_eq!(
                may_have_booted(&records, &other, &found),
                is_swap,
                "{port} {state:?} {power:?} {maintenance} {has_card}"
            );
            assert!(!are_relatives(&own, &other));
            other.parent_node = Some(own.id);
            assert!(are_relatives(&own, &other) && are_relatives(&other, &own));
        }
    }

    #[test]
    fn the_recorded_disk_of_an_active_node_shows_its_machine() {
        let disks = |name: &str, serial: &str, wwn: &str, size: u64| {
            let entry = json!({"name": name, "serial": serial, "wwn": wwn, "size": size});
            DiskInventory::of_list(&json!([entry]))
        };
        let with_system = |number, disks: &DiskInventory| NodeRecord {
            disks: Some(Arc::new(DiskRecord {
                system: disks
                    .devices()
                    .find_map(|device| disks.as_system_disk(device.path())),
                ..DiskRecord::default()
            })),
            ..node(number, 623)
        };
        for (recorded, (serial, wwn, size), is_shown) in [
            (("A", "1"), ("A", "1", 9), true),
            // Another ramdisk reports other forms.
            (("A", "1"), ("A", "", 9), true),
            (("A", "1"), ("X_A", "1", 9), true),
            // Volumes can share a serial number.
            (("A", "1"), ("A", "2", 9), false),
            (("A", ""), ("A", "", 20), false),
            (("A", ""), ("B", "", 9), false),
            (("", ""), ("", "", 9), false),
        ] {
            let other = with_system(2, &disks("/dev/sda", recorded.0, recorded.1, 9));
            let shown = disks("/dev/sdb", serial, wwn, size);
            assert_eq!(
                has_system_of(&other, &node(1, 623), &shown),
                is_shown,
                "{recorded:?} {serial} {wwn} {size}"
            );
            assert!(!has_system_of(&other, &with_system(1, &shown), &shown));
        }
    }
}
