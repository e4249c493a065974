//! A check of the parser of the agent's responses, for the fuzzer in `chaos-tests/fuzz`.

use super::{CommandReport, CommandState};
use baton_model::machine::Flow;
use serde_json::{Value, json};

/// Reads `value` as a command, and as the result of one. An error of the agent becomes one line.
pub fn report(value: &Value) {
    let result = json!({"command_status": "SUCCEEDED", "command_result": value});
    for report in [value, &result].map(CommandReport::read).iter().flatten() {
        if let CommandState::Failed(failure) = &report.state {
            assert!(!failure.to_string().contains(char::is_control));
        }
        drop((report.step(Flow::Deploy), report.steps(Flow::Clean)));
        drop((report.partition_uuids(), report.inventory()));
        drop(report.system_logs());
    }
}
