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
    /// The paths of the leak detectors, including those that could not be read.
    pub(super) detectors: Vec<Box<str>>,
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
        let again = self.detectors.drain(..).map(SensorSource::Resource);
        self.sources.extend(again);
    }

    pub(super) fn next_source(&mut self) -> Option<SensorSource> {
        let source = self.sources.get(self.done)?;
        if self.sources.len() > SOURCES_MAX {
            self.has_gaps = true;
            return None;
        }
        Some(source.clone())
    }

    /// Returns the result so far.
    pub(super) fn unfinished(&self) -> Self {
        let unread = self.sources.iter().skip(self.done);
        let listed = unread.filter_map(listed_detector);
        Self {
            sensors: self.sensors.clone(),
            detectors: self.detectors.iter().cloned().chain(listed).collect(),
            has_gaps: true,
            ..Self::default()
        }
    }

    pub(super) fn record(
        &mut self,
        source: SensorSource,
        result: Result<SensorPart, BmcError>,
    ) -> Result<(), BmcError> {
        let mut part = match result {
            Ok(part) => part,
            Err(error @ BmcError::Refused { .. }) => return Err(error),
            Err(error) if source == SensorSource::All => return Err(error),
            // Many BMCs fail to serve some part, above all while the machine is off.
            Err(_) => {
                self.has_gaps = true;
                self.detectors.extend(listed_detector(&source));
                SensorPart::default()
            }
        };
        self.done += 1;
        if let SensorSource::Resource(path) = source
            && part.sensors.iter().any(|one| one.kind == SensorKind::Leak)
        {
            self.detectors.push(path);
        }
        self.sensors.append(&mut part.sensors);
        part.more.retain(|more| !self.sources.contains(more));
        self.sources.append(&mut part.more);
        Ok(())
    }
}

/// Returns the path of a source that is a leak detector by its name, which DSP2046 prescribes.
fn listed_detector(source: &SensorSource) -> Option<Box<str>> {
    let SensorSource::Resource(path) = source else {
        return None;
    };
    let is_member = path.trim_end_matches('/').contains("/LeakDetectors/");
    is_member.then(|| path.clone())
}
