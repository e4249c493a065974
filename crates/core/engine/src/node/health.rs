//! Reads the BMC's sensors and event log, and derives the node's `health`.
//!
//! A *round* is a series of BMC calls that reads all sensors and then the event log. Rounds run
//! periodically, or on demand when a user views the machine's sensors.

use super::{NodeCore, millis};
use crate::event_log::EventLog;
use crate::interface::{CallError, Context, Effect};
use crate::sensors::Readings;
use crate::work::safety::{self, StartFault};
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::hardware::PowerDriver;
use baton_model::machine::{
    BmcError, Call, CallResponse, Health, LogPart, Sensor, SensorCounts, SensorKind, SensorPart,
    SensorReport, SensorSnapshot,
};
use baton_model::node::edit::NodeEdit;
use baton_model::node::kept::Kept;
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use std::time::Duration;

/// The minimum time between two rounds of on-demand reads, however many users view the machine.
const ON_DEMAND_INTERVAL: Duration = Duration::from_secs(30);
/// Readings that are not refreshed are dropped after this time. Otherwise a single view of a
/// machine would keep its readings in memory forever.
const KEEP_FOR: Duration = Duration::from_secs(3600);
/// The minimum time between two searches for new sensors, such as that of a hot-plugged disk.
/// Jitter makes the time up to twice as long: a search takes many requests, so the searches of all
/// machines must not fall into the same minute.
const SEARCH_EVERY_MS: u64 = 3_600_000;

/// The sensor state of a machine that a user has viewed, or whose sensors are read periodically.
#[derive(Clone, Debug, Default)]
pub(super) struct SensorState {
    readings: Readings,
    /// The event log, which each round reads after the sensors.
    log: EventLog,
    /// Whether the running round is a periodic one.
    is_periodic: bool,
    /// When the last call ended.
    last_response_at: Option<Mono>,
    /// When the next periodic round begins.
    pub(super) next_round: Option<Mono>,
    /// Whether the BMC has refused the login. Only a power state read retries the login, because
    /// BMCs lock accounts.
    is_refused: bool,
}

impl NodeCore {
    /// Returns the last readings, if the sensors are read periodically.
    #[must_use]
    pub fn sensor_snapshot(&self) -> Option<SensorSnapshot> {
        let mut snapshot = self.periodic_sensors()?.readings.snapshot()?;
        // Some BMCs without a meter report 0 W.
        if let Some(digest) = &mut snapshot.digest
            && self.record.power_state == Some(PowerState::On)
        {
            digest.consumption.take_if(|watts| watts.thousandths() == 0);
        }
        Some(snapshot)
    }

    /// Returns the last readings.
    #[must_use]
    pub fn sensors(&self) -> &[Sensor] {
        let sensing = self.side_reads.sensors.as_ref();
        sensing.map_or(&[], |one| one.readings.sensors())
    }

    /// Returns the sensor state if the sensors are read periodically.
    pub(super) fn periodic_sensors(&self) -> Option<&SensorState> {
        let sensing = self.side_reads.sensors.as_deref();
        sensing.filter(|one| one.next_round.is_some())
    }

    /// Returns the time between periodic reads; `None` if this node has none.
    fn sensor_interval(&self, context: Context<'_>) -> Option<Duration> {
        let (node, settings) = (&self.record, context.settings);
        settings.sensor_interval.filter(|_| {
            (settings.sensors_of_undeployed || node.provision_state == ProvisionState::Active)
                && !node.maintenance
                && PowerDriver::of(node).has_bmc()
        })
    }

