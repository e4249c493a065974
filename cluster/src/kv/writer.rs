//! The single writer of a storage engine. It does group commits: it writes all queued submissions
//! (write requests) in one batch, syncs once, and then notifies the submitters.
//!
//! Raft votes, log entries and state reach the disk in the order of submission, so a crash loses
//! only the most recent writes. The first failure of any kind is final: it is published as
//! [`Fatal`], every later submission fails, and the process is expected to exit. Nothing is
//! retried, because a retried fsync can report success although the data was lost.

use super::device::Device;
use super::mem::MemDisk;
use super::sealed::Sealed;
use super::sync_timer::SyncTimer;
use super::values::{Extent, ValueFile, lock};
use super::{Chunked, DiskUse, Durability, Engine, KvError, Op, Tree, Visit};
use crate::budget::{ByteBudget, Reservation};
use crate::keys::Keys;
use crate::watch;
use baton_model::causes::with_causes;
use baton_model::planted::planted;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Queue capacity. Raft has few submissions in flight; if the queue is full, the submitter waits.
const QUEUE_MAX: usize = 1024;

/// Maximum of operations in one group commit. Writing this many takes about 40 ms, so one group
/// commit delays the next by at most about that long.
const GROUP_OPS_MAX: usize = 4096;

/// Queue capacity in bytes: four full group commits.
const QUEUE_BYTES_MAX: u32 = 16 << 20;

/// A group commit takes no further submission once it has this many bytes. It is also the limit of
/// unsynced bytes, because sled buffers them in memory for as long as the disk is busy.
const GROUP_BYTES_MAX: usize = 4 << 20;

/// How long the reader of a damaged value waits for a copy. That takes one round trip, unless a
/// member hangs. The reader can be `apply`, which delays all changes meanwhile.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(2);

/// Called once with the outcome of a durable write.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Why the process must exit: its storage or its Raft instance can no longer be trusted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}{}", if *expelled { "" } else { "; exit, and let the service manager start the conductor again" })]
pub struct Fatal {
    /// What failed, with its cause; or why the cluster refuses this process.
    pub what: Arc<str>,
    /// Whether the cluster no longer accepts this process as a member. A restart does not help.
    pub expelled: bool,
}

/// The sender of the channel on which the first fatal error is published.
#[derive(Clone)]
pub struct FatalSender(Arc<watch::Sender<Option<Fatal>>>);

impl FatalSender {
    /// Creates a sender with no error published.
    #[must_use]
    pub fn new() -> Self {
        Self(Arc::new(watch::Sender::new(None)))
    }

    /// Publishes what failed, unless something was published before.
    pub fn report(&self, what: String) {
        self.publish(what, false);
    }

    /// Publishes why the cluster refuses this process, unless something was published before.
    pub fn expel(&self, reason: String) {
        self.publish(reason, true);
    }

    fn publish(&self, what: String, expelled: bool) {
        self.0.send_if_modified(|current| {
            if current.is_some() {
                return false;
            }
            tracing::error!(error = %what, "this conductor must exit");
            *current = Some(Fatal {
                what: what.into(),
                expelled,
            });
            true
        });
    }

    /// Returns a receiver for the fatal error.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Option<Fatal>> {
        self.0.subscribe()
    }
}

impl Default for FatalSender {
    fn default() -> Self {
        Self::new()
    }
}

/// When a job needs a sync.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SyncMode {
    Never,
    /// All earlier jobs must be durable before this job is written.
    Before,
    After,
    /// Like `After`, and then the writer stops.
    Close,
}

/// What the writer does for a job besides its operations.
enum Also {
    Nothing,
    /// Flushes the value file first, and holds these extents until the operations are synced.
    Values(Vec<Arc<Extent>>),
    /// See [`Store::maintain`].
    Maintain(u64, oneshot::Sender<bool>),
}

/// One queued write request.
struct Job {
    ops: Vec<Op>,
    also: Also,
    sync: SyncMode,
    done: Option<Done>,
    reservation: Reservation,
}

