//! `GET /metrics/machines`: power, health and sensors of each node of this conductor, under the
//! names of ironic-prometheus-exporter. A scrape reads only memory.

mod exposition;
mod names;
mod samples;

use super::error::AdminError;
use super::select::{FieldReader, Matcher};
use super::{Admin, AdminState};
use crate::cluster::scan::blocking;
use crate::http::identity::Identity;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use exposition::Exposition;
use futures_util::stream::unfold;
use samples::Collector;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Scrapes in progress: two jobs of a pair of Prometheus servers. Each holds about 130 bytes for
/// each sensor.
pub(super) const SCRAPES_MAX: usize = 4;
/// The limit for each of two waits: longer than an election, and together below the 10 s that
/// Prometheus waits by default.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// A fraction of the time between two renewals of the lease.
const LEASE_POLL: Duration = Duration::from_millis(50);

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ScrapeQuery {
    #[serde(default)]
    select: String,
}

pub(super) async fn scrape(
    State(admin): AdminState,
    caller: Identity,
    Query(query): Query<ScrapeQuery>,
) -> Result<Response, AdminError> {
    let unavailable = |text| AdminError::new(StatusCode::SERVICE_UNAVAILABLE, text);
    let reader = FieldReader::new(&admin.ports.policy, &caller);
    let selector = Matcher::of_request(&query.select, &admin.ports.state.copy(), reader)?;
    // A conductor that is cut off would report old values for nodes that others have taken over.
    let lease = async {
        while admin.ports.lease.remaining().is_zero() {
            sleep(LEASE_POLL).await;
        }
    };
    if timeout(WAIT_MAX, lease).await.is_err() {
        let text = "This conductor has no session in the cluster; see `baton status`.";
        return Err(unavailable(text));
    }
    let Ok(Ok(permit)) = timeout(WAIT_MAX, Arc::clone(&admin.scrapes).acquire_owned()).await else {
        return Err(unavailable("Too many concurrent scrapes; please retry."));
    };
    let all = blocking(|| collect(&admin, &selector));
    let chunks = unfold((all, permit), |(mut all, permit)| async move {
        // Other requests run on the same threads.
        tokio::task::yield_now().await;
        Some((Ok::<_, Infallible>(all.next_chunk()?), (all, permit)))
    });
    let kind = "text/plain; version=0.0.4; charset=utf-8";
    Ok(([(header::CONTENT_TYPE, kind)], Body::from_stream(chunks)).into_response())
}

fn collect(admin: &Admin, selector: &Matcher) -> Exposition {
    let ports = &admin.ports;
    let (state, now) = (ports.state.copy(), ports.env.clock.wall());
    let me = ports.cluster.report().me;
    let machines: Vec<_> = selector
        .candidates(&state)
        .filter(|node| state.owner(node) == Some(me) && selector.matches(&state, node, now))
        .map(|node| (node, ports.power.sensors_of(node.id)))
        .collect();
    let mut collector = Collector::new();
    for (node, readings) in &machines {
        collector.add_machine(node, readings.as_ref());
    }
    collector.out
}
