//! Runs a bulk action with limited concurrency, and reports it as lines of JSON: progress, one
//! result for each machine, and a summary with the failures by cause.

use super::Admin;
use super::forward::Refusal;
use crate::admin::error::AdminError;
use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use baton_model::port::node::LAST_ACTIVITY;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{FuturesUnordered, unfold};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Maximum number of machines that one action works on at once: half of the concurrent BMC calls
/// that a conductor's scheduler (the sync pool) allows.
pub(in crate::admin) const AT_ONCE_MAX: usize = 1024;

/// While there is nothing to report, an empty line is sent at this interval, so that the client
/// does not time out.
pub(in crate::admin) const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// Progress is dropped while this many lines wait for a slow client: a few for each machine in
/// progress. Results are never dropped.
const BACKLOG_MAX: usize = 4 * AT_ONCE_MAX;

/// How an action is paced.
#[derive(Clone, Copy)]
pub(in crate::admin) struct Limits {
    /// Number of machines in progress at a time.
    pub(in crate::admin) at_once: usize,
    /// After more failures than this, no further machine is started.
    pub(in crate::admin) failures: usize,
    /// The action starts even if the conductor is busy, and outlasts its client.
    pub(in crate::admin) is_emergency: bool,
}

impl Limits {
    pub(in crate::admin) const fn new(at_once: usize, failures: usize) -> Self {
        Self {
            at_once,
            failures,
            is_emergency: false,
        }
    }
}

/// A machine of an action.
pub(in crate::admin) struct Item<T> {
    /// `node` in its lines.
    pub(in crate::admin) name: Box<str>,
    /// `place` in its result, if it comes from a file.
    pub(in crate::admin) place: Option<String>,
    pub(in crate::admin) value: T,
}

/// Why an action has failed for a machine.
pub(in crate::admin) struct Failure {
    text: String,
    is_counted: bool,
}

impl Failure {
    /// The machine was left alone, so this does not count towards [`Limits::failures`].
    pub(in crate::admin) fn skipped(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            is_counted: false,
        }
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        let is_counted = true;
        Self { text, is_counted }
    }
}

impl From<&str> for Failure {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        refusal.text.into()
    }
}

/// Reports the progress of one machine.
#[derive(Clone)]
pub(in crate::admin) struct Progress {
    node: Box<str>,
    lines: mpsc::Sender<Value>,
}

impl Progress {
    pub(in crate::admin) fn report(&self, text: &str) {
        if self.lines.max_capacity() - self.lines.capacity() < BACKLOG_MAX {
            let line = json!({"node": self.node, "progress": text});
            drop(self.lines.try_send(line));
        }
    }

    /// Whether the client has disconnected.
    pub(in crate::admin) fn is_cancelled(&self) -> bool {
        self.lines.is_closed()
    }

    /// Waits until the client has disconnected.
    pub(super) async fn cancelled(&self) {
        self.lines.closed().await;
    }
}

/// Returns the words of an error without its last activity.
fn words(error: &str) -> impl Iterator<Item = &str> {
    let shared_part = error.split(LAST_ACTIVITY).next().unwrap_or_default();
    shared_part.split_whitespace()
}

/// Returns the [`words`] of an error, with `…` in place of those that differ between machines: the
/// machine's `name`, and each word that contains digits.
pub(in crate::admin) fn pattern(error: &str, name: Option<&str>) -> String {
    let varies = |word: &str| Some(word) == name || word.contains(|c: char| c.is_ascii_digit());
    let pattern = words(error).map(|word| if varies(word) { "…" } else { word });
    pattern.collect::<Vec<_>>().join(" ")
}

/// The results so far.
#[derive(Default)]
struct Summary {
    done: usize,
    failed: usize,
    /// The failures that count towards the limit.
    counted: usize,
    /// For each pattern of errors, the cause and the machines.
    causes: BTreeMap<String, (String, Vec<Box<str>>)>,
}

impl Summary {
    /// Adds a failure, and returns its [`pattern`]. A cause keeps the words that the pattern hides
    /// as long as all its machines share them.
    fn fail(&mut self, node: Box<str>, failure: &Failure) -> String {
        self.failed += 1;
        self.counted += usize::from(failure.is_counted);
        let pattern = pattern(&failure.text, Some(&node));
        let entry = self.causes.entry(pattern.clone());
        let (cause, nodes) = entry.or_insert_with(|| (failure.text.clone(), Vec::new()));
        let pairs = cause.split_whitespace().zip(words(&failure.text));
        let shared = pairs.map(|(known, new)| if known == new { known } else { "…" });
        *cause = shared.collect::<Vec<_>>().join(" ");
        nodes.push(node);
        pattern
    }

