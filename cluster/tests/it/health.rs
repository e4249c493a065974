//! Tests of members that work only in part: slow or hung disks, slow connections and wrong clocks.

use crate::sessions::{TTL, begin, status};
use crate::support::*;
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::peer::tcp::Tcp;
use baton_cluster::peer::transport::{BoxStream, Listener, Transport};
use baton_cluster::{Cluster, Compaction};
use baton_model::ids::ConductorId;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{
    ClusterStatus, Impairment, MemberHealth, RenewError, Sessions as _,
};
use baton_model::state::ConductorStatus;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The health of member `of`, as `cluster` reports it.
fn health(cluster: &Cluster, of: u64) -> Option<MemberHealth> {
    let mut members = cluster.report().members.into_iter();
    members.find(|member| member.id.0 == of)?.health
}

/// Starts three members, and waits until all have each other's reports.
async fn three(transport: Arc<dyn Transport>, ttl: Duration) -> (Founders, Vec<MemDisk>) {
    let disks = Vec::from_iter((0..3).map(|_| MemDisk::default()));
    let compaction = Compaction::default();
    let founders = Founders::start_with(3, memory(&disks), compaction, transport, ttl).await;
    for (id, of) in (1..=3).flat_map(|id| (1..=3).map(move |of| (id, of))) {
        eventually("a health report", || health(founders.get(id), of)).await;
    }
    (founders, disks)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_whose_disk_hangs_gives_up_its_session_and_its_leadership() {
    let (founders, disks) = three(Arc::new(Tcp::default()), TTL * 4).await;
    let id = founders.leader().await;
    let (sick, other) = (founders.get(id), founders.get(id % 3 + 1));
    let disk = &disks[usize::try_from(id).unwrap() - 1];
    let session = begin(sick).await;
    disk.set_sync_delay(Duration::MAX);
    other.propose(change(1)).await.unwrap();
    let renew = async {
        while sick.renew(session).await != Err(RenewError::Over) {
            sleep(TTL / 4).await;
        }
    };
    timeout(DEADLINE, renew).await.unwrap();
    assert_eq!(sick.ready().now_or_never(), None);
    assert_eq!(sick.report().sessions_lost, 1);
    eventually("the cause on another member", || {
        (health(other, id)?.impairment == Some(Impairment::DiskHangs)).then_some(())
    })
    .await;
    eventually("another leader, which has ended the session", || {
        let is_down = status(other, session.conductor) == Some(ConductorStatus::Down);
        other.leader().filter(|leader| leader.0 != id && is_down)
    })
    .await;

    disk.set_sync_delay(Duration::ZERO);
    timeout(DEADLINE, sick.ready()).await.unwrap();
    let session = begin(sick).await;
    assert_eq!(sick.renew(session).await, Ok(Duration::ZERO));
    founders.stop_all().await;
}

/// The leader gives the vote of a silent member to a learner.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_follower_counts_as_silent_while_its_disk_hangs() {
    let (founders, disks) = three(Arc::new(Tcp::default()), ENDLESS).await;
    let id = founders.leader().await;
    let (leader, follower) = (founders.get(id), id % 3 + 1);
    let silent_ms = || {
        let mut members = leader.report().members.into_iter();
        members.find(|member| member.id.0 == follower)?.heard_ms
    };
    let disk = &disks[usize::try_from(follower).unwrap() - 1];
    disk.set_sync_delay(Duration::MAX);
    leader.propose(change(1)).await.unwrap();
    eventually("its silence", || silent_ms().filter(|ms| *ms >= 2000)).await;

    disk.set_sync_delay(Duration::ZERO);
    eventually("its return", || silent_ms().filter(|ms| *ms < 1000)).await;
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_is_renewed_while_all_disks_are_busy() {
    let (founders, disks) = three(Arc::new(Tcp::default()), TTL * 20).await;
    let follower = founders.get(founders.leader().await % 3 + 1).clone();
    let session = begin(&follower).await;
    disks
        .iter()
        .for_each(|disk| disk.set_sync_delay(Duration::MAX));
    let proposer = follower.clone();
    let proposal = tokio::spawn(async move { proposer.propose(change(1)).await });
    for id in 1..=3 {
        let is_slow = |health: &MemberHealth| health.sync_ms >= 1000;
        eventually("a slow disk", || health(&follower, id).filter(is_slow)).await;
    }
    assert_eq!(
        timeout(DEADLINE, follower.renew(session)).await,
        Ok(Ok(Duration::ZERO))
    );
    assert!(!proposal.is_finished());
    disks
        .iter()
        .for_each(|disk| disk.set_sync_delay(Duration::ZERO));
    proposal.await.unwrap().unwrap();
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn steady_changes_are_committed_while_all_disks_are_slow() {
    let (founders, disks) = three(Arc::new(Tcp::default()), ENDLESS).await;
    let leader = founders.get(founders.leader().await);
    let set_delay = |delay| disks.iter().for_each(|disk| disk.set_sync_delay(delay));
    set_delay(Duration::from_millis(1200));
    let propose = async |n: u64| {
        sleep(Duration::from_millis(n * 500)).await;
        founders.get(n % 3 + 1).propose(change(n)).await
    };
    let (results, term) = (join_all((0..16).map(propose)), leader.report().term);
    for result in results.await {
        result.unwrap();
    }
    assert_eq!(leader.report().term, term);
    set_delay(Duration::ZERO);
    founders.stop_all().await;
}

/// TCP whose connections take longer to open than a heartbeat or a vote may take.
struct Distant(Tcp);

impl Transport for Distant {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async move {
            sleep(Duration::from_millis(300)).await;
            self.0.connect(address).await
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.0.listen(address)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_works_although_connecting_takes_longer_than_a_heartbeat() {
    let (mut founders, _disks) = three(Arc::new(Distant(Tcp::default())), ENDLESS).await;
    let leader = founders.leader().await;
    founders.stop(leader).await;
    founders.restart(leader).await.unwrap();
    founders.get(leader).propose(change(1)).await.unwrap();
    founders.get(leader).linearizable().await.unwrap();
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_starts_with_a_wrong_clock_uses_the_time_of_the_others() {
    let (mut founders, _disks) = three(Arc::new(Tcp::default()), ENDLESS).await;
    for offset_ms in [7_200_000, -7_200_000] {
        founders.stop(3).await;
        founders.clock_offset_ms = offset_ms;
        founders.restart(3).await.unwrap();
        let (right, wrong) = (founders.get(1), founders.get(3));
        wrong.linearizable().await.unwrap();
        wrong.ready().await;
        wrong
            .propose(change(offset_ms.unsigned_abs()))
            .await
            .unwrap();
        let id = ConductorId(1000 + offset_ms.unsigned_abs());
        let stored = wrong.state().read().conductor(id).unwrap().updated_at;
        assert!(stored.0.abs_diff(right.env().clock.wall().0) < 60_000);
        let is_reported =
            |health: &MemberHealth| (health.clock_offset_ms - offset_ms).abs() < 60_000;
        eventually("the offset", || health(right, 3).filter(is_reported)).await;
    }
    founders.stop_all().await;
}
