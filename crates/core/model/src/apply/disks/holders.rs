//! Follows whose data the disks of a machine hold (ADR 80).

use super::copies;
use crate::disks::{Disk, ErasureRecord, Handover, Holder, Holders, Unerased, UnerasedDisk};
use crate::hardware::DeployInterface;
use crate::machine::Flow;
use crate::node::protection::ProtectionKind;
use crate::node::provision::ProvisionState::{Available, DeployFailed};
use crate::node::record::NodeRecord;
use crate::node::steps::LESSEE_IS_AUTOMATIC;
use serde_json::Value;

/// As many disks as the record of an erasure has at most.
const UNERASED_MAX: usize = 1024;

/// Two different holders already make an erasure due for everybody. More only serve the messages.
const FORMER_MAX: usize = 4;

/// Returns the project that keeps the node after an undeployment.
fn assigned_project(node: &NodeRecord) -> Option<&str> {
    let is_automatic =
        || node.driver_internal_info.to_map().get(LESSEE_IS_AUTOMATIC) == Some(&Value::Bool(true));
    let lessee = node.lessee.as_deref().filter(|_| !is_automatic());
    let mut projects = lessee.into_iter().chain(node.owner.as_deref());
    projects.find(|project| !project.is_empty())
}

impl Holder {
    /// Returns the holder of the node's present or next instance.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Self {
        let (info, assigned) = (node.instance_info.summary_map(), assigned_project(node));
        let of_nova = info.get("project_id").and_then(Value::as_str);
        let mut names = [of_nova, node.lessee.as_deref(), assigned]
            .into_iter()
            .flatten();
        let name = names.find(|name| !name.is_empty());
        name.map_or(Self::Operator, |name| Self::Project {
            name: name.into(),
            assigned: assigned.filter(|other| *other != name).map(Into::into),
        })
    }

    /// Returns the holder of the node without its instance.
    pub(crate) fn of_free(node: &NodeRecord) -> Self {
        assigned_project(node).map_or(Self::Operator, |name| Self::Project {
            name: name.into(),
            assigned: None,
        })
    }
}

/// Whether an instance of the node is installed on its disks.
fn uses_disks(node: &NodeRecord) -> bool {
    node.interfaces.deploy != DeployInterface::Fake && !copies::is_live(node)
}

impl Holders {
    /// Returns the present holder and the former ones, the newest first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Holder> {
        self.instance.iter().chain(self.former.iter().rev())
    }

    fn end_instance(&mut self) {
        if let Some(holder) = self.instance.take() {
            self.former.retain(|former| *former != holder);
            self.former.push(holder);
            let excess = self.former.len().saturating_sub(FORMER_MAX);
            self.former.drain(..excess);
        }
        self.has_run = false;
    }

    /// Notes that a disk keeps the data of the present holders.
    fn leave_data(&mut self, disk: Disk, cause: Unerased) {
        let project = self.all().find(|holder| **holder != Holder::Operator);
        let holder = project.or_else(|| self.all().next()).cloned();
        let is_noted =
            |one: &&UnerasedDisk| copies::is_same(&one.disk, &disk) && one.cause == cause;
        let is_new = match Vec::from_iter(self.unerased.iter().filter(is_noted))[..] {
            [] => true,
            // Each holder can write to it. Two already make an erasure due for everybody.
            [first] => cause == Unerased::Shared && Some(&first.holder) != holder.as_ref(),
            _ => false,
        };
        let is_new = is_new && self.unerased.len() < UNERASED_MAX;
        self.unerased
            .extend(holder.filter(|_| is_new).map(|holder| UnerasedDisk {
                disk,
                cause,
                holder,
                is_passed: false,
            }));
    }

    /// Keeps the holder of a disk that is gone, until a new disk replaces it.
    fn follow_known(&mut self, before: &[Disk], now: &[Disk]) {
        let noted = Vec::from_iter(self.unerased.iter().map(|one| one.disk.clone()));
        let lost = copies::difference(before, now);
        let new = copies::difference(now, before);
        if new.is_empty() {
            for disk in lost {
                let alike = copies::count_alike(&disk, now);
                self.leave_data(disk, Unerased::Missing(alike));
            }
            return;
        }
        let lost = copies::difference(&lost, &noted);
        let new = copies::difference(&new, &noted);
        let mut replacements = 0..new.len().saturating_sub(lost.len());
        let is_gone = |one: &UnerasedDisk| {
            one.cause != Unerased::Shared && copies::count_alike(&one.disk, now) == 0
        };
        self.unerased
            .retain(|one| !is_gone(one) || replacements.next().is_none());
    }

    /// Forgets the holders of the disks that an erasure has reached.
    pub(crate) fn follow_erasure(&mut self, erasure: &ErasureRecord) {
        self.unerased.retain(|one| {
            let found = copies::count_alike(&one.disk, erasure.disks.iter().map(|(disk, _)| disk));
            let is_left =
                |(disk, cause): &_| copies::is_same(&one.disk, disk) && one.cause == *cause;
            let alike = if let Unerased::Missing(alike) = one.cause {
                alike
            } else {
                0
            };
            found <= alike || erasure.unerased.iter().any(is_left)
        });
        for (disk, cause) in &erasure.unerased {
            self.leave_data(disk.clone(), *cause);
        }
        for one in &mut self.unerased {
            one.is_passed |= self.handover.is_some();
        }
        // A cleaning has spared an array that an erasure between holders would take apart.
        let is_beside_array = |(_, cause): &(Disk, Unerased)| *cause == Unerased::BesideArray;
        if self.handover.is_some() || !erasure.unerased.iter().any(is_beside_array) {
            self.former.clear();
        }
        self.instance.take_if(|_| !self.has_run);
    }
}