/// Handle on the writer. Clones share it.
#[derive(Clone)]
pub struct Store(Arc<Shared>);

struct Shared {
    queue: mpsc::Sender<Job>,
    budget: ByteBudget,
    timer: Arc<SyncTimer>,
    fatal: FatalSender,
    values: Arc<ValueFile>,
    space: Arc<Space>,
}

/// What the writer has measured, so that no other thread has to ask the disk.
#[derive(Default)]
struct Space {
    free_bytes: AtomicU64,
    used: Mutex<DiskUse>,
}

type Owned = Sealed<Chunked<Box<dyn Engine>>>;

/// A store that is being opened: its trees can be loaded, and its writer has not started yet.
pub struct Opening {
    engine: Owned,
    pub(crate) values: Arc<ValueFile>,
    is_read_only: bool,
}

impl Opening {
    /// Wraps an engine and a value file that were just opened. The first of `keys` encrypts both.
    #[must_use]
    pub fn new(engine: Box<dyn Engine>, device: Box<dyn Device>, keys: Keys) -> Self {
        Self {
            engine: Sealed::new(Chunked::new(engine), keys.clone()),
            values: ValueFile::new(device, keys),
            is_read_only: false,
        }
    }

    /// Closes the engine. The store then discards all writes, and new values stay in memory.
    pub(crate) fn into_read_only(self) -> Self {
        let empty: Box<dyn Engine> = Box::new(MemDisk::default().attach());
        Self {
            engine: Sealed::new(Chunked::new(empty), Keys::default()),
            values: self.values,
            is_read_only: true,
        }
    }

    /// Re-encrypts all values that do not use the first (newest) encryption key. Both trees must
    /// have been loaded. Returns whether there were any.
    ///
    /// # Errors
    /// As [`Engine::write`].
    pub fn reencrypt(&mut self) -> Result<bool, KvError> {
        self.engine.reencrypt()
    }

    /// Whether [`Self::reencrypt`] has anything to do.
    pub(crate) const fn has_old_keys(&self) -> bool {
        self.engine.is_outdated
    }

    /// Calls `visit` for every key and value of `tree`. Both trees must have been loaded before
    /// [`Opening::start`].
    ///
    /// # Errors
    /// As [`Engine::load`].
    pub fn load(&mut self, tree: Tree, visit: &mut Visit<'_>) -> Result<(), KvError> {
        self.engine.load(tree, visit)
    }

    /// Writes `ops` durably before the writer starts, for example to remove leftovers found while
    /// loading.
    ///
    /// # Errors
    /// As [`Engine::write`].
    pub fn clean(&mut self, ops: Vec<Op>) -> Result<(), KvError> {
        if ops.is_empty() {
            return Ok(());
        }
        self.flush_values()?;
        self.engine.write(ops, Durability::Synced)
    }

    pub(crate) fn flush_values(&mut self) -> Result<(), KvError> {
        self.values.flush()
    }

    /// Frees the unused extents. A safety copy of the store could still need them.
    pub(crate) fn discard_values(&mut self) {
        while self.values.discard_some() {}
    }

    /// Starts the writer thread.
    ///
    /// # Errors
    /// If the operating system cannot start a thread.
    pub fn start(self, fatal: FatalSender) -> io::Result<Store> {
        self.values.repair_timeout.get_or_init(|| REPAIR_TIMEOUT);
        let (store, worker) = self.split(fatal);
        std::thread::Builder::new()
            .name("baton-store".to_owned())
            .spawn(move || worker.run())?;
        Ok(store)
    }

    /// Starts the writer of `disk` as a task, because simulated time would keep advancing while a
    /// thread works.
    #[must_use]
    pub fn start_simulated(self, fatal: FatalSender, disk: MemDisk) -> Store {
        let (store, worker) = self.split(fatal);
        tokio::spawn(worker.run_simulated(disk));
        store
    }

