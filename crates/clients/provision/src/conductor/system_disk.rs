//! Learns which disk the deploy agent has written, and sends a reinstallation to the same one.

use super::Inner;
use crate::agent::{Agent, Command, CommandReport, NodeDocument};
use baton_model::disks::{
    APPLY_RAID, ROOT_VOLUME, SAME_DISK, SystemDisk, arrays, find_root_volume, find_system_disk,
};
use baton_model::json::Json;
use baton_model::machine::{Flow, ProvisionError};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{Progress, name};
use serde_json::{Value, json};

/// A disk that baton finds for the agent.
#[derive(Clone, Copy)]
pub(super) enum Target {
    /// The disk of the former system.
    SystemDisk,
    /// The root volume of an existing software RAID.
    RootVolume,
}

impl Target {
    /// Returns the disk that the running deployment must write; `None` if the agent chooses.
    pub(super) fn of(node: &NodeRecord) -> Option<Self> {
        let progress = Progress::of(node, Flow::Deploy);
        let (begun, later) = progress.split();
        let steps = || begun.iter().chain(later);
        let has_argument = |key: &str| steps().any(|step| step["args"][key] == true);
        if has_argument(SAME_DISK) {
            return Some(Self::SystemDisk);
        }
        // The agent knows a root volume that it has created.
        let creates_raid = steps().any(|step| name(step) == APPLY_RAID);
        (has_argument(ROOT_VOLUME) && !creates_raid).then_some(Self::RootVolume)
    }

    fn find<'a>(self, node: &NodeRecord, inventory: &'a Value) -> Result<&'a Value, String> {
        match self {
            Self::SystemDisk => find_system_disk(node, inventory)
                .map_err(|cause| format!("the data disks are untouched, because {cause}")),
            Self::RootVolume => find_root_volume(node, inventory).map_err(|cause| {
                let names = arrays(inventory).filter_map(|array| array["name"].as_str());
                format!(
                    "the disks are untouched, because {cause}; it has [{}]. Name the root volume with \
                     `baton edit NAME --set 'properties/root_device:={{\"name\": \"/dev/md127\"}}'`, or give \
                     up all data with `baton release NAME --erase`",
                    Vec::from_iter(names).join(", ")
                )
            }),
        }
    }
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
        let is_same_disk = matches!(Target::of(node), Some(Target::SystemDisk));
        let former = || node.system_disk().filter(|_| is_same_disk).cloned();
        found.await.or_else(former).map(Box::new)
    }

    /// Replaces the root device hints in `document` with the name that `target` has in this
    /// boot. Each step needs them, because the agent remembers only the last document.
    pub(super) async fn name_disk(
        &self,
        target: Target,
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
        let disk = target
            .find(node, &inventory)
            .map_err(ProvisionError::permanent)?;
        let mut fields = document.node.to_map();
        if let Some(info) = fields.get_mut("instance_info") {
            info["root_device"] = json!({"name": disk["name"]});
        }
        document.node = Json::from_map(&fields);
        Ok(())
    }
}
