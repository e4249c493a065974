//! Operations on many machines: follows a bulk action, which a conductor runs, or runs the
//! operation here, with limited concurrency and until too many fail.

use super::nodes::Node;
use super::status::display_text;
use super::{AdminClient, ClientError, list};
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use std::cell::Cell;

/// Number of machines that the summary names for each cause: what fits on a line.
const NAMES_MAX: usize = 8;

impl AdminClient {
    /// Starts a bulk action, and prints its progress, each failure and the summary.
    pub(super) async fn run_bulk(
        &self,
        path: &str,
        body: &Value,
        print: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let summary = self.follow_bulk(path, body, print).await?;
        print_causes(&summary, print);
        Outcome::of(&summary).report(print)
    }

    /// Starts a bulk action, prints its progress and each failure, and returns its last line.
    pub(super) async fn follow_bulk(
        &self,
        path: &str,
        body: &Value,
        print: &dyn Fn(&str),
    ) -> Result<Value, ClientError> {
        let (mut reported, mut summary) = (0, None);
        let on_line = |line: Value| {
            let Some(node) = line["node"].as_str() else {
                summary = Some(line);
                return;
            };
            reported += usize::from(line.get("error").is_some());
            let text = line["error"].as_str().or(line["progress"].as_str());
            match (text, line["place"].as_str()) {
                (Some(text), Some(place)) if node.is_empty() || node == place => {
                    print(&format!("{place}: {text}"))
                }
                (Some(text), Some(place)) => print(&format!("{place}: {node}: {text}")),
                (Some(text), None) => print(&format!("{node}: {text}")),
                (None, _) => {}
            }
        };
        let response = self.client.post_for_lines(path, body, on_line).await;
        let lost = format!(
            "lost the conductor after {reported} machines; `baton nodes` shows the states of all"
        );
        let (status, refusal) = response.map_err(ClientError::because(lost.clone()))?;
        self.checked(status, refusal)?;
        summary.ok_or_else(|| ClientError::new(lost))
    }
}

/// Prints the failures in the last line of a bulk action, grouped by cause.
pub(super) fn print_causes(summary: &Value, print: &dyn Fn(&str)) {
    let causes = list(&summary["causes"]);
    if !causes.is_empty() {
        print("\nFailures by cause:");
    }
    for cause in causes {
        let nodes = list(&cause["nodes"]);
        let mut names: Vec<String> = nodes.iter().take(NAMES_MAX).map(display_text).collect();
        if nodes.len() > NAMES_MAX {
            names.push(format!("and {} more", nodes.len() - NAMES_MAX));
        }
        let (text, names) = (display_text(&cause["cause"]), names.join(" "));
        print(&format!("{:>5}  {text}\n       {names}", nodes.len()));
    }
}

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
