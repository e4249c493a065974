//! Reads the disks of a machine from its deploy agent, with the members of each software RAID.

use super::Inner;
use crate::agent::{Agent, CommandReport};
use crate::agent_logs;
use crate::file_calls::INSPECTIONS;
use baton_model::disks::DiskInventory;
use baton_model::machine::{Flow, Inventory};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;

/// The file of the agent's logs that lists the parents of each block device (`hardware.py`).
const LSBLK: &str = "lsblk-full";

/// Returns the agent's last command, apart from those for its logs.
pub(super) fn last_command(commands: &[CommandReport]) -> Option<&CommandReport> {
    commands.iter().rfind(|command| !command.is_logs())
}

/// Returns the agent's last logs, unless a step can have changed the arrays since.
fn current_logs(commands: &[CommandReport]) -> Option<&CommandReport> {
    let keeps_arrays = |command: &&CommandReport| {
        let step = Flow::ALL.into_iter().find_map(|flow| command.step(flow));
        let step = step.map(|step| name_of(&step)).unwrap_or_default();
        !command.name.starts_with("execute_")
            || step.starts_with("deploy.erase_devices")
            || step == "deploy.write_image"
    };
    let mut since = commands.iter().rev().take_while(keeps_arrays);
    since.find(|command| command.is_logs())
}

impl Inner {
    /// Returns the disks of an inventory. The logs take seconds, so they are read only for an
    /// array, or for a disk that an erasure may pass. No error fails the work.
    pub(super) async fn disks_of(
        &self,
        node: &NodeRecord,
        found: Option<&Inventory>,
        agent: &Agent,
        commands: &[CommandReport],
    ) -> DiskInventory {
        let Some(found) = found else {
            return DiskInventory::default();
        };
        let mut inventory = found.disk_inventory();
        let may_pass_disk =
            node.holders().handover.is_some() || !node.holders().unerased.is_empty();
        if inventory.has_array() || may_pass_disk {
            match self.lsblk(agent, commands).await {
                Ok(lsblk) => inventory.add_lsblk(&lsblk),
                Err(error) => {
                    tracing::warn!(node = %agent.node, error, "could not ask the deploy agent for its block devices");
                }
            }
        }
        inventory
    }

    async fn lsblk(&self, agent: &Agent, commands: &[CommandReport]) -> Result<String, String> {
        let archive = match current_logs(commands) {
            Some(report) => report.system_logs(),
            None => {
                let report = self.client.wait_for_logs(agent).await;
                report.map_err(|error| error.to_string())?.system_logs()
            }
        };
        let archive = archive.ok_or("it has sent no logs")?;
        let files = INSPECTIONS.run(move || agent_logs::unpack(&archive[..], &[LSBLK]));
        let mut files = files.await.map_err(|error| error.to_string())?;
        Ok(files.remove(LSBLK).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::CommandState::Succeeded;
    use serde_json::json;

    #[test]
    fn logs_from_before_a_raid_step_are_not_used() {
        let done = |name: &str, result| CommandReport {
            id: "1".into(),
            name: name.into(),
            state: Succeeded(result),
        };
        for (interface, step, is_current) in [
            ("deploy", "erase_devices", true),
            ("raid", "delete_configuration", false),
            ("deploy", "of_the_site", false),
        ] {
            let result = json!({"clean_step": {"interface": interface, "step": step}});
            let commands = [
                done("collect_system_logs", json!({})),
                done("execute_clean_step", result),
            ];
            assert_eq!(current_logs(&commands).is_some(), is_current, "{step}");
        }
    }
}
