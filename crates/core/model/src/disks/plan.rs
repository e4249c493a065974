//! Decides which disk gets the image, which disks the agent must leave alone, and whether the work
//! has to stop (ADR 77). Each step of the agent passes it with the inventory of its boot, and a
//! preview with that of the last inspection.

use super::count::{arrays, entries};
use super::lsblk::members;
use super::node::{hints, is_skipped, skip_hints};
use super::record::{Disk, Instances};
use super::remote::{is_kept, kept_hints};
use super::root_volume::{
    NoRootVolume, find_new_root_volume, find_root_volume, marked_root_volume,
};
use super::skipped::{added_hints, skipped_arrays};
use super::software_raid::{is_software, may_name, volumes};
use super::system::{NAME_A_DISK, NoSystemDisk, find_system_disk, lost_disk, rebuild_disk};
use crate::hardware::DeployInterface;
use crate::hardware::root_device::choice::{Choice, Hints, choose, has_other_link, matches};
use crate::machine::{DISK_BYTES_MIN, Flow};
use crate::node::record::NodeRecord;
use crate::node::steps::{IN_BAND, Progress, name};
use serde_json::{Value, json};
use std::fmt;

/// The argument of `deploy.write_image` that forbids any disk but that of the former system.
pub const SAME_DISK: &str = "baton_same_disk";

/// The argument of `deploy.write_image` that keeps the machine's software RAID, and sends the image
/// to its root volume.
pub const ROOT_VOLUME: &str = "baton_root_volume";

/// The steps that install a system.
const INSTALLING: [&str; 2] = ["deploy.write_image", "deploy.execute_bootc_install"];

/// The rule by which the disk for the image is chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Target {
    /// No image is written, or not before a RAID step has changed the disks.
    #[default]
    Nothing,
    /// The agent's choice in a later boot, when the present system is gone.
    NextBoot,
    /// The recorded disk of the system, else the root volume of a RAID, else the agent's choice.
    Usual,
    /// The root volume that this deployment has created, or else like `Usual`.
    AfterRaid,
    /// The disk of the system, and no other.
    SystemDisk,
    /// The root volume of an existing software RAID, and no other.
    RootVolume,
}

/// What is going to be written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// How its disk is chosen.
    pub target: Target,
    /// The room for the image and its config drive, if that is known.
    pub needed_bytes: Option<u64>,
    /// Whether disks are erased before the agent looks for the image's disk.
    pub erases_first: bool,
}

impl Work {
    /// Returns the work of the running flow, without the size of its image.
    #[must_use]
    pub fn of(node: &NodeRecord, flow: Flow) -> Self {
        if flow != Flow::Deploy {
            return Self::default();
        }
        let progress = Progress::of(node, flow);
        let (begun, later) = progress.split();
        let steps = Vec::from_iter(begun.iter().chain(later));
        Self::of_steps(node, &steps, progress.index().unwrap_or_default())
    }

    /// Like [`Self::of`], for a deployment whose `steps` have reached the one at `running`.
    #[must_use]
    pub fn of_steps(node: &NodeRecord, steps: &[&Value], running: usize) -> Self {
        let install = steps.iter().position(|step| installs(step));
        let preparing = &steps[..install.unwrap_or(steps.len())];
        let (done, to_do) = preparing.split_at(running.min(preparing.len()));
        let has_argument = |key: &str| steps.iter().any(|step| step["args"][key] == true);
        // The steps around an erasure bring the same arrays back.
        let is_raid = |step: &&Value| step["interface"] == "raid" && step[IN_BAND] != true;
        let has_raid = |steps: &[&Value]| steps.iter().any(is_raid);
        let target = match () {
            () if has_argument(SAME_DISK) => Target::SystemDisk,
            () if has_raid(to_do) => Target::Nothing,
            () if has_raid(done) => Target::AfterRaid,
            () if has_argument(ROOT_VOLUME) => Target::RootVolume,
            () => Target::Usual,
        };
        let is_usual_agent = node.interfaces.deploy != DeployInterface::CustomAgent;
        let erases = |step: &&Value| name(step).starts_with("deploy.erase_devices");
        Self {
            target,
            needed_bytes: None,
            erases_first: is_usual_agent && install.is_some() && to_do.iter().any(erases),
        }
    }

