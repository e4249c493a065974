//! `/admin/v1/bulk/passwords`: gives BMCs new passwords, or stores passwords that were changed
//! elsewhere. The passwords come from a file. Sending the same request again continues the change.

mod change;
mod plan;

use super::forward::Forwarder;
use super::lines::{self, Failure, Item, Limits, Progress};
use super::{default_at_once, default_failures};
use crate::admin::error::{AdminError, AdminResult};
use crate::admin::fleet::name;
use crate::admin::{Admin, AdminState};
use crate::http::reply::Reply;
use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use baton_model::level::Feature;
use bytes::Bytes;
use change::Change;
use data_encoding::BASE64;
use plan::{Member, Plan};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::OnceCell;

/// The path of the action, and the beginning of the path of its preview.
pub(in crate::admin) const PATH: &str = "/admin/v1/bulk/passwords";

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Rotate,
    Set,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    action: Action,
    /// For `rotate`.
    select: Option<String>,
    /// In base64. Only the preview of `rotate` works without it.
    file: Option<String>,
    #[serde(default = "default_at_once")]
    at_once: usize,
    #[serde(default = "default_failures")]
    failures: usize,
}

impl Request {
    fn plan(&self, admin: &Admin, is_preview: bool) -> Result<Plan, AdminError> {
        let read = |file: &String| {
            let file = BASE64.decode(file.as_bytes());
            let file = file.map_err(|_| AdminError::bad("`file` is not in base64."))?;
            baton_inventory::read_with_repeats(&file)
                .map_err(|error| AdminError::bad(error.to_string()))
        };
        let rows = self.file.as_ref().map(read).transpose()?;
        match (self.action, &self.select, rows.map(|file| file.rows)) {
            (Action::Set, None, Some(rows)) => Ok(Plan::to_set(admin, rows)),
            (Action::Rotate, Some(select), rows) if is_preview || rows.is_some() => {
                Plan::to_rotate(admin, select, rows)
            }
            _ => Err(AdminError::bad(
                "`set` takes `file`, and `rotate` also `select`.",
            )),
        }
    }
}

/// Parses a request and plans it, on a thread that may block.
async fn prepare(
    admin: &Arc<Admin>,
    body: Bytes,
    is_preview: bool,
) -> Result<(Request, Plan), AdminError> {
    let permit = Arc::clone(&admin.file_reads).acquire_owned().await;
    admin.ports.proposer.barrier().await?;
    let admin = Arc::clone(admin);
    let planned = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let example = r#"{"action": "set", "file": "<base64>"}"#;
        let request: Request = AdminError::parse(&body, example)?;
        admin.needs(Feature::Logins, "Changing passwords")?;
        let plan = request.plan(&admin, is_preview)?;
        Ok((request, plan))
    });
    let failed = |_| AdminError::new(StatusCode::INTERNAL_SERVER_ERROR, "The file is unreadable.");
    planned.await.map_err(failed)?
}

/// `POST /admin/v1/bulk/passwords/preview`
pub(in crate::admin) async fn preview(State(admin): AdminState, body: Bytes) -> AdminResult {
    let (_, plan) = prepare(&admin, body, true).await?;
    let accounts = plan.accounts.iter().map(|(account, members)| {
        let nodes: Vec<_> = members.iter().map(|member| name(&member.node)).collect();
        json!({"bmc": account.address.to_string(), "username": account.username, "nodes": nodes})
    });
    let rejected = plan.rejected.iter();
    let rejected =
        rejected.map(|one| json!({"node": one.name, "place": one.place, "error": one.error}));
    Ok(Reply::of(&json!({
        "accounts": accounts.collect::<Value>(),
        "rejected": rejected.collect::<Value>(),
        "warnings": plan.warnings,
    })))
}

/// The nodes of one BMC account. The first one to start changes all of them.
struct Group {
    members: Vec<Member>,
    results: OnceCell<Vec<Result<(), String>>>,
}

impl Group {
    async fn run(
        &self,
        change: &Change,
        action: Action,
        progress: &Progress,
    ) -> Vec<Result<(), String>> {
        if action == Action::Rotate {
            return vec![change.rotate(&self.members, progress).await; self.members.len()];
        }
        let mut results = Vec::new();
        for member in &self.members {
            results.push(change.set(member).await);
        }
        results
    }
}

/// `POST /admin/v1/bulk/passwords`
pub(in crate::admin) async fn run(
    State(admin): AdminState,
    api: Option<Extension<Forwarder>>,
    body: Bytes,
) -> Result<Response, AdminError> {
    let Extension(api) = api.ok_or_else(AdminError::no_api)?;
    let (request, plan) = prepare(&admin, body, false).await?;
    let rejected = plan.rejected.into_iter().map(|one| Item {
        name: one.name,
        place: one.place,
        value: Err(one.error),
    });
    let mut items: Vec<_> = rejected.collect();
    for members in plan.accounts.into_values() {
        let results = OnceCell::new();
        let group = Arc::new(Group { members, results });
        items.extend(
            group
                .members
                .iter()
                .enumerate()
                .map(|(index, member)| Item {
                    name: name(&member.node),
                    place: None,
                    value: Ok((Arc::clone(&group), index)),
                }),
        );
    }
    let (action, limits) = (
        request.action,
        Limits::new(request.at_once, request.failures),
    );
    let change = Arc::new(Change {
        admin: Arc::clone(&admin),
        api,
    });
    lines::stream(&admin, limits, items, move |item, progress| {
        let change = Arc::clone(&change);
        async move {
            let (group, index) = item.map_err(Failure::skipped)?;
            let run = || group.run(&change, action, &progress);
            let result = group.results.get_or_init(run).await.get(index).cloned();
            Ok(result.unwrap_or(Ok(()))?)
        }
    })
}
