//! The client side of joining: discovers members, reserves an id and requests admission, as a
//! non-member. `start.rs` decides when to join, and `membership/admit.rs` is the leader's side.

use crate::codec::peer::{Card, NotDone, Process, Purpose, Request, Response, Standing};
use crate::error::ClusterError;
use crate::peer::Local;
use crate::peer::incarnations::{Found, Lives};
use crate::peer::link::{Dialer, Link, LinkError};
use crate::peer::transport::Transport;
use crate::raft::types::{Member, RaftId};
use baton_model::ids::ConductorId;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

/// Timeout of a discovery request (`Request::Look`).
const LOOK_LIMIT: Duration = Duration::from_secs(2);

/// Timeout for opening a TCP connection: enough for a round trip and one lost packet.
const KNOCK_LIMIT: Duration = Duration::from_millis(1500);

/// How long one member may take to admit a newcomer: the leader writes one or two entries for it.
const ADMIT_LIMIT: Duration = Duration::from_secs(15);

/// Pause between two rounds over all addresses; an election takes about a second.
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// A client that calls other conductors as a non-member. `close` ends its connections.
pub(crate) struct JoinClient {
    dialer: Arc<Dialer>,
}

impl JoinClient {
    pub(crate) fn new(transport: Arc<dyn Transport>, host: &str) -> Self {
        Self {
            dialer: Arc::new(Dialer {
                transport,
                local: Local {
                    cluster: Uuid::nil(),
                    id: 0,
                    process: Process::non_member(),
                },
                host: host.to_owned(),
                lives: Arc::new(Lives::default()),
                known: OnceLock::new(),
                retirement: None,
                tasks: TaskTracker::new(),
                stop: CancellationToken::new(),
            }),
        }
    }

    pub(crate) async fn close(self) {
        self.dialer.stop.cancel();
        self.dialer.tasks.close();
        self.dialer.tasks.wait().await;
    }

    async fn ask(
        &self,
        address: &str,
        request: &Request,
        limit: Duration,
    ) -> Result<Response, LinkError> {
        let link = Link::new(self.dialer.clone(), 0, address.to_owned(), Purpose::Join);
        link.ask(request, limit).await
    }

    /// Asks the conductor at `address` to identify itself. A founder passes its own `FounderInfo`
    /// as `card`.
    pub(crate) async fn look(&self, address: &str, card: Option<&Card>) -> Result<Seen, String> {
        let request = Request::Look(card.cloned());
        match self.ask(address, &request, LOOK_LIMIT).await {
            Ok(Response::Card(card)) => Ok(Seen::Founder(card)),
            Ok(Response::Standing(standing)) => Ok(Seen::Member(standing)),
            Ok(other) => Err(format!("{address}: {other:?}")),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Probes which process of conductor `id` of `cluster`, if any, runs at `address`.
    pub(crate) async fn find(&self, address: &str, cluster: Uuid, id: RaftId) -> Found {
        let knock = self.dialer.transport.knock(address);
        match tokio::time::timeout(KNOCK_LIMIT, knock).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                return Found::Nobody;
            }
            Ok(Err(_)) | Err(_) => return Found::Nothing,
        }
        match self.look(address, None).await {
            Ok(Seen::Member(standing))
                if (standing.cluster, standing.conductor) == (cluster, id) =>
            {
                Found::Process(standing.life)
            }
            Ok(Seen::Member(_) | Seen::Founder(_)) => Found::Nobody,
            Err(_) => Found::Mute,
        }
    }

    /// Asks for an id under which `member` can join, through any of `via`.
    pub(crate) async fn reserve(
        &self,
        member: &Member,
        via: &[String],
        patience: Duration,
    ) -> Result<(Uuid, ConductorId), ClusterError> {
        let request = Request::Reserve(member.clone());
        self.admission(&request, via, patience).await
    }

    /// Asks to be admitted under an id that was reserved.
    pub(crate) async fn join(
        &self,
        id: RaftId,
        member: &Member,
        via: &[String],
        patience: Duration,
    ) -> Result<(Uuid, ConductorId), ClusterError> {
        let request = Request::Join {
            id,
            member: member.clone(),
        };
        self.admission(&request, via, patience).await
    }

    async fn admission(
        &self,
        request: &Request,
        via: &[String],
        patience: Duration,
    ) -> Result<(Uuid, ConductorId), ClusterError> {
        let deadline = Instant::now() + patience;
        let mut waits = None;
        let mut last = "no address was given".to_owned();
        let mut told = None;
        loop {
            for address in via {
                match self.ask(address, request, ADMIT_LIMIT).await {
                    Ok(Response::Joined { cluster, id }) => return Ok((cluster, ConductorId(id))),
                    Ok(Response::NotDone(NotDone::Refused(detail))) => {
                        return Err(ClusterError::Refused { detail });
                    }
                    Ok(Response::NotDone(NotDone::Wait(detail))) => waits = Some(detail),
                    Ok(other) => last = format!("{address}: {other:?}"),
                    Err(error) => last = error.to_string(),
                }
            }
            if Instant::now() >= deadline {
                return Err(match waits {
                    Some(detail) => ClusterError::Refused { detail },
                    None => ClusterError::Unconfirmed { detail: last },
                });
            }
            let reason = waits.as_ref().unwrap_or(&last);
            if told.as_ref() != Some(reason) {
                tracing::warn!(reason, "not admitted to the cluster yet; retrying");
                told = Some(reason.clone());
            }
            tokio::time::sleep(ROUND_PAUSE).await;
        }
    }
}

/// The response to a discovery request: from a founder before the cluster exists, or from a member.
pub(crate) enum Seen {
    Founder(Card),
    Member(Standing),
}
