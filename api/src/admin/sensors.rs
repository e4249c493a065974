//! `GET /admin/v1/nodes/{node}/sensors`: the readings and events cached by the node's conductor.
//! The response is immediate; old readings are refreshed in the background.

use super::error::AdminResult;
use super::{Admin, AdminState};
use crate::http::out::time;
use crate::http::reply::Reply;
use axum::extract::{Path, State};
use baton_model::hardware::PowerDriver;
use baton_model::level::Feature;
use baton_model::machine::{Call, CallResponse, Health, Measure, SensorReport, SensorSource, Unit};
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{NodeRequest, NodeResponse};
use serde_json::{Value, json};

/// Fetches the report from the node's conductor, or returns the reason why there is none.
async fn fetch_report(admin: &Admin, node: &NodeRecord) -> Result<SensorReport, Box<str>> {
    if !PowerDriver::of(node).has_bmc() {
        return Err("the node has no BMC".into());
    }
    if !admin.ports.state.read().has(Feature::Sensors) {
        return Err("sensors are shown once all conductors are upgraded".into());
    }
    let request = NodeRequest::Ask(Call::ReadSensors(SensorSource::All));
    let pending = admin.request(node.id, request);
    if let NodeResponse::Machine(response) = pending.await.map_err(|error| error.to_string())?
        && let CallResponse::Sensors(report) = *response
    {
        return Ok(*report);
    }
    Err("unexpected reply from the conductor of the node".into())
}

/// Returns the history of the highest readings among the sensors that measure in `unit`, or `None`
/// if the machine has no such sensors.
fn highest(report: &SensorReport, unit: Unit) -> Option<Value> {
    let points = report.history.iter().filter_map(|(at, peaks)| {
        Some(json!({"at": time(*at), "value": peaks[unit as usize]?.value()}))
    });
    let points: Vec<Value> = points.collect();
    (!points.is_empty())
        .then(|| json!({"kind": unit.kind().as_str(), "unit": unit.as_str(), "points": points}))
}

/// Handles `GET /admin/v1/nodes/{node}/sensors`.
pub(super) async fn show(State(admin): AdminState, Path(ident): Path<String>) -> AdminResult {
    let node = admin.node(&ident)?;
    let report = fetch_report(&admin, &node)
        .await
        .unwrap_or_else(|problem| SensorReport {
            problem: Some(problem),
            ..SensorReport::default()
        });
    let sensors = report.sensors.iter().map(|sensor| {
        json!({
            "kind": sensor.kind.as_str(), "name": sensor.name, "health": sensor.health.map(Health::as_str),
            "value": sensor.measure.map(Measure::value), "unit": sensor.measure.map(|one| one.unit.as_str()),
        })
    });
    let highest = Unit::WITH_PEAK
        .into_iter()
        .filter_map(|unit| highest(&report, unit));
    let entries = report.log.entries.iter().rev().map(|entry| {
        json!({"at": entry.at.and_then(time), "severity": entry.severity.as_str(), "message": entry.text})
    });
    Ok(Reply::of(&json!({
        "read_at": report.history.last().and_then(|(at, _)| time(*at)),
        "reading": report.is_reading,
        "problem": report.problem,
        "sensors": sensors.collect::<Value>(),
        "highest": highest.collect::<Value>(),
        "log": {"total": report.log.total, "problem": report.log.problem, "entries": entries.collect::<Value>()},
    })))
}
