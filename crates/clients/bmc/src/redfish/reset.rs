//! Power commands: chooses the Redfish `ResetType` and interprets the response. Sources: DSP2046
//! `ComputerSystem.Reset`; Ironic `redfish/power.py` for 400 and 409 responses from a machine that
//! is already in the target state.
//!
//! After the URL of the reset action has been cached, a command is one POST with no read before it.
//! A second POST is sent only if the BMC rejected the reset type, or if the action's URL has
//! changed.

use super::conversation::Conversation;
use super::decode;
use super::exchange::HttpResponse;
use super::reset_type::ResetType;
use crate::refusal::{has_target_state, reaches};
use crate::vendor::Vendor;
use baton_model::machine::{BmcError, PowerAction, PowerReading};
use bytes::Bytes;
use hyper::{Method, StatusCode};
use std::time::Duration;
use tokio::time::Instant;

/// For this long, a second push of the power button could undo a start that the BMC shows late. A
/// request that follows a failed one comes later.
const PUSH_SHOWS_WITHIN: Duration = Duration::from_secs(50);

/// The outcome of requesting one reset type.
enum ResetOutcome {
    /// The BMC accepted the request, or the machine is already in the target state.
    Done,
    /// The BMC does not support this reset type; the next alternative may work.
    UnsupportedType(BmcError),
    /// The URL of the reset action returned 404, so it has to be looked up again.
    Gone,
}

impl Conversation<'_> {
    /// Sends one power command.
    pub(super) async fn send_power_action(&mut self, action: PowerAction) -> Result<(), BmcError> {
        self.link.chassis.on_command(action);
        let mut found_again = false;
        'again: loop {
            let reset = self.reset_action().await?;
            let choices = self.link.vendor.resets(action);
            let mut last = None;
            for choice in choices.iter().copied() {
                if reset.allowed.is_some_and(|set| !set.contains(choice)) {
                    continue;
                }
                match self.try_reset(&reset.target, action, choice).await? {
                    ResetOutcome::Done => return Ok(()),
                    ResetOutcome::UnsupportedType(error) => last = Some(error),
                    ResetOutcome::Gone if found_again => {
                        return Err(self.misconfigured(&format!(
                            "its reset action {} is not there",
                            reset.target.path()
                        )));
                    }
                    ResetOutcome::Gone => {
                        found_again = true;
                        self.link.forget_paths();
                        continue 'again;
                    }
                }
            }
            return Err(last.unwrap_or_else(|| {
                let allowed = reset.allowed.unwrap_or_default();
                let wanted: Vec<&str> = choices.iter().map(|choice| choice.as_str()).collect();
                BmcError::Unsupported {
                    bmc: self.name(),
                    operation: self.scope.operation,
                    reason: format!(
                        "the BMC allows the reset types [{allowed}], but baton needs one of [{}]",
                        wanted.join(", ")
                    )
                    .into(),
                }
            }));
        }
    }

    /// Requests one reset type.
    async fn try_reset(
        &mut self,
        target: &hyper::Uri,
        action: PowerAction,
        choice: ResetType,
    ) -> Result<ResetOutcome, BmcError> {
        if choice == ResetType::PushPowerButton && self.is_in_target_state(action).await? {
            return Ok(ResetOutcome::Done);
        }
        let body = Bytes::from(format!("{{\"ResetType\": \"{choice}\"}}"));
        let response = self.request(&Method::POST, target, Some(body)).await?;
        if response.status.is_success() {
            self.link.pushed_at = ((action, choice)
                == (PowerAction::On, ResetType::PushPowerButton))
                .then(Instant::now);
            self.link.started_at = (action == PowerAction::On).then(Instant::now);
            self.link.settles_until =
                restarts(action).then(|| Instant::now() + self.link.vendor.settle);
            return Ok(ResetOutcome::Done);
        }
        if response.status == StatusCode::NOT_FOUND {
            return Ok(ResetOutcome::Gone);
        }
        self.interpret_refusal(action, &response).await
    }

    /// Reads whether the machine is already in the target state. This is checked before
    /// `PushPowerButton`, which toggles the power, and so would take the machine out of the target
    /// state.
    async fn is_in_target_state(&mut self, action: PowerAction) -> Result<bool, BmcError> {
        let reading = self.read_power().await?.power;
        let is_pushed = self
            .link
            .pushed_at
            .is_some_and(|at| at.elapsed() < PUSH_SHOWS_WITHIN);
        if reaches(action, reading) || action == PowerAction::On && is_pushed {
            return Ok(true);
        }
        let has_power = reading == PowerReading::Paused && action != PowerAction::On;
        if has_power || matches!(reading, PowerReading::On | PowerReading::Off) {
            return Ok(false);
        }
        Err(BmcError::Declined {
            bmc: self.name(),
            operation: self.scope.operation,
            reason: format!(
                "the BMC supports only {} for this, which is not safe while the power state is {reading:?}",
                ResetType::PushPowerButton
            )
            .into(),
        })
    }

    /// Interprets a refusal. It counts as success if the machine is already in the target state.
    async fn interpret_refusal(
        &mut self,
        action: PowerAction,
        response: &HttpResponse,
    ) -> Result<ResetOutcome, BmcError> {
        let message = decode::error_message(&response.body);
        let is_conflict =
            [StatusCode::BAD_REQUEST, StatusCode::CONFLICT].contains(&response.status);
        if has_target_state(action) {
            let reading = self.read_power().await?.power;
            let says_so =
                reading == PowerReading::Unknown && reports_target_state(action, &message);
            // After a server error, a transition can be a shutdown that hangs.
            let is_final = matches!(reading, PowerReading::On | PowerReading::Off);
            if reaches(action, reading) && (is_conflict || is_final) || says_so {
                return Ok(ResetOutcome::Done);
            }
        }
        if !is_conflict {
            self.check_change(response).map(|()| ResetOutcome::Done)
        } else if Vendor::means_busy(&message) {
            Err(self.busy(response))
        } else if rejects_value(&message) {
            Ok(ResetOutcome::UnsupportedType(self.declined(response)))
        } else {
            Err(self.declined(response))
        }
    }
}

