//! Revocation makes sure that a late command from the previous holder of the node's lock has no
//! effect. Before the new holder sends any command, it ends the BMC session of the previous holder.
//!
//! A conductor can be paused between deciding on a command and sending the packet, and lose the
//! lock meanwhile. After revocation, that late command belongs to a BMC session that no longer
//! exists, so the BMC drops it. If the BMC cannot end the session, or refuses to, the new holder
//! waits until the time limit of the command has passed.

use super::{LEASE_POLL, Transition, Work, WorkContext, WorkState};
use crate::interface::{CallError, LogEvent};
use baton_model::env::Mono;
use baton_model::ids::Ticket;
use baton_model::machine::{BmcError, BmcSession, Call, CallResponse, ErrorClass, PowerReading};
use baton_model::node::intent::Intent;
use baton_model::node::verdict::{Initiator, must_be_off};
use std::time::Duration;

/// Added to the command's own [limit](baton_model::machine::BmcCommand::limit), to cover clock
/// drift and packets that are still in flight when the limit passes.
const WAIT_OUT_MARGIN: Duration = Duration::from_secs(5);

/// The delay before a failed attempt to end a BMC session is retried, and between two reads after
/// an [`EarlyStop`].
const REVOCATION_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The state of revocation. At `deadline`, the previous holder's command has expired and revocation
/// is complete in any case.
#[derive(Clone, Copy, Debug)]
pub(super) enum Revocation {
    /// The call that ends the BMC session is in flight.
    InFlight { ticket: Ticket, deadline: Mono },
    /// That call is made again at `at`.
    Retry { at: Mono, deadline: Mono },
    /// The BMC session cannot be ended, so the new holder waits for the deadline.
    Waiting { deadline: Mono },
    /// An [`EarlyStop`] has switched the machine off. The machine is read at `at`, and is switched
    /// off again if it runs.
    ReadDue { at: Mono, deadline: Mono },
    /// That read is in flight.
    Reading { ticket: Ticket, deadline: Mono },
}

/// An emergency power-off does not wait for the time limit of the previous holder's command, and
/// neither does power sync when it enforces one. Its own command cannot be announced yet, but the
/// record still demands the same wait of the next holder. If the previous command can start the
/// machine, an emergency waits afterwards, and then checks the machine again.
#[derive(Clone, Copy, Debug)]
pub(super) struct EarlyStop {
    /// When revocation would be complete.
    deadline: Mono,
}

/// Whether the work is the power-off of an emergency or a fence, or enforces one.
fn may_stop_early(ctx: &WorkContext<'_>) -> bool {
    let node = ctx.node;
    let is_off = |intent: &Intent| intent.kind.is_hard_power_off();
    ctx.is_urgent
        || Initiator::of_lock(node) == Initiator::PowerSync
            && node.intent.as_deref().is_some_and(is_off)
            && must_be_off(node).stands()
}

impl Revocation {
    pub(super) const fn deadline(self) -> Mono {
        match self {
            Self::InFlight { deadline, .. }
            | Self::Retry { deadline, .. }
            | Self::Waiting { deadline }
            | Self::ReadDue { deadline, .. }
            | Self::Reading { deadline, .. } => deadline,
        }
    }

    /// Returns when the timer must fire next.
    pub(super) fn wake_at(self) -> Mono {
        match self {
            Self::Retry { at, deadline } | Self::ReadDue { at, deadline } => at.min(deadline),
            Self::InFlight { .. } | Self::Waiting { .. } | Self::Reading { .. } => self.deadline(),
        }
    }
}

impl Work {
    /// Starts revocation. The work (the operation that holds the lock) begins when the previous
    /// holder's BMC session has been ended, or that holder's command has expired.
    pub(super) fn start_revocation(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        let now = ctx.now();
        let previous = ctx.node.stale_write.as_ref();
        let limit = previous.map_or(Duration::ZERO, |former| former.command.limit());
        let deadline = now + limit + WAIT_OUT_MARGIN;
        self.advance_revocation(Revocation::Retry { at: now, deadline }, ctx)
    }

