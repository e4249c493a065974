//! An in-memory disk for simulation, with fault injection. A simulated power cut loses unsynced
//! writes.

use super::device::Device;
use super::{DiskUse, Durability, Engine, KvError, Op, Tree, Visit};
use crate::identity::Identity;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often a delayed sync or read checks whether the delay has changed.
const DELAY_CHECK: Duration = Duration::from_millis(10);

type Pairs = BTreeMap<(Tree, Vec<u8>), Vec<u8>>;

/// The extents of a value file, by offset.
type Extents = BTreeMap<u64, Arc<[u8]>>;

/// A disk that outlives the processes that attach to it. Clones are the same disk.
#[derive(Clone, Default)]
pub struct MemDisk(Arc<Mutex<Content>>);

#[derive(Default)]
struct Content {
    synced: Pairs,
    synced_values: Extents,
    value_reads: u64,
    reads_before_hang: Option<u64>,
    /// What is readable: `synced` with the buffered writes on top.
    current: Pairs,
    /// Buffered writes, oldest first.
    buffered: Vec<Vec<Op>>,
    /// The number of the latest call of `attach`. Only the engine with this number is allowed to
    /// write; an older engine belongs to a process that is gone.
    attachment: u64,
    fail_sync: bool,
    full: bool,
    available_bytes: Option<u64>,
    sync_delay: Duration,
    /// Only every n-th sync takes effect, though all report success. Zero disables this fault.
    sync_only_every: u64,
    syncs: u64,
    identity: Option<Identity>,
    /// The random number that identifies this data directory; see
    /// [`crate::identity::DataDir::seat`].
    seat: Option<u64>,
}

impl Content {
    fn apply(pairs: &mut Pairs, ops: &[Op]) {
        for op in ops {
            match op {
                Op::Put { tree, key, value } => {
                    pairs.insert((*tree, key.clone()), value.clone());
                }
                Op::Remove { tree, key } => {
                    pairs.remove(&(*tree, key.clone()));
                }
            }
        }
    }
}

impl MemDisk {
    fn content(&self) -> MutexGuard<'_, Content> {
        // Ignore poisoning: if a thread panicked while holding this lock, the test has already
        // failed.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the disk. Engines from earlier calls can no longer write.
    #[must_use]
    pub fn attach(&self) -> MemEngine {
        let mut content = self.content();
        content.attachment += 1;
        MemEngine {
            disk: self.clone(),
            attachment: content.attachment,
        }
    }

    /// Opens the value file, for the engine that was attached last.
    #[must_use]
    pub fn device(&self) -> Box<dyn Device> {
        let content = self.content();
        Box::new(MemDevice {
            disk: self.clone(),
            attachment: content.attachment,
            cache: Mutex::new(content.synced_values.clone()),
        })
    }

    /// How often the value file was read.
    #[must_use]
    pub fn value_reads(&self) -> u64 {
        self.content().value_reads
    }

    /// Lets reads of the value file block their thread while there were more than `reads` in all.
    pub fn set_reads_hanging_after(&self, reads: u64) {
        self.content().reads_before_hang = Some(reads);
    }

    /// Simulates a power cut: the attached engine can no longer write, and only the `kept` oldest
    /// buffered writes survive.
    pub fn cut_power(&self, kept: usize) {
        let mut content = self.content();
        content.attachment += 1;
        let mut synced = std::mem::take(&mut content.synced);
        for ops in content.buffered.drain(..).take(kept) {
            Content::apply(&mut synced, &ops);
        }
        content.current = synced.clone();
        content.synced = synced;
    }

    /// Makes the next sync fail. Its writes stay buffered, so a power cut would lose them.
    pub fn fail_next_sync(&self) {
        self.content().fail_sync = true;
    }

    /// Undoes [`Self::fail_next_sync`], unless that sync has failed already.
    pub fn cancel_failure(&self) {
        self.content().fail_sync = false;
    }

    /// Sets how long a sync takes, also the one in progress. With `Duration::MAX` the disk hangs.
    pub fn set_sync_delay(&self, delay: Duration) {
        self.content().sync_delay = delay;
    }

    /// Waits for as long as a sync takes.
    pub(super) async fn delay_sync(&self) {
        let started = Instant::now();
        loop {
            let left = self.content().sync_delay.saturating_sub(started.elapsed());
            if left.is_zero() {
                return;
            }
            sleep(left.min(DELAY_CHECK)).await;
        }
    }

    /// Sets whether writes fail because the disk is full.
    pub fn set_full(&self, full: bool) {
        self.content().full = full;
    }

    /// Sets the free space that the disk reports.
    pub fn set_available_bytes(&self, bytes: u64) {
        self.content().available_bytes = Some(bytes);
    }

