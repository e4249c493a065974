//! The data directories of all releases, from `tests/released`. A log keeps its entries for years,
//! so `apply` must compute from an old entry what the release that wrote it has computed.

use crate::support::{Counts, address, change, env, eventually, options};
use baton_cluster::peer::tcp::Tcp;
use baton_cluster::peer::transport::{BoxStream, Listener, Transport};
use baton_cluster::{Cluster, Storage};
use baton_model::level::FLOOR;
use baton_model::port::BoxFuture;
use baton_model::state::{Change, Stored};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

/// Gives each address another that only this test uses, because the stored members have fixed ones.
#[derive(Default)]
struct PrivateNetwork {
    addresses: Mutex<BTreeMap<String, String>>,
    tcp: Tcp,
}

impl PrivateNetwork {
    fn translate(&self, public: &str) -> String {
        let mut addresses = self.addresses.lock().unwrap();
        let private = addresses.entry(public.to_owned()).or_insert_with(address);
        private.clone()
    }
}

impl Transport for PrivateNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async move { self.tcp.connect(&self.translate(address)).await })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move { self.tcp.listen(&self.translate(address)).await })
    }
}

/// The members that a release has left.
struct Site {
    dir: TempDir,
    network: Arc<PrivateNetwork>,
}

fn peer_address(number: u64) -> String {
    format!("127.0.0.1:{}", 17_377 + 10 * number)
}

impl Site {
    fn unpack(archive: &Path) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut tar = Command::new("tar");
        tar.args(["--strip-components=1", "-xf"]);
        tar.arg(archive).current_dir(&dir);
        assert!(tar.status().unwrap().success());
        let network = Arc::default();
        Self { dir, network }
    }

    /// Starts a member. The fourth is new, and joins the others.
    async fn start(&self, number: u64, counts: Arc<Counts>) -> Cluster {
        let host = format!("conductor-{number}");
        let via = vec![peer_address(1), peer_address(2)];
        self.start_host((number, &host, &peer_address(number)), via, counts)
            .await
    }

    async fn start_host(
        &self,
        (number, host, address): (u64, &str, &str),
        via: Vec<String>,
        counts: Arc<Counts>,
    ) -> Cluster {
        let data = self.dir.path().join(host).join("data");
        let mut options = options(host, Storage::Directory(data), address);
        options.transport = self.network.clone();
        options.entry.via = via;
        Cluster::start(options, env(number), vec![counts])
            .await
            .unwrap()
    }

    /// Starts two of the three members.
    async fn start_majority(&self) -> [Cluster; 2] {
        let first = self.start(1, Arc::default());
        let second = self.start(2, Arc::default());
        tokio::join!(first, second).into()
    }
}

fn releases() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released");
    let entries = std::fs::read_dir(folder).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let releases = Vec::from_iter(paths.filter(|path| path.join("data.tar.gz").exists()));
    assert!(releases.len() >= 9);
    releases
}

fn records(member: &Cluster) -> BTreeMap<Change, Stored> {
    let all = member.state().copy().all_stored();
    all.map(|record| (record.key(), record)).collect()
}

/// Checks that the `new` member has computed the records of the `first` one from the log alone.
async fn assert_replayed(first: &Cluster, new: &Cluster, counts: &Counts, source: &Path) {
    new.propose(change(1)).await.unwrap();
    let (stored, replayed) = eventually("both members at one entry", || {
        let applied = || [first, new].map(|one| *one.applied().borrow());
        let before = applied();
        let both = (records(first), records(new));
        (applied() == [before[0]; 2] && before[0] == before[1]).then_some(both)
    })
    .await;

    let snapshots = counts.resets.load(Ordering::Relaxed);
    assert_eq!(snapshots, 0, "{}", source.display());
    for key in stored.keys().chain(replayed.keys()) {
        assert_eq!(replayed.get(key), stored.get(key), "{}", source.display());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_log_with_projects_mirrors_and_luns_gives_the_same_records() {
    const ADDRESS: &str = "127.1.2.1:6387";
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released");
    let archive = folder.join("f422efe/disks.tar.xz");
    let site = Site::unpack(&archive);
    let first = site
        .start_host((1, "tables", ADDRESS), Vec::new(), Arc::default())
        .await;
    let counts = Arc::new(Counts::default());
    let new = site
        .start_host(
            (2, "new", &peer_address(2)),
            vec![ADDRESS.into()],
            counts.clone(),
        )
        .await;
    assert_replayed(&first, &new, &counts, &archive).await;
    assert!(new.state().read().nodes().count() > 60);
    new.shutdown().await;
    first.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_new_member_replays_each_released_log_and_gets_the_same_records() {
    for release in releases() {
        let site = Site::unpack(&release.join("data.tar.gz"));
        let [first, second] = site.start_majority().await;
        let counts = Arc::new(Counts::default());
        let new = site.start(4, counts.clone()).await;
        assert_replayed(&first, &new, &counts, &release).await;
        for member in [new, second, first] {
            member.shutdown().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn two_of_three_members_reach_the_level_of_the_last_release_with_their_first_change() {
    for release in releases() {
        let site = Site::unpack(&release.join("data.tar.gz"));
        let members = site.start_majority().await;
        members[0].propose(change(1)).await.unwrap();
        // A higher level needs the third member.
        let level = members[0].state().read().level();
        assert_eq!(level, FLOOR, "{}", release.display());
        for member in members {
            member.shutdown().await;
        }
    }
}
