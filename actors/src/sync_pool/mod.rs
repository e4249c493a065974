//! The sync pool: the actor that schedules all calls to BMCs. Its core, [`baton_engine::pool`],
//! makes the decisions. The actor passes jobs, outcomes and the time to the core, and makes the
//! calls that the core allows.
//!
//! One pool serves the whole process, because its limits bound the total load that the conductor
//! puts on the network. With one pool per arbiter or per rack, the limits would have to be split
//! among the pools, and two pools could call the same BMC concurrently for different nodes. One
//! actor is fast enough: a decision takes a few microseconds, and a conductor needs a few thousand
//! decisions per second. The calls run on the tokio runtime passed to `new`, and each call sends
//! its outcome back through a channel, even if the call panics.
//!
//! Invariant: a command is sent only if the conductor's lease (its time-limited right to manage
//! nodes) is valid at that moment; the check comes immediately before the call.

mod messages;
mod running_call;

pub use messages::{
    BlockLogin, BmcReport, Configure, CredentialsChanged, Forget, GetStats, Probe, Submit,
};

use crate::vital;
use actix::dev::channel;
use actix::{
    Actor, Addr, AsyncContext, Context, Handler, MessageResult, Recipient, SpawnHandle,
    StreamHandler,
};
use baton_engine::login::CredentialsKey;
use baton_engine::pool::{Effect, Failure, Job, JobId, Outcome, Priority, Report, SyncPool};
use baton_model::driver::BmcTarget;
use baton_model::endpoint::{BmcKey, MachineKey};
use baton_model::env::{Env, Mono};
use baton_model::ids::NodeId;
use baton_model::machine::Call;
use baton_model::planted::planted;
use baton_model::port::lease::LeaseCheck;
use baton_model::port::machine::Machines;
use baton_model::port::vital::Vitals;
use baton_model::settings::PoolSettings;
use futures_util::stream;
use running_call::{FinishedCall, RunningCall};
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// Mailbox capacity; 160 MiB when full. After a takeover or a long suspension of the process, all
/// node actors wake at once and submit a job, and a cluster can have a million.
pub const MAILBOX: usize = 1 << 20;
/// Maximum number of BMC logouts that run concurrently. That is enough for a rack at once, and
/// does not overload a network switch.
const FORGETS_MAX: usize = 128;
/// Timeout for closing a BMC session.
const FORGET_BUDGET: Duration = Duration::from_secs(5);

/// The data that the pool stores with each job.
struct Payload {
    target: BmcTarget,
    reply_to: ReplyTo,
}

/// The recipient of a job's report.
enum ReplyTo {
    Actor(Recipient<BmcReport>),
    Probe(oneshot::Sender<Report>),
}

/// Schedules the calls to BMCs and starts them.
pub struct SyncPoolActor {
    core: SyncPool<Payload>,
    env: Env,
    machines: Arc<dyn Machines>,
    lease: Arc<dyn LeaseCheck>,
    runtime: Handle,
    /// The channel for the outcomes of calls. It cannot grow without bound, because the core limits
    /// the number of calls in flight.
    results_tx: mpsc::UnboundedSender<FinishedCall>,
    results_rx: Option<mpsc::UnboundedReceiver<FinishedCall>>,
    forgets: Arc<Semaphore>,
    /// Cancels a logout that waits for its turn, if there is a new call for the node.
    waiting_forgets: BTreeMap<(BmcKey, NodeId), oneshot::Sender<()>>,
    /// Cancels the slow read that runs at a BMC, for a job of this priority or a more urgent one.
    slow_reads: BTreeMap<BmcKey, (Priority, oneshot::Sender<()>)>,
    effects: Vec<Effect<Payload>>,
    timer: Option<(Mono, SpawnHandle)>,
}

impl SyncPoolActor {
    /// A pool that makes its calls with `machines` on `runtime`.
    #[must_use]
    pub fn new(
        settings: PoolSettings,
        env: Env,
        machines: Arc<dyn Machines>,
        lease: Arc<dyn LeaseCheck>,
        runtime: Handle,
    ) -> Self {
        let (landing, landed) = mpsc::unbounded_channel();
        let core = SyncPool::new(settings, env.entropy.next_u64(), env.clock.now());
        Self {
            core,
            env,
            machines,
            lease,
            runtime,
            results_tx: landing,
            results_rx: Some(landed),
            forgets: Arc::new(Semaphore::new(FORGETS_MAX)),
            waiting_forgets: BTreeMap::new(),
            slow_reads: BTreeMap::new(),
            effects: Vec::new(),
            timer: None,
        }
    }

    /// Starts the pool on the thread on which `on_thread` runs its argument. The process exits if
    /// the actor ends.
    #[must_use]
    pub fn open(
        self,
        vitals: &Vitals,
        on_thread: impl FnOnce(Box<dyn FnOnce() + Send>),
    ) -> Addr<Self> {
        let (sender, receiver) = channel::channel(MAILBOX);
        let vitals = vitals.clone();
        on_thread(Box::new(move || {
            vital::run(&vitals, "the sync pool", receiver, self)
        }));
        Addr::new(sender)
    }

