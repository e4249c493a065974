//! The traits through which actors and the API change and read the replicated state. Implemented by
//! `baton-cluster`.
//!
//! A *session* is a conductor's right to manage nodes, which it has to renew at the Raft leader. An
//! *incarnation* is the number of a session.

use super::BoxFuture;
use crate::command::{Command, Reply, Session};
use crate::ids::NodeId;
use crate::ids::{ConductorId, Incarnation, LogIndex};
use crate::large::Content;
use crate::node::edit::Refused;
use crate::notification::Notification;
use crate::state::Change;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use uuid::Uuid;

/// The error of a proposal or a read barrier.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// It was certainly not applied: there is no leader to be reached, or the queue is full. Retry
    /// is safe.
    #[error("the cluster cannot accept changes now: {reason}")]
    Unavailable {
        /// What is missing, such as `no leader` or `too many changes in progress`.
        reason: Box<str>,
    },
    /// It may or may not have been applied: it was sent, and followed in vain for
    /// [`OUTCOME`](crate::deadlines::OUTCOME).
    #[error("it is not known whether the change was made: {reason}")]
    Unknown {
        /// What was waited for.
        reason: Box<str>,
    },
}

/// Proposes commands to the Raft log from any member. The implementation finds the leader and
/// retries, within a bounded time.
pub trait Proposer: Send + Sync {
    /// Proposes `command` and waits until this conductor has applied it, so that a later read sees
    /// the change.
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>>;

    /// Waits until everything that was committed before the call is applied here (a linearizable
    /// read barrier).
    fn barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>>;

    /// Checks that `project` has room for `command`, or without one, for work that adds data.
    ///
    /// # Errors
    /// 507 if data would be added, and the project has used its share of the quota or the disks.
    fn check_share(&self, _project: &str, _command: Option<&Command>) -> Result<(), Refused> {
        Ok(())
    }
}

/// Is told, in log order, which records each applied Raft log entry has changed. Implementations
/// must only note the changes and return, because they are called on the state machine's own task.
/// After a snapshot was installed, `reset` signals that anything could have changed.
pub trait ChangeSink: Send + Sync {
    /// A proposal in the entry at `index` touched these records.
    fn applied(&self, index: LogIndex, changes: &[Change]);

    /// The whole state was replaced.
    fn reset(&self, index: LogIndex);

    /// Whether the sink uses [`ChangeSink::notify`]. If no sink does, no notifications are created.
    fn wants_notifications(&self) -> bool {
        false
    }

    /// Receives an Ironic notification for a proposal that this process made. Other conductors do
    /// not receive it, and neither does this conductor when it replays the log after a restart.
    fn notify(&self, _: &Notification) {}
}

/// The Raft role of a member, as far as the reporting conductor knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// Takes proposals.
    Leader,
    /// Votes and follows.
    Follower,
    /// Asks for votes.
    Candidate,
    /// Receives the log without a vote.
    Learner,
}

/// By how much a host's clock may differ from the cluster time, which is the median of all members'
/// clocks. NTP keeps clocks far closer, and no duration that baton stores is nearly as short.
pub const CLOCK_TOLERANCE_MS: u64 = 1000;

/// From this sync time on, a disk counts as slow. A power change needs about ten syncs in a row, so
/// users then wait for seconds.
pub const SLOW_SYNC_MS: u64 = 250;

/// Why a running conductor cannot serve nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Impairment {
    /// A write takes far longer than on the other members.
    #[error("its disk hangs")]
    DiskHangs,
    /// It reaches the leader or a majority, but gets no requests from them.
    #[error("other conductors cannot connect to it")]
    Unreachable,
    /// It has not applied entries that a majority applied seconds ago.
    #[error("it does not keep up with the log")]
    Lagging,
    /// It leads, but its entries do not reach a majority that responds.
    #[error("as the leader, it cannot replicate the log")]
    CannotCommit,
    /// Small messages pass between it and a majority, but large ones do not.
    #[error("large packets from or to it are lost")]
    LosesLargePackets,
    /// Its round trips leave too little of a lease, and those of the others do not.
    #[error("its round trips to the other conductors take too long")]
    Slow,
}

