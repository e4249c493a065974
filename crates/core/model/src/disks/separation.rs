//! Decides when the disks are erased, so that no project can read another holder's data (ADR 80).

use super::classify::{ArrayDeletion, MachineDisks, is_skipped};
use super::identity::difference;
use super::inventory::Device;
use super::record::{Disk, Holder, Holders, Unerased, UnerasedDisk};
use super::steps::{CleaningSteps, Separation};
use crate::hardware::{DeployInterface, Provided};
use crate::node::protection::ProtectionKind;
use crate::node::provision::ProvisionState::Available;
use crate::node::ramdisk::is_live;
use crate::node::record::NodeRecord;

/// Where the disks go next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// A cleaning makes the machine free.
    Release,
    /// A cleaning prepares it for another image.
    Redeployment,
    /// It gets an image.
    Deployment,
}

impl Occasion {
    /// Returns whether the data of a holder is in the way.
    fn rule(self, node: &NodeRecord, separation: Separation) -> impl Fn(&&Holder) -> bool {
        let (next, is_rebuild) = match self {
            Self::Deployment => (Holder::of(node), node.present_holders().has_run),
            Self::Release | Self::Redeployment => (Holder::of_free(node), false),
        };
        let is_for_project = next != Holder::Operator;
        move |holder| match self {
            Self::Release => {
                **holder != Holder::Operator || is_for_project || separation == Separation::WithNova
            }
            Self::Redeployment => **holder != next,
            Self::Deployment => **holder != next && is_for_project && !is_rebuild,
        }
    }

    /// Returns a holder whose data is in the way, whether or not the site erases it.
    #[must_use]
    pub fn foreign_data(self, node: &NodeRecord, separation: Separation) -> Option<Holder> {
        let holders = node.present_holders();
        holders.all().find(self.rule(node, separation)).cloned()
    }

    /// Like [`Self::foreign_data`], for a disk that an erasure has not reached, and that the agent
    /// can erase now.
    #[must_use]
    pub fn returned_data(self, disks: &MachineDisks<'_>, separation: Separation) -> Option<Holder> {
        let unerased = disks.node.holders().unerased.iter();
        let returned = unerased.filter(|unerased| disks.can_erase(unerased));
        let mut holders = returned.map(|unerased| &unerased.holder);
        holders.find(self.rule(disks.node, separation)).cloned()
    }

    /// Like [`Self::foreign_data`], for a remote disk that an erasure has passed. A deployment
    /// takes that disk as the machine's own and erases all disks, or else it fails.
    pub(super) fn passed_remote_data(
        self,
        node: &NodeRecord,
        separation: Separation,
    ) -> Option<Holder> {
        let is_reached = |unerased: &&UnerasedDisk| {
            self == Self::Deployment
                && unerased.cause == Unerased::Shared
                && node.may_still_have(unerased)
        };
        let reached = node.holders().unerased.iter().filter(is_reached);
        let mut holders = reached.map(|unerased| &unerased.holder);
        holders.find(self.rule(node, separation)).cloned()
    }

    /// Checks the disks that an erasure has passed. `stays` says whether the next system could read
    /// such a disk.
    ///
    /// # Errors
    /// Another holder would get its data.
    pub fn check_passed_disks(
        self,
        node: &NodeRecord,
        separation: Separation,
        stays: impl Fn(&UnerasedDisk) -> bool,
    ) -> Result<(), String> {
        let next = match self {
            Self::Deployment => Holder::of(node),
            Self::Release | Self::Redeployment => Holder::of_free(node),
        };
        let is_foreign = |holder: &Holder| match self {
            // Nova can give a free machine to any project, also one that is lent.
            Self::Release => separation == Separation::WithNova,
            _ => next != Holder::Operator && self.rule(node, separation)(&holder),
        };
        for unerased in &node.holders().unerased {
            let (cause, way_on) = match unerased.cause {
                Unerased::Missing(_) => continue,
                Unerased::ReadOnly => ("it is read-only", "Replace it"),
                Unerased::BesideArray => ("a software RAID on it has to stay", "Stop that array"),
                Unerased::Shared => (
                    "another machine may use it",
                    "Unmap it, or run `baton release NAME --erase` if it is this machine's own",
                ),
            };
            let UnerasedDisk { disk, holder, .. } = unerased;
            if is_foreign(holder) && stays(unerased) {
                return Err(format!(
                    "the next project could read the data of {holder} on {disk}, and baton cannot erase that disk, because {cause}. {way_on}. If its data may pass on, name it in skip_block_devices, or run `baton lift erasure NAME`"
                ));
            }
        }
        Ok(())
    }
}

