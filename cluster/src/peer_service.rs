//! Handles the requests that this member receives from its peers.

use crate::codec::blob::Blob;
use crate::codec::peer::{
    ClusterInfo, Founder, LeaderError, PeerCall, Purpose, Request, RequestVote, Response,
    TransferResult, VoteResult, decode_message, encode_message,
};
use crate::codec::state::{decode_proposals, encode_replies_of};
use crate::health::Health;
use crate::identity::Retired;
use crate::kv::Store;
use crate::lease::LeaderLease;
use crate::membership;
use crate::peer::Local;
use crate::peer::incarnations::PeerProcesses;
use crate::peer::server::Caller;
use crate::raft::core::{Raft, address_of, is_member, read_index, transfer_leadership};
use crate::raft::election::Election;
use crate::raft::network::Peers;
use crate::raft::types::{LogId, RaftId, TypeConfig};
use crate::sessions::SessionBook;
use crate::snapshot_receiver::SnapshotReceiver;
use crate::storage::Retirement;
use baton_model::deadlines;
use baton_model::object::revocation::Revoked;
use baton_model::port::admin::AdminHandler;
use baton_model::port::peer::PeerHandler;
use baton_model::port::provision::{FileHandler, FileResponse};
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use tokio::time::Instant;
use uuid::Uuid;

/// The server side of a member: handles Raft RPCs and other peer requests.
pub(crate) struct PeerService {
    pub(crate) local: Local,
    pub(crate) host: String,
    pub(crate) founders: BTreeMap<RaftId, Founder>,
    pub(crate) raft: OnceLock<Raft>,
    pub(crate) peers: Peers,
    pub(crate) handler: OnceLock<Arc<dyn PeerHandler>>,
    pub(crate) files: OnceLock<Weak<dyn FileHandler>>,
    pub(crate) admin: OnceLock<Weak<dyn AdminHandler>>,
    pub(crate) sessions: Arc<SessionBook>,
    pub(crate) health: Arc<Health>,
    lease: Arc<LeaderLease>,
    /// Snapshots that are being received.
    pub(crate) snapshots: SnapshotReceiver,
    store: Store,
    /// Tracks which process of each peer is accepted, so that a duplicate or outdated process is
    /// refused.
    pub(crate) processes: Arc<PeerProcesses>,
    confirmed: AppliedGuard,
    /// The cluster id and host name of the last caller from another cluster, and the time of its
    /// call.
    pub(crate) foreign_caller: Mutex<Option<(Uuid, String, Instant)>>,
    /// Makes membership changes run one at a time, so that the checks for a joining member see the
    /// member that joined just before.
    changing: tokio::sync::Mutex<()>,
}

/// Detects a leader whose log conflicts with log entries that this member has already applied. The
/// applied entries may have been acknowledged to a client. openraft does not detect such a
/// conflict: it trusts any leader, and would assume that the leader's entries are the ones that
/// this member has applied.
pub(crate) struct AppliedGuard {
    /// The last log entry that had been applied before this process started.
    pub(crate) before: Option<LogId>,
    pub(crate) retirement: Retirement,
}

impl AppliedGuard {
    /// Retires this member if the leader's log ids, `theirs`, show different entries at indexes
    /// that this member has applied. A retired member exits and no longer takes part in Raft, even
    /// after a restart.
    fn check(&self, raft: &Raft, theirs: impl IntoIterator<Item = LogId>) -> Result<(), String> {
        let applied = raft.metrics().borrow_watched().last_applied;
        let Some(applied) = applied.max(self.before) else {
            return Ok(());
        };
        let other = |theirs: &LogId| theirs.index <= applied.index && *theirs > applied;
        let Some(first) = theirs.into_iter().find(other) else {
            return Ok(());
        };
        let reason = format!(
            "the cluster goes on without changes that this conductor had confirmed: at least log entries {} to {} are \
             others there. They may exist only here, so the data directory stays as it is and this conductor takes no \
             part any more",
            first.index, applied.index
        );
        self.retirement
            .retire(Retired::Overruled, reason.clone(), true);
        Err(reason)
    }
}

fn change_in_progress() -> LeaderError {
    LeaderError::Wait("another change of the members is under way".to_owned())
}

fn failed(error: impl ToString) -> Response {
    Response::Failed(error.to_string())
}

