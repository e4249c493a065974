//! Test helpers that run cluster members on loopback addresses, with real sockets and real or
//! simulated disks.

pub(crate) mod samples;

use baton_cluster::keys::Keys;
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::peer::tcp::Tcp;
use baton_cluster::peer::transport::Transport;
use baton_cluster::{
    Cluster, ClusterError, Compaction, Entry, FirstMembers, Options, Storage, Timing,
};
use baton_model::command::{Command, ConductorUp, Session};
use baton_model::env::{Clock, Entropy, Env, Mono};
use baton_model::ids::{ConductorId, Incarnation, LogIndex, NodeId, WallMs};
use baton_model::node::record::NodeRecord;
use baton_model::port::cluster::{ChangeSink, ClusterStatus as _};
use baton_model::session::SessionPeriods;
use baton_model::state::Change;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::time::Duration;
use uuid::Uuid;

/// The longest time that any test waits for a condition. Even a loaded machine needs only a
/// fraction of this time.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// A TTL for conductor sessions (a conductor's right to manage nodes) that is longer than any test.
pub(crate) const ENDLESS: Duration = Duration::from_secs(3600);

/// The quota of all members. It limits their logs to 4 MiB.
pub(crate) const QUOTA_BYTES: u64 = 32 << 20;

/// A clock whose monotonic time advances and whose wall time is constant, with an offset.
struct Ticking(tokio::time::Instant, i64);

impl Clock for Ticking {
    fn now(&self) -> Mono {
        Mono(u64::try_from(self.0.elapsed().as_millis()).unwrap())
    }
    fn wall(&self) -> WallMs {
        WallMs(1_700_000_000_000_u64.saturating_add_signed(self.1))
    }
}

/// A splitmix64 random number generator.
struct SplitMix(AtomicU64);