impl NodeRecord {
    /// Like [`Self::holders`], with an instance from before an upgrade or an import. It belongs to
    /// its present project.
    pub(crate) fn present_holders(&self) -> Holders {
        let mut holders = self.holders().clone();
        let has_failed = self.provision_state == DeployFailed && self.system_disk().is_some();
        if holders.instance.is_none() && (self.runs_image() || has_failed) && uses_disks(self) {
            (holders.instance, holders.has_run) = (Some(Holder::of(self)), true);
        }
        holders
    }

    /// Begins a handover. In a deployment, the protection would refuse the steps.
    pub fn begin_handover(&mut self, handover: Handover) {
        self.edit_disks(|disks| disks.holders.handover = Some(handover));
        if Flow::of(self.provision_state) == Some(Flow::Clean) {
            self.protect(ProtectionKind::Erasure, None);
        }
    }

    /// Runs before a user ends the protection `erasure`. One who waives a requested erasure leaves
    /// the separation of projects in force.
    pub(crate) fn waive_handover(&mut self) {
        self.edit_disks(|disks| {
            disks.holders.unerased.clear();
            if disks.holders.handover.is_some() {
                disks.holders.former.clear();
            }
        });
    }

    /// Updates the holders after the record has changed from `old`. With `keeps_project`, a running
    /// instance moves only to another project: a lease can end before its instance.
    pub(crate) fn follow_holders(&mut self, old: &Self, keeps_project: bool) {
        let (mut holders, state) = (self.holders().clone(), self.provision_state);
        if old.holders().instance.is_none() && holders.instance.is_none() {
            let before = old.present_holders();
            (holders.instance, holders.has_run) = (before.instance, before.has_run);
        }
        let is_deploying = self.is_deploying();
        let is_reassigned = (&old.owner, &old.lessee) != (&self.owner, &self.lessee);
        let is_changed = is_reassigned
            || state != old.provision_state
            || old.instance_info != self.instance_info;
        let begins_to_write =
            || old.deploy_step != self.deploy_step && copies::installs_system(self);
        if self.runs_image() || is_deploying && old.runs_image() {
            // A running instance takes its data to another project.
            let stays = keeps_project && holders.has_run && Holder::of(self) == Holder::Operator;
            if is_changed && uses_disks(self) && !stays {
                // So it does with what earlier instances of its holder have left.
                let moved = holders
                    .instance
                    .take()
                    .filter(|old| *old != Holder::of(self));
                holders
                    .former
                    .retain(|former| Some(former) != moved.as_ref());
                (holders.instance, holders.has_run) = (Some(Holder::of(self)), true);
            }
        } else if is_deploying && begins_to_write() && uses_disks(self) {
            let holder = Some(Holder::of(self));
            if holders.instance != holder {
                holders.end_instance();
                holders.instance = holder;
            }
        } else if !is_deploying && state != DeployFailed {
            holders.end_instance();
        }
        if !self.known_disks().is_empty() && self.known_disks() != old.known_disks() {
            holders.follow_known(old.known_disks(), self.known_disks());
        }
        holders.is_reassigned = state == Available
            && !holders.former.is_empty()
            && (is_reassigned
                || holders.is_reassigned && old.automated_clean == self.automated_clean);
        (holders.handover)
            .take_if(|_| !is_deploying && !self.is_protected_by(ProtectionKind::Erasure));
        if holders != *self.holders() {
            self.edit_disks(|disks| disks.holders = holders);
        }
    }
}
