//! Frames between conductors, the records in them, and backups.

use crate::RUNTIME;
use crate::corpus::files;
use baton_cluster::backup::BackupRec;
use baton_cluster::codec::{
    self, CodecError, HEADER_LEN, Schema, decode, encode, peer, raft, state,
};
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::peer::frame;
use baton_cluster::{Cluster, Options, Storage};
use baton_config::Config;
use baton_model::env::{Clock, Entropy, Env, Mono};
use baton_model::ids::WallMs;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::Cursor;
use std::sync::{Arc, LazyLock};

/// The formats have no text.
pub const SOURCES: &[&str] = &[];

static CONFIG: LazyLock<Config> = LazyLock::new(Config::default);
static BACKUPS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| files("tests/released", "baton"));

/// Reads the input as a message on a stream, as frames, and as a backup or the records of one.
pub fn check(input: &[u8]) {
    RUNTIME.block_on(async {
        if let Ok(message) = frame::read(&mut &*input).await {
            let mut written = Vec::new();
            frame::write(&mut written, &message).await.unwrap();
            assert!(input.starts_with(&written));
        }
    });
    let frames = repaired(input);
    for several in [input, &frames.concat()] {
        drop((
            state::decode_stored(several),
            state::decode_replies(several),
        ));
        drop((
            state::decode_proposals(several),
            codec::payload_len(several),
        ));
    }
    for frame in &frames {
        round_trip(frame, state::decode_stored, state::encode_stored);
        round_trip(frame, state::decode_meta, state::encode_meta);
        round_trip(frame, state::decode_replies_of, |all| {
            state::encode_replies_of(all)
        });
        round_trip(frame, state::decode_proposals, |all| {
            state::encode_proposal(&all[0])
        });
        round_trip(frame, raft::decode_entry, raft::encode_entry);
        round_trip(frame, raft::decode_vote, |vote| raft::encode_vote(*vote));
        message_round_trip::<peer::Hello>(frame);
        message_round_trip::<peer::HelloResponse>(frame);
        message_round_trip::<peer::Request>(frame);
        message_round_trip::<peer::Response>(frame);
        drop((state::decode_replies(frame), state::decode_local(frame)));
    }
    if frames
        .first()
        .is_some_and(|first| decode::<BackupRec>(Schema::BACKUP, first).is_ok())
    {
        restore(frames.concat());
    } else if frames
        .iter()
        .all(|frame| state::decode_stored(frame).is_ok())
    {
        restore(backup_of(frames));
    }
}

/// Splits bytes into frames, and repairs the length and the checksum of each.
fn repaired(mut bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut frames = Vec::new();
    while let Some(([_, _, s0, s1, length @ .., _, _, _, _], rest)) =
        bytes.split_first_chunk::<HEADER_LEN>()
    {
        let length = u32::from_le_bytes(*length).min(rest.len().try_into().unwrap());
        let payload;
        (payload, bytes) = rest.split_at(length as usize);
        let head = [[b'b', b't', *s0, *s1], length.to_le_bytes()].concat();
        let checksum = crc32fast::hash(&[&head, payload].concat());
        frames.push([&head[..], &checksum.to_le_bytes(), payload].concat());
    }
    frames
}

/// What was decoded can be encoded, and is then decoded to a value with the same encoding.
fn round_trip<T>(
    frame: &[u8],
    decode: fn(&[u8]) -> Result<T, CodecError>,
    encode: fn(&T) -> Result<Vec<u8>, CodecError>,
) {
    if let Ok(value) = decode(frame) {
        let written = encode(&value).unwrap();
        assert_eq!(encode(&decode(&written).unwrap()).unwrap(), written);
    }
}

fn message_round_trip<T: Serialize + DeserializeOwned>(frame: &[u8]) {
    round_trip::<T>(frame, peer::decode_message, peer::encode_message);
}

fn backup_of(records: Vec<Vec<u8>>) -> Vec<u8> {
    let end = BackupRec::End {
        parts: 1,
        records: records.len() as u64,
        crc: crc32fast::hash(&records.concat()),
    };
    let part = BackupRec::Part(records.into_iter().map(Into::into).collect());
    let [part, end] = [part, end].map(|frame| encode(Schema::BACKUP, &frame).unwrap());
    static HEAD: LazyLock<Vec<u8>> = LazyLock::new(|| repaired(&BACKUPS[0]).remove(0));
    [HEAD.clone(), part, end].concat()
}

struct Fixed;

impl Clock for Fixed {
    fn now(&self) -> Mono {
        Mono(1)
    }

    fn wall(&self) -> WallMs {
        WallMs(1)
    }
}

impl Entropy for Fixed {
    fn next_u64(&self) -> u64 {
        1
    }
}

fn restore(backup: Vec<u8>) {
    let options = Options {
        storage: Storage::Memory(MemDisk::default()),
        ..Options::from_config(&CONFIG).unwrap()
    };
    let env = Env {
        clock: Arc::new(Fixed),
        entropy: Arc::new(Fixed),
    };
    let (rules, backup) = (&baton_engine::EngineRules, Cursor::new(backup));
    drop(RUNTIME.block_on(Cluster::restore(options, env, rules, backup)));
}

/// Returns the golden files, the records in the backups of all releases, and empty messages.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = files("cluster/tests/it/format", "bin");
    for frame in BACKUPS.iter().flat_map(|backup| repaired(backup)) {
        if let Ok(BackupRec::Part(records)) = decode(Schema::BACKUP, &frame) {
            let records = Vec::from_iter(records.iter().map(|record| &*record.0));
            seeds.extend(records.chunks(2).map(<[_]>::concat));
        }
    }
    seeds.push(backup_of(Vec::new()));
    // Each variant of a message, with zeros in its fields.
    let message = |(variant, zeros)| {
        let payload = [vec![variant], vec![0; zeros]].concat();
        let head = &peer::encode_message(&()).unwrap()[..4];
        [head, &[255; HEADER_LEN - 4], &payload].concat()
    };
    let sizes = |variant| (3..100).map(move |zeros| (variant, zeros));
    seeds.extend((0..32).flat_map(sizes).map(message));
    seeds
}
