//! The part of `apply` (which executes Raft log entries) that changes rollouts.

use super::Entry;
use crate::command::{Refusal, Reply};
use crate::ids::{NodeId, Revision};
use crate::node::edit::Refused;
use crate::rollout::{
    KEPT_MACHINES_MAX, KEPT_MAX, Machine, MachineId, Order, Rollout, RolloutCommand, Selected,
    Settings, Stage, Status,
};
use crate::state::Change;
use std::collections::BTreeSet;

fn conflict(text: impl Into<Box<str>>) -> Refusal {
    Refusal::Rule(Refused::new(409, text))
}

impl Entry<'_> {
    pub(super) fn change_rollouts(&mut self, command: RolloutCommand) -> Result<Reply, Refusal> {
        match command {
            RolloutCommand::Create(settings, machines) => {
                self.create_rollout(*settings, machines)?;
            }
            RolloutCommand::Order(id, order) => self.order(id, order)?,
            RolloutCommand::Start {
                rollout,
                expect,
                indexes,
            } => {
                let revision = self.rollout(rollout)?.revision;
                if revision != expect {
                    return Err(Refusal::Moved { revision });
                }
                for index in indexes {
                    self.advance(MachineId { rollout, index }, Stage::Comparing, None);
                }
            }
            RolloutCommand::Advance {
                machine,
                from,
                to,
                error,
            } => {
                let revision = self.rollout(machine.rollout)?.revision;
                let found = self.state.rollouts().machine(machine);
                if found.is_none_or(|found| found.stage != from) {
                    return Err(Refusal::Moved { revision });
                }
                self.advance(machine, to, error);
            }
        }
        Ok(self.done())
    }

    pub(super) fn advance(&mut self, id: MachineId, stage: Stage, error: Option<Box<str>>) {
        let rollouts = self.state.rollouts();
        let found = (rollouts.get(id.rollout), rollouts.machine(id));
        let (Some(rollout), Some(machine)) = found else {
            return;
        };
        let (rollout, machine) = (rollout.clone(), machine.clone());
        self.state.rollouts_mut().put_machine(Machine {
            stage,
            since: self.at,
            error: match (machine.error, error) {
                (Some(first), Some(second)) => Some(format!("{first}; then: {second:.200}").into()),
                (first, second) => first.or(second),
            },
            ..machine
        });
        self.touch(Change::RolloutMachine(id));
        self.put_rollout(rollout);
    }

    fn rollout(&self, id: u32) -> Result<&Rollout, Refusal> {
        let missing = || Refusal::Rule(Refused::new(404, format!("There is no rollout {id}.")));
        self.state.rollouts().get(id).ok_or_else(missing)
    }

    fn put_rollout(&mut self, mut rollout: Rollout) {
        rollout.revision = rollout.revision.next();
        rollout.updated_at = self.at;
        self.touch(Change::Rollout(rollout.id));
        self.state.rollouts_mut().put(rollout);
    }

    fn create_rollout(
        &mut self,
        settings: Settings,
        machines: Vec<Selected>,
    ) -> Result<(), Refusal> {
        let newest = self.state.rollouts().iter().next_back();
        let id = newest.map_or(1, |newest| newest.id.saturating_add(1));
        let nodes: BTreeSet<NodeId> = machines.iter().map(|one| one.node).collect();
        if nodes.len() < machines.len() {
            return Err(Refusal::Rule(Refused::new(400, "A node is listed twice.")));
        }
        self.check_unreserved(id, &nodes)?;
        // The records of machines bypass `touch`, whose search for duplicates would take quadratic
        // time.
        for old in self.rollouts_to_remove(machines.len())? {
            let removed = self.state.rollouts_mut().remove(old);
            self.changes.push(Change::Rollout(old));
            self.changes
                .extend(removed.into_iter().map(Change::RolloutMachine));
        }
        for (index, selected) in (0..).zip(machines) {
            let id = MachineId { rollout: id, index };
            self.changes.push(Change::RolloutMachine(id));
            self.state.rollouts_mut().put_machine(Machine {
                id,
                selected,
                stage: Stage::Waiting,
                since: self.at,
                error: None,
            });
        }
        self.put_rollout(Rollout {
            id,
            revision: Revision(0),
            settings,
            order: Order::Run,
            accepted_failures: 0,
            created_at: self.at,
            updated_at: self.at,
        });
        Ok(())
    }

    /// Returns the oldest ended rollouts that have to go, so that a new one with this number of
    /// machines fits.
    fn rollouts_to_remove(&self, machines: usize) -> Result<Vec<u32>, Refusal> {
        let rollouts = self.state.rollouts();
        let size = |rollout: &Rollout| rollouts.counts(rollout.id).total;
        let count = rollouts.iter().count() + 1;
        let mut machines = rollouts.iter().map(size).sum::<usize>() + machines;
        let has_ended = |rollout: &&Rollout| rollouts.reserved(rollout).next().is_none();
        let mut ended = rollouts.iter().filter(has_ended);
        let mut removed = Vec::new();
        while count - removed.len() > KEPT_MAX || machines > KEPT_MACHINES_MAX {
            let oldest = ended.next().ok_or_else(|| {
                conflict(format!(
                    "At most {KEPT_MAX} rollouts with {KEPT_MACHINES_MAX} machines can run or be \
                     paused. Wait for one, or cancel it."
                ))
            })?;
            machines -= size(oldest);
            removed.push(oldest.id);
        }
        Ok(removed)
    }

    /// Checks that no rollout other than `id` has reserved one of these nodes.
    fn check_unreserved(&self, id: u32, nodes: &BTreeSet<NodeId>) -> Result<(), Refusal> {
        let rollouts = self.state.rollouts();
        let others = rollouts.iter().filter(|other| other.id != id);
        let mut reserved = others.flat_map(|other| rollouts.reserved(other));
        let Some(taken) = reserved.find(|one| nodes.contains(&one.selected.node)) else {
            return Ok(());
        };
        let (node, other) = (taken.selected.node, taken.id.rollout);
        let name = self.state.node(node).and_then(|node| node.name.clone());
        let name = name.unwrap_or_else(|| node.to_string().into());
        Err(conflict(format!(
            "Node {name} is part of rollout {other}. Wait for that rollout, or cancel it."
        )))
    }

    fn order(&mut self, id: u32, order: Order) -> Result<(), Refusal> {
        let mut rollout = self.rollout(id)?.clone();
        let rollouts = self.state.rollouts();
        match (rollouts.status(&rollout), order) {
            (Status::Finished, _) => return Err(conflict(format!("Rollout {id} has finished."))),
            (Status::Cancelled, Order::Run | Order::Pause) => {
                return Err(conflict(format!("Rollout {id} was cancelled.")));
            }
            (Status::Stopped, Order::Run) => {
                let machines = rollouts.machines(id);
                let waiting = machines.filter(|one| one.stage == Stage::Waiting);
                self.check_unreserved(id, &waiting.map(|one| one.selected.node).collect())?;
                rollout.accepted_failures = rollouts.counts(id).counted;
            }
            _ => {}
        }
        rollout.order = order;
        self.put_rollout(rollout);
        Ok(())
    }
}
