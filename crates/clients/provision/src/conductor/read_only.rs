//! Lets an erasure that baton has added pass a read-only disk (ADR 80). The agent then lists that
//! disk as erased, so it may pass only one that baton knows of.

use super::Inner;
use crate::agent::{Agent, CommandReport, CommandState, NodeDocument};
use baton_model::disks::DiskInventory;
use baton_model::json::Json;
use baton_model::machine::Flow;
use baton_model::node::record::NodeRecord;
use serde_json::Value;

/// Returns the read-only disk that has failed a command. The agent has it only in a sentence
/// (`hardware.py`, `erase_block_device`).
fn refused_disk(command: &CommandReport) -> Option<&str> {
    let CommandState::Failed(failure) = &command.state else {
        return None;
    };
    let (before, _) = failure
        .details
        .split_once(" as the device is flagged read-only")?;
    before.rsplit_once(" /dev/").map(|(_, name)| name)
}

/// Whether the step that has ended with `report` runs again, now that its read-only disk is known.
pub(super) fn is_retried(
    node: &NodeRecord,
    commands: &[CommandReport],
    report: &CommandReport,
) -> bool {
    let failures = commands.iter().filter_map(refused_disk);
    node.has_added_erasure() && refused_disk(report).is_some() && failures.count() == 1
}

/// Marks the disk that has failed a command in an inventory. Returns whether baton then knows the
/// read-only disks.
pub(super) fn mark(inventory: &mut DiskInventory, commands: &[CommandReport]) -> bool {
    let refused = commands.iter().find_map(refused_disk);
    let has_lsblk = inventory.has_lsblk();
    if let Some(name) = refused.filter(|_| !has_lsblk) {
        inventory.add_lsblk(&format!(r#"KNAME="{name}" RO="1""#));
    }
    has_lsblk || refused.is_some()
}

impl Inner {
    /// Allows the agent to pass read-only disks, if they are known.
    pub(super) async fn pass_read_only(
        &self,
        node: &NodeRecord,
        flow: Flow,
        agent: &Agent,
        commands: &[CommandReport],
        document: &mut NodeDocument,
    ) {
        let inventory = self.inventory_of_boot(node, flow, agent, commands).await;
        if mark(&mut inventory.unwrap_or_default(), commands) {
            let mut fields = Value::Object(document.node.to_map());
            fields["driver_internal_info"]["agent_erase_skip_read_only"] = true.into();
            document.node = fields.as_object().map_or(Json::EMPTY, Json::from_map);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::CommandFailure;
    use baton_model::disks::Handover;
    use serde_json::json;

    #[test]
    fn without_lsblk_only_a_failure_lets_the_agent_pass_a_read_only_disk_once() {
        let failed = |details: &str| CommandReport {
            id: "1".into(),
            name: "execute_clean_step".into(),
            state: CommandState::Failed(CommandFailure {
                kind: "BlockDeviceEraseError".into(),
                message: "".into(),
                details: details.into(),
            }),
        };
        let refused = failed("erase of device /dev/sdb as the device is flagged read-only, and");
        let (once, broken) = ([refused.clone()], [failed("I/O error on /dev/sdb")]);
        let mut node = NodeRecord::default();
        assert!(!is_retried(&node, &once, &refused));
        node.begin_handover(Handover { is_added: true });
        assert!(is_retried(&node, &once, &refused) && !is_retried(&node, &broken, &broken[0]));
        assert!(!is_retried(
            &node,
            &[refused.clone(), refused.clone()],
            &refused
        ));

        let mut inventory = DiskInventory::of_list(&json!([{"name": "/dev/sdb"}]));
        assert!(!mark(&mut inventory, &broken));
        assert!(mark(&mut inventory, &once) && inventory.has_lsblk());
    }
}
