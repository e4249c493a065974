//! The notifier: the actor that sends the power events of this conductor's nodes to Nova. A power
//! event tells Nova that the machine of an instance was powered on or off (Nova's `power-update`).
//!
//! [`Outbox`], the queue of undelivered events, makes all decisions. This actor works in rounds. In
//! a round, it passes the changes of the replicated state to the outbox, and carries out the
//! outbox's decisions. A round runs when an event is added or removed and when the outbox's timer
//! expires. The actor also passes Nova's responses to the outbox, and rescans all events
//! periodically.
//!
//! No other actor waits for the notifier, so a slow or dead Nova delays nothing else. Without a
//! Nova client the notifier only tracks the events, so that an operator can see what is not sent.

mod handle;
mod unconfirmed;

pub use handle::NotifierView;

use crate::feed::{ChangeFeed, Changed};
use crate::shared::Shared;
use crate::vital;
use actix::{Actor, Addr, AsyncContext, Context, Handler, Message, SpawnHandle, StreamHandler};
use baton_engine::outbox::{Batch, Outbox, event_view, may_send};
use baton_model::command::{ClaimEvents, Command, ReleaseEvents, Session};
use baton_model::env::Mono;
use baton_model::outbox::{OutboxSettings, is_expected};
use baton_model::planted::planted;
use baton_model::port::compute::{
    Compute, ComputeError, ItemResult, ServerPower, UnavailableCause,
};
use baton_model::port::vital::Vitals;
use baton_model::state::ClusterState;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use uuid::Uuid;

/// Mailbox capacity. The mailbox holds the results of Nova requests and of Raft proposals, and at
/// most one notification from the change feed.
const MAILBOX: usize = 64;
/// Minimum delay of a round that the outbox's timer triggers.
const MIN_ROUND_DELAY: Duration = Duration::from_millis(10);
/// Interval for rescanning all events. A node moves to another conductor when an operator assigns
/// it to that conductor or changes its conductor group. The node's event does not change then, so
/// only a rescan notices the move.
const RESCAN_EVERY: Duration = Duration::from_secs(10);
/// Interval for publishing statistics, whether the notifier is idle or busy.
const PUBLISH_EVERY: Duration = Duration::from_secs(1);

/// Sends power events to Nova.
pub struct NotifierActor {
    shared: Arc<Shared>,
    compute: Option<Arc<dyn Compute>>,
    feed: Arc<ChangeFeed>,
    view: Arc<NotifierView>,
    runtime: Handle,
    core: Outbox,
    /// The total time that the Nova client may take before its request counts as failed.
    request_max: Duration,
    session: Session,
    rescan_at: Mono,
    published_at: Option<Mono>,
    claiming: bool,
    releasing: bool,
    reporting: bool,
    wake: Option<SpawnHandle>,
    /// The last round of [`unconfirmed::read_again`], and when the next one is due.
    rereading: Option<JoinHandle<()>>,
    reread_at: Mono,
}

impl NotifierActor {
    /// Creates a notifier that sends with the Nova client `compute` on `runtime`. `feed` must be
    /// registered with the Raft state machine.
    #[must_use]
    pub fn new(
        shared: Arc<Shared>,
        compute: Option<Arc<dyn Compute>>,
        feed: Arc<ChangeFeed>,
        view: Arc<NotifierView>,
        settings: OutboxSettings,
        runtime: Handle,
    ) -> Self {
        Self {
            session: shared.lease.session(),
            rereading: None,
            reread_at: shared.env.clock.now() + unconfirmed::INTERVAL,
            shared,
            compute,
            feed,
            view,
            runtime,
            core: Outbox::new(settings),
            // One call of the Nova client can be several HTTP requests: it may fetch a Keystone
            // token, be refused by Nova, fetch a new token, and try again.
            request_max: settings.handover_wait * 5,
            rescan_at: Mono(0),
            published_at: None,
            claiming: false,
            releasing: false,
            reporting: false,
            wake: None,
        }
    }