    fn split(self, fatal: FatalSender) -> (Store, Worker) {
        let (queue, jobs) = mpsc::channel(QUEUE_MAX);
        let shared = Shared {
            queue,
            budget: ByteBudget::new(QUEUE_BYTES_MAX),
            timer: Arc::default(),
            fatal: fatal.clone(),
            values: self.values.clone(),
            space: Arc::default(),
        };
        let worker = Worker {
            engine: self.engine,
            values: self.values,
            is_read_only: self.is_read_only,
            space: shared.space.clone(),
            replaced: Vec::new(),
            jobs,
            next: None,
            unsynced_bytes: 0,
            timer: shared.timer.clone(),
            fatal,
            failed: false,
            closed: false,
        };
        worker.measure_free_space();
        worker.measure_files();
        (Store(Arc::new(shared)), worker)
    }
}

fn stopped() -> io::Error {
    io::Error::new(
        io::ErrorKind::BrokenPipe,
        "the store failed earlier or was closed; see the first error",
    )
}

impl Store {
    /// Queues a write that need not be durable yet.
    ///
    /// # Errors
    /// If the store failed or was closed.
    pub async fn write(&self, ops: Vec<Op>) -> io::Result<()> {
        self.submit(ops, Also::Nothing, SyncMode::Never, None).await
    }

    /// Like [`Self::write`], for records that can refer to new extents. `replaced` has the extents
    /// that their former versions referred to.
    pub(crate) async fn write_records(
        &self,
        ops: Vec<Op>,
        replaced: Vec<Arc<Extent>>,
    ) -> io::Result<()> {
        self.submit(ops, Also::Values(replaced), SyncMode::Never, None)
            .await
    }

    pub(crate) fn values(&self) -> &Arc<ValueFile> {
        &self.0.values
    }

    /// Takes one step of [`Engine::maintain`], and frees some extents. Returns whether there is
    /// more to do.
    pub(crate) async fn maintain(&self, live_bytes: u64) -> io::Result<bool> {
        let (sender, has_more) = oneshot::channel();
        self.submit(
            Vec::new(),
            Also::Maintain(live_bytes, sender),
            SyncMode::Never,
            None,
        )
        .await?;
        has_more.await.map_err(|_| stopped())
    }

    /// Queues a write that is made only after all earlier writes are durable.
    ///
    /// # Errors
    /// If the store failed or was closed.
    pub async fn write_after_sync(&self, ops: Vec<Op>) -> io::Result<()> {
        self.submit(ops, Also::Nothing, SyncMode::Before, None)
            .await
    }

    /// Queues a write and calls `done` once it is durable, or has failed.
    ///
    /// # Errors
    /// If the store failed or was closed; `done` is then called with an error or dropped.
    pub async fn write_then(&self, ops: Vec<Op>, done: Done) -> io::Result<()> {
        self.submit(ops, Also::Nothing, SyncMode::After, Some(done))
            .await
    }

    /// Writes `ops` and waits until they are durable.
    ///
    /// # Errors
    /// If this write or an earlier write failed.
    pub async fn write_durably(&self, ops: Vec<Op>) -> io::Result<()> {
        self.submit_and_wait(ops, SyncMode::After).await
    }

    async fn submit_and_wait(&self, ops: Vec<Op>, sync: SyncMode) -> io::Result<()> {
        let (send, receive) = oneshot::channel();
        let done: Done = Box::new(move |outcome| {
            // The caller may have stopped waiting; the write has happened regardless.
            drop(send.send(outcome));
        });
        self.submit(ops, Also::Nothing, sync, Some(done)).await?;
        receive.await.unwrap_or_else(|_| Err(stopped()))
    }

    async fn submit(
        &self,
        ops: Vec<Op>,
        also: Also,
        sync: SyncMode,
        done: Option<Done>,
    ) -> io::Result<()> {
        let mut bytes: usize = ops.iter().map(Op::bytes).sum();
        if let Also::Values(_) = also {
            bytes += self.0.values.take_added_bytes();
        }
        let reservation = self.0.budget.reserve(bytes).await;
        let job = Job {
            ops,
            also,
            sync,
            done,
            reservation,
        };
        self.0.queue.send(job).await.map_err(|_| stopped())
    }

