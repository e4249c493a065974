//! Checks whether the history of one register is linearizable, provided that no value was written
//! twice.
//!
//! The method is from Gibbons and Korach, "Testing Shared Memories" (1997). A write and the reads
//! of its value form a group, which the paper calls a cluster. The group's zone is the time between
//! the earliest end and the latest start of its operations.
//! - In a forward zone, the earliest end comes first. The register must have held the value
//!   throughout the zone.
//! - In a backward zone, the latest start comes first. The register must have held the value at
//!   some moment of the zone.
//!
//! So two forward zones must not overlap, and a backward zone must not lie inside a forward zone.

use crate::blackbox::history::Ms;
use std::collections::BTreeMap;

/// A read or a write of a value.
#[derive(Clone, Debug)]
pub(super) struct Op<T> {
    pub(super) value: u64,
    pub(super) is_write: bool,
    pub(super) start: Ms,
    /// `Ms::MAX` for a write with an unknown outcome, which may take effect at any later time or
    /// never.
    pub(super) end: Ms,
    /// Identifies the operation in reports.
    pub(super) source: T,
}

struct Zone {
    first_end: (Ms, usize),
    last_start: (Ms, usize),
}

impl Zone {
    const fn is_forward(&self) -> bool {
        self.first_end.0 < self.last_start.0
    }
}

/// Returns the reason and the operations that contradict each other, or `None` if the history is
/// linearizable.
pub(super) fn contradiction<T>(ops: &[Op<T>]) -> Option<(&'static str, Vec<&T>)> {
    let mut clusters: BTreeMap<u64, (Option<usize>, Vec<usize>)> = BTreeMap::new();
    for (at, op) in ops.iter().enumerate() {
        let cluster = clusters.entry(op.value).or_default();
        if op.is_write {
            cluster.0 = Some(at);
        } else {
            cluster.1.push(at);
        }
    }
    let mut zones = Vec::new();
    for (write, reads) in clusters.values() {
        let Some(write) = *write else {
            let reads = reads.iter().map(|read| &ops[*read].source).collect();
            return Some(("a value was read that nobody wrote", reads));
        };
        if ops[write].end == Ms::MAX && reads.is_empty() {
            continue; // it need not have happened
        }
        if let Some(early) = reads.iter().find(|read| ops[**read].end < ops[write].start) {
            let both = vec![&ops[*early].source, &ops[write].source];
            return Some(("a value was read before it was written", both));
        }
        let all = || reads.iter().copied().chain([write]);
        zones.extend(Option::zip(
            all().map(|at| (ops[at].end, at)).min(),
            all().map(|at| (ops[at].start, at)).max(),
        ));
    }
    let mut zones: Vec<Zone> = zones
        .into_iter()
        .map(|(first_end, last_start)| Zone {
            first_end,
            last_start,
        })
        .collect();
    zones.sort_by_key(|zone| zone.first_end.0.min(zone.last_start.0));
    let show = |one: &Zone, other: &Zone| {
        let all = [
            one.first_end,
            one.last_start,
            other.first_end,
            other.last_start,
        ];
        all.map(|(_, at)| &ops[at].source).to_vec()
    };
    let forward: Vec<&Zone> = zones.iter().filter(|zone| zone.is_forward()).collect();
    for pair in forward.windows(2) {
        if let [one, other] = pair
            && other.first_end.0 < one.last_start.0
        {
            let what = "two values were both there before and after each other";
            return Some((what, show(one, other)));
        }
    }
    for zone in zones.iter().filter(|zone| !zone.is_forward()) {
        let around = forward.iter().find(|around| {
            around.first_end.0 < zone.last_start.0 && zone.first_end.0 < around.last_start.0
        });
        if let Some(around) = around {
            let what = "a value was there in the middle of another one's time";
            return Some((what, show(around, zone)));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(value: u64, start: Ms, end: Ms) -> Op<()> {
        Op {
            value,
            is_write: true,
            start,
            end,
            source: (),
        }
    }

    fn read(value: u64, start: Ms, end: Ms) -> Op<()> {
        Op {
            is_write: false,
            ..write(value, start, end)
        }
    }

    fn holds(ops: &[Op<()>]) -> bool {
        contradiction(ops).is_none()
    }

    #[test]
    fn an_order_is_found_where_there_is_one() {
        assert!(holds(&[
            write(0, 0, 0),
            write(1, 1, 5),
            read(0, 2, 3),
            read(1, 4, 6)
        ]));
        assert!(holds(&[
            write(0, 0, 0),
            write(1, 1, 9),
            write(2, 1, 9),
            read(2, 2, 3),
            read(1, 4, 5)
        ]));
    }

    #[test]
    fn a_lost_write_a_stale_read_and_a_value_that_comes_back_are_found() {
        assert!(!holds(&[write(0, 0, 0), write(1, 1, 2), read(0, 3, 4)]));
        assert!(!holds(&[
            write(0, 0, 0),
            write(1, 1, 9),
            read(1, 2, 3),
            read(0, 4, 5)
        ]));
        assert!(!holds(&[
            write(0, 0, 0),
            write(1, 1, 2),
            write(2, 3, 4),
            read(2, 5, 6),
            read(1, 7, 8)
        ]));
        assert!(!holds(&[write(0, 0, 0), read(3, 1, 2)]));
    }

    #[test]
    fn a_write_without_an_answer_may_have_happened_at_any_later_time_or_never() {
        let lost = write(1, 1, Ms::MAX);
        assert!(holds(&[write(0, 0, 0), lost.clone(), read(0, 5, 6)]));
        assert!(holds(&[
            write(0, 0, 0),
            lost.clone(),
            read(0, 5, 6),
            read(1, 7, 8)
        ]));
        assert!(!holds(&[
            write(0, 0, 0),
            lost,
            read(1, 5, 6),
            read(0, 7, 8)
        ]));
    }
}
