//! The storage engine on sled 0.34.7, with the rules that make it crash-safe. Power-cut tests
//! showed each rule to be necessary.
//!
//! - sled's `flush()` writes but does not fsync on Linux, so a second handle on the data file is
//!   synced after each flush.
//! - sled allocates its data file in segments, and keeps the values in pages. It stores a page
//!   larger than a quarter of a segment as a separate file in `blobs/`, and never syncs that file.
//!   So segments are 8 MiB, large values are split by [`super::Chunked`], and `blobs/` must
//!   stay empty.
//! - The segment size of a store can never change; it is recorded in the `FORMAT` file and checked
//!   before opening.
//! - Opening a damaged store can fail or panic. If a read fails during recovery, sled assumes that
//!   its own log ends there, and overwrites the rest. So the caller keeps a copy of the store until
//!   the store has been read ([`super::safety_copy`]).
//! - If a crash interrupts sled while it writes one of its own snapshot files, sled would later use
//!   the incomplete file as the newest snapshot. So such a file is removed before opening.
//! - A batch is atomic within one tree only, and not after a panic or an error (`super::journal`).
//! - If the write of a batch's marker fails, sled does not wake the thread that waits in `flush()`.
//! - sled frees replaced pages only now and then, and a limited number each time. With large
//!   batches it falls behind by gigabytes, so each write frees what the earlier ones left.
//! - sled's file does not shrink, so `compaction` replaces it.
//! - Only baton's writer thread flushes; sled's periodic flush is off.
//! - If the end of sled's data is damaged or cut off, sled silently drops the writes that were
//!   there. To detect this, every synced write increments a counter in the store. After the sync,
//!   the counter is also written to the `MARK` file, without syncing that file. If a store opens
//!   with a lower counter than `MARK` has, the store has lost acknowledged writes.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on the store's thread")
)]

mod compaction;

use super::device::STAT_BLOCK;
use super::journal::{Journal, Position};
use super::safety_copy::{SafetyCopy, sync_dir};
use super::{BATCH_BYTES_MAX, DiskUse, Durability, Engine, KvError, Op, Tree, Visit, failed};
use rustix::fs::Dir;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

/// The size of a segment of sled's data file: sixteen times the default. sled keeps values in
/// pages, and does not sync a page larger than a quarter of a segment. With 8 MiB, pages of up to 2
/// MiB are synced.
const SEGMENT_SIZE: usize = 8 << 20;

/// The size of sled's cache. With less, a large batch evicts its own pages, and waits for the disk
/// to read them again. More is not needed, because baton keeps all current data in memory. It would
/// also count twice: a compaction fills a second cache, and the allocator keeps that memory.
const CACHE_BYTES: u64 = 2 * BATCH_BYTES_MAX as u64;

/// The number of syncs between two checks that the `blobs` directory is empty. Under light load,
/// 1024 syncs take about a minute.
const BLOB_CHECK_EVERY: u32 = if cfg!(debug_assertions) { 1 } else { 1024 };

/// The number of attempts to take sled's file lock. With `LOCK_PAUSE` between them, they take ten
/// seconds. The threads of a just-closed sled instance need only a fraction of that time to end and
/// release the lock.
const LOCK_ATTEMPTS: u32 = 500;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// The content of the `FORMAT` file of a store.
const FORMAT: &str = "baton-store 1\nengine sled 0.34\nsegment_size 8388608\n";
const FORMAT_FILE: &str = "FORMAT";
const BLOBS: &str = "blobs";
/// The file that holds the write counter as of the last sync, and a checksum of the counter.
const MARK_FILE: &str = "MARK";
const COUNT_KEY: &[u8] = b"count";
/// The key of the [`Position`] after the last write without a sync.
const BUFFERED_KEY: &[u8] = b"buffered";

/// How long a write error can stay unnoticed: less than a takeover takes.
const ERROR_CHECK_EVERY: Duration = Duration::from_millis(250);

/// Largest stored value. A page stays under 2 MiB with values of up to about 120 KiB.
const VALUE_MAX: usize = 64 << 10;

