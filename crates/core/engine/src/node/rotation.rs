//! Rotation of the BMC password, and the count of refused logins (ADR 41). The operator can change
//! the password in either order: first on the BMC, or first in the node record.
//!
//! The new password from the record is tried once. If the BMC refuses it, calls use the previous
//! password. A *password check* then periodically logs in afresh with the previous password, to
//! detect when the password on the BMC has been changed. The *login budget* limits how many logins
//! the BMC is allowed to refuse; successful logins do not count against it.
//!
//! If baton itself changes the password on the BMC (`work/password.rs`), the core switches to the
//! new password when the BMC has accepted the command.

use super::login::LoginStatus;
use super::{NodeCore, Phase, sync};
use crate::interface::{CallError, Context, Effect, LogEvent};
use crate::pool::Priority;
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::ids::Ticket;
use baton_model::machine::{BmcError, Call, CallResponse, PowerRead, PowerReading};
use baton_model::node::logins::{LoginReport, RequiredChange, Stage, age};
use baton_model::node::provision::ProvisionState::{Enroll, Verifying};
use baton_model::node::record::NodeRecord;
use std::time::Duration;

/// The initial time between two logins that check the previous password.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// After this time the previous password is checked only once per sync interval, because BMCs log
/// each login.
const CHECK_OFTEN_FOR: Duration = Duration::from_secs(600);

/// After the core has switched between the two passwords, calls with the other password can still
/// be queued. If such a call is blocked within this time after the switch, it is repeated.
const SWITCH_TAKES: Duration = Duration::from_secs(2);

/// The in-memory state of a password rotation.
#[derive(Clone, Debug, Default)]
pub(super) struct Rotation {
    /// The login state that is not stored in the record yet. The running operation already uses
    /// this state.
    report: Option<Box<LoginReport>>,
    uses_previous: bool,
    /// Whether the BMC has accepted the current `driver_info`; `None` if this conductor has seen
    /// neither a login nor a change.
    pub(super) has_worked: Option<bool>,
    /// When the core switched to the other password; `None` after the BMC has accepted or refused
    /// that password.
    switched_at: Option<Mono>,
    /// Calls with this ticket (sequence number) or a lower one were made with other credentials
    /// than the current ones.
    outdated: Ticket,
    /// The password check in flight.
    check: Option<Ticket>,
    /// When the next check is due.
    check_at: Mono,
    /// Whether to read the power state as soon as `report` is stored.
    pub(super) wants_read: bool,
}

impl Rotation {
    pub(super) fn of(node: &NodeRecord, now: Mono) -> Self {
        Self {
            uses_previous: node.uses_previous_password(),
            check_at: now + CHECK_EVERY,
            ..Self::default()
        }
    }
}

impl NodeCore {
    /// Whether calls to the BMC use the previous password.
    #[must_use]
    pub const fn uses_previous_password(&self) -> bool {
        self.rotation.uses_previous
    }

    fn recorded_logins(&self) -> LoginReport {
        LoginReport::of(self.record.logins.as_deref())
    }

    pub(super) fn logins(&self) -> LoginReport {
        let report = self.rotation.report.as_deref().cloned();
        report.unwrap_or_else(|| self.recorded_logins())
    }

    /// Returns the stage of the password change; `None` if only the password in `driver_info` is
    /// left.
    pub(super) fn password_stage(&self) -> Option<Stage> {
        match &self.rotation.report {
            Some(report) => report.stage,
            None => self.record.previous_password().map(|one| one.stage),
        }
    }

    pub(super) fn set_logins(&mut self, report: LoginReport) {
        let uses_previous = match report.stage {
            None | Some(Stage::Untried) => false,
            Some(Stage::InUse) => true,
            // Both passwords were refused. After the backoff, both are tried again, because some
            // BMCs occasionally refuse a correct password.
            Some(Stage::Refused) => {
                self.record.login_refused.is_some() && self.rotation.switched_at.is_none()
            }
        };
        if uses_previous != self.rotation.uses_previous {
            self.rotation.uses_previous = uses_previous;
            self.rotation.outdated = self.contact.ticket();
        }
        self.rotation.report = (report != self.recorded_logins()).then(|| Box::new(report));
    }

    /// Returns the change that stores the login state. The change is added to the next proposal.
    pub(super) fn logins_change(&self) -> Option<NodeChange> {
        self.rotation.report.clone().map(NodeChange::Logins)
    }

    /// Updates the rotation state after the record has changed.
    pub(super) fn update_rotation(&mut self, now: Mono, is_reconfigured: bool) {
        let mut report = self.logins();
        let recorded = self.recorded_logins();
        if report.index != recorded.index {
            (report.index, report.stage) = (recorded.index, recorded.stage);
        }
        if is_reconfigured {
            self.rotation.has_worked = Some(false);
            self.rotation.switched_at = None;
            self.rotation.outdated = self.contact.ticket();
            self.rotation.check_at = now + CHECK_EVERY;
        }
        self.set_logins(report);
    }

