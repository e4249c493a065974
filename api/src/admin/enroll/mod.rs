//! `/admin/v1/enroll`: creates and verifies a node for each row of a file, for `baton enroll` and
//! the dashboard.
//!
//! Both requests detect the protocol of each BMC without a login. The only login is that of the
//! node itself, so the budget of refused logins applies to it.

mod login;
mod matching;
mod plan;
mod request;
mod row;
mod run;

pub(super) use login::DETECTIONS_MAX;
pub(super) use request::{BODY_BYTES_MAX, READS_MAX};

use super::bulk::Forwarder;
use super::bulk::lines::{AT_ONCE_MAX, Item, KEEP_ALIVE, Limits, stream};
use super::error::AdminError;
use super::{Admin, AdminState};
use crate::options::ApiOptions;
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{iter, unfold};
use login::Found;
use matching::Entry;
use plan::Planner;
use request::Request;
use run::Run;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::time::timeout;

/// Whether `path` is that of the enrollment or of its preview.
pub(crate) fn is_enrollment(path: &str) -> bool {
    matches!(path, "/admin/v1/enroll" | "/admin/v1/enroll/preview")
}

fn planner(admin: Arc<Admin>, options: Arc<ApiOptions>, request: &mut Request) -> Planner {
    Planner {
        admin,
        options,
        trust: std::mem::take(&mut request.trust),
        retries_logins: request.retries_logins,
    }
}

/// `POST /admin/v1/enroll/preview`. The machines are sent as they are detected, because silent BMCs
/// can make that take longer than a client waits for a response.
pub(super) async fn preview(
    State(admin): AdminState,
    options: Option<Extension<Arc<ApiOptions>>>,
    body: Bytes,
) -> Result<Response, AdminError> {
    let mut request = Request::read(&admin, body).await?;
    let Extension(options) = options.ok_or_else(AdminError::no_api)?;
    let planner = Arc::new(planner(admin, options, &mut request));
    let (format, warnings) = (json!(request.format), json!(request.warnings));
    let head = format!(r#"{{"format":{format},"warnings":{warnings}"#);
    let (kind, head, separator, tail) = if request.wants_lines {
        let head = format!("{head},\"total\":{}}}\n", request.entries.len());
        ("application/x-ndjson", head, "", "")
    } else {
        ("application/json", head + r#","machines":["#, ",", "]}")
    };
    let machines = iter(request.entries).map(move |entry| machine(Arc::clone(&planner), entry));
    let machines = machines.buffered(AT_ONCE_MAX).enumerate();
    let machines = machines.map(move |(index, machine)| {
        format!("{}{machine}\n", if index == 0 { "" } else { separator })
    });
    let parts = iter([head]).chain(machines).chain(iter([tail.to_owned()]));
    let parts = unfold(parts.boxed(), |mut parts| async move {
        let part = timeout(KEEP_ALIVE, parts.next()).await;
        let part = part.unwrap_or_else(|_| Some("\n".to_owned()))?;
        Some((Ok::<_, Infallible>(Bytes::from(part)), parts))
    });
    Ok(([(header::CONTENT_TYPE, kind)], Body::from_stream(parts)).into_response())
}

/// Returns the preview of one row.
async fn machine(planner: Arc<Planner>, entry: Entry) -> Value {
    let mut found = Found::default();
    let plan = planner.plan(&entry, &mut found).await;
    let action = match (&plan, planner.node(&entry)) {
        (Err(_), _) => "error",
        (Ok(_), None) => "create",
        (Ok(plan), Some(node)) if plan.changes.is_empty() && planner.is_done(&node) => "unchanged",
        (Ok(_), Some(_)) => "update",
    };
    let certificate = found.certificate.map(
        |one| json!({"sha256": one.sha256, "subject": one.subject, "trusted": one.is_trusted}),
    );
    json!({
        "place": entry.place.to_string(), "node": entry.name, "bmc": entry.bmc,
        "protocol": found.protocol.map(row::word),
        "rack": entry.wanted.ok().and_then(|wanted| wanted.rack),
        "action": action, "error": plan.err(), "certificate": certificate,
    })
}

/// `POST /admin/v1/enroll`
pub(super) async fn run(
    State(admin): AdminState,
    options: Option<Extension<Arc<ApiOptions>>>,
    api: Option<Extension<Forwarder>>,
    body: Bytes,
) -> Result<Response, AdminError> {
    let mut request = Request::read(&admin, body).await?;
    let (Extension(options), Extension(api)) = options.zip(api).ok_or_else(AdminError::no_api)?;
    let planner = planner(Arc::clone(&admin), options, &mut request);
    let run = Arc::new(Run::new(planner, api));
    let items = request.entries.into_iter().map(|entry| Item {
        name: entry.name.as_str().into(),
        place: Some(entry.place.to_string()),
        value: entry,
    });
    // A bad row says nothing about the others, so no number of failures stops the run.
    let limits = Limits::new(AT_ONCE_MAX, usize::MAX);
    stream(&admin, limits, items.collect(), move |entry, progress| {
        let run = Arc::clone(&run);
        async move { run.enroll(entry, &progress).await }
    })
}
