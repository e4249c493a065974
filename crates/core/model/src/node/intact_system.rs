//! Whether an undeployment can still be taken back. `apply` runs this code, so a change of its
//! rules needs a new feature level.

use super::provision::ProvisionState::{
    AdoptFailed, Adopting, CleanFailed, CleanWait, Cleaning, Deleting, Error, Manageable,
};
use super::ramdisk::Ramdisk;
use super::record::NodeRecord;
use super::steps::{Progress, name};
use crate::machine::Flow;

impl NodeRecord {
    /// Updates `has_intact_system` after the record has changed from `old`.
    pub(crate) fn follow_erasure(&mut self, old: &Self) {
        self.has_intact_system = match self.provision_state {
            Deleting if old.provision_state.is_deployed() => true,
            Cleaning | CleanWait => self.has_intact_system && !self.may_run_clean_step(),
            Deleting | Error | CleanFailed | Manageable | Adopting | AdoptFailed => {
                self.has_intact_system
            }
            _ => false,
        };
    }

    /// A step of the deploy agent waits until that agent has called.
    fn may_run_clean_step(&self) -> bool {
        let has_agent = Ramdisk::of(self).is_some_and(|ramdisk| ramdisk.url.is_some());
        let progress = Progress::of(self, Flow::Clean);
        progress
            .running()
            .is_some_and(|step| has_agent || !name(step).starts_with("deploy."))
    }
}