    /// Advances revocation when the timer fires.
    pub(super) fn advance_revocation(
        &mut self,
        revocation: Revocation,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let Some(previous) = ctx.node.stale_write.clone() else {
            return self.after_revocation(ctx);
        };
        let (now, session) = (ctx.now(), previous.session);
        let deadline = revocation.deadline();
        let next = match revocation {
            _ if deadline <= now => {
                ctx.log(LogEvent::StaleWriteExpired { session });
                return self.after_revocation(ctx);
            }
            Revocation::ReadDue { at, .. } if at <= now => {
                let ticket = ctx.call(Call::ReadPower);
                Revocation::Reading { ticket, deadline }
            }
            Revocation::Retry { .. } if session == BmcSession::Unbound => {
                Revocation::Waiting { deadline }
            }
            Revocation::Retry { at, .. } if at <= now && !self.check_lease(ctx) => {
                Revocation::Retry {
                    at: now + LEASE_POLL,
                    deadline,
                }
            }
            Revocation::Retry { at, .. } if at <= now => {
                let ticket = ctx.call(Call::EndSession(session));
                Revocation::InFlight { ticket, deadline }
            }
            other => other,
        };
        self.continue_revocation(next, ctx)
    }

    fn continue_revocation(&mut self, next: Revocation, ctx: &mut WorkContext<'_>) -> Transition {
        if let Revocation::Waiting { deadline } = next
            && may_stop_early(ctx)
            && self.early_stop.is_none()
        {
            return self.stop_early(deadline, ctx);
        }
        self.state = WorkState::Revocation(next);
        Transition::Wait
    }

    /// Returns to the wait after an [`EarlyStop`] if that is needed, and says whether it is. Power
    /// sync frees the lock instead, because it reads the machine again anyway.
    pub(super) fn resume_revocation(&mut self, ctx: &mut WorkContext<'_>) -> bool {
        let previous = ctx.node.stale_write.as_ref();
        let may_start =
            previous.and_then(|write| write.command.leads_to()) == Some(PowerReading::On);
        let (Some(EarlyStop { deadline }), true) = (self.early_stop, may_start) else {
            return false;
        };
        if deadline <= ctx.now() {
            ctx.contact.mark_revoked(ctx.node);
            return false;
        }
        if Initiator::of_lock(ctx.node) == Initiator::PowerSync {
            return false;
        }
        // Clearing `kind` makes `start` set a new deadline after the wait.
        (self.kind, self.deadline) = (None, Mono(u64::MAX));
        self.watch(deadline, ctx);
        true
    }

    fn watch(&mut self, deadline: Mono, ctx: &WorkContext<'_>) {
        let at = ctx.now() + REVOCATION_RETRY_DELAY;
        self.early_stop = None;
        self.state = WorkState::Revocation(Revocation::ReadDue { at, deadline });
    }

    fn stop_early(&mut self, deadline: Mono, ctx: &mut WorkContext<'_>) -> Transition {
        self.early_stop = Some(EarlyStop { deadline });
        self.start(ctx)
    }

    /// Handles the response to the call that is in flight.
    pub(super) fn on_revocation_result(
        &mut self,
        revocation: Revocation,
        result: Result<CallResponse, CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let deadline = revocation.deadline();
        if let Revocation::Reading { .. } = revocation {
            if matches!(result, Ok(CallResponse::Power(read)) if read.power != PowerReading::Off) {
                return self.stop_early(deadline, ctx);
            }
            self.watch(deadline, ctx);
            return Transition::Wait;
        }
        let Some(previous) = &ctx.node.stale_write else {
            return self.after_revocation(ctx);
        };
        let session = previous.session.clone();
        let Err(error) = result else {
            ctx.log(LogEvent::SessionRevoked { session });
            return self.after_revocation(ctx);
        };
        let class = error.bmc().map(BmcError::class);
        if class.is_some() {
            let error = error.to_string().into();
            ctx.log(LogEvent::SessionNotRevoked { session, error });
        }
        let next = match class {
            Some(ErrorClass::NeedsOperator | ErrorClass::Declined) => {
                Revocation::Waiting { deadline }
            }
            Some(ErrorClass::Transient) | None => Revocation::Retry {
                at: ctx.now() + REVOCATION_RETRY_DELAY,
                deadline,
            },
        };
        self.continue_revocation(next, ctx)
    }

    /// Starts the work, now that the previous holder can no longer affect the machine.
    fn after_revocation(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        ctx.contact.mark_revoked(ctx.node);
        self.start(ctx)
    }
}
