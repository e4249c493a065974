//! Decides which volumes a RAID step deletes, and on which disks it creates new ones. The JSON keys
//! of a logical disk are those of Ironic's `raid_config_schema.json`.
//!
//! The whole layout is calculated before the first job is sent to the BMC, so nothing is deleted
//! for a layout that does not fit.

use baton_model::machine::{Controller, Drive, Job, NewVolume, Volume};
use baton_model::node::record::NodeRecord;
use serde::Deserialize;
use serde_json::Value;

/// The maximum number of logical disks in one step, which is what common controllers support.
const VOLUMES_MAX: usize = 64;

/// For each RAID level: its name in Ironic, its name in Redfish, and the minimum number of disks.
pub(super) const LEVELS: [(&str, &str, usize); 8] = [
    ("JBOD", Volume::JBOD, 1),
    ("0", "RAID0", 1),
    ("1", "RAID1", 2),
    ("5", "RAID5", 3),
    ("6", "RAID6", 4),
    ("1+0", "RAID10", 4),
    ("5+0", "RAID50", 6),
    ("6+0", "RAID60", 8),
];

/// A logical disk as users describe it.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct LogicalDisk {
    raid_level: String,
    size_gb: Value,
    volume_name: Option<Box<str>>,
    is_root_volume: bool,
    share_physical_disks: bool,
    disk_type: Option<String>,
    interface_type: Option<String>,
    number_of_physical_disks: Option<usize>,
    controller: Option<Box<str>>,
    physical_disks: Vec<Box<str>>,
}

/// The RAID layout that a step requests.
pub(crate) struct Layout {
    deletes: bool,
    disks: Vec<LogicalDisk>,
}

/// A set of physical disks that holds one or more new volumes.
struct Group<'a> {
    controller: &'a Controller,
    drives: Vec<&'a Drive>,
    first: &'a LogicalDisk,
    free_bytes: u64,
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
    let mut disks = Vec::new();
    if step["step"] == "delete_configuration" {
        return Ok(Layout {
            deletes: true,
            disks,
        });
    }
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
        let disk = disk.and_then(LogicalDisk::checked);
        disks.push(
            disk.map_err(|reason| format!("cannot create logical disk {number}: {reason:.300}."))?,
        );
    }
    disks.retain(|disk| if disk.is_root_volume { root } else { others });
    if !(1..=VOLUMES_MAX).contains(&disks.len()) {
        let source = if uses_target {
            "target_raid_config"
        } else {
            "args.raid_config"
        };
        return Err(format!(
            "needs 1 to {VOLUMES_MAX} logical disks in {source} that create_root_volume and create_nonroot_volumes allow."
        ));
    }
    if disks.iter().filter(|disk| disk.is_root_volume).count() > 1 {
        return Err("can create only one root volume.".to_owned());
    }
    // Place volumes with named physical disks first, so that no other volume takes those disks.
    // Place volumes of size `MAX` last, because they take the remaining space.
    disks.sort_by_key(|disk| {
        (
            disk.physical_disks.is_empty(),
            disk.bytes().is_none(),
            !disk.is_root_volume,
        )
    });
    let deletes = flag("delete_existing", false)?;
    Ok(Layout { deletes, disks })
}

impl LogicalDisk {
    fn checked(self) -> Result<Self, String> {
        let (level, named) = (&self.raid_level, self.physical_disks.len());
        if self.level().is_none() {
            Err(format!(
                "raid_level is one of {}",
                LEVELS.map(|level| level.0).join(", ")
            ))
        } else if self.size_gb != "MAX" && self.bytes().is_none_or(|bytes| bytes == 0) {
            Err("size_gb is a number above 0, or MAX".to_owned())
        } else if named > 0 && self.controller.is_none() {
            Err("physical_disks needs controller".to_owned())
        } else if self
            .number_of_physical_disks
            .is_some_and(|count| named > 0 && count != named)
        {
            Err("number_of_physical_disks differs from physical_disks".to_owned())
        } else if let Some(count) = self
            .count()
            .filter(|count| self.data_disks(*count).is_none())
        {
            Err(format!("RAID level {level} cannot have {count} disks"))
        } else {
            Ok(self)
        }
    }

