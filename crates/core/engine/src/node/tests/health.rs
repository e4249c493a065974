//! Tests of the node's health, its sensors, and the times at which its problems began.

use super::*;
use crate::sensors::{HISTORY_MAX, SENSORS_MAX, SOURCES_MAX};
use baton_model::machine::{
    Health, LogEntry, LogPart, LogSource, Measure, Sensor, SensorCounts, SensorKind, SensorPart,
    SensorReport, SensorSource, Unit,
};
use baton_model::node::record::Onsets;

const MINUTE: Duration = Duration::from_secs(60);

/// The scripted health, sensors and event log of the BMC.
#[derive(Default)]
pub(super) struct Hardware {
    /// The health that comes with each power state read.
    pub(super) health: Option<Health>,
    pub(super) fan: Option<Health>,
    /// The parts that have failed.
    pub(super) failed: Vec<SensorKind>,
    /// The critical parts that only a read of all sensors shows, and no check before a start.
    pub(super) critical_sensors: Vec<SensorKind>,
    pub(super) uuid: Option<baton_model::machine::SystemUuid>,
    pub(super) has_gaps: bool,
    pub(super) starts_slowly: bool,
    pub(super) is_air_cooled: bool,
    pub(super) uuid_error: Option<Box<BmcError>>,
    /// The calls that have looked for faults, and their error.
    pub(super) fault_reads: Vec<Call>,
    pub(super) fault_error: Option<CallError>,
    watts: Option<f64>,
    has_no_end: bool,
    error: Option<CallError>,
    calls: usize,
    entries: Vec<LogEntry>,
    pub(super) counts: SensorCounts,
}

impl Hardware {
    pub(super) fn faults(&mut self, call: &Call) -> Result<CallResponse, CallError> {
        self.fault_reads.push(call.clone());
        self.fault_error.clone().map_or(Ok(()), Err)?;
        let part = |kind: &SensorKind| Sensor::of_part(*kind, "Part 1", Some(Health::Critical));
        let overall = Sensor::of_part(SensorKind::System, Sensor::OVERALL, self.health);
        Ok(CallResponse::Faults(baton_model::machine::Faults {
            sensors: self.failed.iter().map(part).chain([overall]).collect(),
            has_gaps: self.has_gaps,
            may_lack_detectors: self.has_gaps,
            detectors: (!self.is_air_cooled)
                .then(|| "/LeakDetectors/1".into())
                .into_iter()
                .collect(),
        }))
    }

    pub(super) fn log(&self) -> CallResponse {
        CallResponse::LogPart(Box::new(LogPart {
            changed: Some((self.entries.len() as u64, LogSource::Summary(0))),
            entries: self.entries.clone(),
            next: None,
        }))
    }

    pub(super) fn logs(&mut self, text: &str, at: Option<WallMs>) {
        let mark = self.entries.len() as u64;
        self.entries.push(LogEntry {
            mark,
            at,
            severity: Health::Critical,
            text: text.into(),
            sensor: None,
        });
    }

    pub(super) fn respond(&mut self, source: &SensorSource) -> Result<CallResponse, CallError> {
        self.calls += 1;
        self.error.clone().map_or(Ok(()), Err)?;
        let mut part = SensorPart::default();
        let mut next = 0;
        if let SensorSource::Record(id) = source {
            next = id + u16::from(self.has_no_end);
            part.sensors.push(Sensor {
                measure: Measure::new(4200.0, Unit::Rpm),
                ..Sensor::of_part(SensorKind::Fan, "Fan", self.fan)
            });
            part.sensors.extend(
                self.failed
                    .contains(&SensorKind::Leak)
                    .then(|| Sensor::of_part(SensorKind::Leak, "Part 1", Some(Health::Critical))),
            );
            let critical = |&kind| Sensor::of_part(kind, "Part 2", Some(Health::Critical));
            part.sensors
                .extend(self.critical_sensors.iter().map(critical));
            part.sensors.extend(self.watts.map(|watts| Sensor {
                measure: Measure::new(watts, Unit::Watts),
                ..Sensor::of_part(SensorKind::Power, "Consumption", None)
            }));
        }
        part.more.push(SensorSource::Record(next));
        Ok(CallResponse::SensorPart(part))
    }
}

