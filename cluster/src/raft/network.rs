//! Sends openraft's messages over the connections of [`crate::peer`]. Log entries, heartbeats and
//! snapshots each use a separate connection.

use crate::codec::peer::{Purpose, Request, Response, SnapshotHead, VoteResult};
use crate::kv::values::blocking;
use crate::lease::LeaderLease;
use crate::peer::link::{Dialer, Link, LinkError};
use crate::peer::transport::Transport;
use crate::raft::election::Election;
use crate::raft::snapshot::{Image, Snapshot, next_part};
use crate::raft::types::{AppendOutcome, Entry, Member, RaftId, TypeConfig, Vote};
use baton_model::deadlines;
use futures_util::future::join;
use openraft::error::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, OptionalSend};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum bytes of entry payloads in one `AppendEntries` request, unless a single entry is larger.
/// The follower must store the entries of a request within the election timeout; storing 4 MiB
/// takes on the order of ten milliseconds.
const MESSAGE_BYTES: usize = 4 << 20;

/// All links (connections to peers) of this process, opened on demand.
#[derive(Clone)]
pub struct Peers {
    dialer: Arc<Dialer>,
    links: Arc<Mutex<BTreeMap<(RaftId, Purpose), Link>>>,
    transfers: Arc<AtomicU64>,
    lease: Arc<LeaderLease>,
    pub(crate) election: Election,
    /// See [`Peers::pause_term`].
    paused: Arc<Mutex<Option<(u64, Instant)>>>,
    /// Until when each recipient of a snapshot needs the entries that follow it.
    needs_log: Arc<Mutex<BTreeMap<RaftId, Instant>>>,
}

impl Peers {
    /// Creates an empty set of links. Snapshot transfers are numbered from `first_transfer` on. The
    /// caller must choose it so that the numbers differ from those that this conductor used before
    /// a restart.
    #[must_use]
    pub(crate) fn new(
        dialer: Arc<Dialer>,
        first_transfer: u64,
        lease: Arc<LeaderLease>,
        election: Election,
    ) -> Self {
        Self {
            dialer,
            links: Arc::default(),
            transfers: Arc::new(AtomicU64::new(first_transfer)),
            lease,
            election,
            paused: Arc::default(),
            needs_log: Arc::default(),
        }
    }

    pub(crate) fn lease(&self) -> Arc<LeaderLease> {
        self.lease.clone()
    }

    /// Sends no heartbeats and no entries as the leader of `term` for a while. Afterwards, the
    /// responses show whether there is a new leader.
    pub(crate) fn pause_term(&self, term: u64, duration: Duration) {
        let mut paused = self.paused.lock().unwrap_or_else(PoisonError::into_inner);
        *paused = Some((term, Instant::now() + duration));
    }

    pub(crate) fn is_paused(&self, term: u64) -> bool {
        let paused = self.paused.lock().unwrap_or_else(PoisonError::into_inner);
        paused.is_some_and(|(paused, until)| paused == term && Instant::now() < until)
    }

    /// Whether a member is receiving a snapshot, or catching up after one. If the log were purged
    /// meanwhile, that member would need the next snapshot, possibly without end.
    pub(super) fn needs_log(&self) -> bool {
        let mut all = self
            .needs_log
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, until| Instant::now() < *until);
        !all.is_empty()
    }

    /// Returns the transport that the links use.
    pub(crate) fn transport(&self) -> Arc<dyn Transport> {
        self.dialer.transport.clone()
    }

    /// Returns the link to `id` for `purpose`. Replaces the link if the peer's address has changed.
    #[must_use]
    pub fn link(&self, id: RaftId, address: &str, purpose: Purpose) -> Link {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        links
            .get(&(id, purpose))
            .filter(|link| link.address() == address)
            .cloned()
            .unwrap_or_else(|| {
                let link = Link::new(self.dialer.clone(), id, address.to_owned(), purpose);
                links.insert((id, purpose), link.clone());
                link
            })
    }
}

impl RaftNetworkFactory<TypeConfig> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: RaftId, node: &Member) -> Peer {
        self.peer(target, node, Purpose::Raft)
    }

    async fn new_heartbeat_client(&mut self, target: RaftId, node: &Member) -> Peer {
        self.peer(target, node, Purpose::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: RaftId, node: &Member) -> Peer {
        self.peer(target, node, Purpose::Snapshot)
    }
}

impl Peers {
    fn peer(&self, target: RaftId, node: &Member, purpose: Purpose) -> Peer {
        Peer {
            link: self.link(target, &node.address, purpose),
            purpose,
            peers: self.clone(),
            store_limit: deadlines::APPEND_MIN,
        }
    }
}