/// A store in a directory.
pub struct SledEngine {
    dir: PathBuf,
    db: ::sled::Db,
    log: ::sled::Tree,
    state: ::sled::Tree,
    count_tree: ::sled::Tree,
    position: Position,
    journal: Journal,
    mark: File,
    /// Our own handle on sled's data file, for the fsync that sled leaves out.
    file: File,
    /// Kept open, so that a write never needs a new file descriptor.
    blobs: Dir,
    until_blob_check: u32,
    compaction: compaction::Compaction,
    /// See [`watch_errors`].
    watchdog: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

/// Starts a thread that wakes the writer after one of sled's own threads has failed to write. It
/// ends when the sender is dropped.
fn watch_errors(db: ::sled::Db) -> io::Result<(mpsc::Sender<()>, JoinHandle<()>)> {
    let (sender, stop) = mpsc::channel();
    let watch = move || {
        while stop.recv_timeout(ERROR_CHECK_EVERY) == Err(RecvTimeoutError::Timeout) {
            if db.context.global_error().is_err() {
                // This fails at once, and so does then every flush that is waiting.
                drop(db.flush());
            }
        }
    };
    let thread = std::thread::Builder::new().name("baton-watchdog".to_owned());
    Ok((sender, thread.spawn(watch)?))
}

fn from_sled(attempt: &'static str) -> impl FnOnce(::sled::Error) -> KvError {
    move |error| match error {
        ::sled::Error::Io(source) => failed(attempt)(source),
        ::sled::Error::Corruption { .. } => {
            KvError::damaged(format!("could not {attempt}: a page fails its checksum"))
        }
        ::sled::Error::CollectionNotFound(_)
        | ::sled::Error::Unsupported(_)
        | ::sled::Error::ReportableBug(_) => {
            KvError::damaged(format!("could not {attempt}: {error}"))
        }
    }
}

impl SledEngine {
    /// Opens the store in `dir`, creating it if the directory is empty or missing.
    ///
    /// # Errors
    /// [`KvError::Damaged`] if the existing store cannot be opened, [`KvError::Busy`] if another
    /// process has it open.
    pub fn open(dir: &Path) -> Result<Self, KvError> {
        prepare(dir)?;
        // If this process has just closed the store, sled's background threads may still hold its
        // file lock, so retry. The holder is never another process, because baton's own lock on the
        // data directory keeps other processes out.
        for _ in 1..LOCK_ATTEMPTS {
            match Self::open_once(dir) {
                Err(KvError::Busy) => std::thread::park_timeout(LOCK_PAUSE),
                outcome @ (Ok(_) | Err(_)) => return outcome,
            }
        }
        Self::open_once(dir)
    }

    fn open_once(dir: &Path) -> Result<Self, KvError> {
        let opened = catch_unwind(AssertUnwindSafe(|| open_trees(dir)));
        let (db, log, state, count_tree) = match opened {
            Ok(Ok(trees)) => trees,
            // If its file lock is taken, sled fails at once with an I/O error. Only the message
            // distinguishes that error from others.
            Ok(Err(::sled::Error::Io(error))) if error.to_string().contains("lock") => {
                return Err(KvError::Busy);
            }
            // An OS error code means that the operating system failed, not that the store is
            // damaged. For a partly written file, sled returns an I/O error without such a code.
            Ok(Err(::sled::Error::Io(error))) if error.raw_os_error().is_some() => {
                return Err(failed("open its files")(error));
            }
            Ok(Err(error)) => {
                return Err(KvError::damaged(format!("it does not open: {error}")));
            }
            Err(panic) => {
                return Err(KvError::damaged(format!(
                    "it does not open: {}",
                    panic_text(panic.as_ref())
                )));
            }
        };
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(dir.join("db"))
            .map_err(failed("open its data file"))?;
        let mark = OpenOptions::new()
            .read(true)
            .write(true)
            .open(dir.join(MARK_FILE))
            .map_err(failed("open its MARK file"))?;
        let blobs = fs::create_dir_all(dir.join(BLOBS))
            .and_then(|()| Ok(Dir::new(File::open(dir.join(BLOBS))?)?))
            .map_err(failed("open its directory of large pages"))?;
        let mut engine = Self {
            journal: Journal::open(dir).map_err(failed("open its journal"))?,
            watchdog: Some(watch_errors(db.clone()).map_err(failed("start a thread"))?),
            blobs,
            dir: dir.to_owned(),
            db,
            log,
            state,
            count_tree,
            position: Position::default(),
            mark,
            file,
            until_blob_check: 0,
            compaction: compaction::Compaction::default(),
        };
        engine.check_mark()?;
        guarded_write(|| engine.replay())?;
        sync_dir(dir)?;
        if let Some(parent) = dir.parent() {
            sync_dir(parent)?;
        }
        Ok(engine)
    }

