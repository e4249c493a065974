//! Follows whose data the disks of a machine hold (ADR 80).

use super::copies;
use crate::disks::{Disk, ErasureRecord, Handover, Holder, Holders, Instances};
use crate::disks::{Unerased, UnerasedDisk};
use crate::hardware::DeployInterface;
use crate::machine::Flow;
use crate::node::held::HoldReason;
use crate::node::protection::ProtectionKind;
use crate::node::provision::ProvisionState::{Adopting, Available, DeployFailed};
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

/// Whether an instance of the node leaves its holder. A live one does from feature level 10 on.
fn leaves_holder(node: &NodeRecord, is_level_10: bool) -> bool {
    node.interfaces.deploy != DeployInterface::Fake && (is_level_10 || !copies::is_live(node))
}

/// Whether the node has an instance whose deployment would have recorded its disk.
fn lacks_recorded_disk(node: &NodeRecord) -> bool {
    node.runs_image()
        && leaves_holder(node, false)
        && node.interfaces.deploy != DeployInterface::CustomAgent
        && node.system_disk().is_none()
}

/// Whether the node's deploy step can write an instance's data. From feature level 10 on, that
/// includes the steps of a site's own agent.
fn writes_instance(node: &NodeRecord, is_level_10: bool) -> bool {
    let step = copies::step_name(&node.deploy_step.to_map().into());
    let is_custom = node.interfaces.deploy == DeployInterface::CustomAgent
        && !["", "deploy.deploy", "deploy.erase_devices"].contains(&step.as_str());
    copies::installs_system(node) || is_level_10 && is_custom
}

/// Whether the node begins a RAID step. Those around an erasure bring the same arrays back.
fn begins_raid_step(old: &NodeRecord, node: &NodeRecord) -> bool {
    let steps = [
        (&old.clean_step, &node.clean_step),
        (&old.deploy_step, &node.deploy_step),
    ];
    let mut begun = steps.into_iter().filter(|(before, step)| before != step);
    begun.any(|(_, step)| {
        let step = Value::from(step.to_map());
        step["interface"] == "raid" && step["baton_in_band"] != true
    })
}

impl Holders {
    /// Returns the present holder and the former ones, the newest first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Holder> {
        self.instance.iter().chain(self.former.iter().rev())
    }

    fn add_operator(&mut self) {
        if !self.former.contains(&Holder::Operator) {
            self.former.insert(0, Holder::Operator);
        }
    }

    /// Gives the operator the data of a machine that has neither a holder nor an erasure on record.
    pub(crate) fn complete(&mut self, node: &NodeRecord) {
        if !self.is_complete && leaves_holder(node, true) {
            self.is_complete = true;
            if self.all().next().is_none() && node.last_erasure().is_none() {
                self.add_operator();
            }
        }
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
        self.has_new_volumes = false;
    }
}

impl NodeRecord {
    /// Like [`Self::holders`], with an instance from before an upgrade or an import. It belongs to
    /// its present project.
    pub(crate) fn holders_with_instance(&self, is_level_10: bool) -> Holders {
        let mut holders = self.holders().clone();
        let has_failed = self.provision_state == DeployFailed && self.system_disk().is_some();
        let has_instance = (self.runs_image() || has_failed) && leaves_holder(self, is_level_10);
        if holders.instance.is_none() && has_instance {
            (holders.instance, holders.has_run) = (Some(Holder::of(self)), true);
        }
        holders
    }

    /// Notes that a machine which has had no instance holds none of the operator's data.
    pub(crate) fn forget_unknown_data(&mut self) {
        if self.instances() == Instances::Never {
            self.edit_disks(|disks| {
                disks.holders.is_complete = true;
                (disks.holders.former).retain(|holder| *holder != Holder::Operator);
            });
        }
    }

    /// Stores a new value of `has_no_local_disk`.
    pub fn set_no_local_disk(&mut self, has_none: bool) {
        self.edit_disks(|disks| disks.has_no_local_disk = has_none);
        if has_none {
            self.forget_unknown_data();
        }
    }

    /// Gives the operator the data of a disk that no erasure has seen.
    pub fn note_added_disk(&mut self) {
        self.edit_disks(|disks| disks.holders.add_operator());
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

    /// Updates the holders after the record has changed from `old`.
    pub(crate) fn follow_holders(&mut self, old: &Self, is_level_10: bool) {
        let (mut holders, state) = (self.holders().clone(), self.provision_state);
        if old.holders().instance.is_none() && holders.instance.is_none() {
            let before = old.holders_with_instance(is_level_10);
            (holders.instance, holders.has_run) = (before.instance, before.has_run);
        }
        if is_level_10 {
            // Before this level, only the lack of a recorded disk shows an adoption.
            holders.is_adopted |= old.provision_state == Adopting && self.runs_image()
                || !holders.is_complete && lacks_recorded_disk(old);
            holders.has_new_volumes |= begins_raid_step(old, self);
            // A deployment or an adoption ends the record of an erasure.
            holders.complete(if old.last_erasure().is_some() {
                old
            } else {
                self
            });
            if old.is_held_for(HoldReason::Restore) || old.is_protected_by(ProtectionKind::Restore)
            {
                holders.add_operator();
            }
        }
        let leaves_holder = leaves_holder(self, is_level_10);
        let is_deploying = self.is_deploying();
        let is_reassigned = (&old.owner, &old.lessee) != (&self.owner, &self.lessee);
        let is_changed = is_reassigned
            || state != old.provision_state
            || old.instance_info != self.instance_info;
        let begins_to_write = || {
            copies::is_live(self)
                || old.deploy_step != self.deploy_step && writes_instance(self, is_level_10)
        };
        // A lease can end before its instance.
        let stays = is_level_10 && holders.has_run && Holder::of(self) == Holder::Operator;
        if self.runs_image() || is_deploying && old.runs_image() {
            // A running instance takes its data to another project.
            if is_changed && leaves_holder && !stays {
                // So it does with what earlier instances of its holder have left.
                let moved = holders
                    .instance
                    .take()
                    .filter(|old| *old != Holder::of(self));
                holders
                    .former
                    .retain(|former| Some(former) != moved.as_ref());
                (holders.instance, holders.has_run) = (Some(Holder::of(self)), true);
                // An adopted system is the data that the machine has come with.
                if is_level_10 && old.provision_state == Adopting {
                    holders.former.retain(|former| *former != Holder::Operator);
                }
            }
        } else if is_deploying && begins_to_write() && leaves_holder {
            let holder = Some(Holder::of(self));
            if holders.instance != holder && !stays {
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