    /// Returns the reason why the sensors cannot be read now, if there is one.
    fn sensor_pause_reason(&self) -> Option<&'static str> {
        let sensing = self.side_reads.sensors.as_ref();
        if sensing.is_some_and(|one| one.is_refused) || self.record.login_refused.is_some() {
            Some("the BMC has refused the login")
        } else if self.record.provision_state == ProvisionState::Enroll {
            Some("sensors are read once the node is manageable")
        } else if self.record.is_locked() {
            Some("sensors are not read while work is running on the node")
        } else {
            None
        }
    }

    /// Returns the cached readings for a user, and starts a new round if they are old.
    pub(super) fn sensor_report(&mut self, context: Context<'_>) -> SensorReport {
        let (now, pause) = (context.now, self.sensor_pause_reason());
        let sensing = self.side_reads.sensors.get_or_insert_default();
        if pause.is_none()
            && sensing
                .last_response_at
                .is_none_or(|at| now.since(at) >= ON_DEMAND_INTERVAL)
        {
            sensing.begin(context);
        }
        let mut report = sensing.readings.report();
        (report.is_reading, report.log) = (sensing.is_reading(), sensing.log.report.clone());
        if let Some(pause) = pause {
            (report.is_reading, report.problem) = (false, Some(pause.into()));
        }
        report
    }

    /// Begins a periodic round if it is due. Returns the next call of the round, if it may be made.
    pub(super) fn next_sensor_call(&mut self, context: Context<'_>) -> Option<Call> {
        let (now, interval) = (context.now, self.sensor_interval(context));
        if interval.is_none() {
            let sensing = self.side_reads.sensors.as_ref()?;
            let is_old = sensing
                .last_response_at
                .is_none_or(|at| now.since(at) >= KEEP_FOR);
            if is_old && !sensing.is_reading() {
                self.side_reads.sensors = None;
                return None;
            }
        }
        let may_call = context.is_owner && self.sensor_pause_reason().is_none();
        let sensing = self.side_reads.sensors.get_or_insert_default();
        sensing.next_round = interval.map(|interval| match sensing.next_round {
            Some(due) if due > now => due.min(now + interval),
            Some(due) => {
                sensing.begin(context);
                sensing.is_periodic = true;
                // Count the interval from the due time, so that a timer that fires late does not
                // delay the following rounds.
                if due + interval > now {
                    due + interval
                } else {
                    now + interval
                }
            }
            // Spread the first rounds of a fleet over one interval.
            None => now + Duration::from_millis(context.randomness[0] % millis(interval).max(1)),
        });
        may_call.then(|| sensing.call())?
    }

    /// Stores the health that came with a successful power state read. That read also shows that
    /// the login works, so sensor reads are allowed again.
    pub(super) fn set_health(&mut self, health: Option<Health>) {
        self.health = health;
        if let Some(sensing) = &mut self.side_reads.sensors {
            sensing.is_refused = false;
        }
    }

    /// Whether sensors are read periodically, and the readings are missing or being renewed.
    pub(super) fn awaits_sensors(&self) -> bool {
        let periodic = self.periodic_sensors();
        periodic.is_some_and(|one| one.last_response_at.is_none() || one.is_reading())
    }

    /// Returns the known hardware fault that forbids power sync to power the machine on. The start
    /// itself asks the BMC for further ones.
    pub(super) fn start_fault(&self, context: Context<'_>) -> Option<StartFault> {
        /// Substrings of the messages with which BMCs log heat or a leak, and faults of fans and of
        /// power.
        const DANGER: [&str; 3] = ["temp", "therm", "leak"];
        const COOLING: [&str; 2] = ["fan", "cool"];
        const POWER: [&str; 2] = ["power", "volt"];
        let recorded = self.record.log_alarm.as_deref();
        // What a user has merely looked at must not change a decision.
        let sensing = self.periodic_sensors();
        let read = sensing.and_then(|sensing| sensing.log.alarm(recorded, context.wall));
        let has_run_with_fault = safety::health_while_running(&self.record) > Some(Health::Ok);
        let logged = sensing.and(read.as_ref().or(recorded)).and_then(|alarm| {
            let text = alarm.text.to_lowercase();
            let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
            let forbids = has(&DANGER) || has(&COOLING) || has(&POWER) && !has_run_with_fault;
            (alarm.is_open && forbids).then(|| StartFault {
                text: format!("the BMC has logged: {}", alarm.text).into(),
                is_dangerous: has(&DANGER),
            })
        });
        let periodic = sensing.and_then(|_| safety::hazard(&self.record, self.sensors()));
        let faults = self.faults.as_ref();
        let asked = faults.and_then(|faults| safety::start_fault(&self.record, faults));
        let all = [periodic, logged, asked].into_iter().flatten();
        all.min_by_key(|fault| !fault.is_dangerous)
    }

    /// Returns the change that updates `health` to match the last read. Only power sync calls this,
    /// so a hardware part whose health flaps causes at most one write per sync interval.
    pub(super) fn health_change(&self, context: Context<'_>) -> Option<NodeChange> {
        let recorded = self.record.health();
        let mut health = self.health;
        if let Some(readings) = self.periodic_sensors().map(|one| &one.readings) {
            let of = |kind: SensorKind| readings.digest()?.worst[kind as usize];
            let worst = match PowerDriver::of(&self.record) {
                // IPMI reports no overall health.
                PowerDriver::Ipmi => readings.worst(recorded),
                // OpenBMC always reports good health. The fans of a machine that is off stand
                // still.
                _ if self.record.power_state == Some(PowerState::On) => readings
                    .worst(recorded)
                    .filter(|worst| *worst == Health::Critical),
                _ => of(SensorKind::Temperature).filter(|worst| *worst == Health::Critical),
            };
            // A BMC need not include a leak in the health of the system.
            health = health.max(worst).max(of(SensorKind::Leak));
        }
        let health = health.filter(|_| context.settings.health);
        (health != recorded).then(|| {
            let field = Kept::field("health", &health.map(Health::as_str).into());
            NodeChange::Edit(NodeEdit::Keep(field))
        })
    }

    /// Returns the change that records whether a part that the machine can do without explains its
    /// critical health. Only power sync calls this.
    pub(super) fn failed_part_change(&self, context: Context<'_>) -> Option<NodeChange> {
        let node = &self.record;
        let has_failed_part = match (self.periodic_sensors(), node.power_state) {
            _ if !context.settings.health => false,
            (None, _) => false,
            (Some(_), Some(PowerState::On)) => safety::has_only_harmless_faults(self.sensors()),
            (Some(_), _) => node.has_failed_part && node.health() == Some(Health::Critical),
        };
        (has_failed_part != node.has_failed_part).then_some(NodeChange::FailedPart(has_failed_part))
    }

    /// Returns the change that raises or ends the alarm for a critical entry in the event log. Only
    /// power sync calls this.
    pub(super) fn log_alarm_change(&self, context: Context<'_>) -> Option<NodeChange> {
        let unread = EventLog::default();
        let sensing = self.side_reads.sensors.as_ref();
        let sensing = sensing.filter(|_| context.settings.health);
        let log = sensing.map_or(&unread, |one| &one.log);
        let alarm = log.alarm(self.record.log_alarm.as_deref(), context.wall)?;
        Some(NodeChange::LogAlarm(Box::new(alarm)))
    }
}

