//! Measures takeovers. After a cluster member has become unavailable, the other members report for
//! a while that its nodes have no live conductor (owner). This module computes for how long.

use super::history::Ms;
use super::world::{Injection, Records, Sample};

/// A member that was killed, paused or cut off while it owned nodes.
pub(super) struct Absence<'a> {
    pub(super) injection: &'a Injection,
    pub(super) member: usize,
    /// The time until the other members owned all nodes; `None` if that did not happen during the
    /// fault.
    pub(super) taken_after: Option<Ms>,
}

/// Returns all absences of members, the earliest first.
pub(super) fn of(records: &Records) -> impl Iterator<Item = Absence<'_>> {
    let injections = records.injections.iter();
    let away = injections.filter(|one| ["kill", "pause", "isolate"].contains(&one.name));
    away.filter_map(|injection| {
        let member = *injection.members.first()?;
        let others = || records.samples.iter().filter(|sample| sample.by != member);
        let owns = |sample: &Sample| sample.owned.get(&member).is_some_and(|nodes| *nodes > 0);
        let before = others().filter(|sample| sample.at < injection.start);
        let before = before.max_by_key(|sample| sample.at)?;
        if !owns(before) || before.unowned > 0 || before.leader.is_none() {
            return None;
        }
        let during = others().filter(|one| (injection.start..injection.end).contains(&one.at));
        let taken = during.filter(|sample| !owns(sample) && sample.unowned == 0);
        Some(Absence {
            injection,
            member,
            taken_after: taken.map(|sample| sample.at - injection.start).min(),
        })
    })
}