impl PeerService {
    pub(crate) fn new(
        (local, host, store): (Local, String, Store),
        founders: BTreeMap<RaftId, Founder>,
        peers: Peers,
        sessions: Arc<SessionBook>,
        health: Arc<Health>,
        processes: Arc<PeerProcesses>,
        confirmed: AppliedGuard,
    ) -> Self {
        Self {
            local,
            host,
            founders,
            raft: OnceLock::new(),
            lease: peers.lease(),
            peers,
            handler: OnceLock::new(),
            files: OnceLock::new(),
            admin: OnceLock::new(),
            sessions,
            health,
            snapshots: SnapshotReceiver::new(store.values().clone()),
            store,
            processes,
            confirmed,
            foreign_caller: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        }
    }

    /// Handles a request that this member, as the leader, sends to itself.
    pub(crate) async fn handle_local(&self, request: Request) -> Response {
        let caller = Caller {
            id: self.local.id,
            purpose: Purpose::Call,
            nonce: self.local.process.nonce,
        };
        self.respond(caller, request).await
    }

    pub(crate) async fn respond(&self, caller: Caller, request: Request) -> Response {
        let Some(raft) = self.raft.get() else {
            return failed("this conductor is starting");
        };
        let allowed = match request {
            Request::Join { .. }
            | Request::Reserve(_)
            | Request::Look(_)
            | Request::Departure(_) => true,
            Request::Append(_)
            | Request::Vote(_)
            | Request::PreVote(_)
            | Request::Transfer(_)
            | Request::SnapshotBegin(_)
            | Request::SnapshotPart { .. }
            | Request::SnapshotEnd { .. }
            | Request::Propose(_)
            | Request::ReadIndex
            | Request::Call(_)
            | Request::Membership(_)
            | Request::HandOver(_)
            | Request::Health
            | Request::Echo(_)
            | Request::Renew(_) => caller.purpose != Purpose::Join,
            // Only members get this far with that purpose.
            Request::Value(_) => caller.purpose == Purpose::Files,
        };
        if !allowed {
            return failed("the caller is not a member and can only join");
        }
        if caller.purpose != Purpose::Join && caller.id != self.local.id {
            if !self.processes.record_contact(caller.id, caller.nonce) {
                return failed("a newer process of this conductor is running");
            }
            let is_call = matches!(caller.purpose, Purpose::Call | Purpose::Files);
            if is_call && !is_member(raft, caller.id) {
                return failed(format!(
                    "conductor {} is no member of the cluster",
                    caller.id
                ));
            }
        }
        match request {
            Request::Append(append) => match AppendEntriesRequest::try_from(append) {
                Ok(append) => self.append(raft, caller, append).await,
                Err(error) => failed(error),
            },
            Request::Vote(vote_request) => self.vote(raft, vote_request).await,
            Request::PreVote(request) => match raft.pre_vote(request.into_pre_vote()).await {
                // Checked last, because the request may have waited for a vote to be stored.
                Ok(_) if self.peers.election.is_running() => failed(Election::RUNNING),
                Ok(voted) => Response::Vote(VoteResult::new(voted, self.lease.kept())),
                Err(error) => failed(error),
            },
            // Do not tell openraft about a leadership transfer to another member. openraft would
            // only drop the leader lease (the time after a leader's message in which a voter
            // refuses other candidates), so that this voter can vote at once. That is unnecessary:
            // the candidate marks its vote requests as part of a transfer, and voters ignore the
            // lease for such requests.
            Request::Transfer(transfer) if transfer.to != self.local.id => {
                Response::Transfer(TransferResult::Accepted)
            }
            Request::Transfer(transfer) => raft
                .handle_transfer_leader(transfer.into())
                .await
                .map_or_else(failed, |done| Response::Transfer(done.into())),
            Request::SnapshotBegin(head) => {
                self.snapshots.begin(caller.id, head);
                Response::SnapshotGoOn
            }
            Request::SnapshotPart {
                transfer,
                number,
                records,
            } => match self.snapshots.part(caller.id, transfer, number, &records) {
                // This waits while the disk is behind, so that large fields do not fill the memory.
                Ok(()) => self
                    .store
                    .write_records(Vec::new(), Vec::new())
                    .await
                    .map_or_else(failed, |()| Response::SnapshotGoOn),
                Err(reason) => Response::Failed(reason),
            },
            Request::SnapshotEnd {
                transfer,
                parts,
                records,
            } => {
                self.snapshot_end(raft, caller.id, transfer, parts, records)
                    .await
            }
            Request::Propose(bytes) => propose(raft, bytes).await,
            Request::ReadIndex => match read_index(raft).await {
                Ok(index) => Response::ReadIndex(index),
                Err(not_done) => Response::NotDone(not_done),
            },
            Request::Call(body) => match self.handler.get() {
                Some(handler) => {
                    let files = self.files.get().and_then(Weak::upgrade);
                    let admin = self.admin.get().and_then(Weak::upgrade);
                    handle_call(&**handler, files, admin, caller.id, &body.0).await
                }
                None => failed("this conductor is starting"),
            },
            // Fail instead of waiting for the lock. After a wait, the change could be made although
            // the caller has already given up.
            Request::Membership(change) => match self.changing.try_lock() {
                Ok(_one_at_a_time) => changed(membership::change(raft, change).await),
                Err(_) => Response::NotDone(change_in_progress()),
            },
            Request::HandOver(to) => changed(transfer_leadership(raft, to).await),
            Request::Renew(session) => self.sessions.renew(raft, session).await,
            Request::Join { .. } | Request::Reserve(_) => self.admit(raft, caller, request).await,
            Request::Look(_) => Response::Standing(self.cluster_info(raft)),
            Request::Departure(host) => {
                let since = Revoked::Host(&host).since(&self.sessions.view().read());
                Response::Departure(since.map(|index| index.0))
            }
            Request::Health => Response::Health(self.health.report()),
            Request::Value(digest) => {
                let text = self
                    .store
                    .values()
                    .find(&digest)
                    .and_then(|one| one.check());
                Response::Value(text.map(|text| text.into_bytes().into()))
            }
            Request::Echo(bytes) => Response::Echo(bytes),
        }
    }