    /// Starts the actor on the current arbiter. The process exits if the actor ends.
    #[must_use]
    pub fn open(self, vitals: &Vitals) -> Addr<Self> {
        vital::start(vitals, "the notifier", MAILBOX, self)
    }

    /// Runs one round: reads the changes of the replicated state, sends the events that are due,
    /// and proposes Raft log entries that record the results.
    fn run_round(&mut self, ctx: &mut Context<Self>) {
        let now = self.shared.env.clock.now();
        self.refresh(now);
        if let Some(compute) = self.compute.clone() {
            while now < self.shared.lease.until()
                && let Some(batch) = self.core.next_batch(now)
            {
                self.send(compute.clone(), batch, ctx);
            }
            if let Some(check) = self.core.next_check(now) {
                self.read_back(compute.clone(), check.servers, ctx);
            }
            if now >= self.reread_at && self.rereading.as_ref().is_none_or(JoinHandle::is_finished)
            {
                self.reread_at = now + unconfirmed::INTERVAL;
                let round = unconfirmed::read_again(self.shared.clone(), compute);
                self.rereading = Some(self.runtime.spawn(round));
            }
            self.claim(now, ctx);
            self.release(now, ctx);
            self.report(ctx);
        }
        self.publish(now);
        self.wake_later(now, ctx);
    }

    fn refresh(&mut self, now: Mono) {
        let mut touched = self.feed.take();
        let session = self.shared.lease.session();
        let is_new_session = std::mem::replace(&mut self.session, session) != session;
        let state = self.shared.state.copy();
        if touched.everything || is_new_session || now >= self.rescan_at {
            self.rescan_at = now + RESCAN_EVERY;
            touched.instances.extend(self.core.known());
            touched
                .instances
                .extend(state.outbox().map(|event| event.instance));
        }
        self.update(now, &state, &touched.instances);
    }

    fn update(&mut self, now: Mono, state: &ClusterState, instances: &BTreeSet<Uuid>) {
        let core = &mut self.core;
        let session = self.session;
        self.view.guard(|guard| {
            for instance in instances {
                let event = state.event_of(*instance);
                let event = event.filter(|event| !is_expected(state, event));
                guard.update(now, *instance, event);
                core.update(now, *instance, event_view(state, session, *instance));
            }
        });
    }

    fn send(&self, compute: Arc<dyn Compute>, batch: Batch, ctx: &Context<Self>) {
        let Batch { id, events } = batch;
        let (shared, session) = (self.shared.clone(), self.session);
        let request_max = self.request_max;
        // A second task awaits this task, so that the actor gets a result even if the Nova client
        // panics.
        let request = self.runtime.spawn(async move {
            if planted("lost-events") && id > 1 {
                return Ok(Ok(vec![ItemResult(200); events.len()]));
            }
            let may_send = || {
                shared.env.clock.now() < shared.lease.until()
                    && shared.lease.session() == session
                    && may_send(&shared.state.read(), session, &events)
            };
            let request = compute.power_update(&events, &may_send);
            tokio::time::timeout(request_max, request).await
        });
        let notifier = ctx.address();
        drop(self.runtime.spawn(async move {
            let result = flatten(request.await, request_max);
            if notifier.send(BatchSent { id, result }).await.is_err() {
                tracing::debug!(
                    "the notifier has stopped; the next conductors will send its events again"
                );
            }
        }));
    }

    fn read_back(&self, compute: Arc<dyn Compute>, servers: Vec<Uuid>, ctx: &Context<Self>) {
        let request_max = self.request_max;
        let request = self.runtime.spawn(async move {
            let request = compute.server_power(&servers);
            tokio::time::timeout(request_max, request).await
        });
        let notifier = ctx.address();
        drop(self.runtime.spawn(async move {
            let result = flatten(request.await, request_max);
            if notifier.send(Checked(result)).await.is_err() {
                tracing::debug!("the notifier has stopped");
            }
        }));
    }

