//! `/admin/v1/bulk/{action}`: runs one action on all nodes that match a selector (a filter
//! expression). Used by the dashboard and by `baton power`.
//!
//! `GET` previews the affected nodes. `POST` runs the action, and reports the result for each node
//! in a line of JSON. When the client disconnects, the action is not started on any further node;
//! only an emergency power-off continues.

mod emergency;
mod forward;
mod power;

pub(crate) use forward::Forwarder;

use super::error::{AdminError, AdminResult};
use super::fleet::{SelectQuery, name, selected};
use super::{Admin, AdminState};
use crate::http::reply::Reply;
use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use baton_model::ids::NodeId;
use baton_model::node::power::PowerRequest;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use futures_util::StreamExt as _;
use futures_util::stream::{FuturesUnordered, unfold};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Maximum number of bulk actions that a conductor runs at once. It suffices for a few operators
/// whose scripts run one `baton power` per machine of a rack. An emergency power-off is never
/// refused.
pub(super) const RUNNING_MAX: usize = 1024;

/// Maximum number of nodes that one action works on at once: half of the concurrent BMC calls that
/// a conductor's scheduler (the sync pool) allows.
const AT_ONCE_MAX: usize = 1024;

/// While there is no progress to report, an empty line is sent at this interval, so that the client
/// does not time out.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Power(PowerRequest),
    EmergencyOff,
    SetMaintenance,
    EndMaintenance,
    Sync,
}

const ACTIONS: [(&str, Action); 9] = [
    ("on", Action::Power(PowerRequest::On)),
    ("off", Action::Power(PowerRequest::Off)),
    ("reboot", Action::Power(PowerRequest::Reboot)),
    ("soft-off", Action::Power(PowerRequest::SoftOff)),
    ("soft-reboot", Action::Power(PowerRequest::SoftReboot)),
    ("emergency-off", Action::EmergencyOff),
    ("set-maintenance", Action::SetMaintenance),
    ("end-maintenance", Action::EndMaintenance),
    ("sync", Action::Sync),
];

impl Action {
    fn parse(word: &str) -> Result<Self, AdminError> {
        let found = ACTIONS.iter().find(|(name, _)| *name == word);
        found.map(|(_, action)| *action).ok_or_else(|| {
            let names = ACTIONS.map(|(name, _)| name).join(", ");
            let text = format!("There is no action '{word}'; use one of {names}.");
            AdminError::not_found(text)
        })
    }
}

/// Whether `path` names a bulk action that is forwarded to the Bare Metal API, which then checks
/// the caller's permission for each node. That is every action except `Sync`.
pub(super) fn is_authorized_by_api(path: &str) -> bool {
    let action = path.strip_prefix("/admin/v1/bulk/").map(Action::parse);
    matches!(action, Some(Ok(action)) if !matches!(action, Action::Sync))
}

/// The nodes that an action affects, sorted by name.
struct Plan {
    nodes: Vec<Arc<NodeRecord>>,
    /// Nodes in maintenance that are left out.
    skipped: usize,
    warning: Option<String>,
}

impl Plan {
    /// Selects the nodes for `action`. A power action skips nodes in maintenance, because a
    /// technician might be working inside the machine. Such a node is included only if the selector
    /// names it explicitly, or in an emergency power-off.
    fn new(admin: &Admin, action: Action, select: &str) -> Result<Self, AdminError> {
        let (mut nodes, warning) = selected(admin, select)?;
        let all = nodes.len();
        if matches!(action, Action::Power(_)) {
            let words: HashSet<&str> = select.split_whitespace().collect();
            nodes.retain(|node| !node.maintenance || words.contains(&*name(node)));
        }
        Ok(Self {
            skipped: all - nodes.len(),
            nodes,
            warning,
        })
    }

    /// Returns a hash of the set of nodes.
    fn digest(&self) -> String {
        let mut hash = Sha256::new();
        for node in &self.nodes {
            hash.update(node.id.0.as_bytes());
        }
        HEXLOWER.encode(&hash.finalize())
    }
}

/// `GET /admin/v1/bulk/{action}?select=...`
pub(super) async fn preview(
    State(admin): AdminState,
    Path(action): Path<String>,
    Query(query): Query<SelectQuery>,
) -> AdminResult {
    let plan = Plan::new(&admin, Action::parse(&action)?, &query.select)?;
    let count = |is: fn(&NodeRecord) -> bool| plan.nodes.iter().filter(|node| is(node)).count();
    Ok(Reply::of(&json!({
        "names": plan.nodes.iter().map(|node| name(node)).collect::<Vec<_>>(),
        "active": count(|node| node.provision_state.as_str() == "active"),
        "protected": count(|node| node.protected),
        "in_maintenance": count(|node| node.maintenance),
        "locked": count(NodeRecord::is_locked),
        "skipped": plan.skipped,
        "digest": plan.digest(),
        "warning": plan.warning,
    })))
}

