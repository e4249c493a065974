//! The Raft state machine. The replicated state is in memory for all readers, and is persisted
//! incrementally.
//!
//! A log entry holds one or more proposals, which are requested changes of the state. Applying the
//! entry changes the state in memory and marks the changed records as dirty. The dirty records and
//! the id of the last applied entry are written to the store's state tree in one atomic batch. That
//! happens at [`DIRTY_MAX`] dirty records or 4 MiB, and before every snapshot. Until then
//! the dirty records can be rebuilt from the log, because the log is never purged beyond the last
//! applied entry that is on disk.

use crate::codec::blob::Blob;
use crate::codec::state::{StateMeta, decode_proposals};
use crate::kv::writer::FatalSender;
use crate::kv::{BATCH_BYTES_MAX, Op, Store};
use crate::raft::records::{LoadedState, Records, check_level, offload};
use crate::raft::snapshot::{Image, Snapshot};
use crate::raft::types::{LogId, SnapshotMeta, StoredMembership, TypeConfig};
use crate::raft::usage::Usage;
use crate::watch;
use baton_model::apply::apply;
use baton_model::command::{Proposal, Refusal, Reply};
use baton_model::ids::{ConductorId, LogIndex, Position, StartCount};
use baton_model::large;
use baton_model::level::Feature;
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

/// The number of dirty records at which they are written. Delaying the write saves work, because a
/// record that changes several times is written only once. But new log entries wait behind that
/// write. With 30,000 nodes, a limit of 6000 doubled the longest wait, and a limit of 64 lowered
/// the rate of writes by a tenth.
const DIRTY_MAX: usize = 256;

/// The bytes that one step of the migration moves. It delays `apply` by about 10 ms.
const MIGRATION_STEP_BYTES: usize = 1 << 20;