    fn level(&self) -> Option<(&'static str, usize)> {
        let (_, raid_type, least) = LEVELS.iter().find(|level| level.0 == self.raid_level)?;
        Some((raid_type, *least))
    }

    fn raid_type(&self) -> &'static str {
        self.level().unwrap_or_default().0
    }

    fn bytes(&self) -> Option<u64> {
        self.size_gb.as_u64()?.checked_mul(1 << 30)
    }

    fn count(&self) -> Option<usize> {
        Some(self.physical_disks.len())
            .filter(|named| *named > 0)
            .or(self.number_of_physical_disks)
    }

    /// Returns how many of `count` disks hold data; `None` if the RAID level does not allow that
    /// count. RAID 5+0 and 6+0 are assumed to stripe over two groups of disks, each with its own
    /// parity disks.
    fn data_disks(&self, count: usize) -> Option<u64> {
        let (least, is_even) = (self.level()?.1, count.is_multiple_of(2));
        let data = match self.raid_level.as_str() {
            _ if count < least => return None,
            "JBOD" | "1" if count == least => 1,
            "0" => count,
            "5" => count - 1,
            "6" => count - 2,
            "1+0" if is_even => count / 2,
            "5+0" if is_even => count - 2,
            "6+0" if is_even => count - 4,
            _ => return None,
        };
        Some(data as u64)
    }

    fn accepts(&self, drive: &Drive) -> bool {
        let is = |wanted: &Option<String>, has| {
            wanted
                .as_ref()
                .is_none_or(|wanted| wanted.eq_ignore_ascii_case(has))
        };
        is(&self.disk_type, &drive.media)
            && is(&self.interface_type, &drive.protocol)
            && (self.physical_disks.is_empty() || self.physical_disks.contains(&drive.id))
    }

    fn fits(&self, group: &Group<'_>) -> bool {
        self.controller
            .as_ref()
            .is_none_or(|id| *id == group.controller.id)
            && group
                .controller
                .types
                .iter()
                .any(|one| &**one == self.raid_type())
            && self.raid_level == group.first.raid_level
            && self.count().is_none_or(|count| count == group.drives.len())
            && group.drives.iter().all(|drive| self.accepts(drive))
            && group.free_bytes >= self.bytes().unwrap_or(1)
    }
}

