//! Rollouts: fleet operations that the cluster stores, so that they outlast their client and their
//! conductor. One conductor, the *driver*, runs them (`baton-fleet`, ADR 44).
//!
//! Each machine has a record of its own, so that a change writes only two small records.

use crate::ids::{NodeId, RequestId, Revision, WallMs};
use crate::image_facts::ImageFacts;
use crate::level::Since;
use crate::node::provision::ProvisionState;
use crate::precondition::{Confirmation, Precondition};
use crate::shared_map::SharedMap;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use uuid::Uuid;

/// The most machines in one rollout. One proposal lists them all, with 37 bytes for each, and a
/// proposal can have 1 MiB.
pub const MACHINES_MAX: usize = 20_000;

/// The most rollouts that are kept. It suffices for scripts that start one for each machine of a
/// few racks.
pub const KEPT_MAX: usize = 256;

/// The most machines in all kept rollouts together: the size of the largest fleet.
pub(crate) const KEPT_MACHINES_MAX: usize = 100_000;

/// The start of the id of each provision request that a rollout sends.
pub(crate) const REQUEST_PREFIX: &str = "req-rollout-";

/// Identifies a machine in a rollout.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct MachineId {
    /// The id of the rollout.
    pub rollout: u32,
    /// The position of the machine in the rollout.
    pub index: u32,
}

impl MachineId {
    /// Returns the id of the provision request that ends `stage`. Every driver calculates the same.
    #[must_use]
    pub fn request(self, stage: Stage) -> RequestId {
        let (rollout, index, stage) = (self.rollout, self.index, stage.as_str());
        RequestId(format!("{REQUEST_PREFIX}{rollout}-{index}-{stage}").into())
    }
}

/// What `apply` checks and records in the log entry that accepts a request of a fleet operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Guard {
    /// The request is refused unless this holds.
    pub precondition: Precondition,
    /// Set if the operation is a rollout.
    pub transition: Option<Transition>,
}

/// The move of a machine to its next stage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Transition {
    /// The machine.
    pub machine: MachineId,
    /// The request is refused in any other stage, so it takes effect at most once.
    pub from: Stage,
    /// The stage after the request.
    pub to: Stage,
}

/// What a deployment of many machines installs.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Deployment {
    /// The URL of the image, which can contain a password.
    pub image: Box<str>,
    /// The checksum of the image.
    pub checksum: Option<Box<str>>,
    /// Public keys.
    pub ssh_keys: Vec<String>,
    /// Whether Ignition configures the image, and not cloud-init.
    pub has_ignition: bool,
    /// Whether the instances that the operator has seen are erased.
    pub overwrite: bool,
    /// Whether the rollout begins with one machine of each model.
    pub canary: bool,
    /// The operator's data for cloud-init or Ignition, which can contain passwords.
    pub user_data: Option<Box<str>>,
    /// How long a system may take to report its start. Without this, `active` is a success.
    pub wait_minutes: Option<u16>,
    /// Whether the volumes of `target_raid_config` are created.
    pub raid: bool,
    /// What the check of the image has found.
    pub facts: ImageFacts,
    /// These machines are refused.
    pub unbootable: Unbootable,
    /// Whether an instance is replaced on its own disk, without a cleaning.
    #[serde(default, with = "Since::<8>")]
    pub keeps_data: bool,
    /// Whether the operator has given `checksum` as digits, so that it tells images apart.
    #[serde(default, with = "Since::<8>")]
    pub compares_checksum: bool,
    /// The machines that an earlier run has begun, and that the selector leaves out. They count as
    /// in progress, and get no request.
    #[serde(default, with = "Since::<9>")]
    pub awaited: BTreeSet<NodeId>,
    /// The allocations whose machines are deployed like free ones.
    #[serde(default, with = "Since::<9>")]
    pub allocations: BTreeSet<Uuid>,
    /// The MAC addresses of the conductors' hosts at the start, each with its conductor. An
    /// inspection can show that a machine without a port is such a host.
    #[serde(default, with = "Since::<10>")]
    pub spared_hosts: Vec<(Box<str>, Box<str>)>,
    /// Whether the agent starts each system by kexec, if it can.
    #[serde(default, with = "Since::<10>")]
    pub kexec: bool,
    /// Whether the image goes to a new mirror of the two smallest disks.
    #[serde(default, with = "Since::<10>")]
    pub mirror: bool,
    /// The network of all machines: a checked file in netplan's syntax, as JSON.
    #[serde(default, with = "Since::<10>")]
    pub network: Option<Box<str>>,
}

