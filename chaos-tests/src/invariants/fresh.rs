//! After everything has healed, each node's conductor again reads the machine's power state at the
//! sync interval.

use super::short;
use crate::settings::SYNC_INTERVAL;
use crate::world::World;
use std::time::Duration;

/// The maximum age of the last read. It is two sync intervals, because one interval can have begun
/// right before the run ended, and a read can need a retry.
const READ_WITHIN: Duration = SYNC_INTERVAL.saturating_mul(2);

pub(super) fn check(world: &World) -> Vec<String> {
    let conductors = world.conductors();
    let mut wrong = Vec::new();
    for (node, address) in world.workload.nodes() {
        let owner = conductors.iter().find(|(_, conductor)| {
            let state = conductor.state.read();
            let owner = state.node(*node).and_then(|record| state.owner(record));
            owner == Some(conductor.cluster.conductor())
        });
        let Some((owner, _)) = owner else {
            continue;
        };
        let read = world
            .farm()
            .with_machine(address, |machine| machine.read_by(*owner));
        let age = read.flatten();
        let age = age.map(|at| Duration::from_millis(world.now().saturating_sub(at)));
        if age.is_none_or(|age| age > READ_WITHIN) {
            wrong.push(format!(
                "node {} was read by its owner, conductor {owner}, {}",
                short(*node),
                age.map_or_else(|| "never".to_owned(), |age| format!("{age:?} ago"))
            ));
        }
    }
    wrong
}
