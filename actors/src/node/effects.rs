//! Carries out the effects that the node core returns. The core is the I/O-free state machine that
//! decides what happens next with a node; an effect is an action that it asks for, such as a BMC
//! call.

use super::{NodeActor, ResolvedBmc};
use crate::probe;
use crate::sync_pool::{BlockLogin, CredentialsChanged, Forget, Submit};
use actix::{ActorFutureExt, AsyncContext, Context, WrapFuture};
use baton_engine::interface::{CallError, Effect, Input, LogEvent};
use baton_engine::login;
use baton_engine::pool::{Job, Priority};
use baton_model::command::{ActOnNode, Command, OwnerToken};
use baton_model::driver::{BmcTarget, DriverInfoError};
use baton_model::endpoint::{BmcKey, Endpoint, MachineKey};
use baton_model::env::Mono;
use baton_model::ids::{Ticket, WallMs};
use baton_model::machine::{BmcError, Call, ProvisionCall, ProvisionError};
use baton_model::node::bios::omit_known_registry;
use baton_model::node::intent::{LOCK_LOG, STATE_LOG};
use baton_model::node::login_purpose::Purpose;
use baton_model::node::power::show;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::planted::planted;
use baton_model::port::lease::LeaseCheck as _;
use baton_model::port::node::EndedWork;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Timeout of a read for a waiting user, including queueing. A slow BMC can take this long for one
/// read.
const USER_READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout of a background read, including queueing. The core treats a response as lost after twice
/// this time.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout of a slow call, such as one that reads about a hundred Redfish resources. Shorter than
/// the time after which the core considers the response lost.
pub(crate) const WALK_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a call may take, queueing included.
const fn call_timeout(call: &Call, priority: Priority) -> Duration {
    match (call, priority) {
        (Call::Send { command, .. }, _) => command.limit(),
        _ if call.is_laborious() => WALK_TIMEOUT,
        (_, Priority::Emergency | Priority::User) if !call.is_long() => USER_READ_TIMEOUT,
        _ => READ_TIMEOUT,
    }
}

impl NodeActor {
    pub(super) fn carry_out(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        match effect {
            Effect::Call {
                priority: Priority::Sync,
                call: Call::ReadPower,
                ..
            } if planted("no-sync") => {}
            Effect::Propose { ticket, .. }
                if planted("lost-proposal") && ticket.0.is_multiple_of(24) => {}
            Effect::Call {
                ticket,
                call,
                priority,
                limit,
            } => self.submit(ticket, call, priority, limit, ctx),
            Effect::Probe {
                ticket,
                prober,
                is_urgent,
            } => {
                let (shared, node) = (self.shared.clone(), self.id);
                let probed =
                    async move { probe::request_probe(&shared, node, prober, is_urgent).await };
                ctx.spawn(probed.into_actor(self).map(move |probed, actor, ctx| {
                    actor.handle_input(Input::Probed { ticket, probed }, ctx);
                }));
            }
            Effect::SwitchRelatives {
                ticket,
                targets: whom,
                id,
                request,
                limit,
            } => self.switch_relatives(ticket, &whom, id, request, limit, ctx),
            Effect::Propose {
                ticket,
                epoch,
                expect,
                mut changes,
            } => {
                omit_known_registry(&mut changes, &self.shared.state.read());
                let token = OwnerToken {
                    session: self.shared.lease.session(),
                    epoch,
                };
                let act = ActOnNode {
                    node: self.id,
                    token,
                    expect,
                    changes,
                };
                let proposer = self.shared.proposer.clone();
                let proposal = async move { proposer.propose(Command::NodeAct(act)).await };
                let handled = proposal.into_actor(self).map(move |result, actor, ctx| {
                    actor.refresh(ctx);
                    actor.handle_input(Input::Proposed { ticket, result }, ctx);
                });
                ctx.spawn(handled);
            }
            Effect::Respond { caller, response } => {
                if let Some(sender) = self.callers.remove(&caller) {
                    // The caller may have stopped waiting; the response is then discarded.
                    drop(sender.send(response));
                }
                if self.callers.is_empty() {
                    // An emptied map would keep 200 bytes in each idle actor.
                    self.callers = BTreeMap::new();
                }
            }
            Effect::WakeAt(at) => self.arm(at, ctx),
            Effect::ForgetBmc => self.driver_info_changed(),
            Effect::SensorsRead {
                counts,
                should_publish: is_to_send,
            } => {
                *self.shared.sensor_counts() += counts;
                if let Some(sink) = self.shared.sensor_sink.get().filter(|_| is_to_send) {
                    sink.sensed(
                        self.core.record(),
                        self.shared.env.clock.wall(),
                        self.core.sensors(),
                    );
                }
            }
            Effect::Log(note) => self.log_event(&note),
        }
    }

