//! The messages of the peer protocol. Each request gets one response; both are frames of
//! [`Schema::PEER`].

use super::blob::Blob;
use super::raft::{EntryRec, LogIdRec, StoredMembershipRec, VoteRec};
use super::{CodecError, Schema, decode, encode};
use crate::kv::values::Digest;
use crate::raft::types::{AppendOutcome, LogId, Member, RaftId, TypeConfig, Vote};
use baton_model::command::Session;
use baton_model::ids::{StartCount, WallMs};
use baton_model::level::LEVEL;
use baton_model::port::cluster::{HostFacts, Impairment, StorageHealth};
use baton_model::port::peer::Forwarded;
use baton_model::port::provision::FileRequest;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use uuid::Uuid;

/// The version of this protocol; both ends must speak the same.
pub const PROTOCOL: u16 = 1;

/// The kind of traffic on a connection. Each purpose has its own connection, to avoid head-of-line
/// blocking.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Purpose {
    /// Log entries and votes.
    Raft,
    /// The leader's heartbeats.
    Heartbeat,
    /// Snapshots.
    Snapshot,
    /// Proposals, read barriers, membership and requests about nodes.
    Call,
    /// Discovery and join requests, which the caller sends without identifying itself as a member.
    Join,
    /// [`Request::Echo`], which blocks its connection if large packets are lost.
    #[serde(serialize_with = "baton_model::level::Since::<4>::unit_variant")]
    Echo,
    /// Images, which would delay the small messages of [`Purpose::Call`].
    #[serde(serialize_with = "baton_model::level::Since::<4>::unit_variant")]
    Files,
}

/// Identifies one process of a conductor, as reported by that process.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Process {
    /// How often the conductor had been started, this start included.
    pub starts: StartCount,
    /// A random number chosen at process start. Distinguishes two processes with the same start
    /// count.
    pub nonce: u64,
    /// The index of the last Raft log entry on disk when the process started.
    pub log_end: u64,
    /// The feature level (version of the data format) that the process supports.
    pub level: u32,
}

impl Process {
    /// Returns the value for a process that is not a member.
    #[must_use]
    pub const fn non_member() -> Self {
        Self {
            starts: StartCount(0),
            nonce: 0,
            log_end: 0,
            level: LEVEL,
        }
    }
}

/// The first message on a connection.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// [`PROTOCOL`] of the caller.
    pub protocol: u16,
    /// What the connection will carry.
    pub purpose: Purpose,
    /// The caller's cluster; nil for a non-member.
    pub cluster: Uuid,
    /// The caller's id; zero for a non-member.
    pub from: RaftId,
    /// The caller's process.
    pub process: Process,
    /// The caller's host name; with TLS, its certificate must be issued for this name.
    pub host: String,
    /// The id of the conductor that the caller expects to reach. Zero for a non-member, which
    /// accepts any conductor.
    pub to: RaftId,
}

/// The response to a [`Hello`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum HelloResponse {
    /// The connection is accepted, and requests may follow.
    Accepted {
        /// The id of the responding conductor.
        conductor: RaftId,
        /// The responding process.
        process: Process,
        /// The responder's host name; with TLS, its certificate must be issued for this name.
        host: String,
    },
    /// The connection is refused and will be closed.
    Refused {
        /// The reason, for the operator of the caller.
        reason: String,
        /// What the caller has to do.
        refusal: Refusal,
    },
}

/// What a refused caller has to do.
///
/// `Twin` and `Outdated` make the caller exit. Only an authoritative member sends them: the leader
/// or, if the calling conductor is itself the leader, one of its followers. All other members send
/// [`Refusal::Now`] instead.
///
/// Without this rule, two processes that run as the same conductor could both be told to exit, each
/// by a different member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Refusal {
    /// The refusal applies only for now; try again later.
    Now,
    /// Exit and do not restart: another process is running as this conductor.
    Twin,
    /// Exit: the caller's data directory lacks data that this conductor has already acknowledged to
    /// its peers. At the next start, the conductor gets the data from the peers again.
    Outdated,
    /// Exit, and keep the data. The caller's cluster was replaced: the responder belongs to the
    /// cluster with this id, which was restored from a backup of the caller's cluster. Any member
    /// is allowed to send this refusal.
    #[serde(serialize_with = "baton_model::level::Since::<2>::variant")]
    Replaced(Uuid),
}

/// Raft's `AppendEntries` request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Append {
    vote: VoteRec,
    previous: Option<LogIdRec>,
    entries: Vec<EntryRec>,
    commit: Option<LogIdRec>,
}

