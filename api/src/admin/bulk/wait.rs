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

/// The pause before a request is sent again.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long an unavailable cluster or conductor is tolerated: an election and a takeover take
/// seconds, and a restart of all conductors less than this.
const OUTAGE_LIMIT: Duration = Duration::from_secs(120);

/// How often a machine that stays in one state reports what it waits for. A boot takes minutes.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

const DELETED: &str = "the node was deleted";

/// Repeats an attempt while it fails with a temporary error, for at most [`OUTAGE_LIMIT`].
pub(in crate::admin) async fn retrying<T, E, F: Future<Output = Result<T, E>>>(
    is_temporary: fn(&E) -> bool,
    mut attempt: impl FnMut() -> F,
) -> Result<T, E> {
    let deadline = Instant::now() + OUTAGE_LIMIT;
    loop {
        match attempt().await {
            Err(error) if is_temporary(&error) && Instant::now() < deadline => {}
            result => return result,
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Returns the record with all changes that were committed before this call.
pub(in crate::admin) async fn current(
    admin: &Admin,
    node: NodeId,
) -> Result<Arc<NodeRecord>, String> {
    let barrier = retrying(|_| true, || admin.ports.proposer.barrier()).await;
    barrier.map_err(|error| error.to_string())?;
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
    current(admin, node).await?;
    let late = |_| format!("timed out after {} s", limit.as_secs());
    timeout(limit, until_applied(admin, node, condition))
        .await
        .map_err(late)?
}

/// Waits until this conductor's copy of the record meets the condition, and returns it.
pub(super) async fn until_applied(
    admin: &Admin,
    node: NodeId,
    condition: impl Fn(&NodeRecord) -> bool + Send + Sync,
) -> Result<Arc<NodeRecord>, String> {
    let check = || {
        let found = admin.ports.state.read().node(node).cloned();
        match found {
            Some(record) => condition(&record).then_some(Ok(record)),
            None => Some(Err(DELETED.to_owned())),
        }
    };
    admin.ports.changes.until(node, check).await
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
        let has_ended =
            |now: &NodeRecord| activity(now.provision_state) != Some(running) || is_paused(now);
        record = loop {
            tokio::select! {
                biased;
                () = progress.cancelled() => return Err("cancelled".to_owned()),
                ended = until_applied(admin, node, has_ended) => break ended?,
                () = sleep(REPORT_INTERVAL) => {}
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
    let before = current(admin, node).await?.provision_updated_at;
    let mut has_tried = false;
    let attempt = || {
        let (is_retry, body) = (std::mem::replace(&mut has_tried, true), body.clone());
        async move {
            if !is_retry || current(admin, node).await?.provision_updated_at == before {
                api.send(Method::PUT, node, "states/provision", body)
                    .await?;
            }
            Ok(())
        }
    };
    let sent = retrying(Refusal::is_temporary, attempt).await;
    sent.map_err(|refusal| refusal.text)?;
    settled(admin, node, progress).await
}
