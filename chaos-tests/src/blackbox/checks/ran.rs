//! Checks that provisioning flows (deployments, cleanings and so on) were accepted, and that at
//! least one completed. Otherwise the other checks of flows would pass without testing anything.

use crate::blackbox::flows::{Flow, Kind};
use crate::blackbox::history::Seconds;
use crate::blackbox::world::{Records, World};

pub(super) fn check(world: &World, records: &Records) -> Vec<String> {
    // Every refusal is a violation, because the simulated operators request only flows that the
    // node's state allows.
    let refused = records.refusals.iter();
    let refused = refused.map(|(at, text)| format!("refused at {} s: {text}", Seconds(*at)));
    let mut wrong: Vec<String> = refused.collect();
    // `manage` and `adopt` do nothing with a machine, so they do not count.
    let counts =
        |flow: &Flow| flow.is_completed() && ![Kind::Manage, Kind::Adopt].contains(&flow.kind);
    if !world.fleet.nodes.is_empty() && !records.flows.iter().any(counts) {
        wrong.push("no flow was completed".to_owned());
    }
    wrong
}
