//! Whether a system is still on the disks after its undeployment or replacement has begun. `apply`
//! runs this code, so a change of its rules needs a new feature level.

use super::provision::ProvisionState::{
    AdoptFailed, Adopting, CleanFailed, CleanWait, Cleaning, Deleting, DeployFailed, Error,
    Manageable,
};
use super::ramdisk::Ramdisk;
use super::record::NodeRecord;
use super::steps::{Progress, name};
use crate::hardware::DeployInterface::{Autodetect, Direct};
use crate::json::Json;
use crate::machine::Flow;
use serde_json::{Map, Value};

impl NodeRecord {
    /// Updates `has_intact_system` after the record has changed from `old`.
    pub(crate) fn follow_erasure(&mut self, old: &Self) {
        self.has_intact_system = match self.provision_state {
            Deleting if old.provision_state.is_deployed() => true,
            Cleaning | CleanWait => self.has_intact_system && !self.may_run_step(Flow::Clean),
            Deleting | Error | CleanFailed | Manageable | Adopting | AdoptFailed => {
                self.has_intact_system
            }
            _ => false,
        };
    }

    fn intact_image(&self) -> Option<&Json> {
        self.disks.as_ref()?.intact_image.as_ref()
    }

    /// Like [`Self::installed_image`], but also for a former system that no step has touched yet.
    #[must_use]
    pub fn image_on_disk(&self) -> Map<String, Value> {
        self.intact_image()
            .map_or_else(|| self.installed_image(), Json::to_map)
    }

    /// Updates `intact_image` after the record has changed from `old`.
    pub(crate) fn follow_intact_image(&mut self, old: &Self) {
        let state = self.provision_state;
        let is_replaced = state == DeployFailed || Flow::of(state) == Some(Flow::Deploy);
        // An installer writes to the disks without a step of the agent.
        let has_agent = matches!(self.interfaces.deploy, Direct | Autodetect);
        let is_intact = self.has_intact_system && !self.runs_image()
            || is_replaced && has_agent && !self.may_run_step(Flow::Deploy);
        let image = is_intact.then(|| old.image_on_disk());
        let image = image.filter(|image| !image.is_empty());
        let image = image.map(|image| Json::from_map(&image));
        if image.as_ref() != self.intact_image() {
            self.edit_disks(|disks| disks.intact_image = image);
        }
    }

    /// A step of the deploy agent waits until that agent has called.
    fn may_run_step(&self, flow: Flow) -> bool {
        let has_agent = Ramdisk::of(self).is_some_and(|ramdisk| ramdisk.url.is_some());
        let progress = Progress::of(self, flow);
        progress
            .running()
            .is_some_and(|step| has_agent || !name(step).starts_with("deploy."))
    }
}