impl MachineDisks<'_> {
    /// Whether an erasure would now reach a disk that the last one has not.
    fn can_erase(&self, unerased: &UnerasedDisk) -> bool {
        let is_erasable = |device: &&Device| {
            device.disk.is_same(&unerased.disk) && device.is_writable() && !device.is_read_only()
        };
        let mut erasable = self.inventory.disks().filter(is_erasable);
        match unerased.cause {
            Unerased::Missing(alike) => self.inventory.local().filter(is_erasable).count() > alike,
            Unerased::ReadOnly | Unerased::Shared => erasable.next().is_some(),
            Unerased::BesideArray => erasable.any(|device| {
                !device.is_beside_array() || self.array_deletion() == ArrayDeletion::Safe
            }),
        }
    }

    /// Whether the machine still has a disk that no erasure reaches, and that is not skipped. It
    /// may, if the agent has listed no disks.
    #[must_use]
    pub fn cannot_erase(&self, unerased: &UnerasedDisk) -> bool {
        let is_open = |device: &Device| {
            device.disk.is_same(&unerased.disk)
                && is_skipped(&self.skip_hints, device) == Some(false)
        };
        !self.inventory.is_listed()
            || self.inventory.disks().any(is_open) && !self.can_erase(unerased)
    }

    /// Returns a disk that was added while the machine had no holder, and so can have anybody's
    /// data. One that is added to a machine in use is its holder's.
    #[must_use]
    pub fn added_disk(&self) -> Option<Disk> {
        let known = self.node.known_disks();
        let counted = self.counted_disks();
        let holders = self.node.present_holders();
        // An erasure that has missed disks leaves the known ones as they were.
        let is_comparable = (self.node.has_no_local_disk() || !known.is_empty())
            && counted.len() >= known.len()
            && !holders.has_new_volumes;
        let added = difference(&counted, known).into_iter().next();
        added.filter(|_| is_comparable && holders.all().next().is_none())
    }

    /// Returns the new value of the record's `has_no_local_disk`, if it has changed.
    #[must_use]
    pub fn changed_lack_of_local_disks(&self) -> Option<bool> {
        let has_none =
            self.inventory.local().next().is_none() && self.node.known_disks().is_empty();
        (self.inventory.is_listed() && has_none != self.node.has_no_local_disk())
            .then_some(has_none)
    }
}

impl NodeRecord {
    fn has_no_local_disk(&self) -> bool {
        (self.disks.as_ref()).is_some_and(|disks| disks.has_no_local_disk)
    }

    /// Like [`Self::holders`], with what `apply` adds at the next change of a record from before an
    /// upgrade. A machine without any disk has no holder.
    fn present_holders(&self) -> Holders {
        if self.has_no_local_disk() && self.remote_disks().is_empty() {
            return Holders::default();
        }
        let mut holders = self.holders_with_instance(true);
        // A deployment has ended the record of the last erasure.
        if !self.is_deploying() {
            holders.complete(self);
        }
        holders
    }

    /// Like [`MachineDisks::cannot_erase`], by what the agent's last boot has stored.
    #[must_use]
    pub fn may_still_have(&self, unerased: &UnerasedDisk) -> bool {
        let disk = &unerased.disk;
        let is_present = match unerased.cause {
            Unerased::Shared => {
                (self.remote_disks().iter()).any(|it| it.disk.with_wwn().is_same(disk))
            }
            _ => self.known_disks().is_empty() || disk.count_in(self.known_disks()) > 0,
        };
        is_present && is_skipped(&self.skip_hints(), &Device::of_record(disk)) != Some(true)
    }

    /// Whether the node's deployment may have to erase another holder's data first.
    #[must_use]
    pub fn may_erase_in_deployment(&self) -> bool {
        let holders = self.holders();
        let foreign = Occasion::Deployment.foreign_data(self, Separation::On);
        foreign.is_some() || holders.handover.is_some() || !holders.unerased.is_empty()
    }
}

impl Provided {
    /// Whether the node's disks are erased between projects.
    #[must_use]
    pub fn separates(self, node: &NodeRecord) -> bool {
        self.separation != Separation::Off
            && self.cleans(node)
            && ![CleaningSteps::RUNBOOK, CleaningSteps::HYBRID].contains(&self.cleaning)
            && node.interfaces.deploy != DeployInterface::Fake
    }

    /// Returns what a node without a runbook gets, if only the engine knows which nodes have one.
    #[must_use]
    pub fn without_runbook(self) -> Option<Self> {
        (self.cleaning == CleaningSteps::HYBRID).then(|| Self {
            cleaning: CleaningSteps::default(),
            ..self
        })
    }

    /// Whether the node's disks still have to be erased: on request, or after a project's instance.
    #[must_use]
    pub fn owes_erasure(self, node: &NodeRecord) -> bool {
        let mut former = node.present_holders().former.into_iter();
        node.is_protected_by(ProtectionKind::Erasure)
            || self.without_runbook().unwrap_or(self).separates(node)
                && former.any(|holder| holder != Holder::Operator)
    }

    /// Returns whose data is erased now, because the `available` node has gone to another project.
    #[must_use]
    pub fn erases_after_edit(self, node: &NodeRecord) -> Option<Holder> {
        let is_free = node.provision_state == Available && !node.has_instance();
        let next = (is_free && self.separates(node)).then(|| Holder::of_free(node))?;
        let mut former = node.present_holders().former.into_iter().rev();
        former.find(|holder| next != Holder::Operator && *holder != next)
    }

    /// Checks that a deployment gives no project the data of another holder. It erases the data
    /// that was given up, if it `may_erase` and runs the agent.
    ///
    /// # Errors
    /// Whose data is in the way, and how to go on.
    pub fn check_holder(self, node: &NodeRecord, may_erase: bool) -> Result<(), String> {
        if !self.separates(node) {
            return Ok(());
        }
        let (holders, next) = (node.present_holders(), Holder::of(node));
        let is_in_use = holders.has_run && next != Holder::Operator;
        if let Some(holder) = holders
            .instance
            .filter(|holder| is_in_use && *holder != next)
        {
            return Err(format!(
                "its disks have the instance of {holder}, which {next} must not read. Give the node back, or erase that instance with `baton release NAME`"
            ));
        }
        match Occasion::Deployment.foreign_data(node, self.separation) {
            Some(holder) if !may_erase || is_live(node) => Err(format!(
                "its disks have data of {holder}, which {next} must not read, and this deployment erases no disk. Run `baton release NAME --erase` first"
            )),
            _ if is_live(node) => {
                let stays = |unerased: &UnerasedDisk| node.may_still_have(unerased);
                Occasion::Deployment.check_passed_disks(node, self.separation, stays)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
