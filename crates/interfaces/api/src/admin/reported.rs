//! What only the conductors of nodes know: problems by node, and power consumption by rack.

use super::Admin;
use super::staleness::reports;
use baton_model::ids::{NodeId, WallMs};
use baton_model::port::power::{LiveProblem, RackPower};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

/// How long a list of nodes waits for the conductors: many round trips, and yet little for a fence
/// agent that asks while one of them hangs.
const WAIT_MAX: Duration = Duration::from_millis(250);
/// As long as the reports are cached.
const REFRESH_EVERY: Duration = Duration::from_secs(2);

/// What the conductors have reported. Each limits the size of its report.
#[derive(Default)]
pub(super) struct Reported {
    /// Each with the time at which it began.
    pub(super) problems: BTreeMap<NodeId, (WallMs, LiveProblem)>,
    /// Nodes whose power state is older than `stale_after`.
    pub(super) stale: BTreeSet<NodeId>,
    /// Their number, with those that no report has named.
    pub(super) stale_count: u64,
    pub(super) stale_after: Duration,
    pub(super) racks: BTreeMap<Box<str>, RackPower>,
}

/// The last result, for requests that cannot wait for the next one.
#[derive(Default)]
pub(super) struct LastReported {
    result: Arc<Reported>,
    refresh_at: Option<Instant>,
}

fn last(admin: &Admin) -> MutexGuard<'_, LastReported> {
    admin
        .reported
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
}

fn refresh(admin: Arc<Admin>) -> JoinHandle<Arc<Reported>> {
    tokio::spawn(async move { Reported::fetch(&admin).await })
}

impl Reported {
    /// Waits until each conductor has responded or timed out.
    pub(super) async fn fetch(admin: &Admin) -> Arc<Self> {
        let reports = reports(admin).await;
        let known = reports.iter().filter_map(|(_, one)| one.as_ref().ok());
        let stale_after = admin.ports.power.stale_after();
        let problems = known.clone().flat_map(|report| report.problems.clone());
        let mut racks = BTreeMap::<_, RackPower>::new();
        for (name, part) in known.clone().flat_map(|report| &report.racks) {
            let sum = racks.entry(name.clone()).or_default();
            sum.milliwatts += part.milliwatts;
            sum.nodes += part.nodes;
        }
        let stale_count = known.clone().map(|report| report.freshness.stale).sum();
        let worst = known.flat_map(|report| &report.freshness.worst);
        let stale = worst.filter(|row| u128::from(row.age_ms) > stale_after.as_millis());
        let result = Arc::new(Self {
            problems: problems
                .map(|(node, since, one)| (node, (since, one)))
                .collect(),
            stale: stale.map(|row| row.node).collect(),
            stale_count,
            stale_after,
            racks,
        });
        last(admin).result = Arc::clone(&result);
        result
    }

    /// Returns the last result if the next takes longer than [`WAIT_MAX`].
    pub(super) async fn recent(admin: &Arc<Admin>) -> Arc<Self> {
        drop(timeout(WAIT_MAX, refresh(Arc::clone(admin))).await);
        Arc::clone(&last(admin).result)
    }

    /// Returns the last result at once, and refreshes it in the background.
    pub(super) fn cached(admin: &Arc<Admin>) -> Arc<Self> {
        let (mut last, now) = (last(admin), Instant::now());
        if last.refresh_at.is_none_or(|at| at <= now) {
            last.refresh_at = Some(now + REFRESH_EVERY);
            refresh(Arc::clone(admin));
        }
        Arc::clone(&last.result)
    }
}
