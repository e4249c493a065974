//! The sensor readings of one machine, cached in the conductor's memory. A *round* refreshes the
//! readings with one call to the BMC per *source*. A source is a Redfish resource, an IPMI sensor
//! data record or an IPMI sensor. Reading a source yields sensors, further sources, or both.
//!
//! A *search* is a round that discovers the sources: it reads every source that the BMC lists.
//! Later rounds read only the sources that had sensors, and retry those that could not be read.
//! The next search is after one to two hours, or when the power state changes. With Redfish, a
//! change to or from a bad health also starts one.
//!
//! After a search, a Redfish round reads the system, `Thermal`, `Power`, each controller and each
//! drive, and where necessary each memory module and `Sensor`. The calls never change the limit of
//! the pool. They have a limit of their own, which falls when the network loses them.

use super::interface::CallError;
use baton_model::env::Mono;
use baton_model::ids::WallMs;
use baton_model::machine::{
    BmcError, Health, Sensor, SensorDigest, SensorPart, SensorReport, SensorSnapshot, SensorSource,
};
use std::sync::Arc;

/// The maximum number of sensors that are kept. A server with eight GPUs has about 200 sensors of
/// the kinds that baton reads.
pub(super) const SENSORS_MAX: usize = 512;
/// The maximum number of sources in one round. Over IPMI, each sensor takes two sources: its data
/// record, and the sensor itself.
pub(super) const SOURCES_MAX: usize = 2 * SENSORS_MAX;
/// The number of rounds whose peak readings are kept. At Ironic's default interval of 10 minutes,
/// the history covers a day. It takes 6 KiB.
pub(super) const HISTORY_MAX: usize = 144;
/// After this many failed calls in a row, the fault is taken to lie with the whole BMC and not with
/// a single source, so the round ends.
const FAILURES_MAX: u8 = 3;
/// After this many incomplete rounds in a row, missing sensors are considered gone.
const INCOMPLETE_MAX: u8 = 3;

/// One read of all sensors.
#[derive(Clone, Debug, Default)]
struct Round {
    /// When the list of sources expires, so that a new search is needed.
    expires_at: Mono,
    sources: Vec<SensorSource>,
    /// The number of sources at the start of `sources` that an earlier round has already read
    /// successfully.
    known: usize,
    /// The number of `sources` that have been read.
    done: usize,
    /// The sources that had sensors.
    useful: Vec<SensorSource>,
    /// The sources that could not be read.
    failed: Vec<SensorSource>,
    sensors: Vec<Sensor>,
    failures: u8,
    problem: Option<Box<str>>,
}

impl Round {
    /// Whether the source that was read last is still being searched, which means that no earlier
    /// round has read it successfully.
    const fn is_search(&self) -> bool {
        self.done > self.known
    }

    fn add(&mut self, part: SensorPart) {
        let sensors = part.sensors.into_iter();
        self.sensors.extend(sensors.filter(|one| !one.is_blank()));
        for source in part.more {
            if self.is_search() && !self.sources.contains(&source) {
                self.sources.push(source);
            }
        }
        if self.sensors.len() > SENSORS_MAX || self.sources.len() > SOURCES_MAX {
            self.sensors.truncate(SENSORS_MAX);
            self.sources.truncate(SOURCES_MAX);
            let text = format!(
                "baton reads at most {SENSORS_MAX} sensors from {SOURCES_MAX} places, and the BMC has more"
            );
            self.problem = Some(text.into());
        }
    }
}

/// The latest readings, and the state of the round in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct Readings {
    /// Without the sensors, which snapshots share.
    report: SensorReport,
    sensors: Arc<Vec<Sensor>>,
    /// The summary of the last round, if it found any sensors.
    digest: Option<SensorDigest>,
    /// The sources that the last search has found, in the form of a `Round` that later rounds start
    /// from.
    found: Option<Round>,
    /// The number of consecutive rounds that missed a sensor or source, or found no sensors.
    incomplete: u8,
    round: Option<Round>,
}

impl Readings {
    /// Begins a round, unless one is in progress. If this round is a search, the next search is at
    /// `search_at`.
    pub(super) fn begin(&mut self, now: Mono, search_at: Mono) {
        self.found.take_if(|found| found.expires_at <= now);
        self.round.get_or_insert_with(|| {
            self.found.clone().unwrap_or_else(|| Round {
                expires_at: search_at,
                sources: vec![SensorSource::All],
                ..Round::default()
            })
        });
    }

    /// Returns the source to read next; `None` between rounds.
    pub(super) fn source(&self) -> Option<&SensorSource> {
        let round = self.round.as_ref()?;
        round.sources.get(round.done)
    }

    /// Handles the response for [`Self::source`].
    pub(super) fn handle_response(
        &mut self,
        wall: WallMs,
        response: Result<SensorPart, CallError>,
    ) {
        let (Some(source), Some(mut round)) = (self.source().cloned(), self.round.take()) else {
            return;
        };
        round.done += 1;
        if !round.is_search() || response.as_ref().is_ok_and(|part| !part.sensors.is_empty()) {
            round.useful.push(source);
        } else if response.is_err() {
            round.failed.push(source);
        }
        match response {
            Ok(part) => {
                round.failures = 0;
                round.add(part);
            }
            Err(error) => {
                round.failures += match &error {
                    // The BMC did respond, so this does not count as a failure of the whole BMC. In
                    // recorded responses of a Cisco C240, twenty drives in a row are `null`.
                    CallError::Bmc(BmcError::Garbled { .. } | BmcError::Declined { .. }) => 0,
                    CallError::Bmc(
                        BmcError::Silent { .. }
                        | BmcError::Busy { .. }
                        | BmcError::ClientBusy { .. },
                    ) => 1,
                    _ => FAILURES_MAX,
                };
                round.problem = Some(error.to_string().into());
            }
        }
        if round.done < round.sources.len() && round.failures < FAILURES_MAX {
            self.round = Some(round);
        } else {
            self.end(wall, round);
        }
    }

