//! Which steps automated cleaning runs, by the options, and what they do to a disk.
//!
//! Source: ironic-python-agent `hardware.py`, `GenericHardwareManager`.

use super::record::{ERASE_STEP, Fate};
use std::collections::BTreeMap;

/// The priority that the agent gives [`ERASE_STEP`].
pub const ERASE_PRIORITY: u32 = 10;

const METADATA_STEP: &str = "deploy.erase_devices_metadata";
const EXPRESS_STEP: &str = "deploy.erase_devices_express";

/// The step that deletes a machine's RAID volumes.
pub const DELETE_RAID: &str = "raid.delete_configuration";
/// The step that creates the volumes of `target_raid_config`.
pub const CREATE_RAID: &str = "raid.create_configuration";
/// The deploy step that replaces a machine's RAID volumes.
pub const APPLY_RAID: &str = "raid.apply_configuration";

/// The agent's steps that write to no disk.
const HARMLESS: [&str; 6] = [
    "deploy.erase_pstore",
    "deploy.clean_uefi_nvram",
    "deploy.burnin_cpu",
    "deploy.burnin_gpu",
    "deploy.burnin_memory",
    "deploy.burnin_network",
];

/// Whether a site erases the disks between projects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Separation {
    /// It has chosen not to.
    Off,
    /// It does.
    #[default]
    On,
    /// Nova can give a free machine to any project, so the operator's data is erased too.
    WithNova,
}

/// What the steps of a cleaning do to the disks that they may touch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleaningSteps {
    pub(super) nvme: Fate,
    pub(super) others: Fate,
    /// Whether software RAID is taken apart first. The agent skips each disk that has a member.
    pub(super) deletes_raid: bool,
    /// Whether the options enable a step that baton does not know.
    pub(super) has_unknown_step: bool,
}

impl Default for CleaningSteps {
    fn default() -> Self {
        Self::of(&BTreeMap::new(), true)
    }
}

impl CleaningSteps {
    /// Those of a runbook.
    pub const RUNBOOK: Self = Self::all(Fate::Unknown, false);
    /// Those of a site at which only some nodes have a runbook.
    pub const HYBRID: Self = Self {
        has_unknown_step: true,
        ..Self::RUNBOOK
    };

    pub(super) const fn all(fate: Fate, deletes_raid: bool) -> Self {
        Self {
            nvme: fate,
            others: fate,
            deletes_raid,
            has_unknown_step: false,
        }
    }

    /// Whether they overwrite all disks.
    #[must_use]
    pub fn overwrites(self) -> bool {
        self.others == Fate::Erased
    }

    /// Returns those of automated cleaning, if the options set these priorities of steps.
    #[must_use]
    pub fn of(priorities: &BTreeMap<Box<str>, u32>, may_format_nvme: bool) -> Self {
        let priority = |step: &str| match (priorities.get(step), step) {
            (Some(priority), _) => *priority,
            (None, ERASE_STEP) => ERASE_PRIORITY,
            (None, METADATA_STEP) => 99,
            (None, _) => 0,
        };
        let (last, others) = match [ERASE_STEP, METADATA_STEP, EXPRESS_STEP].map(priority) {
            [0, 0, 0] => (u32::MAX, Fate::Kept),
            [0, metadata, express] => (metadata.max(express), Fate::Tables),
            [erase, ..] => (erase, Fate::Erased),
        };
        let formats = may_format_nvme && priority(EXPRESS_STEP) > 0;
        let known = [ERASE_STEP, METADATA_STEP, EXPRESS_STEP];
        let is_unknown = |step: &str| {
            priority(step) > 0
                && !known.contains(&step)
                && !HARMLESS.contains(&step)
                && (step != DELETE_RAID || others == Fate::Kept)
        };
        Self {
            nvme: if formats { Fate::Erased } else { others },
            others,
            // Among equal priorities, the steps of the interface `deploy` come first.
            deletes_raid: priority(DELETE_RAID) > last && priority(CREATE_RAID) <= last,
            has_unknown_step: priorities.keys().any(|step| is_unknown(step)),
        }
    }
}
