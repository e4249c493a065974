//! Tracks how recently the power state of each machine was confirmed, to show whether power sync
//! keeps up. A node is *stale* if its [age](baton_model::port::freshness) exceeds a limit.
//!
//! The actor that manages a node records each confirmation here. A report is built in one pass over
//! all nodes. Only nodes that power sync reads can be stale, so a node in manual maintenance or in
//! `enroll` never is.

use baton_model::duration::millis;
use baton_model::env::Mono;
use baton_model::ids::NodeId;
use baton_model::machine::Coverage;
use baton_model::port::freshness::{BY_SECOND, FreshnessReport, StaleNode};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

/// Which mechanism reads a node's power state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Watch {
    /// None: the node is in manual maintenance or in a state that power sync skips, or power sync
    /// is off.
    #[default]
    Nobody,
    /// Power sync.
    Sync,
    /// Fault recovery, which polls the BMC of a node in maintenance because of a fault. The fault
    /// is already reported, so the node is not also counted as stale.
    Recovery,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    watch: Watch,
    confirmed: Option<Mono>,
    coverage: Coverage,
    /// When power sync began to read this node. It is reset when `confirmed` goes back to `None`.
    since: Mono,
}

/// The freshness of all nodes that this conductor owns.
#[derive(Debug, Default)]
pub struct Freshness(BTreeMap<NodeId, Entry>);

impl Freshness {
    /// Creates a tracker without nodes.
    #[must_use]
    pub const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Updates the entry of an owned node.
    pub fn update(&mut self, now: Mono, node: NodeId, watch: Watch, confirmed: Option<Mono>) {
        let entry = self.0.entry(node).or_insert(Entry {
            watch: Watch::Nobody,
            confirmed: None,
            coverage: Coverage::default(),
            since: now,
        });
        let is_withdrawn = entry.confirmed.is_some() && confirmed.is_none();
        if entry.watch != Watch::Sync || is_withdrawn {
            entry.since = now;
        }
        (entry.watch, entry.confirmed) = (watch, confirmed);
    }

    /// Notes how this conductor learns of a power change of a node that has an entry.
    pub fn set_coverage(&mut self, node: NodeId, coverage: Coverage) {
        if let Some(entry) = self.0.get_mut(&node) {
            entry.coverage = coverage;
        }
    }