    async fn vote(&self, raft: &Raft, request: RequestVote) -> Response {
        let current = match raft.with_raft_state(|state| *state.vote_ref()).await {
            Ok(current) => current,
            Err(error) => return failed(error),
        };
        if request.waives_lease(current) {
            self.lease.waive();
        }
        let kept = self.lease.kept();
        raft.vote(request.into_request(current))
            .await
            .map_or_else(failed, |voted| {
                Response::Vote(VoteResult::new(voted, kept && self.lease.kept()))
            })
    }

    async fn append(
        &self,
        raft: &Raft,
        caller: Caller,
        append: AppendEntriesRequest<TypeConfig>,
    ) -> Response {
        let entries = append.entries.iter().map(|entry| entry.log_id);
        let theirs = append.prev_log_id.into_iter().chain(entries);
        if let Err(reason) = self.confirmed.check(raft, theirs) {
            return Response::Failed(reason);
        }
        let outcome = raft.append_entries(append).await;
        // The response to a heartbeat acknowledges no new entry, so openraft does not wait for the
        // disk. A member whose disk hangs must count as lost, so that a learner gets its vote.
        if caller.purpose == Purpose::Heartbeat && self.health.is_disk_hung() {
            return failed("its disk hangs");
        }
        outcome.map_or_else(failed, |outcome| Response::Append(outcome.into()))
    }

    async fn snapshot_end(
        &self,
        raft: &Raft,
        from: RaftId,
        transfer: u64,
        parts: u64,
        records: u64,
    ) -> Response {
        let arrived = self.snapshots.finish(from, transfer, parts, records);
        let checked = arrived.and_then(|arrived| {
            let last = arrived.1.meta.last_log_id;
            self.confirmed.check(raft, last).map(|()| arrived)
        });
        match checked {
            Ok((head, snapshot)) => raft
                .install_full_snapshot(head.vote.into(), snapshot)
                .await
                .map_or_else(failed, |done| Response::SnapshotInstalled(done.vote.into())),
            Err(reason) => Response::Failed(reason),
        }
    }

    /// On the leader, completes a membership change that was left in joint consensus. Fails if
    /// another change is in progress.
    pub(crate) async fn finish_change(&self, raft: &Raft) -> Result<(), LeaderError> {
        match self.changing.try_lock() {
            Ok(_one_at_a_time) => membership::finish(raft).await,
            Err(_) => Err(change_in_progress()),
        }
    }