/// openraft's view of the replicated state.
pub struct StateMachine {
    view: StateView,
    records: Records,
    /// The records that are not written yet, each with its largest size since the last write.
    dirty: BTreeMap<Change, usize>,
    dirty_bytes: usize,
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
            dirty: BTreeMap::new(),
            dirty_bytes: 0,
            usage: Arc::new(Usage {
                total: loaded.records.sizes.total.into(),
                changed: 0.into(),
            }),
            records: loaded.records,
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
        let dirty = std::mem::take(&mut self.dirty).into_keys();
        let mut ops = self.records.writes(&self.view.read(), dirty)?;
        ops.push(self.records.meta_write()?);
        self.dirty_bytes = 0;
        self.behind = false;
        let replaced = std::mem::take(&mut self.records.replaced);
        self.store.write_records(ops, replaced).await
    }

    /// Moves the large fields of these records to the value file. That changes no value.
    fn offload(&self, state: &mut ClusterState, changes: &[Change]) {
        for change in changes {
            if let Some(record) = state
                .stored(*change)
                .and_then(|one| offload(state, self.store.values(), &one))
            {
                state.load(record);
            }
        }
    }

    /// Returns the size of the large fields that [`Self::migrate_some`] can move.
    pub(super) fn unmigrated_bytes(&self) -> u64 {
        let is_allowed = self.view.read().has(Feature::ValueFile);
        let sizes = self.records.unmigrated.values().take_while(|_| is_allowed);
        sizes.sum::<usize>() as u64
    }

    /// Rewrites some records that were stored with their large field. Returns whether more remain.
    pub(super) async fn migrate_some(&mut self) -> io::Result<bool> {
        let (mut changes, mut bytes) = (Vec::new(), 0);
        while bytes < MIGRATION_STEP_BYTES
            && let Some((change, size)) = self.records.unmigrated.pop_first()
        {
            self.offload(&mut self.view.write(), &[change]);
            changes.push(change);
            bytes += size;
        }
        self.mark_dirty(changes);
        self.behind = true;
        let outcome = self.persist().await;
        self.fatal_on_error("move records to the value file", outcome)?;
        Ok(!self.records.unmigrated.is_empty())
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
            .collect::<io::Result<_>>()?;
        check_level(&self.view.read()).map_err(io::Error::from)?;
        Ok(replies)
    }

    /// Applies one proposal. A panic aborts the process, because it is better to lose this
    /// conductor than to let its state differ from that of the other members.
    fn apply_one(&mut self, position: Position, proposal: Proposal) -> io::Result<Reply> {
        let index = position.index;
        let name = proposal.command.name();
        if planted("diverge") && index.0.is_multiple_of(40) && std::process::id().is_multiple_of(2)
        {
            return Ok(Reply::Refused(Refusal::NoSuchNode));
        }
        // The disk is read without the lock, which the session and all requests need. The proposer
        // has read the same field, so a good copy exists. Without it, this member cannot go on.
        let needed = large::needed_by(&self.view.read(), &proposal.command);
        let loaded = needed.clone().map(large::load).transpose();
        let loaded = loaded.map_err(io::Error::other)?;
        let applied = catch_unwind(AssertUnwindSafe(|| {
            let state = &mut self.view.write();
            loaded.into_iter().for_each(|one| state.load(one));
            let outcome = if self.notifies == Some((proposal.id.conductor, proposal.id.starts)) {
                apply_with_notifications(state, position, proposal)
            } else {
                (apply(state, position, proposal), Vec::new())
            };
            // Under the same lock, because a reader could keep the large field in memory for long.
            self.offload(state, &outcome.0.changes);
            self.offload(state, needed.as_ref().map(Stored::key).as_slice());
            outcome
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
        let bytes = self.mark_dirty(applied.changes);
        self.usage.changed.fetch_add(bytes, Relaxed);
        Ok(applied.reply)
    }

    /// Returns by how much the dirty records have grown.
    fn mark_dirty(&mut self, changes: Vec<Change>) -> usize {
        let (state, before) = (self.view.read(), self.dirty_bytes);
        for change in changes {
            let bytes = self
                .records
                .note_change(change, state.stored(change).as_ref());
            let counted = self.dirty.entry(change).or_default();
            let more = bytes.saturating_sub(*counted);
            *counted += more;
            self.dirty_bytes += more;
        }
        self.usage.total.store(self.records.sizes.total, Relaxed);
        self.dirty_bytes - before
    }

    async fn apply_entry(
        &mut self,
        (entry, responder): EntryResponder<TypeConfig>,
    ) -> io::Result<()> {
        let replies = match &entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Normal(bytes) => self.apply_all(entry.log_id.index, bytes)?,
            EntryPayload::Membership(membership) => {
                self.records.meta.membership =
                    StoredMembership::new(Some(entry.log_id), membership.clone());
                Vec::new()
            }
        };
        self.records.meta.last_applied = Some(entry.log_id);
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
                last_log_id: self.records.meta.last_applied,
                last_membership: self.records.meta.membership.clone(),
            },
            snapshot: Image(self.view.copy()),
        }
    }

    async fn install(&mut self, meta: &SnapshotMeta, image: &Image) -> io::Result<()> {
        // After this, the disk has the same records as the old state in memory.
        self.persist().await?;
        let meta = StateMeta {
            last_applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            generation: self.records.meta.generation.wrapping_add(1),
        };
        let mut records = Records::new(meta, self.store.values().clone());
        for batch in records.all_writes(&image.0) {
            let batch = batch?;
            // Otherwise the growing store would seem to need a compaction.
            self.usage
                .total
                .fetch_add(batch.iter().map(Op::bytes).sum(), Relaxed);
            self.store.write_records(batch, Vec::new()).await?;
            // Encoding all records takes long, so let the other tasks of this thread run.
            tokio::task::yield_now().await;
        }
        // Each record's storage key contains a generation number, and the metadata names the valid
        // generation. The snapshot's records were written under a new generation. So this single
        // write of the metadata switches to them atomically. Until the write is durable, the old
        // records stay valid.
        self.store
            .write_durably(vec![records.meta_write()?])
            .await?;
        let old = std::mem::replace(&mut *self.view.write(), image.0.clone());
        self.usage.total.store(records.sizes.total, Relaxed);
        self.usage.changed.store(0, Relaxed);
        for batch in std::mem::replace(&mut self.records, records).all_removals(&old) {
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

/// The store's writer can outlive Raft.
impl Drop for StateMachine {
    fn drop(&mut self) {
        self.store.values().stop_freeing();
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
        Ok((
            self.records.meta.last_applied,
            self.records.meta.membership.clone(),
        ))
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
