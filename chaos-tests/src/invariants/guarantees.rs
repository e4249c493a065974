//! The guarantees of the manual hold for each machine that runs flows. The judge is the one of the
//! sequences of events (`baton_flows::judge`).

use super::{moment, short};
use crate::world::World;

pub(super) fn check(world: &World) -> Vec<String> {
    let wrong = world.fleet().each(|machine| {
        let guarantee = machine.final_judge().verdict().err()?;
        let name = short(machine.node().id);
        let when = machine.violated_at.map(|at| format!("at {}", moment(at)));
        let when = when.unwrap_or_else(|| "in the end".to_owned());
        Some(format!("{guarantee} is violated (node {name} {when})"))
    });
    wrong.into_iter().flatten().collect()
}
