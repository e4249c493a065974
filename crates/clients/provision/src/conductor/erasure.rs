//! What the deploy agent gets and reports around an erasure.

use super::Inner;
use super::agent_disks::last_command;
use super::document::overwrites_frozen;
use super::read_only;
use crate::agent::{Agent, Command, CommandFailure, CommandReport, NodeDocument};
use baton_model::disks::{AgentErasure, DiskInventory, MachineDisks, RaidConfig, keys};
use baton_model::disks::{DELETE_RAID, ERASE_STEP};
use baton_model::json::Json;
use baton_model::machine::{CallResponse, ProvisionError};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::stored_inventory::inspected_disks;
use baton_model::text::one_line;
use serde_json::{Value, json};

/// How much of an agent's error goes into the history: enough for the names of a dozen arrays.
const ERROR_CHARS_MAX: usize = 400;

/// Gives the agent the volumes of a step that creates a software RAID again. For the rest of its
/// boot, the agent would prefer a root volume to any hint, so only a requested erasure of a node
/// without hints marks one.
pub(super) fn add_raid_target(document: &mut NodeDocument, node: &NodeRecord, step: &Json) {
    let step = Value::Object(step.to_map());
    let Some(mut target) = keys::raid_target(&step) else {
        return;
    };
    let has_hints = node.root_device_hints().is_some();
    if keys::is_added(&step) && (has_hints || !node.owes_strict_erasure()) {
        target.unmark_root_volume();
    }
    let mut fields = document.node.to_map();
    fields.insert("target_raid_config".to_owned(), target.to_argument());
    document.node = Json::from_map(&fields);
}

/// Returns what the `failure` of a step means for its flow.
pub(super) fn after_failure(
    step: &Json,
    failure: &CommandFailure,
) -> Result<CallResponse, ProvisionError> {
    let text = failure.to_string();
    match name_of(step).as_str() {
        DELETE_RAID if keys::is_added(&step.to_map().into()) => Ok(CallResponse::StepFailed(
            one_line(&text, ERROR_CHARS_MAX).into(),
        )),
        // The agent's error names neither a frozen nor a broken disk, so the advice is for all.
        ERASE_STEP => Err(ProvisionError::permanent(format!(
            "{}. The agent's log names the disk. If it is frozen or its secure erase fails, set `continue_if_disk_secure_erase_fails` in [deploy] to overwrite it instead. Replace a broken disk",
            text.trim_end_matches('.')
        ))),
        _ => Err(ProvisionError::permanent(text)),
    }
}

/// Returns the inventory that the agent has finished since its last step. With many disks, that
/// can take longer than the timeout of the call.
fn late_inventory(commands: &[CommandReport]) -> Option<&CommandReport> {
    last_command(commands).filter(|last| last.inventory().is_some())
}

impl Inner {
    /// Returns the RAID configuration that the agent has `made`, with the members of its software
    /// volumes. The RAID exists, so no error fails the step.
    pub(super) async fn with_members(
        &self,
        made: Json,
        agent: &Agent,
        commands: &[CommandReport],
    ) -> Json {
        let config = RaidConfig::of(&made);
        if !config.has_software() {
            return made;
        }
        let found = match commands.iter().rev().find_map(CommandReport::inventory) {
            Some(found) => Some(found),
            None => (self.client.run(agent, &Command::GetHardwareInfo).await)
                .ok()
                .and_then(|report| report.inventory()),
        };
        let inventory = found.map_or(Value::Null, |found| found.document.to_map().into());
        let chosen = DiskInventory::of(&inventory).with_chosen_members(config);
        chosen.replace_software_in(&made)
    }

    /// Returns what the agent reports about the erasure that has ended with `result`.
    pub(super) async fn erasure(
        &self,
        node: &NodeRecord,
        agent: &Agent,
        commands: &[CommandReport],
        result: &Value,
    ) -> Result<Box<AgentErasure>, ProvisionError> {
        let report = match late_inventory(commands) {
            Some(last) => Ok(last.clone()),
            None => self.client.run(agent, &Command::GetHardwareInfo).await,
        };
        let found = match report.map_err(ProvisionError::from) {
            // The call is retried, because a requested erasure has to count the disks.
            Err(error) if !error.is_final && node.owes_strict_erasure() => {
                return Err(error);
            }
            report => report.ok().and_then(|report| report.inventory()),
        };
        let mut inventory = self.disks_of(node, found.as_ref(), agent, commands).await;
        let inspected = inspected_disks(&self.records.state.copy(), node.id);
        let names = result["clean_result"].as_object();
        let deploy = &self.records.options.deploy;
        let passes_read_only =
            node.has_added_erasure() && read_only::mark(&mut inventory, commands);
        let options = json!({
            "enable_ata_secure_erase": deploy.enable_ata_secure_erase,
            "enable_nvme_secure_erase": deploy.enable_nvme_secure_erase,
            "continue_if_disk_secure_erase_fails": overwrites_frozen(node, deploy),
            "shred_random_overwrite_iterations": deploy.shred_random_overwrite_iterations,
            "shred_final_overwrite_with_zeros": deploy.shred_final_overwrite_with_zeros,
            "erase_skip_read_only": deploy.erase_skip_read_only || passes_read_only,
        });
        Ok(Box::new(AgentErasure {
            handled: names.map(|names| names.keys().map(|name| name.as_str().into()).collect()),
            inventory,
            inspected: MachineDisks::of(node, &inspected).counted_disks(),
            options: options.as_object().map_or(Json::EMPTY, Json::from_map),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::CommandState::Succeeded;

    #[test]
    fn a_mirror_that_is_created_again_does_not_take_the_place_of_a_hinted_disk() {
        let target = json!({"logical_disks": [{"is_root_volume": true}]});
        let mut step = json!({});
        keys::mark_added(&mut step);
        keys::set_raid_target(&mut step, &RaidConfig::of_value(&target));
        let step = step.as_object().map(Json::from_map).unwrap();
        let node = NodeRecord {
            properties: Json::parse(r#"{"root_device": {"serial": "A"}}"#).unwrap(),
            ..NodeRecord::default()
        };
        let mut document = NodeDocument::default();
        add_raid_target(&mut document, &node, &step);
        let sent = document.node.to_map().remove("target_raid_config");
        assert_eq!(sent, Some(json!({"logical_disks": [{}]})));
    }

    #[test]
    fn only_an_inventory_after_the_erasure_is_used() {
        let done = |name: &str, result| CommandReport {
            id: "1".into(),
            name: name.into(),
            state: Succeeded(result),
        };
        let inventory = done("get_hardware_info", json!({"interfaces": [], "disks": []}));
        let erasure = done("execute_clean_step", json!({"clean_result": {}}));
        let commands = [inventory.clone(), erasure, inventory];
        assert_eq!(late_inventory(&commands[..2]), None);
        assert_eq!(late_inventory(&commands), commands.last());
    }
}
