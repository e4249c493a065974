//! Actions of the simulated operators, each sent to a random conductor.

use super::World;
use super::net::Host;
use super::process::{Conductor, Process};
use baton_cluster::Cluster;
use baton_model::command::{Command, DrainOrder};
use baton_model::ids::ConductorId;
use baton_model::port::cluster::Members;
use std::sync::Arc;

impl World {
    /// Proposes a drain or an undrain for each host whose state differs from `to_be_drained`.
    pub(super) fn operate(&mut self) {
        let processes = running(self.processes.values());
        let Some((process, conductor)) = self.operators.pick(&processes) else {
            return;
        };
        for host in self.hosts.keys() {
            let name: Box<str> = format!("conductor-{host}").into();
            let drained = self.to_be_drained.contains(host);
            if conductor.state.read().is_drained(&name) == drained {
                continue;
            }
            let cluster = conductor.cluster.clone();
            process.spawn(async move {
                let order = DrainOrder {
                    host: name,
                    drained,
                };
                // If the proposal fails, the next call proposes it again.
                drop(cluster.propose(Command::DrainOrder(order)).await);
            });
        }
    }

    /// Requests a transfer of leadership to the conductor of this host.
    ///
    /// # Errors
    /// The target conductor does not run.
    pub fn move_leader(&mut self, to: Host) -> Result<(), &'static str> {
        let to = self.id_of(to)?;
        let (process, cluster) = self.random_conductor().ok_or("nobody runs")?;
        process.spawn(async move {
            // The transfer may fail for many harmless reasons.
            drop(cluster.transfer_leader(to).await);
        });
        Ok(())
    }

    /// Has another conductor remove the conductor of this host by force.
    ///
    /// # Errors
    /// The conductor does not run, or no other conductor runs.
    pub fn remove_member(&mut self, host: Host) -> Result<(), &'static str> {
        let gone = self.id_of(host)?;
        let others = self.processes.iter().filter(|(other, _)| **other != host);
        let (process, conductor) = others
            .filter_map(|(_, process)| Some((process, process.conductor()?)))
            .next()
            .ok_or("nobody else runs")?;
        let removal = Arc::clone(&self.removals);
        process.spawn(async move {
            let _removal = removal;
            let members: &dyn Members = &conductor.cluster;
            drop(members.remove(gone, true).await);
        });
        Ok(())
    }

    /// Picks a random conductor that has started.
    pub(crate) fn random_conductor(&mut self) -> Option<(&Process, Cluster)> {
        let all = running(self.processes.values());
        let (process, conductor) = self.operators.pick(&all)?;
        Some((process, conductor.cluster.clone()))
    }

    fn id_of(&self, host: Host) -> Result<ConductorId, &'static str> {
        let conductor = self.conductors().remove(&host).ok_or("it does not run")?;
        Ok(conductor.cluster.conductor())
    }
}

/// The processes whose conductor has started.
fn running<'a>(all: impl Iterator<Item = &'a Process>) -> Vec<(&'a Process, Conductor)> {
    let all = all.filter_map(|process| Some((process, process.conductor()?)));
    all.collect()
}
