//! The disk of a plan: the one that the agent will write the image to, by the last inspection.

use super::finding::Finding;
use super::hints::without_ended_instance;
use baton_model::disks::keys::OnlyDisk;
use baton_model::disks::{Device, Disk, DiskInventory, MachineDisks, NoSystemDisk, RaidConfig};
use baton_model::disks::{ImageNeeds, LogicalDisk, Stop, Target, Work};
use baton_model::hardware::root_device::choice::{Choice, Hints, describe, impossible};
use baton_model::image_facts::CONFIG_DRIVE_BYTES;
use baton_model::node::record::NodeRecord;

/// The hints whose values a BMC reports as Linux does.
const KNOWN_TO_BMCS: [&str; 3] = ["serial", "size", "rotational"];

/// The disk for the image.
#[derive(Default)]
pub(super) struct RootDisk {
    /// The rule by which it is chosen, and its result, in words.
    pub(super) text: String,
    /// `None` if it is unknown.
    pub(super) device: Option<Device>,
    /// The size of a volume that the deployment creates, which cannot be out of date.
    new_bytes: Option<u64>,
    problem: Option<Finding>,
}

impl RootDisk {
    /// Returns the disk of a machine whose volumes stay.
    pub(super) fn of(node: &NodeRecord, inspected: &DiskInventory) -> Self {
        let node = &*without_ended_instance(node);
        let hints = node.root_device_hints();
        let raid = RaidConfig::of(&node.raid_config);
        let rule = match &hints {
            Some(hints) => describe(hints),
            None if raid.root_volume().is_some() => "its root volume, else the smallest".to_owned(),
            None => "the smallest".to_owned(),
        };
        let never = hints.as_ref().and_then(impossible);
        let disks = MachineDisks::of(node, inspected);
        let choice = if never.is_some() {
            Choice::NoDisk
        } else if !raid.volumes.is_empty() || inspected.devices().all(is_empty_bay) {
            // The inspection can be older than the volumes.
            Choice::Unknown
        } else if is_from_agent(inspected) {
            disks
                .disk_plan(Work::before_image(ImageNeeds::default()), inspected)
                .image
        } else {
            choice_by_bmc(node, hints.clone(), inspected)
        };
        let (result, device) = match choice {
            Choice::Disk(device) => (describe_disk(&device.disk), Some(device.clone())),
            Choice::NoDisk => ("none".to_owned(), None),
            Choice::Unknown => ("unknown".to_owned(), None),
        };
        let may_miss_root_volume = raid.has_software_root() && !node.hints_name("/dev/md");
        let doubt = match (choice, &hints) {
            (Choice::NoDisk, Some(_)) => Some(
                "no inspected disk matches the root device hints (a size is in GiB, and must be exact unless it has `>=` or `<=`); without such a disk or volume, the deployment fails",
            ),
            (Choice::NoDisk, None) => Some(
                "no inspected disk has 4 GiB and is outside skip_block_devices; without such a disk or volume, the deployment fails",
            ),
            (Choice::Unknown, Some(hints)) if has_broken_wwn(hints) => Some(
                "the WWN in the root device hints has neither 16 nor 32 digits; without such a disk, the deployment fails",
            ),
            (_, Some(_)) if may_miss_root_volume => Some(
                "the image may go to another disk than the root volume of its software RAID; `--raid` writes that volume",
            ),
            (Choice::Unknown, Some(hints)) if hints.contains_key("wwn_with_extension") => Some(
                "if the root disk is a LUN with several paths, the root device hint `wwn_with_extension` matches nothing, and the deployment fails; for such a LUN, use the hint `wwn` with all digits",
            ),
            _ => None,
        };
        Self {
            text: format!("{rule}: {result}"),
            device,
            new_bytes: None,
            problem: never.map(Finding::certain).or(doubt.map(Finding::doubt)),
        }
    }

    /// Returns the disk of a reinstallation that keeps the other disks. The conductor chooses by
    /// what the agent finds then, but the running system is down by that time.
    pub(super) fn of_system(node: &NodeRecord, inspected: &DiskInventory) -> Self {
        // A BMC has other names for the disks, and an inspection can be older than the volumes.
        let is_comparable = node.root_device_hints().is_none()
            || is_from_agent(inspected) && RaidConfig::of(&node.raid_config).volumes.is_empty();
        let work = Work {
            target: Target::Only(OnlyDisk::System),
            ..Work::default()
        };
        let disks = MachineDisks::of(node, inspected);
        let plan = disks.disk_plan(work, inspected);
        let mut root = Self::default();
        match (node.system_disk(), plan.image, plan.stop) {
            (Some(system), ..) => root.device = Some(Device::of_record(&system.disk)),
            (None, Choice::Disk(device), _) => root.device = Some(device.clone()),
            (None, _, Some(Stop::SystemDisk(cause)))
                if cause == NoSystemDisk::Unrecorded
                    || cause == NoSystemDisk::Several && is_comparable =>
            {
                root.problem = Some(Finding::certain(cause.to_string()));
            }
            (None, ..) => {
                root.problem = Some(Finding::doubt(
                    "no inspection shows the disk of its root device hints; without that disk, it stops its system and fails without writing",
                ));
            }
        }
        let result = match root.device.as_ref().map(|device| &device.disk) {
            None => "unknown".to_owned(),
            Some(disk) if disk.serial.is_empty() => describe_disk(disk),
            Some(disk) => format!("{}, serial {}", describe_disk(disk), disk.serial),
        };
        root.text = format!("that of the system: {result}");
        root
    }