    fn end(&mut self, wall: WallMs, mut round: Round) {
        if round.is_search() && round.failures < FAILURES_MAX && !round.useful.is_empty() {
            self.found = Some(Round {
                expires_at: round.expires_at,
                known: round.useful.len(),
                sources: [round.useful, round.failed].concat(),
                ..Round::default()
            });
        }
        let is_whole = round.problem.is_none() && !round.sensors.is_empty();
        self.incomplete = if is_whole {
            0
        } else {
            self.incomplete.saturating_add(1)
        };
        let report = &mut self.report;
        report.problem = round.problem;
        self.digest = (!round.sensors.is_empty()).then(|| SensorDigest::of(&round.sensors));
        let Some(digest) = self.digest else {
            report
                .problem
                .get_or_insert_with(|| "the BMC reports no sensors".into());
            return;
        };
        round.sensors.sort_by_key(|sensor| sensor.kind);
        round.sensors.shrink_to_fit();
        self.sensors = Arc::new(round.sensors);
        if report.history.len() >= HISTORY_MAX {
            report.history.remove(0);
        }
        report.history.reserve_exact(1);
        report.history.push((wall, digest.peaks));
    }

    /// Makes the next round a search, because the machine's parts may have changed.
    pub(super) fn search_again(&mut self) {
        self.found = None;
        if let Some(round) = &mut self.round {
            round.expires_at = Mono(0);
        }
    }

    pub(super) fn sensors(&self) -> &[Sensor] {
        &self.sensors
    }

    pub(super) fn snapshot(&self) -> Option<SensorSnapshot> {
        Some(SensorSnapshot {
            at: self.report.history.last()?.0,
            sensors: Arc::clone(&self.sensors),
            digest: self.digest,
        })
    }

    /// Whether the last round got all sensors.
    pub(super) const fn is_whole(&self) -> bool {
        self.digest.is_some() && self.incomplete == 0
    }

    pub(super) const fn digest(&self) -> Option<SensorDigest> {
        self.digest
    }

    /// Returns the worst health of all sensors. `recorded` is the health in the node record. After
    /// an incomplete round, the result is never better than `recorded`, because the round may have
    /// missed the very sensor that is unhealthy.
    pub(super) fn worst(&self, recorded: Option<Health>) -> Option<Health> {
        let seen = self
            .digest
            .and_then(|digest| digest.worst.into_iter().max()?);
        seen.max(recorded.filter(|_| !self.is_whole() && self.incomplete < INCOMPLETE_MAX))
    }

    pub(super) fn report(&self) -> SensorReport {
        SensorReport {
            sensors: self.sensors.to_vec(),
            is_reading: self.round.is_some(),
            ..self.report.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::machine::SensorKind;
    use std::time::Duration;

    #[test]
    fn the_search_continues_when_a_failed_source_answers() {
        let mut readings = Readings::default();
        let sensor = Sensor::of_part(SensorKind::Fan, "Fan", Some(Health::Ok));
        let mut calls = |is_repaired: bool| {
            readings.begin(Mono(0), Mono(1));
            let mut calls = 0;
            while let Some(source) = readings.source() {
                let mut part = SensorPart::default();
                let described = |number: u8| SensorSource::Described([number].into());
                match source {
                    SensorSource::All => part
                        .more
                        .extend((0..20).map(described).chain([SensorSource::Record(1)])),
                    SensorSource::Described(_) => part.sensors.push(sensor.clone()),
                    // Like a storage controller, this source has a sensor and lists a further
                    // source.
                    _ if is_repaired => {
                        part.sensors.push(sensor.clone());
                        part.more.push(described(20));
                    }
                    _ => {}
                }
                let error = BmcError::Declined {
                    bmc: "".into(),
                    operation: "",
                    reason: "".into(),
                };
                let response = (part != SensorPart::default()).then_some(part);
                readings.handle_response(WallMs(0), response.ok_or(error.into()));
                calls += 1;
            }
            assert_eq!(readings.is_whole(), is_repaired);
            (calls, readings.sensors().len())
        };
        assert_eq!(
            [false, false, true, true].map(&mut calls),
            [(22, 20), (21, 20), (22, 22), (22, 22)]
        );
    }

    #[test]
    fn a_round_goes_on_past_unreadable_sources_and_ends_at_a_silent_bmc() {
        let (bmc, operation) = (Box::<str>::from("192.0.2.1"), "get sensors");
        let garbled = BmcError::Garbled {
            bmc: bmc.clone(),
            operation,
            reason: "not a JSON object".into(),
            delivery: baton_model::machine::Delivery::Unknown,
        };
        let silent = BmcError::Silent {
            bmc,
            operation,
            within: Duration::from_secs(5),
            attempts: 1,
            cause: Default::default(),
            delivery: baton_model::machine::Delivery::Unknown,
        };
        for (error, wanted) in [(garbled, 20), (silent, FAILURES_MAX)] {
            let mut readings = Readings::default();
            readings.begin(Mono(0), Mono(1));
            let (sensors, more) = (Vec::new(), (0..20).map(SensorSource::Record).collect());
            readings.handle_response(WallMs(0), Ok(SensorPart { sensors, more }));
            let mut calls = 0;
            while readings.source().is_some() {
                readings.handle_response(WallMs(0), Err(error.clone().into()));
                calls += 1;
            }
            assert_eq!(calls, wanted);
            assert_eq!(readings.report().problem, Some(error.to_string().into()));
        }
    }
}