    fn arm(&mut self, at: Mono, ctx: &mut Context<Self>) {
        let at = coalesce_wakeup(at, self.shared.env.clock.now());
        if self.timer.as_ref().is_some_and(|(armed, _)| *armed == at) {
            return;
        }
        if let Some((_, timer)) = self.timer.take() {
            ctx.cancel_future(timer);
        }
        let span = at.since(self.shared.env.clock.now());
        let timer = ctx.run_later(span, |actor, ctx| {
            actor.timer = None;
            actor.handle_input(Input::Wake, ctx);
        });
        self.timer = Some((at, timer));
    }

    fn resolve_bmc(&mut self) -> Result<ResolvedBmc, DriverInfoError> {
        let (record, prefix) = (self.core.record(), self.shared.prefix);
        let is_previous = self.core.uses_previous_password();
        self.resolved_bmc
            .take_if(|place| matches!(place, Ok(place) if place.is_previous != is_previous));
        let find = || {
            login::target(record, is_previous).map(|target| ResolvedBmc {
                is_previous,
                endpoint: Endpoint::of(record.id, &target, prefix),
                machine: MachineKey::of(record.id, &target),
                target,
            })
        };
        self.resolved_bmc.get_or_insert_with(find).clone()
    }

    /// Makes a provisioning call, for example to the agent. Such a call does not go to the BMC, so
    /// it bypasses the sync pool (the scheduler of BMC calls).
    fn call_provisioner(&self, ticket: Ticket, call: &ProvisionCall, ctx: &mut Context<Self>) {
        let record = self.core.record();
        let (lease, checked) = (&self.shared.lease, Call::Provision(call.clone()));
        if !lease.may_send(self.id, record.epoch, &checked) {
            let message = "the lease of this conductor has expired".into();
            self.fail_later(ticket, CallError::Postponed(message), ctx);
            return;
        }
        if self.shared.downloads.is_postponed(record) {
            let message = "this conductor stops; the next one writes the image".into();
            self.fail_later(ticket, CallError::Postponed(message), ctx);
            return;
        }
        let Some(provisioner) = self.shared.provisioner() else {
            let text =
                "this conductor cannot deploy, clean or service machines; set `listen` in [deploy]";
            self.fail_later(ticket, ProvisionError::permanent(text).into(), ctx);
            return;
        };
        let response = provisioner.call(record.clone(), call.clone());
        let handled = response.into_actor(self).map(move |result, actor, ctx| {
            let result = result.map_err(CallError::Provision);
            let rtt = Duration::ZERO;
            actor.handle_input(
                Input::Response {
                    ticket,
                    result,
                    rtt,
                },
                ctx,
            );
        });
        ctx.spawn(handled);
    }

