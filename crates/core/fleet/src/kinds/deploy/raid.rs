//! Creates the RAID volumes of `target_raid_config` in a deployment, before the image is written.

use super::hints::hints_name_array;
use baton_model::disks::{Device, Effect, Fate, LogicalDisk, RaidConfig};
use baton_model::hardware::{Provided, RaidInterface};
use baton_model::machine::{BootMode, Controller};
use baton_model::node::boot::wanted_mode;
use baton_model::node::provision::ProvisionState::{Available, DeployFailed};
use baton_model::node::record::NodeRecord;
use baton_model::text::one_line;
use serde_json::{Value, json};

/// After the start of the agent (100), and before `write_image` (80).
const PRIORITY: u32 = 90;

/// Enough for the ids of half a dozen controllers.
const PROBLEM_CHARS_MAX: usize = 250;

/// Whether a deployment destroys the data of a machine's software RAID, with or without `--raid`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Arrays {
    Erased,
    Kept,
}

impl Arrays {
    pub(super) fn after_cleaning(node: &NodeRecord, provided: Provided) -> Self {
        match Effect::of_redeployment(node, provided).fate_of(&Device::named("/dev/md0")) {
            Fate::Erased | Fate::Tables => Self::Erased,
            Fate::Kept | Fate::Unknown => Self::Kept,
        }
    }

    /// For a deployment that has not begun.
    pub(super) fn expected(node: &NodeRecord, provided: Provided) -> Self {
        let is_empty = node.last_erasure().is_some_and(|erasure| {
            let has_kept = erasure.disks.iter().any(|(_, fate)| *fate == Fate::Kept);
            !has_kept && erasure.array().is_none()
        });
        match node.provision_state {
            Available if is_empty => Self::Erased,
            Available | DeployFailed => Self::Kept,
            // A cleaning that is running is not that of this deployment.
            state if state.is_working() || state.is_waiting() => Self::Kept,
            _ => Self::after_cleaning(node, provided),
        }
    }
}

/// Returns `target_raid_config`, if the machine lacks volumes of its levels.
fn missing(node: &NodeRecord) -> Option<RaidConfig> {
    let wanted = RaidConfig::of(&node.target_raid_config);
    let made = RaidConfig::of(&node.raid_config);
    let count = |config: &RaidConfig, level: &str| {
        let volumes = config.volumes.iter();
        volumes
            .filter(|volume| volume.raid_level() == level)
            .count()
    };
    let mut levels = wanted.volumes.iter().map(|volume| volume.raid_level());
    let is_due = levels.any(|level| count(&made, level) < count(&wanted, level));
    is_due.then_some(wanted)
}

/// Returns the volumes of a software RAID with a root volume that the agent can create again.
fn renewable(node: &NodeRecord) -> Option<RaidConfig> {
    let wanted = RaidConfig::of(&node.target_raid_config);
    let is_renewable = wanted.has_software_root()
        && wanted.is_all_software()
        && !hints_name_array(node)
        && steps(node, &wanted).is_ok();
    is_renewable.then_some(wanted)
}

/// Returns the volumes that `--raid` creates: those that the machine lacks. A software RAID without
/// data is created again too, so that it fits today's target and disks.
pub(super) fn wanted(node: &NodeRecord, arrays: Arrays) -> Option<RaidConfig> {
    let keeps_disks = node.skips_disks() || node.keeps_remote_disk();
    missing(node).or_else(|| renewable(node).filter(|_| arrays == Arrays::Erased && !keeps_disks))
}

/// Whether `--raid` keeps the machine's software RAID, and baton has to find its root volume.
pub(super) fn keeps_root_volume(node: &NodeRecord, arrays: Arrays) -> bool {
    wanted(node, arrays).is_none()
        && RaidConfig::of(&node.raid_config).has_software_root()
        && !hints_name_array(node)
}

/// Returns the RAID step of a deployment to the existing root volume. The conductor runs it only if
/// the agent finds no array, as after the replacement of all members.
pub(super) fn renewal_steps(node: &NodeRecord) -> Vec<Value> {
    let renewal = renewable(node).and_then(|wanted| steps(node, &wanted).ok());
    renewal.unwrap_or_default()
}

/// Returns how many disks a software mirror of `target_raid_config` may take without naming them:
/// two, or as many as the machine's mirror has. The agent gives it all disks, also those with data.
pub(super) fn mirror_disks_max(node: &NodeRecord) -> Option<u64> {
    let widths = |config| {
        let volumes = RaidConfig::of(config).volumes.into_iter();
        let mirrors = volumes.filter(|volume| volume.is_software && volume.is_mirror());
        Vec::from_iter(mirrors.map(|mirror| mirror.members.len() as u64))
    };
    let made = widths(&node.raid_config);
    let has_limit = widths(&node.target_raid_config).contains(&0) && !made.contains(&0);
    has_limit.then(|| made.into_iter().fold(2, u64::max))
}

/// Returns `deploy_steps` for the provision request, which create the `wanted` volumes.
pub(super) fn steps(node: &NodeRecord, wanted: &RaidConfig) -> Result<Vec<Value>, String> {
    if node.interfaces.raid == RaidInterface::NoRaid {
        return Err("it has a target_raid_config, but the RAID interface `no-raid`".to_owned());
    }
    if wanted.has_software() && wanted_mode(node) == BootMode::Bios {
        return Err("its target_raid_config is a software RAID, which `baton deploy` can boot only with UEFI".to_owned());
    }
    let mut step = apply_step(&node.target_raid_config.to_map().into());
    // Only the step for a controller has this argument.
    if node.interfaces.raid == RaidInterface::Redfish {
        step["args"]["create_nonroot_volumes"] = true.into();
    }
    Ok(vec![step])
}

/// Returns the deploy step that replaces all volumes with those of `config`.
pub(super) fn apply_step(config: &Value) -> Value {
    let args = json!({"raid_config": config, "delete_existing": true});
    json!({"interface": "raid", "step": "apply_configuration", "priority": PRIORITY, "args": args})
}

/// Whether `--raid` would create a volume on a controller that the node names.
#[must_use]
pub fn names_controller(node: &NodeRecord) -> bool {
    let is_named = |volume: &LogicalDisk| volume.named_hardware().is_some();
    node.interfaces.raid == RaidInterface::Redfish
        && missing(node).is_some_and(|target| target.volumes.iter().any(is_named))
}

/// Returns the warning about a controller or a disk of `target_raid_config` that the BMC does not
/// list. Some BMCs list none while the machine is off.
#[must_use]
pub fn missing_part(node: &NodeRecord, controllers: &[Controller]) -> Option<String> {
    let ids = Vec::from_iter(controllers.iter().map(|one| &*one.id)).join(", ");
    let problem = missing(node)?.volumes.iter().find_map(|volume| {
        let (id, drives) = volume.named_hardware()?;
        let Some(controller) = controllers.iter().find(|one| *one.id == *id) else {
            return (!ids.is_empty())
                .then(|| format!("a controller that the BMC does not list (it has {ids})"));
        };
        let is_missing = |id: &str| controller.drives.iter().all(|drive| *drive.id != *id);
        (!controller.drives.is_empty() && drives.into_iter().any(is_missing))
            .then(|| format!("a disk that the controller {} does not list", controller.id))
    })?;
    Some(format!(
        "warning: target_raid_config names {}, so the deployment will probably fail after erasing",
        one_line(&problem, PROBLEM_CHARS_MAX)
    ))
}
