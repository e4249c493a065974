//! Does something to many machines, some at a time, and stops by itself when too many fail.

use super::ClientError;
use super::nodes::Node;
use futures_util::{StreamExt as _, stream};
use std::cell::Cell;

/// How fast, and how far.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    pub(super) at_once: usize,
    pub(super) failures_max: usize,
}

impl Pace {
    /// Each failure and the result are told. Work that has begun is finished, since it may take several requests.
    pub(super) async fn run(
        self,
        nodes: &[Node],
        work: impl AsyncFn(&Node) -> Result<(), ClientError>,
        tell: &dyn Fn(&str),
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
                    tell(&format!("{}: {error}", node.name));
                }
            }
        };
        stream::iter(nodes)
            .for_each_concurrent(self.at_once.max(1), &one)
            .await;
        let (all, done, failed) = (nodes.len(), done.get(), failed.get());
        let result = format!("{done} of {all} machines succeeded");
        if failed > self.failures_max {
            return Err(ClientError::new(format!(
                "stopped after {failed} failures: {result}"
            )));
        }
        tell(&result);
        if failed > 0 {
            return Err(ClientError::new(format!(
                "{failed} of {all} machines failed"
            )));
        }
        Ok(())
    }
}
