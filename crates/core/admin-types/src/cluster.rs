//! The cluster and its conductors.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Cluster {
    pub cluster: Uuid,
    pub me: u64,
    pub leader: Option<u64>,
    pub term: u64,
    pub last_log: u64,
    pub applied: u64,
    pub snapshot: Option<u64>,
    pub members: Vec<RaftMember>,
    pub disk_bytes: Option<u64>,
    pub intruder: Option<Intruder>,
    pub sessions_lost: u64,
    pub heartbeat_ms: u64,
    /// The large fields that are damaged on this conductor.
    pub damaged_fields: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RaftMember {
    pub id: u64,
    pub host: Box<str>,
    pub address: Box<str>,
    pub role: String,
    pub matched: Option<u64>,
    pub heard_ms: Option<u64>,
    pub health: Option<MemberHealth>,
    pub connection_error: Option<Box<str>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct MemberHealth {
    pub applied: u64,
    pub sync_ms: u64,
    pub round_trip_ms: Option<u64>,
    pub clock_offset_ms: i64,
    pub impairment: Option<String>,
    pub request_error: Option<Box<str>>,
}

/// A conductor of another cluster that treats this conductor as a member.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Intruder {
    pub cluster: Uuid,
    pub host: Box<str>,
    pub heard_ms: u64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Members {
    pub me: u64,
    pub leader: Option<u64>,
    pub term: u64,
    pub feature_level: u32,
    pub members: Vec<Member>,
    pub nodes_without_conductor: u64,
}

/// A conductor's Raft membership and its record. Either can be missing.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    pub id: u64,
    pub host: Option<Box<str>>,
    pub address: Option<Box<str>>,
    pub role: Option<String>,
    pub leader: bool,
    pub status: Option<ConductorStatus>,
    pub drained: Option<bool>,
    pub incarnation: Option<u64>,
    pub conductor_group: Option<Box<str>>,
    pub rack: Option<Box<str>>,
    pub drivers: Vec<Box<str>>,
    pub version: Option<Box<str>>,
    pub feature_level: Option<u32>,
    pub page: Option<Box<str>>,
    pub matched: Option<u64>,
    pub behind: Option<u64>,
    pub heard_ms: Option<u64>,
    pub health: Option<MemberHealth>,
    pub nodes: u64,
}

/// It is `unknown` while the cluster has no leader.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ConductorStatus {
    Up,
    Draining,
    Down,
    Unknown,
    #[serde(untagged)]
    #[schemars(skip)]
    Other(String),
}

#[derive(Serialize, JsonSchema)]
pub struct Leases {
    pub me: u64,
    pub leases: Vec<Lease>,
}

#[derive(Serialize, JsonSchema)]
pub struct Lease {
    pub id: u64,
    pub host: Box<str>,
    pub incarnation: u64,
    pub status: ConductorStatus,
    pub status_since: Option<String>,
    pub drained_since: Option<String>,
    pub locks: u64,
    /// Only for the conductor that responds.
    pub remaining_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub struct Drains {
    pub drains: Vec<Drain>,
}

#[derive(Serialize, JsonSchema)]
pub struct Drain {
    pub host: Box<str>,
    pub since: Option<String>,
    pub status: Option<ConductorStatus>,
}

#[derive(Serialize, JsonSchema)]
pub struct DrainResult {
    pub host: String,
    pub status: Option<ConductorStatus>,
    pub drained_since: Option<String>,
    pub running_work: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RebalanceQuery {
    /// Hosts that are assumed to give up their nodes, separated by commas.
    pub without: Option<String>,
    /// Hosts that are assumed to be up again.
    pub with: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct Rebalance {
    pub nodes: u64,
    pub moved: u64,
    pub moved_with_running_work: u64,
    pub moves: Vec<NodeMove>,
    pub shares: Vec<NodeShare>,
}

#[derive(Serialize, JsonSchema)]
pub struct NodeMove {
    pub from: Option<Box<str>>,
    pub to: Option<Box<str>>,
    pub nodes: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct NodeShare {
    pub conductor: Option<Box<str>>,
    pub now: u64,
    pub then: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveRequest {
    /// A host name or an id.
    pub conductor: String,
    #[serde(default)]
    pub force: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Removed {
    pub removed: u64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferRequest {
    pub conductor: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Transferred {
    pub leader: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct LeaveQuery {
    /// Respond only after the conductor has left.
    #[serde(default)]
    pub wait: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Leaving {
    pub leaving: u64,
    /// False unless the query has `wait`.
    pub left: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupQuery {
    /// Accept the local copy of the records, which can be out of date.
    #[serde(default)]
    pub stale: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct LogsQuery {
    /// Only the lines about this node, and the newest logs of its deploy agent.
    pub node: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Logs {
    pub conductors: Vec<ConductorLogs>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ConductorLogs {
    pub conductor: Box<str>,
    /// The last lines of each log, by its name.
    pub logs: std::collections::BTreeMap<String, Vec<String>>,
    /// Why the conductor has not responded.
    pub error: Option<Box<str>>,
}

/// How the configuration file of a conductor differs from the options in effect.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct ConfigStatus {
    /// Whether the conductor cannot read the file, or the file has an error.
    pub is_invalid: bool,
    /// The changed options that make a reload fail, as `section.key`.
    pub need_restart: Vec<String>,
    /// The other changed options.
    pub need_reload: Vec<String>,
}
