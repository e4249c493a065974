//! `/admin/v1/enroll`: creates and verifies a node for each row of a file, for `baton enroll` and
//! the dashboard.
//!
//! Both requests detect the protocol of each BMC without a login. The only login is that of the
//! node itself, so the budget of refused logins applies to it.

mod request;

pub(super) use request::{BODY_BYTES_MAX, READS_MAX};

use super::caller::Caller;
use super::error::AdminError;
use super::operations;
use crate::admin::typed::{JsonBody, JsonOrLines, Lines};
use baton_admin_types::{BulkLine, EnrollLine, EnrollPreview, EnrollRequest};
use baton_fleet::bulk::{AT_ONCE_MAX, Item, Limits};
use futures_util::StreamExt as _;
use futures_util::stream::iter;
use request::Request;
use serde_json::json;
use std::sync::Arc;

/// Whether `path` is that of the enrollment or of its preview.
pub(crate) fn is_enrollment(path: &str) -> bool {
    matches!(path, "/admin/v1/enroll" | "/admin/v1/enroll/preview")
}

/// `POST /admin/v1/enroll/preview`. The machines are sent as they are detected, because silent BMCs
/// can make that take longer than a client waits for a response.
pub(super) async fn preview(
    caller: Caller,
    body: JsonBody<EnrollRequest>,
) -> Result<JsonOrLines<EnrollPreview, EnrollLine>, AdminError> {
    let request = Request::read(&caller, body).await?;
    let (head, separator, tail) = if request.wants_lines {
        (format!("{}\n", json!(request.head)), "", "")
    } else {
        let (format, warnings) = (json!(request.head.format), json!(request.head.warnings));
        let as_of = request.head.as_of;
        let head =
            format!(r#"{{"format":{format},"warnings":{warnings},"as_of":{as_of},"machines":["#);
        (head, ",", "]}")
    };
    let planner = Arc::new(request.planner);
    let machines = iter(request.entries).map(move |entry| Arc::clone(&planner).preview(entry));
    let machines = machines.buffered(AT_ONCE_MAX).enumerate();
    let machines = machines.map(move |(index, machine)| {
        format!(
            "{}{}\n",
            if index == 0 { "" } else { separator },
            json!(machine)
        )
    });
    let parts = iter([head]).chain(machines).chain(iter([tail.to_owned()]));
    Ok(JsonOrLines::new(request.wants_lines, parts))
}

/// `POST /admin/v1/enroll`
pub(super) async fn run(
    caller: Caller,
    body: JsonBody<EnrollRequest>,
) -> Result<Lines<BulkLine>, AdminError> {
    let request = Request::read(&caller, body).await?;
    let items = request.entries.into_iter().map(Item::from).collect();
    // A bad row says nothing about the others, so no number of failures stops the run.
    let (operation, response) =
        operations::begin(&caller, "enroll", request.confirmed, Limits::NONE, items)?;
    tokio::spawn(request.planner.run(operation));
    Ok(response)
}
