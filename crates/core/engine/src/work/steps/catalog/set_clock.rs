//! `management.set_bmc_clock`: sets the clock of a Redfish BMC, by default to the current time.

use super::require_redfish;
use crate::work::Action;
use crate::work::steps::step::{Step, StepRequest, StepResult, StepRun, perform};
use baton_model::machine::{BmcCommand, ClockSetting};
use jiff::fmt::strtime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use serde_json::Value;

pub(super) struct SetClock;

impl Step for SetClock {
    type Progress = ();

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        setting(&request.step["args"])?;
        require_redfish(request)
    }

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        let command = BmcCommand::SetClock(Box::new(setting(&run.step["args"])?));
        perform(vec![Action::Send(command)])
    }

    fn can_resume(&self) -> bool {
        true
    }
}

fn setting(arguments: &Value) -> Result<ClockSetting, &'static str> {
    let (mut time, mut offset) = (None, None);
    for (name, value) in arguments.as_object().into_iter().flatten() {
        let text = value.as_str().unwrap_or_default().trim();
        match name.as_str() {
            _ if value.is_null() => {}
            "target_datetime" => time = Some(text),
            "datetime_local_offset" => offset = Some(text),
            _ => return Err("has only the arguments target_datetime and datetime_local_offset."),
        }
    }
    let local = strtime::parse("%:z", offset.unwrap_or("+00:00")).ok();
    let local = local.and_then(|parsed| parsed.offset());
    let local = local.ok_or("needs a datetime_local_offset such as +02:00.")?;
    let error = "needs a target_datetime such as 2030-01-31T12:00:00+00:00.";
    let time = time.map(|text| redfish_time(text, local).ok_or(error));
    Ok(ClockSetting {
        time: time.transpose()?,
        offset: offset.map(Into::into),
        only_if_wrong: false,
    })
}

/// Converts an ISO 8601 time to whole seconds with an offset, because some BMCs refuse fractions.
/// A time without an offset gets `local`.
fn redfish_time(text: &str, local: Offset) -> Option<Box<str>> {
    let pieces = Pieces::parse(text).ok()?;
    let offset = pieces.to_numeric_offset().unwrap_or(local);
    let civil = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    let time = offset.to_timestamp(civil).ok()?;
    Some(format!("{:.0}", time.display_with_offset(offset)).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn times_are_converted_for_redfish() {
        for (time, offset, expected) in [
            ("2030-01-31T12:00:00.25Z", None, "+00:00"),
            (" 2030-01-31 12:00", None, "+00:00"),
            ("2030-01-31T12:00:00", Some("-03:30"), "-03:30"),
            ("20300131T120000+0200", Some("+00:00"), "+02:00"),
        ] {
            let arguments = json!({"target_datetime": time, "datetime_local_offset": offset});
            let expected = format!("2030-01-31T12:00:00{expected}");
            assert_eq!(setting(&arguments).unwrap().time, Some(expected.into()));
        }
        assert_eq!(setting(&Value::Null), Ok(ClockSetting::default()));
    }

    #[test]
    fn a_wrong_argument_is_named() {
        for (arguments, expected) in [
            (json!({"target_datetime": "2030-02-30"}), "a target_"),
            (json!({"target_datetime": 5}), "a target_"),
            (json!({"datetime_local_offset": "CET"}), "a datetime_"),
            (json!({"datetime": "2030-01-31"}), "only the arguments"),
        ] {
            assert!(setting(&arguments).unwrap_err().contains(expected));
        }
    }
}