    /// Carries out the actions that the core has put into `effects`, and resets the timer. Every
    /// handler that changes the core calls this method last.
    fn run_effects(&mut self, ctx: &mut Context<Self>) {
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Start { id, budget } => self.launch(id, budget),
                Effect::Reject {
                    job,
                    payload,
                    refusal,
                } => {
                    let report = Report {
                        node: job.node,
                        ticket: job.ticket,
                        started: None,
                        finished: self.env.clock.now(),
                        rtt: None,
                        outcome: Err(Failure::NotStarted(refusal)),
                    };
                    send_report(payload.reply_to, report);
                }
            }
        }
        self.effects = effects;
        self.arm(ctx);
    }

    fn launch(&mut self, id: JobId, budget: Duration) {
        let Some((job, payload)) = self.core.job(id) else {
            return;
        };
        let flight = RunningCall {
            id,
            job: job.clone(),
            target: payload.target.clone(),
            budget,
            machines: self.machines.clone(),
            lease: self.lease.clone(),
        };
        // An emergency power-off needs these calls itself, and a command may have had its effect.
        let is_needed = matches!(
            job.call,
            Call::ReadPower | Call::LogIn | Call::EndSession(_) | Call::Send { .. }
        );
        let cancelled = (!is_needed).then(|| {
            let (cancel, cancelled) = oneshot::channel();
            // No request waits for a look at the sensors that baton takes by itself.
            let yields_to = if job.priority > Priority::User && job.call.reads_faults() {
                Priority::User
            } else {
                Priority::Emergency
            };
            self.slow_reads
                .insert(job.endpoint.bmc, (yields_to, cancel));
            cancelled
        });
        // The task reports through `results_tx`; the pool counts the call as in flight until then.
        let call = flight.run(self.results_tx.clone(), cancelled);
        drop(self.runtime.spawn(call));
    }

    fn submit(&mut self, job: Job, payload: Payload, ctx: &mut Context<Self>) {
        if let Some(cancel) = self.waiting_forgets.remove(&(job.endpoint.bmc, job.node)) {
            // This fails if the logout has begun.
            cancel.send(()).unwrap_or_default();
        }
        if let Entry::Occupied(read) = self.slow_reads.entry(job.endpoint.bmc)
            && job.priority <= read.get().0
        {
            // This fails if the read has just ended.
            read.remove().1.send(()).unwrap_or_default();
        }
        self.core
            .submit(self.env.clock.now(), job, payload, &mut self.effects);
        self.run_effects(ctx);
    }

    fn arm(&mut self, ctx: &mut Context<Self>) {
        let Some(wanted) = self.core.wake_at() else {
            return;
        };
        if let Some((at, handle)) = self.timer {
            // If the existing timer fires no later than needed, keep it: firing early costs only a
            // tick that does nothing. Otherwise replace it.
            if at <= wanted {
                return;
            }
            ctx.cancel_future(handle);
        }
        let delay = wanted.since(self.env.clock.now());
        let handle = ctx.run_later(delay, |actor, ctx| {
            actor.timer = None;
            actor.core.tick(actor.env.clock.now(), &mut actor.effects);
            actor.run_effects(ctx);
        });
        self.timer = Some((wanted, handle));
    }

    fn finish_call(&mut self, finished: FinishedCall) {
        let FinishedCall { id, rtt, outcome } = finished;
        let now = self.env.clock.now();
        let outcome_kind = Outcome::of(&outcome);
        let Some(ended) = self
            .core
            .finished(now, id, rtt, outcome_kind, &mut self.effects)
        else {
            return;
        };
        self.slow_reads.remove(&ended.job.endpoint.bmc);
        let was_made = !matches!(outcome, Err(Failure::NotStarted(_)));
        let report = Report {
            node: ended.job.node,
            ticket: ended.job.ticket,
            started: was_made.then_some(ended.started),
            finished: now,
            rtt: was_made.then_some(rtt),
            outcome,
        };
        send_report(ended.payload.reply_to, report);
    }

    /// Closes the cached session with a BMC in the background. Beyond `FORGETS_MAX`, the logout
    /// for a node that is `leaving` waits for its turn. The client would otherwise keep the
    /// session, and use outdated paths of the BMC if the node returns.
    fn end_session(&mut self, target: BmcTarget, leaving: Option<(BmcKey, NodeId)>) {
        let (forgets, machines) = (self.forgets.clone(), self.machines.clone());
        let permit = forgets.clone().try_acquire_owned().ok();
        let (cancel, mut cancelled) = oneshot::channel();
        match (&permit, leaving) {
            (Some(_), _) => self.waiting_forgets.retain(|_, cancel| !cancel.is_closed()),
            (None, Some(key)) => drop(self.waiting_forgets.insert(key, cancel)),
            (None, None) => return,
        }
        drop(self.runtime.spawn(async move {
            let permit = match permit {
                Some(permit) => Some(permit),
                None => forgets.acquire_owned().await.ok(),
            };
            if cancelled.try_recv().is_ok() {
                return;
            }
            drop(cancelled);
            let forgotten = tokio::time::timeout(FORGET_BUDGET, machines.forget(&target)).await;
            if forgotten.is_err() {
                tracing::debug!("could not close a BMC session in time; it will expire");
            }
            drop(permit);
        }));
    }
}

