//! The Raft state machine. The replicated state is in memory for all readers, and is persisted
//! incrementally.
//!
//! A log entry holds one or more proposals, which are requested changes of the state. Applying the
//! entry changes the state in memory and marks the changed records as dirty. The dirty records and
//! the id of the last applied entry are written to the store's state tree in one atomic batch. That
//! happens at [`DIRTY_MAX`] dirty records or 4 MiB, and before every snapshot. Until then
//! the dirty records can be rebuilt from the log, because the log is never purged beyond the last
//! applied entry that is on disk.

use crate::codec::CodecError;
use crate::codec::blob::Blob;
use crate::codec::state::{
    REPLIES_KIND, StateMeta, decode_meta, decode_proposals, decode_replies, decode_stored,
    encode_meta, encode_replies, encode_stored, record_key,
};
use crate::kv::writer::{FatalSender, Opening};
use crate::kv::{BATCH_BYTES_MAX, KvError, Op, Store, Tree, batches};
use crate::raft::log_store::unreadable;
use crate::raft::snapshot::{Image, Snapshot};
use crate::raft::types::{LogId, SnapshotMeta, StoredMembership, TypeConfig};
use crate::raft::usage::{RecordSizes, Usage};
use crate::watch;
use baton_model::apply::apply;
use baton_model::command::{Proposal, Refusal, Reply};
use baton_model::ids::{ConductorId, LogIndex, Position, StartCount};
use baton_model::level::LEVEL;
use baton_model::notification::apply_with_notifications;
use baton_model::planted::planted;
use baton_model::port::cluster::ChangeSink;
use baton_model::state::{Change, ClusterState, StateView, Stored};
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};

const META_KEY: &[u8] = &[0x00];
const RECORD_PREFIX: u8 = 0x01;

/// The number of dirty records at which they are written. Delaying the write saves work, because a
/// record that changes several times is written only once. But new log entries wait behind that
/// write. With 30,000 nodes, a limit of 6000 doubled the longest wait, and a limit of 64 lowered
/// the rate of writes by a tenth.
const DIRTY_MAX: usize = 256;

fn stored_key(generation: u32, change: Change) -> Vec<u8> {
    let mut key = vec![RECORD_PREFIX];
    key.extend_from_slice(&generation.to_be_bytes());
    key.extend(record_key(change));
    key
}

/// Turns changed records into write operations.
///
/// The state also keeps the reply to each recent proposal, so that a retried proposal is not
/// applied twice. These replies are stored in groups, with one storage key per group. The changes
/// must be passed in key order, so that the replies of one group are adjacent.
struct RecordWriter<'a> {
    state: &'a ClusterState,
    generation: u32,
    /// The storage key of the group of replies that was written last.
    group: Vec<u8>,
}

impl<'a> RecordWriter<'a> {
    const fn new(state: &'a ClusterState, generation: u32) -> Self {
        Self {
            state,
            generation,
            group: Vec::new(),
        }
    }

    /// Returns the write for `change`, or `None` if `change` is a reply whose group has just been
    /// written.
    fn op(&mut self, change: Change) -> Result<Option<Op>, CodecError> {
        let key = stored_key(self.generation, change);
        let value = if let Change::Reply(conductor, slot) = change {
            if key == self.group {
                return Ok(None);
            }
            self.group.clone_from(&key);
            encode_replies(self.state, conductor, slot)?
        } else {
            self.state
                .stored(change)
                .map(|record| encode_stored(&record))
                .transpose()?
        };
        Ok(Some(match value {
            Some(value) => put(key, value),
            None => remove(key),
        }))
    }
}

/// Returns the writes of all records of `state`, in batches, and notes their sizes.
fn all_batches<'a>(
    state: &'a ClusterState,
    generation: u32,
    sizes: &'a mut RecordSizes,
) -> impl Iterator<Item = Result<Vec<Op>, CodecError>> + Send + 'a {
    let mut writing = RecordWriter::new(state, generation);
    let ops = state.all_stored().filter_map(move |record| {
        let bytes = sizes.update(record.key(), Some(&record));
        Some((writing.op(record.key()).transpose()?, bytes))
    });
    batches(ops).map(|batch| batch.into_iter().collect())
}

/// The content of the state tree, loaded at startup.
pub struct LoadedState {
    meta: StateMeta,
    state: ClusterState,
    sizes: RecordSizes,
}

