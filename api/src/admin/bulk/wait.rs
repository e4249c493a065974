//! Waits for the work that a bulk action has requested.

use super::Admin;
use super::forward::{Forwarder, Refusal};
use super::lines::Progress;
use axum::http::{Method, StatusCode};
use baton_model::ids::NodeId;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{NodeRequest, NodeResponse};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Interval for polling this conductor's copy of the node record. A poll costs only one lookup.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The pause before a request is sent again.
pub(in crate::admin) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long an unavailable cluster or conductor is tolerated: an election and a takeover take
/// seconds, and a restart of all conductors less than this.
pub(in crate::admin) const OUTAGE_LIMIT: Duration = Duration::from_secs(120);

/// How often a machine that stays in one state reports what it waits for. A boot takes minutes.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

const DELETED: &str = "the node was deleted";

/// Returns the record with all changes that were committed before this call.
pub(in crate::admin) async fn current(
    admin: &Admin,
    node: NodeId,
) -> Result<Arc<NodeRecord>, String> {
    let deadline = Instant::now() + OUTAGE_LIMIT;
    while let Err(error) = admin.ports.proposer.barrier().await {
        if Instant::now() > deadline {
            return Err(error.to_string());
        }
        sleep(RETRY_INTERVAL).await;
    }
    let found = admin.ports.state.read().node(node).cloned();
    found.ok_or_else(|| DELETED.to_owned())
}

/// Waits until the record, from its [`current`] revision on, meets the condition, and returns it.
pub(in crate::admin) async fn until(
    admin: &Admin,
    node: NodeId,
    limit: Duration,
    condition: impl Fn(&NodeRecord) -> bool + Send + Sync,
) -> Result<Arc<NodeRecord>, String> {
    let record = current(admin, node).await?;
    let late = |_| format!("timed out after {} s", limit.as_secs());
    timeout(limit, poll(admin, record, &condition))
        .await
        .map_err(late)?
}

async fn poll(
    admin: &Admin,
    mut record: Arc<NodeRecord>,
    condition: &(impl Fn(&NodeRecord) -> bool + Sync),
) -> Result<Arc<NodeRecord>, String> {
    while !condition(&record) {
        sleep(POLL_INTERVAL).await;
        let found = admin.ports.state.read().node(record.id).cloned();
        record = found.ok_or(DELETED)?;
    }
    Ok(record)
}

/// Returns the name of the provision work that runs in this state, and that ends without a user.
pub(in crate::admin) const fn activity(state: ProvisionState) -> Option<&'static str> {
    match state {
        ProvisionState::CleanWait => Some("cleaning"),
        ProvisionState::InspectWait => Some("inspecting"),
        ProvisionState::WaitCallBack => Some("deploying"),
        _ if state.is_working() => Some(state.as_str()),
        _ => None,
    }
}

/// Whether the work waits for the machine without a timeout.
const fn is_paused(node: &NodeRecord) -> bool {
    node.maintenance && node.provision_state.is_waiting()
}

/// Reports the running [`activity`] until there is none, and returns the record. The conductor of
/// the node enforces the timeouts of that work, so this has no deadline of its own.
pub(in crate::admin) async fn settled(
    admin: &Admin,
    node: NodeId,
    progress: &Progress,
) -> Result<Arc<NodeRecord>, String> {
    let mut record = current(admin, node).await?;
    while let Some(running) = activity(record.provision_state) {
        progress.report(running);
        let began = Instant::now();
        let has_ended = |now: &NodeRecord| {
            activity(now.provision_state) != Some(running)
                || is_paused(now)
                || progress.is_cancelled()
        };
        record = loop {
            let ended = poll(admin, Arc::clone(&record), &has_ended);
            if let Ok(ended) = timeout(REPORT_INTERVAL, ended).await {
                break ended?;
            }
            let reason = match admin.request(node, NodeRequest::Inspect).await {
                Ok(NodeResponse::Live(live)) => live.waiting_for.map(String::from),
                Ok(_) => None,
                Err(error) => Some(error.to_string()),
            };
            let reason = reason.map_or_else(String::new, |reason| format!(": {reason}"));
            let minutes = began.elapsed().as_secs() / 60;
            progress.report(&format!("{running} for {minutes} min{reason}"));
        };
        if progress.is_cancelled() {
            return Err("cancelled".to_owned());
        }
        if is_paused(&record) {
            return Err(format!("it is in maintenance, which pauses the {running}"));
        }
    }
    Ok(record)
}

impl Refusal {
    /// Whether the same request can succeed later. It may also have had its effect.
    pub(in crate::admin) fn is_temporary(&self) -> bool {
        self.status == StatusCode::SERVICE_UNAVAILABLE
            || self.status == StatusCode::CONFLICT && self.text.contains("is locked by")
    }
}

/// Sends a provision request with this body, and waits until the work has [`settled`]. Returns the
/// record, whose state and `last_error` say how the work has ended.
pub(in crate::admin) async fn provision(
    admin: &Admin,
    api: &Forwarder,
    node: NodeId,
    body: Value,
    progress: &Progress,
) -> Result<Arc<NodeRecord>, String> {
    let deadline = Instant::now() + OUTAGE_LIMIT;
    let before = current(admin, node).await?.provision_updated_at;
    let send = || api.send(Method::PUT, node, "states/provision", body.clone());
    while let Err(refusal) = send().await {
        if !refusal.is_temporary() || Instant::now() > deadline {
            return Err(refusal.text);
        }
        sleep(RETRY_INTERVAL).await;
        if current(admin, node).await?.provision_updated_at != before {
            break;
        }
    }
    settled(admin, node, progress).await
}
