//! `/admin/v1/bulk/{action}`: runs one action on all nodes that match a selector (a filter
//! expression). Used by the dashboard, `baton power` and `baton deploy`.
//!
//! `GET` previews the affected nodes. `POST` runs the action, and reports the result for each node
//! in a line of JSON. When the client disconnects, the action is not started on any further node;
//! only an emergency power-off and fencing continue.

mod deploy;
mod emergency;
mod fence;
mod first_boot;
pub(super) mod forward;
pub(super) mod lines;
pub(super) mod passwords;
mod power;
pub(super) mod wait;
mod without_majority;

pub(crate) use forward::Forwarder;

use super::error::{AdminError, AdminResult};
use super::fleet::{SelectQuery, name, selected_in};
use super::{Admin, AdminState};
use crate::cluster::scan::blocking;
use crate::http::reply::Reply;
use crate::options::ApiOptions;
use axum::Extension;
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use baton_model::ids::NodeId;
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;
use baton_model::state::ClusterState;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use lines::{AT_ONCE_MAX, Item, Limits};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::HashSet;
use std::sync::Arc;
use without_majority::{NO_MAJORITY, has_majority, until_lost};

/// Maximum number of bulk actions that a conductor runs at once. It suffices for a few operators
/// whose scripts run one `baton power` per machine of a rack. An emergency power-off is never
/// refused.
pub(super) const RUNNING_MAX: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Power(PowerRequest),
    EmergencyOff,
    Fence,
    Unfence,
    SetMaintenance,
    EndMaintenance,
    Sync,
    Deploy,
}

const ACTIONS: [(&str, Action); 12] = [
    ("on", Action::Power(PowerRequest::On)),
    ("off", Action::Power(PowerRequest::Off)),
    ("reboot", Action::Power(PowerRequest::Reboot)),
    ("soft-off", Action::Power(PowerRequest::SoftOff)),
    ("soft-reboot", Action::Power(PowerRequest::SoftReboot)),
    ("emergency-off", Action::EmergencyOff),
    ("fence", Action::Fence),
    ("unfence", Action::Unfence),
    ("set-maintenance", Action::SetMaintenance),
    ("end-maintenance", Action::EndMaintenance),
    ("sync", Action::Sync),
    ("deploy", Action::Deploy),
];

