//! Implements [`LocalRecords`].

use super::Cluster;
use crate::codec::state::decode_proposals;
use baton_model::apply::apply;
use baton_model::ids::{LogIndex, Position};
use baton_model::port::BoxFuture;
use baton_model::port::emergency::LocalRecords;
use baton_model::state::ClusterState;
use openraft::EntryPayload;
use openraft::storage::RaftLogReader as _;

impl LocalRecords for Cluster {
    fn newest(&self) -> BoxFuture<'_, ClusterState> {
        Box::pin(async move {
            let inner = self.inner();
            // The copy can be ahead of this index. `apply` ignores a proposal that it has seen.
            let next = *inner.applied.borrow() + 1;
            let mut state = inner.view.copy();
            let entries = inner.log.clone().try_get_log_entries(next..).await;
            for entry in entries.unwrap_or_default() {
                let EntryPayload::Normal(bytes) = entry.payload else {
                    continue;
                };
                let Ok(proposals) = decode_proposals(&bytes.0) else {
                    break;
                };
                let index = LogIndex(entry.log_id.index);
                for (place, proposal) in (0..=u8::MAX).zip(proposals) {
                    apply(&mut state, Position { index, place }, proposal);
                }
            }
            state
        })
    }

    fn majority_elsewhere(&self) -> BoxFuture<'_, Option<Vec<String>>> {
        Box::pin(async { self.is_read_only().then(|| self.find_majority())?.await })
    }
}