    /// Returns the work of a cleaning after which an image is written.
    #[must_use]
    pub const fn before_image(needed_bytes: Option<u64>) -> Self {
        Self {
            target: Target::NextBoot,
            needed_bytes,
            erases_first: true,
        }
    }
}

pub(super) fn installs(step: &Value) -> bool {
    INSTALLING.contains(&name(step).as_str())
}

/// Why the work must not write to any disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Only one disk may be written, and the agent has listed none.
    NoInventory,
    /// The disk of the system is not certain.
    SystemDisk(NoSystemDisk),
    /// The root volume is not certain among the arrays with these names.
    RootVolume(NoRootVolume, String),
    /// No disk fits the hints, or has the smallest size that the agent accepts.
    NoDisk,
    /// The agent would choose this remote disk, which another machine may use.
    Remote(Disk),
    /// The agent would choose this array, or this member of one, which is kept with a skipped disk.
    SkippedArray(Disk),
    /// This disk has fewer bytes than are needed.
    TooSmall(Disk, u64),
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoInventory => f.write_str(
                "the deploy agent has listed no disks, so baton cannot find that of the system",
            ),
            Self::SystemDisk(cause) => write!(f, "{cause}"),
            Self::RootVolume(cause, arrays) => write!(
                f,
                "{cause}; it has [{arrays}]. Name the root volume with `baton edit NAME --set \
                 'properties/root_device:={{\"name\": \"/dev/md127\"}}'`, or give up all data with \
                 `baton release NAME --erase`"
            ),
            Self::NoDisk => write!(
                f,
                "no disk outside skip_block_devices fits its root device hints, or has 4 GiB; \
                 {NAME_A_DISK}"
            ),
            Self::Remote(disk) => write!(
                f,
                "the image would go to {disk}, which another machine may use; {NAME_A_DISK}"
            ),
            Self::SkippedArray(disk) => write!(
                f,
                "the system may be on {disk}, whose software RAID has a skipped disk. To write that \
                 array, remove its disks from skip_block_devices; or {NAME_A_DISK}"
            ),
            Self::TooSmall(disk, needed) => write!(
                f,
                "the image needs {} MiB, and does not fit {disk}; use a smaller image, or \
                 {NAME_A_DISK}",
                needed.div_ceil(1 << 20)
            ),
        }
    }
}

/// What happens to the disks of one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskPlan<'a> {
    /// The entry of the inventory that gets the image.
    pub image: Choice<'a>,
    /// Whether the agent needs the name of that disk, because it could choose another one.
    pub names_image_disk: bool,
    /// What the agent gets beside the node's own `skip_block_devices`, so that it leaves
    /// [`NodeRecord::kept_disks`] alone.
    pub skipped: Vec<Hints>,
    /// Set if no step may write.
    pub stop: Option<Stop>,
}

impl<'a> DiskPlan<'a> {
    /// Decides by the agent's `inventory`, which is null if it could not be read. `inspected` is
    /// the inventory of the last inspection; only [`Target::SystemDisk`] needs it.
    #[must_use]
    pub fn new(node: &NodeRecord, work: Work, inventory: &'a Value, inspected: &Value) -> Self {
        let skipped = [kept_hints(node, inventory), added_hints(node, inventory)].concat();
        let (image, names_image_disk, stop) = match known_disk(node, work, inventory, inspected) {
            Ok(Some(disk)) => (Choice::Disk(disk), true, too_small(disk, work)),
            Ok(None) if work.target == Target::Nothing => (Choice::Unknown, false, None),
            Ok(None) => {
                // Without hints, the agent looks its node up again, and forgets what was skipped.
                let must_name = !skipped.is_empty() && hints(node).is_none();
                let (image, stop) = match choice_of_agent(node, work, inventory) {
                    (Choice::Unknown, None) if must_name => certain_choice(node, work, inventory),
                    chosen => chosen,
                };
                let misses_disk = match (image, hints(node)) {
                    (Choice::Disk(disk), Some(hints)) => has_other_link(disk, &hints),
                    _ => false,
                };
                (image, misses_disk || !skipped.is_empty(), stop)
            }
            Err(stop) => (Choice::NoDisk, false, Some(stop)),
        };
        Self {
            image,
            names_image_disk,
            skipped,
            stop,
        }
    }
}

