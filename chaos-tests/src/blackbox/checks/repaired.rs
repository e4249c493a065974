//! Checks that no large field is lost while one member has a good copy: each member serves the
//! field, and has it whole on its own disk again.

use crate::blackbox::world::{Records, ValueCheck};

pub(super) fn check(records: &Records) -> Vec<String> {
    let violation = |check: &ValueCheck| {
        let (fault, nodes) = (records.fault_at(check.start), check.missing.join(", "));
        format!(
            "{fault}: c{} lacks the config drives of {nodes}",
            check.member
        )
    };
    let failed = records
        .value_checks
        .iter()
        .filter(|check| !check.missing.is_empty());
    failed.map(violation).collect()
}
