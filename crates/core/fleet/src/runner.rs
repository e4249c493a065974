//! Carries out the steps of a [`Kind`] for one machine. Every request of every fleet operation
//! passes through here.

use crate::backend::{Backend, Request, Response};
use crate::kind::{Failure, Kind, Next, Step, View};
use crate::retry::{self, Retries, Retry};
use baton_admin_types::{BulkLine, MachineProgress};
use baton_model::ids::{NodeId, RequestId};
use baton_model::node::edit::Refused;
use baton_model::node::record::NodeRecord;
use baton_model::precondition::{Confirmation, Precondition};
use baton_model::rollout::{Guard, Machine, Status, Transition};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::futures::Notified;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

/// How often a machine that stays in one state reports what it waits for. A boot takes minutes.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Progress is dropped while this many lines wait for a slow client: a few for each machine in
/// progress. Results are never dropped.
pub(crate) const BACKLOG_MAX: usize = 4096;

/// How long the result of an accepted request is awaited without a majority. Its work goes on
/// afterwards, so this is the time limit of a power change.
const OUTAGE: Retries = Retries {
    unavailable_s: 900,
    ..Retries::TAKEOVER
};

const DELETED: &str = "the node was deleted";

/// For whom a machine is run.
pub(crate) enum Origin {
    Client {
        /// `node` in the machine's lines.
        name: Box<str>,
        lines: mpsc::Sender<BulkLine>,
    },
    Rollout {
        /// The record on which the stage is based.
        machine: Machine,
        is_retrying: Arc<AtomicBool>,
    },
    /// Its own power-offs and failed cleanings are interventions too. So each of its steps is
    /// confirmed anew, for the record on which the step is decided.
    Qualification,
    /// The machine still waits for its turn, so nobody learns the result.
    EarlyBoot,
}

/// The runner of one machine.
pub struct Runner {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) confirmed: Confirmation,
    pub(crate) origin: Origin,
}

/// The wait for one activity.
struct Waiting {
    activity: Option<&'static str>,
    since: Instant,
    minutes: u32,
}

impl Runner {
    /// Takes a node through all stages of a kind.
    ///
    /// # Errors
    /// Why the machine has failed.
    pub async fn run<K: Kind>(&self, node: NodeId, kind: &K) -> Result<(), Failure> {
        self.run_observed(node, kind, |_| ()).await
    }

    /// Like [`Self::run`], and tells `entered` each further stage.
    pub(crate) async fn run_observed<K: Kind>(
        &self,
        node: NodeId,
        kind: &K,
        entered: impl Fn(&K::Stage),
    ) -> Result<(), Failure> {
        self.barrier(K::RETRIES).await?;
        let mut stage = K::FIRST;
        while let Some(next) = Box::pin(self.run_stage(node, kind, stage)).await? {
            entered(&next);
            stage = next;
        }
        Ok(())
    }