/// The state of what a conductor keeps outside the records. It is part of each health report, which
/// must fit into a small packet, so it has digests in place of values.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct HostFacts {
    /// A digest of its conductor group. Only conductors of one group are compared.
    pub group: u32,
    /// For each section, a digest of the shared options that differ from their defaults.
    pub options: BTreeMap<Box<str>, u32>,
    /// A digest of the kernels and ramdisks of its deploy agent. `None` if it cannot read one.
    pub agent: Option<u32>,
    /// Whole days until its first certificate expires; negative after that.
    pub certificate_days: Option<i64>,
    /// The age of the newest backup in `backup_directory`, in whole days. `u64::MAX` if the
    /// directory cannot be read.
    pub backup_days: Option<u64>,
    /// Where `baton login` can reach it: by address and by name, because a certificate may have
    /// only one of them.
    #[serde(with = "crate::level::Since::<5>")]
    pub api_urls: Vec<String>,
    /// Whether the dnsmasq of `baton setup` should run there, and does not.
    #[serde(with = "crate::level::Since::<5>")]
    pub is_dnsmasq_stopped: bool,
    /// The first few IP addresses of its host.
    #[serde(with = "crate::level::Since::<7>")]
    pub addresses: Vec<std::net::IpAddr>,
    /// The MAC addresses of the first few network cards of its host.
    #[serde(with = "crate::level::Since::<7>")]
    pub macs: Vec<[u8; 6]>,
    /// How its configuration file differs from the options in effect.
    #[serde(with = "crate::level::Since::<7>")]
    pub unapplied: Option<UnappliedFile>,
    /// How often it has started within the last hour without an orderly stop before.
    #[serde(with = "crate::level::Since::<8>")]
    pub crashes: u8,
}

/// Why the configuration file of a conductor is not in effect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum UnappliedFile {
    /// The conductor cannot load it.
    Invalid,
    /// It has other values.
    Differs {
        /// The first few options, as `section.key`.
        first: Vec<String>,
        /// The number of further options.
        more: u16,
        /// Whether a reload would be refused.
        needs_restart: bool,
    },
}

/// A large field that a member cannot read, and that no other member has supplied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DamagedField {
    /// `None` for a BIOS attribute registry.
    pub node: Option<NodeId>,
    /// What the field contains.
    pub content: Content,
}

/// The state of a member's disk and of its quota.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StorageHealth {
    /// The free space on the disk of its data directory.
    pub free_bytes: u64,
    /// The free space below which it takes no new data.
    pub floor_bytes: u64,
    /// What the records count towards its quota.
    pub record_bytes: u64,
    /// Its quota.
    pub quota_bytes: u64,
    /// The number of its damaged fields.
    pub damaged: u64,
    /// The first few of them.
    pub damaged_fields: Vec<DamagedField>,
    /// The number of values that this process has got again from other members.
    pub repaired: u64,
    /// A directory beside its store, such as the image cache, whose file system does not respond.
    pub hung_directory: Option<Box<str>>,
}

impl StorageHealth {
    /// Returns the free space above the floor.
    #[must_use]
    pub const fn room_bytes(&self) -> u64 {
        self.free_bytes.saturating_sub(self.floor_bytes)
    }

    /// Whether the free space has fallen to the floor.
    #[must_use]
    pub const fn is_disk_full(&self) -> bool {
        self.room_bytes() == 0
    }
}

/// What a member has last reported about itself.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct MemberHealth {
    /// The last index applied to its state.
    pub applied: LogIndex,
    /// How long its last write to disk took, or the one in progress has taken.
    pub sync_ms: u64,
    /// The round trip to it from the reporting conductor.
    pub round_trip_ms: Option<u64>,
    /// How far its host's clock is ahead of the cluster time.
    pub clock_offset_ms: i64,
    /// Why it has given up its nodes.
    pub impairment: Option<Impairment>,
    /// Why its proposals, reads or renewals have failed for some seconds.
    pub request_error: Option<Box<str>>,
    /// `None` in the first moments after its start.
    pub host: Option<HostFacts>,
    /// The state of its disk and records.
    #[serde(skip)]
    pub storage: Option<StorageHealth>,
}

/// One member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct MemberReport {
    /// The conductor.
    pub id: ConductorId,
    /// Its host name.
    pub host: Box<str>,
    /// Where its peers reach it.
    pub address: Box<str>,
    /// Its role.
    pub role: MemberRole,
    /// The last log index known to be on this member's disk. Only the leader knows it for other
    /// members.
    pub matched: Option<LogIndex>,
    /// Milliseconds since the last message from this member. The leader gets messages from all
    /// members; other members get messages mostly from the leader.
    pub heard_ms: Option<u64>,
    /// The highest feature level (version of the log format) that the member supports; `None` if no
    /// message from the member was ever received. The leader knows the levels of all members.
    #[serde(skip)]
    pub feature_level: Option<u32>,
    /// `None` if it does not respond.
    pub health: Option<MemberHealth>,
    /// Why it has not responded to the reporting conductor for some seconds.
    pub connection_error: Option<Box<str>>,
    /// Whether the reporting conductor has had a request from it in the last seconds.
    #[serde(skip)]
    pub is_calling: bool,
}

