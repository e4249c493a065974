//! Checks that permitted requests end no conductor, even if its memory is limited. Nor do damaged
//! large fields and directories that hang.

use crate::blackbox::history::Seconds;
use crate::blackbox::world::{Event, Records};

pub(super) fn check(records: &Records) -> Vec<String> {
    let violation = |exit: &Event| {
        let (fault, at) = (records.fault_at(exit.at), Seconds(exit.at));
        let must_survive = [
            "large values",
            "memory limit",
            "damaged values",
            "hung directories",
        ]
        .contains(&fault);
        must_survive.then(|| format!("{fault}: at {at} s, c{} {}", exit.member, exit.text))
    };
    records.exits.iter().filter_map(violation).collect()
}
