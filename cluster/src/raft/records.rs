//! The records in the state tree: how they are loaded, and which writes store their changes.

use crate::codec::CodecError;
use crate::codec::state::{
    REPLIES_KIND, StateMeta, decode_local, decode_meta, decode_replies, encode_meta,
    encode_replies, encode_split, encode_stored, record_key, split,
};
use crate::kv::values::{Extent, ValueFile};
use crate::kv::writer::Opening;
use crate::kv::{KvError, Op, Tree, batches, failed};
use crate::raft::log_store::unreadable;
use crate::raft::types::{LogId, StoredMembership};
use crate::raft::usage::RecordSizes;
use baton_model::large::{self, Large};
use baton_model::level::{Feature, LEVEL};
use baton_model::state::{Change, ClusterState, Stored};
use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};

const META_KEY: &[u8] = &[0x00];
const RECORD_PREFIX: u8 = 0x01;

/// The records that a start passes between its threads at once, so that wake-ups are rare.
const LOAD_BATCH: usize = 1024;

/// Returns an equal record whose large field is in the value file; `None` if nothing is to move.
pub(crate) fn offload(
    state: &ClusterState,
    values: &Arc<ValueFile>,
    record: &Stored,
) -> Option<Stored> {
    let field = large::field(record)
        .filter(|field| state.has(Feature::ValueFile) && field.as_offloaded().is_none())?;
    let field = Large::offloaded(large::summary(record), values.add(field.summary().text()));
    Some(large::map_field(record.clone(), |_| field))
}

/// Decodes a record of a snapshot or a backup. If it lacks its large field, it gets a damaged
/// extent.
pub(crate) fn decode_received(bytes: &[u8], values: &Arc<ValueFile>) -> Result<Stored, CodecError> {
    Ok(match decode_local(bytes)? {
        (record, Some(location)) => with_extent(record, values.add_damaged(&location)),
        (record, None) => record,
    })
}

/// Describes one generation of the state tree, including the writes that are queued.
pub(super) struct Records {
    pub(super) meta: StateMeta,
    pub(super) sizes: RecordSizes,
    values: Arc<ValueFile>,
    /// The extent that each stored record refers to.
    extents: BTreeMap<Change, Arc<Extent>>,
    /// The former extents of the records in the latest writes. They must outlive the next sync.
    pub(super) replaced: Vec<Arc<Extent>>,
    /// The records that contain their large field, as below feature level 4, with its size.
    pub(super) unmigrated: BTreeMap<Change, usize>,
}

impl Records {
    pub(super) fn new(meta: StateMeta, values: Arc<ValueFile>) -> Self {
        Self {
            meta,
            sizes: RecordSizes::default(),
            values,
            extents: BTreeMap::new(),
            replaced: Vec::new(),
            unmigrated: BTreeMap::new(),
        }
    }

    fn key(&self, change: Change) -> Vec<u8> {
        let mut key = vec![RECORD_PREFIX];
        key.extend_from_slice(&self.meta.generation.to_be_bytes());
        key.extend(record_key(change));
        key
    }

    /// Notes the new size of a record. Returns the bytes that storing the change writes or frees.
    pub(super) fn note_change(&mut self, change: Change, record: Option<&Stored>) -> usize {
        let new = record.and_then(large::field).and_then(Large::as_offloaded);
        let new = new.map(|(_, text)| (text.size(), *text.digest()));
        let old = self
            .extents
            .get(&change)
            .map(|old| (old.location.size, old.location.digest));
        let larger = new.max(old).filter(|_| new != old);
        self.sizes.update(change, record) + larger.map_or(0, |(size, _)| size)
    }

    /// Returns the writes that store `changes`, which are in key order.
    ///
    /// The state also keeps the reply to each recent proposal, so that a retried proposal is not
    /// applied twice. A group of adjacent replies has one storage key, and is written once.
    pub(super) fn writes(
        &mut self,
        state: &ClusterState,
        changes: impl IntoIterator<Item = Change>,
    ) -> Result<Vec<Op>, CodecError> {
        let (mut ops, mut last_key) = (Vec::new(), Vec::new());
        for change in changes {
            let key = self.key(change);
            if key == last_key {
                continue;
            }
            last_key.clone_from(&key);
            let value = match change {
                Change::Reply(conductor, slot) => encode_replies(state, conductor, slot)?,
                _ => self.encode(state, change)?,
            };
            ops.push(match value {
                Some(value) => put(key, value),
                None => remove(key),
            });
        }
        Ok(ops)
    }

