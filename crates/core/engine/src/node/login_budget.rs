//! Chooses the [`Purpose`] of a node's next login, and retries a refused one (ADR 42).
//! [`Attempt::admit`] decides whether that login is allowed.

use super::NodeCore;
use crate::interface::{CallError, Context, Effect};
use crate::login::{Attempt, refusals};
use baton_model::driver::BmcTarget;
use baton_model::endpoint::BmcKey;
use baton_model::env::Mono;
use baton_model::ids::{Ticket, WallMs};
use baton_model::machine::{BmcError, BmcSession, CallResponse};
use baton_model::node::jobs;
use baton_model::node::login_purpose::Purpose;
use baton_model::node::logins::{Stage, age};
use baton_model::node::provision::ProvisionState;
use baton_model::state::ClusterState;
use std::time::Duration;

/// What only the owner knows about the refusals since the last successful login.
#[derive(Clone, Debug, Default)]
pub(super) struct Retries {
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
            self.login_retries.get_or_insert_default().follow_restart = true;
        }
    }

    /// Notes whether the refusal that has just arrived repeats the only one before it.
    pub(super) fn note_repetition(&mut self, refused: &[WallMs]) {
        if let [first, _] = *refused
            && self.password_stage().is_none()
            && !self.may_be_mistyped()
        {
            self.login_retries.get_or_insert_default().repeated = Some(first);
        }
    }

    /// Returns the attempt for a call of this node.
    #[must_use]
    pub fn login_attempt<'a>(&'a self, target: &'a BmcTarget, bmc: BmcKey) -> Attempt<'a> {
        let mut refused = self.logins().refused;
        // A password and its retry count as one refusal against the first try of a new password.
        let repeated = self.login_retries.as_ref().and_then(|all| all.repeated);
        let is_new = self.password_stage().is_some() && !self.uses_previous_password();
        if is_new && matches!(refused[..], [first, _] if Some(first) == repeated) {
            refused.remove(0);
        }
        Attempt {
            refused,
            ..Attempt::new(&self.record, target, bmc, self.login_purpose())
        }
    }

    /// Work does not wait for such credentials, and leaves the next login for their correction.
    fn may_be_mistyped(&self) -> bool {
        self.rotation.has_worked == Some(false)
    }

    fn has_bmc_restarted(&self) -> bool {
        self.login_retries
            .as_ref()
            .is_some_and(|all| all.follow_restart)
    }

    fn is_retried(&self, refusal: WallMs) -> bool {
        self.ticket_before_retry(refusal).is_some()
    }

    fn ticket_before_retry(&self, refusal: WallMs) -> Option<Ticket> {
        let (retried, ticket) = self.login_retries.as_ref()?.retried?;
        (retried == refusal).then_some(ticket)
    }

    fn console_refusal(&self) -> Option<&(WallMs, Option<BmcSession>)> {
        self.login_retries.as_ref()?.console.as_ref()
    }

    /// Returns whether the next login is a retry. The last login of the budget is reserved for new
    /// credentials, unless the BMC restarts.
    fn login_purpose(&self) -> Purpose {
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
            return Purpose::Test;
        }
        refused.retain(|at| {
            self.console_refusal()
                .is_none_or(|(console, _)| console != at)
        });
        match refused[..] {
            [_] if has_worked || has_job() => Purpose::FirstRetry {
                is_awaited: is_awaited && !has_job(),
            },
            [first, second] if has_worked && self.has_bmc_restarted() || has_job() => {
                Purpose::SecondRetry(age(first, second))
            }
            _ => Purpose::Routine,
        }
    }

    /// Returns when the early retry of a refused login is due.
    pub(super) fn login_retry_due(&self, context: Context<'_>) -> Option<Mono> {
        let last = *self.logins().refused.last()?;
        let window = context.settings.login_window;
        let pause = self.login_purpose().pause(window);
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
            self.login_retries.get_or_insert_default().retried = retried;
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
        let (Some(refusal @ BmcError::Refused { .. }), Some(last)) =
            (error.bmc(), self.logins().refused.pop())
        else {
            return error;
        };
        let is_retried_later = self.login_retry_due(context).is_some()
            || self.ticket_before_retry(last) >= Some(ticket);
        if !is_retried_later || self.may_be_mistyped() {
            return error;
        }
        CallError::AwaitsLoginRetry(refusal.to_string().into())
    }

    /// Whether a user's request counts as a sign of a repair, which allows one more login.
    pub(super) fn has_login_to_spare(&self, context: Context<'_>, purpose: Purpose) -> bool {
        let (refused, window) = (self.logins().refused, context.settings.login_window);
        match refused[..] {
            // Calls may log in already.
            [.., last] if self.is_retried(last) => false,
            _ => purpose.wait(refused, context.wall, window).is_none(),
        }
    }

    /// Counts a refused login of the console. Other calls go on: it can have its own credentials.
    pub(super) fn on_console_refused(&mut self, context: Context<'_>, reason: &str) {
        let mut report = self.logins();
        report.count(context.wall, reason);
        self.set_logins(report);
        let session = self.contact.last_session();
        self.login_retries.get_or_insert_default().console = Some((context.wall, session));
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

    /// Checks that the console may log in. After a refusal, it needs new credentials or a reset.
    ///
    /// # Errors
    /// The reason why it has to wait.
    pub fn admit_console(
        &self,
        state: &ClusterState,
        (target, bmc): (&BmcTarget, BmcKey),
        now: WallMs,
        window: Duration,
    ) -> Result<(), String> {
        let (node, stage) = (&self.record, self.password_stage());
        if stage.is_some_and(|stage| stage != Stage::InUse) && !node.maintenance {
            return Err("baton tries the new password of the BMC first".to_owned());
        }
        let mut attempt = self.login_attempt(target, bmc);
        let logins = node.logins.as_ref();
        let is_repaired = logins.is_some_and(|one| node.login_reason > one.refused_index);
        let was_refused = !attempt.refused.is_empty() && !is_repaired;
        attempt.purpose = Purpose::Console { was_refused };
        attempt.admit(state, now, window).map(drop).map_err(|_| {
            format!(
                "the BMC has refused a login; the console waits for up to {} s, so that the BMC does not lock the account",
                window.as_secs()
            )
        })
    }
}
