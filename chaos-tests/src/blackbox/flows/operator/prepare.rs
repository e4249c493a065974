//! What the simulated operator does to prepare a provisioning operation (a "flow"), and the request
//! that starts the flow.

use super::{BOOT_MS, Operator, POLL_MS, UNKNOWN_MS};
use crate::blackbox::flows::{Kind, is_idle};
use crate::blackbox::history::Ms;
use crate::blackbox::world::pause;
use baton_bmc_sim::activity::Device;
use serde_json::{Value, json};

/// How long a BMC takes to flash firmware. It is long enough for another conductor to take over the
/// node and act on it during the flash.
const FLASH_MS: Ms = 4000;

fn step(interface: &str, step: &str, args: Value) -> Value {
    json!({"interface": interface, "step": step, "args": args})
}

impl Operator<'_> {
    /// Prepares a flow and returns the body of its request; `None` if a preparation failed.
    pub(super) async fn prepare(&mut self, kind: Kind) -> anyhow::Result<Option<Value>> {
        self.count += 1;
        let is_ready = match kind {
            Kind::Deploy => self.set_image().await && self.attach_next_vif().await,
            Kind::Rebuild => self.set_image().await && self.attach_vif().await,
            Kind::Adopt => self.set_image().await && self.start_from_disk().await?,
            _ => true,
        };
        let steps = match kind {
            Kind::Clean | Kind::Service => vec![step("deploy", "burnin_cpu", json!({}))],
            Kind::Firmware | Kind::ServiceFirmware => vec![self.firmware_step()?],
            Kind::Raid => ["delete_configuration", "create_configuration"]
                .map(|name| step("raid", name, json!({})))
                .into(),
            Kind::Bios => {
                let setting = json!({"name": "AssetTag", "value": format!("tag-{}", self.count)});
                vec![step(
                    "bios",
                    "apply_configuration",
                    json!({"settings": [setting]}),
                )]
            }
            _ => Vec::new(),
        };
        let mut request = json!({"target": kind.verb()});
        if !steps.is_empty() {
            request[format!("{}_steps", kind.verb())] = steps.into();
        }
        if kind == Kind::Rescue {
            request["rescue_password"] = "let me in".into();
        }
        Ok(is_ready.then_some(request))
    }

    async fn succeeds(&self, method: &str, below: &str, body: &Value) -> bool {
        let response = self.send(method, below, body).await;
        let has_succeeded = matches!(response, Ok((200..=299, _)));
        if !has_succeeded {
            let path = self.node.path(below);
            self.world
                .record_event(0, format!("{method} {path}: {response:?}"));
        }
        has_succeeded
    }

    async fn set_image(&self) -> bool {
        let image = self.world.fleet.url("disk.raw");
        let patch = json!([{"op": "add", "path": "/instance_info/image_source", "value": image}]);
        self.succeeds("PATCH", "", &patch).await
    }

    /// Returns a step with a firmware version that no other flow uses, so that each job is
    /// distinguishable.
    fn firmware_step(&mut self) -> anyhow::Result<Value> {
        let parts = [("bmc", "bmc"), ("bios", "bios"), ("nic:1", "nic")];
        let parts = match self.node.machine.personality.as_str() {
            "openbmc" => &parts[..2],
            // A Dell refuses logins after its own update. If the lock is broken meanwhile, baton
            // does not log in again for at least 75 s, which delays the round.
            "idrac" => &parts[1..],
            _ => &parts[..],
        };
        let (component, part) = self.rng.pick(parts).copied().unwrap_or(parts[0]);
        let file = format!("{part}-9.{}.{}.bin", self.node.machine.number, self.count);
        let fleet = &self.world.fleet;
        std::fs::write(fleet.files.join(&file), format!("takes_ms={FLASH_MS}"))?;
        let setting = json!({"component": component, "url": fleet.url(&file)});
        Ok(step("firmware", "update", json!({"settings": [setting]})))
    }

    /// Attaches the next tenant's VIF in place of the current one. Returns whether that succeeded.
    pub(super) async fn attach_next_vif(&mut self) -> bool {
        let previous = self.vif;
        self.vif = Some(previous.map_or(0, |vif| (vif + 1) % self.node.vifs.len()));
        let is_attached = self.attach_vif().await;
        if !is_attached {
            self.vif = previous;
        }
        is_attached
    }

    /// Makes the port of the present tenant the only VIF of the node.
    async fn attach_vif(&mut self) -> bool {
        let wanted = &self.node.vifs[*self.vif.get_or_insert(0)].1;
        let Some(list) = self.member().get_json(&self.node.path("/vifs")).await else {
            return false;
        };
        let attached = list["vifs"].as_array().into_iter().flatten();
        let attached: Vec<&str> = attached.filter_map(|vif| vif["id"].as_str()).collect();
        for other in attached.iter().filter(|id| **id != wanted.as_str()) {
            if !self
                .succeeds("DELETE", &format!("/vifs/{other}"), &Value::Null)
                .await
            {
                return false;
            }
        }
        attached.contains(&wanted.as_str())
            || self
                .succeeds("POST", "/vifs", &json!({ "id": wanted }))
                .await
    }

    /// Boots the machine from its disk if it is off, because the tests adopt only machines that run
    /// an installed operating system. Returns whether the machine now runs from its disk.
    async fn start_from_disk(&mut self) -> anyhow::Result<bool> {
        let journal = self.journal().await?;
        if journal.runs_from() == Some(Device::Disk) {
            return Ok(!journal.has_medium());
        }
        // With `fast_track`, the machine can be running the deploy agent instead of an installed
        // operating system. Such a machine is not adopted.
        if journal.runs_from().is_some() || journal.has_medium() {
            return Ok(false);
        }
        let (disk, on) = (
            json!({"boot_device": "disk"}),
            json!({"target": "power on"}),
        );
        if !self.succeeds("PUT", "/management/boot_device", &disk).await
            || !self.succeeds("PUT", "/states/power", &on).await
            || self.wait(UNKNOWN_MS, is_idle).await.is_none()
        {
            return Ok(false);
        }
        for _ in 0..BOOT_MS / POLL_MS {
            if self.journal().await?.runs_from() == Some(Device::Disk) {
                return Ok(true);
            }
            pause(POLL_MS).await;
        }
        Ok(false)
    }
}
