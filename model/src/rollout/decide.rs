//! What the driver of rollouts does next, as pure functions of the replicated state.
//!
//! The driver remembers nothing. Each command and request that these functions return names the
//! state that it is based on, and `apply` refuses it in any other. So it can be lost, repeated or
//! delayed for any time, and a former driver can do no harm.

use super::{Machine, MachineId, Rollout, RolloutCommand, Rollouts, Stage, Status};
use crate::ids::{ConductorId, RequestId, WallMs};
use crate::node::provision::ProvisionState::{
    self, Active, Available, CleanFailed, CleanHold, CleanWait, Cleaning, Manageable,
};
use crate::node::record::NodeRecord;
use crate::object::Kind;
use crate::state::{ClusterState, ConductorStatus};
use crate::text::one_line;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// How long a cleaning or servicing may take. Erasing disks takes many hours. The conductor of the
/// node ends an operation that hangs, so only a `hold` step that nobody ends reaches this limit.
pub(super) const STAGE_HOURS_MAX: u64 = 24;

/// How long a request for the runbook takes, unless it is blocked, for example by the limit on
/// concurrent cleanings. A blocked machine must not begin after its rollout has stopped.
pub(super) const START_MS_MAX: u64 = 10_000;

/// The length of a stored error. With it, the errors of the largest rollout fit into a response of
/// 16 MiB. The node's `last_error` has the whole text.
const ERROR_CHARS_MAX: usize = 600;

/// What the driver does for a machine in progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Nothing for now.
    Wait,
    /// Compare the machine with the baseline, and propose [`compared`] or [`failed`].
    Compare {
        /// Whether to read the values from the BMC first.
        read: bool,
    },
    /// Send this body to `PUT /v1/nodes/{node}/states/provision`, with this request id. The log
    /// entry that accepts the request also advances the machine. After a refusal, propose
    /// [`failed`].
    Request(RequestId, Value),
    /// Propose this command.
    Propose(RolloutCommand),
}

/// The result of comparing a machine with a baseline.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    /// The machine has all wanted values.
    Matching,
    /// At least one value differs.
    Differing,
    /// A wanted value is not recorded, or the baseline does not apply to the node.
    Unknown,
}

/// Returns the conductor that drives all rollouts: the first one that has a session.
#[must_use]
pub fn driver(state: &ClusterState) -> Option<ConductorId> {
    let mut conductors = state.conductors().iter();
    let live = conductors.find(|(_, record)| record.status != ConductorStatus::Down);
    live.map(|(id, _)| *id)
}

/// Returns the command that starts further machines, if the rollout has room for any.
///
/// A model is *proven* when the runbook has succeeded on one of its machines. While machines of an
/// unproven model are left, only one machine of each such model is in progress, and no other.
#[must_use]
pub fn start(rollouts: &Rollouts, rollout: &Rollout) -> Option<RolloutCommand> {
    let (counts, settings) = (rollouts.counts(rollout.id), &rollout.settings);
    let room = settings.at_once.saturating_sub(counts.running);
    if rollouts.status(rollout) != Status::Running || room.min(counts.waiting) == 0 {
        return None;
    }
    let [mut proven, mut left, mut tried] = <[BTreeSet<u32>; 3]>::default();
    let mut racks = BTreeMap::<u32, usize>::new();
    for machine in rollouts.machines(rollout.id) {
        let model = machine.selected.model;
        if machine.stage.is_in_progress() {
            *racks.entry(machine.selected.rack).or_default() += 1;
            tried.insert(model);
            left.insert(model);
        } else if machine.stage == Stage::Waiting {
            left.insert(model);
        } else if machine.stage == Stage::Succeeded {
            proven.insert(model);
        }
    }
    let is_trial = !left.is_subset(&proven);
    tried.extend(proven);
    let may_start = |machine: &&Machine| {
        let in_rack = racks.entry(machine.selected.rack).or_default();
        let may =
            *in_rack < settings.per_rack && (!is_trial || tried.insert(machine.selected.model));
        *in_rack += usize::from(may);
        may
    };
    let machines = rollouts.machines(rollout.id);
    let waiting = machines.filter(|machine| machine.stage == Stage::Waiting);
    let started = waiting.filter(may_start).take(room);
    let indexes: Vec<u32> = started.map(|machine| machine.id.index).collect();
    (!indexes.is_empty()).then_some(RolloutCommand::Start {
        rollout: rollout.id,
        expect: rollout.revision,
        indexes,
    })
}

/// Returns what to do for a machine, with the record that this is based on; `None` unless the
/// machine is in progress.
#[must_use]
pub fn next(state: &ClusterState, id: MachineId, now: WallMs) -> Option<(Machine, Action)> {
    let rollout = state.rollouts().get(id.rollout)?;
    let machine = state.rollouts().machine(id);
    let machine = machine.filter(|machine| machine.stage.is_in_progress())?;
    let action = act(state, rollout, machine, now);
    let action = action.unwrap_or_else(|error| Action::Propose(failed(machine, &error)));
    Some((machine.clone(), action))
}