impl From<AppendEntriesRequest<TypeConfig>> for Append {
    fn from(request: AppendEntriesRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote.into(),
            previous: request.prev_log_id.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            commit: request.leader_commit.map(Into::into),
        }
    }
}

impl TryFrom<Append> for AppendEntriesRequest<TypeConfig> {
    type Error = CodecError;
    fn try_from(append: Append) -> Result<Self, CodecError> {
        let entries: Result<Vec<_>, _> = append
            .entries
            .into_iter()
            .map(EntryRec::into_entry)
            .collect();
        Ok(Self {
            vote: append.vote.into(),
            prev_log_id: append.previous.map(Into::into),
            entries: entries?,
            leader_commit: append.commit.map(Into::into),
        })
    }
}

/// The response to an [`Append`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AppendResult {
    /// All entries are on disk.
    All,
    /// The entries up to this log id are on disk.
    UpTo(Option<LogIdRec>),
    /// The entry that precedes the sent entries is missing from the receiver's log, or differs
    /// there.
    Conflict,
    /// The receiver has a higher vote than the sender. In openraft, a vote is a term together with
    /// its candidate or leader.
    HigherVote(VoteRec),
}

impl From<AppendOutcome> for AppendResult {
    fn from(outcome: AppendOutcome) -> Self {
        match outcome {
            // A follower accepts all entries of a request or none.
            Ok(_) => Self::All,
            // Without the hint, the leader finds the last common entry by binary search.
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl AppendResult {
    /// Converts the response to a request with the entries after `previous`, up to `last`. Returns
    /// `None` for a conflict at the start of the log, which no correct follower reports.
    pub(crate) fn to_outcome(
        &self,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> Option<AppendOutcome> {
        Some(match *self {
            Self::All => Ok(last),
            Self::UpTo(id) => Ok(id.map(Into::into)),
            Self::Conflict => Err(AppendError::Conflict {
                log_id: previous?,
                hint: None,
            }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
        })
    }
}

/// Raft's `RequestVote` request; also used for pre-votes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RequestVote {
    vote: VoteRec,
    last: Option<LogIdRec>,
    leadership_transfer: bool,
}

impl RequestVote {
    /// Whether a voter with the vote `current` does not wait for the leader lease to expire: in a
    /// leadership transfer, or if the voter's own leader is the candidate.
    pub(crate) fn waives_lease(&self, current: Vote) -> bool {
        let candidate = Vote::from(self.vote).leader_id.node_id;
        self.leadership_transfer || (current.committed && current.leader_id.node_id == candidate)
    }

    /// Converts the request for a voter with the vote `current`.
    ///
    /// The message does not name the leader that has ordered a transfer, so a transfer overrides
    /// the lease of any leader. That is safe: baton serves no reads from the lease, and the
    /// response says that the lease was waived.
    pub(crate) fn into_request(self, current: Vote) -> VoteRequest<TypeConfig> {
        VoteRequest {
            leadership_transfer_from: self.leadership_transfer.then_some(current),
            ..self.into_pre_vote()
        }
    }

    /// Converts a pre-vote, which is never part of a leadership transfer.
    pub(crate) fn into_pre_vote(self) -> VoteRequest<TypeConfig> {
        VoteRequest::new(self.vote.into(), self.last.map(Into::into))
    }
}

impl From<VoteRequest<TypeConfig>> for RequestVote {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote.into(),
            last: request.last_log_id.map(Into::into),
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

/// The response to a vote request ([`RequestVote`]).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VoteResult {
    vote: VoteRec,
    granted: bool,
    last: Option<LogIdRec>,
    /// See [`crate::lease::LeaderLease::kept`].
    pub(crate) lease_kept: bool,
}

impl VoteResult {
    /// Converts openraft's response. `lease_kept` tells whether the voter honoured the leader
    /// lease: before it voted, it had not heard from the previous leader for a whole election
    /// timeout.
    pub(crate) fn new(response: VoteResponse<TypeConfig>, lease_kept: bool) -> Self {
        Self {
            vote: response.vote.into(),
            granted: response.vote_granted,
            last: response.last_log_id.map(Into::into),
            lease_kept,
        }
    }
}

impl From<VoteResult> for VoteResponse<TypeConfig> {
    fn from(voted: VoteResult) -> Self {
        Self {
            vote: voted.vote.into(),
            vote_granted: voted.granted,
            last_log_id: voted.last.map(Into::into),
        }
    }
}

/// A leader's request to transfer leadership.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Transfer {
    from: VoteRec,
    /// The member that is to become the leader.
    pub to: RaftId,
    last: Option<LogIdRec>,
}

impl From<TransferLeaderRequest<TypeConfig>> for Transfer {
    fn from(request: TransferLeaderRequest<TypeConfig>) -> Self {
        Self {
            from: (*request.from_leader()).into(),
            to: *request.to_node_id(),
            last: request.last_log_id().copied().map(Into::into),
        }
    }
}

impl From<Transfer> for TransferLeaderRequest<TypeConfig> {
    fn from(transfer: Transfer) -> Self {
        Self::new(
            transfer.from.into(),
            transfer.to,
            transfer.last.map(Into::into),
        )
    }
}

/// The response to a [`Transfer`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TransferResult {
    /// The receiver accepted; if it is the target, it starts an election now.
    Accepted,
    /// The receiver's vote differs from the vote in the request.
    VoteChanged {
        /// The vote in the request.
        expected: VoteRec,
        /// The receiver's current vote.
        actual: VoteRec,
    },
    /// The receiver's log is behind.
    Behind {
        /// The leader's last entry.
        expected: Option<LogIdRec>,
        /// The receiver's last entry.
        actual: Option<LogIdRec>,
    },
}

impl From<TransferLeaderResponse<TypeConfig>> for TransferResult {
    fn from(response: TransferLeaderResponse<TypeConfig>) -> Self {
        match response {
            Ok(()) => Self::Accepted,
            Err(TransferLeaderError::VoteChanged { expected, actual }) => Self::VoteChanged {
                expected: expected.into(),
                actual: actual.into(),
            },
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => Self::Behind {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        }
    }
}

impl From<TransferResult> for TransferLeaderResponse<TypeConfig> {
    fn from(transferred: TransferResult) -> Self {
        match transferred {
            TransferResult::Accepted => Ok(()),
            TransferResult::VoteChanged { expected, actual } => {
                Err(TransferLeaderError::VoteChanged {
                    expected: expected.into(),
                    actual: actual.into(),
                })
            }
            TransferResult::Behind { expected, actual } => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: expected.map(Into::into),
                    actual: actual.map(Into::into),
                })
            }
        }
    }
}

