//! `raid.clear_foreign_configuration`: frees *foreign* disks, which carry RAID volumes that another
//! controller has created. No other step frees such disks.

use super::{require_power_off, require_redfish};
use crate::work::steps::job::{JobRun, check_disks_are_listed};
use crate::work::steps::preview::{Machine, PreviewResult};
use crate::work::steps::step::{Step, StepRequest, StepResult};
use crate::work::{ActionResponse, Next};
use baton_model::machine::{CallResponse, Controller, Drive, Job};
use baton_model::node::jobs::Jobs;
use baton_model::node::power::PowerState;
use serde_json::Value;

/// Unlike the other RAID steps, this step does not store the machine's volumes in `raid_config`.
/// Storing them would change what a later `raid.delete_configuration` deletes.
pub(super) struct ClearForeign;

impl Step for ClearForeign {
    type Progress = Jobs;

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        require_redfish(request)?;
        parse_args(request.step)?;
        require_power_off(request)
    }

    fn preview(&self, step: &Value, machine: &mut Machine<'_>) -> PreviewResult {
        super::raid::preview::of_jobs(machine, |found| jobs(step, found))
    }

    fn begin(&self, run: JobRun<'_>) -> StepResult {
        run.begin_storage_stage()
    }

    fn on_response(&self, run: JobRun<'_>, read: ActionResponse<'_>) -> Result<Next, String> {
        match (read.response, run.current_job()) {
            (CallResponse::Storage(found), None) => {
                check_disks_are_listed(found)?;
                let on = run.power_change(PowerState::On);
                Ok(jobs(&run.step, found)
                    .map_or_else(Next::Fail, |jobs| run.plan_jobs(jobs, vec![on])))
            }
            (CallResponse::Storage(found), Some(Job::ClearForeign(id))) => {
                match check_cleared(&id, found) {
                    Ok(()) => Ok(run.complete_job(Vec::new())),
                    Err(reason) => run.not_verified(reason),
                }
            }
            _ => run.on_tasks(read),
        }
    }

    fn finish(&self, run: JobRun<'_>, last: Option<CallResponse>) -> StepResult {
        run.finish_stage(last)
    }

    /// The step can be resumed after a takeover, because the node record has the progress of each
    /// BMC job.
    fn can_resume(&self) -> bool {
        true
    }
}

/// Returns the id of the controller that the step is limited to, if any. An error text is the rest
/// of a sentence that begins with the name of the step.
fn parse_args(step: &Value) -> Result<Option<String>, String> {
    // Reject unknown arguments. Otherwise a mistyped `controller` would be ignored, and the step
    // would clear all controllers.
    let mut given = step["args"].as_object().into_iter().flatten();
    if given.any(|(key, value)| key != "controller" || !value.is_string()) {
        return Err("takes only args.controller, the id of a RAID controller.".to_owned());
    }
    Ok(step["args"]["controller"].as_str().map(str::to_owned))
}

/// Returns one job for each selected controller that has foreign disks.
fn jobs(step: &Value, found: &[Controller]) -> Result<Vec<Job>, String> {
    let named = parse_args(step)?;
    let is_selected = |one: &Controller| named.as_deref().is_none_or(|id| *one.id == *id);
    if !found.iter().any(is_selected) {
        let ids: Vec<&str> = found.iter().map(|one| &*one.id).collect();
        return Err(format!(
            "args.controller is none of the RAID controllers: {}",
            ids.join(", ")
        ));
    }
    let foreign = found
        .iter()
        .filter(|one| is_selected(one) && one.drives.iter().any(Drive::is_foreign));
    Ok(foreign
        .map(|one| Job::ClearForeign(one.id.clone()))
        .collect())
}

/// Checks that the controller with this id has no foreign disk any more.
fn check_cleared(id: &str, found: &[Controller]) -> Result<(), String> {
    let controller = found
        .iter()
        .find(|one| *one.id == *id && !one.drives.is_empty());
    let controller = controller.ok_or("the BMC does not show the RAID controller")?;
    match controller.drives.iter().find(|drive| drive.is_foreign()) {
        Some(drive) => Err(format!("disk {} is still foreign", drive.id)),
        None => Ok(()),
    }
}
