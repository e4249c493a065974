//! The sessions of a conductor. A session is the conductor's right to manage nodes. Each session
//! has a new, durably stored number, its incarnation. The conductor keeps the session alive by
//! sending renewals to the Raft leader. The session ends when the conductor shuts down or the
//! renewals stop. The lease is the local deadline until which the conductor is allowed to act; each
//! renewal extends the lease.

use super::ConductorActor;
use super::drain::commit_at_shutdown;
use crate::shared::Shared;
use actix::{
    ActorFutureExt, AsyncContext, Context, Handler, Message, ResponseActFuture, WrapFuture,
};
use baton_model::command::{Command, Refusal, Reply, Session};
use baton_model::port::cluster::{ProposeError, RenewError};
use baton_model::session::SessionPeriods;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, sleep};

/// Retry delay while the cluster cannot start a session. An election takes about a second.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The conductor actor counts as stuck if it has not run for this long. For comparison, its
/// `reconcile` takes less than a second for a million nodes.
const STUCK_AFTER: Duration = Duration::from_secs(30);

impl ConductorActor {
    /// Starts a session: allocates an incarnation number, proposes `ConductorUp`, and then keeps
    /// renewing the session.
    pub(super) fn begin_session(&mut self, ctx: &mut Context<Self>) {
        let sessions = self.shared.sessions.clone();
        let allocated = async move { sessions.next_incarnation().await };
        let begun = allocated
            .into_actor(self)
            .map(|incarnation, actor, ctx| match incarnation {
                Ok(incarnation) => {
                    actor.shared.lease.begin(incarnation);
                    // If this conductor learned from a Raft snapshot that its previous session has
                    // ended, the node actors of that session are still running. Stop them now.
                    actor.reconcile(BTreeSet::new(), ctx);
                    actor.announce(ctx);
                }
                Err(error) => {
                    tracing::warn!(%error, "could not get an incarnation number; retrying");
                    ctx.run_later(RETRY_DELAY, |actor, ctx| actor.begin_session(ctx));
                }
            });
        ctx.spawn(begun);
    }

    /// Announces the session once this conductor is healthy and has the current records. Before
    /// that, it would get nodes that it cannot manage.
    fn announce(&mut self, ctx: &mut Context<Self>) {
        if self.shared.env.clock.now() < self.next_session && self.has_substitute() {
            ctx.run_later(RETRY_DELAY, Self::announce);
            return;
        }
        let (proposer, sessions) = (self.shared.proposer.clone(), self.shared.sessions.clone());
        let barrier = async move {
            proposer.barrier().await?;
            sessions.ready().await;
            Ok(())
        };
        ctx.spawn(
            barrier
                .into_actor(self)
                .map(|result, actor, ctx| match result {
                    _ if actor.is_stopping => {}
                    Ok(()) => actor.run_session(ctx),
                    Err(error) => actor.start_again(Err(error), ctx),
                }),
        );
    }

    /// Whether another conductor can manage all nodes that this one would get.
    fn has_substitute(&self) -> bool {
        let state = self.shared.state.read();
        state.has_substitute(
            self.shared.lease.me(),
            &self.profile.group,
            &self.profile.drivers,
        )
    }

    /// Proposes `ConductorUp`, renews the session until it ends, and then starts a new session.
    fn run_session(&mut self, ctx: &mut Context<Self>) {
        let renewal = Renewal {
            shared: self.shared.clone(),
            periods: self.periods,
            session: self.shared.lease.session(),
            watchdog: self.watchdog.clone(),
        };
        let task = self
            .runtime
            .spawn(renewal.announce_and_run(self.conductor_up()));
        self.renewing = Some(task.abort_handle());
        ctx.spawn(task.into_actor(self).map(|ended, actor, ctx| match ended {
            Ok(reply) => actor.start_again(reply, ctx),
            Err(error) if error.is_cancelled() => {}
            // Only this task keeps the session alive, so its panic is propagated to this actor.
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }));
    }

    /// Continues after a session has ended, or could not be started.
    fn start_again(&mut self, reply: Result<Reply, ProposeError>, ctx: &mut Context<Self>) {
        match reply {
            Ok(Reply::Done { .. }) => {
                let now = self.shared.env.clock.now();
                let delay = self.backoff.record_loss(now);
                if !delay.is_zero() {
                    tracing::warn!(
                        delay_s = delay.as_secs(),
                        "this conductor has lost its session repeatedly; delaying the next one"
                    );
                }
                self.next_session = now + delay;
                self.begin_session(ctx);
            }
            Ok(Reply::Refused(Refusal::HostTaken)) => {
                tracing::error!(
                    host = &*self.profile.host,
                    "a running conductor already has this host name; set a different one in [DEFAULT] host"
                );
                ctx.run_later(RETRY_DELAY, |actor, ctx| actor.announce(ctx));
            }
            Ok(Reply::Refused(_)) => {
                ctx.run_later(RETRY_DELAY, |actor, ctx| actor.begin_session(ctx));
            }
            Err(error) => {
                tracing::debug!(%error, "could not start the conductor session; retrying");
                ctx.run_later(RETRY_DELAY, |actor, ctx| actor.announce(ctx));
            }
        }
    }