    const fn tree(&self, tree: Tree) -> &::sled::Tree {
        match tree {
            Tree::Log => &self.log,
            Tree::State => &self.state,
        }
    }

    /// Loads the write counter, and fails if it is lower than the counter in the `MARK` file.
    fn check_mark(&mut self) -> Result<(), KvError> {
        let stored = guarded(|| self.count_tree.get(COUNT_KEY).map_err(from_sled("read")))?;
        self.position.synced = match stored {
            None => 0,
            Some(bytes) => <[u8; 8]>::try_from(&*bytes)
                .map(u64::from_be_bytes)
                .map_err(|_| KvError::damaged("its count of writes is unreadable"))?,
        };
        let mut noted = [0; 12];
        match self.mark.read_exact_at(&mut noted, 0) {
            // The file is too short. Use zeros, which fail the checksum test below.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => noted = [0; 12],
            read => read.map_err(failed("read its MARK file"))?,
        }
        let [a, b, c, d, e, f, g, h, crc @ ..] = noted;
        let count = [a, b, c, d, e, f, g, h];
        if crc != crc32fast::hash(&count).to_be_bytes() {
            return Err(KvError::damaged(format!(
                "its {MARK_FILE} file is unreadable"
            )));
        }
        let noted = u64::from_be_bytes(count);
        if self.position.synced < noted {
            return Err(KvError::damaged(format!(
                "it holds {} synced writes, {noted} were made: its newest writes are lost",
                self.position.synced
            )));
        }
        Ok(())
    }

    /// Completes the batch that the last process was writing, if any.
    fn replay(&mut self) -> Result<(), KvError> {
        let stored = self
            .count_tree
            .get(BUFFERED_KEY)
            .map_err(from_sled("read"))?;
        let position = stored
            .and_then(|bytes| Position::decode(&mut &*bytes))
            .filter(|stored| stored.synced == self.position.synced)
            .unwrap_or(self.position);
        let ops = self.journal.read(position);
        self.apply(ops.map_err(failed("read its journal"))?)?;
        self.sync()?;
        self.journal.clear().map_err(failed("clear its journal"))
    }

    /// Makes everything written so far durable.
    fn sync(&mut self) -> Result<(), KvError> {
        self.position.synced += 1;
        self.position.buffered = 0;
        self.count_tree
            .insert(COUNT_KEY, &self.position.synced.to_be_bytes())
            .map_err(from_sled("count a write"))?;
        self.db.flush().map_err(from_sled("flush"))?;
        self.file
            .sync_data()
            .map_err(failed("sync its data file"))?;
        self.mark
            .write_all_at(&mark(self.position.synced), 0)
            .map_err(failed("write its MARK file"))?;
        if self.until_blob_check == 0 {
            self.until_blob_check = BLOB_CHECK_EVERY;
            self.assert_no_blobs()?;
        }
        self.until_blob_check -= 1;
        Ok(())
    }

    fn assert_no_blobs(&mut self) -> Result<(), KvError> {
        self.blobs.rewind();
        let mut entries = self.blobs.by_ref().map_while(Result::ok);
        if entries.any(|entry| ![c".", c".."].contains(&entry.file_name())) {
            return Err(KvError::Rule {
                detail: "a page became too large to be synced; its directory of large pages is not empty"
                    .to_owned(),
            });
        }
        Ok(())
    }

