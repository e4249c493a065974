//! The private keys with which baton notes, in Ironic's JSON, what is to happen to the disks. They
//! are stored, and no other module reads or writes them.

use super::raid_config::RaidConfig;
use crate::image_facts::ImageFacts;
use crate::json::member;
use crate::nic::cards::CardMatch;
use crate::node::record::NodeRecord;
use serde_json::{Map, Value, json};

const NEXT_IMAGE: &str = "baton_next_image";
const NEXT_SECTOR_BYTES: &str = "baton_next_sector_bytes";
const MIRROR_DISKS_MAX: &str = "baton_mirror_disks_max";
const NEXT_CARDS: &str = "baton_next_cards";
const MIRROR: &str = "baton_mirror";
const IN_RAMDISK: &str = "baton_in_ramdisk";
const IN_BAND: &str = "baton_in_band";
const RAID_TARGET: &str = "baton_raid_target";
const REPEATED: &str = "baton_repeated";

/// What an image needs of its disk, as far as that is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImageNeeds {
    /// The room for the image and its config drive.
    pub bytes: Option<u64>,
    /// The size of the logical sectors for which its partition table was made.
    pub sector_bytes: Option<u64>,
}

impl From<&ImageFacts> for ImageNeeds {
    fn from(facts: &ImageFacts) -> Self {
        Self {
            bytes: facts.bytes_with_drive(),
            sector_bytes: facts.sector_size.map(u64::from),
        }
    }
}

/// The image that follows an undeployment or a cleaning. It comes with the arguments of the
/// request, and stays in `driver_internal_info`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NextImage {
    /// Set if the cleaning first checks that a disk can take the image.
    pub needs: Option<ImageNeeds>,
    /// Set if it first checks [`mirror_disks_max`].
    pub mirror_disks_max: Option<u64>,
    /// Whether it first checks that the machine has the disks for `--mirror`.
    pub has_mirror: bool,
    /// The network cards that it first looks for.
    pub cards: Vec<CardMatch>,
}

impl NextImage {
    /// Removes it from the arguments or from `driver_internal_info`.
    pub fn take_from(fields: &mut Map<String, Value>) -> Option<Self> {
        let sector_bytes = fields.remove(NEXT_SECTOR_BYTES).and_then(|it| it.as_u64());
        let mirror_disks_max = fields.remove(MIRROR_DISKS_MAX).and_then(|it| it.as_u64());
        let has_mirror = fields.remove(MIRROR).is_some();
        let cards = fields
            .remove(NEXT_CARDS)
            .and_then(|it| serde_json::from_value(it).ok());
        let bytes = fields.remove(NEXT_IMAGE)?;
        let needs = (bytes != false).then(|| ImageNeeds {
            bytes: bytes.as_u64(),
            sector_bytes,
        });
        Some(Self {
            needs,
            mirror_disks_max,
            has_mirror,
            cards: cards.unwrap_or_default(),
        })
    }

    /// Returns the error of a cleaning that has stopped, because the image could not follow.
    #[must_use]
    pub fn stop_message(node: &NodeRecord, cause: &str) -> String {
        let way_back = if node.has_had_instance() {
            ". Or take the former system back with `baton adopt NAME` and `baton power reboot NAME`"
        } else {
            ""
        };
        format!("nothing was erased, because {cause}. Then deploy again{way_back}")
    }

    /// Adds it to these.
    pub fn add_to(&self, fields: &mut Map<String, Value>) {
        let bytes = self.needs.map_or(json!(false), |needs| json!(needs.bytes));
        fields.insert(NEXT_IMAGE.to_owned(), bytes);
        let sector_bytes = self.needs.and_then(|needs| needs.sector_bytes);
        for (key, value) in [
            (NEXT_SECTOR_BYTES, sector_bytes.map(Value::from)),
            (MIRROR_DISKS_MAX, self.mirror_disks_max.map(Value::from)),
            (MIRROR, self.has_mirror.then_some(true.into())),
            (
                NEXT_CARDS,
                (!self.cards.is_empty()).then(|| json!(self.cards)),
            ),
        ] {
            fields.extend(value.map(|value| (key.to_owned(), value)));
        }
    }
}