/// Returns the disk for the image if baton knows it better than the agent.
fn known_disk<'a>(
    node: &NodeRecord,
    work: Work,
    inventory: &'a Value,
    inspected: &Value,
) -> Result<Option<&'a Value>, Stop> {
    let root_volume = || marked_root_volume(node, inventory);
    match work.target {
        Target::Nothing => Ok(None),
        Target::NextBoot => Ok(root_volume()),
        Target::Usual => {
            let disk = rebuild_disk(node, inventory).or_else(root_volume);
            // The agent would take a disk with data.
            match lost_disk(node, inventory).filter(|_| disk.is_none()) {
                Some(lost) => Err(Stop::SystemDisk(NoSystemDisk::Gone(lost.disk.clone()))),
                None => Ok(disk),
            }
        }
        Target::AfterRaid => Ok(disk_after_raid(node, inventory).or_else(root_volume)),
        Target::SystemDisk => match find_system_disk(node, inventory, inspected) {
            Err(cause) if cause != NoSystemDisk::Unrecorded && !inventory["disks"].is_array() => {
                Err(Stop::NoInventory)
            }
            found => found.map(Some).map_err(Stop::SystemDisk),
        },
        Target::RootVolume if !inventory["disks"].is_array() => Err(Stop::NoInventory),
        Target::RootVolume => find_root_volume(node, inventory)
            .map(Some)
            .map_err(|cause| {
                let names = arrays(inventory).filter_map(|array| array["name"].as_str());
                Stop::RootVolume(cause, Vec::from_iter(names).join(", "))
            }),
    }
}

/// Agents before version 11.3 ignore `is_root_volume`, and take the smallest device.
fn disk_after_raid<'a>(node: &NodeRecord, inventory: &'a Value) -> Option<&'a Value> {
    let mut software = volumes(&node.raid_config);
    software.retain(is_software);
    if software.iter().any(|one| one["is_root_volume"] == true) {
        return find_new_root_volume(node, inventory);
    }
    let may_be_member = |disk: &Value| {
        software.iter().any(|volume| {
            let named = volume["physical_disks"].as_array();
            named.is_none_or(|named| named.iter().any(|member| may_name(member, disk)))
        })
    };
    rebuild_disk(node, inventory).filter(|disk| !may_be_member(disk))
}

