//! Runs an operation on many machines with limited concurrency, and stops when too many fail.

use super::ClientError;
use super::nodes::Node;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use std::cell::Cell;

/// The concurrency limit and the number of tolerated failures of a batch.
#[derive(Clone, Copy)]
pub(super) struct BatchLimits {
    pub(super) at_once: usize,
    pub(super) failures_max: usize,
}

impl BatchLimits {
    /// Runs `work` for each node and prints each failure and a summary. An operation that has
    /// started is never cancelled, because it may consist of several requests.
    pub(super) async fn run(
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
            all: nodes.len() as u64,
            done: done.get(),
            failed: failed.get() as u64,
            is_stopped: failed.get() > self.failures_max,
        };
        outcome.report(print)
    }
}

/// How many machines have succeeded and failed.
pub(super) struct Outcome {
    all: u64,
    done: u64,
    failed: u64,
    is_stopped: bool,
}

impl Outcome {
    /// Parses the last line of a conductor's response to a bulk action (one request for many
    /// machines).
    pub(super) fn of(line: &Value) -> Self {
        let count = |key: &str| line[key].as_u64().unwrap_or(0);
        Self {
            all: count("total"),
            done: count("done"),
            failed: count("failed"),
            is_stopped: line["stopped"] == true,
        }
    }

    pub(super) fn report(self, print: &dyn Fn(&str)) -> Result<(), ClientError> {
        let (all, done, failed) = (self.all, self.done, self.failed);
        let result = format!("{done} of {all} machines succeeded");
        if self.is_stopped {
            return Err(ClientError::new(format!(
                "stopped after {failed} failures: {result}"
            )));
        }
        print(&result);
        if failed > 0 {
            return Err(ClientError::new(format!(
                "{failed} of {all} machines failed"
            )));
        }
        Ok(())
    }
}
