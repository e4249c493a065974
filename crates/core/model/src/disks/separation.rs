//! Decides when the disks are erased, so that no project can read another holder's data (ADR 80).

use super::classify::MachineDisks;
use super::inventory::Device;
use super::record::{Holder, Unerased, UnerasedDisk};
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
        let is_erasable = |device: &&Device| device.is_writable() && !device.is_read_only();
        let local = disks.inventory.local().filter(is_erasable);
        let local = Vec::from_iter(local.map(|device| &device.disk));
        let has_returned = |unerased: &&UnerasedDisk| match unerased.cause {
            Unerased::Missing(alike) => unerased.disk.count_in(local.iter().copied()) > alike,
            Unerased::ReadOnly => unerased.disk.count_in(local.iter().copied()) > 0,
            Unerased::BesideArray => false,
            Unerased::Shared => (disks.inventory.disks())
                .any(|device| device.disk.is_same(&unerased.disk) && device.is_writable()),
        };
        let returned = disks.node.holders().unerased.iter().filter(has_returned);
        let mut holders = returned.map(|unerased| &unerased.holder);
        holders.find(self.rule(disks.node, separation)).cloned()
    }
}

impl NodeRecord {
    /// Whether the node's deployment may have to erase another holder's data first.
    #[must_use]
    pub fn may_erase_in_deployment(&self) -> bool {
        let foreign = Occasion::Deployment.foreign_data(self, Separation::On);
        let holders = self.holders();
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
        let mut former = node.holders().former.iter();
        node.is_protected_by(ProtectionKind::Erasure)
            || self.without_runbook().unwrap_or(self).separates(node)
                && former.any(|holder| *holder != Holder::Operator)
    }

    /// Returns whose data is erased now, because the `available` node has gone to another project.
    #[must_use]
    pub fn erases_after_edit(self, node: &NodeRecord) -> Option<&Holder> {
        let is_free = node.provision_state == Available && !node.has_instance();
        let next = (is_free && self.separates(node)).then(|| Holder::of_free(node))?;
        let mut former = node.holders().former.iter().rev();
        former.find(|holder| next != Holder::Operator && **holder != next)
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
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