/// Returns the disk that the agent takes by the hints, if it leaves the kept disks out.
fn choice_of_agent<'a>(
    node: &NodeRecord,
    work: Work,
    inventory: &'a Value,
) -> (Choice<'a>, Option<Stop>) {
    let Some(disks) = inventory["disks"].as_array() else {
        return (Choice::Unknown, None);
    };
    let hints = hints(node);
    let added = added_hints(node, inventory);
    // An older agent reads the node again before it writes, and so forgets baton's own entries.
    let may_take_skipped = !added.is_empty();
    let skipped = [skip_hints(node), added].concat();
    let mut skipped = Vec::from_iter(skipped.into_iter().map(Value::Object));
    let remote = match choose(disks, hints.as_ref(), &skipped.clone().into()) {
        Choice::Disk(disk) if is_kept(node, disk) => Some(Stop::Remote(Disk::of(disk))),
        _ => None,
    };
    let kept = disks.iter().filter(|disk| is_kept(node, disk));
    skipped.extend(kept.map(|disk| json!({"name": disk["name"]})));
    let mut choice = choose(disks, hints.as_ref(), &skipped.clone().into());
    let kept_arrays = skipped_arrays(node, inventory);
    // An image on its other member would damage an array that is kept with a skipped disk.
    let needed = kept_arrays.iter().filter(|_| hints.is_none());
    let needed = Vec::from_iter(
        needed
            .filter_map(|array| members(inventory, array))
            .flatten(),
    );
    let own_skipped = skip_hints(node).into_iter().map(Value::Object).collect();
    let avoided = match choose(disks, hints.as_ref(), &own_skipped) {
        Choice::Disk(disk) if kept_arrays.contains(&disk) || needed.contains(&disk) => {
            Some(Stop::SkippedArray(Disk::of(disk)))
        }
        _ => None,
    };
    // While a system is present, any other disk can have its data.
    if !needed.is_empty() && node.instances() != Instances::Present {
        skipped.extend(needed.iter().map(|disk| json!({"name": disk["name"]})));
        if let Choice::Disk(other) = choose(disks, None, &skipped.into())
            && too_small(other, work).is_none()
        {
            choice = Choice::Disk(other);
        }
    }
    let is_rebuild_without_record = work.target == Target::Usual && node.has_unrecorded_system();
    let stop = match (choice, &hints) {
        (Choice::NoDisk, _) if remote.is_some() => remote,
        // The system can be on the kept disk, and the other one can have its data.
        _ if is_rebuild_without_record && (remote.is_some() || avoided.is_some()) => {
            remote.or(avoided)
        }
        (Choice::Unknown, _) => None,
        (_, Some(hints)) if work.target == Target::NextBoot => {
            mismatch_at_any_boot(node, work, inventory, hints)
        }
        (Choice::Disk(disk), _) => too_small(disk, work),
        // The agent fails by itself, unless a site's hardware manager has other rules.
        (Choice::NoDisk, _) => (work.erases_first || may_take_skipped).then_some(Stop::NoDisk),
    };
    (choice, stop)
}

/// Returns the smallest disk that is certainly not skipped, if baton cannot evaluate an entry of
/// `skip_block_devices` for each disk.
fn certain_choice<'a>(
    node: &NodeRecord,
    work: Work,
    inventory: &'a Value,
) -> (Choice<'a>, Option<Stop>) {
    let skipped = [skip_hints(node), added_hints(node, inventory)].concat();
    let size = |disk: &&Value| disk["size"].as_u64();
    let large = || entries(inventory).filter(|disk| size(disk) >= Some(DISK_BYTES_MIN));
    let is_free = |disk: &&Value| !is_kept(node, disk) && is_skipped(&skipped, disk) == Some(false);
    if let Some(disk) = large().filter(is_free).min_by_key(size) {
        return (Choice::Disk(disk), too_small(disk, work));
    }
    let kept = large().find(|disk| is_kept(node, disk));
    (
        Choice::Unknown,
        kept.map(|disk| Stop::Remote(Disk::of(disk))),
    )
}

/// The disks can change their names and their order until the image is written.
fn mismatch_at_any_boot(
    node: &NodeRecord,
    work: Work,
    inventory: &Value,
    hints: &Hints,
) -> Option<Stop> {
    let (mut lasting, mut skipped) = (hints.clone(), skip_hints(node));
    lasting.remove("hctl");
    skipped.retain(|hints| !hints.contains_key("name") && !hints.contains_key("hctl"));
    if let Some(name) = lasting.remove("name") {
        let may_be_array =
            name.to_string().contains("/dev/md") && arrays(inventory).next().is_some();
        let name = Hints::from_iter([("name".to_owned(), name)]);
        if !may_be_array && entries(inventory).all(|disk| matches(disk, &name) == Some(false)) {
            return Some(Stop::NoDisk);
        }
    }
    let possible = entries(inventory).filter(|disk| {
        matches(disk, &lasting) != Some(false)
            && is_skipped(&skipped, disk) != Some(true)
            && !is_kept(node, disk)
    });
    let largest = possible.max_by_key(|disk| disk["size"].as_u64());
    largest.map_or(Some(Stop::NoDisk), |disk| too_small(disk, work))
}

fn too_small(disk: &Value, work: Work) -> Option<Stop> {
    let (size, needed) = (disk["size"].as_u64()?, work.needed_bytes?);
    (size < needed).then(|| Stop::TooSmall(Disk::of(disk), needed))
}

#[cfg(test)]
mod tests;
