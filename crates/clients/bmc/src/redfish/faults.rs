//! Finds the hardware faults of a machine before power sync starts it.
//!
//! The health of the system need not show a leak or any other fault, so the sensors are always
//! read. Disks and memory are read only to explain critical health.

use super::conversation::Conversation;
use super::fault_search::{Scope, Search};
use crate::hazards;
use baton_model::machine::{BmcError, Faults, Health, Sensor, SensorKind};
use tokio::time::{Instant, timeout};

impl Conversation<'_> {
    pub(super) async fn read_faults(&mut self) -> Result<Faults, BmcError> {
        let health = self.read_power().await?.health;
        let mut faults = self.read_leak_detectors().await?;
        let sensors = &mut faults.sensors;
        let has_leak = sensors.iter().any(|one| one.health > Some(Health::Ok));
        let overall = Sensor::of_part(SensorKind::System, Sensor::OVERALL, health);
        sensors.push(overall.clone());
        // The search for the detectors can have taken most of the call's time.
        let left = self.scope.deadline.duration_since(Instant::now());
        let deadline = Instant::now() + hazards::READ_WITHIN.min(left / 2);
        if health == Some(Health::Critical) && !has_leak {
            let all = self.search(Scope::All, Some(deadline)).await?;
            (*sensors, faults.has_gaps) = (all.sensors, all.has_gaps);
            // A part that was not read can have failed too, so a disk then explains nothing.
            if all.has_gaps {
                sensors.retain(|one| !matches!(one.kind, SensorKind::Disk | SensorKind::Memory));
                sensors.extend((!sensors.contains(&overall)).then_some(overall));
            }
        } else if !has_leak {
            let found = self.search(Scope::Hazards, Some(deadline)).await?;
            faults.has_gaps = found.has_gaps;
            sensors.extend(hazards::without_summary(found.sensors));
        }
        sensors.retain(|sensor| sensor.health > Some(Health::Ok));
        Ok(faults)
    }

    /// Runs before most starts. So while the system is healthy, a search that has found no detector
    /// is not repeated, and a slow or failed one is no error unless it has come to detectors.
    pub(super) async fn read_leaks(&mut self) -> Result<Faults, BmcError> {
        let has_detectors = self.link.leak_detectors.as_ref().map(|all| !all.is_empty());
        if has_detectors == Some(true) || self.read_power().await?.health > Some(Health::Ok) {
            return self.read_leak_detectors().await;
        }
        if has_detectors == Some(false) {
            return Ok(Faults::default());
        }
        match timeout(hazards::READ_WITHIN, self.read_leak_detectors()).await {
            Ok(result @ (Ok(_) | Err(BmcError::Refused { .. }))) => result,
            _ if self.progress().leads_to_detectors() => self.read_leak_detectors().await,
            _ => Ok(Faults {
                may_lack_detectors: true,
                ..Faults::default()
            }),
        }
    }

    /// The search for the four detectors of an NVIDIA GB200 reads over 40 chassis, so their
    /// paths are kept. On a slow BMC it outlasts one call, and the next call continues it.
    async fn read_leak_detectors(&mut self) -> Result<Faults, BmcError> {
        let mut sensors = Vec::new();
        let known = self.link.leak_detectors.clone().unwrap_or_default();
        for source in &known {
            sensors.extend(self.read_sensors(source, Scope::Leaks).await?.sensors);
        }
        if !sensors.is_empty() && sensors.len() == known.len() {
            return Ok(sensors.into());
        }
        let found = self.search(Scope::Leaks, None).await?;
        // A BMC that restarts lacks its detectors for a while.
        let has_gaps = found.has_gaps || found.detectors.is_empty() && !known.is_empty();
        if !has_gaps {
            self.link.leak_detectors = Some(found.detectors.into());
        }
        let may_lack_detectors = has_gaps && found.sensors.is_empty();
        if may_lack_detectors
            && !known.is_empty()
            && (found.has_gaps || self.read_power().await?.health > Some(Health::Ok))
        {
            return Err(BmcError::Busy {
                bmc: self.name(),
                reason: "it does not show the leak detectors that it has had".into(),
                retry_after: None,
            });
        }
        Ok(Faults {
            may_lack_detectors,
            ..found.sensors.into()
        })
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
