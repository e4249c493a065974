//! Power commands: chooses the reset type and interprets the response. Sources: DSP2046
//! `ComputerSystem.Reset`; Ironic `redfish/power.py` for 400 and 409 responses from a machine that
//! is already in the target state.
//!
//! Once the reset action is cached, a command is one POST with no read before it. A second POST is
//! sent only if the BMC rejected the reset type, or the action has moved.

use super::answer;
use super::conversation::Conversation;
use super::exchange::HttpAnswer;
use super::reset_type::ResetType;
use crate::vendor::Vendor;
use baton_model::machine::{BmcError, PowerAction, PowerReading};
use bytes::Bytes;
use hyper::{Method, StatusCode};
use tokio::time::Instant;

/// The outcome of requesting one reset type.
enum Tried {
    /// The BMC accepted the request, or the machine is already in the target state.
    Done,
    /// The BMC does not support this reset type; the next alternative may work.
    UnknownWord(BmcError),
    /// The action has moved.
    Gone,
}

impl Conversation<'_> {
    /// Sends one power command.
    pub(super) async fn act(&mut self, action: PowerAction) -> Result<(), BmcError> {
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
                    Tried::Done => return Ok(()),
                    Tried::UnknownWord(error) => last = Some(error),
                    Tried::Gone if found_again => {
                        return Err(self.misconfigured(&format!(
                            "its reset action {} is not there",
                            reset.target.path()
                        )));
                    }
                    Tried::Gone => {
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
                    operation: self.turn.operation,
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
    ) -> Result<Tried, BmcError> {
        if choice == ResetType::PushPowerButton && self.is_there_before_a_press(action).await? {
            return Ok(Tried::Done);
        }
        let body = Bytes::from(format!("{{\"ResetType\": \"{choice}\"}}"));
        let answer = self.request(&Method::POST, target, Some(body)).await?;
        if answer.status.is_success() {
            self.link.settles_until =
                restarts(action).then(|| Instant::now() + self.link.vendor.settle);
            return Ok(Tried::Done);
        }
        match answer.status {
            StatusCode::NOT_FOUND => Ok(Tried::Gone),
            StatusCode::BAD_REQUEST | StatusCode::CONFLICT => {
                self.judge_refusal(action, &answer).await
            }
            StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED => {
                Err(BmcError::Unsupported {
                    bmc: self.name(),
                    operation: self.turn.operation,
                    reason: self.words(&answer),
                })
            }
            _ if Vendor::means_busy(&answer::error_words(&answer.body)) => Err(self.busy(&answer)),
            _ => Err(self.unexpected(&answer)),
        }
    }

    /// Reads whether the machine is already in the target state. The power button toggles, so
    /// pressing it in that case would do the opposite of what is wanted.
    async fn is_there_before_a_press(&mut self, action: PowerAction) -> Result<bool, BmcError> {
        let (reading, _) = self.read_power().await?;
        if reaches(action, reading) {
            return Ok(true);
        }
        if matches!(reading, PowerReading::On | PowerReading::Off) {
            return Ok(false);
        }
        Err(BmcError::Declined {
            bmc: self.name(),
            operation: self.turn.operation,
            reason: format!(
                "the BMC supports only {} for this, which is not safe while the power state is {reading:?}",
                ResetType::PushPowerButton
            )
            .into(),
        })
    }

    /// Interprets a 400 or 409 response. It counts as success if the machine is already in the
    /// target state.
    async fn judge_refusal(
        &mut self,
        action: PowerAction,
        answer: &HttpAnswer,
    ) -> Result<Tried, BmcError> {
        let words = answer::error_words(&answer.body);
        if matches!(
            action,
            PowerAction::On | PowerAction::Off | PowerAction::SoftOff
        ) {
            let (reading, _) = self.read_power().await?;
            let says_so = reading == PowerReading::Unknown && says_already_there(action, &words);
            if reaches(action, reading) || says_so {
                return Ok(Tried::Done);
            }
        }
        if Vendor::means_busy(&words) {
            Err(self.busy(answer))
        } else if is_unknown_word(&words) {
            Ok(Tried::UnknownWord(self.declined(answer)))
        } else {
            Err(self.declined(answer))
        }
    }
}

/// Whether the machine is on before and after the action, so that a reading of "on" does not show
/// that the action has happened.
const fn restarts(action: PowerAction) -> bool {
    matches!(
        action,
        PowerAction::Reset | PowerAction::Cycle | PowerAction::SoftReset
    )
}

/// Whether `reading` is the target state of `action`, or the transition to it.
const fn reaches(action: PowerAction, reading: PowerReading) -> bool {
    match action {
        PowerAction::On => matches!(reading, PowerReading::On | PowerReading::PoweringOn),
        PowerAction::Off | PowerAction::SoftOff => {
            matches!(reading, PowerReading::Off | PowerReading::PoweringOff)
        }
        PowerAction::Reset | PowerAction::Cycle | PowerAction::SoftReset | PowerAction::Nmi => {
            false
        }
    }
}

/// Whether the error message reports that the machine is already in the target state. Ironic
/// matches the same texts.
fn says_already_there(action: PowerAction, words: &str) -> bool {
    let words = words.to_ascii_lowercase();
    let state = if action == PowerAction::On {
        "on"
    } else {
        "off"
    };
    words.contains(&format!("host is powered {state}"))
        || words.contains(&format!("already powered {state}"))
}

/// Whether the message has an id of DSP0268's Base registry that rejects the value of a parameter.
fn is_unknown_word(words: &str) -> bool {
    [
        "ActionParameterNotSupported",
        "ActionParameterUnknown",
        "ActionParameterValueFormatError",
        "ActionParameterValueNotInList",
        "ActionParameterValueTypeError",
        "PropertyValueNotInList",
    ]
    .iter()
    .any(|id| words.contains(id))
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
        assert!(says_already_there(
            PowerAction::Off,
            "Host is powered OFF. Reset not allowed"
        ));
        assert!(says_already_there(
            PowerAction::On,
            "server is already powered on"
        ));
        assert!(!says_already_there(PowerAction::On, "host is powered off"));
    }
}
