//! Finds the hardware faults of a machine before it is started.
//!
//! The health of the system need not show a leak or any other fault, so the sensors are always
//! read. Disks and memory are read only to explain critical health. A search that runs out of time
//! returns what it has found.

use super::conversation::Conversation;
use super::fault_search::{Scope, Search};
use crate::hazards;
use baton_model::machine::{
    BmcError, Faults, Health, LeakDetectors, Sensor, SensorKind, SensorPart, SensorSource,
};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

fn is_wet(faults: &Faults) -> bool {
    faults
        .sensors
        .iter()
        .any(|one| one.health > Some(Health::Ok))
}

impl Conversation<'_> {
    pub(super) async fn read_faults(&mut self) -> Result<Faults, BmcError> {
        let health = self.read_power().await?.health;
        let mut faults = match self.link.leak_detectors.clone() {
            Some(known) => self.read_detectors(&known).await?,
            None => self.find_detectors(self.time_left() / 2).await?,
        };
        let has_leak = is_wet(&faults);
        let overall = Sensor::of_part(SensorKind::System, Sensor::OVERALL, health);
        let sensors = &mut faults.sensors;
        sensors.push(overall.clone());
        let limit = hazards::READ_WITHIN.min(self.time_left());
        if health == Some(Health::Critical) && !has_leak {
            let all = self.search(Scope::All, limit).await?;
            (*sensors, faults.has_gaps) = (all.sensors, all.has_gaps);
            // A part that was not read can have failed too, so a disk then explains nothing.
            if all.has_gaps {
                sensors.retain(|one| !matches!(one.kind, SensorKind::Disk | SensorKind::Memory));
                sensors.extend((!sensors.contains(&overall)).then_some(overall));
            }
        } else if !has_leak {
            let found = self.search(Scope::Hazards, limit).await?;
            faults.has_gaps = found.has_gaps;
            sensors.extend(hazards::without_summary(found.sensors));
        }
        sensors.retain(|sensor| sensor.health > Some(Health::Ok));
        Ok(faults)
    }

    /// Fails if one of the detectors cannot be read, unless another one is wet.
    pub(super) async fn read_detectors(
        &mut self,
        known: &LeakDetectors,
    ) -> Result<Faults, BmcError> {
        self.link.leak_detectors = Some(known.clone());
        let mut faults = Faults {
            detectors: known.clone(),
            ..Faults::default()
        };
        let (mut error, limit) = (None, self.time_left() / 2);
        for path in known.paths() {
            let source = SensorSource::Resource(path.clone());
            let limit = limit.min(self.time_left());
            match self.read_within(&source, Scope::Leaks, limit).await {
                Ok(part) => faults.sensors.extend(part.sensors),
                Err(refused @ BmcError::Refused { .. }) => return Err(refused),
                Err(failed) => error = error.or(Some(failed)),
            }
        }
        self.link.has_shown_detector |= !faults.sensors.is_empty();
        match error {
            _ if is_wet(&faults) || faults.sensors.len() == known.paths().len() => Ok(faults),
            Some(error) => Err(error),
            None => self.find_moved_detectors().await,
        }
    }

    /// New firmware can have other paths, and a BMC that restarts lacks its detectors for a while.
    /// Detectors that only the node's record has can be those of a former mainboard.
    async fn find_moved_detectors(&mut self) -> Result<Faults, BmcError> {
        let mut found = self.find_detectors(self.time_left()).await?;
        found.may_lack_detectors |= found.detectors.is_empty();
        let is_in_doubt = self.link.has_shown_detector
            && found.detectors.is_empty()
            && (found.has_gaps || self.read_power().await?.health > Some(Health::Ok));
        if is_in_doubt && !is_wet(&found) {
            return Err(BmcError::Busy {
                bmc: self.name(),
                reason: "it does not show the leak detectors that it has had".into(),
                retry_after: None,
            });
        }
        Ok(found)
    }

    /// The search for the four detectors of an NVIDIA GB200 reads over 40 chassis. On a slow BMC it
    /// outlasts one call, and the next call continues it.
    pub(super) async fn find_detectors(&mut self, limit: Duration) -> Result<Faults, BmcError> {
        let found = self.search(Scope::Leaks, limit).await?;
        let detectors = LeakDetectors::from_iter(found.detectors);
        self.link.has_shown_detector |= !detectors.is_empty();
        let known = &mut self.link.leak_detectors;
        if !found.has_gaps && (known.is_none() || !detectors.is_empty()) {
            *known = Some(detectors.clone());
        }
        Ok(Faults {
            sensors: found.sensors,
            has_gaps: found.has_gaps,
            may_lack_detectors: found.has_gaps,
            detectors,
        })
    }

    pub(super) fn time_left(&self) -> Duration {
        self.scope.deadline.duration_since(Instant::now())
    }

    async fn read_within(
        &mut self,
        source: &SensorSource,
        scope: Scope,
        limit: Duration,
    ) -> Result<SensorPart, BmcError> {
        let read = timeout_at(Instant::now() + limit, self.read_sensors(source, scope)).await;
        read.unwrap_or_else(|_| Err(self.scope.silent(limit)))
    }

    /// The progress is in the link, which outlasts a call that times out or is cancelled.
    fn progress(&mut self) -> &mut Search {
        self.link.search.get_or_insert_default()
    }

    /// Searches for at most `limit`. One resource that hangs gets half of that, and is skipped.
    async fn search(&mut self, scope: Scope, limit: Duration) -> Result<Search, BmcError> {
        let deadline = Instant::now() + limit;
        self.progress().begin(scope);
        while let Some(source) = self.progress().next_source() {
            let left = deadline.duration_since(Instant::now());
            let result = self.read_within(&source, scope, left.min(limit / 2)).await;
            if Instant::now() >= deadline && result.is_err() {
                return Ok(self.progress().unfinished());
            }
            self.progress().record(source, result)?;
        }
        Ok(*self.link.search.take().unwrap_or_default())
    }
}
