//! The checks that only read.

use super::checklist::{CALL_LIMIT, Checklist, NotPassed, Outcome, failed, not_offered};
use super::subject::unexpected;
use baton_model::driver::BmcTarget;
use baton_model::machine::{BmcSession, BootState, Call, CallResponse, LogSource, SensorSource};
use baton_model::node::power::PowerState;
use baton_model::qualification::Check;
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

/// The pauses between reads of the power state. They differ, so that no period hides a change.
const PAUSES_MS: [u64; 5] = [0, 100, 200, 300, 500];
/// The most calls for the sensors or the log, as in a conductor's own rounds.
const CALLS_MAX: usize = 1024;

/// What the later checks need to know.
pub(super) struct Found {
    pub(super) has_power_state: bool,
    pub(super) boot: Option<BootState>,
    /// Whether each virtual drive has a medium.
    pub(super) drives: Result<Vec<bool>, NotPassed>,
}

pub(super) async fn check(run: &mut Checklist) -> Result<Found, NotPassed> {
    // A further call could repeat a refused login.
    let outcome = login(run).await;
    run.require(Check::Login, outcome)?;
    let outcome = power_state(run).await;
    let has_power_state = run.report(Check::PowerState, outcome);
    let outcome = identity(run).await;
    run.report(Check::Identity, outcome);
    let outcome = firmware(run).await;
    run.report(Check::Firmware, outcome);
    let outcome = inventory(run).await;
    run.report(Check::Inventory, outcome);
    let boot = run.subject.boot().await.map_err(NotPassed::from);
    run.report(Check::BootSettings, boot.clone().map(describe));
    let drives = drives(run).await;
    let count = drives.clone().map(|all| format!("drives: {}", all.len()));
    run.report(Check::VirtualDrives, count);
    let outcome = sensors(run).await;
    run.report(Check::Sensors, outcome);
    let outcome = event_log(run).await;
    run.report(Check::EventLog, outcome);
    Ok(Found {
        has_power_state,
        boot: boot.ok(),
        drives,
    })
}

pub(super) fn describe(boot: BootState) -> String {
    let mode = boot.mode.map(|mode| format!(", mode {mode}"));
    let text = match boot.device.zip(boot.persistent) {
        Some((device, true)) => format!("{device} for all boots"),
        Some((device, false)) => format!("{device} for one boot"),
        None if boot.has_unknown_device => {
            "an override to a device that baton cannot set".to_owned()
        }
        None => "no boot override".to_owned(),
    };
    text + &mode.unwrap_or_default()
}

fn begin_redfish(run: &Checklist, check: Check) -> Result<(), NotPassed> {
    match run.target {
        BmcTarget::Redfish(_) => run.begin(check),
        _ => Err(not_offered("needs Redfish")),
    }
}

async fn login(run: &Checklist) -> Outcome {
    let CallResponse::Power(read) = run.subject.ask(Call::ReadPower).await? else {
        return Err(unexpected().into());
    };
    Ok(match read.session {
        Some(BmcSession::Ipmi(_)) => "IPMI 2.0 session".into(),
        Some(BmcSession::Redfish(_)) => "Redfish session".into(),
        Some(BmcSession::Unbound) | None => "without a session".into(),
    })
}

async fn power_state(run: &Checklist) -> Outcome {
    let (mut seen, mut slowest) = (Vec::new(), 0);
    for pause in PAUSES_MS {
        run.pause(Duration::from_millis(pause)).await?;
        let began = Instant::now();
        seen.push(run.subject.power().await?);
        slowest = began.elapsed().as_millis().max(slowest);
    }
    seen.dedup();
    let reads = PAUSES_MS.len();
    match seen[..] {
        [only] if let Some(state) = PowerState::from_reading(only) => Ok(format!(
            "{state} in {reads} reads, the slowest in {slowest} ms"
        )),
        _ => Err(failed(format!("{reads} reads have shown {seen:?}"))),
    }
}

