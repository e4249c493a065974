//! Encodes and decodes everything that this crate stores or sends to a peer. No other module
//! imports bincode.
//!
//! A value is encoded as a *frame*: magic, schema, length, CRC-32, payload. The schema has two
//! parts: the record's family (its type, such as log entry or vote) and its feature level (the
//! version of the data format). With the schema, a reader can tell a damaged record from an intact
//! one that has another type or was written by a newer baton.
//!
//! bincode is not self-describing. So the payload types, which are baton's own structs and enums,
//! must only be extended in the ways that [`baton_model::level`] describes. Tests compare the
//! encoded bytes with golden files in `tests/it/format/`. If such a test fails, fix the code, not
//! the test.

pub mod blob;
pub mod peer;
pub mod raft;
pub mod state;

use baton_model::level::{FIRST, LEVEL, in_frame};
use bincode::Options;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// First bytes of every frame.
const MAGIC: [u8; 2] = *b"bt";

/// The header size in bytes: magic 2, schema 2, length 4, checksum 4.
pub const HEADER_LEN: usize = 12;

/// Spare capacity in the buffer of a frame. The store splits large values into chunks, and appends
/// a two-byte chunk count to each value. With the spare capacity, appending the count needs no
/// reallocation.
const SPARE: usize = 2;

/// The maximum size of a payload. It is sixteen times the size limit of a proposal, and small
/// enough that several copies of a payload fit in memory.
pub const PAYLOAD_MAX: usize = 16 << 20;

/// The family of a record (high byte) and the feature level of its layout (low byte). The
/// associated constants all have feature level 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Schema(pub u16);

/// The low byte of a [`Schema`].
const LEVEL_BITS: u16 = 0xFF;

impl Schema {
    /// Returns the schema of the same family at the feature level `level`.
    fn at(self, level: u32) -> Self {
        let level = u16::try_from(level).unwrap_or(LEVEL_BITS);
        Self(self.0 & !LEVEL_BITS | level & LEVEL_BITS)
    }

    fn level(self) -> u32 {
        (self.0 & LEVEL_BITS).into()
    }

    /// A Raft log entry on disk.
    pub const LOG_ENTRY: Self = Self(0x0101);
    /// The Raft vote.
    pub const VOTE: Self = Self(0x0201);
    /// A Raft log id: that of the last committed entry, or of the last purged entry.
    pub const LOG_ID: Self = Self(0x0301);
    /// The metadata stored with the replicated state: the last applied log entry, the membership,
    /// and the current generation. The generation is a number in the storage keys of the records;
    /// installing a snapshot starts a new generation.
    pub const STATE_META: Self = Self(0x0401);
    /// One record of the replicated state.
    pub const STATE_RECORD: Self = Self(0x0501);
    /// A proposed command.
    pub const COMMAND: Self = Self(0x0601);
    /// The reply to a command.
    pub const REPLY: Self = Self(0x0701);
    /// A group of stored replies to the proposals of one conductor. They are kept so that a retried
    /// proposal is not applied twice.
    pub const REPLIES: Self = Self(0x0901);
    /// A message between conductors.
    pub const PEER: Self = Self(0x0801);
    /// A frame of a backup.
    pub const BACKUP: Self = Self(0x0A01);
}

/// An error in encoding or decoding a frame.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The frame is shorter than a header, or its size differs from its length field.
    #[error("a record of schema {schema:#06x} has {found} bytes, {expected} were announced")]
    Length {
        /// The schema being read.
        schema: u16,
        /// The expected number of bytes.
        expected: usize,
        /// The actual number of bytes.
        found: usize,
    },
    /// The frame does not start with the magic bytes.
    #[error("this is not a record of baton (schema {schema:#06x})")]
    Magic {
        /// The schema being read.
        schema: u16,
    },
    /// A record of another family, or of a version this binary does not know.
    #[error(
        "a record of schema {found:#06x} stands where {expected:#06x} was expected; if a newer baton wrote it, upgrade this conductor"
    )]
    Schema {
        /// The schema being read.
        expected: u16,
        /// The schema in the frame header.
        found: u16,
    },
    /// The bytes changed after they were written.
    #[error("a record of schema {schema:#06x} fails its checksum")]
    Checksum {
        /// The schema being read.
        schema: u16,
    },
    /// The payload is larger than `PAYLOAD_MAX`.
    #[error(
        "a record of schema {schema:#06x} would have {found} bytes, at most {PAYLOAD_MAX} are allowed"
    )]
    TooLarge {
        /// The schema being written or read.
        schema: u16,
        /// The size in bytes.
        found: usize,
    },
    /// The checksum is correct, but the payload does not match the expected type.
    #[error("a record of schema {schema:#06x} has an unreadable payload")]
    Payload {
        /// The schema being read or written.
        schema: u16,
        /// The error from bincode.
        #[source]
        source: bincode::Error,
    },
    /// The payload can be decoded, but its values are inconsistent.
    #[error("a record of schema {schema:#06x} is inconsistent: {detail}")]
    Meaning {
        /// The schema being read.
        schema: u16,
        /// A description of the inconsistency.
        detail: String,
    },
}

