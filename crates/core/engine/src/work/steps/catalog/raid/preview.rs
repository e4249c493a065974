//! The dry run of RAID steps: describes the jobs that a step plans, and applies them to a copy of
//! the controllers.

use super::disk::LEVELS;
use super::skipped::without_skipped;
use super::{layout, volumes};
use crate::work::steps::job::check_disks_are_listed;
use crate::work::steps::preview::{Machine, NoPreview, PreviewResult};
use baton_model::command::NodeChange;
use baton_model::machine::{Call, CallResponse, Controller, Job, Volume};
use baton_model::node::power::PowerState;
use baton_model::node::record::NodeRecord;
use baton_model::port::dry_run::{Change, PlannedVolume, Preview, Restart};
use serde_json::Value;

/// Previews a step that deletes or creates volumes.
pub(super) fn configure(step: &Value, machine: &mut Machine<'_>) -> PreviewResult {
    let layout = layout::parse_args(&machine.node, step).map_err(NoPreview::Fails)?;
    let node = machine.node.clone();
    let preview = of_jobs(machine, |found| layout.jobs(&without_skipped(&node, found)))?;
    // The real step stores the volumes in `raid_config`, which decides whether a later
    // `delete_configuration` deletes hardware RAID.
    let controllers = machine.controllers.as_deref().unwrap_or_default();
    for change in volumes::record(&machine.node, controllers, None) {
        if let NodeChange::RaidConfig(config) = change {
            machine.node.raid_config = config;
        }
    }
    Ok(preview)
}

/// Previews the jobs that `plan` returns for the machine's controllers.
pub(in crate::work::steps::catalog) fn of_jobs(
    machine: &mut Machine<'_>,
    plan: impl FnOnce(&[Controller]) -> Result<Vec<Job>, String>,
) -> PreviewResult {
    let mut controllers = match machine.controllers.take() {
        Some(controllers) => controllers,
        None => read(machine)?,
    };
    let mut changes = Vec::new();
    for job in plan(&controllers).map_err(NoPreview::Fails)? {
        let mut each = controllers.iter_mut();
        let change = each.find_map(|controller| apply(&machine.node, &job, controller));
        // A job must never be missing from the preview.
        let unknown = || NoPreview::Unknown(format!("`{}` has no preview", job.operation()));
        changes.push(change.ok_or_else(unknown)?);
    }
    machine.controllers = Some(controllers);
    let restart = if changes.is_empty() {
        Restart::No
    } else {
        Restart::Possible
    };
    Ok(Some(Preview { changes, restart }))
}

/// Returns the controllers as the BMC shows them. The real step switches the machine on first.
fn read(machine: &mut Machine<'_>) -> Result<Vec<Controller>, NoPreview> {
    let is_off = machine.node.power_state == Some(PowerState::Off);
    let unknown = |reason: String, if_off: &str| {
        NoPreview::Unknown(if is_off { reason + if_off } else { reason })
    };
    let found = match machine.read(Call::ReadStorage) {
        Ok(CallResponse::Storage(found)) => found,
        Ok(_) => return Err(NoPreview::unexpected_response()),
        // Some BMCs respond with an error while the machine is off.
        Err(NoPreview::Unknown(error)) => {
            let note = ". The machine is off, and a dry run does not switch it on.";
            return Err(unknown(error, note));
        }
        Err(other) => return Err(other),
    };
    let advice = ". The machine is off, and many BMCs see controllers only while it is on. A dry \
                  run does not change the power: switch the machine on, and try again.";
    check_disks_are_listed(found).map_err(|reason| unknown(reason, advice))?;
    if is_off {
        let warning = "The machine is off. A RAID step switches it on, and the BMC may then show \
                       other controllers and volumes.";
        machine.warnings.push(warning.to_owned());
    }
    Ok(found.clone())
}

/// Carries a job out on the copy of a controller; `None` if the job is not for this controller.
fn apply(node: &NodeRecord, job: &Job, controller: &mut Controller) -> Option<Change> {
    match job {
        Job::DeleteVolume { collection, path } if *collection == controller.collection => {
            let mut volumes = controller.volumes.iter();
            let at = volumes.position(|volume| volume.path == *path)?;
            let volume = controller.volumes.remove(at);
            let is_root = is_recorded_root(node, controller, &volume);
            Some(Change::DeleteVolume(describe(controller, &volume, is_root)))
        }
        Job::CreateVolume(new) if new.collection == controller.collection => {
            let is_replaced = |old: &Volume| {
                old.is_jbod() && old.drives.iter().any(|path| new.drives.contains(path))
            };
            controller.volumes.retain(|old| !is_replaced(old));
            for drive in &mut controller.drives {
                drive.is_jbod &= !new.drives.contains(&drive.path);
            }
            // The BMC chooses the id and the path, and for `MAX` the size. So the volume has none.
            let volume = Volume {
                name: new.name.clone().unwrap_or_default(),
                raid_type: new.raid_type.clone(),
                bytes: new.bytes.unwrap_or_default(),
                drives: new.drives.clone(),
                ..Volume::default()
            };
            let change = Change::CreateVolume(describe(controller, &volume, new.is_root));
            let path = unused_path(controller);
            controller.volumes.push(Volume { path, ..volume });
            Some(change)
        }
        Job::ClearForeign(id) if *id == controller.id => {
            let mut physical_disks = Vec::new();
            for drive in controller.drives.iter_mut().filter(|one| one.is_foreign()) {
                drive.unfit = None;
                physical_disks.push(drive.id.clone());
            }
            Some(Change::ClearForeign {
                controller: id.clone(),
                physical_disks,
            })
        }
        _ => None,
    }
}

/// Returns a path by which a later job can name a volume that does not exist yet.
fn unused_path(controller: &Controller) -> Box<str> {
    let is_unused = |path: &String| controller.volumes.iter().all(|one| *one.path != **path);
    let mut paths = (0..=controller.volumes.len()).map(|number| format!("new-{number}"));
    paths.find(is_unused).unwrap_or_default().into()
}

/// Whether the node's `raid_config` has this volume as the root volume.
fn is_recorded_root(node: &NodeRecord, controller: &Controller, volume: &Volume) -> bool {
    let recorded = Value::Object(node.raid_config.to_map());
    let mut disks = recorded["logical_disks"].as_array().into_iter().flatten();
    disks.any(|disk| {
        disk["is_root_volume"] == true
            && disk["controller"] == *controller.id
            && disk["id"] == *volume.id
    })
}

fn describe(controller: &Controller, volume: &Volume, is_root_volume: bool) -> PlannedVolume {
    let known = |text: &str| (!text.is_empty()).then(|| text.into());
    let level = LEVELS.iter().find(|level| level.1 == &*volume.raid_type);
    let drives = controller.drives.iter();
    let drives = drives.filter(|drive| volume.drives.contains(&drive.path));
    PlannedVolume {
        controller: controller.id.clone(),
        id: known(&volume.id),
        name: known(&volume.name),
        raid_level: known(level.map_or(&*volume.raid_type, |level| level.0)),
        size_gb: (volume.bytes > 0).then_some(volume.bytes >> 30),
        physical_disks: drives.map(|drive| drive.id.clone()).collect(),
        is_root_volume,
    }
}
