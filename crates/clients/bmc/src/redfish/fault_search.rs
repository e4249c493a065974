//! The state of a search through the resources of a BMC for sensors, without its requests.

use crate::hazards::SOURCES_MAX;
use baton_model::machine::{BmcError, Sensor, SensorKind, SensorPart, SensorSource};
use std::time::Duration;
use tokio::time::Instant;

/// How long after its start a search can be continued: `SOURCES_MAX` requests of 1 s, with pauses.
/// After that, a chassis that was read first may have got a detector.
const CONTINUE_WITHIN: Duration = Duration::from_mins(30);

/// Which sensors are wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Scope {
    All,
    /// All but those of disks and memory, which forbid no start.
    Hazards,
    Leaks,
}

/// The progress and the result of a search.
#[derive(Default)]
pub(super) struct Search {
    /// Set for a search for leaks, which a later call can continue.
    valid_until: Option<Instant>,
    sources: Vec<SensorSource>,
    /// The number of `sources` that have been read.
    done: usize,
    pub(super) sensors: Vec<Sensor>,
    pub(super) detectors: Vec<SensorSource>,
    pub(super) has_gaps: bool,
}

impl Search {
    /// Starts anew, or continues a search for leaks, whose detectors then have to be read again.
    pub(super) fn begin(&mut self, scope: Scope) {
        let (is_for_leaks, now) = (scope == Scope::Leaks, Instant::now());
        if !is_for_leaks || self.valid_until < Some(now) {
            *self = Self {
                valid_until: is_for_leaks.then(|| now + CONTINUE_WITHIN),
                sources: vec![SensorSource::All],
                ..Self::default()
            };
        }
        self.sensors.clear();
        let unread = self.sources.split_off(self.done);
        self.sources.retain(|one| !self.detectors.contains(one));
        self.done = self.sources.len();
        self.sources.extend(unread);
        self.sources.append(&mut self.detectors);
    }

    pub(super) fn leads_to_detectors(&self) -> bool {
        !self.detectors.is_empty()
            || self
                .sources
                .iter()
                .any(|one| *one != SensorSource::All && !may_skip(one))
    }

    pub(super) fn next_source(&mut self, deadline: Option<Instant>) -> Option<SensorSource> {
        let source = self.sources.get(self.done)?;
        if self.sources.len() > SOURCES_MAX || deadline.is_some_and(|at| at <= Instant::now()) {
            self.has_gaps = true;
            return None;
        }
        Some(source.clone())
    }

    pub(super) fn record(
        &mut self,
        source: SensorSource,
        result: Result<SensorPart, BmcError>,
    ) -> Result<(), BmcError> {
        let mut part = match result {
            // Many BMCs fail to serve some part, above all while the machine is off.
            Err(
                BmcError::Garbled { .. } | BmcError::Busy { .. } | BmcError::Misconfigured { .. },
            ) if may_skip(&source) => {
                self.has_gaps = true;
                SensorPart::default()
            }
            result => result?,
        };
        self.done += 1;
        if part.sensors.iter().any(|one| one.kind == SensorKind::Leak) {
            self.detectors.push(source);
        }
        self.sensors.append(&mut part.sensors);
        part.more.retain(|more| !self.sources.contains(more));
        self.sources.append(&mut part.more);
        Ok(())
    }
}

/// Whether a search may go on without this source. An unread leak detector can be wet; DSP2046
/// prescribes the paths of detectors and their collections.
fn may_skip(source: &SensorSource) -> bool {
    match source {
        SensorSource::All => false,
        SensorSource::Resource(path) => !path.contains("/LeakDetectors"),
        _ => true,
    }
}
