//! Power reports: how recently the power states of the nodes were confirmed by their BMCs, on this
//! conductor and on all others. Also logs when power states become stale, that is, older than
//! `stale_after`.

use crate::shared::Shared;
use crate::sync_pool::GetStats;
use baton_model::deadlines;
use baton_model::ids::{ConductorId, NodeId, WallMs};
use baton_model::machine::{SensorCounts, SensorDigest, SensorSnapshot};
use baton_model::node::provision::ProvisionState;
use baton_model::port::BoxFuture;
use baton_model::port::freshness::FreshnessReport;
use baton_model::port::peer::Peers;
use baton_model::port::power::{
    ListOperations, LiveProblem, PowerReport, PowerReportResult, PowerReports,
};
use baton_model::state::ConductorStatus;
use futures_util::future::join_all;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// Interval for checking whether power states have become stale, in order to log that. It is a
/// twelfth of the default power sync interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum of rows in a report for another conductor; about 10 KiB.
const ROWS_MAX: u32 = 200;

/// Maximum number of problems with a text in a report; about 200 KiB.
const PROBLEMS_MAX: usize = 500;

/// Maximum number of further nodes whose BMC is silent; about 500 KiB.
const SILENT_MAX: usize = 20_000;

/// Builds this conductor's power report and collects those of the other conductors.
pub(crate) struct PowerReporter {
    shared: Arc<Shared>,
    peers: Arc<dyn Peers>,
    stale_after_ms: AtomicU64,
    operations: OnceLock<ListOperations>,
}

impl PowerReporter {
    pub(crate) fn new(shared: Arc<Shared>, peers: Arc<dyn Peers>, stale_after: Duration) -> Self {
        let reporter = Self {
            shared,
            peers,
            stale_after_ms: AtomicU64::new(0),
            operations: OnceLock::new(),
        };
        reporter.set_stale_after(stale_after);
        reporter
    }

    /// Sets the staleness threshold, for example after a reload.
    pub(crate) fn set_stale_after(&self, stale_after: Duration) {
        let millis = u64::try_from(stale_after.as_millis()).unwrap_or(u64::MAX);
        self.stale_after_ms.store(millis, Ordering::Relaxed);
    }

    /// Returns this conductor's report, limited to `ROWS_MAX` rows, for sending to another
    /// conductor.
    pub(crate) async fn report_for_peer(&self, worst: u32) -> PowerReportResult {
        self.report(usize::try_from(worst.min(ROWS_MAX)).unwrap_or(0))
            .await
    }

    async fn report(&self, worst: usize) -> PowerReportResult {
        let freshness = self.here(worst);
        let list = self.operations.get();
        let racks = self.shared.sensors().racks();
        match self.shared.pool.send(GetStats).await {
            Ok(stats) => Ok(PowerReport {
                freshness,
                pool: stats.into(),
                problems: self.problems(),
                racks,
                operations: list.map(|list| list()).unwrap_or_default(),
                has_pending_offs: self.shared.lease.has_pending_offs(),
            }),
            Err(error) => Err(format!("its sync pool did not respond: {error}").into()),
        }
    }

    /// Returns the problems of this conductor's nodes. Silent BMCs come last, because the texts of
    /// an outage are alike.
    fn problems(&self) -> Vec<(NodeId, WallMs, LiveProblem)> {
        let all = self.shared.problems();
        let all = all
            .iter()
            .map(|(node, (since, problem))| (*node, *since, problem));
        let is_silent = |one: &(_, _, &LiveProblem)| matches!(one.2, LiveProblem::Bmc(_));
        let mut silent = all.clone().filter(is_silent);
        let first = all
            .filter(|one| !is_silent(one))
            .chain(&mut silent)
            .take(PROBLEMS_MAX);
        let mut found = Vec::from_iter(first.map(|(node, since, one)| (node, since, one.clone())));
        let without_text = |(node, since, _)| (node, since, LiveProblem::Bmc("".into()));
        found.extend(silent.take(SILENT_MAX).map(without_text));
        found
    }

    async fn report_of(&self, conductor: ConductorId, worst: usize) -> PowerReportResult {
        if conductor == self.shared.lease.me() {
            return self.report(worst).await;
        }
        let rows = u32::try_from(worst).unwrap_or(u32::MAX);
        let result = self
            .peers
            .power_report(conductor, rows, deadlines::POWER_REPORT)
            .await;
        result.map_err(|error| error.to_string())?
    }

    /// Logs when nodes become stale and when all are fresh again. Runs until the reporter is
    /// dropped.
    pub(crate) async fn watch(reporter: Weak<Self>) {
        let mut alarmed = false;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let Some(reporter) = reporter.upgrade() else {
                return;
            };
            let report = reporter.here(1);
            let stale = report.stale;
            let after_s = reporter.stale_after().as_secs();
            match (report.worst.first(), stale > 0) {
                (Some(worst), true) if !alarmed => {
                    alarmed = true;
                    tracing::warn!(
                        event = "power_states_stale",
                        stale,
                        after_s,
                        node = %worst.node,
                        age_ms = worst.age_ms,
                        "some power states are stale; see `GET /admin/v1/staleness`"
                    );
                }
                (_, false) if alarmed => {
                    alarmed = false;
                    tracing::info!(
                        event = "power_states_fresh",
                        after_s,
                        "all power states are up to date again"
                    );
                }
                _ => {}
            }
        }
    }
}

impl PowerReports for PowerReporter {
    fn stale_after(&self) -> Duration {
        Duration::from_millis(self.stale_after_ms.load(Ordering::Relaxed))
    }

    fn here(&self, worst: usize) -> FreshnessReport {
        let now = self.shared.env.clock.now();
        self.shared
            .freshness()
            .report(now, worst, self.stale_after())
    }

    fn failures(&self, state: ProvisionState) -> u64 {
        let count = self.shared.failures.get(&state);
        count.map_or(0, |count| count.load(Ordering::Relaxed))
    }

    fn corrected(&self) -> u64 {
        self.shared.corrected.load(Ordering::Relaxed)
    }

    fn sensors(&self) -> Vec<SensorDigest> {
        let table = self.shared.sensors();
        table.snapshots().filter_map(|one| one.digest).collect()
    }

    fn sensors_of(&self, node: NodeId) -> Option<SensorSnapshot> {
        self.shared.sensors().get(node).cloned()
    }

    fn sensor_counts(&self) -> SensorCounts {
        *self.shared.sensor_counts()
    }

    fn set_operations(&self, list: ListOperations) {
        drop(self.operations.set(list));
    }

    fn everywhere(&self, worst: usize) -> BoxFuture<'_, Vec<(ConductorId, PowerReportResult)>> {
        let conductors: Vec<ConductorId> = {
            let state = self.shared.state.read();
            state
                .conductors()
                .iter()
                .filter(|(_, record)| record.status != ConductorStatus::Down)
                .map(|(id, _)| *id)
                .collect()
        };
        let requests = conductors.into_iter().map(move |conductor| async move {
            (conductor, self.report_of(conductor, worst).await)
        });
        Box::pin(join_all(requests))
    }
}