/// An argument of `deploy.write_image` that allows only one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnlyDisk {
    /// The disk of the former system.
    System,
    /// The root volume of the machine's software RAID, which is kept.
    RootVolume,
}

impl OnlyDisk {
    const fn key(self) -> &'static str {
        match self {
            Self::System => "baton_same_disk",
            Self::RootVolume => "baton_root_volume",
        }
    }

    /// Whether one of a deployment's steps has this argument.
    #[must_use]
    pub fn is_in_steps(self, steps: &[Value]) -> bool {
        steps.iter().any(|step| step["args"][self.key()] == true)
    }
}

/// Returns the step `deploy.write_image` with its usual priority, and with these arguments.
#[must_use]
pub fn write_image_step(only: Option<OnlyDisk>, mirror_disks_max: Option<u64>) -> Value {
    let only = only.map(|disk| (disk.key(), json!(true)));
    let limit = mirror_disks_max.map(|count| (MIRROR_DISKS_MAX, json!(count)));
    let args = Value::from_iter(only.into_iter().chain(limit));
    json!({"interface": "deploy", "step": "write_image", "priority": 80, "args": args})
}

/// Returns the step `deploy.write_image` of a deployment with `--mirror`. The argument is here,
/// because the agent refuses an unknown one in its RAID step.
#[must_use]
pub fn write_mirror_step() -> Value {
    let mut step = write_image_step(None, None);
    step["args"][MIRROR] = true.into();
    step
}

/// Whether baton chooses the disks of the mirror that a deployment with these steps creates.
#[must_use]
pub fn chooses_mirror(steps: &[Value]) -> bool {
    steps.iter().any(|step| step["args"][MIRROR] == true)
}

/// Returns how many disks a deployment with these steps gives a mirror that names none. Only
/// `baton deploy` sets a limit.
#[must_use]
pub fn mirror_disks_max(steps: &[Value]) -> Option<u64> {
    (steps.iter()).find_map(|step| step["args"][MIRROR_DISKS_MAX].as_u64())
}

/// The key of `instance_info` that marks a reinstallation with `--keep-data`. If it fails, a plain
/// deployment must not take it up, because that could choose another disk.
pub const KEEPS_DATA: &str = "baton_keeps_data";

/// The key of `instance_info` which says that the deployment has destroyed the data of a software
/// RAID.
pub const ARRAYS_ERASED: &str = "baton_arrays_erased";

impl NodeRecord {
    /// Whether an image follows the present or the last cleaning.
    #[must_use]
    pub fn expects_image(&self) -> bool {
        member(self.driver_internal_info.text(), NEXT_IMAGE).is_some()
    }
}

/// Whether baton has added this RAID step to an erasure. The agent runs such a step, although the
/// BMC may have one of that name.
#[must_use]
pub fn is_added(step: &Value) -> bool {
    step[IN_BAND] == true
}

/// See [`is_added`].
pub fn mark_added(step: &mut Value) {
    step[IN_BAND] = true.into();
}

/// Whether the ramdisk runs during this RAID step of the BMC. A controller needs power, and the
/// machine would otherwise start the system on its disks.
#[must_use]
pub fn is_in_ramdisk(step: &Value) -> bool {
    step[IN_RAMDISK] == true
}

/// See [`is_in_ramdisk`].
pub fn mark_in_ramdisk(step: &mut Value) {
    step[IN_RAMDISK] = true.into();
}

/// Whether the step belongs to an erasure that has left data, and is repeated in a new boot.
#[must_use]
pub fn is_repeated(step: &Value) -> bool {
    step[REPEATED] == true
}

/// See [`is_repeated`].
pub fn mark_repeated(step: &mut Value) {
    step[REPEATED] = true.into();
}

/// Returns the volumes that a step creates in place of the node's `target_raid_config`.
pub fn raid_target(step: &Value) -> Option<RaidConfig> {
    step.get(RAID_TARGET).map(RaidConfig::of_value)
}

/// See [`raid_target`].
pub fn set_raid_target(step: &mut Value, target: &RaidConfig) {
    step[RAID_TARGET] = target.to_argument();
}
