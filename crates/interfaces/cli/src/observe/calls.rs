//! Records how each BMC responds, and what it says about its machine.

use baton_model::driver::BmcTarget;
use baton_model::duration::millis;
use baton_model::endpoint::MachineKey;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::machine::{
    BmcError, BmcModel, BootState, Call, CallResponse, ErrorClass, Health, Inventory, Sensor,
};
use baton_model::node::power::PowerState;
use baton_model::port::BoxFuture;
use baton_model::port::machine::{EventStream, Machines, Service};
use std::collections::{BTreeMap, HashMap};
use std::mem::{Discriminant, discriminant};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The latest power state of a machine, with the first and the last of the reads that showed it.
#[derive(Clone, Copy)]
pub(super) struct Power {
    pub(super) state: PowerState,
    pub(super) first: Instant,
    pub(super) last: Instant,
}

/// The results of the calls for one machine. Its size does not grow with the number of calls.
#[derive(Clone, Default)]
pub(super) struct Seen {
    pub(super) calls: u64,
    /// The number of errors and the last one, by operation and kind.
    pub(super) errors: HashMap<(&'static str, Discriminant<BmcError>), (u64, BmcError)>,
    /// The number of power state reads by their milliseconds, cut to two significant digits.
    pub(super) read_ms: BTreeMap<u64, u64>,
    pub(super) power: Option<Power>,
    pub(super) power_changes: u64,
    pub(super) identity: Option<BmcModel>,
    pub(super) bios: Option<String>,
    /// The first result, which is as old as Ironic's record that it is compared with.
    pub(super) boot: Option<BootState>,
    pub(super) hardware: Inventory,
    /// The names of the sensors that have reported a bad health, each with its worst one.
    pub(super) unhealthy: BTreeMap<Box<str>, Health>,
}

/// The report names this many unhealthy sensors of a machine. `baton node` has all.
const UNHEALTHY_MAX: usize = 8;

impl Seen {
    /// Whether the BMC was called, and has never responded.
    pub(super) fn is_silent(&self) -> bool {
        let mut errors = self.errors.values();
        self.calls > 0
            && self.read_ms.is_empty()
            && errors.all(|(_, error)| matches!(error.class(), ErrorClass::Transient))
    }

    fn add_health(&mut self, name: &str, health: Option<Health>) {
        let has_room = self.unhealthy.len() < UNHEALTHY_MAX || self.unhealthy.contains_key(name);
        if let Some(health) = health.filter(|health| has_room && *health > Health::Ok) {
            let worst = self.unhealthy.entry(name.into()).or_insert(health);
            *worst = health.max(*worst);
        }
    }

    fn add(&mut self, call: &Call, started: Instant, result: &Result<CallResponse, BmcError>) {
        self.calls += 1;
        match result {
            Ok(CallResponse::Power(read)) => {
                self.add_health(Sensor::OVERALL, read.health);
                let ms = millis(started.elapsed()).max(1);
                let step = 10_u64.pow(ms.ilog10().saturating_sub(1));
                *self.read_ms.entry(ms / step * step).or_default() += 1;
                match (PowerState::from_reading(read.power), &mut self.power) {
                    (Some(state), Some(known)) if known.state == state => known.last = started,
                    (Some(state), known) => {
                        self.power_changes += u64::from(known.is_some());
                        let (first, last) = (started, started);
                        *known = Some(Power { state, first, last });
                    }
                    (None, _) => {}
                }
            }
            // The call is repeated in a new session. baton itself may have closed the former one.
            Err(BmcError::SessionOver { .. }) => {}
            Ok(CallResponse::Model(identity)) => self.identity = Some(identity.clone()),
            Ok(CallResponse::Boot(state)) => self.boot = self.boot.or(Some(*state)),
            Ok(CallResponse::Firmware(found)) => {
                let parts = found.firmware.as_ref().map(Json::to_map);
                let bios = parts.as_ref().and_then(|parts| parts.get("bios"));
                self.bios = bios.and_then(|bios| Some(bios["current_version"].as_str()?.into()));
            }
            Ok(CallResponse::Inventory(found)) => {
                self.hardware = Inventory::clone(found);
                self.hardware.document = Json::EMPTY;
            }
            Ok(CallResponse::SensorPart(part)) => {
                for sensor in &part.sensors {
                    self.add_health(&sensor.name, sensor.health);
                }
            }
            Ok(_) => {}
            Err(error) => {
                let key = (call.operation(), discriminant(error));
                let before = self.errors.get(&key).map_or(0, |(count, _)| *count);
                self.errors.insert(key, (before + 1, error.clone()));
            }
        }
    }
}

/// The results for all machines. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Calls(Arc<Mutex<HashMap<Option<MachineKey>, Seen>>>);

impl Calls {
    pub(super) fn with<T>(&self, target: &BmcTarget, access: impl FnOnce(&mut Seen) -> T) -> T {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = MachineKey::of(NodeId::default(), target);
        access(all.entry(key).or_default())
    }
}

/// Passes calls on, and records their results.
pub(super) struct Measured {
    pub(super) inner: Arc<dyn Machines>,
    pub(super) calls: Calls,
}

impl Machines for Measured {
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>> {
        Box::pin(async move {
            let started = Instant::now();
            let result = self.inner.call(target, call, budget).await;
            self.calls
                .with(target, |seen| seen.add(call, started, &result));
            result
        })
    }

    fn detect<'a>(
        &'a self,
        target: &'a BmcTarget,
        budget: Duration,
    ) -> BoxFuture<'a, Result<Service, BmcError>> {
        self.inner.detect(target, budget)
    }

    fn events<'a>(
        &'a self,
        target: &'a BmcTarget,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn EventStream>, Box<str>>> {
        self.inner.events(target, path)
    }

    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()> {
        self.inner.forget(target)
    }

    fn close<'a>(&'a self, budget: Duration) -> BoxFuture<'a, ()> {
        self.inner.close(budget)
    }
}
