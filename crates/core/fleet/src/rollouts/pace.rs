//! Chooses the machines that a rollout starts next.

use crate::bulk::AT_ONCE_MAX;
use crate::places::{Pace, Places, take_turns};
use baton_model::ids::NodeId;
use baton_model::rollout::{Machine, MachineId, Rollout, RolloutCommand, Rollouts, Stage, Status};
use baton_model::state::StateView;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the command that starts further machines, if the rollout has room for any.
///
/// A model is *proven* when one of its machines has succeeded. While machines of an
/// unproven model are left, only one machine of each such model is in progress, and no other.
/// `of_site` is the number of all deployments in progress.
pub(super) fn start(
    rollouts: &Rollouts,
    rollout: &Rollout,
    of_site: usize,
) -> Option<RolloutCommand> {
    let (counts, settings) = (rollouts.counts(rollout.id), &rollout.settings);
    let limit = if settings.widened > 0 {
        AT_ONCE_MAX
    } else {
        settings.at_once
    };
    let room = limit.saturating_sub(counts.running);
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
    let deployment = settings.deployment.as_ref();
    let has_canary = settings.runs_baseline() || deployment.is_some_and(|wanted| wanted.canary);
    let is_trial = has_canary && !left.is_subset(&proven);
    tried.extend(proven);
    let stages = rollouts
        .machines(rollout.id)
        .map(|one| (one.selected.model, one.stage));
    let mut places = Places::new(settings.at_once, settings.widened, of_site, stages);
    let may_start = |machine: &&Machine| {
        let in_rack = racks.entry(machine.selected.rack).or_default();
        let model = machine.selected.model;
        let may = *in_rack < settings.per_rack
            && (!is_trial || tried.insert(model))
            && places.take(model);
        *in_rack += usize::from(may);
        may
    };
    let machines = rollouts.machines(rollout.id);
    let waiting = machines.filter(|machine| machine.stage == Stage::Waiting);
    let waiting = match &settings.deployment {
        Some(deployment) if !deployment.overwrite => {
            let machines = rollouts.machines(rollout.id);
            let running = machines.filter(|machine| machine.stage.is_in_progress());
            let model_of = |machine: &&Machine| machine.selected.model;
            take_turns(waiting, running.map(|one| model_of(&one)), model_of)
        }
        _ => waiting.collect(),
    };
    let started = waiting.into_iter().filter(may_start).take(room);
    let mut indexes: Vec<u32> = started.map(|machine| machine.id.index).collect();
    indexes.sort_unstable();
    (!indexes.is_empty()).then_some(RolloutCommand::Start {
        rollout: rollout.id,
        expect: rollout.revision,
        indexes,
    })
}

/// Whether a machine of the same model has succeeded in the rollout of `machine`.
pub(super) fn is_proven(rollouts: &Rollouts, machine: &Machine) -> bool {
    let mut all = rollouts.machines(machine.id.rollout);
    all.any(|one| one.stage == Stage::Succeeded && one.selected.model == machine.selected.model)
}

/// Whether machines of the rollout wait, and still get their turn.
pub(super) fn has_turns(rollouts: &Rollouts, id: u32) -> bool {
    let status = rollouts.get(id).map(|rollout| rollouts.status(rollout));
    status == Some(Status::Running) && rollouts.counts(id).waiting > 0
}

/// The pace of a rollout that widens.
pub(super) struct OfRollout {
    state: StateView,
    id: u32,
    widened: usize,
    order: Vec<(MachineId, NodeId)>,
}

impl OfRollout {
    pub(super) fn new(state: StateView, rollout: &Rollout) -> Self {
        let records = state.copy();
        let machines = records.rollouts().machines(rollout.id);
        let order = take_turns(machines, std::iter::empty(), |one| one.selected.model);
        Self {
            order: Vec::from_iter(order.iter().map(|one| (one.id, one.selected.node))),
            state,
            id: rollout.id,
            widened: rollout.settings.widened,
        }
    }
}

impl Pace for OfRollout {
    fn machines(&self) -> Vec<NodeId> {
        self.order.iter().map(|(_, node)| *node).collect()
    }

    fn stage(&self, position: usize) -> Stage {
        let state = self.state.read();
        let machine = state.rollouts().machine(self.order[position].0);
        machine.map_or(Stage::Skipped, |one| one.stage)
    }

    fn is_running(&self) -> bool {
        has_turns(self.state.read().rollouts(), self.id)
    }

    fn widened(&self) -> usize {
        self.widened
    }
}