/// The nodes for which no conductor can provide the deploy agent, by the cause.
pub type Unbootable = Vec<(String, BTreeSet<NodeId>)>;

impl fmt::Debug for Deployment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deployment").finish_non_exhaustive()
    }
}

/// What the operator has confirmed, apart from the machines.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    /// The name of the runbook; empty for a deployment or an erasure.
    pub runbook: Box<str>,
    /// The UUID and the revision of the runbook. No other revision is run.
    pub confirmed: (Uuid, Revision),
    /// The most machines in progress at a time.
    pub at_once: usize,
    /// The same for one rack.
    pub per_rack: usize,
    /// The number of failures to tolerate.
    pub failures: usize,
    /// The user who has started the rollout, if known.
    pub user: Option<Box<str>>,
    /// The default for a rollout of baton 0.3.0, which is older than all recorded interventions.
    #[serde(default, with = "Since::<4>")]
    pub confirmation: Confirmation,
    /// Set if the rollout deploys, and runs no baseline.
    #[serde(default, with = "Since::<4>")]
    pub deployment: Option<Arc<Deployment>>,
    /// Unless it is 0, this replaces `at_once` for a model of which a machine has succeeded.
    #[serde(default, with = "Since::<7>")]
    pub widened: usize,
    /// Whether the rollout erases and releases its machines, and runs no baseline.
    #[serde(default, with = "Since::<9>")]
    pub erases: bool,
}

impl Settings {
    /// Whether the rollout neither deploys nor erases.
    #[must_use]
    pub const fn runs_baseline(&self) -> bool {
        self.deployment.is_none() && !self.erases
    }
}

/// A machine as it was when the operator confirmed the rollout.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Selected {
    /// Its node.
    pub node: NodeId,
    /// After a baseline, the node returns to this state.
    pub state: ProvisionState,
    /// Whether the node was protected.
    pub protected: bool,
    /// A number that the machines of one rack share.
    pub rack: u32,
    /// A number that the machines of one model share.
    pub model: u32,
}

impl Selected {
    /// Returns the provision state of the node right before and after a runbook runs.
    #[must_use]
    pub const fn state_around_runbook(self) -> ProvisionState {
        match self.state {
            ProvisionState::Available => ProvisionState::Manageable,
            other => other,
        }
    }
}

/// The last request that a deployment has sent for a machine, in the order of the requests.
/// Persisted: append variants only.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum DeployStage {
    /// None: it has waited for work that was running already.
    Busy,
    /// `undeploy`
    Undeploying,
    /// `manage`
    Verifying,
    /// `inspect`
    Inspecting,
    /// `provide`
    Cleaning,
    /// The image is in `instance_info`.
    Prepared,
    /// `deploy`
    Deploying,
    /// None since `deploy`: the node is `active`, and its system has yet to report.
    Booting,
}

/// How far a machine has got. It enters no stage twice. Persisted: append variants only.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Stage {
    /// Not started.
    Waiting,
    /// Its record is compared with what is wanted.
    Comparing,
    /// `manage` is requested, because the node is `available`.
    Managing,
    /// Cleaning or servicing with the runbook is requested.
    Starting,
    /// The runbook runs, or its result is verified.
    Running,
    /// `provide` is requested, because the node was `available`.
    Returning,
    /// Automated cleaning runs.
    Providing,
    /// It was as wanted already.
    Unchanged,
    /// It has been changed, and is as wanted.
    Succeeded,
    /// See [`Machine::error`].
    Failed,
    /// A deployment has left it alone; see [`Machine::error`]. This stops no rollout.
    #[serde(serialize_with = "Since::<4>::unit_variant")]
    Skipped,
    /// It is being deployed.
    #[serde(serialize_with = "Since::<4>::variant")]
    Deploy(DeployStage),
}

