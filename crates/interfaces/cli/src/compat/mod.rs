//! What the commands need only for conductors of earlier versions.
//!
//! | conductor | lacks | instead |
//! |---|---|---|
//! | 0.1.0, 0.2.0 | bulk actions | `power` sends a request for each machine |
//! | any below feature level 3 | rollouts | `baseline` changes the machines itself |
//! | up to 0.3.0 | the outcome of leaving | `wait_for_exit` |
//!
//! `baton_admin_types` marks the fields that their responses lack.

mod baseline;
mod power;

use crate::batch::Outcome;
use crate::nodes::Node;
use crate::{AdminClient, ClientError, LEAVE_LIMIT, POLL_INTERVAL};
use futures_util::{StreamExt as _, stream};
use hyper::Method;
use serde_json::Value;
use std::cell::Cell;
use tokio::time::Instant;

/// Whether the conductor lacks the route. In released versions, only the text tells that from a
/// node that does not exist.
pub(super) fn is_unknown_path(status: u16, body: &Value) -> bool {
    status == 404 && body["error"] == "Unknown path."
}

impl AdminClient {
    /// Waits until a conductor that has begun to leave its cluster no longer responds.
    pub(super) async fn wait_for_exit(&self, leaving: u64) -> Result<String, ClientError> {
        let deadline = Instant::now() + LEAVE_LIMIT;
        while Instant::now() < deadline {
            let path = "/admin/v1/cluster";
            if self.client.send(Method::GET, path, None).await.is_err() {
                return Ok(format!(
                    "conductor {leaving} is leaving the cluster and will exit; its log shows where its data directory was moved"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(ClientError::new(format!(
            "conductor {leaving} still responds after {} s; see its log",
            LEAVE_LIMIT.as_secs()
        )))
    }
}

/// The concurrency limit and the number of tolerated failures of a batch.
#[derive(Clone, Copy)]
struct BatchLimits {
    at_once: usize,
    failures_max: usize,
}

impl BatchLimits {
    /// Runs `work` for each node and prints each failure and a summary. An operation that has
    /// started is never cancelled, because it may consist of several requests.
    async fn run(
        self,
        nodes: &[Node],
        work: impl AsyncFn(&Node) -> Result<(), ClientError>,
        print: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let (done, failed) = (Cell::new(0), Cell::new(0));
        let one = async |node: &Node| {
            if failed.get() > self.failures_max {
                return;
            }
            match work(node).await {
                Ok(()) => done.set(done.get() + 1),
                Err(error) => {
                    failed.set(failed.get() + 1);
                    print(&format!("{}: {error}", node.name));
                }
            }
        };
        stream::iter(nodes)
            .for_each_concurrent(self.at_once.max(1), &one)
            .await;
        let outcome = Outcome {
            all: nodes.len(),
            done: done.get(),
            failed: failed.get(),
            is_stopped: failed.get() > self.failures_max,
        };
        outcome.report(print)
    }
}
