//! Decides which peer connections this member accepts, from the `Hello` that identifies the caller.
//! A non-member is only allowed to connect in order to join. If two processes claim to be the same
//! conductor, for example after a data directory was copied, only the established process (the one
//! that this member already knows) is accepted.

use crate::codec::peer::{Hello, HelloResponse, Purpose, Refusal, Request, Response};
use crate::join::JoinClient;
use crate::lineage::replaces;
use crate::peer::incarnations::{AddressProbe, Denied, Handshake};
use crate::peer::server::{Caller, RequestHandler};
use crate::peer_service::PeerService;
use crate::raft::core::address_of;
use crate::raft::types::RaftId;
use baton_model::port::BoxFuture;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::PoisonError;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

impl PeerService {
    /// Checks the caller's id and host name against the membership known to this member.
    fn check_member(&self, hello: &Hello) -> Result<(), String> {
        let Some(raft) = self.raft.get() else {
            return Ok(());
        };
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        match metrics.membership_config.get_node(&hello.from) {
            Some(known) if known.host != hello.host => Err(format!(
                "conductor {} is {}, the caller is {}",
                hello.from, known.host, hello.host
            )),
            None if metrics.state == ServerState::Leader => Err(format!(
                "conductor {} is no member of the cluster",
                hello.from
            )),
            // Accept an unknown caller too, because a lagging follower might not know the newest
            // members yet.
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the reason to refuse this caller, or `None` to accept it.
    async fn check_hello(&self, hello: &Hello) -> Option<Denied> {
        let refuse = |reason: String| {
            Some(Denied {
                reason,
                refusal: Refusal::Now,
            })
        };
        if let Err(denied) = self.processes.check_version(hello.process) {
            return Some(denied);
        }
        if hello.purpose == Purpose::Join {
            return if hello.cluster != Uuid::nil() || hello.from != 0 {
                refuse("a member of a cluster cannot join one".to_owned())
            } else {
                None
            };
        }
        if hello.cluster != self.local.cluster {
            let caller = (hello.cluster, hello.host.clone(), Instant::now());
            *self
                .foreign_caller
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = Some(caller);
            if replaces(self.local.cluster, hello.cluster) {
                let reason = format!(
                    "{host} is in cluster {}, which was restored from a backup of this one and manages its machines. Move the data \
                     directory here away and join that cluster; if the restore was a mistake, stop baton on {host}",
                    self.local.cluster,
                    host = self.host
                );
                return Some(Denied {
                    reason,
                    refusal: Refusal::Replaced(self.local.cluster),
                });
            }
            return refuse(format!(
                "this is cluster {}, the caller belongs to {}",
                self.local.cluster, hello.cluster
            ));
        }
        if hello.to != self.local.id {
            return refuse(format!(
                "this is conductor {}, the caller wants {}",
                self.local.id, hello.to
            ));
        }
        if hello.from == self.local.id || hello.from == 0 {
            return refuse(format!(
                "the caller says that it is conductor {}; two processes have one identity",
                hello.from
            ));
        }
        if let Err(reason) = self.check_member(hello) {
            return refuse(reason);
        }
        // `foreign_caller` remembers a host that called as a member of another cluster. If that is
        // this caller's host, it has now joined this cluster, so forget it.
        self.foreign_caller
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take_if(|(_, host, _)| *host == hello.host);
        match self.processes.greet(hello.from, hello.process) {
            Handshake::Accepted => None,
            Handshake::Refused(denied) => {
                // Check whether the established process of this conductor is still running. If it
                // is, a restart of the caller would be refused again. So respond with `Twin` (exit
                // and do not restart) instead of the original refusal.
                let found = self.probe_address(hello.from).await;
                let judged = found.judge(hello.from, hello.process.nonce, Duration::ZERO);
                let twin = judged.err().filter(|one| one.refusal == Refusal::Twin);
                Some(twin.unwrap_or(denied))
            }
            Handshake::Unsure { silent } => {
                let found = self.probe_address(hello.from).await;
                let judged = found.judge(hello.from, hello.process.nonce, silent);
                let answered = || self.processes.confirm(hello.from, hello.process);
                judged.and_then(|()| answered()).err()
            }
        }
    }

    /// Probes the registered address of conductor `id` to find out which process runs there.
    async fn probe_address(&self, id: RaftId) -> AddressProbe {
        let address = self.raft.get().and_then(|raft| address_of(raft, id));
        let Some(address) = address else {
            // The address is unknown: the conductor is not a member yet, or this member has not yet
            // learned that it is.
            return AddressProbe::Unreachable;
        };
        let join_client = JoinClient::new(self.peers.transport(), &self.host);
        let found = join_client.find(&address, self.local.cluster, id).await;
        join_client.close().await;
        found
    }

    /// Whether this member has the authority to decide which process of conductor `id` is the
    /// legitimate one. That is the case if this member is the leader, or if `id` is its current
    /// leader.
    fn is_authoritative_for(&self, id: RaftId) -> bool {
        self.raft.get().is_some_and(|raft| {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Leader || metrics.current_leader == Some(id)
        })
    }
}

impl RequestHandler for PeerService {
    fn greet<'a>(&'a self, hello: &'a Hello) -> BoxFuture<'a, HelloResponse> {
        Box::pin(async move {
            match self.check_hello(hello).await {
                None => HelloResponse::Accepted {
                    conductor: self.local.id,
                    process: self.local.process,
                    host: self.host.clone(),
                },
                Some(Denied { reason, refusal }) => HelloResponse::Refused {
                    reason,
                    refusal: if matches!(refusal, Refusal::Replaced(_))
                        || self.is_authoritative_for(hello.from)
                    {
                        refusal
                    } else {
                        Refusal::Now
                    },
                },
            }
        })
    }

    fn handle(&self, caller: Caller, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(self.respond(caller, request))
    }
}