async fn identity(run: &mut Checklist) -> Outcome {
    let CallResponse::Model(found) = run.subject.ask(Call::Identify).await? else {
        return Err(unexpected().into());
    };
    let parts = [&found.vendor, &found.model, &found.firmware];
    let text = Vec::from_iter(parts.into_iter().flatten().cloned()).join(", ");
    let result = &mut run.result;
    (result.vendor, result.model) = (found.vendor, found.model);
    result.bmc_firmware = found.firmware;
    if text.is_empty() {
        return Err(not_offered("the BMC names no vendor, model or version"));
    }
    Ok(text)
}

async fn firmware(run: &mut Checklist) -> Outcome {
    begin_redfish(run, Check::Firmware)?;
    let CallResponse::Firmware(found) = run.subject.ask(Call::ReadFirmware).await? else {
        return Err(unexpected().into());
    };
    let [bios, parts] = [found.bios, found.firmware].map(|one| one.unwrap_or_default().to_map());
    let counts = (parts.len(), bios.len());
    let parts = Value::from(parts);
    run.result.bios_version = parts["bios"]["current_version"].as_str().map(Into::into);
    match counts {
        (0, 0) => Err(not_offered("the BMC shows no version and no BIOS setting")),
        (versions, settings) => Ok(format!("versions: {versions}, BIOS settings: {settings}")),
    }
}

async fn inventory(run: &Checklist) -> Outcome {
    begin_redfish(run, Check::Inventory)?;
    let CallResponse::Inventory(found) = run.subject.ask(Call::ReadInventory).await? else {
        return Err(unexpected().into());
    };
    let [cpus, memory] = [found.cpus, found.memory_mb].map(Option::unwrap_or_default);
    match (cpus, memory, found.ports.len()) {
        (0, 0, 0) => Err(not_offered("the BMC shows no processor, memory or port")),
        (.., ports) => Ok(format!(
            "CPUs: {cpus}, memory: {memory} MiB, ports: {ports}"
        )),
    }
}

async fn drives(run: &Checklist) -> Result<Vec<bool>, NotPassed> {
    begin_redfish(run, Check::VirtualDrives)?;
    let drives = Some(run.subject.drives().await?).filter(|all| !all.is_empty());
    drives.ok_or_else(|| not_offered("the BMC shows no virtual drive; it may need a license"))
}

/// Calls the conductor's client directly, because the node's actor would respond from its cache.
async fn read_now(run: &Checklist, check: Check, call: Call) -> Result<CallResponse, NotPassed> {
    run.begin(check)?;
    let machines = &run.subject.qualifier.machines;
    Ok(machines.call(&run.target, &call, CALL_LIMIT).await?)
}

async fn sensors(run: &Checklist) -> Outcome {
    let (mut sources, mut count) = (vec![SensorSource::All], 0);
    for done in 0..CALLS_MAX {
        let Some(call) = sources.get(done).cloned().map(Call::ReadSensors) else {
            break;
        };
        if let CallResponse::SensorPart(part) = read_now(run, Check::Sensors, call).await? {
            count += part.sensors.iter().filter(|one| !one.is_blank()).count();
            for source in part.more {
                if sources.len() < CALLS_MAX && !sources.contains(&source) {
                    sources.push(source);
                }
            }
        }
    }
    match count {
        0 => Err(not_offered("the BMC reports no sensors")),
        _ => Ok(format!("sensors: {count}")),
    }
}

async fn event_log(run: &Checklist) -> Outcome {
    let (mut next, mut total) = (Some(LogSource::Start), None);
    for _ in 0..CALLS_MAX {
        let Some(source) = next.take() else { break };
        let call = Call::ReadLog(Box::new(source));
        if let CallResponse::LogPart(part) = read_now(run, Check::EventLog, call).await? {
            total = total.or(part.changed.map(|(total, _)| total));
            next = part.next.filter(|_| part.entries.is_empty());
        }
    }
    let total = total.ok_or_else(|| not_offered("the BMC shows no event log"))?;
    Ok(format!("entries: {total}"))
}
