//! `/admin/v1/bulk/passwords`: gives BMCs new passwords, or stores passwords that were changed
//! elsewhere. The passwords come from a file. Sending the same request again continues the change.

use crate::admin::caller::Caller;
use crate::admin::digest::{self, Confirmed};
use crate::admin::error::AdminError;
use crate::admin::fleet::selected;
use crate::admin::typed::{JsonBody, JsonReply, JsonResult, Lines};
use crate::admin::{Admin, AdminState, operations};
use axum::extract::State;
use axum::http::StatusCode;
use baton_admin_types::{
    BulkLine, PasswordAction, PasswordPreview, PasswordRequest, PasswordRequestWithFile,
};
use baton_fleet::bulk::Limits;
use baton_fleet::kinds::passwords::Plan;
use baton_model::precondition::Confirmation;
use data_encoding::BASE64;
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// The path of the action, and the beginning of the path of its preview.
pub(in crate::admin) const PATH: &str = "/admin/v1/bulk/passwords";

/// What a preview says about the selector of a rotation.
#[derive(Default)]
struct Selection {
    warning: Option<String>,
    digest: Option<String>,
}

fn plan(
    admin: &Admin,
    request: &PasswordRequest,
    is_preview: bool,
) -> Result<(Plan, Selection), AdminError> {
    let state = admin.ports.state.copy();
    let read = |file: &String| {
        let file = BASE64.decode(file.as_bytes());
        let file = file.map_err(|_| AdminError::bad("`file` is not in base64."))?;
        baton_inventory::read_with_repeats(&file)
            .map_err(|error| AdminError::bad(error.to_string()))
    };
    let rows = request.file.as_ref().map(read).transpose()?;
    match (request.action, &request.select, rows.map(|file| file.rows)) {
        (PasswordAction::Set, None, Some(rows)) => {
            Ok((Plan::to_set(&state, rows), Selection::default()))
        }
        (PasswordAction::Rotate, Some(select), rows) if is_preview || rows.is_some() => {
            let (mut nodes, warning) = selected(admin, select)?;
            Confirmed::new(request.digest.as_deref())?.narrow(&mut nodes)?;
            let digest = Some(digest::of_nodes(&nodes));
            Ok((
                Plan::to_rotate(&state, nodes, rows),
                Selection { warning, digest },
            ))
        }
        _ => Err(AdminError::bad(
            "`set` takes `file`, and `rotate` also `select`.",
        )),
    }
}

/// Parses a request and plans it, on a thread that may block.
async fn prepare<T: DeserializeOwned + Into<PasswordRequest> + Send + 'static>(
    admin: &Arc<Admin>,
    body: JsonBody<T>,
    is_preview: bool,
) -> Result<(PasswordRequest, Plan, Selection), AdminError> {
    let permit = Arc::clone(&admin.file_reads).acquire_owned().await;
    admin.ports.proposer.barrier().await?;
    let admin = Arc::clone(admin);
    let planned = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let example = r#"{"action": "set", "file": "<base64>"}"#;
        let request = body.parse(example)?.into();
        let (plan, selection) = plan(&admin, &request, is_preview)?;
        Ok((request, plan, selection))
    });
    let failed = |_| AdminError::new(StatusCode::INTERNAL_SERVER_ERROR, "The file is unreadable.");
    planned.await.map_err(failed)?
}

/// `POST /admin/v1/bulk/passwords/preview`
pub(in crate::admin) async fn preview(
    State(admin): AdminState,
    body: JsonBody<PasswordRequest>,
) -> JsonResult<PasswordPreview> {
    let (_, plan, Selection { warning, digest }) = prepare(&admin, body, true).await?;
    Ok(JsonReply::of(
        &plan.preview(Vec::from_iter(warning), digest),
    ))
}

/// `POST /admin/v1/bulk/passwords`
pub(in crate::admin) async fn run(
    caller: Caller,
    body: JsonBody<PasswordRequestWithFile>,
) -> Result<Lines<BulkLine>, AdminError> {
    let (request, plan, _) = prepare(&caller.admin, body, false).await?;
    let limits = Limits::new(request.at_once, request.failures);
    let (confirmed, items) = (Confirmation::default(), plan.into_items());
    let (operation, response) = operations::begin(&caller, "passwords", confirmed, limits, items)?;
    let rotates = request.action == PasswordAction::Rotate;
    tokio::spawn(operation.run_each(move |target, runner| target.run(runner, rotates)));
    Ok(response)
}
