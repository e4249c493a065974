//! What a node says and stores about the disks of its machine.

use super::record::{ErasureRecord, Instances, KeepReason, RemoteDisk, SystemDisk};
use crate::hardware::root_device::choice::{Hints, hints_in, matches};
use crate::json::member;
use crate::node::record::NodeRecord;
use serde_json::Value;

/// The argument of an undeployment or a cleaning after which an image is written, and the key of
/// `driver_internal_info` that keeps it until the agent has shown its disks. The value is
/// [`super::Work::needed_bytes`], or `false` if the disks are not compared with the image.
pub const NEXT_IMAGE: &str = "baton_next_image";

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
}