impl Stage {
    /// Returns the name in the admin API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Comparing => "comparing",
            Self::Managing => "managing",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Returning => "returning",
            Self::Providing => "providing",
            Self::Unchanged => "unchanged",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Skipped => "skipped",
            Self::Deploy(DeployStage::Busy) => "busy",
            Self::Deploy(DeployStage::Undeploying) => "undeploying",
            Self::Deploy(DeployStage::Verifying) => "verifying",
            Self::Deploy(DeployStage::Inspecting) => "inspecting",
            Self::Deploy(DeployStage::Cleaning) => "cleaning",
            Self::Deploy(DeployStage::Prepared) => "prepared",
            Self::Deploy(DeployStage::Deploying) => "deploying",
            Self::Deploy(DeployStage::Booting) => "booting",
        }
    }

    /// Whether the machine has been started and has not finished.
    #[must_use]
    pub const fn is_in_progress(self) -> bool {
        !matches!(
            self,
            Self::Waiting | Self::Unchanged | Self::Succeeded | Self::Failed | Self::Skipped
        )
    }
}

/// The record of one machine in a rollout.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Machine {
    /// The key of this record.
    pub id: MachineId,
    /// What the operator has confirmed.
    pub selected: Selected,
    /// How far it has got.
    pub stage: Stage,
    /// When the stage began.
    pub since: WallMs,
    /// The failure. A machine with an error can still be returning to `available`.
    pub error: Option<Box<str>>,
}

impl Machine {
    /// Prepares a record from a backup for use in a new cluster. What happened to a machine in
    /// progress after the backup is unknown, so the machine fails.
    #[must_use]
    pub fn after_restore(mut self) -> Self {
        if self.stage.is_in_progress() {
            let error = "in progress when the backup was made that this cluster was restored from";
            (self.stage, self.error) = (Stage::Failed, Some(error.into()));
        }
        self
    }
}

/// An operator's order for a rollout. None affects the machines in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Order {
    /// Start machines.
    Run,
    /// Start no further machine until the order to run.
    Pause,
    /// Never start a further machine.
    Cancel,
}

/// The record of a rollout, without its machines.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rollout {
    /// Counts the rollouts of the cluster, from 1.
    pub id: u32,
    /// Grows with every change of this record or of a machine.
    pub revision: Revision,
    /// What the operator has confirmed.
    pub settings: Settings,
    /// The last order.
    pub order: Order,
    /// The number of failures when an operator last resumed the stopped rollout.
    pub accepted_failures: usize,
    /// When it was created.
    pub created_at: WallMs,
    /// The time of the last change.
    pub updated_at: WallMs,
}

impl Rollout {
    /// Prepares a record from a backup for use in a new cluster. Machines that wait in the backup
    /// may have been changed since, so the rollout is cancelled.
    #[must_use]
    pub const fn after_restore(mut self) -> Self {
        self.order = Order::Cancel;
        self
    }
}

/// The status of a rollout, which follows from its order and its machines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Machines are started.
    Running,
    /// An operator has paused it.
    Paused,
    /// More machines have failed than it tolerates.
    Stopped,
    /// An operator has cancelled it.
    Cancelled,
    /// Every machine has succeeded or failed.
    Finished,
}

/// The number of machines of a fleet operation, by their progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Counts {
    /// All machines.
    pub total: usize,
    /// Those that are not started.
    pub waiting: usize,
    /// Those in progress.
    pub running: usize,
    /// Those that have succeeded, or needed no change.
    pub done: usize,
    /// Those with an error, even if they are still in progress.
    pub failed: usize,
    /// Those of the failed ones that count towards the failure limit.
    pub counted: usize,
}

impl Counts {
    /// Returns the counts that include `machine`.
    fn of(&mut self, machine: &Machine) -> impl Iterator<Item = &mut usize> {
        let is_done = matches!(machine.stage, Stage::Succeeded | Stage::Unchanged);
        let all = [
            (&mut self.total, true),
            (&mut self.waiting, machine.stage == Stage::Waiting),
            (&mut self.running, machine.stage.is_in_progress()),
            (&mut self.done, is_done),
            (&mut self.failed, machine.error.is_some()),
            (
                &mut self.counted,
                machine.error.is_some() && machine.stage != Stage::Skipped,
            ),
        ];
        all.into_iter()
            .filter_map(|(count, includes)| includes.then_some(count))
    }
}