fn act(
    state: &ClusterState,
    rollout: &Rollout,
    machine: &Machine,
    now: WallMs,
) -> Result<Action, String> {
    let node = state.node(machine.selected.node);
    let node = node.ok_or("the node was deleted")?;
    check(state, rollout, machine, node)?;
    let request = |body| Ok(Action::Request(machine.id.request(machine.stage), body));
    let found = node.provision_state;
    let is_blocked = now.0.saturating_sub(machine.since.0) > START_MS_MAX;
    let wait = || {
        if now.0.saturating_sub(machine.since.0) > STAGE_HOURS_MAX * 3_600_000 {
            return Err(format!("timed out after {STAGE_HOURS_MAX} hours: {found}"));
        }
        Ok(Action::Wait)
    };
    let ended_badly = || {
        let error = node.last_error.as_deref().unwrap_or("-");
        Err(format!("{found}: {error}"))
    };
    match machine.stage {
        Stage::Comparing => Ok(Action::Compare { read: false }),
        Stage::Managing => request(json!({"target": "manage"})),
        Stage::Starting if is_blocked && state.rollouts().status(rollout) != Status::Running => {
            Err("skipped: the rollout was halted before the runbook could begin".to_owned())
        }
        Stage::Starting => {
            let verb = if found == Active { "service" } else { "clean" };
            request(json!({"target": verb, "runbook": rollout.settings.runbook}))
        }
        Stage::Running if node.is_locked() || found.is_working() || found.is_waiting() => wait(),
        Stage::Running if found == around_runbook(machine) => Ok(Action::Compare { read: true }),
        Stage::Running => ended_badly(),
        Stage::Returning => request(json!({"target": "provide"})),
        Stage::Providing => match found {
            Cleaning | CleanWait | CleanHold => wait(),
            CleanFailed | Manageable => ended_badly(),
            // Somebody can have deployed the node in the moment since it became available.
            _ => Ok(Action::Propose(finish(machine))),
        },
        Stage::Waiting | Stage::Unchanged | Stage::Succeeded | Stage::Failed => Ok(Action::Wait),
    }
}

/// Returns the provision state of the node right before and after the runbook runs.
fn around_runbook(machine: &Machine) -> ProvisionState {
    match machine.selected.state {
        Available => Manageable,
        other => other,
    }
}

/// Checks that the node and the runbook are still as the operator confirmed them, unless the
/// runbook has begun. Days can have passed. `apply` calls this too, so a change needs a new feature
/// level.
pub(crate) fn check(
    state: &ClusterState,
    rollout: &Rollout,
    machine: &Machine,
    node: &NodeRecord,
) -> Result<(), &'static str> {
    let expected = match machine.stage {
        Stage::Comparing | Stage::Managing => machine.selected.state,
        Stage::Starting => around_runbook(machine),
        Stage::Returning if node.provision_state != Manageable || node.maintenance => {
            return Err("it was not provided again, because somebody else has changed its state");
        }
        _ => return Ok(()),
    };
    let (id, revision) = rollout.settings.confirmed;
    let runbook = state.objects().get(Kind::Runbook, id);
    // An active node may have been deployed again, for another user.
    let has_moved = node.provision_updated_at > Some(rollout.created_at);
    if node.provision_state != expected
        || expected == Active && has_moved
        || node.maintenance
        || node.protected && !machine.selected.protected
    {
        Err("skipped: its state has changed since it was selected")
    } else if runbook.is_none_or(|runbook| runbook.revision != revision) {
        Err("skipped: the runbook has changed since the confirmation")
    } else if machine.stage == Stage::Managing && node.instance_uuid.is_some() {
        Err("skipped: it is reserved for an instance")
    } else {
        Ok(())
    }
}

/// Returns the command that records the result of [`Action::Compare`].
#[must_use]
pub fn compared(machine: &Machine, comparison: Comparison) -> RolloutCommand {
    let was_available = machine.selected.state == Available;
    let to = match (machine.stage, comparison) {
        (Stage::Comparing, Comparison::Matching) => Stage::Unchanged,
        (Stage::Comparing, Comparison::Differing) if was_available => Stage::Managing,
        (Stage::Comparing, Comparison::Differing) => Stage::Starting,
        (Stage::Comparing, Comparison::Unknown) => {
            return failed(machine, "skipped: it cannot be compared with the baseline");
        }
        (_, Comparison::Matching) if was_available => Stage::Returning,
        (_, Comparison::Matching) => Stage::Succeeded,
        (_, Comparison::Differing | Comparison::Unknown) => {
            let state = around_runbook(machine);
            let error =
                format!("the runbook has run, but the machine still differs; the node is {state}");
            return failed(machine, &error);
        }
    };
    advance(machine, to, None)
}

/// Returns the command that records a failure. A node that was `available` is provided again if
/// the runbook has not begun. Otherwise nobody knows what the machine is like, so it is not.
#[must_use]
pub fn failed(machine: &Machine, error: &str) -> RolloutCommand {
    let is_intact = machine.stage == Stage::Starting && machine.selected.state == Available;
    let to = if is_intact {
        Stage::Returning
    } else {
        Stage::Failed
    };
    advance(machine, to, Some(one_line(error, ERROR_CHARS_MAX).into()))
}

fn finish(machine: &Machine) -> RolloutCommand {
    match machine.error {
        Some(_) => advance(machine, Stage::Failed, None),
        None => advance(machine, Stage::Succeeded, None),
    }
}

const fn advance(machine: &Machine, to: Stage, error: Option<Box<str>>) -> RolloutCommand {
    RolloutCommand::Advance {
        machine: machine.id,
        from: machine.stage,
        to,
        error,
    }
}
