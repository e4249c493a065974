//! Follows the system of a machine: its image, its disk, and whether it is still on the disks after
//! its undeployment or replacement has begun.

use super::copies;
use crate::disks::Instances;
use crate::hardware::DeployInterface::{Autodetect, Direct, Fake};
use crate::json::Json;
use crate::machine::Flow;
use crate::node::provision::ProvisionState::{
    Active, AdoptFailed, Adopting, Available, CleanFailed, CleanWait, Cleaning, Deleting,
    DeployFailed, DeployHold, Deploying, Error, Manageable, WaitCallBack,
};
use crate::node::ramdisk::Ramdisk;
use crate::node::record::NodeRecord;
use crate::node::steps::Progress;
use serde_json::{Map, Value};

/// The keys of `instance_info` that tell one installation from another.
const OF_INSTALLATION: [&str; 5] = [
    "baton_deploy_digest",
    "boot_iso",
    "image_checksum",
    "image_os_hash_value",
    "image_source",
];

fn named_image(node: &NodeRecord) -> Map<String, Value> {
    let mut info = node.instance_info.summary_map();
    info.retain(|key, _| OF_INSTALLATION.contains(&key.as_str()));
    info
}

impl NodeRecord {
    /// Returns the keys of `instance_info` that describe what the machine runs, without an edit
    /// that waits for a rebuild. Empty until a deployment has succeeded.
    #[must_use]
    pub fn installed_image(&self) -> Map<String, Value> {
        match self
            .disks
            .as_ref()
            .and_then(|one| one.installed_image.as_ref())
        {
            Some(installed) => installed.to_map(),
            None if self.runs_image() => named_image(self),
            None => Map::new(),
        }
    }

    /// Whether a deployment has begun, and has neither succeeded nor failed.
    pub(crate) const fn is_deploying(&self) -> bool {
        matches!(self.provision_state, Deploying | WaitCallBack | DeployHold)
    }

    pub(crate) fn runs_image(&self) -> bool {
        let state = self.provision_state;
        !state.is_vacant() && state != Deleting && Flow::of(state) != Some(Flow::Deploy)
    }

    /// Updates the system's disk and image after the record has changed from `old`.
    pub(crate) fn follow_system(&mut self, old: &Self) {
        let stored = self
            .disks
            .as_ref()
            .and_then(|one| one.installed_image.as_ref());
        if !self.runs_image() {
            if stored.is_some() {
                self.edit_disks(|disks| disks.installed_image = None);
            }
        } else if old.runs_image() && old.instance_info != self.instance_info {
            let installed = old.installed_image();
            // An adopted machine has no image in its record until somebody describes it.
            let is_pending = !installed.is_empty() && installed != named_image(self);
            let installed = is_pending.then(|| Json::from_map(&installed));
            self.edit_disks(|disks| disks.installed_image = installed);
        }
        let is_gone =
            self.provision_state == Available || !self.has_instance() && !self.has_intact_system;
        if is_gone && self.system_disk().is_some() {
            self.edit_disks(|disks| disks.system = None);
        }
    }

    /// Returns the size of the software RAID to which the last deployment has written its image.
    pub(crate) fn system_array_bytes(&self) -> Option<u64> {
        match self.system_disk() {
            Some(system) => copies::is_array(&system.disk).then_some(system.disk.size),
            None => self.disks.as_ref()?.system_array_bytes,
        }
    }

    /// Stores the hints with which the disk of the system has just been written.
    pub(crate) fn note_system_hints(&mut self) {
        let hints = self.system_disk().map(|_| copies::root_device_hints(self));
        self.edit_disks(|disks| disks.system_hints = hints.map(Json::from));
    }

    /// Updates `instances` after the record has changed from `old`.
    pub(crate) fn follow_instances(&mut self, old: &Self) {
        let has_disks = self.interfaces.deploy != Fake;
        let is_deployed = old.provision_state.is_deployed() || self.provision_state.is_deployed();
        let instances = match self.instances() {
            Instances::Never if !is_deployed || !has_disks => return,
            _ if is_deployed => Instances::Present,
            _ if self.provision_state == Available || !self.has_instance() => Instances::Former,
            unchanged => unchanged,
        };
        if instances != self.instances() {
            self.edit_disks(|disks| disks.instances = instances);
        }
    }

    /// Lets only a deployment that succeeds lower the number of known disks, after the record has
    /// changed from `old`.
    pub(crate) fn follow_known_disks(&mut self, old: &Self) {
        let state = self.provision_state;
        let is_deploying = self.is_deploying();
        let has_before = (self.disks.as_ref()).is_some_and(|one| !one.known_before.is_empty());
        if is_deploying && !has_before && self.known_disks().len() < old.known_disks().len() {
            self.edit_disks(|disks| disks.known_before = old.known_disks().into());
        } else if !is_deploying && has_before {
            self.edit_disks(|disks| {
                let before = std::mem::take(&mut disks.known_before);
                if state != Active {
                    disks.known = before;
                }
            });
        }
    }

    pub(crate) fn instances(&self) -> Instances {
        self.disks
            .as_ref()
            .map(|one| one.instances)
            .unwrap_or_default()
    }

    /// Updates `has_intact_system` after the record has changed from `old`.
    pub(crate) fn follow_intact_system(&mut self, old: &Self) {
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
            .is_some_and(|step| has_agent || !copies::step_name(step).starts_with("deploy."))
    }

    /// Keeps the size of the system's array when the record of the system ends, until the arrays
    /// are created again, or until a user skips further disks, which can be its members.
    pub(crate) fn follow_system_array(&mut self, old: &Self) {
        let is_erased = self.last_erasure().is_some() && self.last_erasure() != old.last_erasure();
        let bytes = if is_erased || self.raid_config != old.raid_config {
            None
        } else if self.system_disk().is_none() {
            old.system_array_bytes()
                .filter(|_| !self.may_skip_new_member(old))
        } else {
            return;
        };
        if bytes != self.disks.as_ref().and_then(|one| one.system_array_bytes) {
            self.edit_disks(|disks| disks.system_array_bytes = bytes);
        }
    }

    /// Whether `skip_block_devices` has a new entry, unless its serial number is that of no member
    /// in `raid_config`.
    fn may_skip_new_member(&self, old: &Self) -> bool {
        let before = copies::skip_hints(old);
        let mut added = copies::skip_hints(self);
        added.retain(|entry| !before.contains(entry));
        added.iter().any(|entry| {
            let members = copies::named_members(&self.raid_config);
            let is_other = |member: &Value| {
                let serials = member.get("serial").zip(entry.get("serial"));
                serials.is_some_and(|(own, skipped)| own != skipped)
            };
            members.is_empty() || !members.iter().all(is_other)
        })
    }
}