/// Whether the machine is on both before and after the action. For such an action, a power state of
/// "on" does not prove that the action has happened.
const fn restarts(action: PowerAction) -> bool {
    matches!(
        action,
        PowerAction::Reset | PowerAction::Cycle | PowerAction::SoftReset
    )
}

/// Whether the error message reports that the machine is already in the target state. Ironic
/// matches the same texts.
fn reports_target_state(action: PowerAction, message: &str) -> bool {
    let message = message.to_ascii_lowercase();
    let state = if action == PowerAction::On {
        "on"
    } else {
        "off"
    };
    message.contains(&format!("host is powered {state}"))
        || message.contains(&format!("already powered {state}"))
}

/// Whether `message` contains one of the message ids with which a BMC rejects the value of a
/// parameter (DSP0268, Base registry).
fn rejects_value(message: &str) -> bool {
    [
        "ActionParameterNotSupported",
        "ActionParameterUnknown",
        "ActionParameterValueFormatError",
        "ActionParameterValueNotInList",
        "ActionParameterValueTypeError",
        "PropertyValueNotInList",
    ]
    .iter()
    .any(|id| message.contains(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_when_a_machine_is_there() {
        assert!(reaches(PowerAction::On, PowerReading::PoweringOn));
        assert!(!reaches(PowerAction::On, PowerReading::Unknown));
        assert!(reaches(PowerAction::SoftOff, PowerReading::Off));
        assert!(!reaches(PowerAction::Reset, PowerReading::On));
    }

    #[test]
    fn reads_the_words_that_mean_already_there() {
        assert!(reports_target_state(
            PowerAction::Off,
            "Host is powered OFF. Reset not allowed"
        ));
        assert!(reports_target_state(
            PowerAction::On,
            "server is already powered on"
        ));
        assert!(!reports_target_state(
            PowerAction::On,
            "host is powered off"
        ));
    }
}
