//! Large fields in the value file. These tests use config drives, which are one kind of them.

use crate::backup::{backup_of, contains};
use crate::support::*;
use baton_cluster::backup::BackupRec;
use baton_cluster::codec::state::encode_stored;
use baton_cluster::codec::{Schema, encode};
use baton_cluster::keys::{Keys, new_key};
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::{Cluster, ClusterError, Compaction, Options, Storage};
use baton_engine::EngineRules;
use baton_model::command::{Command, EditNode, Reply};
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::large::{Content, Large};
use baton_model::level::LEVEL;
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::object::allocation::Allocate;
use baton_model::object::{Kind, Object, ObjectCommand};
use baton_model::port::cluster::{ClusterStatus as _, DamagedField, StorageHealth};
use baton_model::state::Stored;
use std::io::Cursor;
use std::os::unix::fs::FileExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;
use uuid::Uuid;

/// Longer than a store waits between two rounds of its background work.
const IDLE: Duration = Duration::from_secs(3);

/// A snapshot writes the changed records, and releases their former versions.
const OFTEN: Compaction = Compaction {
    snapshot_every: 5,
    keep: 0,
};

/// Returns an `instance_info` of 40 to 100 KB.
fn drive(version: u64) -> Json {
    let text =
        format!("drive{version:05}").repeat(4000 + usize::try_from(version % 7).unwrap() * 1000);
    Json::parse(&format!(r#"{{"configdrive":"{text}","image":"a"}}"#)).unwrap()
}

fn id(number: u64) -> NodeId {
    NodeId(Uuid::from_u128(number.into()))
}

fn record(number: u64, version: u64) -> NodeRecord {
    let mut record = NodeRecord::new(id(number), "fake-hardware".into(), WallMs(1));
    (record.serial, record.instance_info) = (number, drive(version).into());
    record
}

async fn commit(cluster: &Cluster, command: Command) {
    let reply = cluster.propose(command).await.unwrap();
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
}

async fn create(cluster: &Cluster, number: u64, version: u64) {
    commit(
        cluster,
        Command::NodeCreate(Box::new(record(number, version))),
    )
    .await;
}

async fn edit(cluster: &Cluster, number: u64, edit: NodeEdit) {
    let (node, expect, edits) = (id(number), None, vec![edit]);
    commit(
        cluster,
        Command::NodeEdit(EditNode {
            node,
            expect,
            edits,
        }),
    )
    .await;
}

fn info(cluster: &Cluster, number: u64) -> Large {
    cluster
        .state()
        .read()
        .node(id(number))
        .unwrap()
        .instance_info
        .clone()
}

#[track_caller]
fn assert_drive(cluster: &Cluster, number: u64, version: u64) {
    assert!(
        info(cluster, number).load() == Some(drive(version)),
        "node {number}"
    );
}

fn offloaded(cluster: &Cluster) -> u64 {
    let state = cluster.state().copy();
    state
        .nodes()
        .filter_map(|node| node.instance_info.as_offloaded())
        .count() as u64
}

async fn open(storage: &Storage, keys: &str) -> Result<Cluster, ClusterError> {
    let options = Options {
        compaction: OFTEN,
        keys: Keys::parse(keys).unwrap_or_default(),
        ..alone(storage.clone())
    };
    let cluster = start(options, 1).await?;
    cluster.linearizable().await.unwrap();
    Ok(cluster)
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_loses_no_value_while_space_is_reused() {
    let disk = MemDisk::default();
    let (storage, mut versions) = (Storage::Memory(disk.clone()), Vec::new());
    for round in 0..40_u64 {
        let cluster = open(&storage, "").await.unwrap();
        for (number, version) in (1..).zip(&versions) {
            assert_drive(&cluster, number, *version);
        }
        if round < 4 {
            create(&cluster, round + 1, 0).await;
            versions.push(0);
        }
        for step in 0..round % 13 {
            // Versions repeat, so that nodes share them and removed ones return.
            let (index, version) = (step % versions.len() as u64, (round + step * step) % 11);
            edit(&cluster, index + 1, NodeEdit::InstanceInfo(drive(version))).await;
            versions[usize::try_from(index).unwrap()] = version;
            if (round + step) % 3 == 0 {
                sleep(IDLE).await;
            }
        }
        disk.cut_power(usize::try_from(round).unwrap() % 4);
        cluster.shutdown().await;
    }
    let end = disk.device().end().unwrap();
    assert!((40_000..2_000_000).contains(&end), "{end}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_cluster_commits_while_reads_of_values_hang() {
    let disk = MemDisk::default();
    let storage = Storage::Memory(disk.clone());
    let cluster = open(&storage, "").await.unwrap();
    create(&cluster, 1, 0).await;
    cluster.shutdown().await;
    let cluster = open(&storage, "").await.unwrap();
    disk.set_reads_hanging_after(0);
    let readers = [(); 4].map(|()| {
        let cluster = cluster.clone();
        tokio::spawn(async move { assert_drive(&cluster, 1, 0) })
    });
    eventually("the reads", || (disk.value_reads() == 4).then_some(())).await;
    for number in 2..4 * OFTEN.snapshot_every {
        create(&cluster, number, number % 2).await;
        edit(
            &cluster,
            1,
            NodeEdit::ResourceClass(Some(number.to_string().into())),
        )
        .await;
    }
    disk.set_reads_hanging_after(u64::MAX);
    for reader in readers {
        reader.await.unwrap();
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_state_is_readable_while_an_allocation_waits_for_a_config_drive() {
    let disk = MemDisk::default();
    let storage = Storage::Memory(disk.clone());
    let cluster = open(&storage, "").await.unwrap();
    let mut node = record(1, 0);
    (node.provision_state, node.power_state) = (ProvisionState::Available, Some(PowerState::Off));
    commit(&cluster, Command::NodeCreate(Box::new(node))).await;
    cluster.shutdown().await;
    let cluster = open(&storage, "").await.unwrap();
    let allocate = |backfill, body| {
        let mut object = Object::new(Kind::Allocation, Uuid::max(), WallMs(1));
        object.body = Json::parse(body).unwrap().into();
        let (choices, failure) = (vec![id(1)], "".into());
        Command::Object(ObjectCommand::Allocate(Box::new(Allocate {
            object,
            choices,
            backfill,
            failure,
        })))
    };
    // The first read is the proposer's.
    disk.set_reads_hanging_after(1);
    let read_state = async {
        eventually("the read", || (disk.value_reads() == 2).then_some(())).await;
        let cluster = cluster.clone();
        let read = tokio::task::spawn_blocking(move || offloaded(&cluster));
        let read = tokio::time::timeout(IDLE, read).await;
        disk.set_reads_hanging_after(u64::MAX);
        assert_eq!(read.unwrap().unwrap(), 1);
    };
    let (proposer, command) = (cluster.clone(), allocate(None, "{}"));
    let allocated = tokio::spawn(async move { commit(&proposer, command).await });
    read_state.await;
    allocated.await.unwrap();
    // Once by the proposer, and once by the state machine.
    assert_eq!(disk.value_reads(), 2);
    // This one is refused for its UUID, after the drive was read.
    let again = cluster.propose(allocate(Some(id(1)), r#"{"traits":["CUSTOM_A"]}"#));
    assert!(matches!(again.await, Ok(Reply::Refused(_))));
    assert_eq!(offloaded(&cluster), 1);
    let mut stored = info(&cluster, 1).load().unwrap().to_map();
    assert!(stored.remove("traits").is_some() && stored == drive(0).to_map());
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_start_with_little_space_first_frees_unused_values() {
    let disk = MemDisk::default();
    let storage = Storage::Memory(disk.clone());
    open(&storage, "").await.unwrap().shutdown().await;
    // As after an interrupted snapshot.
    let device = disk.device();
    device.write(0, &vec![0; 1 << 20]).unwrap();
    device.sync().unwrap();
    disk.set_available_bytes(100 << 20);
    let cluster = open(&storage, "").await.unwrap();
    create(&cluster, 1, 0).await;
    cluster.shutdown().await;
    assert_eq!(disk.device().end().unwrap(), drive(0).len() as u64);
}

#[tokio::test(start_paused = true)]
async fn equal_values_are_stored_once_and_read_only_on_demand() {
    let disk = MemDisk::default();
    let storage = Storage::Memory(disk.clone());
    let cluster = open(&storage, "").await.unwrap();
    for number in 1..=10 {
        create(&cluster, number, 0).await;
    }
    cluster.shutdown().await;
    let cluster = open(&storage, "").await.unwrap();
    create(&cluster, 11, 0).await;
    for number in 1..=11 {
        edit(
            &cluster,
            number,
            NodeEdit::ResourceClass(Some("large".into())),
        )
        .await;
    }
    sleep(IDLE).await;
    assert_eq!(disk.device().disk_bytes(), drive(0).len() as u64);
    assert_eq!((offloaded(&cluster), disk.value_reads()), (11, 0));
    assert_drive(&cluster, 11, 0);
    assert_eq!(disk.value_reads(), 1);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_blocks_of_removed_values_return_to_the_file_system() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = || dir.path().join("values").metadata().unwrap().blocks() * 512;
    let cluster = open(&Storage::Directory(dir.path().into()), "")
        .await
        .unwrap();
    for number in 1..=40 {
        create(&cluster, number, number).await;
    }
    eventually("the values on disk", || (bytes() > 2_000_000).then_some(())).await;
    for number in 1..40 {
        edit(&cluster, number, NodeEdit::InstanceInfo(Json::EMPTY)).await;
    }
    eventually("their removal", || (bytes() < 700_000).then_some(())).await;
    assert_drive(&cluster, 40, 40);
    cluster.shutdown().await;
}

/// Creates 30 nodes while one member is stopped. Returns the leader, and then that member.
async fn with_absent_member(dir: &Path) -> (Founders, u64, u64) {
    let mut founders = Founders::start(3, directories(dir), OFTEN).await;
    let leader = founders.leader().await;
    let absent = leader % 3 + 1;
    founders.stop(absent).await;
    for number in 1..=30 {
        create(founders.get(leader), number, number).await;
    }
    (founders, leader, absent)
}

#[tokio::test(flavor = "multi_thread")]
async fn values_arrive_in_snapshots_and_backups() {
    let dir = tempfile::tempdir().unwrap();
    let (mut founders, _, absent) = with_absent_member(dir.path()).await;
    let check = async |cluster: &Cluster| {
        cluster.linearizable().await.unwrap();
        assert_eq!(offloaded(cluster), 30);
        (1..=30).for_each(|number| assert_drive(cluster, number, number));
    };
    founders.restart(absent).await.unwrap();
    check(founders.get(absent)).await;
    assert!(
        founders.sinks[&absent]
            .resets
            .load(std::sync::atomic::Ordering::Relaxed)
            > 0
    );
    founders.stop(absent).await;
    founders.restart(absent).await.unwrap();
    let backup = Cursor::new(backup_of(founders.get(absent)).await);
    founders.stop_all().await;

    let address = address();
    let target = || options("new", Storage::Directory(dir.path().join("new")), &address);
    Cluster::restore(target(), env(8), &EngineRules, backup)
        .await
        .unwrap();
    let cluster = start(target(), 9).await.unwrap();
    check(&cluster).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn values_get_a_first_and_then_another_encryption_key() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::Directory(dir.path().into());
    let (old, new) = (new_key(), new_key());
    for (last, keys) in (1..).zip(["", &old, &format!("{new}\n{old}"), &new]) {
        let cluster = open(&storage, keys).await.unwrap();
        create(&cluster, last, last).await;
        (1..=last).for_each(|number| assert_drive(&cluster, number, number));
        cluster.shutdown().await;
        let file = std::fs::read(dir.path().join("values")).unwrap();
        assert_eq!(
            file.windows(6).any(|part| part == b"drive0"),
            keys.is_empty()
        );
    }
    assert!(!contains(dir.path(), b"drive00002"));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_plain_copy_stays_after_encryption_is_turned_on() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::Directory(dir.path().into());
    let cluster = open(&storage, "").await.unwrap();
    create(&cluster, 1, 1).await;
    cluster.shutdown().await;
    drop(cluster);
    // The first process ends before it can compact the store.
    let key = new_key();
    open(&storage, &key).await.unwrap().shutdown().await;
    let cluster = open(&storage, &key).await.unwrap();
    let request = dir.path().join("store.compact");
    eventually("the compaction", || (!request.exists()).then_some(())).await;
    assert_drive(&cluster, 1, 1);
    cluster.shutdown().await;
    assert!(!contains(dir.path(), b"drive00001"));
}

/// Flips one bit of a drive in the value file of a data directory.
fn damage(dir: &Path, version: u64) {
    let (path, mark) = (dir.join("values"), format!("drive{version:05}"));
    let bytes = std::fs::read(&path).unwrap();
    let at = bytes.windows(10).position(|part| part == mark.as_bytes());
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(b"e", at.unwrap() as u64).unwrap();
}

fn storage_of(cluster: &Cluster) -> StorageHealth {
    let report = cluster.report();
    let own = report.members.into_iter().find(|one| one.id == report.me);
    own.unwrap().health.unwrap().storage.unwrap()
}

fn data_of(founders: &Founders, id: u64) -> std::path::PathBuf {
    let Storage::Directory(dir) = (founders.storage)(id) else {
        unreachable!()
    };
    dir
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_good_copy_only_the_damaged_field_fails() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let storage = Storage::Directory(data.clone());
    let cluster = open(&storage, "").await.unwrap();
    let mut node = record(1, 1);
    (node.provision_state, node.power_state) = (ProvisionState::Available, Some(PowerState::Off));
    create(&cluster, 2, 2).await;
    commit(&cluster, Command::NodeCreate(Box::new(node))).await;
    cluster.shutdown().await;
    drop(cluster);
    std::fs::rename(data.join("values"), dir.path().join("values")).unwrap();
    assert!(matches!(
        open(&storage, "").await,
        Err(ClusterError::Unusable { .. })
    ));
    std::fs::rename(dir.path().join("values"), data.join("values")).unwrap();

    damage(&data, 1);
    let check = async |cluster: &Cluster| {
        assert!(info(cluster, 1).load().is_none());
        assert_drive(cluster, 2, 2);
        let (node, content) = (Some(id(1)), Content::ConfigDrive);
        assert_eq!(
            storage_of(cluster).damaged_fields,
            [DamagedField { node, content }]
        );
        edit(cluster, 1, NodeEdit::ResourceClass(Some("large".into()))).await;
    };
    let cluster = open(&storage, "").await.unwrap();
    check(&cluster).await;
    let mut object = Object::new(Kind::Allocation, Uuid::max(), WallMs(1));
    object.body = Json::parse(r#"{"traits":["CUSTOM_A"]}"#).unwrap().into();
    let (choices, backfill, failure) = (Vec::new(), Some(id(1)), "".into());
    let allocate = Allocate {
        object,
        choices,
        backfill,
        failure,
    };
    let reply = cluster.propose(Command::Object(ObjectCommand::Allocate(Box::new(allocate))));
    assert!(format!("{:?}", reply.await).contains("config drive is damaged"));
    let backup = Cursor::new(backup_of(&cluster).await);
    cluster.shutdown().await;
    drop(cluster);

    // A new key and a restore both keep the digest, so that the same text still repairs the field.
    let cluster = open(&storage, &new_key()).await.unwrap();
    check(&cluster).await;
    cluster.shutdown().await;
    let address = address();
    let target = || options("new", Storage::Directory(dir.path().join("new")), &address);
    Cluster::restore(target(), env(8), &EngineRules, backup)
        .await
        .unwrap();
    let cluster = start(target(), 9).await.unwrap();
    check(&cluster).await;
    edit(&cluster, 1, NodeEdit::InstanceInfo(drive(1))).await;
    eventually("the report", || {
        (storage_of(&cluster).damaged == 0).then_some(())
    })
    .await;
    cluster.shutdown().await;
    drop(cluster);
    let cluster = start(target(), 10).await.unwrap();
    assert_drive(&cluster, 1, 1);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_good_copy_of_each_value_repairs_all_members() {
    let dir = tempfile::tempdir().unwrap();
    let mut founders = Founders::start(3, directories(dir.path()), OFTEN).await;
    let leader = founders.leader().await;
    for number in 1..=12 {
        create(founders.get(leader), number, number).await;
    }
    for member in 1..=3 {
        founders.get(member).linearizable().await.unwrap();
        founders.stop(member).await;
        // Each value stays whole on one member.
        let others = (1..=12).filter(|version| version % 3 + 1 != member);
        others.for_each(|version| damage(&data_of(&founders, member), version));
        founders.restart(member).await.unwrap();
    }
    for member in 1..=3 {
        (1..=12).for_each(|number| assert_drive(founders.get(member), number, number));
        let storage = || storage_of(founders.get(member));
        eventually("the count", || (storage().repaired >= 8).then_some(())).await;
        assert_eq!(storage().repaired, 8);
        assert_eq!(storage().damaged, 0);
    }
    let dirs = Vec::from_iter((1..=3).map(|member| data_of(&founders, member)));
    founders.stop_all().await;
    assert!(dirs.iter().all(|dir| !contains(dir, b"erive")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_with_a_damaged_value_is_installed_and_repaired_later() {
    let dir = tempfile::tempdir().unwrap();
    let (mut founders, leader, absent) = with_absent_member(dir.path()).await;
    let good = absent % 3 + 1;
    founders.stop(good).await;
    damage(&data_of(&founders, leader), 1);
    founders.restart(absent).await.unwrap();
    let has_all = || (offloaded(founders.get(absent)) == 30).then_some(());
    eventually("the snapshot", has_all).await;
    assert_drive(founders.get(absent), 2, 2);
    let is_reported = || (storage_of(founders.get(absent)).damaged == 1).then_some(());
    eventually("the report", is_reported).await;
    assert!(info(founders.get(absent), 1).load().is_none());

    founders.restart(good).await.unwrap();
    for member in [leader, absent] {
        let whole = eventually("the repair", || info(founders.get(member), 1).load());
        assert!(whole.await == drive(1));
    }
    founders.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn the_scan_is_paced_and_finds_damage() {
    let disk = MemDisk::default();
    let storage = Storage::Memory(disk.clone());
    let cluster = open(&storage, "").await.unwrap();
    for number in 1..=40 {
        create(&cluster, number, number).await;
    }
    cluster.shutdown().await;
    let device = disk.device();
    device.write(0, b"noise").unwrap();
    device.sync().unwrap();
    let cluster = open(&storage, "").await.unwrap();
    sleep(Duration::from_millis(60_500)).await;
    assert!((1..40).contains(&disk.value_reads()), "the scan is paced");
    sleep(IDLE).await;
    assert_eq!(storage_of(&cluster).damaged, 1);
    edit(&cluster, 1, NodeEdit::InstanceInfo(drive(1))).await;
    sleep(IDLE).await;
    let reads = disk.value_reads();
    sleep(Duration::from_mins(5)).await;
    assert_eq!(
        (storage_of(&cluster).damaged, disk.value_reads()),
        (0, reads)
    );
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_full_disks_of_a_majority_refuse_new_data() {
    let disks = [(); 3].map(|()| MemDisk::default());
    let founders = Founders::start(3, memory(&disks), OFTEN).await;
    founders.leader().await;
    create(founders.get(3), 1, 1).await;
    let await_full = async |count| {
        let is_seen = || {
            let members = founders.get(3).report().members.into_iter();
            let all = members.filter_map(|member| member.health?.storage);
            (all.filter(StorageHealth::is_disk_full).count() == count).then_some(())
        };
        eventually("the reports", is_seen).await;
    };
    disks[0].set_available_bytes(1 << 20);
    await_full(1).await;
    create(founders.get(1), 2, 2).await;
    disks[1].set_available_bytes(1 << 20);
    await_full(2).await;
    let reply = founders
        .get(3)
        .propose(Command::NodeCreate(Box::new(record(3, 3))));
    assert!(format!("{:?}", reply.await).contains("nearly full"));
    edit(founders.get(3), 1, NodeEdit::InstanceInfo(Json::EMPTY)).await;
    disks[1].set_available_bytes(u64::MAX);
    await_full(1).await;
    create(founders.get(3), 3, 3).await;
    founders.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_project_leaves_a_part_of_the_quota_and_of_the_disk_to_the_others() {
    use baton_model::port::cluster::Proposer as _;
    let disk = MemDisk::default();
    let options = Options {
        quota_bytes: 1 << 20,
        ..alone(Storage::Memory(disk.clone()))
    };
    let cluster = start(options, 1).await.unwrap();
    for number in 1..=4 {
        create(&cluster, number, number).await;
        edit(&cluster, number, NodeEdit::Lessee(Some("green".into()))).await;
    }
    // The floor and the reserve for operators take 128 MiB.
    disk.set_available_bytes((128 << 20) + 40_000);
    sleep(IDLE).await;
    let refusal = cluster.check_share("green", None).unwrap_err();
    assert!(format!("{refusal:?}").contains("share of the disk space"));
    cluster.check_share("red", None).unwrap();
    disk.set_available_bytes(u64::MAX);
    sleep(IDLE).await;

    let mut numbers = 100..;
    let mut fill = async |project: &str| {
        for (count, number) in numbers.by_ref().enumerate() {
            let mut runbook = Object::new(Kind::Runbook, id(number).0, WallMs(1));
            let body = format!(r#"{{"owner":"{project}","extra":{{"a":"{:10300}"}}}}"#, "");
            runbook.body = Json::parse(&body).unwrap().into();
            let command = Command::Object(ObjectCommand::Create(runbook.into()));
            if cluster.check_share(project, Some(&command)).is_err() {
                return count;
            }
            commit(&cluster, command).await;
        }
        unreachable!()
    };
    // Each runbook takes a hundredth of the quota.
    let counts = [fill("red").await, fill("blue").await, fill("red").await];
    assert!(matches!(counts, [70..=73, 13..=15, 0]), "{counts:?}");
    for project in 0..10 {
        fill(&format!("project-{project}")).await;
    }
    create(&cluster, 5, 5).await;
    let (kind, id) = (Kind::Runbook, id(100).0);
    let deletion = Command::Object(ObjectCommand::Delete { kind, id });
    cluster.check_share("red", Some(&deletion)).unwrap();
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_preloaded_field_is_not_read_again_while_it_is_held() {
    let disk = MemDisk::default();
    let storage = Storage::Memory(disk.clone());
    let cluster = open(&storage, "").await.unwrap();
    create(&cluster, 1, 1).await;
    cluster.shutdown().await;
    let cluster = open(&storage, "").await.unwrap();
    let held = info(&cluster, 1).preload().unwrap().await;
    let reads = disk.value_reads();
    assert_drive(&cluster, 1, 1);
    assert_eq!(disk.value_reads(), reads);
    drop(held);
    assert_drive(&cluster, 1, 1);
    assert_eq!(disk.value_reads(), reads + 1);
    cluster.shutdown().await;
}

/// Returns a backup of feature level 1.
fn old_backup(nodes: u64) -> Vec<u8> {
    let node = |number| encode_stored(&Stored::Node(record(number, number).into())).unwrap();
    let records = Vec::from_iter((1..=nodes).map(node));
    let crc = crc32fast::hash(&records.concat());
    let frames = [
        BackupRec::Head {
            cluster: Uuid::from_u128(7),
            last_applied: Some(samples::log_id(999).into()),
            at_ms: 1,
            host: "old".to_owned(),
        },
        BackupRec::Part(records.into_iter().map(Into::into).collect()),
        BackupRec::End {
            parts: 1,
            records: nodes,
            crc,
        },
    ];
    frames
        .map(|frame| encode(Schema::BACKUP, &frame).unwrap())
        .concat()
}

#[tokio::test(start_paused = true)]
async fn the_migration_waits_for_disk_space_and_survives_power_cuts() {
    const NODES: u64 = 80;
    let (disk, address) = (MemDisk::default(), address());
    let target = || options("new", Storage::Memory(disk.clone()), &address);
    let backup = Cursor::new(old_backup(NODES));
    Cluster::restore(target(), env(8), &EngineRules, backup)
        .await
        .unwrap();
    disk.set_available_bytes(10 << 20);
    let mut cluster = start(target(), 9).await.unwrap();
    sleep(10 * IDLE).await;
    assert_eq!(
        (cluster.state().read().level(), offloaded(&cluster)),
        (LEVEL, 0)
    );

    disk.set_available_bytes(u64::MAX);
    let mut cuts = 0;
    while let before @ ..NODES = offloaded(&cluster) {
        eventually("a step", || (offloaded(&cluster) > before).then_some(())).await;
        disk.cut_power(cuts % 3);
        cluster.shutdown().await;
        cuts += 1;
        assert!(cuts < 40, "no progress");
        cluster = start(target(), 9).await.unwrap();
        (1..=NODES).for_each(|number| assert_drive(&cluster, number, number));
    }
    assert!(cuts > 3, "{cuts}");
    cluster.shutdown().await;
}
