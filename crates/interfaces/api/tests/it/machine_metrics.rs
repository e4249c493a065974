//! `GET /metrics/machines`, with fixed readings.

use crate::admin::admin_request;
use crate::contract::{kept, small_cluster};
use axum::body::Body;
use axum::http::{Method, Request};
use baton_api::AdminApi;
use baton_model::ids::WallMs;
use baton_model::machine::{
    Health, Measure, Sensor, SensorDigest, SensorId, SensorKind, SensorSnapshot, Unit,
};
use std::collections::BTreeSet;

/// The readings of every node.
pub(crate) fn readings() -> SensorSnapshot {
    let part = |kind: SensorKind| Sensor::of_part(kind, kind.as_str(), Some(Health::Warning));
    let gauge = |unit: Unit| Sensor {
        measure: Measure::new(12.5, unit),
        ..Sensor::of_part(unit.kind(), "same", None)
    };
    let ipmi = |name: &str, sensor_type, watts: Option<f64>| Sensor {
        id: Some(SensorId::Ipmi {
            number: 26,
            sensor_type,
        }),
        measure: watts.and_then(|watts| Measure::new(watts, Unit::Watts)),
        ..Sensor::of_part(SensorKind::Power, name, Some(Health::Critical))
    };
    let mut sensors = Vec::from(SensorKind::ALL.map(part));
    sensors.extend(Unit::WITH_PEAK.map(gauge));
    sensors.extend([
        gauge(Unit::Volts),
        ipmi("Pwr Consumption", 3, Some(264.0)),
        ipmi("PS Redundancy", 8, None),
        // The exporter's name for both is `baremetal_power_status`.
        ipmi("Status", 8, None),
        ipmi("Status 2", 8, Some(90.0)),
    ]);
    SensorSnapshot {
        at: WallMs(1_800_000_000_999),
        digest: Some(SensorDigest::of(&sensors)),
        sensors: sensors.into(),
    }
}

async fn scrape(api: &AdminApi, query: &str) -> (u16, String) {
    let path = format!("/metrics/machines?{query}");
    let (status, body) = admin_request(api, Method::GET, &path, None).await;
    (status.as_u16(), String::from_utf8_lossy(&body).into_owned())
}

#[tokio::test]
async fn names_labels_and_values_keep_their_contract() {
    let (world, api) = small_cluster().await;
    let id = world.enroll("n1").await.to_string();
    let text = scrape(&api, "select=n1").await.1.replace(&id, "UUID");
    let samples = text.lines().filter(|line| !line.starts_with('#'));
    let today: BTreeSet<String> = samples.map(str::to_owned).collect();
    kept::keep("machine-metrics.txt", &today, |line| today.contains(line));
}

#[tokio::test]
async fn a_selector_may_match_nothing_but_must_be_valid() {
    let (_world, api) = small_cluster().await;
    assert_eq!(scrape(&api, "select=gone").await, (200, String::new()));
    for (query, cause) in [("select=rak%3Dr1", "rak"), ("selector=one", "selector")] {
        let (status, text) = scrape(&api, query).await;
        assert!(status == 400 && text.contains(cause), "{status} {text}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_four_responses_are_in_memory_at_once() {
    let (_world, api) = small_cluster().await;
    let mut unread = Vec::new();
    for _ in 0..4 {
        let request = Request::get("/metrics/machines").body(Body::empty());
        unread.push(api.handle(request.expect("valid")).await);
    }
    assert_eq!(scrape(&api, "").await.0, 503);
    unread.pop();
    assert_eq!(scrape(&api, "").await.0, 200);
}
