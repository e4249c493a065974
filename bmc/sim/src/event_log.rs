//! The event log of a simulated BMC, for both of its faces: an entry for each part that has broken.

use crate::fault::Part;
use baton_model::env::Mono;

/// A full log takes no more entries. Their numbers fit into a byte.
const ENTRIES_MAX: usize = 200;
/// Nobody has set the clock of the BMC. It starts on 1 January 2020.
const CLOCK_START: u32 = 1_577_836_800;

/// What broke, and when in seconds since 1970; the oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventLog(pub(crate) Vec<(Part, u32)>);

impl EventLog {
    pub(crate) fn add(&mut self, now: Mono, part: Part) {
        let seconds = u32::try_from(now.0 / 1000).unwrap_or(0);
        self.0.push((part, CLOCK_START.saturating_add(seconds)));
        self.0.truncate(ENTRIES_MAX);
    }
}
