//! What conductors report to each other about the *ages* of their nodes: the times since the BMCs
//! last confirmed the power states.

use crate::ids::NodeId;
use crate::level::Since;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Ages up to this many seconds have a resolution of one second. It is five times the usual
/// interval of power sync.
pub const BY_SECOND: u64 = 600;
/// Greater ages have a resolution of one minute, and are capped at this value (one day).
const AGE_MAX_S: u64 = 86_400;

/// A histogram of ages: maps each age in seconds to the number of nodes with that age.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Ages(BTreeMap<u64, u64>);

impl Ages {
    /// Counts `count` more nodes of this age.
    pub fn add(&mut self, age_s: u64, count: u64) {
        let age = if age_s <= BY_SECOND {
            age_s
        } else {
            age_s.div_ceil(60).saturating_mul(60).min(AGE_MAX_S)
        };
        *self.0.entry(age).or_default() += count;
    }

    /// Adds the counts of another conductor.
    pub fn merge(&mut self, other: &Self) {
        for (age, count) in &other.0 {
            *self.0.entry(*age).or_default() += count;
        }
    }

    /// How many nodes there are.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.values().sum()
    }

    /// Returns the number of nodes whose age is at most `age_s`.
    #[must_use]
    pub fn within(&self, age_s: u64) -> u64 {
        self.0.range(..=age_s).map(|(_, count)| count).sum()
    }

    /// Returns the quantile: the age in seconds that `permille` thousandths of the nodes do not
    /// exceed.
    #[must_use]
    pub fn at(&self, permille: u64) -> Option<u64> {
        let rank = self
            .count()
            .saturating_mul(permille.min(1000))
            .div_ceil(1000);
        let mut seen = 0;
        self.0.iter().find_map(|(age, count)| {
            seen += count;
            (seen >= rank.max(1)).then_some(*age)
        })
    }
}

/// A snapshot of the freshness of one conductor's nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FreshnessReport {
    /// The ages of the nodes that power sync reads and that have been confirmed at least once.
    pub ages: Ages,
    /// The greatest of these ages, not rounded.
    pub oldest_ms: Option<u64>,
    /// The number of nodes that power sync reads and whose state this conductor has never
    /// confirmed.
    pub unconfirmed: u64,
    /// The number of nodes with a fault, which fault recovery reads instead of power sync.
    pub recovering: u64,
    /// The number of nodes that neither power sync nor fault recovery reads.
    pub unwatched: u64,
    /// The number of nodes whose age exceeds the `stale_after` of the report. Only the time since
    /// power sync began to read a node counts towards that age.
    pub stale: u64,
    /// The stalest nodes; those that were never confirmed come first.
    pub worst: Vec<StaleNode>,
    /// The number of nodes with an open event stream.
    #[serde(with = "Since::<3>")]
    pub streams: u64,
    /// The number of nodes whose BMCs push events.
    #[serde(with = "Since::<3>")]
    pub subscriptions: u64,
}

/// One node in `FreshnessReport::worst`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StaleNode {
    /// The node.
    pub node: NodeId,
    /// Milliseconds since the last confirmation, or since the wait for the first one began.
    pub age_ms: u64,
    /// Whether this conductor has ever confirmed the node's power state.
    pub confirmed: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_of_several_conductors_add_up() {
        let mut sum = Ages::default();
        for ages in [&[(1, 2), (700, 1)][..], &[(1, 1), (1_000_000, 1)]] {
            let mut one = Ages::default();
            for (age, count) in ages {
                one.add(*age, *count);
            }
            sum.merge(&one);
        }
        assert_eq!(
            (sum.count(), sum.within(1), sum.at(1000)),
            (5, 3, Some(86_400))
        );
    }
}
