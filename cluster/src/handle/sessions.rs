//! Conductor sessions. A session is a conductor's right to manage nodes, and expires unless the
//! conductor keeps renewing it at the Raft leader. This module has both sides: a member renews its
//! own session, and the leader marks a conductor as down when its session has expired.

use super::unavailable;
use super::{Cluster, Inner};
use crate::codec::blob::Blob;
use crate::codec::peer::{Request, Response};
use crate::codec::state::encode_proposal;
use crate::raft::core::{leader_before, other_leader, term_of};
use baton_model::command::{Command, Proposal, ProposalId, Session};
use baton_model::ids::{ConductorId, Incarnation};
use baton_model::planted::planted;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{ProposeError, RenewError, Sessions};
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::Weak;
use std::time::Duration;

/// Checks for expired sessions for as long as the member runs. Acts only while this member is the
/// leader.
pub(crate) async fn watch(inner: Weak<Inner>) {
    // The expired sessions for which the last check could not commit `ConductorDown`. Without a
    // quorum, the commit fails in every check, 40 times a second. This list ensures that only the
    // first failure is logged.
    let mut failed = Vec::new();
    loop {
        let Some(strong) = inner.upgrade() else {
            return;
        };
        let stop = strong.stop.clone();
        let (leader, term) = {
            let metrics = strong.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_leader, metrics.current_term)
        };
        let me = strong.local.id;
        let book = strong.service.sessions.clone();
        let pause = if leader == Some(me) {
            if !book.is_leading_in(term) {
                let previous_leader = leader_before(&strong.raft, term).await;
                book.start_leading(term, previous_leader.filter(|former| *former != me));
            }
            update_extension(&strong, term).await;
            let metrics = strong.raft.metrics().borrow_watched().clone();
            let heartbeat = Duration::from_millis(strong.raft.config().heartbeat_interval);
            let (over, pause) = book.check_expiry(&metrics, heartbeat);
            let already_logged = std::mem::take(&mut failed);
            for session in over.into_iter().filter(|_| !planted("no-takeover")) {
                let should_log = !already_logged.contains(&session);
                if should_log {
                    tracing::warn!(
                        conductor = %session.conductor, incarnation = %session.incarnation,
                        "a conductor did not renew its session; marking it as down"
                    );
                }
                if let Err(reason) =
                    commit_as_leader(&strong, term, Command::ConductorDown(session)).await
                {
                    failed.push(session);
                    if should_log {
                        tracing::warn!(conductor = %session.conductor, reason, "could not mark the conductor as down; retrying");
                    }
                }
            }
            pause
        } else {
            book.stop_leading();
            book.periods().margin() / 4
        };
        drop(strong);
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

async fn update_extension(inner: &Inner, term: u64) {
    let book = &inner.service.sessions;
    if let Some(extension) = book.next_extension()
        && commit_as_leader(inner, term, Command::SessionExtension(extension))
            .await
            .is_ok()
    {
        book.on_extension_committed(extension);
        if extension.is_zero() {
            tracing::info!("the quorum responds quickly again; sessions have their usual length");
        } else {
            tracing::warn!(
                ?extension,
                "the quorum responds slowly; extending the sessions"
            );
        }
    }
}

/// Proposes `command` to the local Raft instance, and only while this member is the leader of
/// `term`.
///
/// The proposal must not be forwarded to the next leader. This member might have missed the
/// session's renewals only because it was itself cut off from the network, and the conductor might
/// meanwhile have renewed the session at the next leader.
async fn commit_as_leader(inner: &Inner, term: u64, command: Command) -> Result<(), String> {
    let written = async {
        let slot = inner.window.enter().await;
        let proposal = Proposal {
            id: ProposalId {
                conductor: ConductorId(inner.local.id),
                starts: inner.local.process.starts,
                seq: slot.seq,
            },
            at: inner.env.clock.wall(),
            command,
        };
        let frame = encode_proposal(&proposal).map_err(|error| error.to_string())?;
        if term_of(&inner.raft) != term {
            return Err("the term is over".to_owned());
        }
        let written = inner.raft.client_write(Blob::from(frame)).await;
        written.map(drop).map_err(|error| error.to_string())
    };
    tokio::select! {
        biased;
        result = written => result,
        () = other_leader(&inner.raft, inner.local.id) => Err("the term is over".to_owned()),
    }
}

impl Sessions for Cluster {
    fn renew(&self, session: Session) -> BoxFuture<'_, Result<Duration, RenewError>> {
        Box::pin(async move {
            let book = self.session_book();
            let has_begun = (self.state().read().conductor(session.conductor))
                .is_some_and(|record| record.incarnation == session.incarnation);
            let response = match self.inner().service.health.impairment() {
                Some(_) => Ok(Response::SessionOver),
                None => {
                    let request = Request::Renew(session);
                    self.call_leader(book.periods().ttl / 2, &request).await
                }
            };
            match response {
                Ok(Response::Renewed) => Ok(Duration::ZERO),
                Ok(Response::Extended(extension)) => Ok(extension),
                Ok(Response::SessionOver) => {
                    if has_begun {
                        book.record_loss(session.incarnation);
                    }
                    Err(RenewError::Over)
                }
                Ok(other) => Err(RenewError::Unavailable(
                    format!("the leader answered something else: {other:?}").into(),
                )),
                Err(failure) => Err(RenewError::Unavailable(failure.reason.into())),
            }
        })
    }

    fn ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.healthy())
    }

    fn next_incarnation(&self) -> BoxFuture<'_, Result<Incarnation, ProposeError>> {
        Box::pin(async move {
            let next = self.session_book().next_incarnation(self.starts());
            next.ok_or_else(|| {
                unavailable("this process has used too many session numbers; restart it")
            })
        })
    }
}