impl Layout {
    /// Returns the jobs that create this layout.
    pub(crate) fn jobs(&self, controllers: &[Controller]) -> Result<Vec<Job>, String> {
        let mut jobs = Vec::new();
        for controller in controllers.iter().filter(|_| self.deletes) {
            // Delete in reverse order: some controllers can delete only the last volume on a group
            // of disks.
            let volumes = controller
                .volumes
                .iter()
                .rev()
                .filter(|volume| !volume.is_jbod());
            jobs.extend(volumes.map(|volume| Job::DeleteVolume {
                collection: controller.collection.clone(),
                path: volume.path.clone(),
            }));
        }
        let mut groups: Vec<Group<'_>> = Vec::new();
        for disk in &self.disks {
            let shares = |group: &Group<'_>| {
                disk.share_physical_disks && group.first.share_physical_disks && disk.fits(group)
            };
            let mut group = match groups.iter().position(shares) {
                Some(at) => groups.remove(at),
                None => controllers
                    .iter()
                    .find_map(|controller| self.choose(disk, controller, &groups))
                    .ok_or_else(|| self.no_fit_message(disk, controllers, &groups))?,
            };
            let bytes = disk.bytes().filter(|_| disk.raid_type() != Volume::JBOD);
            group.free_bytes -= bytes.unwrap_or(group.free_bytes);
            let mut drives: Vec<_> = group
                .drives
                .iter()
                .map(|drive| drive.path.clone())
                .collect();
            drives.sort();
            jobs.push(Job::CreateVolume(NewVolume {
                collection: group.controller.collection.clone(),
                name: disk.volume_name.clone(),
                raid_type: disk.raid_type().into(),
                bytes,
                drives,
                is_root: disk.is_root_volume,
            }));
            groups.push(group);
        }
        Ok(jobs)
    }

    /// Returns the reason why `drive` cannot be used for the logical disk; `None` if it is free.
    fn obstacle<'a>(
        &self,
        disk: &LogicalDisk,
        controller: &Controller,
        drive: &'a Drive,
        groups: &[Group<'_>],
    ) -> Option<&'a str> {
        if groups.iter().any(|group| group.drives.contains(&drive)) {
            return Some("is needed for another logical disk");
        }
        let may_convert =
            disk.physical_disks.contains(&drive.id) && disk.raid_type() != Volume::JBOD;
        // If a volume lists none of the controller's disks, assume that the volume could be on any
        // disk.
        let is_known = |path| controller.drives.iter().any(|one| &one.path == path);
        let volumes = controller.volumes.iter();
        let mut volumes = volumes.filter(|volume| {
            !volume.drives.iter().any(is_known) || volume.drives.contains(&drive.path)
        });
        let used = volumes.find_map(|volume| {
            if volume.is_jbod() {
                (!may_convert).then_some("is a JBOD disk")
            } else {
                (!self.deletes).then_some("is in a volume")
            }
        });
        drive.unfit.as_deref().or(used)
    }

    /// Chooses free disks of one kind for the logical disk: as few and as small as will suffice.
    fn choose<'a>(
        &self,
        disk: &'a LogicalDisk,
        controller: &'a Controller,
        groups: &[Group<'_>],
    ) -> Option<Group<'a>> {
        let is_free = |drive: &&Drive| {
            disk.accepts(drive) && self.obstacle(disk, controller, drive, groups).is_none()
        };
        let mut free: Vec<&Drive> = controller.drives.iter().filter(is_free).collect();
        let kind = |drive: &'a Drive| (&drive.media, &drive.protocol);
        free.sort_by_key(|drive| (kind(drive), drive.bytes));
        (1..=free.len()).find_map(|count| {
            let data = disk.data_disks(count)?;
            free.chunk_by(|one, other| kind(one) == kind(other))
                .flat_map(|alike| alike.windows(count))
                .map(|drives| Group {
                    controller,
                    drives: drives.to_vec(),
                    first: disk,
                    free_bytes: drives[0].bytes.saturating_mul(data),
                })
                .filter(|group| disk.fits(group))
                .min_by_key(|group| {
                    group
                        .drives
                        .iter()
                        .map(|drive| drive.bytes >> 20)
                        .sum::<u64>()
                })
        })
    }

    fn no_fit_message(
        &self,
        disk: &LogicalDisk,
        controllers: &[Controller],
        groups: &[Group<'_>],
    ) -> String {
        let describe = |controller: &Controller| {
            let drives = controller.drives.iter().map(|drive| {
                let state = self
                    .obstacle(disk, controller, drive, groups)
                    .unwrap_or("is free");
                format!(
                    "{} ({} GiB {} {}) {state}",
                    drive.id,
                    drive.bytes >> 30,
                    drive.protocol,
                    drive.media
                )
            });
            let drives = drives.collect::<Vec<_>>().join(", ");
            format!(
                "Controller {} ({}): {drives}",
                controller.id,
                controller.types.join(", ")
            )
        };
        let found = controllers
            .iter()
            .map(describe)
            .collect::<Vec<_>>()
            .join(". ");
        format!(
            "no disks fit RAID level {} with size_gb {}, so no volume was changed. {found:.1500}",
            disk.raid_level, disk.size_gb
        )
    }
}

#[cfg(test)]
mod properties;
