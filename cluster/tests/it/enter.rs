//! Tests of how conductors become members: by founding a cluster, by joining, and by rejoining
//! after a disk loss.

use crate::support::*;
use baton_cluster::{Cluster, ClusterError, MembershipChange, Options, Storage};
use baton_model::command::{Command, ConductorUp, Session};
use baton_model::ids::ConductorId;
use baton_model::port::cluster::{ClusterStatus, MemberRole, Sessions as _};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A TTL for conductor sessions (a conductor's right to manage nodes) that is short enough for a
/// session to expire during the test.
const SHORT: Duration = Duration::from_millis(400);

/// Starts the conductors of a test cluster. The founders (initial members) find each other at the
/// addresses in `first`.
struct Rack {
    root: PathBuf,
    first: BTreeMap<ConductorId, String>,
    starts: u64,
}

impl Rack {
    fn new(root: &Path, n: u64) -> Self {
        Self {
            root: root.to_owned(),
            first: (1..=n).map(|id| (ConductorId(id), address())).collect(),
            starts: 0,
        }
    }

    fn options(&self, id: u64, address: &str) -> Options {
        let storage = Storage::Directory(self.root.join(format!("c{id}")));
        let mut options = options(&format!("c{id}"), storage, address);
        options.sessions.ttl = SHORT;
        options.voter_lost_after = Some(Duration::from_secs(2));
        options
    }

    fn founder(&self, id: u64) -> Options {
        let mut options = self.options(id, &self.first[&ConductorId(id)]);
        options.entry.first = founder(id, &self.first);
        options
    }

    /// Starts founder `id`.
    async fn start(&mut self, id: u64) -> Result<Cluster, ClusterError> {
        self.starts += 1;
        start(self.founder(id), self.starts).await
    }

    async fn start_all(&mut self) -> BTreeMap<u64, Cluster> {
        let all: Vec<u64> = self.first.keys().map(|id| id.0).collect();
        self.start_some(&all).await
    }

    async fn start_some(&mut self, some: &[u64]) -> BTreeMap<u64, Cluster> {
        let mut starting = tokio::task::JoinSet::new();
        for id in some.iter().copied() {
            let mut options = self.founder(id);
            options.entry.join_timeout = DEADLINE;
            self.starts += 1;
            let seed = self.starts;
            starting.spawn(async move { (id, start(options, seed).await) });
        }
        let mut running = BTreeMap::new();
        while let Some(started) = starting.join_next().await {
            let (id, cluster) = started.unwrap();
            running.insert(id, cluster.unwrap());
        }
        running
    }

    /// Starts a conductor that joins through the founders.
    async fn join(&mut self, id: u64, timeout: Duration) -> Result<Cluster, ClusterError> {
        let mut options = self.newcomer(id, &address());
        options.entry.join_timeout = timeout;
        self.starts += 1;
        start(options, self.starts).await
    }

    fn newcomer(&self, id: u64, address: &str) -> Options {
        let mut options = self.options(id, address);
        options.entry.via = self.first.values().cloned().collect();
        options
    }
}

/// Starts a session for the conductor by proposing `ConductorUp`, as a real conductor does.
async fn begin(cluster: &Cluster) -> Session {
    let session = Session {
        conductor: cluster.conductor(),
        incarnation: cluster.next_incarnation().await.unwrap(),
    };
    let up = Command::ConductorUp(ConductorUp {
        session,
        host: cluster.host_name().into(),
        group: "".into(),
        rack: "".into(),
        drivers: Vec::new(),
        version: "1".into(),
        page: "".into(),
    });
    cluster.propose(up).await.unwrap();
    session
}

fn voters(cluster: &Cluster) -> Vec<u64> {
    let report = cluster.report();
    let votes = report
        .members
        .iter()
        .filter(|member| member.role != MemberRole::Learner);
    votes.map(|member| member.id.0).collect()
}

async fn stop_all(running: BTreeMap<u64, Cluster>) {
    for cluster in running.values() {
        cluster.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn founders_wait_for_each_other_and_one_that_lost_its_disk_returns_as_a_newcomer() {
    let dir = tempfile::tempdir().unwrap();
    let mut rack = Rack::new(dir.path(), 3);
    // A founder does not create the cluster while another founder is missing.
    let mut lonely = Rack::new(&dir.path().join("lonely"), 2);
    let alone = tokio::time::timeout(Duration::from_millis(600), lonely.start(1)).await;
    assert!(alone.is_err(), "a founder alone founded a cluster of two");

    let mut running = rack.start_all().await;
    let cluster = running[&1].cluster_id();
    assert!(running.values().all(|one| one.cluster_id() == cluster));
    running[&1].propose(node(1)).await.unwrap();
    begin(&running[&3]).await;
    let old = running[&3].conductor();
    assert_eq!(old, ConductorId(3));

    // Conductor 3 loses its disk. Its host name stays taken until its session expires. Then the
    // restarted conductor joins under a new id, and its old id is removed.
    running.remove(&3).unwrap().shutdown().await;
    std::fs::remove_dir_all(dir.path().join("c3")).unwrap();
    let returned = rack.start(3).await.unwrap();
    assert_eq!(returned.cluster_id(), cluster);
    assert!(returned.conductor().0 > 16, "it came back under its old id");
    returned.linearizable().await.unwrap();
    assert!(has_node(&returned, 1));
    let id = returned.conductor().0;
    running.insert(3, returned);
    // The new member replaces the old member as a voter.
    eventually("the newcomer votes", || {
        (voters(&running[&1]) == [1, 2, id]).then_some(())
    })
    .await;
    eventually("the old record is forgotten", || {
        let state = running[&1].state();
        let gone = state.read().conductor(old).is_none();
        gone.then_some(())
    })
    .await;
    // After a restart, the member keeps its new id and does not join again.
    running.remove(&3).unwrap().shutdown().await;
    let again = rack.start(3).await.unwrap();
    assert_eq!(again.conductor().0, id);
    running.insert(3, again);
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newcomer_that_dies_on_its_way_in_leaves_nothing_and_may_try_again() {
    let dir = tempfile::tempdir().unwrap();
    let mut rack = Rack::new(dir.path(), 1);
    let mut running = rack.start_all().await;
    let address = address();
    let prepare = |seed| Cluster::prepare(rack.newcomer(7, &address), env(seed));
    // The conductor reserves an id, and loses its disk before it joins.
    let prepared = prepare(70).await.unwrap();
    assert_eq!(running[&1].report().members.len(), 1);
    let occupied = prepare(71).await;
    assert!(matches!(occupied, Err(ClusterError::NotEmpty { .. })));
    std::fs::remove_dir_all(dir.path().join("c7")).unwrap();
    let (cluster, id) = prepare(72).await.unwrap();
    assert_eq!(cluster, prepared.0);
    assert!(id > prepared.1, "an id was given twice");
    // The conductor joins with the id that `prepare` stored in its directory, and stops. Then its
    // directory is deleted. It joins again under a new id, and the old id is removed from the
    // membership.
    let seven = rack.join(7, DEADLINE).await.unwrap();
    assert_eq!(seven.conductor(), id);
    seven.shutdown().await;
    drop(seven);
    std::fs::remove_dir_all(dir.path().join("c7")).unwrap();
    let seven = rack.join(7, DEADLINE).await.unwrap();
    assert!(seven.conductor() > id);
    seven.linearizable().await.unwrap();
    let members: Vec<u64> = running[&1]
        .report()
        .members
        .iter()
        .map(|one| one.id.0)
        .collect();
    assert_eq!(members, [1, seven.conductor().0]);
    running.insert(7, seven);
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_process_with_a_copy_of_the_data_is_refused_and_harms_nobody() {
    for leads in [true, false] {
        second_process(leads).await;
    }
}

/// Tests that a second process, started on a copy of conductor 2's data, is refused. If `leads` is
/// true, conductor 2 is the leader, so that only its followers can detect the copy.
async fn second_process(leads: bool) {
    let dir = tempfile::tempdir().unwrap();
    let mut rack = Rack::new(dir.path(), 3);
    let running = rack.start_all().await;
    let leader = ConductorId(if leads { 2 } else { 1 });
    running[&3].transfer_leader(leader).await.unwrap();
    let session = begin(&running[&2]).await;
    // Start a second process on a copy of the data directory, with the same configuration and
    // address.
    copy(&dir.path().join("c2"), &dir.path().join("copy"));
    let mut options = rack.options(2, &rack.first[&ConductorId(2)]);
    options.storage = Storage::Directory(dir.path().join("copy"));
    let twice = start(options, 50).await.err().unwrap();
    assert!(matches!(twice, ClusterError::Twice { .. }), "{twice}");
    assert!(twice.to_string().contains("already running"), "{twice}");
    // Start the second process again, now with a different address. The peers keep accepting the
    // first process and refuse the second.
    let mut options = rack.options(2, &address());
    options.storage = Storage::Directory(dir.path().join("copy"));
    options.request_timeout = Duration::from_millis(300);
    let second = start(options, 51).await.unwrap();
    for n in 1..=20 {
        running[&2].propose(change(n)).await.unwrap();
        assert!(second.propose(change(1000)).await.is_err());
        if n == 3 {
            break;
        }
    }
    let record = running[&1]
        .state()
        .read()
        .conductor(ConductorId(2))
        .cloned();
    assert_eq!(record.unwrap().incarnation, session.incarnation);
    assert!(!has(&running[&1], 1000));
    // The second process is made to exit; the first process is unaffected.
    let mut fatal = second.fatal();
    let fatal = tokio::time::timeout(DEADLINE, fatal.wait_for(Option::is_some)).await;
    let fatal = fatal.unwrap().unwrap().clone().unwrap();
    assert!(
        fatal.expelled && fatal.what.contains("already running"),
        "{fatal}"
    );
    assert_eq!(*running[&2].fatal().borrow(), None);
    second.shutdown().await;
    running[&2].propose(change(30)).await.unwrap();
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn more_than_five_are_learners_and_one_of_them_takes_the_vote_of_a_lost_voter() {
    let dir = tempfile::tempdir().unwrap();
    let mut rack = Rack::new(dir.path(), 1);
    let mut running = rack.start_all().await;
    for id in 2..=6 {
        let joined = rack.join(id, DEADLINE).await.unwrap();
        running.insert(id, joined);
        let wanted = match id {
            2 => 1,
            3 | 4 => 3,
            _ => 5,
        };
        eventually(&format!("{wanted} voters of {id} members"), || {
            (voters(&running[&1]).len() == wanted).then_some(())
        })
        .await;
    }
    assert_eq!(running[&1].report().members.len(), 6);
    // A voter dies, and the only learner replaces it.
    let leader = running[&1].leader().unwrap();
    let learner = |running: &BTreeMap<u64, Cluster>| {
        let votes = voters(&running[&1]);
        let mut ids = running.values().map(|one| one.conductor().0);
        ids.find(|id| !votes.contains(id))
    };
    let sixth = learner(&running).unwrap();
    let victim = running
        .iter()
        .find(|(id, one)| {
            let id_in_raft = one.conductor();
            **id != 1 && id_in_raft != leader && id_in_raft.0 != sixth
        })
        .map(|(id, _)| *id)
        .unwrap();
    let lost = running[&victim].conductor().0;
    running.remove(&victim).unwrap().shutdown().await;
    eventually("the learner votes", || {
        let votes = voters(&running[&1]);
        (votes.contains(&sixth) && !votes.contains(&lost) && votes.len() == 5).then_some(())
    })
    .await;
    // A removed member learns of its removal and exits.
    let outcast = running.remove(&6).or_else(|| running.remove(&5)).unwrap();
    let remove = MembershipChange::Remove(outcast.conductor().0);
    running[&1].change_membership(remove).await.unwrap();
    let mut fatal = outcast.fatal();
    let fatal = tokio::time::timeout(DEADLINE, fatal.wait_for(Option::is_some)).await;
    let what = fatal.unwrap().unwrap().clone().unwrap().what;
    assert!(what.contains("was removed from the cluster"), "{what}");
    outcast.shutdown().await;
    stop_all(running).await;
}

/// A member restarts at a new address. The leader that it last knew is gone, and the new leader
/// knows only the member's old address. So the member has to find the new leader itself.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_comes_back_elsewhere_finds_a_leader_that_it_never_heard_of() {
    let dir = tempfile::tempdir().unwrap();
    let mut rack = Rack::new(dir.path(), 5);
    let mut running = rack.start_all().await;
    let agreed = |running: &BTreeMap<u64, Cluster>| {
        let leaders: Vec<_> = running.values().map(Cluster::leader).collect();
        leaders[0].filter(|_| leaders.iter().all(|one| *one == leaders[0]))
    };
    // A founder knows the first leader before it has that leader's log, so it can stop without any.
    let previous = eventually("a leader", || agreed(&running)).await.0;
    let mover = previous % 5 + 1;
    running.remove(&mover).unwrap().shutdown().await;
    running.remove(&previous).unwrap().shutdown().await;
    eventually("another leader", || {
        agreed(&running).filter(|leader| leader.0 != previous)
    })
    .await;
    let address = address();
    rack.first.insert(ConductorId(mover), address.clone());
    running.insert(mover, rack.start(mover).await.unwrap());
    for cluster in running.values() {
        eventually("everybody to know its new address", || {
            let report = cluster.report();
            let member = report.members.iter().find(|one| one.id.0 == mover)?;
            (member.address.as_ref() == address).then_some(())
        })
        .await;
    }
    running[&mover].propose(change(1)).await.unwrap();
    stop_all(running).await;
}

/// Sets up three members. c1 and c2 commit log entries while c3 is down. Then c2's data is replaced
/// by a copy from before those entries. Only c1 is left running.
async fn one_behind_and_one_reverted(dir: &Path) -> (Rack, BTreeMap<u64, Cluster>) {
    let mut rack = Rack::new(dir, 3);
    let mut running = rack.start_all().await;
    running[&1].propose(node(0)).await.unwrap();
    running.remove(&3).unwrap().shutdown().await;
    running.remove(&2).unwrap().shutdown().await;
    copy(&dir.join("c2"), &dir.join("image"));
    running.insert(2, rack.start(2).await.unwrap());
    for n in 1..=20 {
        running[&1].propose(node(n)).await.unwrap();
    }
    running.remove(&2).unwrap().shutdown().await;
    std::fs::rename(dir.join("c2"), dir.join("lost")).unwrap();
    std::fs::rename(dir.join("image"), dir.join("c2")).unwrap();
    (rack, running)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_member_on_a_restored_disk_image_outvotes_nobody_and_is_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let (mut rack, mut running) = one_behind_and_one_reverted(dir.path()).await;
    // c1 is still the leader, without a quorum, and refuses c2 as outdated.
    let reverted = rack.start(2).await.unwrap();
    let mut fatal = reverted.fatal();
    let fatal = tokio::time::timeout(DEADLINE, fatal.wait_for(Option::is_some)).await;
    let fatal = fatal.unwrap().unwrap().clone().unwrap();
    let is_outdated = fatal.what.contains("uses a copy of the data directory");
    assert!(is_outdated && !fatal.expelled, "{fatal}");
    reverted.shutdown().await;
    drop(reverted);
    // c2 remembers across restarts that its data is outdated, and does not vote. So c3 cannot win
    // an election with c2's vote while c1 is down.
    running.remove(&1).unwrap().shutdown().await;
    running.insert(3, rack.start(3).await.unwrap());
    let mut left = rack.options(2, &rack.first[&ConductorId(2)]);
    left.entry.via = vec![rack.first[&ConductorId(3)].clone()];
    left.entry.join_timeout = Duration::from_secs(2);
    let refused = start(left, 60).await.err().unwrap();
    assert!(
        matches!(refused, ClusterError::Unusable { .. }),
        "{refused}"
    );
    let write = running[&3].propose(node(50));
    let alone = tokio::time::timeout(Duration::from_secs(2), write).await;
    assert!(alone.is_err(), "c3 took a write with the vote of old data");
    // When c1 is back, c1 and c3 form a quorum that has all entries. c2 then rejoins under a new id
    // and gets the data from them.
    running.insert(1, rack.start(1).await.unwrap());
    let rebuilt = rack.start(2).await.unwrap();
    assert!(rebuilt.conductor().0 > 16, "it came back under its old id");
    running.insert(2, rebuilt);
    for member in running.values() {
        member.linearizable().await.unwrap();
        assert!(
            (0..=20).all(|n| has_node(member, n)),
            "an acknowledged write is lost"
        );
    }
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_applied_changes_are_overruled_says_so_and_keeps_them() {
    let dir = tempfile::tempdir().unwrap();
    let (mut rack, mut running) = one_behind_and_one_reverted(dir.path()).await;
    // With c1 down, no member can detect that c2's data is an old copy. So c2 and c3 form a quorum
    // and continue without the entries that only c1 has.
    let term = running[&1].report().term;
    // Their entries win only if they have a later term than those of c1. Each restart begins one.
    for n in 100.. {
        stop_all(running).await;
        running = rack.start_some(&[2, 3]).await;
        running[&3].propose(node(n)).await.unwrap();
        if running[&3].report().term > term {
            break;
        }
    }
    let overruled = rack.start(1).await.unwrap();
    let mut fatal = overruled.fatal();
    let fatal = tokio::time::timeout(DEADLINE, fatal.wait_for(Option::is_some)).await;
    let fatal = fatal.unwrap().unwrap().clone().unwrap();
    assert!(
        fatal.expelled && fatal.what.contains("goes on without changes"),
        "{fatal}"
    );
    overruled.shutdown().await;
    drop(overruled);
    // Every further start of c1 fails too, and its store is kept, so that an operator can decide
    // what to do with the data.
    for _ in 0..2 {
        let again = rack.start(1).await.err().unwrap();
        assert!(matches!(again, ClusterError::Overruled { .. }), "{again}");
    }
    assert!(dir.path().join("c1/store").exists());
    stop_all(running).await;
}