impl LoadedState {
    /// The last entry that was applied.
    #[must_use]
    pub const fn applied(&self) -> Option<LogId> {
        self.meta.last_applied
    }
}

/// Reads the state tree, and removes the records that an interrupted installation of a snapshot
/// left behind.
///
/// # Errors
/// [`KvError::Damaged`] if a record is unreadable.
pub fn load(opening: &mut Opening) -> Result<LoadedState, KvError> {
    let mut meta: Option<StateMeta> = None;
    let mut state = ClusterState::default();
    let mut sizes = RecordSizes::default();
    let mut left_over = Vec::new();
    // The metadata has the smallest key, so it is visited first.
    opening.load(Tree::State, &mut |key, value| {
        match key {
            [0x00] => meta = Some(decode_meta(value).map_err(unreadable)?),
            [RECORD_PREFIX, g0, g1, g2, g3, kind, ..] => {
                let generation = u32::from_be_bytes([*g0, *g1, *g2, *g3]);
                if meta
                    .as_ref()
                    .is_some_and(|meta| meta.generation == generation)
                {
                    if *kind == REPLIES_KIND {
                        let group = decode_replies(value).map_err(unreadable)?;
                        group
                            .into_iter()
                            .for_each(|one| state.load(Stored::Reply(one)));
                    } else {
                        let record = decode_stored(value).map_err(unreadable)?;
                        sizes.update(record.key(), Some(&record));
                        state.load(record);
                    }
                } else {
                    left_over.push((remove(key.to_vec()), value.len()));
                }
            }
            _ => {
                return Err(KvError::damaged(
                    "the state holds a key that is not baton's",
                ));
            }
        }
        Ok(())
    })?;
    check_level(&state)?;
    batches(left_over).try_for_each(|batch| opening.clean(batch))?;
    Ok(LoadedState {
        meta: meta.unwrap_or_default(),
        state,
        sizes,
    })
}

/// Fails if the cluster's feature level (the version of its data format) is higher than this baton
/// supports.
fn check_level(state: &ClusterState) -> Result<(), KvError> {
    let level = state.level();
    if level <= LEVEL {
        return Ok(());
    }
    Err(KvError::Newer {
        detail: format!("the cluster uses feature level {level}, this version has {LEVEL}"),
    })
}

/// Returns the batches of writes that initialize the state tree of a new store.
///
/// # Errors
/// [`CodecError::TooLarge`].
pub fn first_ops(
    state: &ClusterState,
    last_applied: LogId,
    membership: StoredMembership,
) -> Result<Vec<Vec<Op>>, CodecError> {
    let meta = StateMeta {
        last_applied: Some(last_applied),
        membership,
        generation: 0,
    };
    let mut batches = all_batches(state, meta.generation, &mut RecordSizes::default())
        .collect::<Result<Vec<_>, _>>()?;
    batches.push(vec![put(META_KEY.to_vec(), encode_meta(&meta)?)]);
    Ok(batches)
}

/// openraft's view of the replicated state.
pub struct StateMachine {
    view: StateView,
    meta: StateMeta,
    /// The records that are not written yet, each with its largest size since the last write.
    dirty: BTreeMap<Change, usize>,
    dirty_bytes: usize,
    sizes: RecordSizes,
    usage: Arc<Usage>,
    /// Whether entries were applied since the last `persist`.
    behind: bool,
    store: Store,
    fatal: FatalSender,
    sinks: Vec<Arc<dyn ChangeSink>>,
    /// The conductor id and start count that identify this process; `None` if no sink wants
    /// notifications. This process creates notifications only for its own proposals.
    notifies: Option<(ConductorId, StartCount)>,
    applied: watch::Sender<u64>,
    current: Arc<Mutex<Option<Snapshot>>>,
}

impl StateMachine {
    /// Creates the state machine from the loaded state. `sinks` are the listeners that are told of
    /// every change of the state, in the given order.
    #[must_use]
    pub fn new(loaded: LoadedState, store: Store, sinks: Vec<Arc<dyn ChangeSink>>) -> Self {
        let applied = loaded.applied().map_or(0, |id| id.index);
        Self {
            view: StateView::new(loaded.state),
            meta: loaded.meta,
            dirty: BTreeMap::new(),
            dirty_bytes: 0,
            usage: Arc::new(Usage {
                total: loaded.sizes.total.into(),
                changed: 0.into(),
            }),
            sizes: loaded.sizes,
            behind: false,
            fatal: store.fatal(),
            store,
            sinks,
            notifies: None,
            applied: watch::Sender::new(applied),
            current: Arc::default(),
        }
    }

