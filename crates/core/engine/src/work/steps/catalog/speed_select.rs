//! The step that chooses a performance profile of Intel Speed Select. Source of the bytes: Ironic
//! `intel_ipmi/management.py`.

use crate::work::Action;
use crate::work::steps::step::{Step, StepResult, StepRun, perform};
use baton_model::machine::BmcCommand;
use serde_json::Value;

pub(super) struct SpeedSelect;

impl Step for SpeedSelect {
    type Progress = ();

    fn check_arguments(&self, step: &Value) -> Result<(), &'static str> {
        commands(step).map(drop)
    }

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        perform(commands(&run.step)?.into_iter().map(Action::Send).collect())
    }

    fn can_resume(&self) -> bool {
        true
    }
}

/// Returns one command for each CPU socket, or a message that describes the invalid argument.
fn commands(step: &Value) -> Result<Vec<BmcCommand>, &'static str> {
    let Some(profile @ ("0x00" | "0x01" | "0x02")) =
        step["args"]["intel_speedselect_config"].as_str()
    else {
        return Err("needs args.intel_speedselect_config: 0x00, 0x01 or 0x02.");
    };
    // Xeon boards have at most eight sockets.
    let Some(sockets @ 1..=8) = step["args"]
        .get("socket_count")
        .map_or(Some(1), Value::as_u64)
    else {
        return Err("needs a number from 1 to 8 as args.socket_count.");
    };
    let command =
        |socket| BmcCommand::SendRaw(format!("0x2c 0x41 0x04 0x00 {socket} {profile}").into());
    Ok((0..sockets).map(command).collect())
}
