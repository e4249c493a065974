//! The invariants of `baton-flows` hold for each machine that runs flows: after each call, after
//! each committed change of its record, and in the stable state at the end.

use super::{moment, short};
use crate::world::World;

pub(super) fn check(world: &World) -> Vec<String> {
    let seen = world.fleet().each(|machine| {
        let name = short(machine.node().id);
        let violations = machine.violations.iter();
        violations
            .map(|(at, violation)| format!("{violation} (node {name} at {})", moment(*at)))
            .collect::<Vec<_>>()
    });
    seen.into_iter().flatten().chain(unsettled(world)).collect()
}

/// Describes each machine that has not reached a clean stable state.
#[must_use]
pub fn unsettled(world: &World) -> Vec<String> {
    let wrong = world.fleet().each(|machine| {
        let (name, violation) = (short(machine.node().id), machine.at_rest().err()?);
        Some(format!("{violation} (node {name} in the end)"))
    });
    wrong.into_iter().flatten().collect()
}