    fn claim(&mut self, now: Mono, ctx: &Context<Self>) {
        // A claim is a Raft log entry that makes this conductor, in its current session, the sender
        // of the events. Claiming is pointless without a valid lease (the time-limited right to
        // act): either the cluster would refuse the claim, or the conductor's next session would
        // claim the events again.
        if self.claiming || now >= self.shared.lease.until() {
            return;
        }
        let instances = self.core.claims(now);
        if instances.is_empty() {
            return;
        }
        self.claiming = true;
        let session = self.session;
        let claim = ClaimEvents { session, instances };
        self.propose(Command::EventsClaim(claim), Proposal::Claim, ctx);
    }

    fn release(&mut self, now: Mono, ctx: &Context<Self>) {
        if self.releasing {
            return;
        }
        let events = self.core.releases(now);
        if events.is_empty() {
            return;
        }
        self.releasing = true;
        let session = self.session;
        let release = ReleaseEvents { session, events };
        self.propose(Command::EventsRelease(release), Proposal::Release, ctx);
    }

    fn report(&mut self, ctx: &Context<Self>) {
        let done = self.core.done();
        if self.reporting || done.is_empty() {
            return;
        }
        self.reporting = true;
        self.propose(Command::EventsDone(done), Proposal::Report, ctx);
    }

    fn propose(&self, command: Command, which: Proposal, ctx: &Context<Self>) {
        let proposer = self.shared.proposer.clone();
        let proposal = self
            .runtime
            .spawn(async move { proposer.propose(command).await });
        let notifier = ctx.address();
        drop(self.runtime.spawn(async move {
            let applied = match proposal.await {
                Ok(Ok(_)) => true,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "could not store the results of power events; retrying");
                    false
                }
                Err(error) => {
                    tracing::error!(%error, "a proposal of the notifier failed; please report this as a bug");
                    false
                }
            };
            if notifier.send(Proposed { which, applied }).await.is_err() {
                tracing::debug!("the notifier has stopped");
            }
        }));
    }

    fn publish(&mut self, now: Mono) {
        if self
            .published_at
            .is_none_or(|at| now.since(at) >= PUBLISH_EVERY)
        {
            self.published_at = Some(now);
            self.view.publish(self.core.stats(now));
        }
    }

    /// Sets the single timer to the outbox's next deadline or the next publication of statistics,
    /// whichever is earlier.
    fn wake_later(&mut self, now: Mono, ctx: &mut Context<Self>) {
        let wanted = self.core.wake_at(now).filter(|_| self.compute.is_some());
        let wait = wanted.map_or(PUBLISH_EVERY, |at| at.since(now).min(PUBLISH_EVERY));
        if let Some(old) = self.wake.take() {
            ctx.cancel_future(old);
        }
        let timer = ctx.run_later(wait.max(MIN_ROUND_DELAY), |actor, ctx| {
            actor.wake = None;
            actor.run_round(ctx);
        });
        self.wake = Some(timer);
    }
}

fn flatten<T>(
    ended: Result<
        Result<Result<T, ComputeError>, tokio::time::error::Elapsed>,
        tokio::task::JoinError,
    >,
    limit: Duration,
) -> Result<T, ComputeError> {
    let failed = |kind, reason: String| ComputeError::Unavailable {
        cause: kind,
        reason: reason.into(),
        retry_after: None,
    };
    match ended {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => {
            let reason = format!("no answer within {} s", limit.as_secs());
            Err(failed(UnavailableCause::Timeout, reason))
        }
        Err(error) => Err(failed(
            UnavailableCause::Garbled,
            format!("the client failed: {error}"),
        )),
    }
}

impl Actor for NotifierActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.add_stream(self.feed.clone().changes());
        self.run_round(ctx);
    }
}

// --- Changed -------------------------------------------------------------------------------------

impl StreamHandler<Changed> for NotifierActor {
    fn handle(&mut self, _: Changed, ctx: &mut Context<Self>) {
        self.run_round(ctx);
    }
}

