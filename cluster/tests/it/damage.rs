//! Tests that a damaged store is detected, reported and left unchanged, and that its member does
//! not vote again.

use crate::support::*;
use baton_cluster::codec::{Schema, encode};
use baton_cluster::keys::Keys;
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::kv::sled::SledEngine;
use baton_cluster::kv::writer::Opening;
use baton_cluster::kv::{KvError, Op, Tree};
use baton_cluster::{ClusterError, Storage};
use baton_model::command::Command;
use baton_model::level::LEVEL;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Creates a data directory with 300 committed changes, and shuts its member down cleanly.
async fn template(dir: &Path) {
    let cluster = single(Storage::Directory(dir.to_owned())).await.unwrap();
    for n in 0..300 {
        cluster.propose(change(n)).await.unwrap();
    }
    cluster.shutdown().await;
}

/// Every file below `dir`, with its content. The space that is reserved for a start has none.
fn content(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(content(&path));
        } else if !path.ends_with("store.copying/reserve") {
            files.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    files
}

/// Starts a member on `data` and asserts one of two outcomes. Either the member starts with all 300
/// changes, or it reports damage on two attempts in a row and changes no file. Returns whether
/// damage was reported.
async fn is_reported_as_damaged(data: &Path, what: &str) -> bool {
    let before = content(data);
    for _ in 0..2 {
        match single(Storage::Directory(data.to_owned())).await {
            Ok(cluster) => {
                cluster.linearizable().await.unwrap();
                assert!((0..300).all(|n| has(&cluster, n)), "{what}: silently lost");
                cluster.shutdown().await;
                return false;
            }
            Err(ClusterError::Unusable { detail, .. }) => {
                assert!(
                    content(data) == before,
                    "{what}: {detail}: a file was changed"
                );
            }
            Err(other) => panic!("{what}: {other:?}"),
        }
    }
    true
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_store_is_noticed() {
    let root = tempfile::tempdir().unwrap();
    let original = root.path().join("original");
    template(&original).await;
    let mut noticed = 0;
    for (n, keep) in [0, 1, 100, 4096, 20_000, 60_000].into_iter().enumerate() {
        let data = root.path().join(format!("cut-{n}"));
        copy(&original, &data);
        let db = fs::OpenOptions::new()
            .write(true)
            .open(data.join("store/db"))
            .unwrap();
        db.set_len(keep).unwrap();
        drop(db);
        noticed += u32::from(is_reported_as_damaged(&data, &format!("cut to {keep} bytes")).await);
    }
    assert_eq!(noticed, 6, "a cut that nobody noticed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_flipped_bit_is_noticed_or_harmless() {
    let root = tempfile::tempdir().unwrap();
    let original = root.path().join("original");
    template(&original).await;
    let bytes = fs::read(original.join("store/db")).unwrap();
    // sled extends the file to a whole segment; the written data is at the beginning, followed by
    // zeros.
    let live = bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    let mut noticed = 0;
    for n in 0..24 {
        let data = root.path().join(format!("flip-{n}"));
        copy(&original, &data);
        let place = live * (2 * n + 1) / 48;
        let mut flipped = bytes.clone();
        flipped[place] ^= 1 << (n % 8);
        fs::write(data.join("store/db"), flipped).unwrap();
        noticed += u32::from(
            is_reported_as_damaged(&data, &format!("bit flipped at {place} of {live}")).await,
        );
    }
    assert!(noticed > 0, "no flipped bit fell on live data");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_gone_or_exchanged_never_votes() {
    let root = tempfile::tempdir().unwrap();
    let original = root.path().join("original");
    let other = root.path().join("other");
    template(&original).await;
    template(&other).await;
    let gone = root.path().join("gone");
    copy(&original, &gone);
    fs::remove_dir_all(gone.join("store")).unwrap();
    let started = single(Storage::Directory(gone)).await;
    assert!(matches!(started, Err(ClusterError::Unusable { .. })));
    let emptied = root.path().join("emptied");
    copy(&original, &emptied);
    fs::remove_dir_all(emptied.join("store")).unwrap();
    fs::create_dir(emptied.join("store")).unwrap();
    assert!(is_reported_as_damaged(&emptied, "an empty store").await);
    let format = root.path().join("format");
    copy(&original, &format);
    fs::write(format.join("store/FORMAT"), "segment_size 512\n").unwrap();
    assert!(is_reported_as_damaged(&format, "another format").await);
}

/// A process that is killed while it starts can leave two things behind: an unfinished snapshot
/// file of sled, or a partly written store next to `store.before`, the copy made before opening.
/// The next start must recover from both.
#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_was_killed_costs_nothing() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    template(&data).await;
    fs::write(data.join("store/snap.FFFFFFFFFFFFFFFF.generating"), "half").unwrap();
    assert!(!is_reported_as_damaged(&data, "an unfinished snapshot").await);
    copy(&data.join("store"), &data.join("store.before"));
    fs::write(data.join("store/db"), "torn").unwrap();
    assert!(!is_reported_as_damaged(&data, "a start that tore the store").await);
    assert!(!data.join("store.before").exists());
}

/// Simulates a record from a newer version: its checksum is correct, but its content cannot be
/// decoded.
#[tokio::test(flavor = "multi_thread")]
async fn what_a_newer_version_wrote_is_no_damage() {
    let root = tempfile::tempdir().unwrap();
    template(root.path()).await;
    let engine = SledEngine::open(&root.path().join("store")).unwrap();
    let mut opening = Opening::new(
        Box::new(engine),
        MemDisk::default().device(),
        Keys::default(),
    );
    opening.load(Tree::Log, &mut |_, _| Ok(())).unwrap();
    let mut key = Vec::new();
    let visit = &mut |found: &[u8], _: &[u8]| {
        // Find the key of the first state record. The only key before it is the one-byte key of the
        // metadata.
        if key.len() <= 1 {
            key = found.to_vec();
        }
        Ok(())
    };
    opening.load(Tree::State, visit).unwrap();
    let value = encode(Schema::STATE_RECORD, &u32::MAX).unwrap();
    let tree = Tree::State;
    opening.clean(vec![Op::Put { tree, key, value }]).unwrap();
    drop(opening);
    let before = content(root.path());
    let older = single(Storage::Directory(root.path().to_owned())).await;
    let Some(ClusterError::Store { source, .. }) = older.err() else {
        panic!("it was read, or called damaged");
    };
    assert!(matches!(source, KvError::Newer { .. }), "{source}");
    assert!(content(root.path()) == before, "a file was changed");
}

/// A baton that is too old for the cluster's feature level (the version of its data format) exits
/// with an error that names the level, and damages nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_version_that_is_too_old_for_its_cluster_ends_and_says_so() {
    let root = tempfile::tempdir().unwrap();
    let storage = || Storage::Directory(root.path().to_owned());
    for start in 0..2 {
        let cluster = single(storage()).await.unwrap();
        if start == 0 {
            let raise = cluster.propose(Command::RaiseLevel(LEVEL + 1));
            drop(tokio::time::timeout(Duration::from_secs(1), raise).await);
        }
        let mut fatal = cluster.fatal();
        let fatal = tokio::time::timeout(DEADLINE, fatal.wait_for(Option::is_some)).await;
        let what = fatal.unwrap().unwrap().clone().unwrap().what;
        assert!(what.contains("feature level"), "{what}");
        cluster.shutdown().await;
    }
}
