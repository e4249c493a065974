//! Tells the deploy agent which disk gets the image and which disks it must leave alone, and learns
//! which disk it has written (ADR 77).

use super::Inner;
use super::agent_disks::last_command;
use crate::agent::{Agent, Command, CommandReport, NodeDocument};
use crate::file_calls::INSPECTIONS;
use baton_model::disks::keys::OnlyDisk;
use baton_model::disks::{DiskInventory, DiskPlan, MachineDisks, RemoteDisks};
use baton_model::disks::{SystemDisk, Target, Work};
use baton_model::hardware::root_device::choice::Choice;
use baton_model::json::Json;
use baton_model::machine::{Flow, ProvisionError};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::Progress;
use baton_model::node::steps::is_raid;
use baton_model::stored_inventory::inspected_disks;
use serde_json::{Value, json};

/// Returns the device in the result of `write_image`, which has it only in a sentence
/// (`standby.py`, `prepare_image`).
fn written_device(result: &Value) -> Option<&str> {
    let text = result["deploy_result"]["result"].as_str()?;
    let (_, rest) = text.rsplit_once(" written to device ")?;
    rest.split(' ').next()
}

/// Puts the plan into the document. Each step needs it, because the agent remembers only the last
/// document.
fn add_plan(document: &mut NodeDocument, plan: DiskPlan<'_>) {
    let mut fields = Value::Object(document.node.to_map());
    if let (Choice::Disk(disk), true) = (plan.image, plan.names_image_disk) {
        fields["instance_info"]["root_device"] = json!({"name": disk.path()});
    }
    if !plan.skipped.is_empty() {
        let skipped = &mut fields["properties"]["skip_block_devices"];
        let own = skipped.as_array().cloned().unwrap_or_default().into_iter();
        *skipped = own
            .chain(plan.skipped.into_iter().map(Value::Object))
            .collect();
    }
    document.node = fields.as_object().map_or(Json::EMPTY, Json::from_map);
}

impl Inner {
    /// Returns the remote disks of an agent's `inventory`; `None` if the stored ones count.
    pub(super) async fn remote_disks(
        &self,
        node: &NodeRecord,
        inventory: &DiskInventory,
    ) -> Option<RemoteDisks> {
        let remote = RemoteDisks::of(inventory);
        if inventory.is_listed() && remote.is_empty() {
            return Some(remote);
        }
        let (node, inventory) = (node.clone(), inventory.clone());
        let state = self.records.state.copy();
        let compare = move || Ok(RemoteDisks::of_boot(&state, &node, &inventory));
        INSPECTIONS.run(compare).await.ok()?
    }

    /// Returns the inventory of this boot. Reading one takes seconds, so the agent's last one
    /// counts unless a RAID step can have changed the disks since.
    pub(super) async fn inventory_of_boot(
        &self,
        node: &NodeRecord,
        flow: Flow,
        agent: &Agent,
        commands: &[CommandReport],
    ) -> Result<DiskInventory, ProvisionError> {
        let progress = Progress::of(node, flow);
        let mut done = progress.split().0.iter().rev().skip(1);
        let last = if done.any(is_raid) {
            last_command(commands)
        } else {
            (commands.iter()).rfind(|one| &*one.name == "get_hardware_info")
        };
        let found = match last.and_then(CommandReport::inventory) {
            Some(found) => Some(found),
            None => (self.client.run(agent, &Command::GetHardwareInfo).await?).inventory(),
        };
        Ok(self.disks_of(node, found.as_ref(), agent, commands).await)
    }

    /// Returns the disk of the step that has ended with `result`. The image is written, so no error
    /// fails the deployment.
    pub(super) async fn written_disk(
        &self,
        node: &NodeRecord,
        agent: &Agent,
        commands: &[CommandReport],
        result: &Value,
    ) -> Option<Box<SystemDisk>> {
        let found = async {
            let name = written_device(result)?;
            let inventory = self
                .inventory_of_boot(node, Flow::Deploy, agent, commands)
                .await;
            let inventory = inventory.inspect_err(|error| {
                tracing::warn!(node = %node.id, error = %error.text, "could not record the disk of the system");
            });
            inventory.ok()?.as_system_disk(name)
        };
        let is_same_disk = Work::of(node, Flow::Deploy).target == Target::Only(OnlyDisk::System);
        let former = || node.system_disk().filter(|_| is_same_disk).cloned();
        found.await.or_else(former).map(Box::new)
    }

    /// Adds the plan for the disks of this boot to the `document` of the next step.
    ///
    /// # Errors
    /// The step must not run.
    pub(super) async fn plan_disks(
        &self,
        node: &NodeRecord,
        (flow, work): (Flow, Work),
        agent: &Agent,
        commands: &[CommandReport],
        document: &mut NodeDocument,
    ) -> Result<(), ProvisionError> {
        let keeps_disks = node.skips_disks() || node.keeps_remote_disk();
        if work.target == Target::Nothing && !keeps_disks {
            return Ok(());
        }
        let inventory = match self.inventory_of_boot(node, flow, agent, commands).await {
            Ok(inventory) => inventory,
            Err(error) if matches!(work.target, Target::Only(_)) => {
                return Err(error);
            }
            Err(error) => {
                tracing::warn!(node = %node.id, error = %error.text, "could not ask the deploy agent for its disks");
                DiskInventory::default()
            }
        };
        let inspected = (work.target == Target::Only(OnlyDisk::System))
            .then(|| inspected_disks(&self.records.state.copy(), node.id));
        let disks = MachineDisks::of(node, &inventory);
        let plan = disks.disk_plan(work, &inspected.unwrap_or_default());
        if let Some(stop) = plan.stop {
            let text = format!("the image was not written, because {stop}");
            return Err(ProvisionError::permanent(text));
        }
        add_plan(document, plan);
        Ok(())
    }
}