/// The beginning of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SnapshotHead {
    /// The leader's vote.
    pub vote: VoteRec,
    /// The last Raft log entry that the snapshot includes.
    pub last_applied: Option<LogIdRec>,
    /// The membership as of that entry.
    pub membership: StoredMembershipRec,
    /// The id of this snapshot transfer. Each part of the snapshot repeats the id, so that the
    /// receiver can refuse parts of an abandoned transfer.
    pub transfer: u64,
}

/// A change of the Raft membership.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MembershipChange {
    /// Removes a member permanently.
    Remove(RaftId),
    /// Replaces the set of voters. Previous voters that are not in the set become learners.
    SetVoters(BTreeSet<RaftId>),
    /// Changes the address of a member.
    Move {
        /// The id of the member.
        id: RaftId,
        /// The host name and the new address.
        member: Member,
    },
    /// Makes the checks of `Remove`, and changes nothing.
    #[serde(serialize_with = "baton_model::level::Since::<4>::variant")]
    CheckRemove(RaftId),
}

/// One of the first members of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Founder {
    /// The founder's host name and address.
    pub member: Member,
    /// A random number that was stored in the data directory before the cluster was founded. A
    /// conductor that loses its disk gets a new number and no longer counts as a founder.
    pub seat: u64,
}

/// The data that a founder sends to the other founders before the cluster exists.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FounderInfo {
    /// The sender's id in the option `cluster.peers`, the list of initial members.
    pub conductor: RaftId,
    /// The sender's host name, address and random number.
    pub founder: Founder,
    /// A hash of the sender's `cluster.peers`. Founders with different lists do not create a
    /// cluster.
    pub list: u64,
}

/// A member's view of its cluster, sent in response to `Request::Look`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterInfo {
    /// The id of the cluster.
    pub cluster: Uuid,
    /// The id of the responding member.
    pub conductor: RaftId,
    /// The `Process::nonce` of the responding process.
    pub life: u64,
    /// The founders of the cluster.
    pub founders: BTreeMap<RaftId, Founder>,
    /// The membership as known to the responder.
    pub members: BTreeMap<RaftId, Member>,
    /// Whether the responder is the leader, in which case `members` is authoritative.
    pub leads: bool,
}

