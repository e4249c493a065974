//! The other checks of flows had something to check: flows were accepted and completed.

use crate::blackbox::flows::{Flow, Kind};
use crate::blackbox::history::Seconds;
use crate::blackbox::world::{Records, World};

pub(super) fn check(world: &World, records: &Records) -> Vec<String> {
    // An operator asks only for what the state of its node allows.
    let refused = records.refusals.iter();
    let refused = refused.map(|(at, text)| format!("refused at {} s: {text}", Seconds(*at)));
    let mut wrong: Vec<String> = refused.collect();
    // These two do nothing with a machine.
    let counts =
        |flow: &Flow| flow.is_completed() && ![Kind::Manage, Kind::Adopt].contains(&flow.kind);
    if !world.fleet.nodes.is_empty() && !records.flows.iter().any(counts) {
        wrong.push("no flow was completed".to_owned());
    }
    wrong
}
