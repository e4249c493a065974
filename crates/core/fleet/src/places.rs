//! How many machines a deployment works on. It begins with `at_once` machines, and widens for each
//! model of which a machine has succeeded. So an image that is wrong for a model costs no more
//! machines than without widening. The deployments of other clients count toward the wider limit.

use baton_model::command::LimitedWork;
use baton_model::ids::NodeId;
use baton_model::rollout::{DeployStage, Selected, Stage};
use baton_model::state::ClusterState;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// Returns the number of deployments that count toward `max_concurrent_deploy`.
pub(crate) fn deployments_of_site(state: &ClusterState) -> usize {
    let states = LimitedWork::Provisioning.states().iter();
    let count: u64 = states.map(|one| state.count_in(*one)).sum();
    usize::try_from(count).unwrap_or(usize::MAX)
}

/// Orders the machines so that the models take turns, and a first wave has each of them. `running`
/// has the models of the machines in progress.
pub fn take_turns<T>(
    machines: impl Iterator<Item = T>,
    running: impl Iterator<Item = u32>,
    model_of: impl Fn(&T) -> u32,
) -> Vec<T> {
    let mut counts = BTreeMap::<u32, usize>::new();
    let mut turn = |model| {
        let count = counts.entry(model).or_default();
        *count += 1;
        *count
    };
    for model in running {
        turn(model);
    }
    let mut all: Vec<_> = machines.map(|one| (turn(model_of(&one)), one)).collect();
    all.sort_by_key(|(turn, _)| *turn);
    all.into_iter().map(|(_, one)| one).collect()
}

/// The room for further machines.
pub(crate) struct Places {
    proven: BTreeSet<u32>,
    /// Free places for machines of a model that is not proven.
    narrow: usize,
    /// Free places for all machines. A machine whose system is starting holds none.
    wide: usize,
}

impl Places {
    /// `machines` have their models. If `widened` is 0, no model counts as proven. `of_site` is the
    /// number of all deployments in progress.
    pub(crate) fn new(
        at_once: usize,
        widened: usize,
        of_site: usize,
        machines: impl Iterator<Item = (u32, Stage)>,
    ) -> Self {
        let (mut proven, mut running) = (BTreeSet::new(), Vec::new());
        for (model, stage) in machines {
            if stage.is_in_progress() {
                running.push((model, stage));
            } else if stage == Stage::Succeeded && widened > 0 {
                proven.insert(model);
            }
        }
        let unproven = running.iter().filter(|(model, _)| !proven.contains(model));
        let count = |wanted| {
            let all = running.iter();
            all.filter(|(_, stage)| *stage == Stage::Deploy(wanted))
                .count()
        };
        let of_others = of_site.saturating_sub(count(DeployStage::Deploying));
        let limit = widened.saturating_sub(of_others).max(at_once);
        Self {
            narrow: at_once.saturating_sub(unproven.count()),
            wide: limit.saturating_sub(running.len() - count(DeployStage::Booting)),
            proven,
        }
    }

    /// Takes a place for a machine of this model, if one is free.
    pub(crate) fn take(&mut self, model: u32) -> bool {
        let is_proven = self.proven.contains(&model);
        let has_room = self.wide > 0 && (is_proven || self.narrow > 0);
        self.wide -= usize::from(has_room);
        self.narrow -= usize::from(has_room && !is_proven);
        has_room
    }
}

/// The pace of a deployment, for a client or as a rollout.
pub(crate) trait Pace: Send + Sync {
    /// Returns the machines in the order in which they are started.
    fn machines(&self) -> Vec<NodeId>;

    /// Returns the stage of the machine at this position.
    fn stage(&self, position: usize) -> Stage;

    /// Whether waiting machines still get their turn.
    fn is_running(&self) -> bool;

    /// Returns the limit to which the deployment widens.
    fn widened(&self) -> usize;
}

/// The stages of a widening deployment that runs for a client. A rollout has them in its record.
pub struct Widening {
    at_once: usize,
    widened: usize,
    order: Vec<NodeId>,
    models: BTreeMap<NodeId, u32>,
    started: Mutex<Started>,
    /// Signals that a place may have become free.
    pub(crate) changed: Notify,
}

#[derive(Default)]
struct Started {
    running: BTreeMap<NodeId, Stage>,
    ended: BTreeMap<NodeId, Stage>,
    proven: BTreeSet<u32>,
    /// Whether no further machine is started.
    is_stopped: bool,
}

