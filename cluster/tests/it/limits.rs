//! The limits on the bytes of the log, the queues and the records, and on connections.

use crate::support::*;
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::{Cluster, Compaction, Storage};
use baton_model::command::{Command, DeleteNode, EditNode, Refusal, Reply};
use baton_model::ids::NodeId;
use baton_model::node::edit::NodeEdit;
use baton_model::node::kept::Kept;
use baton_model::port::cluster::{ClusterStatus as _, ProposeError};
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use uuid::Uuid;

const MB: usize = 1_000_000;

fn edit(node: u128, edit: NodeEdit) -> Command {
    Command::NodeEdit(EditNode {
        node: NodeId(Uuid::from_u128(node)),
        expect: None,
        edits: vec![edit],
    })
}

fn fill(node: u128, field: &str, bytes: usize) -> Command {
    edit(
        node,
        NodeEdit::Keep(Kept::field(field, &"x".repeat(bytes).into())),
    )
}

/// Returns the HTTP status that the reply to `command` stands for.
async fn status(cluster: &Cluster, command: Command) -> u16 {
    match cluster.propose(command).await.unwrap() {
        Reply::Done { .. } => 200,
        Reply::Refused(Refusal::Rule(refused)) => refused.status,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_stays_small_while_the_disk_of_a_follower_hangs() {
    let disks = std::array::from_fn::<_, 3, _>(|_| MemDisk::default());
    let founders = Founders::start(3, memory(&disks), Compaction::default()).await;
    let leader = founders.leader().await;
    let (cluster, hung) = (
        founders.get(leader),
        &disks[usize::try_from(leader % 3).unwrap()],
    );
    assert_eq!(status(cluster, node(1)).await, 200);
    hung.set_sync_delay(Duration::MAX);
    for round in 0..60 {
        assert_eq!(status(cluster, fill(1, "extra", MB - round)).await, 200);
        for member in founders.running.values() {
            let bytes = member.report().disk_bytes.unwrap();
            assert!(bytes < 20 << 20, "{bytes} bytes after {round} edits");
        }
    }
    assert_eq!(status(cluster, node(2)).await, 200);
    hung.set_sync_delay(Duration::ZERO);
    let has_all = || founders.running.values().all(|member| has_node(member, 2));
    eventually("the follower catch up", || has_all().then_some(())).await;
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_snapshot_is_followed_by_the_log_and_not_by_another_snapshot() {
    let disks = std::array::from_fn::<_, 3, _>(|_| MemDisk::default());
    let often = Compaction {
        snapshot_every: 20,
        keep: 5,
    };
    let mut founders = Founders::start(3, memory(&disks), often).await;
    let leader = founders.leader().await;
    let (cluster, slow) = (founders.get(leader).clone(), leader % 3 + 1);
    let write = async |numbers: std::ops::Range<u64>| {
        for number in numbers {
            assert_eq!(status(&cluster, change(number)).await, 200);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    // With this entry on disk, its next sync is that of the snapshot.
    write(0..1).await;
    eventually("the entry", || has(founders.get(slow), 0).then_some(())).await;
    founders.stop(slow).await;
    write(1..100).await;
    let disk = &disks[usize::try_from(slow).unwrap() - 1];
    disk.set_sync_delay(Duration::MAX);
    let meanwhile = async {
        write(100..400).await;
        disk.set_sync_delay(Duration::ZERO);
    };
    tokio::join!(founders.restart(slow), meanwhile).0.unwrap();
    eventually("it catch up", || has(founders.get(slow), 399).then_some(())).await;
    assert_eq!(
        founders.sinks[&slow]
            .resets
            .load(std::sync::atomic::Ordering::Relaxed),
        1
    );
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_proposals_are_refused_while_too_many_wait_and_small_ones_overtake_them() {
    let disk = MemDisk::default();
    let cluster = single(Storage::Memory(disk.clone())).await.unwrap();
    assert_eq!(status(&cluster, node(1)).await, 200);
    disk.set_sync_delay(Duration::MAX);
    let large = (0..70).map(|_| cluster.propose(fill(1, "extra", MB)));
    let mut large = FuturesUnordered::from_iter(large);
    for _ in 0..3 {
        let refused = large.next().await.unwrap();
        assert!(matches!(refused, Err(ProposeError::Unavailable { .. })));
    }
    disk.set_sync_delay(Duration::ZERO);
    assert_eq!(status(&cluster, change(1)).await, 200);
    assert!(cluster.report().last_log.0 < 20);
    assert!(large.all(async |reply| reply.is_ok()).await);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn at_the_quota_only_what_adds_data_is_refused() {
    let disk = MemDisk::default();
    let open = async || {
        let mut options = alone(Storage::Memory(disk.clone()));
        options.quota_bytes = 3 * MB as u64;
        let cluster = start(options, 1).await.unwrap();
        cluster.linearizable().await.unwrap();
        cluster
    };
    let cluster = open().await;
    for number in 1..=3 {
        assert_eq!(status(&cluster, node(number)).await, 200);
        assert_eq!(status(&cluster, fill(number, "extra", MB)).await, 200);
    }
    assert_eq!(status(&cluster, node(4)).await, 507);
    cluster.shutdown().await;

    let cluster = open().await;
    let reason = Some("water".into());
    let delete = Command::NodeDelete(DeleteNode {
        node: NodeId(Uuid::from_u128(1)),
        available_too: true,
        precondition: None,
    });
    for (command, expected) in [
        (fill(1, "extra", MB + 1), 507),
        (fill(1, "extra", MB - 1), 200),
        (edit(1, NodeEdit::Maintenance { on: true, reason }), 200),
        (change(1), 200),
        (node(4), 507),
        (delete, 200),
        (node(4), 200),
    ] {
        assert_eq!(status(&cluster, command).await, expected);
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_never_becomes_too_large_to_store() {
    let disk = MemDisk::default();
    let cluster = single(Storage::Memory(disk.clone())).await.unwrap();
    assert_eq!(status(&cluster, node(1)).await, 200);
    let edits = (0..20).map(|field| status(&cluster, fill(1, &field.to_string(), MB)));
    assert_eq!(join_all(edits).await.last(), Some(&413));
    cluster.shutdown().await;
    let cluster = single(Storage::Memory(disk)).await.unwrap();
    assert_eq!(status(&cluster, fill(1, "0", 1)).await, 200);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_do_not_keep_a_conductor_out() {
    let cluster = single(Storage::Memory(MemDisk::default())).await.unwrap();
    let mut idle = Vec::new();
    for _ in 0..1100 {
        idle.push(TcpStream::connect(cluster.address()).await.unwrap());
        tokio::time::sleep(Duration::ZERO).await;
    }
    let mut joining = options("c2", Storage::Memory(MemDisk::default()), &address());
    joining.entry.via = vec![cluster.address().to_owned()];
    let joined = start(joining, 2).await.unwrap();
    assert_eq!(
        idle[0].read(&mut [0]).await.unwrap(),
        0,
        "the oldest is closed"
    );
    assert!(idle[1099].try_read(&mut [0]).is_err(), "the newest is open");
    joined.shutdown().await;
    cluster.shutdown().await;
}
