//! Two invariants about power changes. Power sync corrects a machine by switching it back to its
//! recorded power state, and must not correct more machines than its limit allows. Also, the
//! power-ons of corrections and of bulk actions must keep a minimum interval.

use super::{moment, short};
use crate::world::World;
use baton_model::ids::NodeId;
use baton_model::node::intent::IntentKind;
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::settings::Safeguards;
use std::collections::BTreeSet;

/// A power change for which no client request was waiting: a correction, or the part of a bulk
/// action that concerns one machine.
struct Change {
    at: u64,
    node: NodeId,
    request: PowerRequest,
    /// Whether power sync started the change by itself, without an operator's decision.
    is_automatic: bool,
}

/// Returns every `Change` of the run, sorted by the time at which it locked its node.
fn changes(world: &World) -> Vec<Change> {
    let machines: BTreeSet<NodeId> = world.workload.nodes().iter().map(|(id, _)| *id).collect();
    let mut changes = Vec::new();
    for (node, versions) in world.oracle().nodes() {
        let records = versions.iter().filter(|_| machines.contains(&node));
        let records = records.filter_map(|version| Some((version.at, version.record.as_ref()?)));
        let mut last = None;
        for (at, record) in records {
            let Some(intent) = record.intent.as_ref() else {
                continue;
            };
            let is_new = last.replace(intent.id) != Some(intent.id);
            if let (
                true,
                None,
                IntentKind::Power {
                    request, caller, ..
                },
            ) = (is_new, &intent.request, &intent.kind)
            {
                changes.push(Change {
                    at,
                    node,
                    request: *request,
                    is_automatic: caller.is_none() && record.held.is_none(),
                });
            }
        }
    }
    changes.sort_by_key(|change| change.at);
    changes
}

/// Checks the limit on automatic corrections. One count over the whole run suffices, for two
/// reasons. First, a run is shorter than the time window to which the limit applies. Second, no
/// test script makes a machine differ from its record again after an operator has resumed
/// corrections.
pub(super) fn braked(world: &World) -> Vec<String> {
    let max = Safeguards::default().limit.map_or(0, |limit| limit.max);
    let automatic = changes(world).into_iter().filter(|one| one.is_automatic);
    let nodes: BTreeSet<NodeId> = automatic.map(|change| change.node).collect();
    let count = nodes.len();
    let too_many = count > max as usize;
    Vec::from_iter(
        too_many.then(|| format!("power sync corrected {count} machines; {max} are allowed")),
    )
}

/// Checks the minimum interval between power-ons in one rack. All simulated machines are in the
/// same rack, so the interval applies to every pair of power-ons.
pub(super) fn paced(world: &World) -> Vec<String> {
    let interval = Safeguards::default().start_interval;
    let mut starts = changes(world);
    starts.retain(|change| change.request.target() == PowerState::On);
    let pairs = starts.iter().zip(starts.iter().skip(1));
    pairs
        .filter(|(first, second)| u128::from(second.at - first.at) < interval.as_millis())
        .map(|(first, second)| {
            format!(
                "node {} began a start at {}, and node {} already at {}",
                short(first.node),
                moment(first.at),
                short(second.node),
                moment(second.at)
            )
        })
        .collect()
}
