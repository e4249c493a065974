//! Aliases for openraft's generic types.
//!
//! Proposals (requested changes of the replicated state) are replicated and stored as encoded
//! bytes, several per log entry; the state machine decodes them when it applies the entry. A
//! conductor's id is openraft's node id.

use crate::codec::blob::Blob;
use baton_model::command::Reply;
use serde::{Deserialize, Serialize};

/// A conductor's id as openraft sees it. Other crates use `baton_model::ids::ConductorId`.
pub type RaftId = u64;

pub use super::runtime::Runtime;

/// The host name and address of a member.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Member {
    /// Host name, unique in the cluster.
    pub host: String,
    /// `host:port` on which it listens for its peers.
    pub address: String,
}

openraft::declare_raft_types!(
    /// baton's choice of openraft's types.
    pub TypeConfig:
        D = Blob,
        R = Vec<Reply>,
        NodeId = RaftId,
        Node = Member,
        AsyncRuntime = Runtime,
);

/// A leader's term and node id.
pub type LeaderId = openraft::alias::LeaderIdOf<TypeConfig>;
/// The id of a log entry: its leader id and index.
pub type LogId = openraft::alias::LogIdOf<TypeConfig>;
/// A vote.
pub type Vote = openraft::alias::VoteOf<TypeConfig>;
/// A log entry.
pub type Entry = openraft::alias::EntryOf<TypeConfig>;
/// The last log id that a follower has accepted from `AppendEntries`, or why it has refused.
pub type AppendOutcome = openraft::raft::AppendResult<TypeConfig>;
/// A Raft membership: voters and learners.
pub type Membership = openraft::Membership<RaftId, Member>;
/// A membership and the id of the log entry that set it.
pub type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
/// The last log id and the membership of a snapshot.
pub type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
/// openraft's metrics, such as role, term and replication progress.
pub type RaftMetrics = openraft::RaftMetrics<TypeConfig>;
