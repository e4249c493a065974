//! Admin operations on cluster membership. Any conductor accepts them.

use super::error::AdminError;
use super::typed::{Download, JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState};
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use baton_admin_types as wire;
use baton_model::ids::ConductorId;
use baton_model::port::cluster::BackupParts;
use bytes::Bytes;
use hyper::body::Frame;
use serde::de::DeserializeOwned;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};

fn read<T: DeserializeOwned>(body: &JsonBody<T>) -> Result<T, AdminError> {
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
pub(super) async fn remove(
    State(admin): AdminState,
    body: JsonBody<wire::RemoveRequest>,
) -> JsonResult<wire::Removed> {
    let wire::RemoveRequest { conductor, force } = read(&body)?;
    let id = find(&admin, &conductor)?;
    admin.ports.members.remove(id, force).await?;
    Ok(JsonReply::of(&wire::Removed { removed: id.0 }))
}

/// `POST /admin/v1/cluster/transfer-leader`.
pub(super) async fn transfer(
    State(admin): AdminState,
    body: JsonBody<wire::TransferRequest>,
) -> JsonResult<wire::Transferred> {
    let wire::TransferRequest { conductor } = if body.is_empty() {
        wire::TransferRequest::default()
    } else {
        read(&body)?
    };
    let to = conductor.map(|named| find(&admin, &named)).transpose()?;
    let leader = admin.ports.members.transfer_leader(to).await?;
    Ok(JsonReply::of(&wire::Transferred { leader: leader.0 }))
}

/// `POST /admin/v1/cluster/leave`: this conductor leaves the cluster.
pub(super) async fn leave(
    State(admin): AdminState,
    Query(wire::LeaveQuery { wait }): Query<wire::LeaveQuery>,
) -> JsonResult<wire::Leaving> {
    let me = admin.ports.cluster.report().me;
    admin.ports.departure.leave(wait).await?;
    Ok(JsonReply::of(&wire::Leaving {
        leaving: me.0,
        left: wait,
    }))
}

/// `GET /admin/v1/cluster/backup`: the replicated state as one file, with every secret in it.
pub(super) async fn backup(
    State(admin): AdminState,
    headers: HeaderMap,
    Query(wire::BackupQuery { stale }): Query<wire::BackupQuery>,
) -> Result<Download, AdminError> {
    admin.gate.check_secret(&headers)?;
    let parts = admin.ports.members.backup(stale).await?;
    Ok(Download(Body::new(BackupBody(Mutex::new(parts)))))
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