    /// Proposes `ConductorUp` again for the current session, because the conductor group has
    /// changed. This does not cancel a drain (the handover of all nodes) that is in progress.
    pub(super) fn announce_again(&mut self, ctx: &mut Context<Self>) {
        let session = self.shared.lease.session();
        if !self.shared.state.read().is_live(session) {
            // A `ConductorUp` with the former group can be in flight.
            ctx.run_later(RETRY_DELAY, Self::announce_again);
            return;
        }
        let proposer = self.shared.proposer.clone();
        let command = self.conductor_up();
        let proposed = async move { proposer.propose(command).await };
        let announced = proposed
            .into_actor(self)
            .map(|result, _, ctx| match result {
                Ok(Reply::Done { .. }) => {}
                Ok(Reply::Refused(refusal)) => {
                    tracing::warn!(?refusal, "the cluster refused the new conductor group");
                }
                Err(error) => {
                    tracing::warn!(%error, "could not store the new conductor group; retrying");
                    ctx.run_later(RETRY_DELAY, |actor, ctx| actor.announce_again(ctx));
                }
            });
        ctx.spawn(announced);
    }

    pub(super) fn stop_renewing(&mut self) {
        if let Some(renewing) = self.renewing.take() {
            renewing.abort();
        }
    }

    /// Resets the watchdog counter once a second, which shows the renewal task that this actor is
    /// not stuck.
    pub(super) fn reset_watchdog(&mut self, ctx: &mut Context<Self>) {
        self.watchdog.store(0, Ordering::Relaxed);
        ctx.run_later(Duration::from_secs(1), Self::reset_watchdog);
    }
}

/// The task that starts and renews one session. It runs outside the conductor actor, which may be
/// busy with its nodes for longer than the session TTL.
struct Renewal {
    shared: Arc<Shared>,
    periods: SessionPeriods,
    session: Session,
    watchdog: Arc<AtomicU32>,
}

impl Renewal {
    /// Proposes `up`, and returns its reply when the session has ended.
    async fn announce_and_run(self, up: Command) -> Result<Reply, ProposeError> {
        // The session begins when the leader applies `up`. On a slow disk or link, this conductor
        // learns that only after the session would have expired.
        let keep_alive = async {
            loop {
                sleep(self.periods.renew_every()).await;
                drop(self.shared.sessions.renew(self.session).await);
            }
        };
        let reply = tokio::select! {
            biased;
            reply = self.shared.proposer.propose(up) => reply?,
            never = keep_alive => never,
        };
        if matches!(reply, Reply::Done { .. }) {
            let Session {
                conductor,
                incarnation,
            } = self.session;
            tracing::info!(%conductor, %incarnation, "conductor session started");
            self.run().await;
        }
        Ok(reply)
    }

    /// Renews the session until it ends. Each successful renewal extends the lease, counted from
    /// the time at which the request was sent, not from the response. A renewal does not wait for
    /// the one before it, so that slow responses leave no gap in the lease.
    async fn run(self) {
        let Self {
            shared,
            periods,
            session,
            watchdog: unseen,
        } = self;
        let every = periods.renew_every();
        // `STUCK_AFTER`, converted into a number of renewals. If the whole process is suspended,
        // time passes but no renewals are counted, so the suspension is not mistaken for a stuck
        // actor.
        let watchdog_max = STUCK_AFTER.as_millis() / every.as_millis().max(1);
        let mut ticks = interval(every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut pending = FuturesUnordered::new();
        let renew = || async { (shared.env.clock.now(), shared.sessions.renew(session).await) };
        loop {
            let renewed = tokio::select! {
                biased;
                Some(renewed) = pending.next() => Some(renewed),
                _ = ticks.tick() => None,
            };
            match renewed {
                Some((sent, Ok(extension))) => shared
                    .lease
                    .extend(periods.extended(extension).holder_until(sent)),
                Some((_, Err(RenewError::Over))) => {
                    tracing::warn!(incarnation = %session.incarnation, "the conductor session has expired; starting a \
                        new one");
                    break;
                }
                Some((_, Err(RenewError::Unavailable(reason)))) => {
                    tracing::debug!(reason = &*reason, "could not renew the conductor session");
                }
                None if u128::from(unseen.fetch_add(1, Ordering::Relaxed)) >= watchdog_max => {
                    tracing::error!(
                        "the conductor actor has not responded for {} s; ending its session, so that other conductors take \
                     over its nodes",
                        STUCK_AFTER.as_secs()
                    );
                    break;
                }
                None => pending.push(renew()),
            }
        }
        shared.lease.end();
    }
}

// --- Stop ----------------------------------------------------------------------------------------

/// Stops the conductor gracefully: proposes the end of its session, which hands its nodes over, and
/// stops the actor.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Stop;

impl Handler<Stop> for ConductorActor {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, _: Stop, _: &mut Self::Context) -> Self::Result {
        self.is_stopping = true;
        let session = self.shared.lease.session();
        let (shared, command) = (self.shared.clone(), Command::ConductorDown(session));
        let proposed = async move { commit_at_shutdown(&shared, command).await };
        Box::pin(proposed.into_actor(self).map(|result, actor, ctx| {
            if let Err(error) = result {
                tracing::warn!(
                    error,
                    "could not close the conductor session; it will expire"
                );
            }
            actor.stop_renewing();
            actor.shared.lease.end();
            actor.end(ctx);
        }))
    }
}