    /// Returns the disk of a machine that gets the mirror of `--mirror` first.
    pub(super) fn of_mirror(node: &NodeRecord, inspected: &DiskInventory) -> Self {
        let node = &*without_ended_instance(node);
        let (text, problem) = super::mirror::preview(node, inspected, is_from_agent(inspected));
        Self {
            text,
            problem,
            ..Self::default()
        }
    }

    /// Returns the disk of a machine whose software RAID stays.
    pub(super) fn of_root_volume() -> Self {
        Self {
            text: "the root volume of its software RAID".to_owned(),
            ..Self::default()
        }
    }

    /// Returns the disk of a machine that gets the volumes of `target` first.
    pub(super) fn of_volumes(
        node: &NodeRecord,
        target: &RaidConfig,
        inspected: &DiskInventory,
    ) -> Self {
        let root = target.root_volume();
        let hints = without_ended_instance(node).root_device_hints();
        let hints = hints.filter(|_| root.is_none());
        let text = match (root, &hints) {
            (Some(root), _) => {
                let members = root
                    .is_software
                    .then(|| describe_members(root, &MachineDisks::of(node, inspected)));
                format!(
                    "the new RAID {} volume{}",
                    root.raid_level(),
                    members.unwrap_or_default()
                )
            }
            (None, Some(hints)) => format!("{}, after RAID: unknown", describe(hints)),
            (None, None) => "the smallest, after RAID: unknown".to_owned(),
        };
        Self {
            text,
            device: None,
            new_bytes: root.and_then(|root| root.fixed_bytes()),
            problem: hints.as_ref().and_then(impossible).map(Finding::certain),
        }
    }

    /// Returns why the agent could not write an image with this many bytes.
    pub(super) fn finding(&self, image_bytes: Option<u64>) -> Option<Finding> {
        self.problem.clone().or_else(|| {
            let needed = image_bytes?.saturating_add(CONFIG_DRIVE_BYTES);
            let inspected_bytes = self.device.as_ref().and_then(Device::size_bytes);
            let size = (self.new_bytes.or(inspected_bytes)).filter(|size| *size < needed)?;
            let finding = match self.new_bytes {
                Some(_) => Finding::certain("the image and its config drive do not fit the root volume"),
                None => Finding::doubt(
                    "the image and its config drive do not fit the inspected root disk; without a larger one, the deployment fails",
                ),
            };
            let needed_mib = needed.div_ceil(1 << 20);
            Some(finding.with(format!("they need {needed_mib} MiB, and it has {} MiB", size >> 20)))
        })
    }
}

/// Chooses among the drives that a BMC has listed, which lack most values of Linux.
fn choice_by_bmc<'a>(
    node: &NodeRecord,
    mut hints: Option<Hints>,
    inspected: &'a DiskInventory,
) -> Choice<&'a Device> {
    let mut is_complete = !node.skips_disks();
    if let Some(hints) = &mut hints {
        let count = hints.len();
        hints.retain(|key, _| {
            KNOWN_TO_BMCS.contains(&key.as_str()) && inspected.devices().any(|it| it.reports(key))
        });
        is_complete &= hints.len() == count;
    }
    match inspected.image_disk(hints.as_ref()) {
        Choice::Disk(_) if !is_complete => Choice::Unknown,
        choice => choice,
    }
}

/// Names the disks of a new software RAID.
fn describe_members(volume: &LogicalDisk, disks: &MachineDisks<'_>) -> String {
    if !volume.members.is_empty() {
        let members = Vec::from_iter(volume.members.iter().map(describe));
        return format!(" on {}", members.join(", "));
    }
    match disks.unnamed_members()[..] {
        [first, second] => format!(" on all disks, at the inspection {first} and {second}"),
        _ => " on all disks".to_owned(),
    }
}

fn has_broken_wwn(hints: &Hints) -> bool {
    let values = hints
        .iter()
        .filter(|(key, _)| *key == "wwn" || *key == "wwn_with_extension");
    let mut digits = values.filter_map(|(_, value)| value.as_str()?.trim().strip_prefix("0x"));
    digits.any(|digits| ![16, 32].contains(&digits.len()))
}

fn is_empty_bay(device: &Device) -> bool {
    device.size_bytes().is_none()
}

fn is_from_agent(inspected: &DiskInventory) -> bool {
    (inspected.devices()).all(|device| is_empty_bay(device) || device.path().starts_with("/dev/"))
}

fn describe_disk(disk: &Disk) -> String {
    let text = format!("{} GB {}", disk.size / 1_000_000_000, disk.model);
    text.trim_end().to_owned()
}
