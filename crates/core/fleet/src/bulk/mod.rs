//! Runs a fleet operation for a client, and reports it in lines: progress, one result for each
//! machine, and a summary. Nothing of it is stored, so it can have passwords.

mod summary;

pub(crate) use summary::Summary;
pub use summary::pattern;

use crate::backend::Backend;
use crate::kind::Failure;
use crate::places::{Widening, deployments_of_site};
use crate::runner::{BACKLOG_MAX, Origin, Runner, send_progress, send_unless_behind};
use baton_admin_types::{BulkLine, BulkSummary, ImageProgress, MachineResult};
use baton_model::ids::NodeId;
use baton_model::node::record::NodeRecord;
use baton_model::port::provision::{OnProgress, Preparation};
use baton_model::precondition::Confirmation;
use baton_model::rollout::Counts;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Maximum number of machines that one operation works on at once: half of the concurrent BMC calls
/// that the sync pool allows.
pub const AT_ONCE_MAX: usize = 1024;

/// How often a waiting operation looks whether it was cancelled, or its login revoked.
const CANCELLATION_INTERVAL: Duration = Duration::from_secs(1);

/// How an operation is paced.
#[derive(Clone, Copy)]
pub struct Limits {
    at_once: usize,
    failures: usize,
    /// The operation starts even if the conductor is busy, and outlasts its client.
    pub is_emergency: bool,
}

impl Limits {
    /// As many machines at once as possible, whatever fails.
    pub const NONE: Self = Self::new(AT_ONCE_MAX, usize::MAX);

    /// For the emergency power-off.
    pub const EMERGENCY: Self = Self {
        is_emergency: true,
        ..Self::NONE
    };

    /// Allows `at_once` machines in progress, and starts none after more than `failures` failures.
    #[must_use]
    pub const fn new(at_once: usize, failures: usize) -> Self {
        Self {
            at_once,
            failures,
            is_emergency: false,
        }
    }
}

/// A machine of an operation.
pub struct Item<T> {
    /// `node` in its lines.
    pub name: Box<str>,
    /// `place` in its result, if it comes from a file.
    pub place: Option<String>,
    /// What the work gets.
    pub value: T,
}

impl<T> Item<T> {
    /// Creates the item of an existing node.
    pub fn of(node: &NodeRecord, value: T) -> Self {
        Self {
            name: node.label(),
            place: None,
            value,
        }
    }
}

/// An operation that is confirmed, and has not begun.
pub struct Operation<T> {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) confirmed: Confirmation,
    limits: Limits,
    items: Vec<Item<T>>,
    lines: mpsc::Sender<BulkLine>,
    counts: watch::Sender<Counts>,
    /// Replaces `at_once` of `limits`. The function returns the node of an item.
    widening: Option<(Arc<Widening>, NodeOf<T>)>,
    /// Called at the end.
    complete_summary: Box<dyn FnOnce(&mut BulkSummary) + Send + Sync>,
}

type NodeOf<T> = fn(&T) -> NodeId;

impl Operation<NodeId> {
    /// Keeps only these machines, in this order.
    pub fn keep(&mut self, nodes: impl Iterator<Item = NodeId>) {
        let items = self.items.drain(..).map(|item| (item.value, item));
        let mut items: BTreeMap<_, _> = items.collect();
        self.items = nodes.filter_map(|node| items.remove(&node)).collect();
        let total = self.items.len();
        self.counts
            .send_modify(|counts| (counts.total, counts.waiting) = (total, total));
    }

    pub(crate) fn widen(&mut self, widening: Arc<Widening>) {
        self.widening = Some((widening, |node| *node));
    }
}

impl<T> Operation<T> {
    /// Returns the operation and its lines. It starts no further machine once those are dropped.
    pub fn new(
        backend: Arc<dyn Backend>,
        confirmed: Confirmation,
        limits: Limits,
        items: Vec<Item<T>>,
    ) -> (Self, mpsc::Receiver<BulkLine>) {
        let total = items.len();
        let (lines, receiver) = mpsc::channel(BACKLOG_MAX + total + 1);
        let counts = watch::Sender::new(Counts {
            total,
            waiting: total,
            ..Counts::default()
        });
        (
            Self {
                backend,
                confirmed,
                limits,
                items,
                lines,
                counts,
                widening: None,
                complete_summary: Box::new(|_| ()),
            },
            receiver,
        )
    }

    /// Returns its progress. The channel closes when the operation ends.
    #[must_use]
    pub fn counts(&self) -> watch::Receiver<Counts> {
        self.counts.subscribe()
    }

