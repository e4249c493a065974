//! Tracks how long machines take from boot until the deploy agent first contacts the conductor. A
//! boot that takes much longer than usual is considered hung.
//!
//! Boot times are grouped by *kind* of machine: the combination of resource class and boot
//! interface. Each conductor measures its own machines, and keeps the times only in memory.

use baton_model::node::record::NodeRecord;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The number of recent boot times that are kept per kind of machine. A new ramdisk can change the
/// boot time. The number is small so that one day's deployments replace all times that were
/// measured with the old ramdisk.
const BOOTS: usize = 16;
/// Minimum number of boots for an estimate.
const BOOTS_MIN: usize = 3;
/// Limit of kinds of machines that are tracked.
const KINDS_MAX: usize = 1000;

/// The durations of recent boots, by kind of machine.
#[derive(Debug, Default)]
pub struct BootTimes(BTreeMap<Box<str>, VecDeque<Duration>>);

fn kind(node: &NodeRecord) -> Box<str> {
    let class = node.resource_class.as_deref().unwrap_or_default();
    format!("{class} {}", node.interfaces.boot).into()
}

impl BootTimes {
    /// Records the duration of a boot.
    pub fn learn(&mut self, node: &NodeRecord, took: Duration) {
        if self.0.len() >= KINDS_MAX {
            self.0.clear();
        }
        let times = self.0.entry(kind(node)).or_default();
        if times.len() >= BOOTS {
            times.pop_front();
        }
        times.push_back(took);
    }

    /// Returns the longest recent boot time of this kind of machine.
    #[must_use]
    pub fn usual(&self, node: &NodeRecord) -> Option<Duration> {
        let times = self.0.get(&kind(node))?;
        times
            .iter()
            .max()
            .copied()
            .filter(|_| times.len() >= BOOTS_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::{NodeId, WallMs};
    use uuid::Uuid;

    #[test]
    fn the_last_boots_of_a_kind_tell_what_is_usual() {
        let mut node = NodeRecord::new(NodeId(Uuid::nil()), "ipmi".into(), WallMs(0));
        let mut times = BootTimes::default();
        let mut usual = Vec::new();
        for seconds in [300, 100, 110] {
            usual.push(times.usual(&node));
            times.learn(&node, Duration::from_secs(seconds));
        }
        assert_eq!(usual, [None; 3]);
        assert_eq!(times.usual(&node), Some(Duration::from_secs(300)));
        for _ in 0..BOOTS {
            times.learn(&node, Duration::from_secs(90));
        }
        assert_eq!(times.usual(&node), Some(Duration::from_secs(90)));
        node.resource_class = Some("other".into());
        assert_eq!(times.usual(&node), None);
    }
}
