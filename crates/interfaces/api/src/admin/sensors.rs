//! `GET /admin/v1/nodes/{node}/sensors`: the readings and events cached by the node's conductor.
//! The response is immediate; old readings are refreshed in the background.

use super::typed::{JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::http::out::time;
use axum::extract::{Path, State};
use baton_admin_types as wire;
use baton_model::hardware::PowerDriver;
use baton_model::machine::{Call, CallResponse, Measure, SensorReport, SensorSource, Unit};
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{NodeRequest, NodeResponse};

/// Fetches the report from the node's conductor, or returns the reason why there is none.
async fn fetch_report(admin: &Admin, node: &NodeRecord) -> Result<SensorReport, Box<str>> {
    if !PowerDriver::of(node).has_bmc() {
        return Err("the node has no BMC".into());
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
fn highest(report: &SensorReport, unit: Unit) -> Option<wire::Peaks> {
    let points = report.history.iter().filter_map(|(at, peaks)| {
        Some(wire::Point {
            at: time(*at),
            value: peaks[unit as usize]?.value(),
        })
    });
    let points: Vec<_> = points.collect();
    (!points.is_empty()).then(|| wire::Peaks {
        kind: unit.kind().as_str().into(),
        unit: unit.as_str().into(),
        points,
    })
}

/// Handles `GET /admin/v1/nodes/{node}/sensors`.
pub(super) async fn show(
    State(admin): AdminState,
    Path(ident): Path<String>,
) -> JsonResult<wire::Sensors> {
    let node = admin.node(&ident)?;
    let report = fetch_report(&admin, &node)
        .await
        .unwrap_or_else(|problem| SensorReport {
            problem: Some(problem),
            ..SensorReport::default()
        });
    let sensors = report.sensors.iter().map(|sensor| wire::Sensor {
        kind: sensor.kind.as_str().into(),
        name: sensor.name.clone(),
        health: sensor.health.map(|health| health.as_str().into()),
        value: sensor.measure.map(Measure::value),
        unit: sensor.measure.map(|one| one.unit.as_str().into()),
    });
    let highest = Unit::WITH_PEAK
        .into_iter()
        .filter_map(|unit| highest(&report, unit));
    let entries = report.log.entries.iter().rev().map(|entry| wire::LogEntry {
        at: entry.at.and_then(time),
        severity: entry.severity.as_str().into(),
        message: entry.text.clone(),
    });
    Ok(JsonReply::of(&wire::Sensors {
        read_at: report.history.last().and_then(|(at, _)| time(*at)),
        reading: report.is_reading,
        problem: report.problem.clone(),
        sensors: sensors.collect(),
        highest: highest.collect(),
        log: wire::EventLog {
            total: report.log.total,
            problem: report.log.problem.clone(),
            entries: entries.collect(),
        },
    }))
}