    /// Makes only one in `every` syncs take effect, though all report success. The chaos tests
    /// inject this fault to show that they would detect a member that acknowledges Raft log entries
    /// before they are on disk.
    pub fn sync_only_every(&self, every: u64) {
        self.content().sync_only_every = every;
    }

    /// How many writes wait for a sync.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.content().buffered.len()
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        self.content().identity.clone()
    }

    pub(crate) fn set_identity(&self, identity: Identity) {
        self.content().identity = Some(identity);
    }

    pub(crate) fn seat(&self, generate: impl FnOnce() -> u64) -> u64 {
        *self.content().seat.get_or_insert_with(generate)
    }

    /// Erases the data and the member's identity (cluster id and conductor id), so that a new
    /// member can use the disk.
    pub(crate) fn clear(&self) {
        let mut content = self.content();
        content.synced.clear();
        content.synced_values.clear();
        content.current.clear();
        content.buffered.clear();
        content.identity = None;
        content.seat = None;
    }
}

/// One process's use of a [`MemDisk`].
pub struct MemEngine {
    disk: MemDisk,
    attachment: u64,
}

fn io(attempt: &'static str, kind: io::ErrorKind) -> KvError {
    KvError::Io {
        attempt,
        source: kind.into(),
    }
}

impl Engine for MemEngine {
    fn load(&mut self, tree: Tree, visit: &mut Visit<'_>) -> Result<(), KvError> {
        let pairs = self.disk.content().current.clone();
        for ((found, key), value) in &pairs {
            if *found == tree {
                visit(key, value)?;
            }
        }
        Ok(())
    }

    fn write(&mut self, ops: Vec<Op>, durability: Durability) -> Result<(), KvError> {
        let mut content = self.disk.content();
        if content.attachment != self.attachment {
            return Err(io("write, the power was cut", io::ErrorKind::BrokenPipe));
        }
        if content.full && !ops.is_empty() {
            return Err(io("write", io::ErrorKind::StorageFull));
        }
        Content::apply(&mut content.current, &ops);
        content.buffered.push(ops);
        if durability == Durability::Synced {
            if std::mem::take(&mut content.fail_sync) {
                return Err(io("sync", io::ErrorKind::Other));
            }
            content.syncs += 1;
            if content.sync_only_every > 0 && !content.syncs.is_multiple_of(content.sync_only_every)
            {
                return Ok(());
            }
            let buffered = std::mem::take(&mut content.buffered);
            for ops in &buffered {
                Content::apply(&mut content.synced, ops);
            }
        }
        Ok(())
    }

    fn maintain(&mut self, _: u64) -> Result<bool, KvError> {
        Ok(false)
    }

    fn disk_use(&self) -> DiskUse {
        let content = self.disk.content();
        let sizes = content
            .current
            .iter()
            .map(|((_, key), value)| key.len() + value.len());
        DiskUse {
            bytes: sizes.sum::<usize>() as u64,
            unreserved_bytes: 0,
        }
    }
}

/// The worst case of a file: a write is durable only after a sync, but a discard at once.
struct MemDevice {
    disk: MemDisk,
    attachment: u64,
    cache: Mutex<Extents>,
}

impl MemDevice {
    fn cache(&self) -> MutexGuard<'_, Extents> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Device for MemDevice {
    fn read(&self, offset: u64, _: usize) -> io::Result<Vec<u8>> {
        self.disk.content().value_reads += 1;
        let hangs = |content: &Content| {
            content
                .reads_before_hang
                .is_some_and(|reads| content.value_reads > reads)
        };
        while hangs(&self.disk.content()) {
            std::thread::park_timeout(DELAY_CHECK);
        }
        Ok(self
            .cache()
            .get(&offset)
            .map_or(Vec::new(), |bytes| bytes.to_vec()))
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.discard(offset..offset + bytes.len() as u64);
        self.cache().insert(offset, bytes.into());
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut content = self.disk.content();
        if content.attachment != self.attachment {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        if content.full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        content.synced_values = self.cache().clone();
        Ok(())
    }

    fn discard(&self, range: Range<u64>) {
        let is_outside = |start: &u64, bytes: &mut Arc<[u8]>| {
            *start >= range.end || start + bytes.len() as u64 <= range.start
        };
        self.cache().retain(is_outside);
        let mut content = self.disk.content();
        if content.attachment == self.attachment {
            content.synced_values.retain(is_outside);
        }
    }

    fn end(&self) -> io::Result<u64> {
        Ok(self
            .cache()
            .last_key_value()
            .map_or(0, |(start, bytes)| start + bytes.len() as u64))
    }

    fn disk_bytes(&self) -> u64 {
        self.cache().values().map(|bytes| bytes.len() as u64).sum()
    }

    fn available_bytes(&self) -> u64 {
        self.disk.content().available_bytes.unwrap_or(u64::MAX)
    }
}