impl Action {
    /// Returns the records in which the action selects its nodes.
    async fn records(self, admin: &Admin) -> ClusterState {
        match self {
            Self::EmergencyOff => admin.ports.records.newest().await,
            _ => admin.ports.state.copy(),
        }
    }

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
    fn new(
        admin: &Admin,
        records: &ClusterState,
        action: Action,
        select: &str,
    ) -> Result<Self, AdminError> {
        let (mut nodes, warning) = selected_in(admin, records, select)?;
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
    let action = Action::parse(&action)?;
    let records = action.records(&admin).await;
    blocking(|| describe(&admin, &records, action, &query))
}

fn describe(
    admin: &Admin,
    records: &ClusterState,
    action: Action,
    query: &SelectQuery,
) -> AdminResult {
    let plan = Plan::new(admin, records, action, &query.select)?;
    let listed = plan.nodes.iter().take(query.limit.unwrap_or(usize::MAX));
    let is_active: fn(&NodeRecord) -> bool = match action {
        Action::Deploy => deploy::has_instance,
        _ => |node| node.provision_state.as_str() == "active",
    };
    let count = |is: fn(&NodeRecord) -> bool| plan.nodes.iter().filter(|node| is(node)).count();
    Ok(Reply::of(&json!({
        "names": listed.map(|node| name(node)).collect::<Vec<_>>(),
        "matching": plan.nodes.len(),
        "active": count(is_active),
        "powered_on": count(|node| node.power_state == Some(PowerState::On)),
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
    /// For `emergency-off`: if no majority responds, use the records of this conductor.
    #[serde(default)]
    without_majority: bool,
    /// For `deploy`.
    deploy: Option<deploy::Request>,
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

/// A running action that needs one request for each node.
struct Run {
    admin: Arc<Admin>,
    api: Forwarder,
    action: Action,
    reason: Option<String>,
}

impl Run {
    async fn maintenance(&self, method: Method, node: NodeId, body: Value) -> Result<(), String> {
        let sent = self.api.send(method, node, "maintenance", body).await;
        sent.map(drop).map_err(|refusal| refusal.text)
    }

    async fn one(&self, node: &NodeRecord) -> Result<(), String> {
        match self.action {
            Action::Power(request) => power::switch(&self.admin, &self.api, node, request).await,
            Action::EmergencyOff => {
                let result = tokio::select! {
                    result = emergency::switch_off(&self.admin, &self.api, node.id) => result,
                    () = until_lost(&self.admin) => Err(NO_MAJORITY.to_owned()),
                };
                result.inspect_err(|error| {
                    let node = name(node);
                    tracing::warn!(%node, %error, "the emergency power-off has not switched this machine");
                })
            }
            Action::Fence => fence::fence(&self.admin, &self.api, node.id).await,
            Action::Unfence => fence::unfence(&self.admin, &self.api, node.id).await,
            Action::SetMaintenance => {
                let body = json!({"reason": self.reason});
                self.maintenance(Method::PUT, node.id, body).await
            }
            Action::EndMaintenance => self.maintenance(Method::DELETE, node.id, Value::Null).await,
            Action::Sync => {
                let sent = self.admin.request(node.id, NodeRequest::SyncNow).await;
                sent.map(drop).map_err(|error| error.to_string())
            }
            Action::Deploy => unreachable!("`deploy::start` runs it"),
        }
    }
}

/// Returns the machines of a request, if they are still those of its preview.
fn items(
    admin: &Admin,
    records: &ClusterState,
    action: Action,
    request: &BulkRequest,
) -> Result<Vec<Item<Arc<NodeRecord>>>, AdminError> {
    let plan = Plan::new(admin, records, action, &request.select)?;
    if let Some(digest) = &request.digest
        && *digest != plan.digest()
    {
        let text = "The selector matches other nodes than in the preview; nothing was changed.";
        return Err(AdminError::conflict(text));
    }
    let items = plan.nodes.into_iter().map(|node| Item {
        name: name(&node),
        place: None,
        value: node,
    });
    Ok(items.collect())
}

/// `POST /admin/v1/bulk/{action}`
pub(super) async fn run(
    State(admin): AdminState,
    Path(action): Path<String>,
    api: Option<Extension<Forwarder>>,
    options: Option<Extension<Arc<ApiOptions>>>,
    body: Bytes,
) -> Result<Response, AdminError> {
    let request: BulkRequest = AdminError::parse(&body, r#"{"select": "<selector>"}"#)?;
    let action = Action::parse(&action)?;
    let Extension(api) = api.ok_or_else(AdminError::no_api)?;
    if request.without_majority && action != Action::EmergencyOff {
        let text = "Only emergency-off works without a majority.";
        return Err(AdminError::bad(text));
    }
    let lacks_majority = action == Action::EmergencyOff && !has_majority(&admin).await;
    if lacks_majority && !request.without_majority {
        return Err(AdminError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            NO_MAJORITY,
        ));
    }
    let records = action.records(&admin).await;
    let items = blocking(|| items(&admin, &records, action, &request))?;
    let limits = match action {
        Action::EmergencyOff | Action::Fence => Limits {
            is_emergency: true,
            ..Limits::new(AT_ONCE_MAX, usize::MAX)
        },
        _ => Limits::new(request.at_once, request.failures),
    };
    if lacks_majority {
        return blocking(|| without_majority::start(&admin, api, limits, records, items));
    }
    if action == Action::Deploy {
        let provided = options.map(|options| options.provided).unwrap_or_default();
        return deploy::start(&admin, api, provided, limits, items, request.deploy);
    }
    let run = Arc::new(Run {
        admin: Arc::clone(&admin),
        api,
        action,
        reason: request.reason,
    });
    lines::stream(&admin, limits, items, move |node, _| {
        let run = Arc::clone(&run);
        async move { Ok(run.one(&node).await?) }
    })
}