impl Pace for Widening {
    fn machines(&self) -> Vec<NodeId> {
        self.order.clone()
    }

    fn stage(&self, position: usize) -> Stage {
        let (started, node) = (self.lock(), self.order[position]);
        let stage = started.running.get(&node).or(started.ended.get(&node));
        stage.copied().unwrap_or(Stage::Waiting)
    }

    fn is_running(&self) -> bool {
        !self.lock().is_stopped
    }

    fn widened(&self) -> usize {
        self.widened
    }
}

impl Widening {
    /// Creates it for machines that have not started, in the order in which they will.
    #[must_use]
    pub fn new(at_once: usize, widened: usize, machines: &[&Selected]) -> Self {
        Self {
            at_once,
            widened,
            order: machines.iter().map(|one| one.node).collect(),
            models: machines.iter().map(|one| (one.node, one.model)).collect(),
            started: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Gives a place to the first machine that can have one, and returns its position.
    pub(crate) fn start(
        &self,
        nodes: impl Iterator<Item = NodeId>,
        of_site: usize,
    ) -> Option<usize> {
        let mut started = self.lock();
        let running = started.running.iter();
        let running = running.map(|(node, stage)| (self.models[node], *stage));
        let proven = started
            .proven
            .iter()
            .map(|model| (*model, Stage::Succeeded));
        let mut places = Places::new(self.at_once, self.widened, of_site, running.chain(proven));
        let is_full = places.wide == 0 || places.narrow == 0 && places.proven.is_empty();
        let mut nodes = nodes.enumerate().take_while(|_| !is_full);
        let (position, node) = nodes.find(|(_, node)| places.take(self.models[node]))?;
        started.running.insert(node, Stage::Comparing);
        Some(position)
    }

    pub(crate) fn enter(&self, node: NodeId, stage: Stage) {
        let mut started = self.lock();
        if stage.is_in_progress() {
            started.running.insert(node, stage);
        } else {
            started.running.remove(&node);
            started.ended.insert(node, stage);
        }
        started
            .proven
            .extend((stage == Stage::Succeeded).then(|| self.models[&node]));
        self.changed.notify_one();
    }

    pub(crate) fn stop(&self) {
        self.lock().is_stopped = true;
    }

    fn lock(&self) -> MutexGuard<'_, Started> {
        self.started.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wave_leaves_room_for_other_deployments_but_is_never_narrower_than_its_beginning() {
        let own = [Stage::Succeeded, Stage::Deploy(DeployStage::Deploying)].map(|stage| (0, stage));
        for (of_others, free) in [(0, 7), (3, 4), (6, 1), (100, 1)] {
            let mut places = Places::new(2, 8, of_others + 1, own.into_iter());
            // A model that is not proven gets no places beyond the limit.
            let models = [0; 9].into_iter().chain([1; 9]);
            assert_eq!(models.filter(|model| places.take(*model)).count(), free);
        }
    }

    #[test]
    fn models_take_turns_and_each_keeps_its_order() {
        for (running, expected) in [
            (vec![], [10, 20, 30, 11, 21, 12]),
            (vec![1, 1], [20, 30, 21, 10, 11, 12]),
        ] {
            let machines = [10, 11, 12, 20, 21, 30].into_iter();
            let found = take_turns(machines, running.into_iter(), |machine| machine / 10);
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn only_a_model_that_has_succeeded_gets_more_places() {
        let [deploying, booting] =
            [DeployStage::Deploying, DeployStage::Booting].map(Stage::Deploy);
        // All these machines have the model 0.
        for (widened, stages, of_same, of_other) in [
            (5, vec![], 2, 2),
            (5, vec![booting], 1, 1),
            (
                5,
                vec![Stage::Unchanged, Stage::Failed, Stage::Skipped],
                2,
                2,
            ),
            (5, vec![Stage::Succeeded, deploying], 4, 2),
            (5, vec![Stage::Succeeded, booting, booting], 5, 2),
            (0, vec![Stage::Succeeded, booting], 1, 1),
        ] {
            let free = |model| {
                let mut places = Places::new(2, widened, 0, stages.iter().map(|stage| (0, *stage)));
                (0..9).filter(|_| places.take(model)).count()
            };
            assert_eq!((free(0), free(1)), (of_same, of_other), "{stages:?}");
        }
    }
}
