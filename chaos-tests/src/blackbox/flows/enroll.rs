//! Enrolls a machine that will run provisioning operations. This happens before any fault is
//! injected.

use super::fleet::Node;
use super::state;
use crate::blackbox::history::Ms;
use crate::blackbox::world::{World, pause};
use anyhow::bail;
use baton_bmc_sim::redfish::parts::mac;
use serde_json::{Value, json};
use std::time::Duration;

/// How long a new node may take to become manageable.
const ENROLL_LIMIT_MS: Ms = 60_000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

impl Node {
    /// Creates the node with its ports, and makes it manageable.
    pub(in crate::blackbox) async fn enroll(&self, world: &World) -> anyhow::Result<()> {
        let number = self.machine.number;
        let member = world.member(number % world.members.len() + 1);
        let must = async |method: &str, path: &str, body: Value| match member
            .api(method, path, &body, REQUEST_TIMEOUT)
            .await
        {
            Ok((200..=299, _)) => Ok(()),
            other => bail!("could not enroll {}: {method} {path}: {other:?}", self.name),
        };
        let mut node = json!({
            "uuid": self.uuid, "name": self.name, "driver": self.machine.driver,
            "driver_info": self.machine.driver_info, "properties": {"cpu_arch": "x86_64"},
            "automated_clean": true, "disable_power_off": self.stays_on(),
            "boot_interface": "ipxe", "network_interface": "neutron",
            "inspect_interface": "agent", "rescue_interface": "agent",
        });
        if self.is_redfish() {
            node["boot_interface"] = "redfish-virtual-media".into();
            for interface in ["bios_interface", "firmware_interface", "raid_interface"] {
                node[interface] = "redfish".into();
            }
        }
        must("POST", "/v1/nodes", node).await?;
        // Create ports for both NICs. Otherwise inspection would create the second NIC's port,
        // without a `local_link_connection`.
        for card in [1, 2] {
            let link =
                json!({"switch_id": "02:00:00:00:00:aa", "port_id": format!("{number}/{card}")});
            let port = json!({
                "node_uuid": self.uuid, "address": mac(u32::try_from(number)?, card),
                "local_link_connection": link, "pxe_enabled": card == 1,
            });
            must("POST", "/v1/ports", port).await?;
        }
        if self.is_redfish() {
            let disks = json!({"logical_disks": [{"raid_level": "1", "size_gb": 100}]});
            must("PUT", &self.path("/states/raid"), disks).await?;
        }
        let limit = world.now() + ENROLL_LIMIT_MS;
        while world.now() < limit {
            let node = member.get_json(&self.path("")).await.unwrap_or_default();
            match state(&node) {
                "manageable" => return Ok(()),
                "enroll" => {
                    let manage = json!({"target": "manage"});
                    drop(must("PUT", &self.path("/states/provision"), manage).await);
                }
                _ => {}
            }
            pause(200).await;
        }
        bail!("{} did not become manageable", self.name)
    }
}
