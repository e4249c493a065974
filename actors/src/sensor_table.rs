//! The periodic sensor readings of this conductor's nodes, and their power consumption by rack.
//! The sums are updated with each reading, so that a report does not scan the nodes.

use baton_model::ids::NodeId;
use baton_model::machine::SensorSnapshot;
use baton_model::port::power::RackPower;
use std::collections::BTreeMap;

/// Maximum number of racks in a report: 400,000 machines in racks of 40, and about 400 KiB.
const RACKS_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct SensorTable {
    /// The readings and the rack of each node.
    nodes: BTreeMap<NodeId, (SensorSnapshot, Box<str>)>,
    racks: BTreeMap<Box<str>, RackPower>,
}

impl SensorTable {
    /// Replaces or removes the readings and the rack of a node.
    pub(crate) fn set(&mut self, node: NodeId, entry: Option<(SensorSnapshot, Box<str>)>) {
        if let Some((old, rack)) = self.nodes.remove(&node)
            && let Some(power) = old.consumption()
            && let Some(sum) = self.racks.get_mut(&rack)
        {
            sum.milliwatts -= power.thousandths();
            sum.nodes -= 1;
            if sum.nodes == 0 {
                self.racks.remove(&rack);
            }
        }
        if let Some((new, rack)) = &entry
            && let Some(power) = new.consumption()
        {
            let sum = self.racks.entry(rack.clone()).or_default();
            sum.milliwatts += power.thousandths();
            sum.nodes += 1;
        }
        self.nodes.extend(entry.map(|entry| (node, entry)));
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&SensorSnapshot> {
        self.nodes.get(&node).map(|(snapshot, _)| snapshot)
    }

    pub(crate) fn snapshots(&self) -> impl Iterator<Item = &SensorSnapshot> {
        self.nodes.values().map(|(snapshot, _)| snapshot)
    }

    pub(crate) fn racks(&self) -> Vec<(Box<str>, RackPower)> {
        let first = self.racks.iter().take(RACKS_MAX);
        first.map(|(name, sum)| (name.clone(), *sum)).collect()
    }
}