/// The body of a `POST`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BulkRequest {
    select: String,
    /// The hash of the set of nodes, from the preview that a person has confirmed. The action is
    /// refused if the selector now matches other nodes.
    digest: Option<String>,
    /// For `set-maintenance`.
    reason: Option<String>,
    #[serde(default = "default_at_once")]
    at_once: usize,
    /// Number of tolerated failures. After more failures than this, the action is not started on
    /// any further node.
    #[serde(default = "default_failures")]
    failures: usize,
}

const fn default_at_once() -> usize {
    50
}

const fn default_failures() -> usize {
    5
}

/// A running action.
struct Run {
    admin: Arc<Admin>,
    api: Forwarder,
    action: Action,
    request: BulkRequest,
}

impl Run {
    async fn maintenance(&self, method: Method, node: NodeId, body: Value) -> Result<(), String> {
        let sent = self.api.send(method, node, "maintenance", body).await;
        sent.map(drop).map_err(|refusal| refusal.text)
    }

    async fn one(&self, node: &NodeRecord) -> Result<(), String> {
        match self.action {
            Action::Power(request) => power::switch(&self.admin, &self.api, node, request).await,
            Action::EmergencyOff => emergency::switch_off(&self.admin, &self.api, node.id).await,
            Action::SetMaintenance => {
                let body = json!({"reason": self.request.reason});
                self.maintenance(Method::PUT, node.id, body).await
            }
            Action::EndMaintenance => self.maintenance(Method::DELETE, node.id, Value::Null).await,
            Action::Sync => {
                let sent = self.admin.request(node.id, NodeRequest::SyncNow).await;
                sent.map(drop).map_err(|error| error.to_string())
            }
        }
    }

    /// Runs the action on all nodes. The channel `lines` can be unbounded, because it gets only one
    /// line per node and a summary.
    async fn all(self, nodes: Vec<Arc<NodeRecord>>, lines: mpsc::UnboundedSender<Value>) {
        let is_emergency = self.action == Action::EmergencyOff;
        let (at_once, failures_max) = if is_emergency {
            (AT_ONCE_MAX, usize::MAX)
        } else {
            let at_once = self.request.at_once.clamp(1, AT_ONCE_MAX);
            (at_once, self.request.failures)
        };
        let (run, total) = (&self, nodes.len());
        let (mut done, mut failed) = (0_usize, 0_usize);
        let (mut rest, mut running) = (nodes.into_iter(), FuturesUnordered::new());
        loop {
            while running.len() < at_once
                && failed <= failures_max
                && (is_emergency || !lines.is_closed())
                && let Some(node) = rest.next()
            {
                running.push(async move { (name(&node), run.one(&node).await.err()) });
            }
            let Some((node, error)) = running.next().await else {
                break;
            };
            match &error {
                None => done += 1,
                Some(error) => {
                    failed += 1;
                    if is_emergency {
                        tracing::warn!(%node, %error, "the emergency power-off has not switched this machine");
                    }
                }
            }
            drop(lines.send(json!({"node": node, "error": error})));
        }
        let stopped = failed > failures_max;
        let result = json!({"total": total, "done": done, "failed": failed, "stopped": stopped});
        drop(lines.send(result));
    }
}

/// `POST /admin/v1/bulk/{action}`
pub(super) async fn run(
    State(admin): AdminState,
    Path(action): Path<String>,
    api: Option<Extension<Forwarder>>,
    body: Bytes,
) -> Result<Response, AdminError> {
    let request: BulkRequest = AdminError::parse(&body, r#"{"select": "<selector>"}"#)?;
    let action = Action::parse(&action)?;
    let unavailable = |text| AdminError::new(StatusCode::SERVICE_UNAVAILABLE, text);
    let Extension(api) = api.ok_or_else(|| unavailable("This endpoint has no Bare Metal API."))?;
    let plan = Plan::new(&admin, action, &request.select)?;
    if let Some(digest) = &request.digest
        && *digest != plan.digest()
    {
        let text = "The selector matches other nodes than in the preview; nothing was changed.";
        return Err(AdminError::conflict(text));
    }
    let permit = Arc::clone(&admin.bulk_actions).try_acquire_owned();
    if permit.is_err() && action != Action::EmergencyOff {
        return Err(unavailable("This conductor runs too many bulk actions."));
    }
    let (sender, lines) = mpsc::unbounded_channel();
    let run = Run {
        admin,
        api,
        action,
        request,
    };
    tokio::spawn(async move {
        run.all(plan.nodes, sender).await;
        drop(permit);
    });
    let stream = unfold(lines, async |mut lines| {
        let line = match timeout(KEEP_ALIVE, lines.recv()).await {
            Ok(line) => format!("{}\n", line?),
            Err(_) => "\n".to_owned(),
        };
        Some((Ok::<_, Infallible>(Bytes::from(line)), lines))
    });
    let headers = [(header::CONTENT_TYPE, "application/x-ndjson")];
    Ok((headers, Body::from_stream(stream)).into_response())
}