    /// Updates the rotation state from the result of a call. Runs before the result goes to the
    /// code that waits for it. Returns the result to pass on to that code; `None` if it was
    /// consumed here.
    pub(super) fn track_password_result(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        mut result: Result<CallResponse, CallError>,
        out: &mut Vec<Effect>,
    ) -> Option<Result<CallResponse, CallError>> {
        let is_current = ticket > self.rotation.outdated;
        let is_repeated = match &result {
            Ok(response) if is_current && response.proves_login() => {
                if self.resets_budget(context, response) {
                    self.on_login_accepted(false, out);
                }
                false
            }
            Err(CallError::Bmc(BmcError::PasswordChangeRequired { session, .. })) => {
                if is_current {
                    self.on_login_accepted(true, out);
                }
                // To change the password, baton needs no more than this login.
                if matches!(&self.phase, Phase::Working(work) if work.logs_in(ticket)) {
                    let read = PowerRead::new(PowerReading::Unknown, Some(session.clone()));
                    result = Ok(CallResponse::Power(read));
                }
                false
            }
            Ok(_) if matches!(&self.phase, Phase::Working(work) if work.sets_password(ticket)) => {
                self.on_password_set(out);
                false
            }
            Err(CallError::Bmc(BmcError::Refused { reason, .. })) => {
                self.on_login_refused(context, reason, is_current, out)
            }
            Err(CallError::Blocked {
                last: BmcError::Refused { .. },
                ..
            }) => {
                let switched_at = self.rotation.switched_at.filter(|_| !is_current);
                switched_at.is_some_and(|at| context.now.since(at) < SWITCH_TAKES)
            }
            _ => false,
        };
        if is_repeated {
            if matches!(self.phase, Phase::Reading { ticket: asked, .. } if asked == ticket) {
                self.idle_until(context.now);
                return None;
            }
            let message = "the BMC has refused one password; baton tries the other one";
            result = Err(CallError::Postponed(message.into()));
        } else if result.is_err() {
            // Record a refusal even if nothing waits for this call.
            self.update_login_status(&result);
        }
        if self.rotation.check.take_if(|one| *one == ticket).is_none() {
            return Some(result);
        }
        self.update_login_status(&result);
        let since = self.record.previous_password().map(|one| one.since);
        let is_early = since.is_some_and(|since| age(since, context.wall) < CHECK_OFTEN_FOR);
        let interval = Self::interval_of(&self.record, context.settings);
        let is_transient = result.as_ref().is_err_and(CallError::is_transient);
        self.rotation.check_at = if is_early && !is_transient {
            context.now + CHECK_EVERY.min(interval)
        } else {
            context.now + interval
        };
        None
    }

    /// Records that the BMC has accepted the password in use.
    fn on_login_accepted(&mut self, is_expired: bool, out: &mut Vec<Effect>) {
        (self.login_retries, self.rotation.has_worked) = (None, Some(true));
        if self.record.logins.is_none() && self.rotation.report.is_none() && !is_expired {
            return;
        }
        let mut report = self.logins();
        let is_unverified = matches!(self.record.provision_state, Enroll | Verifying);
        report.required_change = match report.required_change {
            _ if is_expired => Some(RequiredChange::Pending),
            Some(_) if is_unverified => Some(RequiredChange::Done),
            _ => None,
        };
        (report.refused, report.reason) = Default::default();
        if self.rotation.uses_previous {
            report.stage = Some(Stage::InUse);
        } else if report.stage.take().is_some() {
            out.push(Effect::Log(LogEvent::NewPasswordWorks));
        }
        self.rotation.switched_at = None;
        self.rotation.wants_read |=
            !is_expired && (self.failures > 0 || sync::needs_recovery(&self.record));
        self.set_logins(report);
    }

    /// Switches to the new password, which baton has just given to the BMC.
    fn on_password_set(&mut self, out: &mut Vec<Effect>) {
        let mut report = self.logins();
        report.stage = report.stage.map(|_| Stage::Untried);
        self.set_logins(report);
        out.push(Effect::ForgetBmc);
        self.contact.forget();
    }

    /// Records that the BMC has refused a login. Returns whether to retry the call.
    fn on_login_refused(
        &mut self,
        context: Context<'_>,
        reason: &str,
        is_current: bool,
        out: &mut Vec<Effect>,
    ) -> bool {
        let mut report = self.logins();
        report.count(context.wall, reason);
        self.note_restart();
        self.note_repetition(&report.refused);
        let was_previous = self.rotation.uses_previous;
        let is_repeated = match report.stage {
            _ if !is_current => true,
            None => false,
            Some(stage) => {
                let switches = self.rotation.switched_at.is_none()
                    && (was_previous || stage == Stage::Untried);
                self.rotation.switched_at = switches.then_some(context.now);
                report.stage = Some(if switches && !was_previous {
                    // A rotation expects that, and the check of a password reports it itself.
                    if !self.record.has_password_lock() {
                        out.push(Effect::Log(LogEvent::UsesPreviousPassword));
                    }
                    Stage::InUse
                } else {
                    Stage::Refused
                });
                switches
            }
        };
        self.set_logins(report);
        if is_repeated {
            // `ForgetBmc` also lets the sync pool try the other password.
            out.push(Effect::ForgetBmc);
            self.contact.forget();
            self.login = LoginStatus::RetryAllowed;
            self.rotation.wants_read = true;
            self.rotation.check_at = context.now + CHECK_EVERY;
        }
        is_repeated
    }

    /// Returns when the password in use is checked next. A BMC session stays valid after the
    /// password has changed, so power sync would not notice the change.
    pub(super) fn password_check_due(&self) -> Option<Mono> {
        let node = &self.record;
        let is_wanted = node.previous_password().is_some()
            && node.login_refused.is_none()
            && (!node.maintenance || sync::needs_recovery(node));
        (is_wanted && self.rotation.check.is_none()).then_some(self.rotation.check_at)
    }

    /// Starts a password check if one is due. Called while the core is idle and the record is up to
    /// date.
    pub(super) fn check_password(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if std::mem::take(&mut self.rotation.wants_read) {
            self.due = context.now;
        }
        let check_due = self.password_check_due();
        if self.due > context.now && check_due.is_some_and(|at| at <= context.now) {
            self.contact.forget();
            self.rotation.check = Some(self.contact.call(Call::LogIn, Priority::Sync, out));
        }
    }
}