/// The clocks of one member at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ClockReading {
    /// The wall clock of its host.
    pub(crate) host: WallMs,
    /// The cluster time, which is the median of the members' clocks, as it calculates it.
    pub(crate) cluster: WallMs,
    /// The number of clocks from which it calculates that.
    pub(crate) clocks: u64,
}

/// What a member says about itself; see [`baton_model::port::cluster::MemberHealth`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HealthReport {
    pub(crate) clock: ClockReading,
    pub(crate) is_leader: bool,
    pub(crate) applied: u64,
    pub(crate) sync_ms: u64,
    /// Whether any voter has responded to its last [`Request::Echo`].
    pub(crate) gets_echoes: bool,
    pub(crate) impairment: Option<Impairment>,
    pub(crate) request_error: Option<Box<str>>,
    pub(crate) host: Option<Box<HostFacts>>,
    #[serde(with = "baton_model::level::Since::<5>")]
    pub(crate) storage: Option<Box<StorageHealth>>,
    /// How long it takes to hear back from a majority of the voters.
    #[serde(with = "baton_model::level::Since::<6>")]
    pub(crate) quorum_round_trip: Option<Duration>,
}

/// A request from one conductor to another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Request {
    /// See [`Append`].
    Append(Append),
    /// See [`RequestVote`].
    Vote(RequestVote),
    /// A pre-vote: asks whether the receiver would grant this vote.
    PreVote(RequestVote),
    /// See [`Transfer`].
    Transfer(Transfer),
    /// See [`SnapshotHead`].
    SnapshotBegin(SnapshotHead),
    /// Some records of a snapshot, each a frame of [`Schema::STATE_RECORD`].
    SnapshotPart {
        /// The id of the snapshot transfer.
        transfer: u64,
        /// The sequence number of this part, from zero.
        number: u64,
        /// The records.
        records: Vec<Blob>,
    },
    /// The snapshot is complete: install it.
    SnapshotEnd {
        /// The id of the snapshot transfer.
        transfer: u64,
        /// How many parts there were.
        parts: u64,
        /// How many records there were in all.
        records: u64,
    },
    /// Proposals for the leader, as one or more frames of [`Schema::COMMAND`]. Together they become
    /// one Raft log entry.
    Propose(Blob),
    /// Asks the leader for the read index: the log index up to which a member must have applied
    /// entries before its reads see everything committed so far.
    ReadIndex,
    /// An encoded `PeerCall`, such as an operation on a bare-metal node that the receiver manages.
    Call(Blob),
    /// A change of membership, for the leader.
    Membership(MembershipChange),
    /// Adds a new member as a learner, under an id reserved for it. Idempotent.
    Join {
        /// The reserved id.
        id: RaftId,
        /// The host name and address of the new member.
        member: Member,
    },
    /// Asks the leader to transfer leadership to the member with this id; zero lets the leader
    /// choose.
    HandOver(RaftId),
    /// A conductor renews its session (its right to manage nodes) at the leader.
    Renew(Session),
    /// Discovery: asks the receiver to identify itself. If the sender is a founder, it includes its
    /// `FounderInfo`.
    Look(Option<FounderInfo>),
    /// Reserves an id under which a non-member can join. The cluster does not record which
    /// conductor the id was reserved for.
    Reserve(Member),
    /// Asks the receiver how it is.
    #[serde(serialize_with = "baton_model::level::Since::<4>::unit_variant")]
    Health,
    /// Asks the receiver to send these bytes back.
    #[serde(serialize_with = "baton_model::level::Since::<4>::variant")]
    Echo(Blob),
    /// Asks for the large field with this SHA-256.
    #[serde(serialize_with = "baton_model::level::Since::<5>::variant")]
    Value(Digest),
    /// Asks whether a host of this name has left the cluster.
    #[serde(serialize_with = "baton_model::level::Since::<5>::variant")]
    Departure(String),
}

/// The reason why a request that only the leader handles did not succeed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LeaderError {
    /// The receiver is not the leader. Contains the leader, if the receiver knows it.
    NotLeader(Option<RaftId>),
    /// The outcome is unknown: the request might have been carried out, for example if the leader
    /// changed before the commit.
    Unknown(String),
    /// The request was refused, and a retry would be refused too.
    Refused(String),
    /// The request cannot be carried out yet; retry shortly.
    Wait(String),
}

