//! The client side of joining a cluster. A conductor that is not yet a member discovers members,
//! reserves an id and requests admission. `start.rs` decides when to join, and
//! `membership/admit.rs` is the leader's side.

use crate::codec::peer::{ClusterInfo, FounderInfo, LeaderError, Purpose, Request, Response};
use crate::error::ClusterError;
use crate::peer::incarnations::AddressProbe;
use crate::peer::link::{Dialer, Link, LinkError};
use crate::peer::transport::Transport;
use crate::raft::types::{Member, RaftId};
use baton_model::deadlines;
use baton_model::ids::ConductorId;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// The pause after all addresses have been tried, before trying them again. The cluster might be
/// electing a leader, which takes about a second.
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// A client that calls other conductors as a non-member. `close` ends its connections.
pub(crate) struct JoinClient {
    dialer: Arc<Dialer>,
}

impl JoinClient {
    pub(crate) fn new(transport: Arc<dyn Transport>, host: &str) -> Self {
        Self {
            dialer: Arc::new(Dialer::non_member(transport, host)),
        }
    }

    pub(crate) async fn close(self) {
        self.dialer.stop.cancel();
        self.dialer.tasks.close();
        self.dialer.tasks.wait().await;
    }

    async fn send_request(
        &self,
        address: &str,
        request: &Request,
        limit: Duration,
    ) -> Result<Response, LinkError> {
        let link = Link::new(self.dialer.clone(), 0, address.to_owned(), Purpose::Join);
        link.request(request, limit).await
    }

    /// Asks the conductor at `address` to identify itself. A caller that is a founder (an initial
    /// member of a new cluster) passes its own `FounderInfo` as `card`.
    pub(crate) async fn discover(
        &self,
        address: &str,
        card: Option<&FounderInfo>,
    ) -> Result<Discovered, String> {
        let request = Request::Look(card.cloned());
        match self
            .send_request(address, &request, deadlines::DISCOVERY)
            .await
        {
            Ok(Response::Card(card)) => Ok(Discovered::Founder(card)),
            Ok(Response::Standing(standing)) => Ok(Discovered::Member(standing)),
            Ok(other) => Err(format!("{address}: {other:?}")),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Asks the member at `address` for the log entry with which this host has last left.
    pub(crate) async fn departure(&self, address: &str) -> Option<u64> {
        let request = Request::Departure(self.dialer.host.clone());
        match self
            .send_request(address, &request, deadlines::DISCOVERY)
            .await
        {
            Ok(Response::Departure(index)) => index,
            _ => None,
        }
    }

    /// Probes which process of conductor `id` of `cluster`, if any, runs at `address`.
    pub(crate) async fn find(&self, address: &str, cluster: Uuid, id: RaftId) -> AddressProbe {
        let knock = self.dialer.transport.check_reachable(address);
        match tokio::time::timeout(deadlines::DISCOVERY_CONNECT, knock).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                return AddressProbe::NotRunning;
            }
            Ok(Err(_)) | Err(_) => return AddressProbe::Unreachable,
        }
        match self.discover(address, None).await {
            Ok(Discovered::Member(standing))
                if (standing.cluster, standing.conductor) == (cluster, id) =>
            {
                AddressProbe::Process(standing.life)
            }
            Ok(Discovered::Member(_) | Discovered::Founder(_)) => AddressProbe::NotRunning,
            Err(_) => AddressProbe::Unresponsive,
        }
    }

    /// Asks for an id under which `member` can join. `via` has the addresses of the members to try.
    pub(crate) async fn reserve(
        &self,
        member: &Member,
        via: &[String],
        timeout: Duration,
    ) -> Result<(Uuid, ConductorId), ClusterError> {
        let request = Request::Reserve(member.clone());
        self.admission(&request, via, timeout).await
    }

    /// Asks to be admitted under an id that was reserved.
    pub(crate) async fn join(
        &self,
        id: RaftId,
        member: &Member,
        via: &[String],
        timeout: Duration,
    ) -> Result<(Uuid, ConductorId), ClusterError> {
        let request = Request::Join {
            id,
            member: member.clone(),
        };
        self.admission(&request, via, timeout).await
    }

    async fn admission(
        &self,
        request: &Request,
        via: &[String],
        timeout: Duration,
    ) -> Result<(Uuid, ConductorId), ClusterError> {
        let deadline = Instant::now() + timeout;
        let mut waits = None;
        let mut last = "no address was given".to_owned();
        let mut last_logged = None;
        loop {
            for address in via {
                match self
                    .send_request(address, request, deadlines::ADMISSION)
                    .await
                {
                    Ok(Response::Joined { cluster, id }) => return Ok((cluster, ConductorId(id))),
                    Ok(Response::NotDone(LeaderError::Refused(detail))) => {
                        return Err(ClusterError::Refused { detail });
                    }
                    Ok(Response::NotDone(LeaderError::Wait(detail))) => waits = Some(detail),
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
            if last_logged.as_ref() != Some(reason) {
                tracing::warn!(reason, "not admitted to the cluster yet; retrying");
                last_logged = Some(reason.clone());
            }
            tokio::time::sleep(ROUND_PAUSE).await;
        }
    }
}

/// The response to a discovery request. It comes from a founder (an initial member) if the cluster
/// does not exist yet, and otherwise from a member.
pub(crate) enum Discovered {
    Founder(FounderInfo),
    Member(ClusterInfo),
}
