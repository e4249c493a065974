//! Learns which disk the deploy agent has written, and sends a reinstallation to the same one.

use super::Inner;
use crate::agent::{Agent, Command, CommandReport, NodeDocument};
use baton_model::disks::{SAME_DISK, SystemDisk, find_system_disk};
use baton_model::json::Json;
use baton_model::machine::{Flow, ProvisionError};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::Progress;
use serde_json::{Value, json};

/// Whether the running deployment must write the disk of the former system.
pub(super) fn is_fixed(node: &NodeRecord) -> bool {
    let progress = Progress::of(node, Flow::Deploy);
    let (begun, later) = progress.split();
    begun
        .iter()
        .chain(later)
        .any(|step| step["args"][SAME_DISK] == true)
}

/// Returns the device in the result of `write_image`, which has it only in a sentence
/// (`standby.py`, `prepare_image`).
fn written_device(result: &Value) -> Option<&str> {
    let text = result["deploy_result"]["result"].as_str()?;
    let (_, rest) = text.rsplit_once(" written to device ")?;
    rest.split(' ').next()
}

impl Inner {
    /// Returns the inventory of this boot. Reading one takes seconds, so the agent's last one
    /// counts unless a RAID step can have changed the disks.
    async fn inventory_of_boot(
        &self,
        node: &NodeRecord,
        agent: &Agent,
        commands: &[CommandReport],
    ) -> Result<Value, ProvisionError> {
        let last = commands
            .iter()
            .rfind(|one| &*one.name == "get_hardware_info");
        let found = match last.and_then(CommandReport::inventory) {
            Some(found) if node.raid_config.is_empty() => Some(found),
            _ => self
                .client
                .run(agent, &Command::GetHardwareInfo)
                .await?
                .inventory(),
        };
        Ok(found.map_or(Value::Null, |found| found.document.to_map().into()))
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
            let inventory = self.inventory_of_boot(node, agent, commands).await;
            let inventory = inventory.inspect_err(|error| {
                tracing::warn!(node = %node.id, error = %error.text, "could not record the disk of the system");
            });
            SystemDisk::named(&inventory.ok()?, name)
        };
        let former = || node.system_disk().filter(|_| is_fixed(node)).cloned();
        found.await.or_else(former).map(Box::new)
    }

    /// Replaces the root device hints in `document` with the name that the system's disk has in
    /// this boot. Each step needs them, because the agent remembers only the last document.
    pub(super) async fn name_system_disk(
        &self,
        node: &NodeRecord,
        agent: &Agent,
        commands: &[CommandReport],
        document: &mut NodeDocument,
    ) -> Result<(), ProvisionError> {
        let inventory = self.inventory_of_boot(node, agent, commands).await?;
        if !inventory["disks"].is_array() {
            let text =
                "the deploy agent has listed no disks, so baton cannot find that of the system";
            return Err(ProvisionError::permanent(text));
        }
        let disk = find_system_disk(node, &inventory).map_err(|cause| {
            ProvisionError::permanent(format!("the data disks are untouched, because {cause}"))
        })?;
        let mut fields = document.node.to_map();
        if let Some(info) = fields.get_mut("instance_info") {
            info["root_device"] = json!({"name": disk["name"]});
        }
        document.node = Json::from_map(&fields);
        Ok(())
    }
}
