//! Checks that no conductor switches a machine while power corrections are on hold. The machines of
//! the clients are exempt, because a hold does not stop requests.

use crate::blackbox::history::Seconds;
use crate::blackbox::services::{Entry, MACHINES, PowerActivity};
use crate::blackbox::world::Records;

pub(super) fn check(records: &Records) -> Vec<String> {
    let violation = |entry: &Entry| {
        let (PowerActivity::Edge(edge), Some(by)) = (&entry.event, entry.by) else {
            return None;
        };
        let is_held = records.holds.iter().any(|hold| hold.contains(&entry.at));
        (is_held && entry.machine >= MACHINES).then(|| {
            format!(
                "{}: c{by} switched m{} {edge} at {} s, during a hold",
                records.fault_at(entry.at),
                entry.machine,
                Seconds(entry.at)
            )
        })
    };
    records.journal.iter().filter_map(violation).collect()
}