impl SensorState {
    fn is_reading(&self) -> bool {
        self.readings.source().is_some() || self.log.source().is_some()
    }

    /// Begins a round, unless one is running.
    fn begin(&mut self, context: Context<'_>) {
        if !self.is_reading() {
            let pause =
                Duration::from_millis(SEARCH_EVERY_MS + context.randomness[0] % SEARCH_EVERY_MS);
            self.readings.begin(context.now, context.now + pause);
            self.log.begin(context.now, context.now + pause);
        }
    }

    /// Returns the next call of the round.
    fn call(&self) -> Option<Call> {
        let sensors = self.readings.source().cloned().map(Call::ReadSensors);
        sensors.or_else(|| Some(Call::ReadLog(Box::new(self.log.source()?.clone()))))
    }

    /// Begins a round after the BMC's event log was cleared, even if no user views the machine. The
    /// round runs when the clear command has released the node's lock. It finds the log empty,
    /// which closes the node's alarm for a critical log entry.
    pub(super) fn on_log_cleared(&mut self) {
        self.log = EventLog::new_reading();
        self.readings.begin(Mono(0), Mono(0));
    }

    pub(super) fn on_record(&mut self, old: &NodeRecord, node: &NodeRecord) {
        self.is_refused &= old.login_reason == node.login_reason;
        // A change of health can change the list of sensors: over Redfish, memory modules are
        // listed only while one of them is unhealthy. The sensor records of IPMI do not depend on
        // health.
        let has_other_sensors = old.health() != node.health()
            && old.health().max(node.health()) > Some(Health::Ok)
            && PowerDriver::of(node) == PowerDriver::Redfish;
        if old.power_state != node.power_state || has_other_sensors {
            self.readings.search_again();
        }
    }

    pub(super) fn on_response(
        &mut self,
        context: Context<'_>,
        result: Result<CallResponse, CallError>,
        out: &mut Vec<Effect>,
    ) {
        self.last_response_at = Some(context.now);
        self.is_refused = matches!(result, Err(CallError::Bmc(BmcError::Refused { .. })));
        let mut counts = SensorCounts::default();
        if self.readings.source().is_some() {
            let sensor_part = result.map(|response| match response {
                CallResponse::SensorPart(part) => part,
                _ => SensorPart::default(),
            });
            self.readings.handle_response(context.wall, sensor_part);
        } else {
            let log_part = result.map(|response| match response {
                CallResponse::LogPart(part) => *part,
                _ => LogPart::default(),
            });
            counts.entries =
                self.log
                    .handle_response(context.wall, log_part, self.readings.sensors());
        }
        if !self.is_reading() {
            counts.complete = self.readings.is_whole().into();
            counts.incomplete = 1 - counts.complete;
            let should_publish =
                std::mem::take(&mut self.is_periodic) && self.readings.digest().is_some();
            out.push(Effect::SensorsRead {
                counts,
                should_publish,
            });
        }
    }
}
