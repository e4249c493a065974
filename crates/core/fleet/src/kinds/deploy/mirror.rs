//! Plans `--mirror`: a software mirror whose disks the conductor chooses when the agent runs.

use super::finding::Finding;
use super::raid;
use baton_model::disks::keys::write_mirror_step;
use baton_model::disks::{DiskInventory, MachineDisks, RaidConfig};
use baton_model::machine::BootMode;
use baton_model::node::boot::wanted_mode;
use baton_model::node::record::NodeRecord;
use serde_json::Value;

/// Returns `deploy_steps` for the provision request.
pub(super) fn steps() -> Vec<Value> {
    vec![
        raid::apply_step(&RaidConfig::root_mirror().to_argument()),
        write_mirror_step(),
    ]
}

/// Returns the disks for a preview, and what is in the way. Only the agent names disks as in Linux.
pub(super) fn preview(
    node: &NodeRecord,
    inspected: &DiskInventory,
    is_from_agent: bool,
) -> (String, Option<Finding>) {
    let mut text = "a new mirror of the two smallest".to_owned();
    let disks = MachineDisks::of(node, inspected);
    let problem = match disks.smallest_mirror() {
        _ if !RaidConfig::of(&node.target_raid_config).volumes.is_empty() => {
            Some(Finding::certain(
                "it has a target_raid_config, which --mirror does not replace; use --raid, or unset it",
            ))
        }
        _ if wanted_mode(node) == BootMode::Bios => Some(Finding::certain(
            "--mirror needs UEFI, and its boot mode is `bios`",
        )),
        _ if !is_from_agent && inspected.devices().count() == 1 => Some(Finding::doubt(
            "its BMC lists only one disk; if that is right, --mirror stops before a disk is erased",
        )),
        _ if !is_from_agent || inspected.devices().next().is_none() => None,
        Ok((_, [first, second])) => {
            text += &format!(": {first} and {second}");
            None
        }
        Err(detail) => {
            let cause = "its inspected disks do not suit --mirror; if that is still so, it stops before a disk is erased";
            Some(Finding::doubt(cause).with(detail))
        }
    };
    (text, problem)
}

/// Names the members of a deployed machine's mirror.
pub(super) fn describe(node: &NodeRecord) -> Option<String> {
    let config = RaidConfig::of(&node.raid_config);
    let members = config.root_volume()?.members.iter();
    let members = members.map(baton_model::hardware::root_device::choice::describe);
    Some(format!(
        "; mirror on {}",
        Vec::from_iter(members).join(" and ")
    ))
}