    fn encode(
        &mut self,
        state: &ClusterState,
        change: Change,
    ) -> Result<Option<Vec<u8>>, CodecError> {
        self.replaced.extend(self.extents.remove(&change));
        self.unmigrated.remove(&change);
        let Some(record) = state.stored(change) else {
            return Ok(None);
        };
        let field = large::field(&record);
        let offloaded = field.and_then(Large::as_offloaded);
        let Some(extent) = offloaded.and_then(|(_, text)| self.values.find(text.digest())) else {
            self.unmigrated
                .extend(field.map(|field| (change, field.len())));
            return encode_stored(&record).map(Some);
        };
        let value = encode_split(&record, extent.location)?;
        self.extents.insert(change, extent);
        Ok(Some(value))
    }

    pub(super) fn meta_write(&self) -> Result<Op, CodecError> {
        Ok(put(META_KEY.to_vec(), encode_meta(&self.meta)?))
    }

    /// Returns the writes of all records of `state`, in batches, and notes their sizes.
    pub(super) fn all_writes<'a>(
        &'a mut self,
        state: &'a ClusterState,
    ) -> impl Iterator<Item = Result<Vec<Op>, CodecError>> + Send + 'a {
        let mut all = state.all_stored();
        std::iter::from_fn(move || {
            let sized = all
                .by_ref()
                .map(|one| (one.key(), self.note_change(one.key(), Some(&one))));
            let batch = batches(sized).next()?;
            Some(self.writes(state, batch))
        })
    }

    /// Returns the removals of all records of `state`, in batches.
    pub(super) fn all_removals(
        self,
        state: &ClusterState,
    ) -> impl Iterator<Item = Vec<Op>> + Send + use<> {
        let keys = state.all_stored().map(|record| record.key());
        batches(keys.map(move |key| (remove(self.key(key)), self.sizes.get(key))))
    }
}

/// The content of the state tree, loaded at startup.
pub struct LoadedState {
    pub(super) state: ClusterState,
    pub(super) records: Records,
}

impl LoadedState {
    /// The last entry that was applied.
    #[must_use]
    pub const fn applied(&self) -> Option<LogId> {
        self.records.meta.last_applied
    }

    /// Rewrites the extents that lack the first encryption key, and returns whether there were any.
    /// The safety copy of the store must be gone, because it refers to the former extents.
    pub(crate) fn reencrypt(&mut self, opening: &mut Opening) -> Result<bool, KvError> {
        let Self { state, records } = self;
        let outdated = records
            .extents
            .iter()
            .filter(|(_, one)| !one.has_current_key());
        let outdated = Vec::from_iter(outdated.map(|(key, one)| (*key, one.location.size)));
        let has_any = !outdated.is_empty();
        for batch in batches(outdated) {
            for record in Vec::from_iter(batch.iter().filter_map(|key| state.stored(*key))) {
                let old = &records.extents[&record.key()];
                let extent = match old.try_read() {
                    Ok(text) => records.values.add(&text),
                    Err(KvError::Damaged { .. }) => records.values.add_damaged(&old.location),
                    // A failed read could succeed next time, and this could be the only copy.
                    Err(error) => return Err(error),
                };
                state.load(with_extent(split(&record).0, extent));
            }
            opening.clean(records.writes(state, batch).map_err(unreadable)?)?;
            records.replaced.clear();
            opening.discard_values();
        }
        Ok(has_any)
    }
}

/// Completes a record that has only the summary of its large field.
fn with_extent(record: Stored, extent: Arc<Extent>) -> Stored {
    large::map_field(record, |field| {
        Large::offloaded(field.summary().clone(), extent)
    })
}