    /// Removes a node that this conductor no longer owns.
    pub fn remove(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Returns a report that lists the stalest nodes (at most `worst` of them) and counts the nodes
    /// whose age exceeds `stale_after`.
    #[must_use]
    pub fn report(&self, now: Mono, worst: usize, stale_after: Duration) -> FreshnessReport {
        let mut report = FreshnessReport::default();
        // The node actors wait for this function, so it sorts few rows and counts in an array.
        let mut by_second = vec![0; usize::try_from(BY_SECOND).unwrap_or(0)];
        let mut stalest = BinaryHeap::new();
        for (node, entry) in &self.0 {
            report.streams += u64::from(entry.coverage == Coverage::Stream);
            report.subscriptions += u64::from(entry.coverage == Coverage::Subscription);
            match entry.watch {
                Watch::Nobody => report.unwatched += 1,
                Watch::Recovery => report.recovering += 1,
                Watch::Sync => {
                    let age = now.since(entry.confirmed.unwrap_or(entry.since));
                    let age_ms = millis(age);
                    // Power sync pauses for a node, for example while a deployment waits for the
                    // machine. Such a pause must not make the node stale, so count only the time
                    // since power sync resumed.
                    let late = age.min(now.since(entry.since));
                    report.stale += u64::from(late > stale_after);
                    if entry.confirmed.is_some() {
                        let second = usize::try_from(age.as_secs()).ok();
                        match second.and_then(|second| by_second.get_mut(second)) {
                            Some(count) => *count += 1,
                            None => report.ages.add(age.as_secs(), 1),
                        }
                        report.oldest_ms = report.oldest_ms.max(Some(age_ms));
                    } else {
                        report.unconfirmed += 1;
                    }
                    let rank = (entry.confirmed.is_some(), Reverse(age_ms), *node);
                    if stalest.len() < worst {
                        stalest.push(rank);
                    } else if let Some(mut last) = stalest.peek_mut().filter(|last| rank < **last) {
                        *last = rank;
                    }
                }
            }
        }
        for (age_s, count) in (0..).zip(by_second).filter(|(_, count)| *count > 0) {
            report.ages.add(age_s, count);
        }
        let rows = stalest.into_sorted_vec().into_iter();
        let rows = rows.map(|(confirmed, Reverse(age_ms), node)| StaleNode {
            node,
            age_ms,
            confirmed,
        });
        report.worst = rows.collect();
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use uuid::Uuid;

    const AFTER: Duration = Duration::from_secs(300);

    fn node(n: u128) -> NodeId {
        NodeId(Uuid::from_u128(n))
    }

    fn at(seconds: u64) -> Mono {
        Mono(seconds * 1000)
    }

    #[test]
    fn report_lists_unconfirmed_nodes_then_the_stalest() {
        let mut all = Freshness::new();
        for n in 0..5u64 {
            let confirmed = (n > 0).then(|| at(n * 100));
            let noted = confirmed.unwrap_or(at(500));
            all.update(noted, node(u128::from(n)), Watch::Sync, confirmed);
        }
        let report = all.report(at(600), 3, AFTER);
        let worst: Vec<_> = report
            .worst
            .iter()
            .map(|row| (row.node, row.age_ms, row.confirmed))
            .collect();
        assert_eq!(
            worst,
            [
                (node(0), 100_000, false),
                (node(1), 500_000, true),
                (node(2), 400_000, true)
            ]
        );
        assert_eq!(
            (report.stale, report.unconfirmed, report.oldest_ms),
            (2, 1, Some(500_000))
        );
        assert_eq!(
            (report.ages.at(500), report.ages.at(1000)),
            (Some(300), Some(500))
        );
        assert_eq!(report.ages.within(300), 2);
    }

    #[test]
    fn an_unwatched_node_is_not_stale() {
        let mut all = Freshness::new();
        let one = node(1);
        all.update(at(0), one, Watch::Sync, Some(at(0)));
        all.update(at(9), one, Watch::Nobody, Some(at(0)));
        let report = all.report(at(9000), 9, AFTER);
        assert_eq!(
            (report.stale, report.unwatched, report.worst.len()),
            (0, 1, 0)
        );
        // Power sync resumes for the node. The last confirmation is old, but the node only becomes
        // stale when `AFTER` has passed since the resumption.
        all.update(at(9000), one, Watch::Sync, Some(at(0)));
        all.update(at(9100), one, Watch::Sync, Some(at(0)));
        let report = all.report(at(9300), 9, AFTER);
        assert_eq!((report.stale, report.oldest_ms), (0, Some(9_300_000)));
        assert_eq!(all.report(at(9301), 9, AFTER).stale, 1);
        all.update(at(9301), one, Watch::Recovery, Some(at(0)));
        let report = all.report(at(9301), 9, AFTER);
        assert_eq!((report.stale, report.recovering), (0, 1));
        all.remove(one);
        assert_eq!(all.report(at(9301), 9, AFTER), FreshnessReport::default());
    }

    proptest! {
        /// After any sequence of events, the report equals a recount of the entries.
        #[test]
        fn the_counts_are_those_of_the_entries(events in proptest::collection::vec((0..6usize, 0..4u8, 0..50u64), 1..200)) {
            let mut all = Freshness::new();
            let mut model: Vec<Option<(Watch, Option<Mono>)>> = vec![None; 6];
            for (step, (who, what, when)) in events.into_iter().enumerate() {
                let now = at(u64::try_from(step).unwrap() + 50);
                let id = node(who as u128);
                if what == 3 {
                    all.remove(id);
                    model[who] = None;
                } else {
                    let watch = [Watch::Nobody, Watch::Sync, Watch::Recovery][usize::from(what)];
                    let confirmed = (when % 3 > 0).then(|| at(when));
                    all.update(now, id, watch, confirmed);
                    model[who] = Some((watch, confirmed));
                }
                let count = |wanted: &dyn Fn(Watch, Option<Mono>) -> bool| {
                    model.iter().flatten().filter(|(watch, confirmed)| wanted(*watch, *confirmed)).count() as u64
                };
                let report = all.report(now, 9, AFTER);
                prop_assert_eq!(report.ages.count(), count(&|watch, confirmed| watch == Watch::Sync && confirmed.is_some()));
                prop_assert_eq!(report.unconfirmed, count(&|watch, confirmed| watch == Watch::Sync && confirmed.is_none()));
                prop_assert_eq!(report.recovering, count(&|watch, _| watch == Watch::Recovery));
                prop_assert_eq!(report.unwatched, count(&|watch, _| watch == Watch::Nobody));
                prop_assert_eq!(report.worst.len() as u64, report.ages.count() + report.unconfirmed);
            }
        }
    }
}
