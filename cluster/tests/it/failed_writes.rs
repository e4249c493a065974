//! A panic, a failed allocation or an I/O error during a write to sled leaves the batch whole or
//! absent. This test binary starts itself as the child process that has the fault.

use crate::support::copy;
use baton_cluster::kv::sled::SledEngine;
use baton_cluster::kv::{Durability, Engine, Op, Tree};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Enough keys for several of sled's pages, and for a batch that crosses into a new segment.
const KEYS: u8 = 40;

/// Overwrites most keys with `version`, and removes the others.
fn batch(version: u8) -> Vec<Op> {
    let op = |number: u8| {
        let (tree, key, value) = (Tree::State, vec![number], vec![version; 40_000]);
        if number % 8 == version {
            Op::Remove { tree, key }
        } else {
            Op::Put { tree, key, value }
        }
    };
    (0..KEYS).map(op).collect()
}

/// Returns the version of the batch that the store has; `None` for parts of two.
fn stored_version(dir: &Path) -> Option<u8> {
    let mut found = BTreeMap::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        found.insert(key[0], value[0]);
        Ok(())
    };
    SledEngine::open(dir)
        .unwrap()
        .load(Tree::State, &mut visit)
        .unwrap();
    let version = *found.values().next()?;
    let whole = (0..KEYS)
        .filter(|key| key % 8 != version)
        .map(|key| (key, version));
    whole.eq(found).then_some(version)
}

/// Panics at one of the messages that sled logs in the writing thread.
struct PanickingLogger(AtomicI64, std::thread::ThreadId);

impl log::Log for PanickingLogger {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, _: &log::Record<'_>) {
        if std::thread::current().id() == self.1 {
            assert!(self.0.fetch_sub(1, Ordering::Relaxed) != 0, "injected");
        }
    }

    fn flush(&self) {}
}

/// Acts as the child process and exits, if `inject` has started this process.
fn exit_if_child() {
    let variable = |name| std::env::var_os(name)?.into_string().ok();
    let Some(dir) = variable("FAULT_STORE") else {
        return;
    };
    let mut engine = SledEngine::open(dir.as_ref()).unwrap();
    let batches = [
        (batch(1), Durability::Buffered),
        (batch(2), Durability::Synced),
    ];
    if variable("FAULT").unwrap() == "panic" {
        let at = AtomicI64::new(variable("FAULT_AT").unwrap().parse().unwrap());
        let logger = PanickingLogger(at, std::thread::current().id());
        log::set_logger(Box::leak(Box::new(logger))).unwrap();
        log::set_max_level(log::LevelFilter::Trace);
    }
    std::env::set_current_dir("/").unwrap();
    let written = batches
        .into_iter()
        .try_for_each(|(ops, durability)| engine.write(ops, durability));
    // The worst case is that sled writes what it has buffered. After some faults it cannot.
    let (closing, closed) = std::sync::mpsc::channel::<()>();
    std::thread::spawn(move || drop((engine, closing)));
    closed.recv_timeout(Duration::from_millis(500)).ok();
    std::process::exit(written.is_err().into());
}

/// Injects `fault` at every `step`-th opportunity. Returns whether sled by itself, without the
/// journal, has kept a part of a batch.
fn inject(fault: &str, step: usize) -> bool {
    let root = tempfile::tempdir().unwrap();
    let [library, original] = ["faults.so", "original"].map(|name| root.path().join(name));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/failed_writes.c");
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", source, "-o"])
        .arg(&library)
        .status();
    assert!(built.unwrap().success());
    SledEngine::open(&original)
        .unwrap()
        .write(batch(0), Durability::Synced)
        .unwrap();
    let mut has_torn = false;
    for at in (0..).step_by(step) {
        let round = tempfile::tempdir().unwrap();
        let [store, bare] = ["store", "bare"].map(|name| round.path().join(name));
        copy(&original, &store);
        let child = Command::new(std::env::current_exe().unwrap())
            .arg("failed_writes::a_panic_leaves_a_batch_whole_or_absent")
            .args(["--exact", "--include-ignored", "--nocapture"])
            .envs([("LD_PRELOAD", &library), ("FAULT_STORE", &store)])
            .envs([
                ("FAULT", fault),
                ("FAULT_AT", &at.to_string()),
                ("RUST_BACKTRACE", "0"),
            ])
            .output()
            .unwrap();
        if !has_torn {
            copy(&store, &bare);
            std::fs::remove_file(bare.join("JOURNAL")).unwrap();
            has_torn = stored_version(&bare).is_none();
        }
        let version = stored_version(&store);
        assert!(version.is_some(), "{fault} {at} left a part of a batch");
        assert!(
            !child.status.success() || version == Some(2),
            "{fault} {at} lost a write"
        );
        if !format!("{child:?}").contains("injected") {
            assert!(at > 0 && child.status.success(), "{fault} {at}: {child:?}");
            break;
        }
    }
    has_torn
}

#[test]
fn a_panic_leaves_a_batch_whole_or_absent() {
    exit_if_child();
    assert!(inject("panic", 61), "no panic was inside a batch");
}

#[test]
fn a_failed_allocation_leaves_a_batch_whole_or_absent() {
    inject("allocation", 17);
    inject("buffer", 1);
}

#[test]
fn an_io_error_leaves_a_batch_whole_or_absent() {
    assert!(inject("read", 7), "no read was inside a batch");
    inject("write", 1);
    inject("sync", 1);
}

/// An older version ignores the journal, and so leaves one that is out of date.
#[test]
fn an_outdated_journal_is_ignored() {
    for durability in [Durability::Buffered, Durability::Synced] {
        let dir = tempfile::tempdir().unwrap();
        let journal = dir.path().join("JOURNAL");
        let mut engine = SledEngine::open(dir.path()).unwrap();
        engine.write(batch(1), durability).unwrap();
        let outdated = std::fs::read(&journal).unwrap();
        engine.write(batch(2), Durability::Buffered).unwrap();
        drop(engine);
        std::fs::write(journal, outdated).unwrap();
        assert_eq!(stored_version(dir.path()), Some(2));
    }
}