impl Entropy for SplitMix {
    fn next_u64(&self) -> u64 {
        let mut z = self.0.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

pub(crate) fn env(seed: u64) -> Env {
    Env {
        clock: Arc::new(Ticking(tokio::time::Instant::now(), 0)),
        entropy: Arc::new(SplitMix(AtomicU64::new(seed))),
    }
}

/// A `ChangeSink` that counts changes of the replicated state, and resets (replacements of the
/// whole state by a snapshot).
#[derive(Default)]
pub(crate) struct Counts {
    /// The number of changes of conductor records; each [`change`] command causes one. Other
    /// changes are not counted, because the leader can make changes of its own at any time.
    pub(crate) conductor_changes: AtomicU64,
    pub(crate) resets: AtomicU64,
}

impl ChangeSink for Counts {
    fn applied(&self, _: LogIndex, changes: &[Change]) {
        let counted = changes
            .iter()
            .filter(|change| matches!(change, Change::Conductor(_)));
        self.conductor_changes
            .fetch_add(counted.count() as u64, Ordering::Relaxed);
    }
    fn reset(&self, _: LogIndex) {
        self.resets.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns an unused address. All of 127.0.0.0/8 is loopback, so each test process derives its own
/// IP address from its process id.
pub(crate) fn address() -> String {
    static NEXT: AtomicU16 = AtomicU16::new(7001);
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let port = NEXT.fetch_add(1, Ordering::Relaxed);
    format!("127.{}.{b}.{c}:{port}", 100 + a)
}

/// Returns the options of a conductor that is told neither how to found a cluster nor where to join
/// one.
pub(crate) fn options(host: &str, storage: Storage, address: &str) -> Options {
    Options {
        host_name: host.to_owned(),
        storage,
        transport: Arc::new(Tcp::default()),
        listen: address.to_owned(),
        address: address.to_owned(),
        entry: Entry {
            first: None,
            via: Vec::new(),
            join_timeout: Duration::from_secs(20),
        },
        timing: Timing::default(),
        compaction: Compaction::default(),
        quota_bytes: QUOTA_BYTES,
        sessions: SessionPeriods { ttl: ENDLESS },
        outcome_timeout: Duration::from_secs(20),
        request_timeout: Duration::from_secs(20),
        keys: Keys::default(),
        // With this timeout no voter is ever replaced. Unlike `None`, it lets the rest of the
        // automatic membership maintenance run.
        voter_lost_after: Some(ENDLESS),
    }
}

pub(crate) async fn start(options: Options, seed: u64) -> Result<Cluster, ClusterError> {
    Cluster::start(options, env(seed), Vec::new()).await
}

/// Returns the `FirstMembers` of founder `me`.
pub(crate) fn founder(me: u64, addresses: &BTreeMap<ConductorId, String>) -> Option<FirstMembers> {
    Some(FirstMembers {
        conductor: ConductorId(me),
        addresses: addresses.clone(),
    })
}

/// Returns the options of a single-member cluster.
pub(crate) fn alone(storage: Storage) -> Options {
    let address = address();
    let mut options = options("c1", storage, &address);
    options.entry.first = founder(1, &[(ConductorId(1), address)].into());
    options
}

/// Starts a single-member cluster.
pub(crate) async fn single(storage: Storage) -> Result<Cluster, ClusterError> {
    start(alone(storage), 1).await
}

/// A test cluster whose initial members (founders) have the ids 1 to `n`. Each uses the storage
/// that `storage` returns for its id.
pub(crate) struct Founders {
    pub(crate) addresses: BTreeMap<ConductorId, String>,
    pub(crate) running: BTreeMap<u64, Cluster>,
    pub(crate) sinks: BTreeMap<u64, Arc<Counts>>,
    pub(crate) storage: Box<dyn Fn(u64) -> Storage + Send + Sync>,
    pub(crate) compaction: Compaction,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) session_ttl: Duration,
    pub(crate) starts: u64,
    /// How far the wall clock of the next member that starts is ahead.
    pub(crate) clock_offset_ms: i64,
}

impl Founders {
    /// Starts `n` founders whose conductor sessions do not expire during the test.
    pub(crate) async fn start(
        n: u64,
        storage: impl Fn(u64) -> Storage + Send + Sync + 'static,
        compaction: Compaction,
    ) -> Self {
        Self::start_with(n, storage, compaction, Arc::new(Tcp::default()), ENDLESS).await
    }

    pub(crate) async fn start_with(
        n: u64,
        storage: impl Fn(u64) -> Storage + Send + Sync + 'static,
        compaction: Compaction,
        transport: Arc<dyn Transport>,
        session_ttl: Duration,
    ) -> Self {
        let mut founders = Self {
            addresses: (1..=n).map(|id| (ConductorId(id), address())).collect(),
            running: BTreeMap::new(),
            sinks: BTreeMap::new(),
            storage: Box::new(storage),
            compaction,
            transport,
            session_ttl,
            starts: 0,
            clock_offset_ms: 0,
        };
        let starting: Vec<_> = (1..=n).map(|id| founders.starting(id)).collect();
        for (id, started) in (1..=n).zip(join_all(starting).await) {
            founders.running.insert(id, started.unwrap());
        }
        founders
    }

    fn starting(&mut self, id: u64) -> impl Future<Output = Result<Cluster, ClusterError>> + use<> {
        let address = &self.addresses[&ConductorId(id)];
        let mut options = options(&format!("c{id}"), (self.storage)(id), address);
        options.entry.first = founder(id, &self.addresses);
        options.compaction = self.compaction;
        options.transport = self.transport.clone();
        options.sessions.ttl = self.session_ttl;
        self.starts += 1;
        let sink = self.sinks.entry(id).or_default().clone();
        let mut env = env(100 * self.starts + id);
        env.clock = Arc::new(Ticking(tokio::time::Instant::now(), self.clock_offset_ms));
        Cluster::start(options, env, vec![sink])
    }

    /// Starts a member that was stopped, at its old address.
    pub(crate) async fn restart(&mut self, id: u64) -> Result<(), ClusterError> {
        let cluster = self.starting(id).await?;
        self.running.insert(id, cluster);
        Ok(())
    }

    pub(crate) async fn stop(&mut self, id: u64) {
        self.running.remove(&id).unwrap().shutdown().await;
    }

    pub(crate) fn get(&self, id: u64) -> &Cluster {
        &self.running[&id]
    }

    /// Waits until all running members agree on a leader among them.
    pub(crate) async fn leader(&self) -> u64 {
        eventually("a leader that everybody knows", || {
            // The first leader replaces a founder's first log entry. Meanwhile that founder knows
            // the leader, but no members.
            let leader_of =
                |one: &Cluster| one.leader().filter(|_| one.report().applied > LogIndex(0));
            let mut seen = self.running.values().map(leader_of);
            let first = seen.next().flatten()?;
            let known = self.running.contains_key(&first.0);
            (known && seen.all(|other| other == Some(first))).then_some(first.0)
        })
        .await
    }

    pub(crate) async fn stop_all(self) {
        for cluster in self.running.values() {
            cluster.shutdown().await;
        }
    }
}

/// Polls `probe` until it returns `Some`, or panics after [`DEADLINE`].
pub(crate) async fn eventually<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    let found = tokio::time::timeout(DEADLINE, async {
        loop {
            if let Some(found) = probe() {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    found.await.unwrap_or_else(|_| panic!("never saw {what}"))
}

pub(crate) fn memory(disks: &[MemDisk]) -> impl Fn(u64) -> Storage + Send + Sync + use<> {
    let disks = disks.to_vec();
    move |id| Storage::Memory(disks[usize::try_from(id).unwrap() - 1].clone())
}

pub(crate) fn directories(root: &Path) -> impl Fn(u64) -> Storage + Send + Sync + use<> {
    let root = root.to_owned();
    move |id| Storage::Directory(root.join(format!("c{id}")))
}

/// Returns a small, unique command: `ConductorUp` for conductor `1000 + n`.
pub(crate) fn change(n: u64) -> Command {
    Command::ConductorUp(ConductorUp {
        session: Session {
            conductor: ConductorId(1000 + n),
            incarnation: Incarnation(1),
        },
        host: format!("host-{n}").into(),
        group: "".into(),
        rack: "r1".into(),
        drivers: vec!["ipmi".into(), "redfish".into()],
        version: "1".into(),
        page: "".into(),
    })
}

/// Whether `change(n)` has been applied on this member.
pub(crate) fn has(cluster: &Cluster, n: u64) -> bool {
    let state = cluster.state();
    let state = state.read();
    state.conductor(ConductorId(1000 + n)).is_some()
}

/// Copies a directory.
pub(crate) fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Returns a command that creates node `n`.
pub(crate) fn node(n: u128) -> Command {
    let id = NodeId(Uuid::from_u128(n));
    let record = NodeRecord::new(id, "fake-hardware".into(), WallMs(1));
    Command::NodeCreate(Box::new(record))
}

/// Whether `node(n)` has been applied on this member.
pub(crate) fn has_node(cluster: &Cluster, n: u128) -> bool {
    let state = cluster.state();
    let state = state.read();
    state.node(NodeId(Uuid::from_u128(n))).is_some()
}
