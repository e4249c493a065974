//! `management.clear_event_log`: deletes all entries of the BMC's event log.

use crate::work::Action;
use crate::work::steps::step::{Step, StepRequest, StepResult, StepRun, perform};
use baton_model::hardware::PowerDriver;
use baton_model::machine::BmcCommand;

pub(super) struct ClearLog;

impl Step for ClearLog {
    type Progress = ();

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        if PowerDriver::of(request.node).has_bmc() {
            return Ok(());
        }
        Err("needs a power interface that reaches the BMC.".to_owned())
    }

    fn begin(&self, _: StepRun<'_>) -> StepResult {
        perform(vec![Action::Send(BmcCommand::ClearLog)])
    }

    fn can_resume(&self) -> bool {
        true
    }
}
