//! Nothing that was confirmed before an emergency stop starts a machine after its stop was
//! reported. The simulation requests nothing for a machine after its stop, so every start counts.

use super::{moment, short};
use crate::world::World;

pub(super) fn check(world: &World) -> Vec<String> {
    let wrong = world.fleet().each(|machine| {
        let (name, stopped) = (short(machine.node().id), machine.stopped_at?);
        let what = match machine.starts().find(|start| start.at >= stopped) {
            Some(start) => format!("was started at {}", moment(start.at)),
            None if machine.hardware().is_on() => "was on".to_owned(),
            None => return None,
        };
        let stopped = moment(stopped);
        Some(format!(
            "machine {name} was reported as stopped at {stopped}, and {what}"
        ))
    });
    wrong.into_iter().flatten().collect()
}