// --- BatchSent -----------------------------------------------------------------------------------

/// The result of sending a batch of power events to Nova.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct BatchSent {
    id: u64,
    result: Result<Vec<ItemResult>, ComputeError>,
}

impl Handler<BatchSent> for NotifierActor {
    type Result = ();

    fn handle(&mut self, BatchSent { id, result }: BatchSent, ctx: &mut Context<Self>) {
        match &result {
            Ok(results) => {
                let refused = |result: &&ItemResult| !(200..300).contains(&result.0);
                let refused = results.iter().filter(refused).count();
                if refused > 0 {
                    tracing::warn!(
                        refused,
                        "Nova rejected some power events; see /admin/v1/compute"
                    );
                }
            }
            Err(error) => tracing::warn!(%error, "could not send power events; retrying"),
        }
        let env = &self.shared.env;
        let (now, spread) = (env.clock.now(), env.entropy.next_u64());
        self.core.handle_response(now, id, &result, spread);
        self.run_round(ctx);
    }
}

// --- Checked -------------------------------------------------------------------------------------

/// The result of reading power states back from Nova.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Checked(Result<Vec<ServerPower>, ComputeError>);

impl Handler<Checked> for NotifierActor {
    type Result = ();

    fn handle(&mut self, Checked(result): Checked, ctx: &mut Context<Self>) {
        if let Err(error) = &result {
            tracing::warn!(%error, "could not read power states from Nova");
        }
        let env = &self.shared.env;
        let (now, spread) = (env.clock.now(), env.entropy.next_u64());
        self.core.checked(now, &result, spread);
        self.run_round(ctx);
    }
}

// --- Proposed ------------------------------------------------------------------------------------

#[derive(Clone, Copy, Debug)]
enum Proposal {
    Claim,
    Release,
    Report,
}

/// A Raft proposal has finished. If it was `applied`, its effect is visible in the replicated
/// state.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Proposed {
    which: Proposal,
    applied: bool,
}

impl Handler<Proposed> for NotifierActor {
    type Result = ();

    fn handle(&mut self, Proposed { which, applied }: Proposed, ctx: &mut Context<Self>) {
        match which {
            Proposal::Claim => self.claiming = false,
            Proposal::Report => self.reporting = false,
            Proposal::Release => {
                self.releasing = false;
                if applied {
                    self.core.released();
                    // A node may have moved back to this conductor while its event was being
                    // released for another conductor to send. Rescan, so that this conductor sends
                    // such events.
                    self.rescan_at = Mono(0);
                }
            }
        }
        // If the proposal was applied, its changes are already in the feed, so run a round now. If
        // the proposal failed, the proposer has already retried it. Further attempts can then wait
        // for the next round, which is at most a second away.
        if applied {
            self.run_round(ctx);
        }
    }
}

// --- Configure -----------------------------------------------------------------------------------

/// New settings, from a reload.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct ConfigureOutbox(pub OutboxSettings);

impl Handler<ConfigureOutbox> for NotifierActor {
    type Result = ();

    fn handle(&mut self, ConfigureOutbox(settings): ConfigureOutbox, ctx: &mut Context<Self>) {
        self.core.configure(settings);
        self.run_round(ctx);
    }
}

// --- Idle ----------------------------------------------------------------------------------------

/// Asks whether the notifier is idle: no request is in flight, and all its events are delivered or
/// handed over to other conductors. A conductor waits for this at shutdown. Otherwise the
/// conductors that take over its nodes would have to wait until its requests to Nova have timed
/// out.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "bool")]
pub struct IsIdle;

impl Handler<IsIdle> for NotifierActor {
    type Result = bool;

    fn handle(&mut self, _: IsIdle, ctx: &mut Context<Self>) -> bool {
        self.run_round(ctx);
        self.compute.is_none() || self.core.is_idle()
    }
}

#[cfg(test)]
mod tests;