/// The response to a `Request`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Response {
    /// To [`Request::Append`].
    Append(AppendResult),
    /// To [`Request::Vote`] and [`Request::PreVote`].
    Vote(VoteResult),
    /// To [`Request::Transfer`].
    Transfer(TransferResult),
    /// To [`Request::SnapshotBegin`] and [`Request::SnapshotPart`].
    SnapshotGoOn,
    /// To [`Request::SnapshotEnd`]: the receiver's vote.
    SnapshotInstalled(VoteRec),
    /// To [`Request::Propose`]: the log entry's index, and a reply for each proposal. The replies
    /// are frames of [`Schema::REPLY`].
    Proposed {
        /// The log index of the entry.
        index: u64,
        /// The encoded replies, in the order of the proposals.
        replies: Blob,
    },
    /// To [`Request::ReadIndex`].
    ReadIndex(u64),
    /// To [`Request::Call`].
    Called(Blob),
    /// To [`Request::Membership`] and [`Request::HandOver`]: the index of the last log entry
    /// written for the request.
    Changed(u64),
    /// To [`Request::Reserve`] and [`Request::Join`].
    Joined {
        /// The cluster.
        cluster: Uuid,
        /// The newcomer's id.
        id: RaftId,
    },
    /// A request that only the leader handles did not succeed.
    NotDone(LeaderError),
    /// The receiver cannot handle the request: its Raft instance has stopped, or the request is
    /// invalid.
    Failed(String),
    /// To `Request::Renew`: the session was renewed.
    Renewed,
    /// To `Request::Renew`: the session has ended, and the conductor must start a new session.
    SessionOver,
    /// To [`Request::Look`], from a founder before the cluster exists.
    Card(FounderInfo),
    /// To [`Request::Look`], from a member.
    Standing(ClusterInfo),
    /// To [`Request::Health`].
    #[serde(serialize_with = "baton_model::level::Since::<4>::variant")]
    Health(HealthReport),
    /// To [`Request::Echo`].
    #[serde(serialize_with = "baton_model::level::Since::<4>::variant")]
    Echo(Blob),
    /// To [`Request::Value`]: the text, if the receiver has a good copy.
    #[serde(serialize_with = "baton_model::level::Since::<5>::variant")]
    Value(Option<Blob>),
    /// To [`Request::Departure`]: the index of the log entry that has removed the host.
    #[serde(serialize_with = "baton_model::level::Since::<5>::variant")]
    Departure(Option<u64>),
    /// To [`Request::Renew`]: the session lasts this much longer than usual.
    #[serde(serialize_with = "baton_model::level::Since::<6>::variant")]
    Extended(Duration),
}

/// The body of a [`Request::Call`]: a request that is unrelated to Raft. Add new variants only at
/// the end: variants are encoded by position, and members with different versions of baton
/// communicate during an upgrade.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum PeerCall {
    /// A request about a bare-metal node that the receiving conductor manages.
    Node(Forwarded),
    /// Requests a report on how long ago the receiver last read the power states of its nodes.
    Power { worst: u32 },
    /// A request about the files of deployments.
    #[serde(serialize_with = "baton_model::level::Since::<4>::variant")]
    File(FileRequest),
    /// A request of the admin API.
    #[serde(serialize_with = "baton_model::level::Since::<5>::variant")]
    Admin(baton_model::port::admin::AdminCall),
    /// Power-offs that the sender carries out without a majority.
    #[serde(serialize_with = "baton_model::level::Since::<6>::variant")]
    PendingOffs(Vec<baton_model::port::emergency::PendingOff>),
}

/// Encodes a peer message.
///
/// # Errors
/// [`CodecError::TooLarge`].
pub fn encode_message<T: Serialize>(message: &T) -> Result<Vec<u8>, CodecError> {
    encode(Schema::PEER, message)
}

/// Reads a message.
///
/// # Errors
/// Any [`CodecError`].
pub fn decode_message<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    decode(Schema::PEER, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lease_is_waived_for_a_transfer_and_for_the_own_leader() {
        let leader = Vote::new_committed(4, 1);
        for (candidate, transfer_from, current, is_waived) in [
            (2, None, leader, false),
            (2, Some(leader), leader, true),
            (1, None, leader, true),
            (1, None, Vote::new(4, 1), false),
        ] {
            let sent = VoteRequest {
                leadership_transfer_from: transfer_from,
                ..VoteRequest::new(Vote::new(5, candidate), None)
            };
            let received = RequestVote::from(sent.clone());
            assert_eq!(received.waives_lease(current), is_waived, "{sent}");
            assert_eq!(received.into_request(current), sent);
        }
    }
}