    fn submit(
        &mut self,
        ticket: Ticket,
        call: Call,
        priority: Priority,
        limit: Option<Duration>,
        ctx: &mut Context<Self>,
    ) {
        if let Call::Provision(call) = &call {
            self.call_provisioner(ticket, call, ctx);
            return;
        }
        let resolved = match self.resolve_bmc() {
            Ok(place) => place,
            Err(error) => {
                let reason = error.to_string().into();
                let bmc = "in driver_info".into();
                let error = BmcError::Misconfigured { bmc, reason };
                self.fail_later(ticket, CallError::Bmc(error), ctx);
                return;
            }
        };
        // Refuse the call if another node already controls this machine. Logging out of the BMC
        // (`EndSession`) is still allowed, because it cannot harm the other node's machine.
        if !matches!(call, Call::EndSession(_))
            && let Some(error) = self.ownership_conflict(&resolved)
        {
            self.fail_later(ticket, CallError::Bmc(error), ctx);
            return;
        }
        let mut attempt = self
            .core
            .login_attempt(&resolved.target, resolved.endpoint.bmc);
        attempt.is_password_check = call == Call::LogIn;
        if priority == Priority::Emergency {
            attempt.purpose = Purpose::Emergency;
        }
        let (now, window) = (
            self.shared.env.clock.wall(),
            self.shared.settings().login_window,
        );
        let admitted = attempt.admit(&self.shared.state.read(), now, window);
        let permit = match admitted {
            Ok(permit) => permit,
            Err(error) => return self.fail_later(ticket, error, ctx),
        };
        let ResolvedBmc {
            target, endpoint, ..
        } = resolved;
        self.bmc = Some(endpoint.bmc);
        let record = self.core.record();
        let job = Job {
            node: self.id,
            endpoint,
            priority,
            deadline: self.shared.env.clock.now() + call_timeout(&call, priority),
            limit,
            needs_uuid: self.core.needs_uuid(),
            call,
            ticket,
            epoch: record.epoch,
            permit,
        };
        let submit = Submit {
            job,
            target,
            reply_to: ctx.address().recipient(),
        };
        if self.shared.pool.try_send(submit).is_err() {
            let message = "the queue of the sync pool is full".into();
            self.fail_later(ticket, CallError::Postponed(message), ctx);
        }
    }

    /// Returns an error if the machine belongs to another node, so that this node must not use the
    /// BMC.
    fn ownership_conflict(&self, resolved: &ResolvedBmc) -> Option<BmcError> {
        let machine = resolved.machine?;
        let state = self.shared.state.read();
        let other = state.rival(machine, self.id)?;
        let name = other
            .name
            .as_deref()
            .map_or_else(String::new, |name| format!(" ({name})"));
        Some(BmcError::Misconfigured {
            bmc: match &resolved.target {
                BmcTarget::Ipmi(ipmi) => format!("{}:{}", ipmi.address, ipmi.port).into(),
                BmcTarget::Redfish(redfish) => redfish.origin.clone(),
                BmcTarget::Fake => "fake-hardware".into(),
            },
            reason: format!(
                "this BMC already belongs to node {}{name}; two nodes cannot control one machine. Correct the \
                 driver_info of the wrong node",
                other.id
            )
            .into(),
        })
    }

    /// If the node record says that the BMC has refused the login, tells the sync pool. This is
    /// done before any call is submitted, so that the pool does not repeat the refused login.
    pub(super) fn report_refused_login(&self) {
        if let Some(bar) = BlockLogin::of(self.core.record(), self.shared.prefix)
            && self.shared.pool.try_send(bar).is_err()
        {
            tracing::warn!(node = %self.id, "could not notify the sync pool of a refused login: queue full");
        }
    }

    /// Fails a call that was never sent. The error is delivered after the core has handled its
    /// current input.
    fn fail_later(&self, ticket: Ticket, error: CallError, ctx: &mut Context<Self>) {
        ctx.run_later(Duration::ZERO, move |actor, ctx| {
            let input = Input::Response {
                ticket,
                result: Err(error),
                rtt: Duration::ZERO,
            };
            actor.handle_input(input, ctx);
        });
    }

    /// Handles a change of `driver_info`. Logs out of the BMC sessions that used the old values.
    /// Also allows calls again if a refused login or the circuit breaker has blocked them. If
    /// `driver_info` still names the same machine, queued calls are sent with the new credentials.
    /// Otherwise the queued calls are never sent.
    fn driver_info_changed(&mut self) {
        let old = self.resolved_bmc.take().and_then(Result::ok);
        let new = self.resolve_bmc().ok();
        let stays = matches!((&old, &new), (Some(old), Some(new))
            if old.endpoint == new.endpoint && old.machine == new.machine);
        // `self.bmc` is set only when a call is submitted. If this node was never allowed to call
        // the BMC, because another node controls the machine, there is no BMC session to close.
        if !stays
            && let Some(old) = &old
            && self.bmc.take_if(|bmc| *bmc == old.endpoint.bmc).is_some()
        {
            self.leave_bmc(old.endpoint.bmc, old.target.clone());
        }
        let Some(place) = new else { return };
        if self
            .shared
            .pool
            .try_send(CredentialsChanged {
                bmc: place.endpoint.bmc,
                node: self.id,
                new: place.target,
                old: old.filter(|_| stays).map(|place| place.target),
            })
            .is_err()
        {
            tracing::warn!(node = %self.id, "could not notify the sync pool of changed credentials: queue full");
        }
    }

