//! Creates the RAID volumes of `target_raid_config` in a deployment, before the image is written.

use baton_model::hardware::RaidInterface;
use baton_model::json::Json;
use baton_model::machine::BootMode;
use baton_model::node::boot::wanted_mode;
use baton_model::node::record::NodeRecord;
use serde_json::{Value, json};

/// After the start of the agent (100), and before `write_image` (80).
const PRIORITY: u32 = 90;

pub(super) fn volumes(config: &Json) -> Vec<Value> {
    match config.to_map().remove("logical_disks") {
        Some(Value::Array(volumes)) => volumes,
        _ => Vec::new(),
    }
}

/// Returns the volumes that the operator wants, unless the machine has volumes of these levels.
pub(super) fn wanted(node: &NodeRecord) -> Option<Vec<Value>> {
    let (wanted, made) = (
        volumes(&node.target_raid_config),
        volumes(&node.raid_config),
    );
    let count = |all: &[Value], level| all.iter().filter(|one| one["raid_level"] == level).count();
    let mut levels = wanted.iter().map(|one| one["raid_level"].clone());
    let is_due = levels.any(|level| count(&made, level.clone()) < count(&wanted, level));
    is_due.then_some(wanted)
}

/// Returns `deploy_steps` for the provision request, which create the `wanted` volumes.
pub(super) fn steps(node: &NodeRecord, wanted: &[Value]) -> Result<Value, String> {
    if node.interfaces.raid == RaidInterface::NoRaid {
        return Err("it has a target_raid_config, but the RAID interface `no-raid`".to_owned());
    }
    let is_software = wanted.iter().any(|one| one["controller"] == "software");
    if is_software && wanted_mode(node) == BootMode::Bios {
        return Err("its target_raid_config is a software RAID, which `baton deploy` can boot only with UEFI".to_owned());
    }
    let mut args =
        json!({"raid_config": node.target_raid_config.to_map(), "delete_existing": true});
    // Only the step for a controller has this argument.
    if node.interfaces.raid == RaidInterface::Redfish {
        args["create_nonroot_volumes"] = true.into();
    }
    Ok(
        json!([{"interface": "raid", "step": "apply_configuration", "priority": PRIORITY, "args": args}]),
    )
}
