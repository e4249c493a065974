//! What a conductor knows about the leak detectors of a machine, and when it searches for them. The
//! search runs outside power requests, so that the check before a start only reads them (ADR 71).

use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::machine::{Call, Faults, LeakDetectors};
use baton_model::node::record::NodeRecord;
use std::time::Duration;

/// The time limit of one call of the search. Power sync waits behind it; requests cancel it.
pub(crate) const SEARCH_LIMIT: Duration = Duration::from_secs(30);

/// The delay of the first search, which is no work for a takeover. It is also the pause after an
/// incomplete search, and then doubles each time.
const PAUSE_MIN: Duration = Duration::from_secs(30);

/// The pause after a complete search. New firmware can show further detectors.
const PAUSE_MAX: Duration = Duration::from_hours(24);

#[derive(Clone, Debug, Default)]
pub(crate) struct Detectors {
    /// What the BMC has shown this conductor; empty only after a complete search.
    found: Option<Box<LeakDetectors>>,
    /// `None` until the first search is scheduled.
    search_at: Option<Mono>,
    /// The number of searches since the last complete one.
    searches: u8,
}

impl Detectors {
    /// Returns the detectors that any conductor has found.
    pub(crate) fn known<'a>(&'a self, node: &'a NodeRecord) -> Option<&'a LeakDetectors> {
        let found = self.found.as_deref().filter(|found| !found.is_empty());
        found.or(node.leak_detectors.as_deref())
    }

    /// Whether a complete search has found none.
    pub(crate) fn are_absent(&self, node: &NodeRecord) -> bool {
        self.found.is_some() && self.known(node).is_none()
    }

    /// Returns the call that reads the detectors.
    pub(crate) fn call(&self, node: &NodeRecord) -> Call {
        let known = self.known(node).cloned().map(Box::new);
        known.map_or(Call::ReadLeaks, Call::ReadDetectors)
    }

    /// Takes the result of a read. An incomplete read can only add detectors.
    pub(crate) fn observe(&mut self, node: &NodeRecord, read: &Faults) {
        let known = self.known(node).filter(|_| read.may_lack_detectors);
        let paths = known.into_iter().chain([&read.detectors]);
        let all = LeakDetectors::from_iter(paths.flat_map(|one| one.paths().iter().cloned()));
        if !all.is_empty() || !read.may_lack_detectors && self.found.is_none() {
            self.found = Some(Box::new(all));
        }
    }

    /// Returns the change that stores the detectors for the next conductor.
    pub(crate) fn change(&self, node: &NodeRecord) -> Option<NodeChange> {
        let known = self.known(node);
        let new = known.filter(|_| known != node.leak_detectors.as_deref())?;
        Some(NodeChange::LeakDetectors(Box::new(new.clone())))
    }

    /// Returns whether a search is due, and then schedules the next one.
    pub(crate) fn begin_search(&mut self, now: Mono) -> bool {
        let is_due = *self.search_at.get_or_insert(now + PAUSE_MIN) <= now;
        if is_due {
            let pause = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(self.searches.into()));
            self.search_at = Some(now + pause.min(PAUSE_MAX));
            self.searches = self.searches.saturating_add(1);
        }
        is_due
    }

    /// Notes that a search has read all that the BMC lists.
    pub(crate) fn end_search(&mut self, now: Mono) {
        (self.search_at, self.searches) = (Some(now + PAUSE_MAX), 0);
    }

    /// Makes a search due, and checks search until it has ended.
    pub(crate) fn search_again(&mut self, now: Mono) {
        self.found.take_if(|found| found.is_empty());
        (self.search_at, self.searches) = (Some(now), 0);
    }
}
