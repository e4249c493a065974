//! Checks that permitted requests end no conductor, even if its memory is limited.

use crate::blackbox::history::Seconds;
use crate::blackbox::world::{Event, Records};

pub(super) fn check(records: &Records) -> Vec<String> {
    let violation = |exit: &Event| {
        let (fault, at) = (records.fault_at(exit.at), Seconds(exit.at));
        let is_load = ["large values", "memory limit"].contains(&fault);
        is_load.then(|| format!("{fault}: at {at} s, c{} {}", exit.member, exit.text))
    };
    records.exits.iter().filter_map(violation).collect()
}