    /// Runs one stage, and returns the next one; `None` if the machine has succeeded.
    pub(crate) async fn run_stage<K: Kind>(
        &self,
        node: NodeId,
        kind: &K,
        stage: K::Stage,
    ) -> Result<Option<K::Stage>, Failure> {
        // All attempts have one id, so at most one of them takes effect.
        let id = match &self.origin {
            Origin::Client { .. } | Origin::Qualification | Origin::EarlyBoot => {
                self.backend.request_id()
            }
            Origin::Rollout { machine, .. } => machine.id.request(machine.stage),
        };
        let since = Instant::now();
        let mut waiting = Waiting {
            activity: None,
            since,
            minutes: 0,
        };
        let (mut retry, mut is_retry, mut response) = (Retry::new(K::RETRIES), false, None);
        loop {
            let (changed, confirmed) = (self.backend.changed(node), self.confirmation(node));
            let (request, next) = match self.decide(node, kind, &stage, since, response.take())? {
                Step::Send(request, _) if self.backend.is_dry_run() => {
                    self.send_unguarded(node, request).await?;
                    return Ok(None);
                }
                Step::Wait(_) if self.backend.is_dry_run() => return Ok(None),
                Step::Send(request, next) => (request, Some(next)),
                Step::Ask(request) => (request, None),
                Step::Wait(activity) => {
                    self.wait(
                        K::outlasts_client(&stage),
                        node,
                        activity,
                        &mut waiting,
                        changed,
                    )
                    .await;
                    continue;
                }
                Step::Enter(next) => return Ok(Some(next)),
                Step::Report(text, next) => {
                    self.report(&text);
                    return Ok(Some(next));
                }
                Step::Done => return Ok(None),
            };
            let (guard, began) = (
                self.guard::<K>(node, request.precondition(confirmed), next.as_ref())?,
                Instant::now(),
            );
            let refused = match self.send::<K>(node, id.clone(), guard, request).await {
                Ok(_) if next.is_some() => return self.barrier(OUTAGE).await.map(|()| next),
                Ok(result) => {
                    response = Some(result);
                    continue;
                }
                Err(refused) => refused,
            };
            if let Origin::Rollout { is_retrying, .. } = &self.origin {
                is_retrying.store(true, Relaxed);
            }
            let paused = retry.pause(refused.clone(), began).await;
            // Only the response may have been lost.
            drop(self.backend.barrier().await);
            if next.is_some() && self.record(node)?.requests.contains(&id) {
                return Ok(next);
            }
            // Other work has begun just before the request, and is awaited like earlier work.
            let awaits_other = || {
                matches!(
                    self.decide(node, kind, &stage, since, None),
                    Ok(Step::Wait(Some(_)))
                )
            };
            if refused.status == 409 && awaits_other() {
                continue;
            }
            paused?;
            if !std::mem::replace(&mut is_retry, true) {
                self.report(&format!("waiting: {refused}"));
            }
        }
    }

    fn confirmation(&self, node: NodeId) -> Confirmation {
        let Origin::Qualification = self.origin else {
            return self.confirmed;
        };
        let state = self.backend.state().read();
        state.confirm(state.node(node).map(Arc::as_ref), self.confirmed.at)
    }

    fn decide<K: Kind>(
        &self,
        node: NodeId,
        kind: &K,
        stage: &K::Stage,
        since: Instant,
        response: Option<Response>,
    ) -> Next<K::Stage> {
        let state = self.backend.state().copy();
        let mut view = View {
            state: &state,
            node: state.node(node).ok_or(DELETED)?,
            now: self.backend.now(),
            elapsed: since.elapsed(),
            response: response.as_ref(),
            is_halted: false,
        };
        let is_cancelled = match &self.origin {
            Origin::Client { .. } if K::outlasts_client(stage) => false,
            Origin::Client { lines, .. } if lines.is_closed() => true,
            // The client still learns the result of the requests that were sent.
            Origin::Client { .. } if self.backend.stop_reason().is_some() => {
                return match kind.next(stage, &view)? {
                    Step::Send(..) | Step::Ask(_) => Err(Failure::cancelled()),
                    step => Ok(step),
                };
            }
            Origin::Rollout { machine, .. } => {
                let rollouts = state.rollouts();
                let status = rollouts
                    .get(machine.id.rollout)
                    .map(|one| rollouts.status(one));
                view.is_halted = status != Some(Status::Running);
                view.elapsed = Duration::from_millis(view.now.0.saturating_sub(machine.since.0));
                // A late request or another driver has ended the stage.
                rollouts.machine(machine.id) != Some(machine)
            }
            Origin::Client { .. } | Origin::Qualification | Origin::EarlyBoot => false,
        };
        if is_cancelled {
            return Err("cancelled".into());
        }
        kind.next(stage, &view)
    }

    /// Checks the precondition of a request, and returns the guard with which the cluster checks it
    /// again when it accepts the request.
    fn guard<K: Kind>(
        &self,
        node: NodeId,
        precondition: Option<Precondition>,
        next: Option<&K::Stage>,
    ) -> Result<Option<Guard>, Failure> {
        let Some(precondition) = precondition else {
            return Ok(None);
        };
        let state = self.backend.state().read();
        let node = state.node(node).ok_or(DELETED)?;
        state.check_precondition(precondition, node)?;
        let transition = match &self.origin {
            Origin::Rollout { machine, .. } => next.and_then(K::stored).map(|to| Transition {
                machine: machine.id,
                from: machine.stage,
                to,
            }),
            Origin::Client { .. } | Origin::Qualification | Origin::EarlyBoot => None,
        };
        Ok(Some(Guard {
            precondition,
            transition,
        }))
    }

