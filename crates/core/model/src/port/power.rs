//! Reports to operators on how recently power states were confirmed (their *freshness*) and on the
//! health of BMC connections. Implemented by `baton-actors`.

use super::BoxFuture;
use super::freshness::FreshnessReport;
use crate::ids::{ConductorId, NodeId, WallMs};
use crate::level::Since;
use crate::machine::{SensorCounts, SensorDigest, SensorSnapshot};
use crate::node::provision::ProvisionState;
use crate::rollout::Counts;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The power report of one conductor.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PowerReport {
    /// The freshness of its nodes.
    pub freshness: FreshnessReport,
    /// The statistics of its sync pool.
    pub pool: PoolReport,
    /// Its nodes with a problem, each with the time when it began. Only the first few hundred
    /// problems have a text.
    #[serde(with = "Since::<3>")]
    pub problems: Vec<(NodeId, WallMs, LiveProblem)>,
    /// Whether it has switched machines off without a majority, and has not committed that yet.
    #[serde(with = "Since::<4>")]
    pub has_pending_offs: bool,
    /// The fleet operations that it runs for clients.
    #[serde(with = "Since::<4>")]
    pub operations: Vec<OperationReport>,
    /// The power consumption of its machines, by rack.
    #[serde(with = "Since::<4>")]
    pub racks: Vec<(Box<str>, RackPower)>,
}

/// The power consumption of those machines of a rack that report it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RackPower {
    /// The sum.
    pub milliwatts: i64,
    /// The number of these machines.
    pub nodes: u64,
}

/// A fleet operation that runs for a client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OperationReport {
    /// Its name in the admin API.
    pub kind: Box<str>,
    /// Who has started it, if known.
    pub user: Option<Box<str>>,
    /// When it began.
    pub since: WallMs,
    /// Its progress.
    pub counts: Counts,
    /// A random number, with which it is cancelled.
    #[serde(with = "Since::<5>")]
    pub id: Option<u32>,
}

/// Lists the operations of this conductor.
pub type ListOperations = Box<dyn Fn() -> Vec<OperationReport> + Send + Sync>;

/// A problem that only the conductor of a node knows, with its cause and what to check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LiveProblem {
    /// The deploy agent that the node waits for does not call, or is refused.
    Boot(Box<str>),
    /// The BMC did not respond to the last call.
    Bmc(Box<str>),
    /// A task of the BMC has prevented a power change, and still runs.
    #[serde(serialize_with = "Since::<4>::variant")]
    Update(Box<str>),
}

/// The statistics of a conductor's sync pool, which schedules all its calls to BMCs. A *job* is one
/// call that was submitted to the pool.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PoolReport {
    /// The current limit of concurrent calls to healthy BMCs.
    pub limit: u64,
    /// The numbers of calls in flight: first those to healthy BMCs, then those to BMCs that did not
    /// respond to their last call.
    pub in_flight: [u64; 2],
    /// The numbers of waiting jobs, by priority: users' requests, recovery from power faults, power
    /// sync.
    pub waiting: [u64; 3],
    /// The number of BMCs about which the pool keeps state.
    pub bmcs: u64,
    /// BMCs that did not respond to their last call.
    pub silent: u64,
    /// The number of open circuit breakers.
    pub breakers_open: u64,
    /// The number of BMCs that are not called at present because they refused the login.
    pub blocked_logins_total: u64,
    /// The first few of the BMCs that `blocked_logins_total` counts.
    pub blocked_logins: Vec<RefusedBmc>,
    /// The slowest BMCs, slowest first.
    pub slowest: Vec<SlowNode>,
}

/// A BMC that refuses the login, and that baton therefore does not call for a while.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RefusedBmc {
    /// The node that submitted the last job.
    pub node: NodeId,
    /// How long the BMC has been refusing the login.
    pub since_ms: u64,
    /// The time until the login is tried again.
    pub retry_in_ms: u64,
    /// The BMC's refusal.
    pub error: Box<str>,
}

/// A slow BMC.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SlowNode {
    /// The node that submitted the last job.
    pub node: NodeId,
    /// The BMC's smoothed round trip in microseconds.
    pub rtt_us: u64,
}

/// The power report of one conductor, or the reason why there is none.
pub type PowerReportResult = Result<PowerReport, Box<str>>;

/// Reports on power sync and sensor reads.
pub trait PowerReports: Send + Sync {
    /// Past this age a power state counts as stale.
    fn stale_after(&self) -> Duration;

    /// Returns the freshness of the nodes that this conductor manages. `worst` is the number of
    /// stalest nodes to list. It is cheap and asks no other conductor.
    fn here(&self, worst: usize) -> FreshnessReport;

    /// How many machines power sync has switched since this process started.
    fn corrected(&self) -> u64;

    /// How often a node of this conductor has entered this failed state since the process started.
    fn failures(&self, state: ProvisionState) -> u64;

    /// The last readings of each node owned here whose sensors are read periodically.
    fn sensors(&self) -> Vec<SensorDigest>;

    /// The last readings of a node, if it is owned here and its sensors are read periodically.
    fn sensors_of(&self, node: NodeId) -> Option<SensorSnapshot>;

    /// Returns the counters of sensor reads since this process started.
    fn sensor_counts(&self) -> SensorCounts;

    /// Sets the source of [`PowerReport::operations`]; only the first call has an effect.
    fn set_operations(&self, list: ListOperations);

    /// Returns the reports of all conductors that are not down, each with its `worst` stalest
    /// nodes. A conductor that does not respond within a few seconds gets an error instead.
    fn everywhere(&self, worst: usize) -> BoxFuture<'_, Vec<(ConductorId, PowerReportResult)>>;
}
