//! Admin operations on cluster membership. Any conductor accepts them.

use super::error::{AdminError, AdminResult};
use super::{Admin, AdminState};
use crate::http::reply::Reply;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use baton_model::ids::ConductorId;
use baton_model::port::cluster::BackupParts;
use bytes::Bytes;
use hyper::body::Frame;
use serde::Deserialize;
use serde_json::json;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};

/// A request to remove a member, given by id or host name.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RemoveRequest {
    conductor: String,
    #[serde(default)]
    force: bool,
}

/// A request to transfer leadership. The new leader is optional.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct TransferRequest {
    conductor: Option<String>,
}

fn read<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, AdminError> {
    serde_json::from_slice(body)
        .map_err(|error| AdminError::bad(format!("Invalid request body: {error}.")))
}

/// Finds a member by host name or id. A numeric host name takes precedence over an id.
fn find(admin: &Admin, named: &str) -> Result<ConductorId, AdminError> {
    let report = admin.ports.cluster.report();
    let by_host = report.members.iter().find(|member| &*member.host == named);
    let id = named.parse().ok().map(ConductorId);
    let by_id = || report.members.iter().find(|member| Some(member.id) == id);
    by_host
        .or_else(by_id)
        .map(|member| member.id)
        .ok_or_else(|| AdminError::not_found(format!("No member has the host name or id {named}.")))
}

/// `POST /admin/v1/cluster/remove`.
pub(super) async fn remove(State(admin): AdminState, body: Bytes) -> AdminResult {
    let RemoveRequest { conductor, force } = read(&body)?;
    let id = find(&admin, &conductor)?;
    admin.ports.members.remove(id, force).await?;
    Ok(Reply::of(&json!({"removed": id})))
}

/// `POST /admin/v1/cluster/transfer-leader`.
pub(super) async fn transfer(State(admin): AdminState, body: Bytes) -> AdminResult {
    let TransferRequest { conductor } = if body.is_empty() {
        TransferRequest::default()
    } else {
        read(&body)?
    };
    let to = conductor.map(|named| find(&admin, &named)).transpose()?;
    let leader = admin.ports.members.transfer_leader(to).await?;
    Ok(Reply::of(&json!({"leader": leader})))
}

/// Query parameters: whether the response waits until the conductor has left.
#[derive(Deserialize)]
pub(super) struct LeaveQuery {
    #[serde(default)]
    wait: bool,
}

/// `POST /admin/v1/cluster/leave`: this conductor leaves the cluster.
pub(super) async fn leave(
    State(admin): AdminState,
    Query(LeaveQuery { wait }): Query<LeaveQuery>,
) -> AdminResult {
    let me = admin.ports.cluster.report().me;
    admin.ports.departure.leave(wait).await?;
    Ok(Reply::of(&json!({"leaving": me, "left": wait})))
}

/// Query parameters: whether a possibly stale backup is acceptable.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BackupQuery {
    #[serde(default)]
    stale: bool,
}

/// `GET /admin/v1/cluster/backup`: the replicated state as one file, with every secret in it.
pub(super) async fn backup(
    State(admin): AdminState,
    headers: HeaderMap,
    Query(BackupQuery { stale }): Query<BackupQuery>,
) -> Result<Response, AdminError> {
    admin.gate.check_secret(&headers)?;
    let parts = admin.ports.members.backup(stale).await?;
    let body = Body::new(BackupBody(Mutex::new(parts)));
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], body).into_response())
}

/// A response body that produces each part after the client has taken the previous one. The mutex
/// is never contended; it only makes the type `Sync`.
struct BackupBody(Mutex<BackupParts>);

impl hyper::body::Body for BackupBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let parts = self.get_mut().0.get_mut();
        let next = parts.unwrap_or_else(PoisonError::into_inner).next();
        Poll::Ready(next.map(|part| Ok(Frame::data(part.into()))))
    }
}
