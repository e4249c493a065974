//! What a node says and stores about the disks of its machine.

use super::record::is_array;
use super::record::{DiskRecord, ErasureRecord, Instances, KeepReason, RemoteDisk, SystemDisk};
use crate::hardware::DeployInterface;
use crate::hardware::root_device::choice::{Hints, hints_in, matches};
use crate::json::{Json, member};
use crate::machine::Flow;
use crate::node::provision::ProvisionState::{
    Active, Adopting, Available, CleanHold, CleanWait, Cleaning, Deleting, DeployHold, Deploying,
    Rescue, WaitCallBack,
};
use crate::node::ramdisk::is_live;
use crate::node::record::NodeRecord;
use serde_json::{Map, Value};
use std::sync::Arc;

/// The argument of an undeployment or a cleaning after which an image is written, and the key of
/// `driver_internal_info` that keeps it until the agent has shown its disks. The value is
/// [`super::Work::needed_bytes`], or `false` if the disks are not compared with the image.
pub const NEXT_IMAGE: &str = "baton_next_image";

/// The keys of `instance_info` that tell one installation from another. `apply` uses them.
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

/// Returns the root device hints that the agent gets.
pub(super) fn hints(node: &NodeRecord) -> Option<Hints> {
    hints_in(&node.instance_info.summary_map(), &node.properties.to_map())
}

/// The entries of `skip_block_devices`.
pub(super) fn skip_hints(node: &NodeRecord) -> Vec<Hints> {
    let text = member(node.properties.text(), "skip_block_devices");
    let Some(Ok(Value::Array(all))) = text.map(str::parse) else {
        return Vec::new();
    };
    all.iter().filter_map(Value::as_object).cloned().collect()
}

/// Whether an entry of `skip_block_devices` keeps the disk; `None` if that is unknown. An entry
/// with `volume_name` names a software RAID, whose disks an inventory does not show.
pub(super) fn is_skipped(hints: &[Hints], entry: &Value) -> Option<bool> {
    let result =
        |hints: &Hints| matches(entry, hints).filter(|_| !hints.contains_key("volume_name"));
    any_of(hints.iter().map(result))
}

/// Whether one of the `results` is true; `None` if that depends on an unknown one.
pub(super) fn any_of(results: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let results = Vec::from_iter(results);
    match results.contains(&Some(true)) {
        true => Some(true),
        false => (!results.contains(&None)).then_some(false),
    }
}

impl NodeRecord {
    /// Returns the record of the last erasure, unless the machine has had an instance since.
    #[must_use]
    pub fn last_erasure(&self) -> Option<&ErasureRecord> {
        self.disks.as_ref()?.erasure.as_ref()
    }

    /// Whether an image follows the present or the last cleaning; see [`NEXT_IMAGE`].
    #[must_use]
    pub fn expects_image(&self) -> bool {
        crate::json::member(self.driver_internal_info.text(), NEXT_IMAGE).is_some()
    }

    /// Returns the disks that an erasure has to find.
    #[must_use]
    pub fn known_disks(&self) -> &[super::Disk] {
        self.disks.as_ref().map_or(&[], |disks| &disks.known)
    }

    /// Returns the disk that has the system, if the deployment has recorded it.
    #[must_use]
    pub fn system_disk(&self) -> Option<&SystemDisk> {
        self.disks.as_ref()?.system.as_ref()
    }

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
    pub(super) const fn is_deploying(&self) -> bool {
        matches!(self.provision_state, Deploying | WaitCallBack | DeployHold)
    }

    pub(crate) fn runs_image(&self) -> bool {
        let state = self.provision_state;
        !state.is_vacant() && state != Deleting && Flow::of(state) != Some(Flow::Deploy)
    }

    /// Updates the system's disk and image after the record has changed from `old`. `apply` runs
    /// this code.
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
    pub(super) fn system_array_bytes(&self) -> Option<u64> {
        match self.system_disk() {
            Some(system) => is_array(&system.disk.name).then_some(system.disk.size),
            None => self.disks.as_ref()?.system_array_bytes,
        }
    }

    /// Stores the hints with which the disk of the system has just been written. `apply` runs this
    /// code.
    pub(crate) fn note_system_hints(&mut self) {
        let hints = self.system_disk().map(|_| hints(self).unwrap_or_default());
        self.edit_disks(|disks| disks.system_hints = hints.map(Json::from));
    }

