//! The checks of a round (one test of a new cluster under injected faults). Each check reads what
//! was recorded during the round, and returns messages that name the node, the time and the cluster
//! members of each violation.

mod acknowledged;
mod active;
mod asked_for;
mod at_rest;
mod cleaned;
mod ended;
mod held;
mod jobs;
mod linearizable;
mod networks;
mod notified;
mod obeyed;
mod one_owner;
mod ran;
mod repaired;
mod reported;
mod stays_on;
mod survived;
mod taken_over;
#[cfg(test)]
mod tests;
mod zones;

use super::flows::Flow;
use super::world::{Final, Records, World};
use serde::Serialize;

/// How many violations of one check are reported. The first ones are usually the cause of the rest.
const KEPT: usize = 8;

/// A violation that a check has found.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Violation {
    /// The check that found it.
    pub(super) check: &'static str,
    pub(super) what: String,
}

type Check = fn(&World, &Records, &Final) -> Vec<String>;

/// All checks, by their names.
pub(super) const CHECKS: &[(&str, Check)] = &[
    ("acknowledged", |_, records, last| {
        acknowledged::check(records, last)
    }),
    ("linearizable", |_, records, _| linearizable::check(records)),
    ("one_owner", |_, records, _| one_owner::check(records)),
    ("asked_for", |_, records, _| asked_for::check(records)),
    ("ended", |_, records, _| ended::check(records)),
    ("notified", notified::check),
    ("taken_over", |_, records, _| taken_over::check(records)),
    ("obeyed", |_, records, _| obeyed::check(records)),
    ("reported", |_, records, _| reported::check(records)),
    ("held", |_, records, _| held::check(records)),
    ("survived", |_, records, _| survived::check(records)),
    ("repaired", |_, records, _| repaired::check(records)),
    ("healed", |_, _, last| last.unhealed.clone()),
    ("ran", |world, records, _| ran::check(world, records)),
    ("cleaned", |_, records, _| {
        each_flow(records, cleaned::check)
    }),
    ("active", |_, records, _| each_flow(records, active::check)),
    ("jobs", |_, records, _| each_flow(records, jobs::check)),
    ("stays_on", |_, records, _| {
        each_flow(records, stays_on::check)
    }),
    ("one_tenant", |_, _, last| {
        networks::two_tenants(&last.networks)
    }),
    ("no_port_left", |_, records, _| {
        each_flow(records, networks::left_behind)
    }),
    ("at_rest", |_, records, _| {
        each_flow(records, |flow| at_rest::check(records, flow))
    }),
];

fn each_flow(records: &Records, check: impl Fn(&Flow) -> Option<String>) -> Vec<String> {
    let wrong = |flow| check(flow).map(|problem| format!("{flow}: {problem}"));
    records.flows.iter().filter_map(wrong).collect()
}

/// Whether the node is `active` although its machine fails the `active` check.
pub(super) fn is_not_active(flow: &Flow) -> bool {
    active::check(flow).is_some()
}

/// Whether the machine or its networks do not yet match the provision state in which a provisioning
/// operation (`flow`) has ended.
pub(super) fn is_unsettled(flow: &Flow) -> bool {
    is_not_active(flow) || networks::left_behind(flow).is_some()
}

/// Runs all checks on a round and returns their violations.
pub(super) fn judge(world: &World, last: &Final) -> Vec<Violation> {
    let records = world.records();
    let mut violations = Vec::new();
    for (name, check) in CHECKS {
        let found = check(world, &records, last);
        let more = found.len().saturating_sub(KEPT);
        violations.extend(
            found
                .into_iter()
                .take(KEPT)
                .map(|what| Violation { check: name, what }),
        );
        if more > 0 {
            violations.push(Violation {
                check: name,
                what: format!("and {more} more"),
            });
        }
    }
    violations
}
