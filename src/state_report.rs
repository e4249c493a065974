//! Logs the state of this conductor on SIGUSR1.
//!
//! The report asks no actor and no other conductor, so it also works when they hang. It takes no
//! free text from node records, which can contain secrets.

use baton_actors::shared::Lease;
use baton_cluster::Cluster;
use baton_model::duration::millis;
use baton_model::ownership::ConductorStatus::{Draining, Up};
use baton_model::port::cluster::ClusterStatus as _;
use baton_model::port::lease::OwnLease as _;
use baton_model::port::power::PowerReports;
use baton_model::state::Attribute;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::signal::unix::Signal;

/// How many locks a report lists. It then has about 5 KiB, and syslog cuts a line at 8 KiB.
const LOCKS_MAX: usize = 20;

/// The parts of a running conductor that a report describes.
pub(crate) struct Sources {
    pub(crate) cluster: Cluster,
    pub(crate) lease: Arc<Lease>,
    pub(crate) power: Arc<dyn PowerReports>,
    pub(crate) is_draining: Arc<AtomicBool>,
}

/// Logs a report for each `signal`. `sources` is empty while the conductor starts.
pub(crate) async fn log_on(mut signal: Signal, sources: Arc<OnceLock<Sources>>) {
    while signal.recv().await.is_some() {
        let starting = || json!({"status": "starting"});
        let report = sources.get().map_or_else(starting, Sources::report);
        let version = env!("CARGO_PKG_VERSION");
        // A warning, so that the level `warn` does not hide what an operator has asked for.
        tracing::warn!(version, %report, "state report");
    }
}

impl Sources {
    fn report(&self) -> Value {
        let (state, me) = (self.cluster.state().copy(), self.cluster.conductor());
        let mut locks: Vec<_> = state
            .nodes_with(Attribute::Locked)
            .filter_map(|node| Some((node, node.intent.as_ref()?)))
            .filter(|(_, lock)| lock.holder == me)
            .collect();
        locks.sort_by_key(|(_, lock)| lock.since);
        let oldest = locks.iter().take(LOCKS_MAX).map(|(node, lock)| {
            json!({"node": node.id, "purpose": lock.kind.purpose(), "since_unix_ms": lock.since})
        });
        let power = self.power.here(0);
        // The session of a conductor without a substitute stays up during its drain.
        let status = state.conductor(me).map(|record| match record.status {
            Up if self.is_draining.load(Ordering::Relaxed) => Draining,
            other => other,
        });
        json!({
            "status": status,
            "lease_ms": millis(self.lease.remaining()),
            "feature_level": state.level(),
            "cluster": self.cluster.report(),
            "power_states": {
                "oldest_ms": power.oldest_ms, "stale": power.stale, "unconfirmed": power.unconfirmed,
            },
            "locks": locks.len(),
            "oldest_locks": oldest.collect::<Vec<_>>(),
        })
    }
}