    fn line(self, total: usize, is_stopped: bool) -> Value {
        let mut causes: Vec<_> = self.causes.into_values().collect();
        causes.sort_by_key(|(_, nodes)| std::cmp::Reverse(nodes.len()));
        let causes = causes.into_iter().map(|(cause, mut nodes)| {
            nodes.sort();
            json!({"cause": cause, "nodes": nodes})
        });
        json!({
            "total": total, "done": self.done, "failed": self.failed, "stopped": is_stopped,
            "causes": causes.collect::<Value>(),
        })
    }
}

/// Starts `work` for each item, and returns the response that reports it. When the client
/// disconnects, no further item is started.
pub(in crate::admin) fn stream<T, W>(
    admin: &Admin,
    limits: Limits,
    items: Vec<Item<T>>,
    work: impl Fn(T, Progress) -> W + Send + Sync + 'static,
) -> Result<Response, AdminError>
where
    T: Send + 'static,
    W: Future<Output = Result<(), Failure>> + Send,
{
    stream_after(admin, limits, items, ready(Ok(work)))
}

/// Like [`stream`], after a `preparation` that returns the work. If it fails, all items fail.
pub(in crate::admin) fn stream_after<T, F, W>(
    admin: &Admin,
    limits: Limits,
    items: Vec<Item<T>>,
    preparation: impl Future<Output = Result<F, String>> + Send + 'static,
) -> Result<Response, AdminError>
where
    T: Send + 'static,
    F: Fn(T, Progress) -> W + Send + Sync + 'static,
    W: Future<Output = Result<(), Failure>> + Send,
{
    let permit = Arc::clone(&admin.bulk_actions).try_acquire_owned();
    if permit.is_err() && !limits.is_emergency {
        let text = "This conductor runs too many bulk actions.";
        return Err(AdminError::new(StatusCode::SERVICE_UNAVAILABLE, text));
    }
    let total = items.len();
    let (sender, lines) = mpsc::channel(BACKLOG_MAX + total + 1);
    tokio::spawn(async move {
        let summary = match preparation.await {
            Ok(work) => run(limits, items, work, &sender).await,
            Err(error) => {
                let (mut summary, failure) = (Summary::default(), Failure::from(error));
                for item in items {
                    summary.fail(item.name, &failure);
                }
                summary.line(total, false)
            }
        };
        drop(sender.try_send(summary));
        drop(permit);
    });
    let stream = unfold(lines, async |mut lines| {
        let line = match timeout(KEEP_ALIVE, lines.recv()).await {
            Ok(line) => format!("{}\n", line?),
            Err(_) => "\n".to_owned(),
        };
        Some((Ok::<_, Infallible>(Bytes::from(line)), lines))
    });
    let headers = [(header::CONTENT_TYPE, "application/x-ndjson")];
    Ok((headers, Body::from_stream(stream)).into_response())
}

/// Runs all items, and returns the last line.
async fn run<T, W: Future<Output = Result<(), Failure>>>(
    limits: Limits,
    items: Vec<Item<T>>,
    work: impl Fn(T, Progress) -> W,
    lines: &mpsc::Sender<Value>,
) -> Value {
    let (total, mut summary) = (items.len(), Summary::default());
    let (mut rest, mut running) = (items.into_iter(), FuturesUnordered::new());
    loop {
        while running.len() < limits.at_once.clamp(1, AT_ONCE_MAX)
            && summary.counted <= limits.failures
            && (limits.is_emergency || !lines.is_closed())
            && let Some(Item { name, place, value }) = rest.next()
        {
            let (node, lines) = (name.clone(), lines.clone());
            let result = Box::pin(work(value, Progress { node, lines }));
            running.push(async move { (name, place, result.await) });
        }
        let Some((node, place, result)) = running.next().await else {
            break;
        };
        let mut line = json!({"node": node, "error": null});
        if let Some(place) = place {
            line["place"] = place.into();
        }
        match result {
            Ok(()) => summary.done += 1,
            Err(failure) => {
                line["cause"] = summary.fail(node, &failure).into();
                line["error"] = failure.text.into();
            }
        }
        drop(lines.try_send(line));
    }
    let is_stopped = summary.counted > limits.failures;
    summary.line(total, is_stopped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_keeps_the_words_that_its_machines_share() {
        let mut summary = Summary::default();
        for (node, text) in [
            ("one", "the disk is 8 GB"),
            ("b", "10.0.0.2 of b responds with 401"),
            ("a", "10.0.0.1 of a responds with 401"),
        ] {
            summary.fail(node.into(), &text.into());
        }
        let causes = json!([
            {"cause": "… of … responds with 401", "nodes": ["a", "b"]},
            {"cause": "the disk is 8 GB", "nodes": ["one"]},
        ]);
        assert_eq!(summary.line(3, false)["causes"], causes);
    }
}
