//! What a cleaning or a deployment does to each disk. Every preview prints an [`Effect`].

use super::classify::is_skipped;
use super::inventory::Device;
use super::record::{Fate, Holder};
use super::separation::Occasion;
use super::steps::CleaningSteps;
use crate::hardware::Provided;
use crate::hardware::root_device::choice::{Hints, describe};
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use std::fmt;

/// What an operation does to the disks of one machine. Its text is a sentence without a full stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    /// `None` if the machine is not cleaned.
    steps: Option<CleaningSteps>,
    skip_hints: Vec<Hints>,
    writes_image: bool,
    /// Whose data is in the way of the next holder.
    foreign: Option<Holder>,
    /// Whether that data is erased if the node has no runbook.
    depends_on_runbook: bool,
}

impl Effect {
    fn new(node: &NodeRecord, steps: Option<CleaningSteps>) -> Self {
        Self {
            steps,
            skip_hints: node.skip_hints(),
            writes_image: false,
            foreign: None,
            depends_on_runbook: false,
        }
    }

    /// Adds the erasure that separates two holders.
    fn on_occasion(mut self, node: &NodeRecord, provided: Provided, occasion: Occasion) -> Self {
        let foreign = occasion.foreign_data(node, provided.separation);
        self.foreign = foreign.or_else(|| occasion.passed_remote_data(node, provided.separation));
        self.depends_on_runbook = provided
            .without_runbook()
            .is_some_and(|one| one.separates(node));
        let overwrites = self.steps.is_some_and(CleaningSteps::overwrites);
        if self.foreign.is_some() && provided.separates(node) && !overwrites {
            self.steps = Some(CleaningSteps::all(Fate::Erased, !node.skips_disks()));
        }
        self
    }

    fn of_steps(node: &NodeRecord, provided: Provided) -> Self {
        Self::new(node, provided.cleans(node).then_some(provided.cleaning))
    }

    /// Returns the effect of automated cleaning.
    #[must_use]
    pub fn of_cleaning(node: &NodeRecord, provided: Provided) -> Self {
        Self::of_steps(node, provided).on_occasion(node, provided, Occasion::Release)
    }

    /// Returns the effect of the cleaning in `baton deploy`.
    #[must_use]
    pub fn of_redeployment(node: &NodeRecord, provided: Provided) -> Self {
        Self::of_steps(node, provided).on_occasion(node, provided, Occasion::Redeployment)
    }

    /// Returns the effect of `baton release --erase`.
    #[must_use]
    pub fn of_erasure(node: &NodeRecord) -> Self {
        let deletes_raid = !node.skips_disks();
        Self::new(node, Some(CleaningSteps::all(Fate::Erased, deletes_raid)))
    }

    /// Returns the effect of `baton deploy`, which cleans a machine unless it is `available`.
    #[must_use]
    pub fn of_deployment(node: &NodeRecord, provided: Provided) -> Self {
        let cleaning = match node.provision_state {
            ProvisionState::Available => {
                Self::new(node, None).on_occasion(node, provided, Occasion::Deployment)
            }
            _ => Self::of_redeployment(node, provided),
        };
        Self {
            writes_image: true,
            ..cleaning
        }
    }

    /// Returns what the cleaning does to a device that has no member of a software RAID.
    #[must_use]
    pub fn fate_of(&self, device: &Device) -> Fate {
        let Some(steps) = self.steps else {
            return Fate::Kept;
        };
        let is_nvme = device.path().starts_with("/dev/nvme");
        let fate = if is_nvme { steps.nvme } else { steps.others };
        match (is_skipped(&self.skip_hints, device), fate) {
            (Some(false), Fate::Erased) => Fate::Erased,
            _ if steps.has_unknown_step || fate == Fate::Unknown => Fate::Unknown,
            (Some(true), _) => Fate::Kept,
            (Some(false), fate) => fate,
            (None, _) => Fate::Unknown,
        }
    }

    fn describe(&self, steps: CleaningSteps) -> Vec<String> {
        const TABLES: &str = "partition tables and file systems";
        let kept = Vec::from_iter(self.skip_hints.iter().map(describe)).join(", ");
        let all = if kept.is_empty() { "all" } else { "all other" };
        let main = match (steps.nvme, steps.others) {
            (_, Fate::Unknown) => {
                return vec![
                    "the runbook for automated cleaning decides what is erased".to_owned(),
                ];
            }
            (_, Fate::Kept) => {
                let text = "automated cleaning has none of the usual steps that erase disks; its other steps may erase some";
                return vec![text.to_owned()];
            }
            (_, Fate::Erased) => format!("{all} disks are overwritten, which can take hours"),
            (Fate::Erased, _) => format!(
                "{all} NVMe disks are formatted, which erases their data; the rest lose only their {TABLES}"
            ),
            _ => format!("{TABLES} of {all} disks are removed; the data is not overwritten"),
        };
        let may_erase_more = steps.has_unknown_step && steps.others != Fate::Erased;
        let parts = [
            (!kept.is_empty()).then(|| format!("skip_block_devices keeps {kept}")),
            Some(main),
            (!steps.deletes_raid).then(|| RAID_MEMBERS.to_owned()),
            may_erase_more.then(|| "a step that baton does not know may erase more".to_owned()),
        ];
        parts.into_iter().flatten().collect()
    }
}

/// The limit of a cleaning that takes no software RAID apart.
const RAID_MEMBERS: &str = "a disk with a member of a software RAID may keep its data";

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cleaning = self.steps.map(|steps| self.describe(steps).join("; "));
        match (cleaning, self.writes_image) {
            (None, false) => f.write_str("nothing is erased, because automated cleaning is off"),
            (None, true) => f.write_str("the image overwrites the root disk; no cleaning runs, so the other disks keep their data"),
            (Some(cleaning), false) => f.write_str(&cleaning),
            (Some(cleaning), true) => write!(f, "the image overwrites the root disk; before that, {cleaning}"),
        }?;
        let Some(holder) = &self.foreign else {
            return Ok(());
        };
        match self.steps.is_some_and(CleaningSteps::overwrites) {
            true if self.skip_hints.is_empty() => write!(f, "; that ends the data of {holder}"),
            true => write!(f, "; the data of {holder} stays on the skipped disks"),
            false if self.depends_on_runbook => write!(
                f,
                "; but unless the node has a runbook for cleaning, all disks are overwritten, because they have data of {holder}"
            ),
            false => write!(f, "; the data of {holder} may stay readable"),
        }
    }
}