/// Returns how many of the first `entries` fit into one message. The first entry always counts as
/// fitting.
fn fitting(entries: &[Entry]) -> usize {
    let mut bytes = 0;
    let fitting = entries.iter().take_while(|entry| {
        bytes += match &entry.payload {
            EntryPayload::Normal(proposals) => proposals.0.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        };
        bytes <= MESSAGE_BYTES
    });
    fitting.count().max(entries.len().min(1))
}

/// One peer as openraft sees it.
pub struct Peer {
    link: Link,
    purpose: Purpose,
    peers: Peers,
    store_limit: Duration,
}

fn rpc_error(error: LinkError) -> RPCError<TypeConfig> {
    match error {
        LinkError::Unreachable { .. } => RPCError::Unreachable(Unreachable::new(&error)),
        LinkError::Unanswered { .. } => RPCError::Network(NetworkError::new(&error)),
    }
}

fn unexpected(response: &Response) -> RPCError<TypeConfig> {
    let text = if let Response::Failed(reason) = response {
        format!("the peer could not answer: {reason}")
    } else {
        format!("the peer answered something else: {response:?}")
    };
    // `Unreachable` makes openraft back off before it retries.
    RPCError::Unreachable(Unreachable::from_string(text))
}

impl Peer {
    /// Sends a request whose response normally takes less than `usual`, and counts until `limit`.
    ///
    /// A transfer in progress keeps its `Peer` if the member's address changes.
    /// So after a failure, this method switches the link to the address in the current membership.
    async fn send_request(
        &mut self,
        request: Request,
        usual: Duration,
        limit: Duration,
    ) -> Result<Response, RPCError<TypeConfig>> {
        let deadline = Instant::now() + limit;
        let result = match self
            .link
            .send(&request, usual.min(self.peers.lease.period() / 4), limit)
            .await
        {
            Ok(pending) => pending.response(usual, deadline).await,
            Err(error) => Err(error),
        };
        if result.is_err()
            && let Some(member) = self.peers.dialer.member(self.link.peer())
            && member.address != self.link.address()
        {
            self.link = self
                .peers
                .link(self.link.peer(), &member.address, self.purpose);
        }
        result.map_err(rpc_error)
    }

    async fn request_vote(
        &mut self,
        request: Request,
        usual: Duration,
        limit: Duration,
    ) -> Result<VoteResult, RPCError<TypeConfig>> {
        let response = self.send_request(request, usual, limit).await?;
        let Response::Vote(voted) = response else {
            return Err(unexpected(&response));
        };
        Ok(voted)
    }

    fn keep_log_for(&self, duration: Duration) {
        let mut all = self
            .peers
            .needs_log
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        all.insert(self.link.peer(), Instant::now() + duration);
    }

    async fn snapshot_part(&mut self, request: Request) -> Result<(), RPCError<TypeConfig>> {
        let response = self
            .send_request(request, deadlines::SNAPSHOT_PART, deadlines::SNAPSHOT_PART)
            .await?;
        let Response::SnapshotGoOn = response else {
            return Err(unexpected(&response));
        };
        self.keep_log_for(deadlines::SNAPSHOT_PART);
        Ok(())
    }