    /// Adds a new member or reserves an id for it. A follower forwards the request to the leader.
    async fn admit(&self, raft: &Raft, caller: Caller, request: Request) -> Response {
        let _one_at_a_time = self.changing.lock().await;
        let state = self.sessions.view();
        let admitted = match &request {
            Request::Join { id, member } => membership::admit(raft, &state, *id, member).await,
            Request::Reserve(member) => membership::reserve(raft, &state, member).await,
            other => return failed(format!("{other:?} admits nobody")),
        };
        match admitted {
            Ok(id) => Response::Joined {
                cluster: self.local.cluster,
                id,
            },
            // Forward only a request that came from the joining conductor itself, so that no
            // request is forwarded twice. A request that another member forwarded gets `NotLeader`.
            Err(LeaderError::NotLeader(Some(leader)))
                if caller.purpose == Purpose::Join && leader != self.local.id =>
            {
                let Some(address) = address_of(raft, leader) else {
                    return Response::NotDone(LeaderError::NotLeader(Some(leader)));
                };
                self.peers
                    .link(leader, &address, Purpose::Call)
                    .request(&request, deadlines::FORWARDED_ADMISSION)
                    .await
                    .unwrap_or_else(failed)
            }
            Err(not_done) => Response::NotDone(not_done),
        }
    }

    fn cluster_info(&self, raft: &Raft) -> ClusterInfo {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        ClusterInfo {
            cluster: self.local.cluster,
            conductor: self.local.id,
            life: self.local.process.nonce,
            founders: self.founders.clone(),
            members: nodes.map(|(id, member)| (*id, member.clone())).collect(),
            leads: metrics.state == ServerState::Leader,
        }
    }
}

fn changed(done: Result<u64, LeaderError>) -> Response {
    match done {
        Ok(index) => Response::Changed(index),
        Err(not_done) => Response::NotDone(not_done),
    }
}

async fn propose(raft: &Raft, bytes: Blob) -> Response {
    // Every member must be able to apply every committed log entry. So a proposal (a requested
    // change of the state) that cannot be decoded must not enter the log.
    if let Err(error) = decode_proposals(&bytes.0) {
        return Response::NotDone(LeaderError::Refused(error.to_string()));
    }
    let write = || async {
        raft.client_write(bytes.clone())
            .await
            .map_err(membership::leader_error)
    };
    let mut result = write().await;
    // With long round trips, the leader lease runs out before each response to a heartbeat, and
    // openraft takes no entry until that response.
    if matches!(result, Err(LeaderError::NotLeader(None))) && read_index(raft).await.is_ok() {
        result = write().await;
    }
    match result {
        Ok(written) => match encode_replies_of(&written.data) {
            Ok(replies) => Response::Proposed {
                index: written.log_id.index,
                replies: replies.into(),
            },
            Err(error) => failed(error),
        },
        Err(error) => Response::NotDone(error),
    }
}

/// Decodes the body of a `Request::Call` and passes it to the conductor's handler.
async fn handle_call(
    handler: &dyn PeerHandler,
    files: Option<Arc<dyn FileHandler>>,
    admin: Option<Arc<dyn AdminHandler>>,
    from: RaftId,
    body: &[u8],
) -> Response {
    let encoded = match decode_message(body) {
        Ok(PeerCall::Node(request)) => encode_message(&handler.forwarded(request).await),
        Ok(PeerCall::Power { worst }) => encode_message(&handler.power_report(worst).await),
        Ok(PeerCall::PendingOffs(offs)) => {
            handler.add_pending_offs(offs);
            encode_message(&())
        }
        Ok(PeerCall::Admin(call)) => match admin {
            Some(admin) => encode_message(&admin.handle(call).await),
            None => return failed("this conductor is starting"),
        },
        Ok(PeerCall::File(request)) => encode_message(&match files {
            Some(files) => files.handle(request).await,
            None => FileResponse::NotDeploying,
        }),
        Err(error) => {
            tracing::warn!(conductor = from, %error, "a request of another conductor could not be read");
            return Response::Failed(
                "the conductor runs a version that cannot read the request".to_owned(),
            );
        }
    };
    // If encoding fails, send an empty body. The caller cannot decode it, and so treats the outcome
    // as unknown.
    Response::Called(encoded.unwrap_or_default().into())
}
