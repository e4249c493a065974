//! The storage formats of Raft's log ids, votes, memberships and entries.
//!
//! openraft's types change between its releases, so baton stores its own types instead. Their
//! fields are encoded by position, and golden-file tests keep the bytes from changing. Proposals
//! (the commands in a log entry) stay opaque bytes here, so a follower can store and forward them
//! without decoding.

use super::blob::Blob;
use super::{CodecError, Schema, decode, encode};
use crate::raft::types::{
    Entry, LeaderId, LogId, Member, Membership, RaftId, StoredMembership, Vote,
};
use openraft::EntryPayload;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A log id.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogIdRec {
    term: u64,
    leader: RaftId,
    index: u64,
}

impl From<LogId> for LogIdRec {
    fn from(id: LogId) -> Self {
        Self {
            term: id.leader_id.term,
            leader: id.leader_id.node_id,
            index: id.index,
        }
    }
}

impl From<LogIdRec> for LogId {
    fn from(id: LogIdRec) -> Self {
        Self {
            leader_id: LeaderId {
                term: id.term,
                node_id: id.leader,
            },
            index: id.index,
        }
    }
}

/// A vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VoteRec {
    term: u64,
    leader: RaftId,
    committed: bool,
}

impl From<Vote> for VoteRec {
    fn from(vote: Vote) -> Self {
        Self {
            term: vote.leader_id.term,
            leader: vote.leader_id.node_id,
            committed: vote.committed,
        }
    }
}

impl From<VoteRec> for Vote {
    fn from(vote: VoteRec) -> Self {
        Self {
            leader_id: LeaderId {
                term: vote.term,
                node_id: vote.leader,
            },
            committed: vote.committed,
        }
    }
}

/// A Raft membership: the voter sets (two during joint consensus) and all members, including
/// learners.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MembershipRec {
    configs: Vec<BTreeSet<RaftId>>,
    members: BTreeMap<RaftId, Member>,
}

impl From<&Membership> for MembershipRec {
    fn from(membership: &Membership) -> Self {
        Self {
            configs: membership.get_joint_config().clone(),
            members: membership
                .nodes()
                .map(|(id, member)| (*id, member.clone()))
                .collect(),
        }
    }
}

impl TryFrom<MembershipRec> for Membership {
    type Error = CodecError;
    fn try_from(record: MembershipRec) -> Result<Self, CodecError> {
        Self::new(record.configs, record.members).map_err(|error| CodecError::Meaning {
            schema: Schema::LOG_ENTRY.0,
            detail: error.to_string(),
        })
    }
}

/// A Raft membership and the id of the log entry that set it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredMembershipRec {
    set_by: Option<LogIdRec>,
    membership: MembershipRec,
}

impl From<&StoredMembership> for StoredMembershipRec {
    fn from(stored: &StoredMembership) -> Self {
        Self {
            set_by: stored.log_id().map(Into::into),
            membership: stored.membership().into(),
        }
    }
}

impl TryFrom<StoredMembershipRec> for StoredMembership {
    type Error = CodecError;
    fn try_from(record: StoredMembershipRec) -> Result<Self, CodecError> {
        Ok(Self::new(
            record.set_by.map(Into::into),
            record.membership.try_into()?,
        ))
    }
}

/// What an entry holds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PayloadRec {
    /// An empty entry, which a new leader appends at the start of its term.
    Blank,
    /// Proposals, one or more frames of [`Schema::COMMAND`].
    Proposal(Blob),
    /// A change of membership.
    Membership(MembershipRec),
}

/// A log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EntryRec {
    id: LogIdRec,
    payload: PayloadRec,
}

impl From<Entry> for EntryRec {
    fn from(entry: Entry) -> Self {
        Self {
            id: entry.log_id.into(),
            payload: match entry.payload {
                EntryPayload::Blank => PayloadRec::Blank,
                EntryPayload::Normal(bytes) => PayloadRec::Proposal(bytes),
                EntryPayload::Membership(membership) => {
                    PayloadRec::Membership((&membership).into())
                }
            },
        }
    }
}

impl EntryRec {
    /// Converts to openraft's entry. Not a `TryFrom` impl, which would overlap with openraft's own
    /// conversions.
    ///
    /// # Errors
    /// [`CodecError::Meaning`] for an invalid membership.
    pub fn into_entry(self) -> Result<Entry, CodecError> {
        Ok(Entry {
            log_id: self.id.into(),
            payload: match self.payload {
                PayloadRec::Blank => EntryPayload::Blank,
                PayloadRec::Proposal(bytes) => EntryPayload::Normal(bytes),
                PayloadRec::Membership(membership) => {
                    EntryPayload::Membership(membership.try_into()?)
                }
            },
        })
    }
}

/// Encodes a log entry for storage.
///
/// # Errors
/// [`CodecError::TooLarge`].
pub fn encode_entry(entry: &Entry) -> Result<Vec<u8>, CodecError> {
    encode(Schema::LOG_ENTRY, &EntryRec::from(entry.clone()))
}

/// Reads a stored log entry.
///
/// # Errors
/// Any [`CodecError`].
pub fn decode_entry(bytes: &[u8]) -> Result<Entry, CodecError> {
    decode::<EntryRec>(Schema::LOG_ENTRY, bytes)?.into_entry()
}

/// Encodes a vote for storage.
///
/// # Errors
/// Never fails in practice; the `Result` comes from bincode.
pub fn encode_vote(vote: Vote) -> Result<Vec<u8>, CodecError> {
    encode(Schema::VOTE, &VoteRec::from(vote))
}

/// Reads a stored vote.
///
/// # Errors
/// Any [`CodecError`].
pub fn decode_vote(bytes: &[u8]) -> Result<Vote, CodecError> {
    decode::<VoteRec>(Schema::VOTE, bytes).map(Into::into)
}

/// Encodes a log id for storage.
///
/// # Errors
/// Never fails in practice; the `Result` comes from bincode.
pub fn encode_log_id(id: Option<LogId>) -> Result<Vec<u8>, CodecError> {
    encode(Schema::LOG_ID, &id.map(LogIdRec::from))
}

/// Reads a stored log id.
///
/// # Errors
/// Any [`CodecError`].
pub fn decode_log_id(bytes: &[u8]) -> Result<Option<LogId>, CodecError> {
    Ok(decode::<Option<LogIdRec>>(Schema::LOG_ID, bytes)?.map(Into::into))
}
