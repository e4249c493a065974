//! Builds node records for the fake [`Machine`](crate::machine::Machine), and the settings that
//! provisioning them needs.

use crate::requests::object;
use baton_model::hardware::{DeployInterface, Provided, Slot};
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState as State;
use baton_model::node::record::NodeRecord;
use baton_model::settings::{NodeSettings, WaitLimits};
use serde_json::json;
use std::time::Duration;

/// Returns the node of a Redfish machine with virtual media and Neutron networking. Its power state
/// is on if `state` is a deployed state.
#[must_use]
pub fn redfish(id: NodeId, address: &str, state: State) -> NodeRecord {
    let mut node = NodeRecord::new(id, "redfish".into(), WallMs(0));
    let interfaces = &mut node.interfaces;
    for slot in [
        Slot::Power,
        Slot::Management,
        Slot::Bios,
        Slot::Firmware,
        Slot::Raid,
    ] {
        slot.set(interfaces, "redfish".into());
    }
    interfaces.boot = "redfish-virtual-media".into();
    interfaces.deploy = "direct".into();
    interfaces.network = "neutron".into();
    (interfaces.inspect, interfaces.rescue) = ("agent".into(), "agent".into());
    node.driver_info = object(&json!({
        "redfish_address": format!("https://{address}"), "redfish_username": "a", "redfish_password": "b",
        "ipmi_address": address,
    }));
    // `--keep-data` takes only a machine whose disk it can identify.
    node.properties = object(&json!({"root_device": {"serial": "ROOT"}}));
    node.provision_state = state;
    let has_instance = state != State::Manageable && state != State::Enroll;
    node.instance_uuid = has_instance.then_some(id.0);
    node.instance_info = instance_info(&node).into();
    node.power_state = Some(if state.is_deployed() {
        PowerState::On
    } else {
        PowerState::Off
    });
    node
}

/// Changes the node to an IPMI machine that boots from the network.
pub fn use_ipmi(node: &mut NodeRecord) {
    node.driver = "ipmi".into();
    node.interfaces.power = "ipmitool".into();
    node.interfaces.management = "ipmitool".into();
    node.interfaces.boot = "ipxe".into();
}

/// Changes the node to a machine that is on and must stay on.
pub const fn disable_power_off(node: &mut NodeRecord) {
    node.disable_power_off = true;
    node.power_state = Some(PowerState::On);
}

/// Returns an `instance_info` that fits the node's deploy and storage interfaces.
#[must_use]
pub fn instance_info(node: &NodeRecord) -> Json {
    object(&match node.interfaces.deploy {
        DeployInterface::Ramdisk => json!({"boot_iso": "http://192.0.2.9/live.iso"}),
        DeployInterface::Bootc | DeployInterface::Autodetect => {
            json!({"image_source": "oci://192.0.2.9/bootable"})
        }
        DeployInterface::CustomAgent => json!({}),
        _ if node.interfaces.has_volumes() => json!({}),
        _ => json!({"image_source": "file:///image.raw"}),
    })
}

/// Returns `base` with everything enabled that provisioning needs, such as boot files, networks and
/// volumes. `wait` is the timeout of every waiting state, such as `clean wait`.
#[must_use]
pub fn settings(base: NodeSettings, wait: Duration) -> NodeSettings {
    let wait = Some(wait);
    NodeSettings {
        health: false,
        files_url: Some("http://192.0.2.9".into()),
        provided: Provided {
            kernel: true,
            ramdisk: true,
            networks: true,
            volumes: true,
            rewires_running: true,
            ..Provided::default()
        },
        waits: WaitLimits {
            deploy: wait,
            clean: wait,
            inspect: wait,
            rescue: wait,
            service: wait,
        },
        ..base
    }
}