pub(super) fn view_sensors(world: &mut World) -> SensorReport {
    world.request(9, NodeRequest::Ask(Call::ReadSensors(SensorSource::All)));
    match world.responses.pop() {
        Some((9, Ok(NodeResponse::Machine(response)))) => match *response {
            CallResponse::Sensors(report) => *report,
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

fn wrong_password() -> CallError {
    CallError::Bmc(BmcError::Refused {
        bmc: "192.0.2.1:623".into(),
        username: "admin".into(),
        reason: "HTTP 401".into(),
    })
}

#[test]
fn a_repeated_failure_does_not_change_the_onset_time() {
    for (bmc, minutes) in [
        (dead(), 10),
        (Err(wrong_password()), 1),
        (Err(wrong_password()), 10),
    ] {
        let mut world = World::new(|_| {});
        world.bmc = bmc;
        world.advance(MINUTE * minutes);
        let (began, requested_at) = (Onsets::of(world.record()), WallMs(world.now.0));
        assert_ne!(began, Onsets::default());
        world.power(1, PowerRequest::On);
        world.advance(MINUTE * 2);
        assert!(world.record().updated_at >= Some(requested_at));
        assert_eq!(Onsets::of(world.record()), began);
        world.bmc = Ok(PowerReading::On);
        world.advance(MINUTE * 10);
        assert_eq!(world.record().onsets, None);
    }
}

#[test]
fn health_comes_with_power_sync_and_only_its_changes_are_written() {
    let mut world = World::new(|_| {});
    for health in [Health::Ok, Health::Critical, Health::Ok] {
        let before = world.index;
        world.hardware.health = Some(health);
        world.advance(MINUTE * 20);
        assert_eq!(
            (world.record().health(), world.index),
            (Some(health), before + 1)
        );
    }
    assert_eq!((world.history().len(), world.hardware.calls), (2, 0));
    world.settings.health = false;
    world.advance(MINUTE * 2);
    assert_eq!(world.record().health(), None);
}

#[test]
fn sensors_are_read_while_somebody_looks_and_forgotten_afterwards() {
    let mut world = World::new(|_| {});
    let written = world.index;
    assert!(view_sensors(&mut world).is_reading);
    assert_eq!(
        (view_sensors(&mut world).sensors.len(), world.hardware.calls),
        (1, 2)
    );
    world.advance(MINUTE * 10);
    view_sensors(&mut world);
    // The first read took two BMC calls: one to find the sensors, and one for the fan. The second
    // read needs only the call for the fan.
    assert_eq!(
        (view_sensors(&mut world).history.len(), world.hardware.calls),
        (2, 3)
    );
    world.advance(MINUTE * 63);
    assert!(world.core.side_reads.sensors.is_none());
    assert_eq!(world.index, written);
}

#[test]
fn a_bmc_that_was_never_verified_is_left_alone() {
    let mut world = World::new(|node| node.provision_state = ProvisionState::Enroll);
    assert!(view_sensors(&mut world).problem.is_some());
    assert_eq!(world.hardware.calls, 0);
}

#[test]
fn sensors_wait_for_work() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::Off);
    assert!(
        view_sensors(&mut world)
            .problem
            .is_some_and(|text| text.contains("work"))
    );
    assert_eq!(world.hardware.calls, 0);
}

#[test]
fn sensors_that_cannot_be_read_leave_the_node_alone() {
    let mut world = World::new(|_| {});
    world.settings.sensor_interval = Some(MINUTE / 6);
    world.hardware.error = dead().err();
    let written = world.index;
    world.advance(MINUTE * 20);
    assert!((10..=121).contains(&world.hardware.calls));
    assert_eq!(
        (world.index, world.failures(), world.reads),
        (written, 0, 10)
    );
    assert!(view_sensors(&mut world).problem.is_some());
}

#[test]
fn after_a_refused_login_sensors_wait_for_a_successful_read_of_the_power_state() {
    let mut world = World::new(|_| {});
    world.settings.sensor_interval = Some(MINUTE / 6);
    world.hardware.error = Some(wrong_password());
    world.advance(MINUTE * 20);
    assert!((10..=world.reads as usize + 1).contains(&world.hardware.calls));
    assert_eq!((world.failures(), world.record().maintenance), (0, false));
    assert!(view_sensors(&mut world).problem.is_some());
}

#[test]
fn periodic_reads_give_an_ipmi_node_a_health_that_survives_a_takeover() {
    let mut world = World::new(|_| {});
    world.settings.sensor_interval = Some(MINUTE);
    world.hardware.fan = Some(Health::Critical);
    world.advance(MINUTE * 200);
    assert_eq!(view_sensors(&mut world).history.len(), HISTORY_MAX);
    world.hardware.error = dead().err();
    world.rebuild();
    world.advance(MINUTE);
    assert_eq!(world.record().health(), Some(Health::Critical));
    world.advance(MINUTE * 5);
    assert_eq!(
        world.record().health(),
        None,
        "nothing confirms it any more"
    );
    (world.hardware.error, world.hardware.fan) = (None, Some(Health::Ok));
    world.advance(MINUTE * 5);
    assert_eq!(world.record().health(), Some(Health::Ok));
}

#[test]
fn a_bmc_with_endless_sensors_is_read_up_to_the_limit() {
    let mut world = World::new(|_| {});
    world.hardware.has_no_end = true;
    view_sensors(&mut world);
    let report = view_sensors(&mut world);
    assert_eq!(
        (report.sensors.len(), world.hardware.calls),
        (SENSORS_MAX, SOURCES_MAX)
    );
    assert!(report.problem.is_some_and(|text| text.contains("at most")));
}

fn alarm(world: &World) -> Option<&str> {
    let alarm = world.record().log_alarm.as_ref()?;
    alarm.is_open.then_some(&*alarm.text)
}

#[test]
fn a_new_critical_entry_is_reported_once_and_needs_attention_for_a_day() {
    let mut world = World::new(|_| {});
    world.settings.sensor_interval = Some(MINUTE * 10);
    let written = world.index;
    world.hardware.logs("no time", None);
    world.hardware.logs("another year", Some(WallMs(1 << 40)));
    world.advance(MINUTE * 30);
    assert_eq!(world.index, written);
    // The BMC adds an entry to its event log at a time when no conductor reads that log.
    world.hardware.logs("DIMM", Some(WallMs(world.now.0)));
    for wanted in [Some("DIMM"), Some("DIMM"), None, None] {
        world.rebuild();
        world.advance(MINUTE * 600);
        assert_eq!(alarm(&world), wanted);
    }
    assert_eq!((world.index, world.history().len()), (written + 2, 1));
    assert_eq!(
        (world.record().health(), world.hardware.counts.entries),
        (None, [0; 3])
    );
}

#[test]
fn a_chatty_bmc_causes_few_writes_until_its_log_is_cleared() {
    for (texts, writes) in [(1, 1), (1000, 3)] {
        let mut world = World::new(|_| {});
        world.settings.sensor_interval = Some(MINUTE);
        world.advance(MINUTE * 2);
        let written = world.index;
        for number in 0..170 {
            world
                .hardware
                .logs(&format!("DIMM {}", number % texts), None);
            world.advance(MINUTE);
        }
        assert_eq!(
            (world.index, world.hardware.counts.entries),
            (written + writes, [0, 0, 170])
        );
        assert_eq!(view_sensors(&mut world).log.entries.len(), 30);
        world.hardware.entries.clear();
        world.advance(MINUTE * 90);
        assert_eq!((alarm(&world), world.index), (None, written + writes + 1));
    }
}

#[test]
fn a_repeated_entry_hides_no_other() {
    let mut world = World::new(|_| {});
    world.settings.sensor_interval = Some(MINUTE);
    for text in ["AC lost", "ECC error", "AC lost"] {
        world.hardware.logs(text, Some(WallMs(world.now.0)));
        world.advance(MINUTE * 25);
    }
    assert_eq!(alarm(&world), Some("ECC error"));
    world.rebuild();
    world.advance(MINUTE * 300);
    assert_eq!(world.history().len(), 3);
}

#[test]
fn an_old_entry_that_moves_among_the_newest_is_not_new() {
    let mut world = World::new(|_| {});
    world.settings.sensor_interval = Some(MINUTE);
    for _ in 0..40 {
        world.hardware.logs("DIMM", None);
    }
    world.advance(MINUTE * 5);
    world.hardware.entries.remove(20);
    world.advance(MINUTE * 5);
    assert_eq!(
        (alarm(&world), world.hardware.counts.entries),
        (None, [0; 3])
    );
}

#[test]
fn a_running_machine_that_reports_no_watts_has_no_meter() {
    let mut world = World::new(|_| {});
    world.settings.sensor_interval = Some(MINUTE);
    for (request, watts, has_meter) in [
        (PowerRequest::On, 200.0, true),
        (PowerRequest::On, 0.0, false),
        (PowerRequest::Off, 0.0, true),
    ] {
        world.hardware.watts = Some(watts);
        world.power(1, request);
        world.advance(MINUTE * 5);
        assert_eq!(
            world
                .core
                .sensor_snapshot()
                .unwrap()
                .consumption()
                .is_some(),
            has_meter
        );
    }
}
