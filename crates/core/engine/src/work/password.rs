//! The kind of work (operation under the node's lock) that finds out which password the BMC has,
//! and gives it the one in `driver_info` (ADR 46).
//!
//! The work saves no progress of its own. The record has both passwords until a login with the new
//! one has worked, and the node core switches between them when the BMC refuses one
//! (`node/rotation.rs`). So every attempt begins with a login, and sends the new password only if
//! the BMC has just accepted the previous one.

use super::{
    Action, ActionResponse, CommandFailure, LockEntry, Next, NodeView, Remedy, Rules, WorkKind,
};
use crate::interface::CallError;
use baton_model::command::NodeChange;
use baton_model::driver::BmcTarget;
use baton_model::driver::passwords::LOGIN_KEYS;
use baton_model::hardware::{PowerDriver, bmc_target};
use baton_model::machine::{BmcCommand, Call, CallResponse, ErrorClass, NewPassword};
use baton_model::node::boot;
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::error_info::{ErrorInfo, ErrorKind};
use baton_model::node::intent::PasswordWork;
use baton_model::node::logins::Stage;
use baton_model::node::record::NodeRecord;
use std::time::Duration;

/// The pause before the first login with the new password. A BMC can respond before it has stored
/// the password; confluent also waits a second.
const FIRST_LOGIN_AFTER: Duration = Duration::from_secs(1);

/// The pause before the previous password is taken as proof that a change had no effect. It leaves
/// a slow BMC five times as long as the first login does.
const LAST_LOGIN_AFTER: Duration = Duration::from_secs(5);

/// How many further logins, `LAST_LOGIN_AFTER` apart, wait for an accepted change to take effect:
/// twice the 10 s that confluent waits.
const LATER_LOGINS: usize = 4;

/// The time limit of the lock: enough to retry an unresponsive BMC at the first login, at the
/// command and at the last login, for a minute each by default.
const LIMIT: Duration = Duration::from_secs(600);

const LOG_IN: Action = Action::call(Call::LogIn);

#[derive(Debug)]
pub(super) struct Password(pub(super) PasswordWork);

/// Returns the edit that puts the previous password back into `driver_info`, under each key that
/// has the new one.
fn restore_previous(node: &NodeRecord) -> Option<NodeChange> {
    let (key, previous) = node
        .previous_password()?
        .entry
        .to_map()
        .into_iter()
        .next()?;
    let mut info = node.driver_info.to_map();
    let new = info.get(&key)?.clone();
    for key in LOGIN_KEYS {
        if let Some(value) = info.get_mut(key).filter(|value| **value == new) {
            value.clone_from(&previous);
        }
    }
    Some(NodeChange::Edit(NodeEdit::DriverInfo(info.into())))
}

impl WorkKind for Password {
    fn check(&self, node: &NodeRecord, _: Rules) -> Result<(), Refused> {
        let state = node.provision_state;
        if !PowerDriver::of(node).has_bmc() {
            return Err(boot::unsupported(node, "BMC passwords"));
        }
        if state.is_working() || state.is_waiting() {
            let text = format!("The node is in state \"{state}\"; try again when that has ended.");
            return Err(Refused::new(409, text));
        }
        Ok(())
    }

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        // The error of other work stays, such as the reason why a deployment has failed.
        let clears = view.node.has_password_error();
        LockEntry::new(
            LIMIT,
            Vec::from_iter(clears.then_some(NodeChange::LastError(None))),
        )
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        let mut actions = Vec::new();
        if view.announced().is_some() {
            actions.push(Action::Settle(LAST_LOGIN_AFTER));
        }
        actions.push(LOG_IN);
        if let PasswordWork::Set(stored_by) = self.0 {
            let previous = view.node.previous_password();
            if previous.is_some_and(|previous| previous.index != stored_by) {
                return Next::Fail("somebody else has changed it in driver_info".to_owned());
            }
            let unchanged = "the BMC has accepted the change, but still has the previous password";
            actions.extend([
                Action::Send(BmcCommand::SetPassword(NewPassword::default())),
                Action::Settle(FIRST_LOGIN_AFTER),
                LOG_IN,
            ]);
            for _ in 0..LATER_LOGINS {
                actions.extend([Action::Settle(LAST_LOGIN_AFTER), LOG_IN]);
            }
            actions.push(Action::Then(Next::Fail(unchanged.to_owned())));
        }
        Next::Run(actions)
    }

    /// Any login with the password in `driver_info` ends the work.
    fn on_response(&self, view: NodeView<'_>, _: ActionResponse<'_>) -> Result<Next, Box<str>> {
        match view.password_stage {
            None => Ok(Next::Done(Vec::new())),
            Some(Stage::InUse) => Ok(Next::Continue),
            Some(Stage::Untried | Stage::Refused) => Err("a login with the new password".into()),
        }
    }

    fn end(&self, _: NodeView<'_>, _: Option<CallResponse>) -> Next {
        Next::Done(Vec::new())
    }

    fn prepare_command(&self, view: NodeView<'_>, _: &BmcCommand) -> Option<BmcCommand> {
        // If the BMC session has ended, the next login can show that the BMC has the new password.
        if view.password_stage != Some(Stage::InUse) {
            return None;
        }
        let password = match bmc_target(view.node).ok()? {
            BmcTarget::Ipmi(target) => target.password.clone(),
            BmcTarget::Redfish(target) => target.password.clone(),
            BmcTarget::Fake => return None,
        };
        Some(BmcCommand::SetPassword(NewPassword { password }))
    }

    fn retry_timeout(&self, view: NodeView<'_>) -> Duration {
        view.context.settings.change_timeout
    }

    fn on_command_failure(&self, view: NodeView<'_>, failure: CommandFailure<'_>) -> Remedy {
        match failure.error {
            // The previous password is restored only after it has worked again. A BMC also declines
            // a password that it already has.
            CallError::Bmc(error) if error.class() == ErrorClass::Declined => {
                // The BMC may decline a repetition, and still execute the earlier command.
                let (kept, restore) = if view.taken_over {
                    ("both passwords", None)
                } else {
                    ("its previous password", restore_previous(view.node))
                };
                let reason = format!("{error}. The node keeps {kept}.");
                let text = self.failure_message(view.node, &reason, false);
                let mut changes = vec![NodeChange::error(ErrorKind::Password, &text)];
                changes.extend(restore);
                Remedy::Run(vec![LOG_IN, Action::Then(Next::Done(changes))])
            }
            // At most one more attempt. After that, the record keeps both passwords.
            _ if failure.is_in_doubt() && !view.taken_over => Remedy::Recheck,
            _ => Remedy::None,
        }
    }

    fn failure_info(&self, _: &NodeRecord) -> ErrorInfo {
        ErrorKind::Password.into()
    }

    fn failure_message(&self, _: &NodeRecord, error: &str, _: bool) -> String {
        format!("{}{error}", self.0.failure_prefix())
    }
}