    /// Makes the state machine create notifications when it applies proposals that this process
    /// made. Has no effect unless a sink wants notifications.
    #[must_use]
    pub fn notifying(mut self, conductor: ConductorId, starts: StartCount) -> Self {
        let is_wanted = self.sinks.iter().any(|sink| sink.wants_notifications());
        self.notifies = is_wanted.then_some((conductor, starts));
        self
    }

    /// The state for readers.
    #[must_use]
    pub fn view(&self) -> StateView {
        self.view.clone()
    }

    pub(crate) fn usage(&self) -> Arc<Usage> {
        self.usage.clone()
    }

    /// Returns a receiver for the index of the last applied entry.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// Queues all dirty records and the metadata for writing.
    ///
    /// # Errors
    /// If the store failed.
    pub async fn persist(&mut self) -> io::Result<()> {
        if !self.behind {
            return Ok(());
        }
        let mut ops = Vec::with_capacity(self.dirty.len() + 1);
        {
            let state = self.view.read();
            let mut writing = RecordWriter::new(&state, self.meta.generation);
            for change in std::mem::take(&mut self.dirty).into_keys() {
                ops.extend(writing.op(change)?);
            }
        }
        ops.push(put(META_KEY.to_vec(), encode_meta(&self.meta)?));
        self.dirty_bytes = 0;
        self.behind = false;
        self.store.write(ops).await
    }

    /// Applies the proposals of an entry. If any of them cannot be decoded, none is applied.
    fn apply_all(&mut self, index: u64, bytes: &Blob) -> io::Result<Vec<Reply>> {
        let proposals = decode_proposals(&bytes.0)?;
        let places = 0..=u8::MAX;
        let replies = places
            .zip(proposals)
            .map(|(place, proposal)| {
                let index = LogIndex(index);
                self.apply_one(Position { index, place }, proposal)
            })
            .collect();
        check_level(&self.view.read()).map_err(io::Error::from)?;
        Ok(replies)
    }

    /// Applies one proposal. A panic aborts the process, because it is better to lose this
    /// conductor than to let its state differ from that of the other members.
    fn apply_one(&mut self, position: Position, proposal: Proposal) -> Reply {
        let index = position.index;
        let name = proposal.command.name();
        if planted("diverge") && index.0.is_multiple_of(40) && std::process::id().is_multiple_of(2)
        {
            return Reply::Refused(Refusal::NoSuchNode);
        }
        let applied = catch_unwind(AssertUnwindSafe(|| {
            let state = &mut self.view.write();
            if self.notifies == Some((proposal.id.conductor, proposal.id.starts)) {
                apply_with_notifications(state, position, proposal)
            } else {
                (apply(state, position, proposal), Vec::new())
            }
        }));
        let Ok((applied, notifications)) = applied else {
            tracing::error!(
                log_index = index.0,
                command = name,
                "applying a log entry panicked; aborting, because the data of this conductor could otherwise differ \
                 from the others"
            );
            std::process::abort();
        };
        for sink in &self.sinks {
            sink.applied(index, &applied.changes);
            notifications.iter().for_each(|one| sink.notify(one));
        }
        self.mark_dirty(applied.changes);
        applied.reply
    }

    fn mark_dirty(&mut self, changes: Vec<Change>) {
        let state = self.view.read();
        for change in changes {
            let bytes = self.sizes.update(change, state.stored(change).as_ref());
            let counted = self.dirty.entry(change).or_default();
            let more = bytes.saturating_sub(*counted);
            *counted += more;
            self.dirty_bytes += more;
            self.usage.changed.fetch_add(more, Relaxed);
        }
        self.usage.total.store(self.sizes.total, Relaxed);
    }