impl From<CodecError> for std::io::Error {
    fn from(error: CodecError) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}

/// The only set of bincode options. Changing any option changes the format of all stored data.
fn options() -> impl Options {
    bincode::DefaultOptions::new()
        .with_fixint_encoding()
        .with_limit(PAYLOAD_MAX as u64)
        .reject_trailing_bytes()
}

/// Encodes `value` as a frame of `schema`, in the layout of the lowest feature level that can
/// represent the value.
///
/// # Errors
/// [`CodecError::TooLarge`] or [`CodecError::Payload`].
pub fn encode<T: Serialize + ?Sized>(schema: Schema, value: &T) -> Result<Vec<u8>, CodecError> {
    let failed = |source: bincode::Error| {
        let schema = schema.0;
        if matches!(*source, bincode::ErrorKind::SizeLimit) {
            let found = PAYLOAD_MAX + 1;
            CodecError::TooLarge { schema, found }
        } else {
            CodecError::Payload { schema, source }
        }
    };
    let mut level = FIRST;
    let size = loop {
        let (size, needed) = in_frame(level, || options().serialized_size(value));
        if needed <= level {
            break size.map_err(failed)?;
        }
        level = needed;
    };
    let size = usize::try_from(size).unwrap_or(PAYLOAD_MAX);
    let mut bytes = Vec::with_capacity(HEADER_LEN + size + SPARE);
    bytes.resize(HEADER_LEN, 0);
    let (written, _) = in_frame(level, || options().serialize_into(&mut bytes, value));
    written.map_err(failed)?;
    seal(schema.at(level), &mut bytes)?;
    Ok(bytes)
}

/// The feature level that a conductor must support to decode this frame.
#[must_use]
pub fn level_of(frame: &[u8]) -> u32 {
    match frame {
        [_, _, s0, s1, ..] => Schema(u16::from_le_bytes([*s0, *s1])).level(),
        _ => FIRST,
    }
}

/// Fills in the first [`HEADER_LEN`] bytes of `bytes` with the header for the payload that follows
/// them.
fn seal(schema: Schema, bytes: &mut [u8]) -> Result<(), CodecError> {
    let too_large = CodecError::TooLarge {
        schema: schema.0,
        found: bytes.len(),
    };
    let Some((header, payload)) = bytes.split_at_mut_checked(HEADER_LEN) else {
        return Err(too_large);
    };
    let length = u32::try_from(payload.len()).map_err(|_| too_large)?;
    header[..2].copy_from_slice(&MAGIC);
    header[2..4].copy_from_slice(&schema.0.to_le_bytes());
    header[4..8].copy_from_slice(&length.to_le_bytes());
    let crc = checksum(&header[..8], payload);
    header[8..].copy_from_slice(&crc.to_le_bytes());
    Ok(())
}

/// CRC-32 over the header fields before the checksum, followed by the payload.
fn checksum(header: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(header);
    hasher.update(payload);
    hasher.finalize()
}

/// Returns the payload length from a header, for reading frames from a stream.
///
/// # Errors
/// [`CodecError::Length`], [`CodecError::Magic`] or [`CodecError::TooLarge`].
pub fn payload_len(header: &[u8]) -> Result<usize, CodecError> {
    let [m0, m1, s0, s1, l0, l1, l2, l3, ..] = *header else {
        return Err(CodecError::Length {
            schema: 0,
            expected: HEADER_LEN,
            found: header.len(),
        });
    };
    let schema = u16::from_le_bytes([s0, s1]);
    if [m0, m1] != MAGIC {
        return Err(CodecError::Magic { schema });
    }
    let length = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
    if length > PAYLOAD_MAX {
        return Err(CodecError::TooLarge {
            schema,
            found: length,
        });
    }
    Ok(length)
}

