//! Decides who may spend the budget of refused logins: an early retry, a user's request, or a
//! console (ADR 42). [`crate::login`] enforces the budget for each call.
//!
//! All times are fractions of the option `auth_breaker_open`. The comments give their defaults.

use super::NodeCore;
use crate::interface::{CallError, Context, Effect};
use crate::login::refusals;
use baton_model::endpoint::BmcKey;
use baton_model::env::Mono;
use baton_model::ids::{Ticket, WallMs};
use baton_model::level::Feature;
use baton_model::machine::{BmcError, BmcSession, CallResponse};
use baton_model::node::jobs;
use baton_model::node::logins::{Stage, age, budget_wait};
use baton_model::node::provision::ProvisionState;
use baton_model::state::ClusterState;
use std::time::Duration;

/// What only the owner knows about the refusals since the last successful login.
#[derive(Clone, Debug, Default)]
pub(super) struct Refusals {
    /// The BMC had worked, and did not respond just before it refused. Some BMCs refuse the right
    /// password while they start.
    follow_restart: bool,
    /// The refusal whose early retry has begun, and the last ticket before that retry.
    retried: Option<(WallMs, Ticket)>,
    /// The first of two refusals of one password that had worked.
    repeated: Option<WallMs>,
    /// When the console was refused, and the BMC session that the other calls had then.
    console: Option<(WallMs, Option<BmcSession>)>,
}

impl NodeCore {
    /// Notes whether the refusal that has just arrived follows a restart of the BMC.
    pub(super) fn note_restart(&mut self) {
        if self.confirmed.is_some() && self.bmc_error.is_some() && self.is_bmc_silent {
            self.refusals.get_or_insert_default().follow_restart = true;
        }
    }

    /// Notes whether the refusal that has just arrived repeats the only one before it.
    pub(super) fn note_repetition(&mut self, refused: &[WallMs]) {
        if let [first, _] = *refused
            && self.password_stage().is_none()
            && !self.may_be_mistyped()
        {
            self.refusals.get_or_insert_default().repeated = Some(first);
        }
    }

    /// Returns the refusal that does not count against the first try of a new password, because
    /// the only other refusal was a retry with the same, replaced password.
    #[must_use]
    pub fn repeated_refusal(&self) -> Option<WallMs> {
        let first = self.refusals.as_ref()?.repeated?;
        let is_new = self.password_stage().is_some() && !self.uses_previous_password();
        (is_new && matches!(self.logins().refused[..], [at, _] if at == first)).then_some(first)
    }

    /// Work does not wait for such credentials, and leaves the next login for their correction.
    fn may_be_mistyped(&self) -> bool {
        self.rotation.has_worked == Some(false)
    }

    fn has_bmc_restarted(&self) -> bool {
        self.refusals.as_ref().is_some_and(|all| all.follow_restart)
    }

    fn is_retried(&self, refusal: WallMs) -> bool {
        self.ticket_before_retry(refusal).is_some()
    }

    fn ticket_before_retry(&self, refusal: WallMs) -> Option<Ticket> {
        let (retried, ticket) = self.refusals.as_ref()?.retried?;
        (retried == refusal).then_some(ticket)
    }

    fn console_refusal(&self) -> Option<&(WallMs, Option<BmcSession>)> {
        self.refusals.as_ref()?.console.as_ref()
    }

    /// Returns how long after its last refusal the node logs in again. A password that has worked
    /// is retried after 75 s, or after 10 s if work waits. The last login of the budget is reserved
    /// for new credentials, unless the BMC restarts: then it follows within 5 minutes.
    #[must_use]
    pub fn login_pause(&self, window: Duration) -> Duration {
        let node = &self.record;
        let has_job = || node.has_provision_lock() && jobs::may_be_running(node);
        let is_verified = !matches!(
            node.provision_state,
            ProvisionState::Enroll | ProvisionState::Verifying
        );
        let has_worked = self.password_stage().is_none()
            && (is_verified || self.rotation.has_worked == Some(true));
        let is_awaited = node.intent.is_some() && !self.may_be_mistyped();
        let mut refused = self.logins().refused;
        // A login has worked, and running work stores that only with its next proposal.
        if refused.is_empty() && !refusals(node).is_empty() {
            return Duration::ZERO;
        }
        refused.retain(|at| {
            self.console_refusal()
                .is_none_or(|(console, _)| console != at)
        });
        match refused[..] {
            [_] if has_worked && is_awaited && !has_job() => window / 90,
            [_] if has_worked || has_job() => window / 12,
            [first, second] if has_worked && self.has_bmc_restarted() || has_job() => {
                (age(first, second) * 4).clamp(window / 12, window / 3)
            }
            _ => window,
        }
    }

