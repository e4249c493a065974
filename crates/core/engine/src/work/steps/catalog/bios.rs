//! The steps that change BIOS settings: send the change, restart the machine, and read the settings
//! back. Source: Ironic `redfish/bios.py`.
//!
//! Values are stored and compared as text, as in Ironic's table of BIOS settings. The BMC receives
//! them with the JSON types that the user has given.

use super::{power, require_redfish};
use crate::work::steps::step::{Outcome, Step, StepRequest, StepResult, StepRun, perform};
use crate::work::{Action, ActionResponse, Next, shutdown};
use baton_model::json::Json;
use baton_model::machine::{BmcCommand, Call, CallResponse};
use baton_model::node::bios::{PENDING, as_text, findings};
use baton_model::node::power::{PowerRequest, PowerState};
use serde_json::{Map, Value, json};
use std::time::Duration;

/// How long to wait after a restart for the BIOS settings to show the requested values. Large
/// servers boot twice to apply the settings, for about five minutes each time.
const BIOS_LIMIT: Duration = Duration::from_secs(1200);

/// `bios.apply_configuration` and `bios.factory_reset`.
pub(super) enum ChangeBios {
    Apply,
    FactoryReset,
}

impl Step for ChangeBios {
    type Progress = ();

    fn check_arguments(&self, step: &Value) -> Result<(), &'static str> {
        match self {
            Self::Apply => parse_args(step).map(drop),
            Self::FactoryReset => Ok(()),
        }
    }

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        require_redfish(request)
    }

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        let mut actions = match self {
            Self::Apply => {
                let wanted = Json::from_map(&parse_args(&run.step).unwrap_or_default());
                let send = Action::Send(BmcCommand::ApplyBios(wanted));
                vec![Action::call(Call::ReadFirmware), send]
            }
            Self::FactoryReset => vec![Action::Send(BmcCommand::ResetBios)],
        };
        let shutdown = shutdown::for_firmware(run.view);
        let reboot = power::actions(run.view, PowerRequest::Reboot)?;
        actions.extend(shutdown::before_power_off(shutdown.as_ref(), reboot));
        actions.push(Action::poll(Call::ReadFirmware, BIOS_LIMIT));
        perform(actions)
    }

    fn on_response(&self, run: StepRun<'_>, read: ActionResponse<'_>) -> Result<Next, String> {
        let CallResponse::Firmware(found) = read.response else {
            return Ok(Next::Continue);
        };
        let mismatch = match self {
            Self::Apply => {
                let mut wanted = parse_args(&run.step).unwrap_or_default();
                if read.is_last {
                    // The BMC always reports a password as null, so a password is always sent and
                    // cannot be verified. Leave such settings out of the check after the restart.
                    let actual =
                        Value::Object(found.bios.as_ref().map(Json::to_map).unwrap_or_default());
                    wanted.retain(|name, _| actual[name].get("value") != Some(&Value::Null));
                }
                unapplied(&wanted, found.bios.as_ref()).join(", ")
            }
            Self::FactoryReset if found.reset_pending => "the reset is still pending".to_owned(),
            Self::FactoryReset => String::new(),
        };
        match (mismatch.is_empty(), read.is_last) {
            // The settings already have the requested values, so skip the command and the restart.
            (true, false) => Ok(Next::Run(Vec::new())),
            (true, true) | (false, false) => Ok(Next::Continue),
            (false, true) => Err(format!(
                "the BIOS settings are still different after the restart: {mismatch}"
            )),
        }
    }

    fn finish(&self, run: StepRun<'_>, last: Option<CallResponse>) -> StepResult {
        let mut changes = match last {
            Some(CallResponse::Firmware(found)) => findings(run.view.node, found).collect(),
            _ => Vec::new(),
        };
        // The machine was restarted, unless the settings already had the requested values.
        let has_restarted = run.view.has_started_machine();
        changes.extend(has_restarted.then(|| run.power_change(PowerState::On)));
        Ok(Outcome::Done {
            changes,
            has_stopped_agent: has_restarted,
        })
    }

    /// The step can be resumed after a takeover: settings that are already applied are not sent
    /// again, and a second factory reset changes nothing.
    fn can_resume(&self) -> bool {
        true
    }

    /// An uncertain power command need not fail the step: the later read of the BIOS settings shows
    /// whether the machine was restarted.
    fn verifies(&self, command: &BmcCommand) -> bool {
        matches!(command, BmcCommand::Power(_))
    }
}