/// Validates a frame of `schema`, and returns its payload and the feature level of its layout.
/// Rejects levels above `newest`.
fn open(schema: Schema, bytes: &[u8], newest: u32) -> Result<(&[u8], u32), CodecError> {
    let Some((header, payload)) = bytes.split_first_chunk::<HEADER_LEN>() else {
        return Err(CodecError::Length {
            schema: schema.0,
            expected: HEADER_LEN,
            found: bytes.len(),
        });
    };
    let [m0, m1, s0, s1, l0, l1, l2, l3, c0, c1, c2, c3] = *header;
    if [m0, m1] != MAGIC {
        return Err(CodecError::Magic { schema: schema.0 });
    }
    let expected = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
    if expected != payload.len() {
        return Err(CodecError::Length {
            schema: schema.0,
            expected,
            found: payload.len(),
        });
    }
    if u32::from_le_bytes([c0, c1, c2, c3]) != checksum(&header[..8], payload) {
        return Err(CodecError::Checksum { schema: schema.0 });
    }
    let found = Schema(u16::from_le_bytes([s0, s1]));
    let level = found.level();
    if found != schema.at(level) || !(FIRST..=newest).contains(&level) {
        return Err(CodecError::Schema {
            expected: schema.0,
            found: found.0,
        });
    }
    Ok((payload, level))
}

/// Splits the first frame off a sequence of frames. Checks only its length.
fn split(schema: Schema, bytes: &[u8]) -> Result<(&[u8], &[u8]), CodecError> {
    let short = |expected| CodecError::Length {
        schema: schema.0,
        expected,
        found: bytes.len(),
    };
    let Some([_, _, _, _, l0, l1, l2, l3, ..]) = bytes.first_chunk::<HEADER_LEN>() else {
        return Err(short(HEADER_LEN));
    };
    let payload = u32::from_le_bytes([*l0, *l1, *l2, *l3]) as usize;
    let whole = HEADER_LEN.saturating_add(payload);
    bytes.split_at_checked(whole).ok_or_else(|| short(whole))
}

/// Decodes one or more concatenated frames of `schema`.
fn decode_run<T: DeserializeOwned>(schema: Schema, bytes: &[u8]) -> Result<Vec<T>, CodecError> {
    let mut values = Vec::new();
    let mut rest = bytes;
    loop {
        let (frame, behind) = split(schema, rest)?;
        values.push(decode(schema, frame)?);
        if behind.is_empty() {
            return Ok(values);
        }
        rest = behind;
    }
}

/// Decodes a frame of `schema`. Never panics, whatever the bytes are.
///
/// # Errors
/// Any [`CodecError`]: the bytes are damaged, of another kind, or of a newer baton.
pub fn decode<T: DeserializeOwned>(schema: Schema, bytes: &[u8]) -> Result<T, CodecError> {
    decode_as(schema, bytes, LEVEL)
}

