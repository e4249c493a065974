//! Staleness: the time since a node's power state was last read successfully. It measures the
//! service level of power sync.
//!
//! Every conductor keeps counts for its own nodes, and this module adds them up. The report lists
//! only the stalest nodes, and details are fetched only for those nodes. So a report costs the same
//! for a hundred nodes and for a hundred thousand.

use super::{Admin, AdminState};
use crate::http::reply::Reply;
use axum::extract::{Query, State};
use baton_model::ids::ConductorId;
use baton_model::port::freshness::{Ages, FreshnessReport, StaleNode};
use baton_model::port::node::{NodeLive, NodeRequest, NodeResponse};
use baton_model::port::power::PowerReportResult;
use futures_util::StreamExt;
use futures_util::stream;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum number of nodes listed.
const WORST_MAX: usize = 200;
/// Default number of nodes listed.
const WORST: usize = 20;
/// Maximum number of concurrent requests for details of the listed nodes.
const IN_FLIGHT_MAX: usize = 32;
/// Timeout of one request for details.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the reports are cached.
const CACHE_FOR: Duration = Duration::from_secs(2);
/// Upper bounds of the histogram buckets, in seconds.
const EDGES_S: [u64; 10] = [5, 15, 30, 60, 120, 240, 600, 1800, 3600, 86_400];

/// The report of each conductor, or the error in fetching it.
pub(super) type Reports = Vec<(ConductorId, PowerReportResult)>;

/// Returns the reports, at most [`CACHE_FOR`] old.
pub(super) async fn reports(admin: &Admin) -> Arc<Reports> {
    let fetch = async { (admin.ports.power.everywhere(WORST_MAX).await, CACHE_FOR) };
    admin.power.get(fetch).await
}

/// Query parameters.
#[derive(Deserialize)]
pub(super) struct StalenessQuery {
    worst: Option<usize>,
}

/// `GET /admin/v1/staleness?worst=20`.
pub(super) async fn report(State(admin): AdminState, Query(query): Query<StalenessQuery>) -> Reply {
    let reports = reports(&admin).await;
    let freshness: Vec<(ConductorId, &FreshnessReport)> = reports
        .iter()
        .filter_map(|(id, result)| Some((*id, &result.as_ref().ok()?.freshness)))
        .collect();
    let mut ages = Ages::default();
    for (_, report) in &freshness {
        ages.merge(&report.ages);
    }
    let sum = |of: fn(&FreshnessReport) -> u64| {
        freshness.iter().map(|(_, report)| of(report)).sum::<u64>()
    };
    let oldest_ms = freshness
        .iter()
        .filter_map(|(_, report)| report.oldest_ms)
        .max();
    let mut rows: Vec<(ConductorId, StaleNode)> = freshness
        .iter()
        .flat_map(|(id, report)| report.worst.iter().map(|row| (*id, *row)))
        .collect();
    rows.sort_by_key(|(_, row)| (row.confirmed, std::cmp::Reverse(row.age_ms), row.node));
    rows.truncate(query.worst.unwrap_or(WORST).min(WORST_MAX));
    let worst = render_rows(&admin, rows).await;
    let state = admin.ports.state.read();
    let conductors: Vec<Value> = reports
        .iter()
        .map(|(id, result)| {
            let host = state.host_of(*id);
            match result {
                Ok(report) => {
                    let fresh = &report.freshness;
                    json!({
                        "id": id, "host": host, "error": null, "stale": fresh.stale,
                        "synced": fresh.ages.count() + fresh.unconfirmed,
                        "never_confirmed": fresh.unconfirmed, "age_ms": age_quantiles(&fresh.ages, fresh.oldest_ms),
                    })
                }
                Err(error) => json!({"id": id, "host": host, "error": error}),
            }
        })
        .collect();
    let stale = sum(|report| report.stale);
    let histogram: Vec<Value> = EDGES_S
        .iter()
        .map(|edge| json!({"within_s": edge, "nodes": ages.within(*edge)}))
        .collect();
    Reply::of(&json!({
        "nodes": state.node_count(),
        "synced": ages.count() + sum(|report| report.unconfirmed),
        "never_confirmed": sum(|report| report.unconfirmed),
        "recovering": sum(|report| report.recovering),
        "not_read": sum(|report| report.unwatched),
        "age_ms": age_quantiles(&ages, oldest_ms),
        "histogram": histogram,
        "stale_after_ms": u64::try_from(admin.ports.power.stale_after().as_millis()).unwrap_or(u64::MAX),
        "stale": stale,
        "alarm": stale > 0,
        "events": {"stream": sum(|report| report.streams), "subscription": sum(|report| report.subscriptions)},
        "conductors": conductors,
        "worst": worst,
    }))
}

fn age_quantiles(ages: &Ages, oldest_ms: Option<u64>) -> Value {
    let at = |permille| ages.at(permille).map(|age_s| age_s.saturating_mul(1000));
    json!({"p50": at(500), "p90": at(900), "p99": at(990), "max": oldest_ms})
}

/// Renders the rows with data from the node records and live state from the nodes' conductors.
async fn render_rows(admin: &Admin, rows: Vec<(ConductorId, StaleNode)>) -> Vec<Value> {
    let known: Vec<(ConductorId, StaleNode, Option<NodeLive>)> = stream::iter(rows)
        .map(|(owner, row)| async move { (owner, row, live(admin, &row).await) })
        .buffered(IN_FLIGHT_MAX)
        .collect()
        .await;
    let state = admin.ports.state.read();
    known
        .into_iter()
        .filter_map(|(owner, row, live)| {
            let node = state.node(row.node)?;
            Some(json!({
                "node": node.id,
                "name": node.name,
                "conductor": state.host_of(owner),
                "provision_state": node.provision_state,
                "power_state": node.power_state,
                "maintenance": node.maintenance,
                "confirmed": row.confirmed,
                "age_ms": row.age_ms,
                "live": live.as_ref().map(super::nodes::live),
            }))
        })
        .collect()
}

async fn live(admin: &Admin, row: &StaleNode) -> Option<NodeLive> {
    let request = admin.request(row.node, NodeRequest::Inspect);
    match timeout(DETAILS_TIMEOUT, request).await {
        Ok(Ok(NodeResponse::Live(live))) => Some(live),
        _ => None,
    }
}
