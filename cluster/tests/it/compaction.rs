//! sled's file is replaced by a smaller one while the store is in use.

use crate::support::copy;
use baton_cluster::kv::sled::SledEngine;
use baton_cluster::kv::{Durability, Engine, Op, Tree};
use baton_config::resources::resident_bytes;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

type Content = BTreeMap<(Tree, Vec<u8>), Vec<u8>>;

/// Writes values of the given sizes to the store and to `expected`. Size 0 removes a key.
fn write(engine: &mut SledEngine, expected: &mut Content, sizes: impl Iterator<Item = (u16, u16)>) {
    let op = |(number, size): (u16, u16)| {
        let tree = [Tree::Log, Tree::State][usize::from(number % 2)];
        let (key, value) = (number.to_be_bytes().to_vec(), vec![1; size.into()]);
        if size == 0 {
            expected.remove(&(tree, key.clone()));
            return Op::Remove { tree, key };
        }
        expected.insert((tree, key.clone()), value.clone());
        Op::Put { tree, key, value }
    };
    engine
        .write(sizes.map(op).collect(), Durability::Synced)
        .unwrap();
}

/// Returns what a start would find if the process were killed now.
fn after_a_kill(store: &Path) -> Content {
    let dir = tempfile::tempdir().unwrap();
    copy(store, dir.path());
    let (mut engine, mut found) = (SledEngine::open(dir.path()).unwrap(), Content::new());
    for tree in [Tree::Log, Tree::State] {
        let mut visit = |key: &[u8], value: &[u8]| {
            found.insert((tree, key.to_vec()), value.to_vec());
            Ok(())
        };
        engine.load(tree, &mut visit).unwrap();
    }
    found
}

#[test]
fn a_compaction_keeps_the_writes_between_its_steps() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let (mut engine, mut expected) = (SledEngine::open(&store).unwrap(), Content::new());
    for size in [8000, 10] {
        for first in (0..3000).step_by(100) {
            write(
                &mut engine,
                &mut expected,
                (first..first + 100).map(|key| (key, size)),
            );
        }
    }
    let (before, mut steps) = (engine.disk_use().bytes, 0);
    let beyond_slack = std::fs::metadata(store.join("db")).unwrap().len() - (32 << 20);
    assert!(!engine.maintain(beyond_slack / 2).unwrap());
    assert!(engine.maintain(beyond_slack / 4).unwrap());
    while engine.maintain(100_000).unwrap() {
        steps += 1;
        let changes = (steps..3100).step_by(7).map(|key| (key, key % 3 * steps));
        write(&mut engine, &mut expected, changes);
        assert!(after_a_kill(&store) == expected, "step {steps}");
    }
    let after = engine.disk_use().bytes;
    assert!(
        steps > 4 && after < before / 4,
        "{steps} steps, from {before} to {after} bytes"
    );
}

#[test]
#[ignore = "slow"]
fn a_compaction_does_not_load_the_store_into_memory() {
    const IS_ALONE: &str = "BATON_TEST_IS_ALONE";
    // Under `cargo test`, the memory of other tests would count.
    if std::env::var_os(IS_ALONE).is_none() {
        let child = Command::new(std::env::current_exe().unwrap())
            .arg("compaction::a_compaction_does_not_load_the_store_into_memory")
            .args(["--exact", "--include-ignored"])
            .env(IS_ALONE, "1")
            .output();
        let report = String::from_utf8(child.unwrap().stdout).unwrap();
        assert!(report.contains("1 passed"), "{report}");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let mut engine = SledEngine::open(&store).unwrap();
    for first in (0..40_000).step_by(200) {
        let sizes = (first..first + 200).map(|key| (key, 4000));
        write(&mut engine, &mut Content::new(), sizes);
    }
    std::fs::write(store.with_extension("compact"), "").unwrap();
    let (before, mut samples) = (resident_bytes().unwrap(), Vec::new());
    while engine.maintain(160_000_000).unwrap() {
        samples.push(resident_bytes().unwrap().saturating_sub(before) >> 20);
    }
    assert!(samples.len() > 100, "the store was not copied");
    let growth = samples.into_iter().max().unwrap();
    // A fifth of the store. The buffer and the cache of a second sled take about 15 MiB.
    assert!(growth < 32, "the memory grew by {growth} MiB");
}
