//! The traits for an emergency power-off without a majority.

use super::BoxFuture;
use crate::ids::NodeId;
use crate::state::ClusterState;
use std::time::Duration;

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
