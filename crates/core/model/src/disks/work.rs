//! What a cleaning or a deployment is going to write, as its steps show.

use super::keys::{ImageNeeds, OnlyDisk, is_added};
use crate::hardware::DeployInterface;
use crate::machine::Flow;
use crate::node::record::NodeRecord;
use crate::node::steps::{Progress, is_raid, name};
use serde_json::Value;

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
    /// This disk, and no other.
    Only(OnlyDisk),
}

/// What is going to be written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// How its disk is chosen.
    pub target: Target,
    /// What the disk is compared with.
    pub needs: ImageNeeds,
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
        Self::of_steps(node, progress.steps(), progress.index().unwrap_or_default())
    }

    /// Like [`Self::of`], for a deployment whose `steps` have reached the one at `running`.
    #[must_use]
    pub fn of_steps(node: &NodeRecord, steps: &[Value], running: usize) -> Self {
        let install = (steps.iter()).position(|step| INSTALLING.contains(&name(step).as_str()));
        let preparing = &steps[..install.unwrap_or(steps.len())];
        let (done, to_do) = preparing.split_at(running.min(preparing.len()));
        // The steps around an erasure bring the same arrays back. In between, there is none.
        let changes_volumes = |step: &Value| is_raid(step) && !is_added(step);
        let awaits_arrays = done.iter().any(is_raid) && to_do.iter().any(is_raid);
        let target = if OnlyDisk::System.is_in_steps(steps) {
            Target::Only(OnlyDisk::System)
        } else if to_do.iter().any(changes_volumes) || awaits_arrays {
            Target::Nothing
        } else if done.iter().any(changes_volumes) {
            Target::AfterRaid
        } else if OnlyDisk::RootVolume.is_in_steps(steps) {
            Target::Only(OnlyDisk::RootVolume)
        } else {
            Target::Usual
        };
        let is_usual_agent = node.interfaces.deploy != DeployInterface::CustomAgent;
        let erases = |step: &Value| name(step).starts_with("deploy.erase_devices");
        Self {
            target,
            needs: ImageNeeds::default(),
            erases_first: is_usual_agent && install.is_some() && to_do.iter().any(erases),
        }
    }

    /// Returns the work of a cleaning after which an image is written.
    #[must_use]
    pub const fn before_image(needs: ImageNeeds) -> Self {
        Self {
            target: Target::NextBoot,
            needs,
            erases_first: true,
        }
    }
}
