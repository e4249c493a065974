//! Checks a request of a fleet operation in the log entry that accepts it.

use super::Entry;
use crate::command::{NodeChange, Refusal};
use crate::compat::rollout_request;
use crate::ids::WallMs;
use crate::level::Feature;
use crate::node::edit::Refused;
use crate::node::provision::ProvisionState::{Active, Manageable};
use crate::node::record::NodeRecord;
use crate::object::Kind;
use crate::precondition::{Confirmation, Precondition};
use crate::rollout::{Guard, Machine, Rollout, Stage, Transition};
use crate::state::ClusterState;

pub(super) fn guard_of(changes: &[NodeChange]) -> Option<Guard> {
    changes.iter().find_map(|change| match change {
        NodeChange::Guard(guard) => Some(**guard),
        _ => None,
    })
}

impl Entry<'_> {
    /// Checks the guard among `changes`, and returns what they do to the machine of a rollout.
    pub(super) fn check_guard(
        &self,
        node: &NodeRecord,
        changes: &[NodeChange],
    ) -> Result<Option<Transition>, Refusal> {
        let transition = if let Some(guard) = guard_of(changes) {
            let checked = self.state.check_precondition(guard.precondition, node);
            checked.map_err(Refusal::Rule)?;
            guard.transition
        } else {
            changes.iter().find_map(|change| match change {
                NodeChange::Asked { id, .. } => rollout_request::transition(id),
                _ => None,
            })
        };
        if let Some(Transition {
            machine: id, from, ..
        }) = transition
        {
            let conflict = |text| Refusal::Rule(Refused::new(409, text));
            let rollouts = self.state.rollouts();
            let machine = rollouts.machine(id).filter(|one| one.stage == from);
            let found = rollouts.get(id.rollout).zip(machine);
            let (rollout, machine) =
                found.ok_or_else(|| conflict("The rollout no longer needs this request."))?;
            if rollout.settings.runs_baseline() {
                self.state
                    .check_baseline(rollout, machine, node)
                    .map_err(conflict)?;
            }
        }
        Ok(transition)
    }
}

impl ClusterState {
    /// A start of a node starts the parent that supplies it, and its steps can start its children.
    fn relatives_of<'a>(
        &'a self,
        node: &NodeRecord,
    ) -> impl Iterator<Item = &'a NodeRecord> + use<'a> {
        let parent = node.parent_node.filter(|_| !node.has_own_supply());
        let parent = parent.and_then(|parent| self.node(parent));
        self.children_of(node.id).chain(parent).map(|one| &**one)
    }

    /// Returns the confirmation of an operation on `nodes` as they are in this state.
    pub fn confirm<'a>(
        &'a self,
        nodes: impl IntoIterator<Item = &'a NodeRecord>,
        at: WallMs,
    ) -> Confirmation {
        if !self.has(Feature::Preconditions) {
            return Confirmation::default();
        }
        let nodes = nodes
            .into_iter()
            .flat_map(|node| self.relatives_of(node).chain([node]));
        let as_of = nodes
            .map(|node| node.interventions.newest())
            .fold(self.corrections().last_reboot, u64::max);
        Confirmation { as_of, at }
    }

    /// Runs [`Precondition::check`] with the node's relatives.
    ///
    /// # Errors
    /// 412, with the intervention.
    pub fn check_precondition(
        &self,
        precondition: Precondition,
        node: &NodeRecord,
    ) -> Result<(), Refused> {
        precondition.check(node, self.relatives_of(node))
    }

    /// Checks that the node and the runbook of a baseline are still as the operator confirmed them,
    /// unless the runbook has begun. Days can have passed.
    ///
    /// # Errors
    /// Why the machine fails.
    pub fn check_baseline(
        &self,
        rollout: &Rollout,
        machine: &Machine,
        node: &NodeRecord,
    ) -> Result<(), &'static str> {
        let expected = match machine.stage {
            Stage::Comparing | Stage::Managing => machine.selected.state,
            Stage::Starting => machine.selected.state_around_runbook(),
            Stage::Returning if node.provision_state != Manageable || node.maintenance => {
                return Err(
                    "it was not provided again, because somebody else has changed its state",
                );
            }
            _ => return Ok(()),
        };
        let (id, revision) = rollout.settings.confirmed;
        let runbook = self.objects().get(Kind::Runbook, id);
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
}
