//! Finds the hardware faults of a machine before power sync starts it.
//!
//! A BMC need not include a leak in the health of the system, so the leak detectors are always
//! read. All other sensors are read only to explain critical health.

use super::conversation::Conversation;
use super::sensors::Scope;
use baton_model::machine::{BmcError, Health, Sensor, SensorKind, SensorSource};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of resources in one search, as in a read of all sensors.
const SOURCES_MAX: usize = 1024;

/// How long critical health is investigated. One more request of 60 s then still ends within
/// the time limit of the call.
const EXPLAIN_WITHIN: Duration = Duration::from_secs(45);

/// The result of a search.
#[derive(Default)]
struct Found {
    sensors: Vec<Sensor>,
    detectors: Vec<SensorSource>,
    has_gaps: bool,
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
    /// paths are kept.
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

    async fn search(&mut self, scope: Scope, deadline: Option<Instant>) -> Result<Found, BmcError> {
        let (mut found, mut sources, mut done) = (Found::default(), vec![SensorSource::All], 0);
        while let Some(source) = sources.get(done).cloned() {
            if sources.len() > SOURCES_MAX || deadline.is_some_and(|at| at <= Instant::now()) {
                found.has_gaps = true;
                break;
            }
            done += 1;
            let mut part = match self.read_sensors(&source, scope).await {
                // Many BMCs fail to serve some part, above all while the machine is off.
                Err(
                    BmcError::Garbled { .. }
                    | BmcError::Busy { .. }
                    | BmcError::Misconfigured { .. },
                ) if may_skip(&source) => {
                    found.has_gaps = true;
                    continue;
                }
                result => result?,
            };
            if part.sensors.iter().any(|one| one.kind == SensorKind::Leak) {
                found.detectors.push(source);
            }
            found.sensors.append(&mut part.sensors);
            part.more.retain(|more| !sources.contains(more));
            sources.append(&mut part.more);
        }
        Ok(found)
    }
}
