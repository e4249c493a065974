//! Checks that with a healthy majority, each machine obeys a power request in time, while the
//! fault lasts. Only the machine counts, and not the response of baton.

use crate::blackbox::history::Seconds;
use crate::blackbox::probes::LIMIT_MS;
use crate::blackbox::world::{Probe, ProbeResult, Records};

pub(super) fn check(records: &Records) -> Vec<String> {
    let violation = |probe: &Probe| match &probe.result {
        ProbeResult::Failed(status) if probe.has_majority => {
            let (failure, response) = (describe(records, probe), &probe.response);
            Some(format!(
                "{failure}; last response: {response:?}; status: {status:?}"
            ))
        }
        ProbeResult::Failed(_) | ProbeResult::ObeyedAfter(_) => None,
    };
    records.probes.iter().filter_map(violation).collect()
}

/// Describes a probe that has failed.
pub(super) fn describe(records: &Records, probe: &Probe) -> String {
    format!(
        "{}: m{} did not obey within {} s, asked through c{} from {} s on",
        records.fault_at(probe.start),
        probe.machine,
        LIMIT_MS / 1000,
        probe.member,
        Seconds(probe.start)
    )
}
