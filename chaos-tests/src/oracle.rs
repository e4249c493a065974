//! The oracle records the committed Raft log entries in order, as reported by the first member that
//! applies each entry.
//!
//! It also cross-checks the members. An entry is later applied again, by another member or by the
//! same member after a restart. Each time, the entry must change the same records to the same
//! values.

use crate::plant::Plant;
use crate::trace::{Trace, hash, hash_of};
use crate::world::net::Host;
use baton_cluster::codec::state::encode_stored;
use baton_model::apply::apply;
use baton_model::command::{Command, EditNode, Proposal, ProposalId, Session};
use baton_model::ids::{ConductorId, Incarnation, LogIndex, NodeId, StartCount, WallMs};
use baton_model::node::edit::NodeEdit;
use baton_model::node::kept::Kept;
use baton_model::node::record::NodeRecord;
use baton_model::port::cluster::ChangeSink;
use baton_model::state::{Change, ClusterState, ConductorStatus, StateView};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// A node's record after one Raft log entry was applied.
#[derive(Clone, Debug)]
pub struct Version {
    /// When the first member applied the entry, in simulated milliseconds.
    pub at: u64,
    /// The log index of the entry.
    pub index: u64,
    /// The record; `None` once the node is deleted.
    pub record: Option<Arc<NodeRecord>>,
}

/// Two members that applied different changes at the same log index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Disagreement {
    /// When it was noticed.
    pub at: u64,
    /// The entry's index.
    pub index: u64,
    /// The member that applied the entry first.
    pub first: Host,
    /// The member that applied different changes.
    pub other: Host,
}

#[derive(Default)]
struct Inner {
    /// For each proposal, the host that applied it first and a hash of its changes. A Raft log
    /// entry can hold several proposals, so the key is the log index and the position in the entry.
    entries: BTreeMap<(u64, u64), (Host, u64)>,
    nodes: BTreeMap<NodeId, Vec<Version>>,
    disagreements: Vec<Disagreement>,
    drain_violations: Vec<(u64, Box<str>)>,
    /// The last session of each conductor (its right to manage nodes), and whether that session has
    /// ended.
    sessions: BTreeMap<ConductorId, (Incarnation, bool)>,
    /// The host of each current or past member.
    members: BTreeMap<ConductorId, Host>,
}

/// The history of all commits in a run. Clones share their state.
#[derive(Clone)]
pub struct Oracle {
    inner: Arc<Mutex<Inner>>,
    trace: Trace,
}

