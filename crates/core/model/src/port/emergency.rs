//! The traits for an emergency power-off without a majority.

use super::BoxFuture;
use crate::ids::{NodeId, WallMs};
use crate::node::record::NodeRecord;
use crate::state::ClusterState;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A power-off that is not in the Raft log yet. It is stored as JSON, and sent to other
/// conductors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PendingOff {
    /// The node.
    pub node: NodeId,
    /// When the power-off was requested.
    pub at: WallMs,
    /// The time of the node's last request that was known then.
    #[serde(default)]
    pub seen: WallMs,
}

impl PendingOff {
    /// Creates a power-off that is newer than every request in the record, whatever the clock says.
    pub fn new(node: &NodeRecord, now: WallMs) -> Self {
        let seen = node.power_requested_at;
        let at = WallMs(now.0.max(seen.0.saturating_add(1)));
        Self {
            node: node.id,
            at,
            seen,
        }
    }
}

/// The newest records that this conductor has. Implemented by `baton-cluster`.
pub trait LocalRecords: Send + Sync {
    /// Returns a copy of the state with all entries of the local Raft log applied, including those
    /// that are not known to be committed. After a restart, that is true of at least the last entry
    /// until a leader confirms it, however old the entry is.
    fn newest(&self) -> BoxFuture<'_, ClusterState>;

    /// Returns the host names of a majority that runs without this conductor, because this one is
    /// read-only. Their records are newer.
    fn majority_elsewhere(&self) -> BoxFuture<'_, Option<Vec<String>>>;
}

/// `Ok` if the BMC has reported that the machine is off, with a warning if it might not stay off.
pub type PowerOffResult = Result<Option<String>, String>;

/// Switches machines off without the cluster. Implemented by `baton-actors`.
pub trait LocalPowerOff: Send + Sync {
    /// How much longer no majority must respond before [`Self::start`] is called.
    fn majority_timeout(&self) -> Duration;

    /// Starts to switch these nodes of `records` off, and returns the result of each, in order. The
    /// work goes on if the futures are dropped.
    fn start(
        &self,
        records: ClusterState,
        nodes: &[NodeId],
    ) -> Vec<BoxFuture<'static, PowerOffResult>>;
}
