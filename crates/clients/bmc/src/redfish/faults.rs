//! Finds the hardware faults of a machine before power sync starts it.
//!
//! A BMC need not include a leak in the health of the system, so the leak detectors are always
//! read. All other sensors are read only to explain critical health.

use super::conversation::Conversation;
use super::sensors::Scope;
use baton_model::machine::{BmcError, Health, Sensor, SensorKind, SensorPart, SensorSource};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of resources in one search, as in a read of all sensors.
const SOURCES_MAX: usize = 1024;

/// How long critical health is investigated. One more request of 60 s then still ends within
/// the time limit of the call.
const EXPLAIN_WITHIN: Duration = Duration::from_secs(45);

/// How long after its start a search can be continued: `SOURCES_MAX` requests of 1 s, with pauses.
/// After that, a chassis that was read first may have got a detector.
const CONTINUE_WITHIN: Duration = Duration::from_mins(30);

/// The progress and the result of a search.
#[derive(Default)]
pub(super) struct Search {
    /// Set for a search for leaks, which a later call can continue.
    valid_until: Option<Instant>,
    sources: Vec<SensorSource>,
    /// The number of `sources` that have been read.
    done: usize,
    sensors: Vec<Sensor>,
    detectors: Vec<SensorSource>,
    has_gaps: bool,
}

impl Search {
    /// Starts anew, or continues a search for leaks, whose detectors then have to be read again.
    fn begin(&mut self, scope: Scope) {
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

    fn next_source(&mut self, deadline: Option<Instant>) -> Option<SensorSource> {
        let source = self.sources.get(self.done)?;
        if self.sources.len() > SOURCES_MAX || deadline.is_some_and(|at| at <= Instant::now()) {
            self.has_gaps = true;
            return None;
        }
        Some(source.clone())
    }

    fn record(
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

impl Conversation<'_> {
    /// Returns the sensors that are not healthy.
    pub(super) async fn read_faults(&mut self) -> Result<Vec<Sensor>, BmcError> {
        let deadline = Instant::now() + EXPLAIN_WITHIN;
        let (_, health) = self.read_power().await?;
        let mut sensors = self.read_leak_detectors().await?;
        let has_leak = sensors.iter().any(|one| one.health > Some(Health::Ok));
        let overall = Sensor::of_part(SensorKind::System, Sensor::OVERALL, health);
        sensors.push(overall.clone());
        if health == Some(Health::Critical) && !has_leak {
            let all = self.search(Scope::All, Some(deadline)).await?;
            sensors = all.sensors;
            // A part that was not read can have failed too, so a disk then explains nothing.
            if all.has_gaps {
                sensors.retain(|one| !matches!(one.kind, SensorKind::Disk | SensorKind::Memory));
                sensors.extend((!sensors.contains(&overall)).then_some(overall));
            }
        }
        sensors.retain(|sensor| sensor.health > Some(Health::Ok));
        Ok(sensors)
    }

    /// The search for the four detectors of an NVIDIA GB200 reads over 40 chassis, so their
    /// paths are kept. On a slow BMC it outlasts one call, and the next call continues it.
    async fn read_leak_detectors(&mut self) -> Result<Vec<Sensor>, BmcError> {
        let mut sensors = Vec::new();
        for source in self.link.leak_detectors.clone() {
            sensors.extend(self.read_sensors(&source, Scope::Leaks).await?.sensors);
        }
        if !sensors.is_empty() && sensors.len() == self.link.leak_detectors.len() {
            return Ok(sensors);
        }
        let found = self.search(Scope::Leaks, None).await?;
        if !found.has_gaps {
            self.link.leak_detectors = found.detectors.into();
        }
        Ok(found.sensors)
    }

    /// The progress is in the link, which outlasts a call that times out or is cancelled.
    fn progress(&mut self) -> &mut Search {
        self.link.search.get_or_insert_default()
    }

    async fn search(
        &mut self,
        scope: Scope,
        deadline: Option<Instant>,
    ) -> Result<Search, BmcError> {
        self.progress().begin(scope);
        while let Some(source) = self.progress().next_source(deadline) {
            let result = self.read_sensors(&source, scope).await;
            self.progress().record(source, result)?;
        }
        Ok(*self.link.search.take().unwrap_or_default())
    }
}