    /// Updates `instances` after the record has changed from `old`. `apply` runs this code.
    pub(crate) fn follow_instances(&mut self, old: &Self) {
        let has_disks = self.interfaces.deploy != DeployInterface::Fake;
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
    /// changed from `old`. `apply` runs this code.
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

    pub(super) fn instances(&self) -> Instances {
        self.disks
            .as_ref()
            .map(|one| one.instances)
            .unwrap_or_default()
    }

    pub(super) fn has_had_instance(&self) -> bool {
        self.instances() != Instances::Never
            || self.provision_state.is_deployed()
            || self.disks.as_ref().is_some_and(|one| one.has_run_system)
    }

    /// Whether the machine has a system, and baton does not know its disk.
    pub(super) fn has_unrecorded_system(&self) -> bool {
        self.instances() == Instances::Present && self.system_disk().is_none()
    }

    /// Returns the remote disks of the agent's last boot.
    #[must_use]
    pub fn remote_disks(&self) -> &[RemoteDisk] {
        self.disks.as_ref().map_or(&[], |disks| &disks.remote)
    }

    /// Returns the disks of this node that another machine must not write to, if it sees them.
    pub(crate) fn shown_disks(&self) -> impl Iterator<Item = &SystemDisk> {
        let remote = self.remote_disks().iter().map(|one| &one.disk);
        remote.chain(self.system_disk())
    }

    /// Stores the remote disks of a boot.
    pub fn set_remote_disks(&mut self, remote: Box<[RemoteDisk]>) {
        self.edit_disks(|disks| disks.remote = remote);
    }

    /// Returns the remote disks that no step may write to.
    pub fn kept_disks(&self) -> impl Iterator<Item = &RemoteDisk> {
        self.remote_disks().iter().filter(|one| match one.kept {
            Some(KeepReason::Shared(_)) => true,
            Some(KeepReason::NoFormerInstance) => !self.has_had_instance(),
            None => false,
        })
    }

    /// Names the remote disks that the last boot of the agent has kept, if there are any.
    #[must_use]
    pub fn describe_kept_disks(&self) -> Option<String> {
        let kept = self.remote_disks().iter().filter(|one| one.kept.is_some());
        let kept = Vec::from_iter(kept.map(RemoteDisk::to_string));
        (!kept.is_empty()).then(|| format!("remote disks are kept: {}", kept.join("; ")))
    }

    /// Whether an erasure succeeds although an array stays. The preview of a node with
    /// `skip_block_devices` has said so.
    #[must_use]
    pub fn may_keep_arrays(&self) -> bool {
        self.skips_disks() && self.kept_disks().next().is_none()
    }

    /// Whether the node has `skip_block_devices`.
    #[must_use]
    pub fn skips_disks(&self) -> bool {
        !skip_hints(self).is_empty()
    }

    pub(crate) fn edit_disks(&mut self, edit: impl FnOnce(&mut DiskRecord)) {
        let mut disks = Arc::unwrap_or_clone(self.disks.take().unwrap_or_default());
        edit(&mut disks);
        self.disks = (disks != DiskRecord::default()).then(|| Arc::new(disks));
    }

    /// Updates `disks` after the record has changed from `old`, by a request of `user` if any.
    /// `apply` runs this code, so a change of its rules needs a new feature level.
    pub(crate) fn follow_disks(&mut self, old: &Self, user: Option<&str>) {
        match (old.provision_state, self.provision_state) {
            (from, to) if from == to => {}
            (Deleting | Cleaning | CleanWait | CleanHold, Deleting | Cleaning) => {}
            (from, Deleting | Cleaning) => self.edit_disks(|disks| {
                let has_disk = old.interfaces.deploy != DeployInterface::Fake
                    && !old.interfaces.has_volumes()
                    && !is_live(old);
                disks.has_run_system |= has_disk && matches!(from, Active | Rescue);
                disks.requester = user.map(Into::into);
            }),
            (_, Deploying | Adopting) => {
                self.edit_disks(|disks| (disks.requester, disks.erasure) = (None, None));
            }
            (_, Available) => self.edit_disks(|disks| disks.skips_next_erasure = false),
            _ => {}
        }
    }
}