/// A change of rollouts. Persisted in the log: append variants only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RolloutCommand {
    /// Creates a rollout, and removes old ones if there are too many. Refused if another rollout
    /// has reserved one of the machines.
    Create(Box<Settings>, Vec<Selected>),
    /// Pauses, resumes or cancels the rollout with this id.
    Order(u32, Order),
    /// Starts waiting machines.
    Start {
        /// The id of the rollout.
        rollout: u32,
        /// The revision that the driver read. The command is refused if the rollout has changed.
        expect: Revision,
        /// The positions of the machines.
        indexes: Vec<u32>,
    },
    /// Moves a machine to a later stage.
    Advance {
        /// The machine.
        machine: MachineId,
        /// The stage that the driver read. The command is refused if the machine has left it.
        from: Stage,
        /// The new stage.
        to: Stage,
        /// Why the machine has failed.
        error: Option<Box<str>>,
    },
}

/// All rollouts with their machines.
#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub struct Rollouts {
    all: BTreeMap<u32, Rollout>,
    machines: SharedMap<MachineId, Machine>,
    /// Derived from `machines`.
    counts: BTreeMap<u32, Counts>,
}

impl Rollouts {
    /// Returns the rollout with this id.
    #[must_use]
    pub fn get(&self, id: u32) -> Option<&Rollout> {
        self.all.get(&id)
    }

    /// Returns all rollouts, the oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Rollout> {
        self.all.values()
    }

    /// Returns the machine with this id.
    #[must_use]
    pub fn machine(&self, id: MachineId) -> Option<&Machine> {
        self.machines.get(&id)
    }

    /// Returns the machines of a rollout, in the order in which they are started.
    pub fn machines(&self, rollout: u32) -> impl Iterator<Item = &Machine> {
        let [first, last] = [0, u32::MAX].map(|index| MachineId { rollout, index });
        self.machines.range(first..=last).map(|(_, one)| one)
    }

    /// Returns the number of machines of a rollout, by their progress.
    #[must_use]
    pub fn counts(&self, rollout: u32) -> Counts {
        self.counts.get(&rollout).copied().unwrap_or_default()
    }

    /// Returns the status of a rollout.
    #[must_use]
    pub fn status(&self, rollout: &Rollout) -> Status {
        let counts = self.counts(rollout.id);
        let failed = counts.counted.saturating_sub(rollout.accepted_failures);
        match rollout.order {
            _ if counts.waiting + counts.running == 0 => Status::Finished,
            Order::Cancel => Status::Cancelled,
            _ if failed > rollout.settings.failures => Status::Stopped,
            Order::Pause => Status::Paused,
            Order::Run => Status::Running,
        }
    }

    /// Returns the rollouts that wait for an operator after too many failures.
    pub fn stopped(&self) -> impl Iterator<Item = &Rollout> {
        self.iter()
            .filter(|one| self.status(one) == Status::Stopped)
    }

    /// Returns the machines of a rollout that no other rollout may have. A stopped rollout gives up
    /// its waiting machines, so that an operator can correct the runbook and start a new one.
    pub(crate) fn reserved(&self, rollout: &Rollout) -> impl Iterator<Item = &Machine> {
        let goes_on = matches!(self.status(rollout), Status::Running | Status::Paused);
        // Most rollouts have ended, and their machines need not be visited.
        let has_any = goes_on || self.counts(rollout.id).running > 0;
        let machines = has_any.then(|| self.machines(rollout.id));
        let machines = machines.into_iter().flatten();
        machines
            .filter(move |one| one.stage.is_in_progress() || goes_on && one.stage == Stage::Waiting)
    }

    pub(crate) fn cloned_machines(&self) -> impl Iterator<Item = Machine> + use<> {
        self.machines.cloned_values()
    }

    pub(crate) fn put(&mut self, rollout: Rollout) {
        self.all.insert(rollout.id, rollout);
    }

    pub(crate) fn put_machine(&mut self, machine: Machine) {
        let counts = self.counts.entry(machine.id.rollout).or_default();
        counts.of(&machine).for_each(|count| *count += 1);
        if let Some(old) = self.machines.insert(machine.id, machine) {
            counts.of(&old).for_each(|count| *count -= 1);
        }
    }

    /// Removes a rollout, and returns the ids of its machines.
    pub(crate) fn remove(&mut self, rollout: u32) -> Vec<MachineId> {
        let ids: Vec<_> = self.machines(rollout).map(|one| one.id).collect();
        for id in &ids {
            self.machines.remove(id);
        }
        self.all.remove(&rollout);
        self.counts.remove(&rollout);
        ids
    }
}
