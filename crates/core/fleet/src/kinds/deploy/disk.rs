//! The disk of a plan: the one that the agent will write the image to, by the last inspection.

use super::finding::Finding;
use super::hints::{hints_name_array, hints_of, hints_of_instance, without_ended_instance};
use super::raid::has_software_root;
use baton_model::disks::{DiskPlan, NoSystemDisk, Stop, SystemDisk, Target, Work, volumes};
use baton_model::hardware::root_device::choice::{Choice, Hints, choose, impossible};
use baton_model::image_facts::CONFIG_DRIVE_BYTES;
use baton_model::node::record::NodeRecord;
use baton_model::text::one_line;
use serde_json::{Value, json};

/// Maximum length of a text that a machine or a user has supplied; it has to fit into a table.
const TEXT_CHARS_MAX: usize = 80;

/// The hints whose values a BMC reports as Linux does.
const KNOWN_TO_BMCS: [&str; 3] = ["serial", "size", "rotational"];

/// The disk for the image.
pub(super) struct RootDisk {
    /// The rule by which it is chosen, and its result, in words.
    pub(super) text: String,
    /// Its entry in the inventory; null if it is unknown.
    pub(super) entry: Value,
    /// Whether the deployment creates the disk, so that `entry` cannot be out of date.
    is_new: bool,
    problem: Option<Finding>,
}

impl RootDisk {
    /// Returns the disk of a machine whose volumes stay.
    pub(super) fn of(node: &NodeRecord, inventory: &Value) -> Self {
        let properties = node.properties.to_map();
        let mut hints = hints_of(node);
        let is_root = |volume: &Value| volume["is_root_volume"] == true;
        let rule = match &hints {
            Some(hints) => describe_hints(hints),
            None if volumes(&node.raid_config).iter().any(is_root) => {
                "its root volume, else the smallest".to_owned()
            }
            None => "the smallest".to_owned(),
        };
        let never = hints.as_ref().and_then(impossible);
        let disks = inventory["disks"].as_array().into_iter().flatten();
        // An empty bay has no size.
        let disks = Vec::from_iter(disks.filter(|disk| disk["size"].is_u64()));
        let is_from_agent = disks.iter().all(|disk| has_kernel_name(disk));
        let mut is_complete = true;
        if !is_from_agent {
            is_complete = properties
                .get("skip_block_devices")
                .is_none_or(Value::is_null);
            hints.iter_mut().for_each(|hints| {
                let count = hints.len();
                hints.retain(|key, _| {
                    KNOWN_TO_BMCS.contains(&key.as_str())
                        && disks.iter().any(|disk| !disk[key].is_null())
                });
                is_complete &= hints.len() == count;
            });
        }
        let of_bmc;
        let choice = match is_from_agent {
            true => {
                let (node, work) = (without_ended_instance(node), Work::before_image(None));
                DiskPlan::new(&node, work, inventory, inventory).image
            }
            false => {
                of_bmc = Vec::from_iter(disks.iter().copied().cloned());
                choose(&of_bmc, hints.as_ref(), &Value::Null)
            }
        };
        let choice = match choice {
            _ if never.is_some() => Choice::NoDisk,
            // The inspection can be older than the volumes.
            _ if disks.is_empty() || has_volumes(node) => Choice::Unknown,
            Choice::Disk(_) if !is_complete => Choice::Unknown,
            choice => choice,
        };
        let (result, entry) = match choice {
            Choice::Disk(disk) => (describe_disk(disk), disk.clone()),
            Choice::NoDisk => ("none".to_owned(), Value::Null),
            Choice::Unknown => ("unknown".to_owned(), Value::Null),
        };
        let problem = match (never, choice) {
            (Some(cause), _) => Some(Finding::certain(cause)),
            (_, Choice::NoDisk) if hints.is_some() => Some(Finding::doubt(
                "no inspected disk matches the root device hints (a size is in GiB, and must be exact unless it has `>=` or `<=`); without such a disk or volume, the deployment fails",
            )),
            (_, Choice::NoDisk) => Some(Finding::doubt(
                "no inspected disk has 4 GiB and is outside skip_block_devices; without such a disk or volume, the deployment fails",
            )),
            (_, Choice::Unknown) if hints_of(node).is_some_and(|all| has_broken_wwn(&all)) => {
                Some(Finding::doubt(
                    "the WWN in the root device hints has neither 16 nor 32 digits; without such a disk, the deployment fails",
                ))
            }
            _ if may_miss_root_volume(node) => Some(Finding::doubt(
                "the image may go to another disk than the root volume of its software RAID; `--raid` writes that volume",
            )),
            (_, Choice::Unknown)
                if hints_of(node).is_some_and(|all| all.contains_key("wwn_with_extension")) =>
            {
                Some(Finding::doubt(
                    "if the root disk is a LUN with several paths, the root device hint `wwn_with_extension` matches nothing, and the deployment fails; for such a LUN, use the hint `wwn` with all digits",
                ))
            }
            _ => None,
        };
        let text = format!("{rule}: {result}");
        Self {
            text,
            entry,
            is_new: false,
            problem,
        }
    }

