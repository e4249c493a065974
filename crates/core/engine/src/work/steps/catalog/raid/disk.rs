//! A logical disk as users describe it. The JSON keys are those of Ironic's
//! `raid_config_schema.json`.

use baton_model::machine::{Controller, Drive, Volume};
use serde::Deserialize;
use serde_json::Value;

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

/// An entry of `logical_disks`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct LogicalDisk {
    pub(super) raid_level: String,
    pub(super) size_gb: Value,
    pub(super) volume_name: Option<Box<str>>,
    pub(super) is_root_volume: bool,
    pub(super) share_physical_disks: bool,
    disk_type: Option<String>,
    interface_type: Option<String>,
    number_of_physical_disks: Option<usize>,
    controller: Option<Box<str>>,
    pub(super) physical_disks: Vec<Box<str>>,
    /// The step does not create it. It is planned nevertheless, so that its disks stay free.
    #[serde(skip)]
    pub(super) is_skipped: bool,
}

impl LogicalDisk {
    pub(super) fn checked(self) -> Result<Self, String> {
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

    pub(super) fn raid_type(&self) -> &'static str {
        self.level().unwrap_or_default().0
    }

    pub(super) fn bytes(&self) -> Option<u64> {
        self.size_gb.as_u64()?.checked_mul(1 << 30)
    }

    pub(super) fn count(&self) -> Option<usize> {
        Some(self.physical_disks.len())
            .filter(|named| *named > 0)
            .or(self.number_of_physical_disks)
    }

    /// Returns how many of `count` disks hold data; `None` if the RAID level does not allow that
    /// count. RAID 5+0 and 6+0 are assumed to stripe over two groups of disks, each with its own
    /// parity disks.
    pub(super) fn data_disks(&self, count: usize) -> Option<u64> {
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

    pub(super) fn accepts(&self, drive: &Drive) -> bool {
        let is = |wanted: &Option<String>, has| {
            wanted
                .as_ref()
                .is_none_or(|wanted| wanted.eq_ignore_ascii_case(has))
        };
        is(&self.disk_type, &drive.media)
            && is(&self.interface_type, &drive.protocol)
            && (self.physical_disks.is_empty() || self.physical_disks.contains(&drive.id))
    }

    pub(super) const fn shares_with(&self, other: &Self) -> bool {
        self.share_physical_disks && other.share_physical_disks
    }

    /// Returns why the controller is of no use for this logical disk, whichever disks it has.
    pub(super) fn refusal(&self, controller: &Controller) -> Option<String> {
        let limits = &controller.limits;
        let name_chars = self.volume_name.as_ref().map(|name| name.chars().count());
        if self
            .controller
            .as_ref()
            .is_some_and(|id| *id != controller.id)
        {
            Some("is not the requested one".to_owned())
        } else if let Some(refusal) = &limits.refusal {
            Some(refusal.to_string())
        } else if !controller
            .types
            .iter()
            .any(|one| **one == *self.raid_type())
        {
            Some("does not support the level".to_owned())
        } else if self.bytes().is_some_and(|bytes| bytes < limits.bytes_min) {
            Some(format!(
                "needs a size of {} bytes or more",
                limits.bytes_min
            ))
        } else {
            let max = limits.name_chars_max.filter(|max| name_chars > Some(*max));
            max.map(|max| format!("allows {max} characters in volume_name"))
        }
    }
}