    pub(super) fn forget_bmc(&mut self) {
        if let (Some(bmc), Some(Ok(place))) = (self.bmc.take(), self.resolved_bmc.take()) {
            self.leave_bmc(bmc, place.target);
        }
    }

    fn leave_bmc(&self, bmc: BmcKey, target: BmcTarget) {
        let node = self.id;
        let forget = Forget { bmc, node, target };
        if self.shared.pool.try_send(forget).is_err() {
            tracing::debug!(node = %self.id, "could not close the session of a BMC that is not used any more: queue \
                full; it will expire");
        }
    }

    fn log_event(&self, note: &LogEvent) {
        let node = self.id;
        match note {
            LogEvent::Booted { took } => {
                let took_s = took.as_secs();
                tracing::info!(%node, took_s, "the machine booted the ramdisk");
                self.shared.boot_times().learn(self.core.record(), *took);
            }
            LogEvent::BootProblem { problem } => {
                tracing::warn!(%node, problem = &**problem, "the deploy agent does not reach baton");
            }
            LogEvent::ReadFailed {
                attempt,
                attempts_max,
                error,
            } => {
                tracing::warn!(%node, attempt, attempts_max, error = &**error, "power sync could not read the BMC");
            }
            LogEvent::Forcing { actual, recorded } => {
                self.shared.corrected.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(
                    event = "power_state_enforced", %node, %actual, %recorded,
                    "the machine is not in its recorded power state; switching it to the recorded state"
                );
            }
            LogEvent::Held { expected, reason } => {
                tracing::warn!(
                    event = "power_correction_held", %node, %expected, reason = reason.as_str(),
                    "the machine is not in its expected power state; waiting for an operator, see `baton corrections`"
                );
            }
            LogEvent::Recorded { actual, recorded } => {
                tracing::warn!(
                    event = "power_state_recorded", %node, %actual, %recorded,
                    "the machine is not in its recorded power state; recording the state of the machine"
                );
            }
            LogEvent::FirstState { actual } => {
                tracing::info!(%node, %actual, "the power state was read for the first time");
            }
            LogEvent::Faulted { reason } => {
                tracing::error!(
                    event = "power_fault_began", %node, reason = &**reason,
                    "too many failed power syncs; setting the node to maintenance"
                );
            }
            LogEvent::Recovered { actual } => {
                tracing::info!(
                    event = "power_fault_ended", %node, %actual,
                    "the BMC responds again; ending the power fault and the maintenance"
                );
            }
            LogEvent::PowerChanged { from, to, cause } => {
                let (from, to, cause) = (show(*from), show(*to), cause.as_str());
                tracing::info!(
                    event = "power_state_changed", %node, from, power_state = to, cause,
                    "power state changed"
                );
            }
            LogEvent::StepStarted { flow, step } => {
                tracing::info!(
                    event = "step_started", %node, flow = flow.as_str(), step = &**step,
                    "executing a step"
                );
            }
            LogEvent::WorkFailed { error } => {
                tracing::warn!(%node, error = &**error, "the work failed")
            }
            LogEvent::CommandSkipped { command, error } => {
                tracing::warn!(%node, command, error = &**error, "the BMC refused an optional command");
            }
            LogEvent::BootDeviceNotShown { error } => {
                tracing::warn!(%node, error = &**error, "the machine may boot from another device");
            }
            LogEvent::TasksUnreadable { error } => {
                tracing::warn!(%node, error = &**error, "cannot check whether the BMC runs an update");
            }
            LogEvent::Moved { from, event, to } => {
                let event = event.map(Verb::as_str);
                tracing::info!(target: STATE_LOG, %node, event, %from, provision_state = %to, "provision state changed");
                if let Some(count) = self.shared.failures.get(to) {
                    count.fetch_add(1, Ordering::Relaxed);
                }
                if *to == ProvisionState::DeployFailed {
                    // Operators search the log for this message of Ironic.
                    let error = self.core.record().last_error.as_deref();
                    tracing::warn!(%node, error, "Error in deploy of node {node}");
                }
            }
            LogEvent::LockRequested { purpose } => {
                tracing::debug!(target: LOCK_LOG, %node, purpose, "waiting for the lock of the node");
            }
            LogEvent::LockTaken { purpose, waited } => {
                let waited_ms = waited.as_millis();
                tracing::debug!(target: LOCK_LOG, %node, purpose, waited_ms, "locked the node");
            }
            LogEvent::LockRefused { purpose, held_for } => {
                let conductor = &*self.shared.host;
                tracing::debug!(
                    target: LOCK_LOG, %node, purpose, held_for, conductor,
                    "NodeLocked: the node is locked by this conductor"
                );
            }
            LogEvent::LockReleased { purpose, held } => {
                let held_ms = held.as_millis();
                tracing::debug!(target: LOCK_LOG, %node, purpose, held_ms, "released the lock of the node");
                self.shared.report_ended(|| {
                    let until = self.shared.env.clock.wall();
                    let held_ms = u64::try_from(held_ms).unwrap_or(u64::MAX);
                    let since = WallMs(until.0.saturating_sub(held_ms));
                    let seen = self.core.timeline_since(since);
                    let name = self.core.record().name.clone();
                    EndedWork {
                        node,
                        name,
                        purpose,
                        since,
                        until,
                        seen,
                    }
                });
            }
            LogEvent::TookOver { purpose } => {
                tracing::info!(%node, purpose, "taking over the work of a former conductor");
            }
            LogEvent::SessionRevoked { session } => {
                tracing::info!(%node, %session, "closed the BMC session of the former conductor");
            }
            LogEvent::SessionNotRevoked { session, error } => {
                tracing::warn!(%node, %session, error = &**error, "could not close the BMC session of the former conductor");
            }
            LogEvent::StaleWriteExpired { session } => {
                tracing::warn!(
                    %node,
                    %session,
                    "could not close the BMC session of the former conductor; waited until its commands had timed out"
                );
            }
            LogEvent::RouteBroken { reached_by } => {
                tracing::warn!(
                    event = "bmc_route_broken", %node, reached_by = &**reached_by,
                    "this conductor cannot reach the BMC and another one can; the node moves unless it is pinned"
                );
            }
            LogEvent::RouteRepaired { host } => {
                tracing::info!(
                    event = "bmc_route_repaired", %node, conductor = &**host,
                    "the conductor reaches the BMC again"
                );
            }
            LogEvent::UsesPreviousPassword => {
                tracing::warn!(%node, "the BMC refused the new password; using the previous one");
            }
            LogEvent::NewPasswordWorks => {
                tracing::info!(%node, "the BMC accepted the new password; deleting the previous one");
            }
            LogEvent::LateResponse { ticket } => {
                tracing::debug!(%node, %ticket, "ignored a late response")
            }
            LogEvent::LeaseLost => {
                tracing::warn!(%node, "did not send a command: the lease of this conductor has expired")
            }
        }
    }
}

/// Rounds a distant wake-up time up to the next multiple of 256 ms, so that node actors wake in
/// groups. The threads that make their BMC calls then wake once per group instead of once per node.
/// This matters because waking those threads is most of the cost of reading a power state.
fn coalesce_wakeup(at: Mono, now: Mono) -> Mono {
    const GROUP_MS: u64 = 256;
    /// Wake-ups that are due sooner than this are not delayed, because a user may be waiting for
    /// them.
    const FAR: Duration = Duration::from_secs(5);
    if at.since(now) < FAR {
        return at;
    }
    Mono(at.0.div_ceil(GROUP_MS).saturating_mul(GROUP_MS))
}
