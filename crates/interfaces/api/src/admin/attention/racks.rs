//! Tells the failure of a rack, such as that of its cooling, from the failures of single machines.

use super::RACK_MIN;
use crate::admin::trouble::bad_health;
use baton_model::ids::{NodeId, WallMs};
use baton_model::machine::Health;
use baton_model::node::rack;
use baton_model::node::record::Onsets;
use baton_model::state::ClusterState;
use std::collections::{BTreeMap, BTreeSet};

/// Without cooling, the machines of a rack overheat within minutes of each other. Parts fail weeks
/// apart.
const TOGETHER_MS: u64 = 30 * 60_000;

/// Returns the machines whose health has become critical together with others in their rack.
pub(super) fn failing_together(state: &ClusterState) -> BTreeSet<NodeId> {
    let mut racks = BTreeMap::<_, Vec<(WallMs, NodeId)>>::new();
    for node in state.nodes() {
        if bad_health(node) == Some(Health::Critical)
            && !node.has_failed_part
            && let Some(since) = Onsets::of(node).health
        {
            racks.entry(node.rack()).or_default().push((since, node.id));
        }
    }
    racks.remove(rack::UNKNOWN);
    let mut found = BTreeSet::new();
    for mut nodes in racks.into_values() {
        nodes.sort_unstable();
        for group in nodes.windows(usize::try_from(RACK_MIN).unwrap_or(usize::MAX)) {
            if let [(first, _), .., (last, _)] = group
                && last.0 - first.0 <= TOGETHER_MS
            {
                found.extend(group.iter().map(|(_, node)| *node));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::super::{Reported, scan};
    use super::*;
    use baton_model::node::kept::Kept;
    use baton_model::node::record::NodeRecord;
    use baton_model::state::Stored;

    #[test]
    fn only_machines_of_one_rack_that_fail_together_are_a_problem_of_the_rack() {
        for (racks, minutes_apart, has_failed_part, is_rack) in [
            (["r1", "r1", "r1"], 5, false, true),
            (["r1", "r1", "r2"], 5, false, false),
            (["r1", "r1", "r1"], 600, false, false),
            (["r1", "r1", "r1"], 5, true, false),
        ] {
            let nodes = (0..).zip(racks).map(|(number, rack): (u64, _)| {
                let id = NodeId(uuid::Uuid::from_u128(number.into()));
                let mut node = NodeRecord::new(id, "ipmi".into(), WallMs(0));
                node.kept.update(Kept::field("health", &"Critical".into()));
                (node.rack_name, node.serial) = (Some(rack.into()), number);
                node.updated_at = Some(WallMs(number * minutes_apart * 60_000));
                node.has_failed_part = has_failed_part;
                Stored::Node(node.into())
            });
            let found = scan(
                &ClusterState::restore(nodes),
                &Reported::default(),
                WallMs(0),
            )
            .0;
            let found = found.iter().find(|one| one.cause == "rack_health");
            assert_eq!(
                found.map(|one| one.headline.as_str()),
                is_rack.then_some("3 machines: hardware health Critical at the same time in r1")
            );
        }
    }
}
