//! Decides which volumes a RAID step deletes and creates.
//!
//! The whole layout is calculated before the first job is sent to the BMC, so nothing is deleted
//! for a layout that does not fit.

use super::disk::LogicalDisk;
use super::search::{Failure, Search};
use baton_model::machine::{Controller, Job, NewVolume, Volume};
use baton_model::node::record::NodeRecord;
use serde::Deserialize;
use serde_json::Value;

/// The maximum number of logical disks in one step, which is what common controllers support.
const VOLUMES_MAX: usize = 64;

/// The RAID layout that a step requests.
pub(crate) enum Layout {
    /// No RAID volumes.
    Empty,
    /// New volumes, which replace existing ones if `deletes` is set.
    Volumes(Volumes),
}

/// The logical disks of a RAID configuration.
pub(crate) struct Volumes {
    disks: Vec<LogicalDisk>,
    deletes: bool,
}

fn logical_disks(node: &NodeRecord, step: &Value) -> Vec<Value> {
    let disks = if step["step"] == "apply_configuration" {
        step.pointer("/args/raid_config/logical_disks").cloned()
    } else {
        node.target_raid_config.to_map().remove("logical_disks")
    };
    match disks {
        Some(Value::Array(disks)) => disks,
        _ => Vec::new(),
    }
}

/// Whether the step is for software RAID, which the deploy agent handles.
///
/// A deletion counts as software RAID unless the node's RAID configuration names a hardware volume.
/// A user who has never requested a hardware volume does not expect to lose the volumes that the
/// machine came with, and the agent leaves those volumes alone.
pub(crate) fn is_software(node: &NodeRecord, step: &Value) -> bool {
    let is_soft = |disk: &Value| disk["controller"] == "software";
    let wanted = logical_disks(node, step);
    if wanted.is_empty() && step["step"] == "delete_configuration" {
        let made = Value::Object(node.raid_config.to_map());
        return made["logical_disks"]
            .as_array()
            .into_iter()
            .flatten()
            .all(is_soft);
    }
    wanted.iter().any(is_soft)
}

/// Parses the layout that a step requests. An error is the rest of a sentence that begins with the
/// name of the step.
pub(crate) fn parse_args(node: &NodeRecord, step: &Value) -> Result<Layout, String> {
    if step["step"] == "delete_configuration" {
        return Ok(Layout::Empty);
    }
    let mut disks = Vec::new();
    let flag = |name: &str, default| match step["args"][name] {
        Value::Null => Ok(default),
        Value::Bool(given) => Ok(given),
        _ => Err(format!("needs true or false in args.{name}.")),
    };
    let uses_target = step["step"] == "create_configuration";
    let (root, others) = (
        flag("create_root_volume", true)?,
        flag("create_nonroot_volumes", uses_target)?,
    );
    for (given, number) in logical_disks(node, step).iter().zip(1..) {
        let disk = LogicalDisk::deserialize(given).map_err(|error| error.to_string());
        let mut disk = disk
            .and_then(LogicalDisk::checked)
            .map_err(|reason| format!("cannot create logical disk {number}: {reason:.300}."))?;
        disk.is_skipped = !if disk.is_root_volume { root } else { others };
        disks.push(disk);
    }
    if disks.len() > VOLUMES_MAX || disks.iter().all(|disk| disk.is_skipped) {
        let source = if uses_target {
            "target_raid_config"
        } else {
            "args.raid_config"
        };
        return Err(format!(
            "needs 1 to {VOLUMES_MAX} logical disks in {source} that create_root_volume and create_nonroot_volumes allow."
        ));
    }
    if root && disks.iter().filter(|disk| disk.is_root_volume).count() > 1 {
        return Err("can create only one root volume.".to_owned());
    }
    let deletes = flag("delete_existing", false)?;
    Ok(Layout::Volumes(Volumes { disks, deletes }))
}

impl Layout {
    /// Returns the jobs that create this layout.
    pub(crate) fn jobs(&self, controllers: &[Controller]) -> Result<Vec<Job>, String> {
        let Self::Volumes(volumes) = self else {
            return deletions(controllers, |controller, volume| {
                volume.is_raid() && !controller.limits.is_preconfigured
            });
        };
        let search = volumes.search(controllers)?;
        let mut jobs = deletions(controllers, |controller, volume| {
            search.replaces(controller, volume)
        })?;
        jobs.extend(creations(&search));
        Ok(jobs)
    }
}

impl Volumes {
    fn search<'a>(&'a self, controllers: &'a [Controller]) -> Result<Search<'a>, String> {
        let run = |disks| Search::run(controllers, disks, self.deletes);
        let created = Vec::from_iter(self.disks.iter().filter(|disk| !disk.is_skipped));
        let mut found = run(self.disks.iter().collect());
        // A logical disk that this step does not create is no reason to fail.
        if found.is_err() && created.len() < self.disks.len() {
            found = run(created);
        }
        found.map_err(|failure| match failure {
            Failure::NoFit(disk, hardware) => format!(
                "no disks fit RAID level {} with size_gb {}, so no volume was changed. {hardware:.1500}",
                disk.raid_level, disk.size_gb
            ),
            Failure::TooManyCombinations => "no disks fit in the combinations that baton has tried, so no volume was changed. \
                Set number_of_physical_disks or physical_disks to leave fewer combinations"
                .to_owned(),
        })
    }
}

/// Returns the jobs that delete the selected volumes, or an error if one of them would be refused.
fn deletions(
    controllers: &[Controller],
    is_selected: impl Fn(&Controller, &Volume) -> bool,
) -> Result<Vec<Job>, String> {
    let mut jobs = Vec::new();
    for controller in controllers {
        // Delete in reverse order: some controllers can delete only the last volume on a group of
        // disks.
        let volumes = controller.volumes.iter().rev();
        for volume in volumes.filter(|volume| is_selected(controller, volume)) {
            if volume.is_permanent {
                return Err(format!(
                    "controller {} does not allow the deletion of volume {}, so no volume was changed",
                    controller.id, volume.id
                ));
            }
            jobs.push(Job::DeleteVolume {
                collection: controller.collection.clone(),
                path: volume.path.clone(),
            });
        }
    }
    Ok(jobs)
}

/// Returns the jobs that create the volumes. Those that take the remaining space come last.
fn creations(search: &Search<'_>) -> Vec<Job> {
    let mut placed = Vec::from_iter(search.placed.iter().filter(|one| !one.disk.is_skipped));
    placed.sort_by_key(|one| {
        let is_named = !one.disk.physical_disks.is_empty();
        (one.share.is_none(), !is_named, !one.disk.is_root_volume)
    });
    let jobs = placed.into_iter().map(|one| {
        let mut drives = Vec::from_iter(search.drives(one).map(|drive| drive.path.clone()));
        drives.sort();
        Job::CreateVolume(NewVolume {
            collection: one.controller.collection.clone(),
            name: one.disk.volume_name.clone(),
            raid_type: one.disk.raid_type().into(),
            bytes: search.bytes(one),
            drives,
            is_root: one.disk.is_root_volume,
        })
    });
    jobs.collect()
}

#[cfg(test)]
mod ironic;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;
