//! The private keys with which baton notes, in Ironic's JSON, what is to happen to the disks. They
//! are stored, and no other module reads or writes them.

use super::raid_config::RaidConfig;
use crate::json::member;
use crate::node::record::NodeRecord;
use serde_json::{Map, Value, json};

const NEXT_IMAGE: &str = "baton_next_image";
const IN_BAND: &str = "baton_in_band";
const RAID_TARGET: &str = "baton_raid_target";
const REPEATED: &str = "baton_repeated";

/// The image that follows an undeployment or a cleaning. It comes with the arguments of the
/// request, and stays in `driver_internal_info`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NextImage {
    /// Whether the cleaning first checks that a disk can take the image.
    pub checks_disk: bool,
    /// The room for the image and its config drive, if that is known.
    pub needed_bytes: Option<u64>,
}

impl NextImage {
    /// Removes it from the arguments or from `driver_internal_info`.
    pub fn take_from(fields: &mut Map<String, Value>) -> Option<Self> {
        let value = fields.remove(NEXT_IMAGE)?;
        Some(Self {
            checks_disk: value != false,
            needed_bytes: value.as_u64(),
        })
    }

    /// Adds it to these.
    pub fn add_to(self, fields: &mut Map<String, Value>) {
        let bytes = self.checks_disk.then(|| json!(self.needed_bytes));
        fields.insert(NEXT_IMAGE.to_owned(), bytes.unwrap_or(Value::Bool(false)));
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

    /// Returns the step with this argument, and its usual priority.
    #[must_use]
    pub fn write_image_step(self) -> Value {
        json!({"interface": "deploy", "step": "write_image", "priority": 80, "args": {self.key(): true}})
    }

    /// Whether one of a deployment's steps has this argument.
    #[must_use]
    pub fn is_in_steps(self, steps: &[Value]) -> bool {
        steps.iter().any(|step| step["args"][self.key()] == true)
    }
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