impl Oracle {
    /// An oracle that has seen nothing.
    #[must_use]
    pub fn new(trace: Trace) -> Self {
        Self {
            inner: Arc::default(),
            trace,
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The highest Raft log index that any member has applied.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.inner()
            .entries
            .last_key_value()
            .map_or(0, |((index, _), _)| *index)
    }

    /// Every version of every node.
    #[must_use]
    pub fn nodes(&self) -> BTreeMap<NodeId, Vec<Version>> {
        self.inner().nodes.clone()
    }

    /// The newest version of a node.
    #[must_use]
    pub fn newest(&self, node: NodeId) -> Option<Arc<NodeRecord>> {
        let inner = self.inner();
        inner.nodes.get(&node)?.last()?.record.clone()
    }

    /// Returns the record of a node after its `number`-th change, counted from zero.
    #[must_use]
    pub fn version(&self, node: NodeId, number: usize) -> Option<Arc<NodeRecord>> {
        self.inner().nodes.get(&node)?.get(number)?.record.clone()
    }

    /// Returns all entries that members applied differently.
    #[must_use]
    pub fn disagreements(&self) -> Vec<Disagreement> {
        self.inner().disagreements.clone()
    }

    /// Whether this session has existed and has ended.
    #[must_use]
    pub fn is_over(&self, session: Session) -> bool {
        let inner = self.inner();
        let last = inner.sessions.get(&session.conductor);
        last.is_some_and(|(incarnation, over)| {
            *incarnation > session.incarnation || *incarnation == session.incarnation && *over
        })
    }

    /// Records that the member `id` runs on `host`.
    pub fn record_member(&self, id: ConductorId, host: Host) {
        self.inner().members.insert(id, host);
    }

    /// Where a member runs or ran.
    #[must_use]
    pub fn host_of(&self, id: ConductorId) -> Option<Host> {
        self.inner().members.get(&id).copied()
    }

    /// When a conductor was given nodes although it was drained, with the conductor's host name.
    #[must_use]
    pub fn drain_violations(&self) -> Vec<(u64, Box<str>)> {
        self.inner().drain_violations.clone()
    }

    fn observe(
        &self,
        host: Host,
        (index, place): (u64, u64),
        changes: &[Change],
        state: &ClusterState,
    ) {
        let digest = changes.iter().fold(hash_of(b""), |digest, change| {
            let bytes = state
                .stored(*change)
                .and_then(|record| encode_stored(&record).ok());
            let digest = hash(digest, format!("{change:?}").as_bytes());
            hash(digest, &bytes.unwrap_or_default())
        });
        let at = self.trace.now();
        let mut inner = self.inner();
        if let Some((first, known)) = inner.entries.get(&(index, place)).copied() {
            if known != digest {
                self.trace.log(format_args!(
                    "DISAGREEMENT at entry {index}: conductors {first} and {host} applied different things"
                ));
                inner.disagreements.push(Disagreement {
                    at,
                    index,
                    first,
                    other: host,
                });
            }
            return;
        }
        inner.entries.insert((index, place), (host, digest));
        let mut touched = Vec::new();
        for change in changes {
            if let Change::Node(node) = change {
                let record = state.node(*node).cloned();
                touched.push(describe(*node, record.as_deref()));
                inner
                    .nodes
                    .entry(*node)
                    .or_default()
                    .push(Version { at, index, record });
            } else if let Change::Conductor(id) = change {
                if let Some(record) = state.conductor(*id) {
                    let over = record.status == ConductorStatus::Down;
                    inner.sessions.insert(*id, (record.incarnation, over));
                }
                let serves = state
                    .conductor(*id)
                    .filter(|record| record.status == ConductorStatus::Up);
                if let Some(record) = serves.filter(|record| state.is_drained(&record.host)) {
                    inner.drain_violations.push((at, record.host.clone()));
                }
                let status = state
                    .conductor(*id)
                    .map(|record| format!("{:?} {}", record.status, record.incarnation));
                touched.push(format!(
                    "conductor {id} {}",
                    status.unwrap_or_else(|| "gone".to_owned())
                ));
            }
        }
        self.trace.log(format_args!(
            "entry {index}.{place} by conductor {host}: {} #{digest:016x}",
            touched.join("; ")
        ));
    }
}

fn describe(node: NodeId, record: Option<&NodeRecord>) -> String {
    let short: String = node.to_string().chars().take(8).collect();
    let Some(record) = record else {
        return format!("{short} deleted");
    };
    let intent = record.intent.as_ref().map(|intent| {
        format!(
            ", {} for {}",
            intent.kind.purpose(),
            intent.request.as_ref().map_or("itself", |id| &*id.0)
        )
    });
    format!(
        "{short} r{} e{} {} {}{}{}",
        record.revision,
        record.epoch,
        record.provision_state,
        baton_model::node::power::show(record.power_state),
        intent.unwrap_or_default(),
        record
            .fault
            .map(|fault| format!(", {}", fault.as_str()))
            .unwrap_or_default(),
    )
}

/// Tells the oracle which changes one process applies.
pub struct Observer {
    host: Host,
    oracle: Oracle,
    state: OnceLock<StateView>,
    /// The index of the entry applied last, and the position of its last applied proposal.
    last: Mutex<(u64, u64)>,
    plant: Plant,
}

impl Observer {
    /// The observer of one process.
    #[must_use]
    pub fn new(host: Host, oracle: Oracle, plant: Plant) -> Self {
        Self {
            host,
            oracle,
            state: OnceLock::new(),
            last: Mutex::default(),
            plant,
        }
    }

    /// Starts reporting changes. Before this call, a starting process replays its Raft log; the
    /// previous process of the host has already reported those entries.
    pub fn attach(&self, state: StateView) {
        // `attach` is called only once, right after the start, so `set` cannot fail.
        self.state.set(state).ok();
    }
}

/// Implements `Plant::Diverge`: applies a change that is in no member's log.
fn diverge(state: &StateView, index: LogIndex) {
    let mut state = state.write();
    let Some(node) = state.nodes().next().map(|record| record.id) else {
        return;
    };
    let edit = EditNode {
        node,
        expect: None,
        edits: vec![NodeEdit::Keep(Kept::field(
            "description",
            &"diverged".into(),
        ))],
    };
    let proposal = Proposal {
        id: ProposalId {
            conductor: ConductorId(99),
            starts: StartCount(1),
            seq: index.0,
        },
        at: WallMs(0),
        command: Command::NodeEdit(edit),
    };
    drop(apply(&mut state, index, proposal));
}

impl ChangeSink for Observer {
    fn applied(&self, index: LogIndex, changes: &[Change]) {
        let position = {
            let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
            *last = match *last {
                (same, place) if same == index.0 => (same, place + 1),
                _ => (index.0, 0),
            };
            *last
        };
        if let Some(state) = self.state.get() {
            self.oracle
                .observe(self.host, position, changes, &state.read());
            if self.plant == Plant::Diverge && self.host == 2 && index.0.is_multiple_of(40) {
                diverge(state, index);
            }
        }
    }

    fn reset(&self, index: LogIndex) {
        self.oracle.trace.log(format_args!(
            "conductor {} installed a snapshot up to entry {index}",
            self.host
        ));
    }
}

/// Implements `Plant::DeafFeed`: a change feed that drops all changes of conductors.
pub struct LossyFeed(pub Arc<dyn ChangeSink>);

impl ChangeSink for LossyFeed {
    fn applied(&self, index: LogIndex, changes: &[Change]) {
        let is_kept = |change: &&Change| !matches!(change, Change::Conductor(_));
        let kept: Vec<Change> = changes.iter().filter(is_kept).copied().collect();
        self.0.applied(index, &kept);
    }

    fn reset(&self, index: LogIndex) {
        self.0.reset(index);
    }
}
