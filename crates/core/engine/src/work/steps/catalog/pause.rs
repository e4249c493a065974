//! The steps `hold` and `wait`, which pause a cleaning, deployment or service, and do nothing to
//! the machine.

use crate::work::steps::step::{Outcome, Step, StepRequest, StepResult, StepRun, perform};
use crate::work::{Action, Next};
use baton_model::command::by;
use baton_model::node::provision::Verb;
use baton_model::node::steps::Progress;
use serde_json::Value;
use std::time::Duration;

/// Releases the lock until a user requests `unhold`.
pub(super) struct Hold;

impl Step for Hold {
    type Progress = ();

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        let mut changes = Progress::of(run.view.node, run.flow).pause();
        changes.push(by(Verb::Hold));
        Ok(Outcome::Pending(Next::Done(changes)))
    }

    fn can_resume(&self) -> bool {
        true
    }
}

/// Sleeps for `args.seconds`, and keeps the lock meanwhile.
pub(super) struct Wait;

/// Returns 0 if the argument is missing or invalid.
fn seconds(step: &Value) -> u32 {
    let seconds = step["args"]["seconds"].as_u64().unwrap_or_default();
    u32::try_from(seconds).unwrap_or_default()
}

impl Step for Wait {
    type Progress = ();

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        match (seconds(request.step), request.wait_max) {
            (0, _) => Err("needs args.seconds.".to_owned()),
            (seconds, max) if seconds > max => {
                Err(format!("may wait at most {max} seconds, not {seconds}."))
            }
            _ => Ok(()),
        }
    }

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        let time = Duration::from_secs(seconds(&run.step).into());
        perform(vec![Action::Settle(time)])
    }

    fn can_resume(&self) -> bool {
        true
    }
}
