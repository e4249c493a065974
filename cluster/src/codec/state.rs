//! Commands, replies and the records of the replicated state as bytes.

use super::raft::{LogIdRec, StoredMembershipRec};
use super::{CodecError, HEADER_LEN, PAYLOAD_MAX, Schema, decode, decode_run, encode, options};
use crate::kv::values::Location;
use crate::raft::types::{LogId, StoredMembership};
use baton_model::command::{Proposal, Reply};
use baton_model::ids::{ConductorId, Position};
use baton_model::large::{self, Large};
use baton_model::level::{LEVEL, Since, in_frame};
use baton_model::object::Kind;
use baton_model::state::{Change, ClusterState, Replied, Stored};
use bincode::Options as _;
use serde::{Deserialize, Serialize};

/// The metadata of the state tree, the key-value tree that stores the replicated state. The
/// metadata is written in the same batch as the records that it describes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StateMeta {
    /// The last Raft log entry that was applied to the records.
    pub last_applied: Option<LogId>,
    /// The membership as of that entry.
    pub membership: StoredMembership,
    /// The generation of the records that are currently valid. A generation is a number at the
    /// start of each record's storage key. Installing a snapshot starts a new generation.
    pub generation: u32,
}

#[derive(Serialize, Deserialize)]
struct StateMetaRec {
    last_applied: Option<LogIdRec>,
    membership: StoredMembershipRec,
    generation: u32,
}

/// Encodes the metadata of the state tree.
///
/// # Errors
/// Never fails in practice; the `Result` comes from bincode.
pub fn encode_meta(meta: &StateMeta) -> Result<Vec<u8>, CodecError> {
    encode(
        Schema::STATE_META,
        &StateMetaRec {
            last_applied: meta.last_applied.map(Into::into),
            membership: (&meta.membership).into(),
            generation: meta.generation,
        },
    )
}

/// Decodes the metadata of the state tree.
///
/// # Errors
/// Any [`CodecError`].
pub fn decode_meta(bytes: &[u8]) -> Result<StateMeta, CodecError> {
    let record: StateMetaRec = decode(Schema::STATE_META, bytes)?;
    Ok(StateMeta {
        last_applied: record.last_applied.map(Into::into),
        membership: record.membership.try_into()?,
        generation: record.generation,
    })
}

/// Encodes a record for a snapshot or a backup. An offloaded field is read from disk. If it is
/// damaged, the record has its digest instead, so that the receiver can get it elsewhere.
///
/// # Errors
/// [`CodecError::TooLarge`].
pub fn encode_stored(record: &Stored) -> Result<Vec<u8>, CodecError> {
    let Some((_, text)) = large::field(record).and_then(Large::as_offloaded) else {
        return encode(Schema::STATE_RECORD, record);
    };
    // Encoding passes over a value several times, so it is loaded first.
    if let Ok(whole) = large::load(record.clone()) {
        return encode(Schema::STATE_RECORD, &whole);
    }
    let location = Location {
        offset: 0,
        size: text.size(),
        key: None,
        digest: *text.digest(),
    };
    encode_split(record, location)
}

/// Stands where a whole record has the number of its variant.
const SPLIT_TAG: u32 = 1 << 31;

/// A record whose large field is in the value file. It is sent only if that field is damaged. Its
/// schema is that of whole records, so that older versions report newer data instead of damage.
#[derive(Serialize, Deserialize)]
struct SplitRec {
    #[serde(serialize_with = "Since::<4>::variant")]
    tag: u32,
    location: Location,
    /// With the summary in place of the field.
    record: Stored,
}

/// Returns what a record has in memory, and the size of its offloaded field.
pub(crate) fn split(record: &Stored) -> (Stored, usize) {
    match large::field(record).and_then(Large::as_offloaded) {
        Some((summary, text)) => (
            large::map_field(record.clone(), |_| summary.clone().into()),
            text.size(),
        ),
        None => (record.clone(), 0),
    }
}

/// Encodes a record whose offloaded field is at `location`.
///
/// # Errors
/// [`CodecError::TooLarge`].
pub fn encode_split(record: &Stored, location: Location) -> Result<Vec<u8>, CodecError> {
    let (tag, record) = (SPLIT_TAG, split(record).0);
    encode(
        Schema::STATE_RECORD,
        &SplitRec {
            tag,
            location,
            record,
        },
    )
}

/// Reads a record of the state tree, a snapshot or a backup. If it has a location, its large field
/// is only the summary.
///
/// # Errors
/// Any [`CodecError`].
pub fn decode_local(bytes: &[u8]) -> Result<(Stored, Option<Location>), CodecError> {
    if is_split(bytes) {
        let split: SplitRec = decode(Schema::STATE_RECORD, bytes)?;
        return Ok((split.record, Some(split.location)));
    }
    Ok((decode_stored(bytes)?, None))
}

/// Whether an encoded record lacks its large field.
pub(crate) fn is_split(bytes: &[u8]) -> bool {
    let payload = bytes.get(HEADER_LEN..).unwrap_or_default();
    payload.starts_with(&SPLIT_TAG.to_le_bytes())
}

/// Returns the size of a record or a part of it in the newest layout, without encoding it.
pub(crate) fn encoded_len<T: Serialize>(value: &T) -> usize {
    let (size, _) = in_frame(LEVEL, || options().serialized_size(value));
    let size = size.ok().and_then(|size| usize::try_from(size).ok());
    size.unwrap_or(PAYLOAD_MAX)
}

/// Reads a record of the state.
///
/// # Errors
/// Any [`CodecError`].
pub fn decode_stored(bytes: &[u8]) -> Result<Stored, CodecError> {
    decode(Schema::STATE_RECORD, bytes)
}

