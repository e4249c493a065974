//! Takes over the boot medium of a running live instance from a conductor that is gone.

use super::{Inner, live};
use baton_model::machine::{CallResponse, ProvisionError};
use baton_model::node::live::{Served, is_same_server};
use baton_model::node::record::NodeRecord;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a start waits for the files, while it holds the lock of the node. That suffices for
/// 10 GB at 1 Gbit/s, and ends before the time limit of the check.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(100);

impl Inner {
    /// Fetches the files of the instance, unless a running conductor has the base URL `former`.
    pub(super) async fn prepare_medium(
        self: &Arc<Self>,
        node: &NodeRecord,
        former: Option<Box<str>>,
    ) -> Result<CallResponse, ProvisionError> {
        if let (Some(former), Some(peers)) = (former, self.images.peers.get()) {
            let urls = peers.files_urls().await;
            if urls.iter().any(|url| is_same_server(url, &former)) {
                return Ok(CallResponse::ServedByPeer);
            }
        }
        let served = Served::of(node)
            .ok_or_else(|| ProvisionError::permanent("the node has no live instance"))?;
        let attempt = live::attempt(node, served, &self.records.options.append);
        let inner = Arc::clone(self);
        let node = node.clone();
        // The download outlasts the wait, so that a later start finds the files.
        let download = self
            .runtime
            .spawn(async move { inner.prepare_boot(&node, attempt).await });
        match timeout(DOWNLOAD_WAIT, download).await {
            Ok(Ok(prepared)) => prepared.map(|()| CallResponse::Done),
            Ok(Err(error)) => Err(ProvisionError::transient(error.to_string())),
            Err(_) => Err(ProvisionError::transient(
                "this conductor is still downloading the files; repeat the request later",
            )),
        }
    }
}