/// Returns the BIOS settings that the step requests, keyed by name, or an error message if they are
/// malformed.
pub(super) fn parse_args(step: &Value) -> Result<Map<String, Value>, &'static str> {
    const SHAPE: &str =
        "needs args.settings, a list of objects with name and value of BIOS settings.";
    let settings = step.pointer("/args/settings").and_then(Value::as_array);
    let settings = settings.filter(|list| !list.is_empty()).ok_or(SHAPE)?;
    let mut wanted = Map::new();
    for setting in settings {
        let name = setting.get("name").and_then(Value::as_str);
        let name = name.filter(|name| !name.is_empty()).ok_or(SHAPE)?;
        let value = setting.get("value").ok_or(SHAPE)?;
        as_text(value).ok_or(SHAPE)?;
        wanted.insert(name.to_owned(), value.clone());
    }
    Ok(wanted)
}

/// Describes each wanted setting that the machine does not have, or loses at its next boot.
fn unapplied(wanted: &Map<String, Value>, known: Option<&Json>) -> Vec<String> {
    let known = known.map(Json::to_map).unwrap_or_default();
    wanted
        .iter()
        .filter_map(|(name, value)| {
            let has = known.get(name).and_then(|setting| setting.get("value"));
            // Compare booleans case-insensitively: clients write both `true` and `True`.
            let same = match (has, as_text(value)) {
                (Some(Value::String(has)), Some(Value::String(wants))) => {
                    *has == wants || (is_flag(has) && has.eq_ignore_ascii_case(&wants))
                }
                (has, wants) => has == wants.as_ref(),
            };
            let shown = has.map_or_else(|| "not there".to_owned(), Value::to_string);
            match known.get(name).and_then(|setting| setting.get(PENDING)) {
                Some(pending) if same => {
                    Some(format!("{name} is {shown}, but {pending} is pending"))
                }
                _ => (!same).then(|| format!("{name} is {shown}")),
            }
        })
        .collect()
}

fn is_flag(text: &str) -> bool {
    matches!(text, "True" | "False")
}

/// Returns a table of settings that has exactly the requested values.
pub(super) fn as_table(wanted: &Map<String, Value>) -> Json {
    let rows = wanted
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), json!({"value": as_text(value)?}))));
    Json::from_map(&rows.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(settings: &Value) -> Value {
        json!({"interface": "bios", "step": "apply_configuration", "args": {"settings": settings}})
    }

    #[test]
    fn malformed_settings_are_refused() {
        for wrong in [
            json!(null),
            json!([]),
            json!([1]),
            json!([{"name": "A"}]),
            json!([{"name": "", "value": 1}]),
            json!([{"name": "A", "value": [1]}]),
        ] {
            assert!(parse_args(&step(&wrong)).is_err(), "{wrong}");
        }
        let right = parse_args(&step(&json!([{"name": "A", "value": true}]))).expect("fine");
        assert_eq!(right["A"], true);
    }

    #[test]
    fn values_are_compared_as_the_table_shows_them() {
        let settings = json!([
            {"name": "Same", "value": "x"}, {"name": "Flag", "value": "true"}, {"name": "Number", "value": 8},
            {"name": "Other", "value": "y"}, {"name": "Missing", "value": false},
        ]);
        let wanted = parse_args(&step(&settings)).expect("fine");
        let known = json!({
            "Same": {"value": "x"}, "Flag": {"value": "True"}, "Number": {"value": "8"}, "Other": {"value": "z"},
        });
        let known = Json::from_map(known.as_object().expect("an object"));
        assert_eq!(
            unapplied(&wanted, Some(&known)),
            ["Missing is not there", "Other is \"z\""]
        );
        assert_eq!(unapplied(&wanted, None).len(), 5);
        assert!(unapplied(&wanted, Some(&as_table(&wanted))).is_empty());
    }
}