    /// Whether submitters are waiting for room in the queue.
    pub(crate) fn is_full(&self) -> bool {
        self.0.queue.capacity() == 0 || self.0.budget.is_exhausted()
    }

    /// Returns how slow the disk is: the duration of the last synced write, or the age of the write
    /// in progress if that is longer. A completed write counts for ten seconds.
    #[must_use]
    pub fn sync_time(&self) -> Duration {
        self.0.timer.read()
    }

    /// Returns the age of the write in progress, or zero if there is none.
    pub(crate) fn write_age(&self) -> Duration {
        self.0.timer.age()
    }

    /// Returns the disk space of the trees and the value file, as of the last [`Self::maintain`].
    pub(crate) fn disk_use(&self) -> DiskUse {
        *lock(&self.0.space.used)
    }

    /// Returns the free space of the disk, as the writer has measured it after its last write.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.0.space.free_bytes.load(Relaxed)
    }

    /// Waits until everything queued so far has been written, though not necessarily synced.
    pub async fn drained(&self) {
        // After an error, nothing is written any more.
        drop(self.submit_and_wait(Vec::new(), SyncMode::Never).await);
    }

    /// Returns the sender on which the store publishes its first failure.
    #[must_use]
    pub fn fatal(&self) -> FatalSender {
        self.0.fatal.clone()
    }

    /// Makes everything durable and closes the engine. Later submissions fail.
    pub async fn close(&self) {
        // An error means that the writer has stopped already.
        drop(
            self.submit(Vec::new(), Also::Nothing, SyncMode::Close, None)
                .await,
        );
        self.0.queue.closed().await;
    }
}

/// What the writer owns.
struct Worker {
    engine: Owned,
    values: Arc<ValueFile>,
    space: Arc<Space>,
    /// The extents that records would refer to again if the unsynced writes were lost.
    replaced: Vec<Arc<Extent>>,
    /// Dropped after `engine`, which tells `Store::close` that the engine is closed.
    jobs: mpsc::Receiver<Job>,
    /// A job that was received, but has to be the first of its group.
    next: Option<Job>,
    unsynced_bytes: usize,
    timer: Arc<SyncTimer>,
    fatal: FatalSender,
    is_read_only: bool,
    failed: bool,
    closed: bool,
}

/// The jobs of one group commit.
#[derive(Default)]
struct Group {
    ops: Vec<Op>,
    bytes: usize,
    has_values: bool,
    maintain: Option<(u64, oneshot::Sender<bool>)>,
    sync_before: bool,
    sync_after: bool,
    dones: Vec<Done>,
    reservations: Vec<Reservation>,
}

impl Group {
    const fn syncs(&self) -> bool {
        self.sync_before || self.sync_after
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.fatal.report("the store's thread panicked".to_owned());
        }
    }
}

impl Worker {
    fn run(mut self) {
        while !self.closed {
            let first = self.next.take().or_else(|| self.jobs.blocking_recv());
            let group = self.begin(first);
            self.commit(group);
        }
    }

    async fn run_simulated(mut self, disk: MemDisk) {
        while !self.closed {
            let first = match self.next.take() {
                None => self.jobs.recv().await,
                next => next,
            };
            let group = self.begin(first);
            if group.syncs() {
                disk.delay_sync().await;
            }
            self.commit(group);
        }
    }

