//! Sends requests to the leader, which can be this member itself.

use super::{Cluster, Failure};
use crate::codec::peer::{LeaderError, Purpose, Request, Response};
use crate::raft::core::{address_of, other_leader};
use crate::raft::types::RaftId;
use baton_model::deadlines;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Pause before the next attempt. A new leader needs some 5 to 13 ms until it accepts its first
/// proposal.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The outcome of one attempt to send a request to the leader.
enum Attempt {
    Done(Response),
    /// The request was certainly not carried out. Retry, at the given leader if there is one.
    Retry(Option<RaftId>, String),
    /// The request may have been carried out. Retry.
    Maybe(String),
    /// The request was refused. Do not retry.
    Refused(String),
}

fn attempt_from_error(error: LeaderError) -> Attempt {
    match error {
        LeaderError::NotLeader(Some(leader)) => {
            Attempt::Retry(Some(leader), format!("conductor {leader} leads now"))
        }
        LeaderError::NotLeader(None) => Attempt::Retry(None, "there is no leader".to_owned()),
        LeaderError::Unknown(reason) => Attempt::Maybe(reason),
        LeaderError::Refused(reason) => Attempt::Refused(reason),
        LeaderError::Wait(reason) => Attempt::Retry(None, reason),
    }
}

/// The deadlines of one request.
#[derive(Clone, Copy)]
struct Limits {
    /// For handing the request to a leader.
    send: Instant,
    /// For the response to a request that was sent.
    response: Instant,
    /// The silence after which another connection is tried.
    silence: Duration,
}

impl Cluster {
    /// Retries `request` until the leader responds or refuses, or `timeout` has passed. A proposal
    /// or a renewal that was sent by then gets longer.
    pub(crate) async fn call_leader(
        &self,
        timeout: Duration,
        request: &Request,
    ) -> Result<Response, Failure> {
        let (started, service) = (Instant::now(), &self.0.service);
        let for_response = match request {
            Request::Propose(_) => self.0.outcome_timeout,
            Request::Renew(_) => service.sessions.periods().ttl + deadlines::SESSION_EXTENSION,
            _ => timeout,
        };
        let limits = Limits {
            send: started + timeout,
            response: started + for_response,
            silence: match request {
                Request::Renew(_) => timeout,
                Request::Propose(_) | Request::ReadIndex => deadlines::SILENCE_MAX,
                _ => (timeout / 2).max(deadlines::SILENCE_MAX),
            },
        };
        let mut result = self.retry_leader(limits, request).await;
        if let Err(failure) = &mut result
            && let Some(cause) = service.health.slowness().filter(|_| !failure.refused)
        {
            failure.reason = format!("{}; {cause}", failure.reason);
        }
        let error = result.as_ref().err().map(|failure| &*failure.reason);
        service.health.record_request(request, started, error);
        result
    }

    async fn retry_leader(
        &self,
        mut limits: Limits,
        request: &Request,
    ) -> Result<Response, Failure> {
        let reason = match self.0.write_error {
            Some(_) => "this conductor is read-only, because its disk takes no writes",
            None => "there is no leader",
        };
        let mut failure = Failure {
            maybe_applied: false,
            refused: false,
            reason: reason.to_owned(),
        };
        let mut hint = None;
        loop {
            if let Some(leader) = hint.take().or_else(|| self.leader_id()) {
                match self.call_leader_once(leader, limits, request).await {
                    Attempt::Done(response) => return Ok(response),
                    Attempt::Retry(leader, reason) => (hint, failure.reason) = (leader, reason),
                    Attempt::Maybe(reason) => {
                        (failure.maybe_applied, failure.reason) = (true, reason)
                    }
                    Attempt::Refused(reason) => (failure.refused, failure.reason) = (true, reason),
                }
            }
            // Only a retry can find out what has become of the proposal.
            if failure.maybe_applied && matches!(request, Request::Propose(_)) {
                limits.send = limits.response;
            }
            if failure.refused
                || Instant::now() + RETRY_PAUSE >= limits.send
                || self.0.stop.is_cancelled()
            {
                return Err(failure);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn call_leader_once(&self, leader: RaftId, limits: Limits, request: &Request) -> Attempt {
        let inner = &*self.0;
        let mut replaced = pin!(async {
            // These replace the leader themselves.
            if matches!(request, Request::Membership(_) | Request::HandOver(_)) {
                std::future::pending::<()>().await;
            }
            other_leader(&inner.raft, leader).await;
            format!("conductor {leader} no longer leads")
        });
        let pending = if leader == inner.local.id {
            if let Some(Response::NotDone(full)) = inner.log_limit.refusal(Purpose::Call, request) {
                return attempt_from_error(full);
            }
            None
        } else if let Some(address) = address_of(&inner.raft, leader) {
            let link = inner.peers.link(leader, &address, Purpose::Call);
            let sent = tokio::select! {
                biased;
                reason = &mut replaced => Err(reason),
                sent = link.send(request, limits.silence, limits.send - Instant::now()) => {
                    sent.map_err(|error| error.to_string())
                }
            };
            match sent {
                Ok(pending) => Some(pending),
                Err(reason) => return Attempt::Retry(None, reason),
            }
        } else {
            return Attempt::Retry(None, format!("conductor {leader} is not known here"));
        };
        let response = async {
            if let Some(pending) = pending {
                let response = pending.response(limits.silence, limits.response).await;
                return response.map_err(|error| error.to_string());
            }
            let handled = timeout_at(limits.response, inner.service.handle_local(request.clone()));
            handled
                .await
                .map_err(|_| "the quorum did not confirm it in time".to_owned())
        };
        let response = tokio::select! {
            biased;
            response = response => response,
            reason = replaced => Err(reason),
        };
        match response {
            Ok(Response::NotDone(not_done)) => attempt_from_error(not_done),
            Ok(Response::Failed(reason)) | Err(reason) => Attempt::Maybe(reason),
            Ok(response) => Attempt::Done(response),
        }
    }
}
