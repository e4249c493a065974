//! Sends requests to agents, networks and volumes only while their operation holds the node's lock.
//! Unlike a BMC, none of these can refuse a late request.

use super::Inner;
use baton_model::machine::{Call, CallResponse, ProvisionCall, ProvisionError};
use baton_model::node::record::NodeRecord;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// How often to check that the operation still holds the node's lock. The next operation needs
/// longer than this interval to take the lock and send its first request. The old operation
/// therefore stops sending requests before the new one starts.
const LOCK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long requests wait for the renewal of an expired lease: several elections. The operation
/// retries them afterwards, unless another conductor has taken over.
const LEASE_WAIT: Duration = Duration::from_secs(10);

/// Runs `requests`, but suspends them while this conductor has no lease. The lock alone does not
/// suffice: after a pause or in a partition, the conductor's records do not show the takeover yet.
async fn with_lease<T>(
    has_lease: impl Fn() -> bool,
    requests: impl Future<Output = Result<T, ProvisionError>>,
) -> Result<T, ProvisionError> {
    let mut requests = pin!(requests);
    loop {
        let until_expiry = poll_fn(|context| {
            if has_lease() {
                requests.as_mut().poll(context).map(Some)
            } else {
                Poll::Ready(None)
            }
        });
        if let Some(result) = until_expiry.await {
            return result;
        }
        let renewal = async {
            while !has_lease() {
                tokio::time::sleep(LOCK_CHECK_INTERVAL).await;
            }
        };
        let renewed = tokio::time::timeout(LEASE_WAIT, renewal).await;
        renewed
            .map_err(|_| ProvisionError::transient("the lease of this conductor has expired"))?;
    }
}

impl Inner {
    /// Makes the call, and abandons it as soon as the operation has lost the node's lock, because
    /// further requests could undo the changes of the next operation.
    pub(super) async fn call_with_lock(
        self: &Arc<Self>,
        node: &NodeRecord,
        call: ProvisionCall,
    ) -> Result<CallResponse, ProvisionError> {
        let lock = |node: &NodeRecord| node.intent.as_ref().map(|intent| (intent.id, intent.epoch));
        let state = &self.records.state;
        let is_held = || state.read().node(node.id).and_then(|now| lock(now)) == lock(node);
        let lost = async {
            while is_held() {
                tokio::time::sleep(LOCK_CHECK_INTERVAL).await;
            }
        };
        let requests = Box::pin(self.call(node, call.clone()));
        let (lease, call) = (self.lease.get(), Call::Provision(call));
        let has_lease = || lease.is_some_and(|lease| lease.may_send(node.id, node.epoch, &call));
        tokio::select! {
            biased;
            () = lost => Err(ProvisionError::transient("the work has lost its lock")),
            done = with_lease(has_lease, requests) => done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_next_request_waits_for_the_renewal_of_the_lease() {
        // The lease expires after 1 s, and the response to the first request arrives after 2 s.
        for (renewed_at, expected) in [(1, Some(2)), (5, Some(5)), (60, None)] {
            let start = tokio::time::Instant::now();
            let now = || start.elapsed().as_secs();
            let mut sent_at = None;
            let requests = async {
                tokio::time::sleep(Duration::from_secs(2)).await;
                sent_at = Some(now());
                Ok(())
            };
            let result = with_lease(|| !(1..renewed_at).contains(&now()), requests).await;
            assert_eq!((sent_at, result.is_ok()), (expected, expected.is_some()));
        }
    }
}