    /// Returns when the early retry of a refused login is due.
    pub(super) fn login_retry_due(&self, context: Context<'_>) -> Option<Mono> {
        let last = *self.logins().refused.last()?;
        let window = context.settings.login_window;
        let pause = self.login_pause(window);
        (context.is_owner && pause < window && !self.is_retried(last))
            .then(|| context.now + pause.saturating_sub(age(last, context.wall)))
    }

    /// Lets the sync pool try the refused credentials and reads the power state, if the early retry
    /// is due.
    pub(super) fn retry_login(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if self
            .login_retry_due(context)
            .is_some_and(|at| at <= context.now)
        {
            let retried = self.logins().refused.pop().zip(Some(self.contact.ticket()));
            self.refusals.get_or_insert_default().retried = retried;
            out.push(Effect::ForgetBmc);
            self.contact.forget();
            self.rotation.wants_read = true;
        }
    }

    /// Turns a refused login into a transient error if its early retry is still to come. Work then
    /// waits as it does for a busy BMC.
    pub(super) fn await_login_retry(
        &self,
        context: Context<'_>,
        ticket: Ticket,
        error: CallError,
    ) -> CallError {
        let (Some(refusal @ BmcError::Refused { bmc, reason, .. }), Some(last)) =
            (error.bmc(), self.logins().refused.pop())
        else {
            return error;
        };
        let is_retried_later = self.login_retry_due(context).is_some()
            || self.ticket_before_retry(last) >= Some(ticket);
        if !is_retried_later || self.may_be_mistyped() {
            return error;
        }
        CallError::BreakerOpen {
            last: BmcError::Busy {
                bmc: bmc.clone(),
                reason: reason.clone(),
                retry_after: None,
            },
            message: format!("{refusal}, although the password has worked before").into(),
        }
    }

    /// Whether a user's request may retry a refused login. It leaves `reserve` logins.
    pub(super) fn has_login_to_spare(&self, context: Context<'_>, reserve: usize) -> bool {
        let (refused, window) = (self.logins().refused, context.settings.login_window);
        match refused[..] {
            // Calls may log in already.
            [.., last] if self.is_retried(last) => false,
            _ => budget_wait(refused, reserve, context.wall, window).is_none(),
        }
    }

    /// Counts a refused login of the console. Other calls go on: it can have its own credentials.
    pub(super) fn on_console_refused(&mut self, context: Context<'_>, reason: &str) {
        if context.has(Feature::Logins) {
            let mut report = self.logins();
            report.count(context.wall, reason);
            self.set_logins(report);
            let session = self.contact.last_session();
            self.refusals.get_or_insert_default().console = Some((context.wall, session));
        }
    }

    /// Whether a successful call resets the budget. It does not if it has used a BMC session that
    /// is older than the console's refusal, because the BMC has then seen no successful login.
    pub(super) fn resets_budget(&self, context: Context<'_>, response: &CallResponse) -> bool {
        self.console_refusal().is_none_or(|(at, old)| {
            age(*at, context.wall) >= context.settings.login_window
                || matches!(response, CallResponse::Power(read)
                    if read.session != *old || read.session == Some(BmcSession::Unbound))
        })
    }

    /// Checks that the console may log in. Tenants can cause such logins, so a console never takes
    /// the last one of the budget, and after a refusal it needs new credentials or a reset.
    ///
    /// # Errors
    /// The reason why it has to wait.
    pub fn admit_console(
        &self,
        state: &ClusterState,
        bmc: BmcKey,
        now: WallMs,
        window: Duration,
    ) -> Result<(), String> {
        let (node, own) = (&self.record, self.logins());
        if own.stage.is_some_and(|stage| stage != Stage::InUse) && !node.maintenance {
            return Err("baton tries the new password of the BMC first".to_owned());
        }
        let others = state.with_logins(bmc).filter(|other| other.id != node.id);
        let all = others.flat_map(|other| refusals(other)).chain(&own.refused);
        let is_repaired = node
            .logins
            .as_ref()
            .is_some_and(|one| node.login_reason > one.refused_index);
        let reserve = if own.refused.is_empty() || is_repaired {
            1
        } else {
            2
        };
        budget_wait(all.copied(), reserve, now, window).map_or(Ok(()), |_| {
            Err(format!(
                "the BMC has refused a login; the console waits for up to {} s, so that the BMC does not lock the account",
                window.as_secs()
            ))
        })
    }
}