/// The cluster as one member sees it; for operators, never for decisions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ClusterReport {
    /// The cluster's id.
    pub cluster: Uuid,
    /// The member that made this report.
    pub me: ConductorId,
    /// The leader, if this member has had a recent message from one.
    pub leader: Option<ConductorId>,
    /// The term.
    pub term: u64,
    /// The last index in its log.
    pub last_log: LogIndex,
    /// The last index applied to its state.
    pub applied: LogIndex,
    /// The index that its newest snapshot covers.
    pub snapshot: Option<LogIndex>,
    /// Every member.
    pub members: Vec<MemberReport>,
    /// Bytes that its store takes on disk.
    pub disk_bytes: Option<u64>,
    /// The free disk space that its next start needs, beyond what it has reserved.
    #[serde(skip)]
    pub unreserved_bytes: u64,
    /// Why this member is read-only, and so takes no part in the cluster.
    pub write_error: Option<Box<str>>,
    /// A conductor of another cluster that treats this conductor as a member of that cluster.
    pub intruder: Option<Intruder>,
    /// The number of sessions that this process has lost.
    pub sessions_lost: u64,
    /// The interval of the leader's heartbeats, which a round trip must not exceed.
    pub heartbeat_ms: u64,
}

/// A conductor of another cluster. The two clusters could be sending commands to the same machines.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Intruder {
    /// Its cluster.
    pub cluster: Uuid,
    /// Its host name.
    pub host: Box<str>,
    /// Milliseconds since it last contacted this conductor.
    pub heard_ms: u64,
}

/// Reports the status of the cluster to operators. Implemented by `baton-cluster`; cheap, and never
/// waits for a peer.
pub trait ClusterStatus: Send + Sync {
    /// The cluster as this member sees it now.
    fn report(&self) -> ClusterReport;
}

/// Why an operator's change of the cluster was not made.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChangeError {
    /// The change is invalid or unsafe. A retry does not help.
    #[error("{0}")]
    Refused(Box<str>),
    /// The cluster could not be reached, or did not confirm the change in time. The change could
    /// still have been made.
    #[error("{0}")]
    Unavailable(Box<str>),
}

/// The bytes of a backup, in parts.
pub type BackupParts = Box<dyn Iterator<Item = Vec<u8>> + Send>;

/// Membership operations for operators, available on any member. Implemented by `baton-cluster`.
pub trait Members: Send + Sync {
    /// Removes a member permanently. Without `force`, the member must be down.
    fn remove(&self, id: ConductorId, force: bool) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// Transfers leadership to this voter, or to the best candidate. Returns the new leader.
    fn transfer_leader(
        &self,
        to: Option<ConductorId>,
    ) -> BoxFuture<'_, Result<ConductorId, ChangeError>>;

    /// Returns a backup of the replicated state as of one log entry. With `stale`, it is this
    /// member's current state, which is returned without asking the others and can be out of date.
    fn backup(&self, stale: bool) -> BoxFuture<'_, Result<BackupParts, ChangeError>>;
}

/// Lets this conductor leave its cluster. Implemented by `baton-cluster`; the code that runs the
/// process performs the departure.
pub trait Departure: Send + Sync {
    /// Begins the departure: the process hands its nodes over, is removed from the cluster, and
    /// exits. It is refused if the other conductors would have no majority. With `wait`, the result
    /// is that of the removal.
    fn leave(&self, wait: bool) -> BoxFuture<'_, Result<(), ChangeError>>;
}

/// Why a session was not renewed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RenewError {
    /// The leader could not be reached, or could not prove that it still leads. Try again.
    #[error("the session was not renewed: {0}")]
    Unavailable(Box<str>),
    /// The session has ended, or is given up because of an [`Impairment`]. Its conductor has to
    /// start a new one with a new incarnation.
    #[error("the session has expired, or this conductor has started a new one")]
    Over,
}

/// Renews this conductor's session, and allocates incarnations for new sessions.
pub trait Sessions: Send + Sync {
    /// Renews the session at the leader. `Ok` means that the leader has recorded the renewal, and
    /// that a majority confirmed its leadership *after* this call began. The session then lasts one
    /// session period (`session_ttl_ms`) from the start of the call, plus the returned extension.
    fn renew(&self, session: Session) -> BoxFuture<'_, Result<Duration, RenewError>>;

    /// A higher incarnation than any that this conductor ever had, durable before it is returned.
    fn next_incarnation(&self) -> BoxFuture<'_, Result<Incarnation, ProposeError>>;

    /// Waits until this conductor has no [`Impairment`], and knows the cluster time.
    fn ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}
