//! Staleness: the time since a node's power state was last read successfully. It measures the
//! service level of power sync.
//!
//! Every conductor keeps counts for its own nodes, and this module adds them up. The report lists
//! only the stalest nodes, and details are fetched only for those nodes. So a report costs the same
//! for a hundred nodes and for a hundred thousand.

use super::typed::JsonReply;
use super::{Admin, AdminState};
use crate::http::out::time;
use axum::extract::{Query, State};
use baton_admin_types as wire;
use baton_model::ids::ConductorId;
use baton_model::port::freshness::{Ages, FreshnessReport, StaleNode};
use baton_model::port::node::{NodeLive, NodeRequest, NodeResponse};
use baton_model::port::power::PowerReportResult;
use futures_util::StreamExt;
use futures_util::stream;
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

/// `GET /admin/v1/staleness?worst=20`.
pub(super) async fn report(
    State(admin): AdminState,
    Query(query): Query<wire::StalenessQuery>,
) -> JsonReply<wire::Staleness> {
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
    let conductors = reports
        .iter()
        .map(|(id, result)| wire::ConductorFreshness {
            id: id.0,
            host: state.host_of(*id),
            error: result.as_ref().err().cloned(),
            freshness: result.as_ref().ok().map(|report| {
                let own = &report.freshness;
                summarize(&own.ages, own.oldest_ms, own.unconfirmed, own.stale)
            }),
        })
        .collect();
    let stale = sum(|report| report.stale);
    let histogram = EDGES_S
        .iter()
        .map(|edge| wire::AgeBucket {
            within_s: *edge,
            nodes: ages.within(*edge),
        })
        .collect();
    JsonReply::of(&wire::Staleness {
        nodes: state.node_count(),
        freshness: summarize(&ages, oldest_ms, sum(|report| report.unconfirmed), stale),
        recovering: sum(|report| report.recovering),
        not_read: sum(|report| report.unwatched),
        histogram,
        stale_after_ms: admin.ports.power.stale_after().as_millis(),
        alarm: stale > 0,
        events: wire::EventSources {
            stream: sum(|report| report.streams),
            subscription: sum(|report| report.subscriptions),
        },
        conductors,
        worst,
    })
}

fn summarize(ages: &Ages, oldest_ms: Option<u64>, unconfirmed: u64, stale: u64) -> wire::Freshness {
    let at = |permille| ages.at(permille).map(|age_s| age_s.saturating_mul(1000));
    wire::Freshness {
        stale,
        synced: ages.count() + unconfirmed,
        never_confirmed: unconfirmed,
        age_ms: wire::Quantiles {
            p50: at(500),
            p90: at(900),
            p99: at(990),
            max: oldest_ms,
        },
    }
}

/// Renders the rows with data from the node records and live state from the nodes' conductors.
async fn render_rows(admin: &Admin, rows: Vec<(ConductorId, StaleNode)>) -> Vec<wire::StaleNode> {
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
            Some(wire::StaleNode {
                node: node.id.0,
                name: node.name.clone(),
                conductor: state.host_of(owner),
                provision_state: node.provision_state.as_str(),
                power_state: node.power_state.map(|state| state.as_str()),
                maintenance: node.maintenance,
                confirmed: row.confirmed,
                age_ms: row.age_ms,
                live: live.as_ref().map(render_live),
            })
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

/// Renders the in-memory state that the node's conductor reported.
pub(super) fn render_live(known: &NodeLive) -> wire::Live {
    wire::Live {
        confirmed_at: known.confirmed_at.and_then(time),
        confirmed_age_ms: known.confirmed_age_ms,
        next_sync_in_ms: known.next_sync_in_ms,
        waiting_for: known.waiting_for.clone(),
        boot_problem: known.boot_problem.clone(),
        events: known.coverage.name().map(Into::into),
        no_events_because: known.event_problem.clone(),
        queued: known.queued,
        sync_failures: known.sync_failures,
        bmc_error: known.bmc_error.clone(),
        rtt_us: known.rtt_us,
        timeline: known
            .timeline
            .iter()
            .map(|(at, what)| wire::TimelineEntry {
                at: time(*at),
                what: what.clone(),
            })
            .collect(),
    }
}