    /// Forms a group of `first` and the jobs behind it. `None` means that all handles are gone.
    fn begin(&mut self, first: Option<Job>) -> Group {
        self.timer.start();
        self.closed = first.is_none();
        let mut group = Group::default();
        let mut next = first;
        while let Some(job) = next.take() {
            match job.sync {
                SyncMode::Never => {}
                SyncMode::Before if group.ops.is_empty() => {
                    group.sync_before = self.unsynced_bytes > 0;
                }
                SyncMode::Before => {
                    self.next = Some(job);
                    break;
                }
                SyncMode::After => group.sync_after = !planted("ack-before-sync"),
                SyncMode::Close => self.closed = true,
            }
            match job.also {
                Also::Nothing => {}
                Also::Values(replaced) => {
                    group.has_values = true;
                    self.replaced.extend(replaced);
                }
                Also::Maintain(live_bytes, has_more) => {
                    group.maintain = Some((live_bytes, has_more));
                    group.sync_after |= !self.replaced.is_empty();
                }
            }
            group.bytes += job.ops.iter().map(Op::bytes).sum::<usize>();
            group.ops.extend(job.ops);
            group.dones.extend(job.done);
            group.reservations.push(job.reservation);
            if !self.closed && group.ops.len() < GROUP_OPS_MAX && group.bytes < GROUP_BYTES_MAX {
                next = self.jobs.try_recv().ok();
            }
        }
        let unsynced = self.unsynced_bytes + group.bytes;
        group.sync_after =
            unsynced > 0 && (group.sync_after || self.closed || unsynced >= GROUP_BYTES_MAX);
        group
    }

    /// Writes `group` in one batch, and calls its callbacks.
    fn commit(&mut self, mut group: Group) {
        let outcome = if self.failed {
            Err(stopped().to_string())
        } else if self.is_read_only {
            Ok(())
        } else {
            self.write(&mut group).map_err(|error| with_causes(&error))
        };
        self.timer.stop(group.syncs());
        self.measure_free_space();
        if let Err(error) = &outcome {
            self.failed = true;
            self.fatal.report(error.clone());
        }
        for done in group.dones {
            done(outcome.clone().map_err(io::Error::other));
        }
    }

    fn write(&mut self, group: &mut Group) -> Result<(), KvError> {
        if group.sync_before {
            self.engine.write(Vec::new(), Durability::Synced)?;
            self.unsynced_bytes = 0;
        }
        if group.has_values {
            self.values.flush()?;
        }
        let ops = std::mem::take(&mut group.ops);
        if group.sync_after {
            self.engine.write(ops, Durability::Synced)?;
            self.replaced.clear();
            self.unsynced_bytes = 0;
        } else if !ops.is_empty() {
            self.engine.write(ops, Durability::Buffered)?;
            self.unsynced_bytes += group.bytes;
        }
        if let Some((live_bytes, has_more)) = group.maintain.take() {
            let has_extents = self.values.discard_some();
            let has_steps = self.engine.maintain(live_bytes)?;
            self.measure_files();
            has_more.send(has_steps || has_extents).ok();
        }
        Ok(())
    }

    fn measure_free_space(&self) {
        let free_bytes = self.values.device.available_bytes();
        self.space.free_bytes.store(free_bytes, Relaxed);
    }

