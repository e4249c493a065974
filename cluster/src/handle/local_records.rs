//! Implements [`LocalRecords`].

use super::Cluster;
use crate::codec::state::decode_proposals;
use crate::raft::types::LogId;
use baton_model::apply::apply;
use baton_model::ids::{LogIndex, Position};
use baton_model::port::BoxFuture;
use baton_model::port::emergency::LocalRecords;
use baton_model::state::ClusterState;
use openraft::EntryPayload;
use openraft::storage::RaftLogReader as _;
use std::fmt::Display;

impl Cluster {
    /// Applies the entries of the local log from index `next` on to a copy of the records, whether
    /// or not they are known to be committed. Returns the id of the last one. It stops at damage,
    /// because its callers have no other records to turn to.
    pub(crate) async fn apply_rest_of_log(
        &self,
        state: &mut ClusterState,
        next: u64,
    ) -> Option<LogId> {
        let warn =
            |error: &dyn Display| tracing::warn!(%error, "could not read the end of the log");
        let entries = self.inner().log.clone().try_get_log_entries(next..).await;
        let mut last_applied = None;
        for entry in entries.inspect_err(|error| warn(error)).unwrap_or_default() {
            if let EntryPayload::Normal(bytes) = entry.payload {
                let Ok(proposals) = decode_proposals(&bytes.0).inspect_err(|error| warn(error))
                else {
                    break;
                };
                let index = LogIndex(entry.log_id.index);
                for (place, proposal) in (0..=u8::MAX).zip(proposals) {
                    apply(state, Position { index, place }, proposal);
                }
            }
            last_applied = Some(entry.log_id);
        }
        last_applied
    }
}

impl LocalRecords for Cluster {
    fn newest(&self) -> BoxFuture<'_, ClusterState> {
        Box::pin(async move {
            let inner = self.inner();
            // The copy can be ahead of this index. `apply` ignores a proposal that it has seen.
            let next = *inner.applied.borrow() + 1;
            let mut state = inner.view.copy();
            self.apply_rest_of_log(&mut state, next).await;
            state
        })
    }

    fn majority_elsewhere(&self) -> BoxFuture<'_, Option<Vec<String>>> {
        Box::pin(async { self.is_read_only().then(|| self.find_majority())?.await })
    }
}