    /// Returns the disk of a reinstallation that keeps the other disks. The conductor chooses by
    /// what the agent finds then, but the running system is down by that time.
    pub(super) fn of_system(node: &NodeRecord, inventory: &Value) -> Self {
        let disks = inventory["disks"].as_array().into_iter().flatten();
        let disks = Vec::from_iter(disks.filter(|disk| disk["size"].is_u64()));
        let is_from_agent = disks.iter().all(|disk| has_kernel_name(disk));
        // A BMC has other names for the disks, and an inspection can be older than the volumes.
        let is_comparable =
            is_from_agent && !has_volumes(node) || hints_of_instance(node).is_none();
        let work = Work {
            target: Target::SystemDisk,
            ..Work::default()
        };
        let plan = DiskPlan::new(node, work, inventory, inventory);
        let (entry, problem) = match (node.system_disk(), plan.image, plan.stop) {
            (Some(SystemDisk { disk, .. }), ..) => (
                json!({"size": disk.size, "model": disk.model, "serial": disk.serial}),
                None,
            ),
            (None, Choice::Disk(entry), _) => (entry.clone(), None),
            (None, _, Some(Stop::SystemDisk(cause)))
                if cause == NoSystemDisk::Unrecorded
                    || cause == NoSystemDisk::Several && is_comparable =>
            {
                (Value::Null, Some(Finding::certain(cause.to_string())))
            }
            (None, ..) => (
                Value::Null,
                Some(Finding::doubt(
                    "no inspection shows the disk of its root device hints; without that disk, it stops its system and fails without writing",
                )),
            ),
        };
        let result = match entry["serial"].as_str().filter(|serial| !serial.is_empty()) {
            _ if entry.is_null() => "unknown".to_owned(),
            Some(_) => format!(
                "{}, serial {}",
                describe_disk(&entry),
                text(&entry["serial"])
            ),
            None => describe_disk(&entry),
        };
        Self {
            text: format!("that of the system: {result}"),
            entry,
            is_new: false,
            problem,
        }
    }

    /// Returns the disk of a machine whose software RAID stays.
    pub(super) fn of_root_volume() -> Self {
        Self {
            text: "the root volume of its software RAID".to_owned(),
            entry: Value::Null,
            is_new: false,
            problem: None,
        }
    }

    /// Returns the disk of a machine that gets these `volumes` first.
    pub(super) fn of_volumes(node: &NodeRecord, volumes: &[Value]) -> Self {
        let root = volumes.iter().find(|one| one["is_root_volume"] == true);
        let hints = hints_of(node).filter(|_| root.is_none());
        let never = hints.as_ref().and_then(impossible);
        let bytes = root.and_then(|root| root["size_gb"].as_u64()?.checked_mul(1 << 30));
        let text = match (root, hints) {
            (Some(root), _) => format!("the new RAID {} volume", text(&root["raid_level"])),
            (None, Some(hints)) => format!("{}, after RAID: unknown", describe_hints(&hints)),
            (None, None) => "the smallest, after RAID: unknown".to_owned(),
        };
        Self {
            text,
            entry: json!({"size": bytes}),
            is_new: true,
            problem: never.map(Finding::certain),
        }
    }

    /// Returns why the agent could not write an image with this many bytes.
    pub(super) fn finding(&self, image_bytes: Option<u64>) -> Option<Finding> {
        self.problem.clone().or_else(|| {
            let needed = image_bytes?.saturating_add(CONFIG_DRIVE_BYTES);
            let size = self.entry["size"].as_u64().filter(|size| *size < needed)?;
            let finding = match self.is_new {
                true => Finding::certain("the image and its config drive do not fit the root volume"),
                false => Finding::doubt(
                    "the image and its config drive do not fit the inspected root disk; without a larger one, the deployment fails",
                ),
            };
            let sizes = format!(
                "{} MiB, and it has {} MiB",
                needed.div_ceil(1 << 20),
                size >> 20
            );
            Some(finding.with(format!("they need {sizes}")))
        })
    }
}

/// Whether the root device hints can lead the image past an existing software RAID.
fn may_miss_root_volume(node: &NodeRecord) -> bool {
    has_software_root(&volumes(&node.raid_config))
        && hints_of(node).is_some()
        && !hints_name_array(node)
}

fn has_broken_wwn(hints: &Hints) -> bool {
    let values = hints
        .iter()
        .filter(|(key, _)| *key == "wwn" || *key == "wwn_with_extension");
    let mut digits = values.filter_map(|(_, value)| value.as_str()?.trim().strip_prefix("0x"));
    digits.any(|digits| ![16, 32].contains(&digits.len()))
}

fn has_kernel_name(disk: &Value) -> bool {
    (disk["name"].as_str()).is_some_and(|name| name.starts_with("/dev/"))
}

fn has_volumes(node: &NodeRecord) -> bool {
    !volumes(&node.raid_config).is_empty()
}

fn text(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), Into::into);
    one_line(&text, TEXT_CHARS_MAX)
}

fn describe_hints(hints: &Hints) -> String {
    let pairs = hints
        .iter()
        .map(|(key, value)| format!("{key}={}", text(value)));
    one_line(&pairs.collect::<Vec<_>>().join(" "), TEXT_CHARS_MAX)
}

fn describe_disk(disk: &Value) -> String {
    let gb = disk["size"].as_u64().unwrap_or_default() / 1_000_000_000;
    let model = disk["model"].as_str().unwrap_or_default();
    one_line(format!("{gb} GB {model}").trim_end(), TEXT_CHARS_MAX)
}