fn send_report(reply_to: ReplyTo, report: Report) {
    // A failed send is ignored: if the node actor has ended, the actor that replaces it submits a
    // new job.
    match reply_to {
        ReplyTo::Actor(actor) => drop(actor.try_send(BmcReport(report))),
        ReplyTo::Probe(sender) => drop(sender.send(report)),
    }
}

impl Actor for SyncPoolActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        if let Some(mut landed) = self.results_rx.take() {
            ctx.add_stream(stream::poll_fn(move |task| landed.poll_recv(task)));
        }
    }
}

// --- Calls that ended ----------------------------------------------------------------------------

impl StreamHandler<FinishedCall> for SyncPoolActor {
    fn handle(&mut self, landed: FinishedCall, ctx: &mut Context<Self>) {
        self.finish_call(landed);
        self.run_effects(ctx);
    }
}

// --- Submit --------------------------------------------------------------------------------------

impl Handler<Submit> for SyncPoolActor {
    type Result = ();

    fn handle(&mut self, message: Submit, ctx: &mut Context<Self>) {
        if planted("dead-pool") && self.env.clock.now().0 > 15_000 {
            panic!("a planted bug");
        }
        let Submit {
            job,
            target,
            reply_to,
        } = message;
        let reply_to = ReplyTo::Actor(reply_to);
        self.submit(job, Payload { target, reply_to }, ctx);
    }
}

// --- Probe ---------------------------------------------------------------------------------------

impl Handler<Probe> for SyncPoolActor {
    type Result = ();

    fn handle(&mut self, probe: Probe, ctx: &mut Context<Self>) {
        let payload = Payload {
            target: probe.target,
            reply_to: ReplyTo::Probe(probe.reply_to),
        };
        self.submit(probe.job, payload, ctx);
    }
}

// --- Forget --------------------------------------------------------------------------------------

impl Handler<Forget> for SyncPoolActor {
    type Result = ();

    fn handle(&mut self, message: Forget, ctx: &mut Context<Self>) {
        let Forget { bmc, node, target } = message;
        self.core
            .forget(self.env.clock.now(), bmc, node, &mut self.effects);
        self.end_session(target, Some((bmc, node)));
        self.run_effects(ctx);
    }
}

// --- CredentialsChanged --------------------------------------------------------------------------

impl Handler<CredentialsChanged> for SyncPoolActor {
    type Result = ();

    fn handle(&mut self, message: CredentialsChanged, ctx: &mut Context<Self>) {
        let CredentialsChanged {
            bmc,
            node,
            new,
            old,
        } = message;
        // Update the credentials only in queued jobs for the same machine. A job that was meant for
        // the node's previous machine must not be redirected to the new machine.
        let machine = MachineKey::of(node, &new);
        let switch = |payload: &mut Payload| {
            let is_same = MachineKey::of(node, &payload.target) == machine;
            if is_same {
                payload.target = new.clone();
            }
            is_same
        };
        let (now, credentials) = (self.env.clock.now(), CredentialsKey::of(&new));
        self.core
            .credentials_changed(now, (bmc, node), credentials, switch, &mut self.effects);
        if let Some(old) = old {
            self.end_session(old, None);
        }
        self.run_effects(ctx);
    }
}

// --- BlockLogin ----------------------------------------------------------------------------------

impl Handler<BlockLogin> for SyncPoolActor {
    type Result = ();

    fn handle(&mut self, message: BlockLogin, ctx: &mut Context<Self>) {
        let BlockLogin {
            node,
            endpoint,
            refusal,
            permit,
        } = message;
        let now = self.env.clock.now();
        self.core
            .bar(now, node, endpoint, (refusal, permit), &mut self.effects);
        self.run_effects(ctx);
    }
}

// --- GetStats ------------------------------------------------------------------------------------

impl Handler<GetStats> for SyncPoolActor {
    type Result = MessageResult<GetStats>;

    fn handle(&mut self, _: GetStats, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.core.stats(self.env.clock.now()))
    }
}

// --- Configure -----------------------------------------------------------------------------------

impl Handler<Configure> for SyncPoolActor {
    type Result = ();

    fn handle(&mut self, Configure(settings): Configure, ctx: &mut Context<Self>) {
        self.core
            .configure(self.env.clock.now(), settings, &mut self.effects);
        self.run_effects(ctx);
    }
}

#[cfg(test)]
mod tests;
