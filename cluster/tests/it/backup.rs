//! Tests of backing up a running cluster and of restoring the backup as a new cluster.

use crate::support::*;
use baton_cluster::keys::{Keys, new_key};
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::{BackupError, Cluster, ClusterError, Compaction, Storage};
use baton_engine::EngineRules;
use baton_model::apply::leave_backup;
use baton_model::command::{Command, Reply};
use baton_model::ids::{ConductorId, NodeId, WallMs};
use baton_model::json::Json;
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::port::cluster::{ClusterStatus, Members};
use std::path::Path;
use uuid::Uuid;

pub(crate) async fn backup_of(cluster: &Cluster) -> Vec<u8> {
    let parts: Vec<Vec<u8>> = cluster.backup(false).await.unwrap().collect();
    parts.concat()
}

fn target(dir: &Path, address: &str) -> baton_cluster::Options {
    options("restored", Storage::Directory(dir.to_owned()), address)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a_running_cluster_becomes_a_new_cluster_with_every_node() {
    let dir = tempfile::tempdir().unwrap();
    let founders = Founders::start(3, directories(dir.path()), Compaction::default()).await;
    for n in 1..=40 {
        founders.get(1).propose(node(n)).await.unwrap();
    }
    founders.get(1).propose(change(1)).await.unwrap();
    let mut busy = NodeRecord::new(NodeId(Uuid::from_u128(41)), "ipmi".into(), WallMs(1));
    busy.provision_state = ProvisionState::CleanWait;
    busy.power_state = Some(PowerState::On);
    let create = Command::NodeCreate(Box::new(busy));
    let Reply::Done { index: last, .. } = founders.get(1).propose(create).await.unwrap() else {
        panic!("the node was refused");
    };
    // A backup can be taken on any member, and contains everything that was acknowledged.
    let follower = founders.leader().await % 3 + 1;
    let backup = backup_of(founders.get(follower)).await;
    // The leader can write log entries of its own at any time: one that raises the feature level
    // (the version of the data format) soon after the start, and one after each election. So the
    // log index of the backup is only known within a range.
    founders.get(1).linearizable().await.unwrap();
    let indexes = last.0..=*founders.get(1).applied().borrow();
    let mut old: Vec<NodeRecord> = {
        let state = founders.get(1).state();
        let state = state.read();
        state.nodes().map(|node| (**node).clone()).collect()
    };
    // After a restore, it is unknown what happened to the machines since the backup. So a restore
    // clears each node's power state and fails any operation that was running, such as cleaning.
    let busy = old.iter_mut().find(|node| node.power_state.is_some());
    let busy = busy.expect("the node that was being cleaned");
    leave_backup(busy, &EngineRules);
    assert_eq!(busy.power_state, None);
    assert_eq!(busy.provision_state, ProvisionState::CleanFailed);
    let old_id = founders.get(1).cluster_id();
    founders.stop_all().await;

    let address = address();
    let data = dir.path().join("restored");
    let restored = Cluster::restore(
        target(&data, &address),
        env(8),
        &EngineRules,
        std::io::Cursor::new(backup.clone()),
    )
    .await
    .unwrap();
    assert_eq!(restored.of, old_id);
    assert_ne!(restored.cluster, old_id);
    assert_eq!(restored.nodes, 41);
    assert!(
        indexes.contains(&restored.index.0),
        "{:?} is not in {indexes:?}",
        restored.index
    );
    assert!(
        restored.conductor.0 > restored.index.0,
        "the id of an old conductor was given again"
    );
    let twice = Cluster::restore(
        target(&data, &address),
        env(8),
        &EngineRules,
        std::io::Cursor::new(backup),
    )
    .await;
    assert!(matches!(twice, Err(ClusterError::NotEmpty { .. })));

    for life in 1..=2 {
        let cluster = start(target(&data, &address), 80 + life).await.unwrap();
        cluster.linearizable().await.unwrap();
        let state = cluster.state();
        let new: Vec<NodeRecord> = state.read().nodes().map(|node| (**node).clone()).collect();
        assert!(old.iter().all(|node| new.contains(node)), "a node differs");
        assert!(
            !has(&cluster, 1),
            "a conductor of the old cluster is in the new one"
        );
        // The new Raft log continues at the index where the backup ends. Nodes get their serial
        // numbers from log indexes, so a new node's number is higher than all old ones.
        cluster.propose(node(100 + u128::from(life))).await.unwrap();
        let id = NodeId(Uuid::from_u128(100 + u128::from(life)));
        let serial = state.read().node(id).unwrap().serial;
        assert!(old.iter().all(|node| node.serial < serial));
        cluster.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_backup_after_a_power_cut_has_the_last_acknowledged_change() {
    let disks = std::array::from_fn::<_, 3, _>(|_| MemDisk::default());
    let mut founders = Founders::start(3, memory(&disks), Compaction::default()).await;
    let survivor = founders.leader().await;
    founders.get(survivor).propose(node(1)).await.unwrap();
    // With only one follower, the leader's own disk is part of the majority.
    let stopped = survivor % 3 + 1;
    founders.stop(stopped).await;
    let reply = founders.get(survivor).propose(node(2)).await.unwrap();
    let Reply::Done { index: last, .. } = reply else {
        panic!("the node was refused");
    };
    for disk in &disks {
        disk.cut_power(0);
    }
    founders.stop(stopped % 3 + 1).await;
    founders.stop(survivor).await;
    founders.restart(survivor).await.unwrap();
    let parts: Vec<Vec<u8>> = founders.get(survivor).backup(true).await.unwrap().collect();
    founders.stop_all().await;

    let dir = tempfile::tempdir().unwrap();
    let options = target(&dir.path().join("restored"), &address());
    let backup = std::io::Cursor::new(parts.concat());
    let restored = Cluster::restore(options, env(8), &EngineRules, backup)
        .await
        .unwrap();
    assert_eq!(restored.nodes, 2);
    assert!(restored.index >= last, "the new log would repeat an index");
}

#[tokio::test(flavor = "multi_thread")]
async fn conductors_of_a_cluster_that_was_replaced_stop_and_keep_their_data() {
    let dir = tempfile::tempdir().unwrap();
    let mut old = Founders::start(3, directories(dir.path()), Compaction::default()).await;
    old.get(1).propose(node(1)).await.unwrap();
    let backup = std::io::Cursor::new(backup_of(old.get(3)).await);
    old.stop(3).await;
    let (data, address) = (
        dir.path().join("restored"),
        old.addresses[&ConductorId(3)].clone(),
    );
    Cluster::restore(target(&data, &address), env(8), &EngineRules, backup)
        .await
        .unwrap();
    let leader = old.leader().await;
    let new = start(target(&data, &address), 80).await.unwrap();
    for id in [leader, 3 - leader] {
        let fatal = tokio::time::timeout(DEADLINE, old.get(id).failed())
            .await
            .unwrap();
        assert!(
            fatal.expelled && fatal.what.contains("restored from a backup"),
            "{fatal}"
        );
        old.stop(id).await;
    }
    new.propose(node(2)).await.unwrap();
    // Suppose that the restore was a mistake: the old cluster can be started again.
    new.shutdown().await;
    for id in [1, 2] {
        old.restart(id).await.unwrap();
    }
    old.leader().await;
    old.get(1).propose(node(3)).await.unwrap();
    old.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_was_cut_or_changed_is_refused_and_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = single(Storage::Directory(dir.path().join("data")))
        .await
        .unwrap();
    for n in 1..=5 {
        cluster.propose(node(n)).await.unwrap();
    }
    let backup = backup_of(&cluster).await;
    cluster.shutdown().await;
    let data = dir.path().join("restored");
    let mut wrong: Vec<Vec<u8>> = [0, 11, backup.len() / 2, backup.len() - 1]
        .into_iter()
        .map(|cut| backup[..cut].to_vec())
        .collect();
    for place in [3, 20, backup.len() / 2, backup.len() - 2] {
        let mut flipped = backup.clone();
        flipped[place] ^= 4;
        wrong.push(flipped);
    }
    wrong.push([backup.as_slice(), b"x"].concat());
    for bytes in wrong {
        let error = Cluster::restore(
            target(&data, "127.0.0.1:1"),
            env(8),
            &EngineRules,
            std::io::Cursor::new(bytes),
        )
        .await
        .unwrap_err();
        let ClusterError::Backup(BackupError::Read(_) | BackupError::Damaged(_)) = error else {
            panic!("{error}");
        };
        assert!(!data.join("member.json").exists());
    }
}

/// The size of the store depends on the amount of current data, not on the total amount ever
/// written.
#[tokio::test(flavor = "multi_thread")]
async fn the_disk_is_bounded_by_what_lives() {
    let dir = tempfile::tempdir().unwrap();
    let compaction = Compaction {
        snapshot_every: 20,
        keep: 10,
    };
    let founders = Founders::start(1, directories(dir.path()), compaction).await;
    let mut sizes = Vec::new();
    for _ in 0..4 {
        let mut writers = tokio::task::JoinSet::new();
        for writer in 0..64 {
            let cluster = founders.get(1).clone();
            writers.spawn(async move {
                for n in 0..40 {
                    cluster.propose(change(writer * 2 + n % 2)).await.unwrap();
                }
            });
        }
        while let Some(done) = writers.join_next().await {
            done.unwrap();
        }
        // The store measures itself every 2 s.
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        let report = founders.get(1).report();
        assert!(report.snapshot.is_some(), "no snapshot was taken");
        sizes.push(report.disk_bytes.unwrap());
    }
    assert!(
        sizes[0] > 100_000,
        "a status that cannot be true: {sizes:?}"
    );
    // The limit of 64 MiB leaves room for five times the current data, plus the large segments by
    // which sled grows its file.
    assert!(sizes[3] < 64 << 20, "{sizes:?}");
    founders.stop_all().await;
}

/// Whether any file below `dir` contains these bytes.
pub(crate) fn contains(dir: &Path, wanted: &[u8]) -> bool {
    std::fs::read_dir(dir).unwrap().any(|entry| {
        let path = entry.unwrap().path();
        if path.is_dir() {
            return contains(&path, wanted);
        }
        let bytes = std::fs::read(&path).unwrap();
        bytes.windows(wanted.len()).any(|part| part == wanted)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_key_no_password_is_on_disk_and_the_key_can_be_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let base = address();
    let with = |keys: &str| {
        let mut options = alone(Storage::Directory(data.clone()));
        options.keys = Keys::parse(keys).unwrap_or_default();
        options.address.clone_from(&base);
        options.listen.clone_from(&base);
        options.entry.first = founder(1, &[(ConductorId(1), base.clone())].into());
        options
    };
    let (old, new) = (new_key(), new_key());
    let cluster = start(with(&old), 1).await.unwrap();
    let id = NodeId(Uuid::from_u128(7));
    let mut secret = NodeRecord::new(id, "ipmi".into(), WallMs(0));
    secret.driver_info = Json::parse(r#"{"ipmi_password":"s3cret-on-disk"}"#).unwrap();
    let create = Command::NodeCreate(Box::new(secret));
    cluster.propose(create).await.unwrap();
    let backup = backup_of(&cluster).await;
    cluster.shutdown().await;
    drop(cluster);
    assert!(!contains(&data, b"s3cret-on-disk"));
    assert!(!backup.windows(14).any(|part| part == b"s3cret-on-disk"));

    // Without its encryption key the store is left unchanged, and the error names the missing key.
    let refused = start(with(""), 2).await.err().unwrap();
    let refused = std::error::Error::source(&refused).unwrap().to_string();
    assert!(refused.contains("encryption_key_file"), "{refused}");
    // The first start has the new and the old encryption key, and re-encrypts the store. The second
    // start then needs only the new key.
    for keys in [format!("{new}\n{old}"), new.clone()] {
        let cluster = start(with(&keys), 3).await.unwrap();
        let found = cluster.state().read().node(id).cloned().unwrap();
        assert!(found.driver_info.text().contains("s3cret-on-disk"));
        cluster.shutdown().await;
    }

    let restore = |keys: String| {
        let mut options = target(&dir.path().join("restored"), &base);
        options.keys = Keys::parse(&keys).unwrap();
        Cluster::restore(
            options,
            env(8),
            &EngineRules,
            std::io::Cursor::new(backup.clone()),
        )
    };
    restore(new).await.unwrap_err();
    assert_eq!(restore(old).await.unwrap().nodes, 1);
}
