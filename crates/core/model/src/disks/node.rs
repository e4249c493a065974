//! What a node says and stores about the disks of its machine.

use super::raid_config::RaidConfig;
use super::record::{Disk, ErasureRecord, Holders, Instances, KeepReason, RemoteDisk, SystemDisk};
use crate::hardware::root_device::choice::{Hints, hints_in, names_one_disk};
use crate::json::member;
use crate::node::protection::ProtectionKind;
use crate::node::record::NodeRecord;
use serde_json::Value;
use std::sync::LazyLock;

static NO_HOLDERS: LazyLock<Holders> = LazyLock::new(Holders::default);

impl NodeRecord {
    /// Returns the root device hints that the agent gets.
    #[must_use]
    pub fn root_device_hints(&self) -> Option<Hints> {
        hints_in(&self.instance_info.summary_map(), &self.properties.to_map())
    }

    /// Whether the root device hint `name` has this text.
    #[must_use]
    pub fn hints_name(&self, part: &str) -> bool {
        let hints = self.root_device_hints().unwrap_or_default();
        (hints.get("name")).is_some_and(|name| name.to_string().contains(part))
    }

    /// Whether the root device hints identify one disk, although a software RAID has a root volume.
    /// An agent that has created this volume ignores the hints until it boots again.
    #[must_use]
    pub fn hints_overrule_root_volume(&self) -> bool {
        RaidConfig::of(&self.raid_config).has_software_root()
            && self
                .root_device_hints()
                .as_ref()
                .is_some_and(names_one_disk)
    }

    /// Returns the entries of `skip_block_devices`.
    pub(super) fn skip_hints(&self) -> Vec<Hints> {
        let text = member(self.properties.text(), "skip_block_devices");
        let Some(Ok(Value::Array(all))) = text.map(str::parse) else {
            return Vec::new();
        };
        all.iter().filter_map(Value::as_object).cloned().collect()
    }

    /// Whether the node has `skip_block_devices`.
    #[must_use]
    pub fn skips_disks(&self) -> bool {
        !self.skip_hints().is_empty()
    }

    /// Returns the record of the last erasure, unless the machine has had an instance since.
    #[must_use]
    pub fn last_erasure(&self) -> Option<&ErasureRecord> {
        self.disks.as_ref()?.erasure.as_ref()
    }

    /// Returns the disks that an erasure has to find.
    #[must_use]
    pub fn known_disks(&self) -> &[Disk] {
        self.disks.as_ref().map_or(&[], |disks| &disks.known)
    }

    /// Returns the disk that has the system, if the deployment has recorded it.
    #[must_use]
    pub fn system_disk(&self) -> Option<&SystemDisk> {
        self.disks.as_ref()?.system.as_ref()
    }

    /// Whether the machine has, or has had, an instance.
    #[must_use]
    pub fn has_had_instance(&self) -> bool {
        self.instances() != Instances::Never
            || self.provision_state.is_deployed()
            || self.disks.as_ref().is_some_and(|one| one.has_run_system)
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
    pub(super) fn kept_disks(&self) -> impl Iterator<Item = &RemoteDisk> {
        self.remote_disks().iter().filter(|one| match one.kept {
            Some(KeepReason::Shared(_) | KeepReason::Unnamed) => true,
            Some(KeepReason::NoFormerInstance) => !self.has_had_instance(),
            None => false,
        })
    }

    /// Whether there is a remote disk that no step may write to.
    #[must_use]
    pub fn keeps_remote_disk(&self) -> bool {
        self.kept_disks().next().is_some()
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
        self.skips_disks() && !self.keeps_remote_disk()
    }

    /// Returns whose data the disks hold, as `apply` has stored it (ADR 80).
    #[must_use]
    pub fn holders(&self) -> &Holders {
        (self.disks.as_ref()).map_or(&NO_HOLDERS, |disks| &disks.holders)
    }

    /// Whether a handover has left data on a disk.
    #[must_use]
    pub fn has_passed_disk(&self) -> bool {
        self.holders().unerased.iter().any(|disk| disk.is_passed)
    }

    /// Whether a user has requested an erasure, which fails if any data may be left.
    #[must_use]
    pub fn owes_strict_erasure(&self) -> bool {
        self.is_protected_by(ProtectionKind::Erasure) && self.holders().handover.is_none()
    }

    /// Whether the node's erasure is one that baton has added to the site's cleaning. It must not
    /// fail for a frozen or a read-only disk.
    #[must_use]
    pub fn has_added_erasure(&self) -> bool {
        let handover = self.holders().handover;
        handover.is_some_and(|handover| handover.is_added)
    }
}

impl Holders {
    /// Whether no disk is known to have anybody's data.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all().next().is_none() && self.unerased.is_empty()
    }
}
