//! The event log of a simulated BMC, shared by IPMI and Redfish. It has an entry for each hardware
//! part, such as a fan, that has failed.

use crate::fault::Part;
use baton_model::env::Mono;

/// Maximum number of entries; a full log drops new entries. The limit keeps entry numbers within
/// one byte.
const ENTRIES_MAX: usize = 200;
/// The clock of the BMC is never set; it starts on 1 January 2020.
const CLOCK_START: u32 = 1_577_836_800;

/// The failed parts, oldest failure first. The number is the time of the failure, in seconds
/// since 1970.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventLog(pub(crate) Vec<(Part, u32)>);

impl EventLog {
    pub(crate) fn add(&mut self, now: Mono, part: Part) {
        let seconds = u32::try_from(now.0 / 1000).unwrap_or(0);
        self.0.push((part, CLOCK_START.saturating_add(seconds)));
        self.0.truncate(ENTRIES_MAX);
    }
}
