//! Creates the RAID volumes of `target_raid_config` in a deployment, before the image is written.

use super::hints::hints_name_array;
use super::keep_data::write_image_step;
use baton_model::disks::{Effect, Fate, ROOT_VOLUME, volumes};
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
        match Effect::of_redeployment(node, provided).on(&json!({"name": "/dev/md0"})) {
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

pub(super) fn has_software_root(volumes: &[Value]) -> bool {
    let mut all = volumes.iter();
    all.any(|one| one["controller"] == "software" && one["is_root_volume"] == true)
}

/// Returns the volumes of `target_raid_config`, if the machine lacks volumes of their levels.
fn missing(node: &NodeRecord) -> Option<Vec<Value>> {
    let (wanted, made) = (
        volumes(&node.target_raid_config),
        volumes(&node.raid_config),
    );
    let count = |all: &[Value], level| all.iter().filter(|one| one["raid_level"] == level).count();
    let mut levels = wanted.iter().map(|one| one["raid_level"].clone());
    let is_due = levels.any(|level| count(&made, level.clone()) < count(&wanted, level));
    is_due.then_some(wanted)
}

/// Returns the volumes of a software RAID with a root volume that the agent can create again.
fn renewable(node: &NodeRecord) -> Option<Vec<Value>> {
    let wanted = volumes(&node.target_raid_config);
    let is_renewable = has_software_root(&wanted)
        && wanted.iter().all(|one| one["controller"] == "software")
        && !hints_name_array(node)
        && steps(node, &wanted).is_ok();
    is_renewable.then_some(wanted)
}

/// Returns the volumes that `--raid` creates: those that the machine lacks. A software RAID without
/// data is created again too, so that it fits today's target and disks.
pub(super) fn wanted(node: &NodeRecord, arrays: Arrays) -> Option<Vec<Value>> {
    let keeps_disks = node.skips_disks() || node.kept_disks().next().is_some();
    missing(node).or_else(|| renewable(node).filter(|_| arrays == Arrays::Erased && !keeps_disks))
}

/// Whether `--raid` keeps the machine's software RAID, and baton has to find its root volume.
pub(super) fn keeps_root_volume(node: &NodeRecord, arrays: Arrays) -> bool {
    wanted(node, arrays).is_none()
        && has_software_root(&volumes(&node.raid_config))
        && !hints_name_array(node)
}

/// Returns `deploy_steps` that write the image to the existing root volume. The conductor runs
/// their RAID step only if the agent finds no array, as after the replacement of all members.
pub(super) fn root_volume_steps(node: &NodeRecord) -> Vec<Value> {
    let renewal = renewable(node).and_then(|wanted| steps(node, &wanted).ok());
    let mut all = renewal.unwrap_or_default();
    all.push(write_image_step(ROOT_VOLUME));
    all
}

/// Returns `deploy_steps` for the provision request, which create the `wanted` volumes.
pub(super) fn steps(node: &NodeRecord, wanted: &[Value]) -> Result<Vec<Value>, String> {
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
    Ok(vec![
        json!({"interface": "raid", "step": "apply_configuration", "priority": PRIORITY, "args": args}),
    ])
}

/// Whether `--raid` would create a volume on a controller that the node names.
#[must_use]
pub fn names_controller(node: &NodeRecord) -> bool {
    let is_named = |one: &Value| {
        one["controller"]
            .as_str()
            .is_some_and(|id| id != "software")
    };
    node.interfaces.raid == RaidInterface::Redfish
        && missing(node).is_some_and(|all| all.iter().any(is_named))
}

/// Returns the warning about a controller or a disk of `target_raid_config` that the BMC does not
/// list. Some BMCs list none while the machine is off.
#[must_use]
pub fn missing_part(node: &NodeRecord, controllers: &[Controller]) -> Option<String> {
    let ids = Vec::from_iter(controllers.iter().map(|one| &*one.id)).join(", ");
    let problem = missing(node)?.iter().find_map(|volume| {
        let id = volume["controller"]
            .as_str()
            .filter(|id| *id != "software")?;
        let Some(controller) = controllers.iter().find(|one| *one.id == *id) else {
            return (!ids.is_empty())
                .then(|| format!("a controller that the BMC does not list (it has {ids})"));
        };
        let disks = volume["physical_disks"].as_array()?.iter();
        let is_missing = |id: &str| controller.drives.iter().all(|drive| *drive.id != *id);
        (!controller.drives.is_empty() && disks.filter_map(Value::as_str).any(is_missing))
            .then(|| format!("a disk that the controller {} does not list", controller.id))
    })?;
    Some(format!(
        "warning: target_raid_config names {}, so the deployment will probably fail after erasing",
        one_line(&problem, PROBLEM_CHARS_MAX)
    ))
}