    fn write_inner(&mut self, ops: Vec<Op>, durability: Durability) -> Result<(), KvError> {
        for op in &ops {
            if let Op::Put { tree, value, .. } = op
                && value.len() > VALUE_MAX
            {
                let detail = format!("a value of {} bytes in the {tree:?} tree", value.len());
                return Err(KvError::Rule { detail });
            }
        }
        self.journal
            .write(self.position, &ops)
            .map_err(failed("write its journal"))?;
        self.apply(ops)?;
        if durability == Durability::Synced {
            return self.sync();
        }
        self.position.buffered += 1;
        let counted = self.count_tree.insert(BUFFERED_KEY, self.position.encode());
        counted.map(drop).map_err(from_sled("count a write"))
    }

    fn apply(&self, ops: Vec<Op>) -> Result<(), KvError> {
        let mut batches: [Option<::sled::Batch>; 2] = [None, None];
        free_replaced_pages(ops.len());
        for op in ops {
            let (Op::Put { tree, .. } | Op::Remove { tree, .. }) = op;
            let batch = batches[usize::from(tree == Tree::State)].get_or_insert_default();
            match op {
                Op::Put { key, value, .. } => batch.insert(key, value),
                Op::Remove { key, .. } => batch.remove(key),
            }
        }
        // Write the log tree first, so that the state on disk never contains the effect of a Raft
        // log entry that is not on disk.
        for (tree, batch) in [Tree::Log, Tree::State].into_iter().zip(batches) {
            if let Some(batch) = batch {
                self.tree(tree)
                    .apply_batch(batch)
                    .map_err(from_sled("write a batch"))?;
            }
        }
        Ok(())
    }
}

/// Frees the memory that about this many earlier operations have left behind. One round frees up to
/// 512 objects, and an operation leaves only a few.
fn free_replaced_pages(ops: usize) {
    for _ in 0..=ops / 32 {
        crossbeam_epoch::pin().flush();
    }
}

/// Returns the content of the `MARK` file: `count` and its CRC-32.
fn mark(count: u64) -> [u8; 12] {
    let count = count.to_be_bytes();
    let mut content = [0; 12];
    content[..8].copy_from_slice(&count);
    content[8..].copy_from_slice(&crc32fast::hash(&count).to_be_bytes());
    content
}

type Trees = (::sled::Db, ::sled::Tree, ::sled::Tree, ::sled::Tree);

fn open_trees(dir: &Path) -> Result<Trees, ::sled::Error> {
    let db = ::sled::Config::default()
        .path(dir)
        .mode(::sled::Mode::HighThroughput)
        .cache_capacity(CACHE_BYTES)
        .segment_size(SEGMENT_SIZE)
        .flush_every_ms(None)
        .open()?;
    let log = db.open_tree("log")?;
    let state = db.open_tree("state")?;
    let count = db.open_tree("count")?;
    Ok((db, log, state, count))
}

/// Removes sled's snapshot files that a process did not finish writing. sled would use such a file
/// as the newest snapshot.
fn remove_unfinished(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|word| word == "generating") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Makes sure that `dir` exists and is of the format that this code reads.
fn prepare(dir: &Path) -> Result<(), KvError> {
    fs::create_dir_all(dir).map_err(failed("create its directory"))?;
    remove_unfinished(dir).map_err(failed("remove an unfinished snapshot"))?;
    let path = dir.join(FORMAT_FILE);
    match fs::read_to_string(&path) {
        Ok(text) if text == FORMAT => Ok(()),
        Ok(text) => Err(KvError::damaged(format!(
            "its {FORMAT_FILE} file says `{}`",
            text.escape_debug().take(80).collect::<String>()
        ))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            if dir
                .join("db")
                .try_exists()
                .map_err(failed("look for its data file"))?
            {
                return Err(KvError::damaged(format!(
                    "its {FORMAT_FILE} file is missing"
                )));
            }
            // Write the `FORMAT` file last, so that a directory that has this file is complete.
            File::create(dir.join(MARK_FILE))
                .and_then(|mut file| file.write_all(&mark(0)).and_then(|()| file.sync_all()))
                .map_err(failed("create its MARK file"))?;
            let mut file = File::create(&path).map_err(failed("create its FORMAT file"))?;
            file.write_all(FORMAT.as_bytes())
                .and_then(|()| file.sync_all())
                .map_err(failed("write its FORMAT file"))?;
            sync_dir(dir)
        }
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(KvError::damaged(format!(
            "its {FORMAT_FILE} file is no text"
        ))),
        Err(error) => Err(failed("read its FORMAT file")(error)),
    }
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> &str {
    panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("the engine panicked")
}

/// Converts a panic into `KvError::Damaged`, because sled also panics on damage that it finds after
/// opening.
fn guarded<T>(attempt: impl FnOnce() -> Result<T, KvError>) -> Result<T, KvError> {
    catch_unwind(AssertUnwindSafe(attempt))
        .unwrap_or_else(|panic| Err(KvError::damaged(panic_text(panic.as_ref()))))
}

/// Converts a panic into an I/O error. During a write it is no sign of damage: sled also panics if
/// it cannot allocate memory.
fn guarded_write(attempt: impl FnOnce() -> Result<(), KvError>) -> Result<(), KvError> {
    catch_unwind(AssertUnwindSafe(attempt)).unwrap_or_else(|panic| {
        let error = io::Error::other(panic_text(panic.as_ref()));
        Err(failed("write")(error))
    })
}

/// Syncs the `MARK` file when the store is closed.
impl Drop for SledEngine {
    fn drop(&mut self) {
        // If this sync fails, `MARK` may keep an older counter. The next start then might miss lost
        // writes, but it never reports a loss that did not happen.
        self.mark.sync_data().ok();
        if let Some((stop, thread)) = self.watchdog.take() {
            drop(stop);
            drop(thread.join());
        }
    }
}

impl Engine for SledEngine {
    fn load(&mut self, tree: Tree, visit: &mut Visit<'_>) -> Result<(), KvError> {
        let tree = self.tree(tree).clone();
        guarded(move || {
            for pair in &tree {
                let (key, value) = pair.map_err(from_sled("read"))?;
                visit(&key, &value)?;
            }
            Ok(())
        })
    }

    fn write(&mut self, ops: Vec<Op>, durability: Durability) -> Result<(), KvError> {
        self.write_to_copy(&ops);
        let written = guarded_write(|| self.write_inner(ops, durability));
        written.inspect_err(|_| drop(self.journal.sync()))
    }

    fn maintain(&mut self, live_bytes: u64) -> Result<bool, KvError> {
        self.compact(live_bytes)
    }

    fn disk_use(&self) -> DiskUse {
        // Count allocated blocks, not file lengths: sled extends the file for a segment before
        // writing it.
        let files = fs::read_dir(&self.dir).into_iter().flatten();
        let blocks = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.blocks()));
        DiskUse {
            bytes: blocks.sum::<u64>() * STAT_BLOCK,
            unreserved_bytes: SafetyCopy::of(&self.dir).unreserved_bytes(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    #[test]
    fn the_memory_of_large_batches_is_freed() {
        let dir = tempfile::tempdir().unwrap();
        let mut engine = SledEngine::open(dir.path()).unwrap();
        let mut write = |batch: u8| {
            let put = |number: u16| Op::Put {
                tree: Tree::State,
                key: [&[batch], &number.to_be_bytes()[..]].concat(),
                value: vec![0; 8],
            };
            let ops = (0..2000).map(put).collect();
            engine.write(ops, Durability::Synced).unwrap();
        };
        (0..10).for_each(&mut write);
        // Objects are freed in order, so this runs after all that the batches have left.
        let is_freed = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_freed);
        crossbeam_epoch::pin().defer(move || flag.store(true, Ordering::Relaxed));
        (10..15).for_each(&mut write);
        assert!(is_freed.load(Ordering::Relaxed));
    }
}