    /// Whether it was cancelled, or its client has disconnected.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.lines.is_closed() || self.backend.stop_reason().is_some()
    }

    /// Waits until [`Self::is_cancelled`].
    pub async fn cancelled(&self) {
        while !self.is_cancelled() {
            drop(tokio::time::timeout(CANCELLATION_INTERVAL, self.lines.closed()).await);
        }
    }

    /// Sends the client a line about one machine.
    pub fn report(&self, node: &NodeRecord, text: &str) {
        send_progress(&self.lines, node.label(), text);
    }

    /// Returns a callback that sends the client a line about the work on the image.
    #[must_use]
    pub fn image_reporter(&self) -> OnProgress {
        // The callback can outlive the operation, and must not keep the response open.
        let lines = self.lines.downgrade();
        Arc::new(move |now: Preparation| {
            let line = BulkLine::Image(ImageProgress {
                image: now.stage.as_str().into(),
                bytes: now.bytes,
                length: now.length,
            });
            if let Some(lines) = lines.upgrade() {
                send_unless_behind(&lines, line);
            }
        })
    }

    /// Has `complete` add to the summary when the operation ends.
    pub fn complete_summary(
        &mut self,
        complete: impl FnOnce(&mut BulkSummary) + Send + Sync + 'static,
    ) {
        self.complete_summary = Box::new(complete);
    }

    /// Fails all machines for one cause.
    pub fn fail(self, failure: &Failure) {
        let (total, mut summary) = (self.items.len(), Summary::default());
        for item in self.items {
            summary.fail(item.name, failure);
        }
        drop(
            self.lines
                .try_send(BulkLine::Summary(summary.line(total, false))),
        );
    }

    /// Reports that the operation goes on as this rollout.
    pub fn detach(self, rollout: u32) {
        let mut line = Summary::default().line(self.items.len(), false);
        line.rollout = Some(rollout);
        drop(self.lines.try_send(BulkLine::Summary(line)));
    }

    /// Runs `work` for each machine.
    pub async fn run_each<W: Future<Output = Result<(), Failure>>>(
        mut self,
        work: impl Fn(T, Runner) -> W,
    ) {
        let (total, limits, mut summary) = (self.items.len(), self.limits, Summary::default());
        let (mut rest, mut running) = (
            VecDeque::from(std::mem::take(&mut self.items)),
            FuturesUnordered::new(),
        );
        let widening = self.widening.take();
        let take_place = |rest: &VecDeque<Item<T>>, running| match &widening {
            Some((widening, node_of)) => {
                let of_site = deployments_of_site(&self.backend.state().read());
                widening.start(rest.iter().map(|item| node_of(&item.value)), of_site)
            }
            None => (running < limits.at_once.max(1)).then_some(0),
        };
        let has_new_place = || async {
            match &widening {
                Some((widening, _)) => widening.changed.notified().await,
                None => std::future::pending().await,
            }
        };
        loop {
            while running.len() < AT_ONCE_MAX
                && summary.counted <= limits.failures
                && (limits.is_emergency || !self.is_cancelled())
                && let Some(Item { name, place, value }) =
                    take_place(&rest, running.len()).and_then(|at| rest.remove(at))
            {
                let runner = Runner {
                    backend: Arc::clone(&self.backend),
                    confirmed: self.confirmed,
                    origin: Origin::Client {
                        name: name.clone(),
                        lines: self.lines.clone(),
                    },
                };
                let result = Box::pin(work(value, runner));
                running.push(async move { (name, place, result.await) });
            }
            if let Some((widening, _)) = &widening
                && (rest.is_empty()
                    || running.is_empty()
                    || summary.counted > limits.failures
                    || self.is_cancelled())
            {
                widening.stop();
            }
            self.counts.send_modify(|counts| {
                (counts.waiting, counts.running) = (rest.len(), running.len());
                (counts.done, counts.failed) = (summary.done, summary.failed);
            });
            let ended = tokio::select! {
                // A failure is counted before its place is taken.
                biased;
                ended = running.next() => ended,
                () = has_new_place() => continue,
            };
            let Some((node, place, result)) = ended else {
                break;
            };
            summary.done += usize::from(result.is_ok());
            let cause = result
                .as_ref()
                .err()
                .map(|failure| summary.fail(node.clone(), failure));
            let failure = result.err();
            let cancelled = failure.as_ref().is_some_and(|failure| failure.is_cancelled);
            let is_uncounted = failure.as_ref().is_some_and(|failure| !failure.is_counted);
            let error = failure.map(|failure| failure.text);
            if let Some(error) = error.as_ref().filter(|_| limits.is_emergency) {
                tracing::warn!(%node, %error, "the emergency power-off has not switched this machine");
            }
            let result = MachineResult {
                node,
                place,
                error,
                cause,
                skipped: is_uncounted && !cancelled,
                interrupted: cancelled,
            };
            drop(self.lines.try_send(BulkLine::Result(result)));
        }
        let is_stopped = summary.counted > limits.failures;
        let mut line = summary.line(total, is_stopped);
        line.cancelled = self.backend.stop_reason().filter(|_| line.done < total);
        (self.complete_summary)(&mut line);
        drop(self.lines.try_send(BulkLine::Summary(line)));
    }
}