    fn measure_files(&self) {
        let mut used = self.engine.disk_use();
        used.bytes += self.values.device.disk_bytes();
        *lock(&self.space.used) = used;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{sleep, timeout};

    const SECOND: Duration = Duration::from_secs(1);

    fn put(key: u8) -> Vec<Op> {
        vec![Op::Put {
            tree: Tree::Log,
            key: vec![key],
            value: vec![key],
        }]
    }

    fn keys(disk: &MemDisk) -> Vec<u8> {
        let mut found = Vec::new();
        Chunked::new(disk.attach())
            .load(Tree::Log, &mut |key, _| {
                found.extend_from_slice(key);
                Ok(())
            })
            .unwrap();
        found
    }

    fn open(disk: &MemDisk) -> Store {
        let mut opening = Opening::new(Box::new(disk.attach()), disk.device(), Keys::default());
        opening.load(Tree::Log, &mut |_, _| Ok(())).unwrap();
        opening.load(Tree::State, &mut |_, _| Ok(())).unwrap();
        opening.start(FatalSender::new()).unwrap()
    }

    fn simulated(disk: &MemDisk) -> Store {
        Opening::new(Box::new(disk.attach()), disk.device(), Keys::default())
            .start_simulated(FatalSender::new(), disk.clone())
    }

    #[tokio::test(start_paused = true)]
    async fn the_sync_time_shows_a_slow_disk_and_a_hung_one() {
        let disk = MemDisk::default();
        let store = simulated(&disk);
        disk.set_sync_delay(SECOND);
        store.write_durably(put(1)).await.unwrap();
        store.write(put(2)).await.unwrap();
        sleep(9 * SECOND).await;
        assert_eq!(store.sync_time(), SECOND);
        sleep(SECOND).await;
        assert_eq!(store.sync_time(), Duration::ZERO);

        disk.set_sync_delay(Duration::MAX);
        store.write_then(put(3), Box::new(drop)).await.unwrap();
        sleep(30 * SECOND).await;
        assert_eq!(store.sync_time(), 30 * SECOND);
        disk.set_sync_delay(Duration::ZERO);
        store.write_durably(put(4)).await.unwrap();
        assert_eq!(store.sync_time(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn writers_wait_while_a_hung_disk_keeps_the_queue_full() {
        let disk = MemDisk::default();
        let store = simulated(&disk);
        disk.set_sync_delay(Duration::MAX);
        let large = |key| {
            let (tree, key, value) = (Tree::Log, vec![key], vec![0; 1 << 20]);
            vec![Op::Put { tree, key, value }]
        };
        let mut accepted = 0;
        while timeout(SECOND, store.write(large(accepted))).await.is_ok() {
            accepted += 1;
            assert!(accepted <= 20);
        }
        disk.set_sync_delay(Duration::ZERO);
        store.write_durably(large(accepted)).await.unwrap();
        assert_eq!(keys(&disk), Vec::from_iter(0..=accepted));
    }

    #[tokio::test]
    async fn what_was_reported_durable_survives_a_power_cut() {
        let disk = MemDisk::default();
        let store = open(&disk);
        store.write(put(1)).await.unwrap();
        store.write_durably(put(2)).await.unwrap();
        store.write(put(3)).await.unwrap();
        store.drained().await;
        disk.cut_power(0);
        assert_eq!(keys(&disk), [1, 2]);
    }

    #[tokio::test]
    async fn a_write_after_sync_finds_everything_before_it_durable() {
        let disk = MemDisk::default();
        let store = open(&disk);
        store.write(put(1)).await.unwrap();
        store.write_after_sync(put(2)).await.unwrap();
        store.drained().await;
        disk.cut_power(0);
        assert_eq!(keys(&disk), [1]);
    }

    #[tokio::test]
    async fn the_first_failed_sync_is_final() {
        let disk = MemDisk::default();
        let store = open(&disk);
        let mut fatal = store.fatal().subscribe();
        disk.fail_next_sync();
        assert!(store.write_durably(put(1)).await.is_err());
        assert!(store.write_durably(put(2)).await.is_err());
        let fatal = fatal.wait_for(Option::is_some).await.unwrap().clone();
        assert!(fatal.unwrap().what.contains("sync"));
        disk.cut_power(0);
        assert_eq!(keys(&disk), Vec::<u8>::new());
    }

    #[tokio::test]
    async fn a_full_disk_is_final_and_says_so() {
        let disk = MemDisk::default();
        let store = open(&disk);
        disk.set_full(true);
        assert!(store.write_durably(put(1)).await.is_err());
        disk.set_full(false);
        assert!(store.write_durably(put(2)).await.is_err());
    }

    #[tokio::test]
    async fn closing_makes_everything_durable() {
        let disk = MemDisk::default();
        let store = open(&disk);
        store.write(put(9)).await.unwrap();
        store.close().await;
        disk.cut_power(0);
        assert_eq!(keys(&disk), [9]);
        assert!(store.write_durably(put(1)).await.is_err());
    }
}
