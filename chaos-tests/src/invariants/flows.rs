//! The invariants of the `baton-flows` crate hold for each machine that runs flows (cleaning,
//! deployment, service). They are checked after each call that the machine receives, after each
//! committed change of its node's record, and at the end of the run.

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
    seen.concat()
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