/// Decodes a frame in the same way as a version of baton that supports feature levels up to
/// `newest`.
fn decode_as<T: DeserializeOwned>(
    schema: Schema,
    bytes: &[u8],
    newest: u32,
) -> Result<T, CodecError> {
    let (payload, level) = open(schema, bytes, newest)?;
    let (value, _) = in_frame(level, || options().deserialize(payload));
    value.map_err(|source| CodecError::Payload {
        schema: schema.0,
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::json::Json;
    use baton_model::level::Since;
    use proptest::prelude::*;
    use serde::Deserialize;

    /// A record type at the first feature level.
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    struct Old {
        name: String,
        parts: Vec<OldPart>,
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    enum OldPart {
        Fan(u8),
    }

    /// `Old` at later feature levels. A new field can be inserted anywhere in the struct: older
    /// layouts omit the field, and all versions that have it agree on its position.
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    struct New {
        name: String,
        #[serde(with = "Since::<2>")]
        rack: Option<Inner>,
        parts: Vec<NewPart>,
        #[serde(with = "Since::<3>")]
        height: u32,
    }

    #[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
    struct Inner {
        row: u8,
        #[serde(with = "Since::<4>")]
        place: u8,
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    enum NewPart {
        Fan(u8),
        #[serde(serialize_with = "Since::<2>::variant")]
        Disk(u8),
        #[serde(serialize_with = "Since::<3>::unit_variant")]
        Lid,
    }

    fn new(name: &str) -> New {
        New {
            name: name.to_owned(),
            rack: None,
            parts: vec![NewPart::Fan(3)],
            height: 0,
        }
    }

    #[test]
    fn the_private_key_of_serde_json_is_text_and_reaches_no_older_version() {
        let text = r#"{"a":{"$serde_json::private::RawValue":"[[1]]"}}"#;
        let bytes = encode(Schema::COMMAND, &Json::parse(text).unwrap()).unwrap();
        assert_eq!(level_of(&bytes), 2);
        assert_eq!(
            decode::<Json>(Schema::COMMAND, &bytes).unwrap().text(),
            text
        );
    }

    #[test]
    fn a_record_that_uses_nothing_new_is_read_and_written_as_before() {
        let old = Old {
            name: "a".to_owned(),
            parts: vec![OldPart::Fan(3)],
        };
        let bytes = encode(Schema::COMMAND, &old).unwrap();
        assert_eq!(encode(Schema::COMMAND, &new("a")).unwrap(), bytes);
        assert_eq!(decode::<New>(Schema::COMMAND, &bytes).unwrap(), new("a"));
    }

    #[test]
    fn a_record_says_which_level_it_needs_and_older_versions_refuse_it() {
        let rack = |place| Some(Inner { row: 0, place });
        let (mut disk, mut lid) = (new("disk"), new("lid"));
        disk.parts.push(NewPart::Disk(0));
        lid.parts.push(NewPart::Lid);
        for (record, level) in [
            (
                New {
                    rack: rack(0),
                    ..new("row")
                },
                2,
            ),
            (disk, 2),
            (
                New {
                    height: 1,
                    ..new("height")
                },
                3,
            ),
            (lid, 3),
            (
                New {
                    rack: rack(9),
                    ..new("place")
                },
                4,
            ),
        ] {
            let bytes = encode(Schema::COMMAND, &record).unwrap();
            assert_eq!(level_of(&bytes), level, "{record:?}");
            let read = decode_as::<New>(Schema::COMMAND, &bytes, 4).unwrap();
            assert_eq!(read, record);
            let refused = decode_as::<New>(Schema::COMMAND, &bytes, level - 1).unwrap_err();
            assert!(refused.to_string().contains("newer baton"), "{refused}");
        }
    }

    #[test]
    fn a_frame_read_as_another_family_is_refused() {
        let bytes = encode(Schema::VOTE, &7_u64).unwrap();
        assert!(matches!(
            decode::<u64>(Schema::LOG_ID, &bytes),
            Err(CodecError::Schema {
                expected: 0x0301,
                found: 0x0201
            })
        ));
    }

    proptest! {
        #[test]
        fn what_was_encoded_is_decoded(value: (u64, String, Vec<u8>)) {
            let bytes = encode(Schema::COMMAND, &value).unwrap();
            prop_assert_eq!(decode::<(u64, String, Vec<u8>)>(Schema::COMMAND, &bytes).unwrap(), value);
        }

        #[test]
        fn one_flipped_bit_is_always_noticed(value: Vec<u8>, place: usize, bit in 0_u8..8) {
            let mut bytes = encode(Schema::COMMAND, &value).unwrap();
            let place = place % bytes.len();
            bytes[place] ^= 1 << bit;
            prop_assert!(decode::<Vec<u8>>(Schema::COMMAND, &bytes).is_err());
        }

        #[test]
        fn a_run_of_frames_is_read_whole_or_not_at_all(values: Vec<Vec<u8>>, cut in 1_usize..40) {
            let frames: Vec<_> = values.iter().map(|value| encode(Schema::COMMAND, value).unwrap()).collect();
            let bytes = frames.concat();
            let read = decode_run::<Vec<u8>>(Schema::COMMAND, &bytes);
            if values.is_empty() {
                prop_assert!(read.is_err());
            } else {
                prop_assert_eq!(read.unwrap(), values);
                let torn = bytes.len() - cut.min(frames.last().unwrap().len() - 1);
                prop_assert!(decode_run::<Vec<u8>>(Schema::COMMAND, &bytes[..torn]).is_err());
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            prop_assert!(decode::<(u64, Vec<String>)>(Schema::COMMAND, &bytes).is_err());
        }

        #[test]
        fn a_valid_frame_around_arbitrary_payload_never_panics(payload: Vec<u8>, variant in 0_u32..16) {
            // The first four bytes of a payload select an enum variant, and arbitrary bytes rarely
            // select a valid one. So also test the payload with a small variant number in front.
            for payload in [payload.clone(), [variant.to_le_bytes().to_vec(), payload].concat()] {
                let mut bytes = vec![0; HEADER_LEN];
                bytes.extend(payload);
                let mut sealed = |schema| {
                    seal(schema, &mut bytes).unwrap();
                    bytes.clone()
                };
                drop(state::decode_proposals(&sealed(Schema::COMMAND)));
                drop(state::decode_replies_of(&sealed(Schema::REPLY)));
                drop(state::decode_stored(&sealed(Schema::STATE_RECORD)));
                drop(state::decode_meta(&sealed(Schema::STATE_META)));
                drop(raft::decode_entry(&sealed(Schema::LOG_ENTRY)));
                drop(peer::decode_message::<peer::Hello>(&sealed(Schema::PEER)));
                drop(peer::decode_message::<peer::Request>(&sealed(Schema::PEER)));
                drop(peer::decode_message::<peer::Response>(&sealed(Schema::PEER)));
            }
        }
    }
}