    async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<SnapshotResponse<TypeConfig>, RPCError<TypeConfig>> {
        let began = Instant::now();
        let transfer = self.peers.transfers.fetch_add(1, Ordering::Relaxed);
        let head = SnapshotHead {
            vote: vote.into(),
            last_applied: snapshot.meta.last_log_id.map(Into::into),
            membership: (&snapshot.meta.last_membership).into(),
            transfer,
        };
        self.snapshot_part(Request::SnapshotBegin(head)).await?;
        let (mut number, mut total) = (0, 0);
        let mut source = snapshot.snapshot.0.all_stored();
        let mut encode =
            || blocking(|| next_part(&mut source)).map_err(|error| NetworkError::new(&error));
        let mut records = encode()?;
        while !records.is_empty() {
            total += records.len() as u64;
            let sent = self.snapshot_part(Request::SnapshotPart {
                transfer,
                number,
                records,
            });
            // The next part is read while the recipient stores this one.
            let (sent, next) = join(sent, async { encode() }).await;
            sent?;
            (number, records) = (number + 1, next?);
        }
        let end = Request::SnapshotEnd {
            transfer,
            parts: number,
            records: total,
        };
        let for_records = deadlines::SNAPSHOT_RECORD * u32::try_from(total).unwrap_or(u32::MAX);
        let limit = deadlines::SNAPSHOT_INSTALL + for_records;
        self.keep_log_for(limit);
        let response = self.send_request(end, limit, limit).await;
        // The recipient applies the entries of this time faster than they were written.
        self.keep_log_for(began.elapsed());
        let response = response?;
        let Response::SnapshotInstalled(vote) = response else {
            return Err(unexpected(&response));
        };
        Ok(SnapshotResponse::new(vote.into()))
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = Image;

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendOutcome, RPCError<TypeConfig>> {
        if self.peers.is_paused(rpc.vote.leader_id.term) {
            let reason = Unreachable::from_string("this leader is stepping down");
            return Err(RPCError::Unreachable(reason));
        }
        rpc.entries.truncate(fitting(&rpc.entries));
        let (previous, last) = (rpc.prev_log_id, rpc.last_log_id());
        let usual = match self.purpose {
            Purpose::Heartbeat => option.hard_ttl(),
            // Also without entries, the response waits for the follower's disk.
            _ => self.store_limit.max(option.soft_ttl()),
        };
        // A follower that gets nothing for longer starts an election.
        let limit = usual.max(self.peers.lease.period() * 2);
        let request = Request::Append(rpc.into());
        let sent = Instant::now();
        let response = self.send_request(request, usual, limit).await;
        match response {
            Err(RPCError::Unreachable(_)) => self.store_limit = deadlines::APPEND_MIN,
            _ if last == previous => {}
            // Entries can wait for the sync in progress, and then for their own.
            _ => {
                self.store_limit =
                    (sent.elapsed() * 3).clamp(deadlines::APPEND_MIN, deadlines::APPEND_MAX)
            }
        }
        let response = response?;
        let Response::Append(appended) = &response else {
            return Err(unexpected(&response));
        };
        appended
            .to_outcome(previous, last)
            .ok_or_else(|| unexpected(&response))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        if rpc.leadership_transfer_from.is_some() {
            self.peers.lease.waive();
        }
        // The voter has to sync first. The pre-vote has already tested the connection.
        let voted = self
            .request_vote(Request::Vote(rpc.into()), deadlines::VOTE, deadlines::VOTE)
            .await?;
        if !voted.lease_kept {
            self.peers.lease.waive();
        }
        Ok(voted.into())
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        if self.peers.election.is_running() {
            return Err(RPCError::Unreachable(Unreachable::from_string(
                Election::RUNNING,
            )));
        }
        let (request, limit) = (Request::PreVote(rpc.into()), self.peers.lease.period() * 2);
        let voted = self.request_vote(request, option.soft_ttl(), limit);
        voted.await.map(Into::into)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let cancel = pin!(cancel);
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot) => sent.map_err(Into::into),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        // If the transfer times out, this leader steps down before its lease has expired.
        self.peers.lease.waive();
        let request = Request::Transfer(req.into());
        let response = self
            .send_request(request, option.soft_ttl(), self.peers.lease.period())
            .await?;
        let Response::Transfer(transferred) = response else {
            return Err(unexpected(&response));
        };
        Ok(transferred.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::blob::Blob;
    use crate::peer::tcp::Tcp;
    use crate::raft::types::{LeaderId, LogId};
    use baton_model::env::{Clock, Mono};
    use baton_model::ids::WallMs;

    struct ManualClock(AtomicU64);

    impl Clock for ManualClock {
        fn now(&self) -> Mono {
            Mono(self.0.load(Ordering::Relaxed))
        }

        fn wall(&self) -> WallMs {
            WallMs(0)
        }
    }

    #[tokio::test]
    async fn a_leader_waives_its_lease_even_if_its_transfer_reaches_nobody() {
        let clock = Arc::new(ManualClock(AtomicU64::new(0)));
        let lease = Arc::new(LeaderLease::new(Duration::from_millis(500), clock.clone()));
        clock.0.store(500, Ordering::Relaxed);
        assert!(lease.kept());

        let dialer = Dialer::non_member(Arc::new(Tcp::default()), "c1");
        let peers = Peers::new(Arc::new(dialer), 0, lease.clone(), Election::default());
        let mut without_address = peers.peer(2, &Member::default(), Purpose::Raft);
        let request = TransferLeaderRequest::new(Vote::new_committed(1, 1), 2, None);
        let option = RPCOption::new(Duration::from_millis(100));
        let response = without_address.transfer_leader(request, option).await;
        assert!(response.is_err());
        assert!(!lease.kept());
    }

    fn entry(bytes: usize) -> Entry {
        Entry {
            log_id: LogId {
                leader_id: LeaderId {
                    term: 1,
                    node_id: 1,
                },
                index: 1,
            },
            payload: EntryPayload::Normal(Blob::from(vec![0; bytes])),
        }
    }

    #[test]
    fn a_message_is_bounded_in_bytes_but_always_carries_an_entry() {
        assert_eq!(fitting(&[]), 0);
        assert_eq!(fitting(&[entry(MESSAGE_BYTES + 1), entry(1)]), 1);
        let half = MESSAGE_BYTES / 2;
        assert_eq!(fitting(&[entry(half), entry(half), entry(1)]), 2);
    }
}