/// Returns the storage key of a record, without the generation prefix.
#[must_use]
pub fn record_key(change: Change) -> Vec<u8> {
    let mut key = Vec::with_capacity(18);
    match change {
        Change::Node(id) => {
            key.push(1);
            key.extend_from_slice(id.0.as_bytes());
        }
        Change::Conductor(id) => {
            key.push(2);
            key.extend_from_slice(&id.0.to_be_bytes());
        }
        Change::Outbox(instance) => {
            key.push(3);
            key.extend_from_slice(instance.as_bytes());
        }
        Change::Drained => key.push(6),
        Change::Level => key.push(7),
        Change::SessionExtension => key.push(12),
        Change::Corrections => key.push(8),
        Change::Rollout(id) => {
            key.push(10);
            key.extend_from_slice(&id.to_be_bytes());
        }
        Change::RolloutMachine(id) => {
            key.push(11);
            key.extend_from_slice(&id.rollout.to_be_bytes());
            key.extend_from_slice(&id.index.to_be_bytes());
        }
        #[cfg(feature = "next-version")]
        Change::NextVersion => key.push(9),
        Change::Object(kind, id) => {
            key.push(5);
            key.push(kind_byte(kind));
            key.extend_from_slice(id.as_bytes());
        }
        Change::Reply(id, slot) => {
            key.push(REPLIES_KIND);
            key.extend_from_slice(&id.0.to_be_bytes());
            key.extend_from_slice(&(slot / REPLIES_GROUP).to_be_bytes());
        }
    }
    key
}

/// Returns the byte that identifies a kind of object in a storage key. These bytes are on disk, so
/// never reuse a byte for another kind.
const fn kind_byte(kind: Kind) -> u8 {
    match kind {
        Kind::Port => 1,
        Kind::Portgroup => 2,
        Kind::Chassis => 3,
        Kind::VolumeConnector => 4,
        Kind::VolumeTarget => 5,
        Kind::Allocation => 6,
        Kind::DeployTemplate => 7,
        Kind::Runbook => 8,
        Kind::InspectionRule => 9,
        Kind::History => 10,
        Kind::Inventory => 11,
        Kind::Bios => 12,
        Kind::Firmware => 13,
        Kind::Report => 14,
        Kind::BiosRegistry => 15,
        Kind::User => 16,
        Kind::HistoryPage => 17,
        Kind::Revocation => 18,
        Kind::Removal => 19,
    }
}

/// The first byte of the storage key of a group of replies; see `REPLIES_GROUP`.
pub const REPLIES_KIND: u8 = 4;

/// The number of replies that are stored together under one storage key. The reply to every
/// proposal is stored (about 50 bytes), so that a retry of the proposal can be answered without
/// applying it again. If each reply had its own key, replies would be half of all writes. A group
/// of this size takes a few KiB.
pub const REPLIES_GROUP: u64 = 64;

/// Encodes one group of the stored replies to the proposals of `conductor`: the group that contains
/// the reply with the number `slot`. Returns `None` if the group is empty.
///
/// # Errors
/// [`CodecError::TooLarge`].
pub fn encode_replies(
    state: &ClusterState,
    conductor: ConductorId,
    slot: u64,
) -> Result<Option<Vec<u8>>, CodecError> {
    let first = slot - slot % REPLIES_GROUP;
    let group: Vec<Replied> = (first..first + REPLIES_GROUP)
        .filter_map(|slot| match state.stored(Change::Reply(conductor, slot)) {
            Some(Stored::Reply(replied)) => Some(replied),
            Some(_) | None => None,
        })
        .collect();
    if group.is_empty() {
        return Ok(None);
    }
    encode(Schema::REPLIES, &group).map(Some)
}

/// Reads a group of replies.
///
/// # Errors
/// Any [`CodecError`].
pub fn decode_replies(bytes: &[u8]) -> Result<Vec<Replied>, CodecError> {
    decode(Schema::REPLIES, bytes)
}

/// Encodes a proposal for the log.
///
/// # Errors
/// [`CodecError::TooLarge`].
pub fn encode_proposal(proposal: &Proposal) -> Result<Vec<u8>, CodecError> {
    encode(Schema::COMMAND, proposal)
}

/// Decodes the proposals of a log entry, which are concatenated frames.
///
/// # Errors
/// Any [`CodecError`].
pub fn decode_proposals(bytes: &[u8]) -> Result<Vec<Proposal>, CodecError> {
    let proposals: Vec<Proposal> = decode_run(Schema::COMMAND, bytes)?;
    if proposals.len() > Position::PLACES {
        return Err(CodecError::Meaning {
            schema: Schema::COMMAND.0,
            detail: format!(
                "{} proposals in one entry, at most {} are possible",
                proposals.len(),
                Position::PLACES
            ),
        });
    }
    Ok(proposals)
}

/// Encodes a reply for the proposer.
///
/// # Errors
/// Never fails in practice; the `Result` comes from bincode.
pub fn encode_reply(reply: &Reply) -> Result<Vec<u8>, CodecError> {
    encode(Schema::REPLY, reply)
}

/// Encodes the replies to all proposals of an entry, for the proposer.
///
/// # Errors
/// Never fails in practice; the `Result` comes from bincode.
pub fn encode_replies_of(replies: &[Reply]) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    for reply in replies {
        bytes.extend(encode_reply(reply)?);
    }
    Ok(bytes)
}

/// Reads the replies to the proposals of an entry.
///
/// # Errors
/// Any [`CodecError`].
pub fn decode_replies_of(bytes: &[u8]) -> Result<Vec<Reply>, CodecError> {
    decode_run(Schema::REPLY, bytes)
}