/// Reads the state tree, and removes the records that an interrupted installation of a snapshot
/// left behind.
///
/// # Errors
/// [`KvError::Damaged`] if a record is unreadable.
pub fn load(opening: &mut Opening) -> Result<LoadedState, KvError> {
    let mut records = Records::new(StateMeta::default(), opening.values.clone());
    // Building the indexes takes as long as reading the records, so it has its own thread.
    let (sender, receiver) = mpsc::sync_channel::<Vec<Stored>>(8);
    let indexer = std::thread::Builder::new().spawn(move || {
        let mut state = ClusterState::default();
        receiver.iter().flatten().for_each(|one| state.load(one));
        state
    });
    let indexer = indexer.map_err(failed("start a thread"))?;
    let (mut generation, mut by_offset, mut left_over) = (None, BTreeMap::new(), Vec::new());
    let mut batch = Vec::new();
    // The metadata has the smallest key, so it is visited first.
    opening.load(Tree::State, &mut |key, value| {
        match *key {
            [0x00] => {
                records.meta = decode_meta(value).map_err(unreadable)?;
                generation = Some(records.meta.generation.to_be_bytes());
            }
            [RECORD_PREFIX, a, b, c, d, _, ..] if generation != Some([a, b, c, d]) => {
                left_over.push((remove(key.to_vec()), value.len()));
            }
            [RECORD_PREFIX, _, _, _, _, REPLIES_KIND, ..] => {
                let replies = decode_replies(value).map_err(unreadable)?;
                batch.extend(replies.into_iter().map(Stored::Reply));
            }
            [RECORD_PREFIX, _, _, _, _, _, ..] => {
                let (mut record, location) = decode_local(value).map_err(unreadable)?;
                if let Some(location) = location {
                    let attach = || records.values.attach(location);
                    let extent = by_offset.entry(location.offset).or_insert_with(attach);
                    if extent.location != location {
                        return Err(KvError::damaged(
                            "two values have the same place in its value file",
                        ));
                    }
                    records.extents.insert(record.key(), extent.clone());
                    record = with_extent(record, extent.clone());
                } else if let Some(field) = large::field(&record) {
                    records.unmigrated.insert(record.key(), field.len());
                }
                records.sizes.update(record.key(), Some(&record));
                batch.push(record);
            }
            _ => {
                return Err(KvError::damaged(
                    "the state holds a key that is not baton's",
                ));
            }
        }
        if batch.len() >= LOAD_BATCH {
            drop(sender.send(std::mem::take(&mut batch)));
        }
        Ok(())
    })?;
    drop((sender.send(batch), sender));
    let state = indexer
        .join()
        .map_err(|_| KvError::damaged("its records cannot be indexed"))?;
    check_level(&state)?;
    records.values.loaded(&by_offset)?;
    batches(left_over).try_for_each(|batch| opening.clean(batch))?;
    Ok(LoadedState { state, records })
}

/// Fails if the cluster's feature level (the version of its data format) is higher than this baton
/// supports.
pub(super) fn check_level(state: &ClusterState) -> Result<(), KvError> {
    let level = state.level();
    if level <= LEVEL {
        return Ok(());
    }
    Err(KvError::Newer {
        detail: format!("the cluster uses feature level {level}, this version has {LEVEL}"),
    })
}

/// Initializes the state tree of a new store.
pub(crate) fn write_first(
    opening: &mut Opening,
    state: &ClusterState,
    last_applied: LogId,
    membership: StoredMembership,
) -> Result<(), KvError> {
    let meta = StateMeta {
        last_applied: Some(last_applied),
        membership,
        generation: 0,
    };
    let mut records = Records::new(meta, opening.values.clone());
    for batch in records.all_writes(state) {
        opening.clean(batch.map_err(unreadable)?)?;
    }
    opening.clean(vec![records.meta_write().map_err(unreadable)?])
}

fn put(key: Vec<u8>, value: Vec<u8>) -> Op {
    Op::Put {
        tree: Tree::State,
        key,
        value,
    }
}

const fn remove(key: Vec<u8>) -> Op {
    Op::Remove {
        tree: Tree::State,
        key,
    }
}