    async fn send<K: Kind>(
        &self,
        node: NodeId,
        id: RequestId,
        guard: Option<Guard>,
        request: Request,
    ) -> Result<Response, Refused> {
        let mut sent = self.backend.send(node, id, guard, request.clone());
        loop {
            let unblock = {
                let state = self.backend.state().read();
                state.node(node).and_then(|node| K::unblock(&request, node))
            };
            if let Some(request) = unblock {
                drop(self.send_unguarded(node, request).await);
            }
            if let Ok(response) = timeout(retry::INTERVAL, &mut sent).await {
                return response;
            }
        }
    }

    async fn send_unguarded(&self, node: NodeId, request: Request) -> Result<Response, Refused> {
        let id = self.backend.request_id();
        self.backend.send(node, id, None, request).await
    }

    /// Returns when the node changes, the client disconnects, or a report was due.
    async fn wait(
        &self,
        outlasts_client: bool,
        node: NodeId,
        activity: Option<&'static str>,
        waiting: &mut Waiting,
        changed: Notified<'_>,
    ) {
        let Origin::Client { lines, .. } = &self.origin else {
            return drop(timeout(REPORT_INTERVAL, changed).await);
        };
        if let Some(text) = activity.filter(|_| activity != waiting.activity) {
            *waiting = Waiting {
                activity,
                since: Instant::now(),
                minutes: 0,
            };
            self.report(text);
        }
        tokio::select! {
            biased;
            () = lines.closed(), if !outlasts_client => return,
            () = changed => return,
            () = sleep_until(waiting.since + REPORT_INTERVAL * (waiting.minutes + 1)) => waiting.minutes += 1,
        }
        let Some(activity) = activity else { return };
        let reason = match self.send_unguarded(node, Request::ReadLive).await {
            Ok(Response::Live(live)) => live.waiting_for,
            other => other
                .err()
                .map(|refused| format!("its conductor ({refused})").into()),
        };
        let reason = reason.map_or_else(String::new, |reason| format!(": waits for {reason}"));
        self.report(&format!("{activity} for {} min{reason}", waiting.minutes));
    }

    /// Sends the client a line of progress.
    pub fn report(&self, text: &str) {
        if let Origin::Client { name, lines } = &self.origin {
            send_progress(lines, name.clone(), text);
        }
    }

    /// Sends a request that depends on no record, and has no precondition.
    pub(crate) async fn request(
        &self,
        node: NodeId,
        request: Request,
        retries: Retries,
    ) -> Result<Response, Refused> {
        debug_assert!(request.precondition(self.confirmed).is_none());
        Retry::new(retries)
            .run(|| self.send_unguarded(node, request.clone()))
            .await
    }

    /// Returns the record with all changes that were committed before this call.
    pub(crate) async fn current(&self, node: NodeId) -> Result<Arc<NodeRecord>, Failure> {
        self.barrier(Retries::RESTART).await?;
        self.record(node)
    }

    pub(crate) fn record(&self, node: NodeId) -> Result<Arc<NodeRecord>, Failure> {
        Ok(self
            .backend
            .state()
            .read()
            .node(node)
            .cloned()
            .ok_or(DELETED)?)
    }

    pub(crate) async fn barrier(&self, limits: Retries) -> Result<(), Failure> {
        Ok(Retry::new(limits).run(|| self.backend.barrier()).await?)
    }
}

/// Sends a line about the progress of a machine.
pub(crate) fn send_progress(lines: &mpsc::Sender<BulkLine>, node: Box<str>, text: &str) {
    let progress = text.to_owned();
    send_unless_behind(
        lines,
        BulkLine::Progress(MachineProgress { node, progress }),
    );
}

/// Sends a line of progress, unless the client is too far behind.
pub(crate) fn send_unless_behind(lines: &mpsc::Sender<BulkLine>, line: BulkLine) {
    if lines.max_capacity() - lines.capacity() < BACKLOG_MAX {
        drop(lines.try_send(line));
    }
}
