//! Reads and writes the `raid_config` and the `target_raid_config` of a node.

use super::inventory::Device;
use crate::hardware::root_device::choice::{Hints, names_one_disk};
use crate::json::Json;
use serde_json::{Value, json};

/// A volume of a RAID configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogicalDisk {
    /// Whether the agent creates it, and not a controller.
    pub is_software: bool,
    /// Whether it gets the image.
    pub is_root: bool,
    /// The hints in `physical_disks`. A software RAID without any takes all disks.
    pub members: Vec<Hints>,
    fields: Value,
}

impl LogicalDisk {
    fn of(fields: &Value) -> Self {
        let members = fields["physical_disks"].as_array().into_iter().flatten();
        Self {
            is_software: fields["controller"] == "software",
            is_root: fields["is_root_volume"] == true,
            members: members.filter_map(Value::as_object).cloned().collect(),
            fields: fields.clone(),
        }
    }

    fn to_value(&self) -> Value {
        let mut fields = self.fields.clone();
        if !self.members.is_empty() {
            fields["physical_disks"] = json!(self.members);
        }
        fields
    }

    /// Returns its RAID level, such as `1+0`.
    #[must_use]
    pub fn raid_level(&self) -> &str {
        self.fields["raid_level"].as_str().unwrap_or_default()
    }

    /// Returns its size, unless it takes all space.
    #[must_use]
    pub fn fixed_bytes(&self) -> Option<u64> {
        self.fields["size_gb"].as_u64()?.checked_mul(1 << 30)
    }

    /// Returns the Redfish ids of the controller and the drives that it names.
    #[must_use]
    pub fn named_hardware(&self) -> Option<(&str, Vec<&str>)> {
        let controller = self.fields["controller"].as_str()?;
        let drives = self.fields["physical_disks"].as_array().into_iter();
        let drives = drives.flatten().filter_map(Value::as_str);
        (!self.is_software).then(|| (controller, drives.collect()))
    }

    /// Whether its RAID level is 1.
    #[must_use]
    pub fn is_mirror(&self) -> bool {
        self.raid_level() == "1"
    }

    /// Whether a hint of a member can name this disk.
    pub(super) fn may_name(&self, disk: &Device) -> bool {
        self.members.iter().any(|member| disk.may_fit(member))
    }

    pub(super) fn may_use(&self, disk: &Device) -> bool {
        self.members.is_empty() || self.may_name(disk)
    }

    /// Whether its members are the same disks at each boot.
    pub(super) fn has_identified_members(&self) -> bool {
        !self.members.is_empty() && self.members.iter().all(names_one_disk)
    }
}

/// The volumes of a RAID configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaidConfig {
    /// In the order of `logical_disks`.
    pub volumes: Vec<LogicalDisk>,
}

impl RaidConfig {
    /// Reads a field of a node.
    #[must_use]
    pub fn of(config: &Json) -> Self {
        Self::of_value(&config.to_map().into())
    }

    /// Reads an argument of a step.
    #[must_use]
    pub fn of_value(config: &Value) -> Self {
        let volumes = config["logical_disks"].as_array().into_iter().flatten();
        Self {
            volumes: volumes.map(LogicalDisk::of).collect(),
        }
    }

    /// Returns it as an argument of a step.
    #[must_use]
    pub fn to_argument(&self) -> Value {
        json!({"logical_disks": Vec::from_iter(self.volumes.iter().map(LogicalDisk::to_value))})
    }

    /// Returns the stored `config` with these software volumes in place of its own.
    #[must_use]
    pub fn replace_software_in(&self, config: &Json) -> Json {
        let mut merged = Self::of(config);
        merged.volumes.retain(|volume| !volume.is_software);
        merged.volumes.extend(self.software().cloned());
        let mut fields = config.to_map();
        let volumes = merged.volumes.iter().map(LogicalDisk::to_value);
        fields.insert("logical_disks".to_owned(), volumes.collect());
        if merged.volumes.is_empty() {
            fields.clear();
        }
        Json::from_map(&fields)
    }

    /// Makes the root volume an ordinary one.
    pub fn unmark_root_volume(&mut self) {
        for volume in &mut self.volumes {
            volume.is_root = false;
            (volume.fields.as_object_mut()).and_then(|fields| fields.remove("is_root_volume"));
        }
    }

    /// Whether it has a software RAID.
    #[must_use]
    pub fn has_software(&self) -> bool {
        self.software().next().is_some()
    }

    /// Whether it has volumes, and all of them are software RAID.
    #[must_use]
    pub fn is_all_software(&self) -> bool {
        self.has_software() && self.volumes.iter().all(|volume| volume.is_software)
    }

    /// Whether its root volume is a software RAID.
    #[must_use]
    pub fn has_software_root(&self) -> bool {
        self.software().any(|volume| volume.is_root)
    }

    /// Returns the volume that gets the image.
    #[must_use]
    pub fn root_volume(&self) -> Option<&LogicalDisk> {
        self.volumes.iter().find(|volume| volume.is_root)
    }

    pub(super) fn software(&self) -> impl Iterator<Item = &LogicalDisk> {
        self.volumes.iter().filter(|volume| volume.is_software)
    }

    pub(super) fn into_software(mut self) -> Self {
        self.volumes.retain(|volume| volume.is_software);
        self
    }

    /// Returns the hints for the members of all volumes.
    pub(super) fn members(&self) -> impl Iterator<Item = &Hints> {
        self.volumes.iter().flat_map(|volume| &volume.members)
    }

    pub(super) fn members_mut(&mut self) -> impl Iterator<Item = &mut Hints> {
        (self.volumes.iter_mut()).flat_map(|volume| &mut volume.members)
    }

    pub(super) fn has_identified_members(&self) -> bool {
        !self.volumes.is_empty() && self.volumes.iter().all(LogicalDisk::has_identified_members)
    }
}
