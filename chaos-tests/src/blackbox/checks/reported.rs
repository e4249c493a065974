//! Checks that `baton status` lists a problem whenever a machine does not obey, with or without a
//! healthy majority.

use super::obeyed::describe;
use crate::blackbox::world::{Probe, ProbeResult, Records};

pub(super) fn check(records: &Records) -> Vec<String> {
    let violation = |probe: &Probe| {
        let status = match &probe.result {
            ProbeResult::Failed(Ok(problems)) if problems.is_empty() => {
                "listed no problem".to_owned()
            }
            ProbeResult::Failed(Err(error)) => format!("failed: {error}"),
            ProbeResult::Failed(Ok(_)) | ProbeResult::ObeyedAfter(_) => return None,
        };
        Some(format!(
            "{}, and `baton status` {status}",
            describe(records, probe)
        ))
    };
    records.probes.iter().filter_map(violation).collect()
}