    async fn apply_entry(
        &mut self,
        (entry, responder): EntryResponder<TypeConfig>,
    ) -> io::Result<()> {
        let replies = match &entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Normal(bytes) => self.apply_all(entry.log_id.index, bytes)?,
            EntryPayload::Membership(membership) => {
                self.meta.membership =
                    StoredMembership::new(Some(entry.log_id), membership.clone());
                Vec::new()
            }
        };
        self.meta.last_applied = Some(entry.log_id);
        self.behind = true;
        if self.dirty.len() >= DIRTY_MAX || self.dirty_bytes >= BATCH_BYTES_MAX {
            self.persist().await?;
        }
        // Store the new index without waking the receivers of the `applied` channel. They are woken
        // only once per batch of entries, in `RaftStateMachine::apply`.
        self.applied.send_if_modified(|applied| {
            *applied = entry.log_id.index;
            false
        });
        if let Some(responder) = responder {
            responder.send(replies);
        }
        Ok(())
    }

    /// The state as of the last applied entry.
    #[must_use]
    pub fn image(&self) -> Snapshot {
        Snapshot {
            meta: SnapshotMeta {
                last_log_id: self.meta.last_applied,
                last_membership: self.meta.membership.clone(),
            },
            snapshot: Image(self.view.copy()),
        }
    }

    async fn install(&mut self, meta: &SnapshotMeta, image: &Image) -> io::Result<()> {
        let generation = self.meta.generation.wrapping_add(1);
        // After this, the disk has the same records as the old state in memory.
        self.persist().await?;
        let mut sizes = RecordSizes::default();
        for batch in all_batches(&image.0, generation, &mut sizes) {
            self.store.write(batch?).await?;
            // Encoding all records takes long, so let the other tasks of this thread run.
            tokio::task::yield_now().await;
        }
        let old_generation = self.meta.generation;
        self.meta = StateMeta {
            last_applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            generation,
        };
        // Each record's storage key contains a generation number, and the metadata names the valid
        // generation. The snapshot's records were written under a new generation. So this single
        // write of the metadata switches to them atomically. Until the write is durable, the old
        // records stay valid.
        self.store
            .write_durably(vec![put(META_KEY.to_vec(), encode_meta(&self.meta)?)])
            .await?;
        let old = std::mem::replace(&mut *self.view.write(), image.0.clone());
        self.usage.total.store(sizes.total, Relaxed);
        self.usage.changed.store(0, Relaxed);
        let old_sizes = std::mem::replace(&mut self.sizes, sizes);
        let removals = old.all_stored().map(move |record| {
            let key = record.key();
            (remove(stored_key(old_generation, key)), old_sizes.get(key))
        });
        for batch in batches(removals) {
            // The sync keeps the writer from joining the batches again.
            self.store.write_after_sync(batch).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn current(&self) -> std::sync::MutexGuard<'_, Option<Snapshot>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports an error in `outcome` as fatal, naming the failed operation.
    fn fatal_on_error<T>(&self, operation: &str, outcome: io::Result<T>) -> io::Result<T> {
        if let Err(error) = &outcome {
            self.fatal.report(format!("could not {operation}: {error}"));
        }
        outcome
    }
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

/// A snapshot builder. It gets a copy of the state when it is created, so `build_snapshot` only
/// returns that copy.
pub struct Builder {
    image: Snapshot,
    current: Arc<Mutex<Option<Snapshot>>>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = Image;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        // Do not replace `current` if a newer snapshot from the leader was installed meanwhile.
        if current
            .as_ref()
            .is_none_or(|current| current.meta.last_log_id <= self.image.meta.last_log_id)
        {
            *current = Some(self.image.clone());
        }
        Ok(self.image.clone())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Image;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.meta.last_applied, self.meta.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(entry) = entries.try_next().await? {
            let outcome = self.apply_entry(entry).await;
            self.fatal_on_error("apply a log entry", outcome)?;
        }
        self.applied.send_modify(|_| {});
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        // The log will be purged up to this snapshot, so the state must be queued for writing
        // before the purge. An error can be ignored here: the store itself reports it as fatal, and
        // then fails the purge too.
        drop(self.persist().await);
        self.usage.changed.store(0, Relaxed);
        Builder {
            image: self.image(),
            current: self.current.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Image,
    ) -> Result<(), io::Error> {
        let outcome = self.install(meta, &snapshot).await;
        self.fatal_on_error("install a snapshot", outcome)?;
        *self.current() = Some(Snapshot {
            meta: meta.clone(),
            snapshot,
        });
        let index = meta.last_log_id.map_or(0, |id| id.index);
        for sink in &self.sinks {
            sink.reset(LogIndex(index));
        }
        self.applied.send_replace(index);
        tracing::info!(log_index = index, "installed a snapshot");
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.current().clone())
    }
}
