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

impl Cluster {
    /// Applies the entries of the local log from index `next` on to a copy of the records, whether
    /// or not they are known to be committed. Returns the id of the last one.
    pub(crate) async fn apply_rest_of_log(
        &self,
        state: &mut ClusterState,
        next: u64,
    ) -> Result<Option<LogId>, String> {
        let entries = self.inner().log.clone().try_get_log_entries(next..).await;
        let mut last_applied = None;
        for entry in entries.map_err(|error| error.to_string())? {
            if let EntryPayload::Normal(bytes) = entry.payload {
                let proposals = decode_proposals(&bytes.0).map_err(|error| error.to_string())?;
                let index = LogIndex(entry.log_id.index);
                for (place, proposal) in (0..=u8::MAX).zip(proposals) {
                    apply(state, Position { index, place }, proposal);
                }
            }
            last_applied = Some(entry.log_id);
        }
        Ok(last_applied)
    }
}

impl LocalRecords for Cluster {
    fn newest(&self) -> BoxFuture<'_, ClusterState> {
        Box::pin(async move {
            let inner = self.inner();
            // The copy can be ahead of this index. `apply` ignores a proposal that it has seen.
            let next = *inner.applied.borrow() + 1;
            let mut state = inner.view.copy();
            if let Err(error) = self.apply_rest_of_log(&mut state, next).await {
                tracing::warn!(
                    error,
                    "could not read the end of the log; using older records"
                );
            }
            state
        })
    }

    fn majority_elsewhere(&self) -> BoxFuture<'_, Option<Vec<String>>> {
        Box::pin(async { self.is_read_only().then(|| self.find_majority())?.await })
    }
}
