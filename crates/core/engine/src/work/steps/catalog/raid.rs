//! The steps that delete and create hardware RAID volumes, with one BMC job for each volume.

mod disk;
pub(crate) mod layout;
pub(super) mod preview;
mod search;
mod skipped;
mod volumes;

use super::{require_power_off, require_redfish};
use crate::work::steps::job::{JobRun, check_disks_are_listed};
use crate::work::steps::preview::{Machine, PreviewResult};
use crate::work::steps::step::{Step, StepRequest, StepResult};
use crate::work::{ActionResponse, Next};
use baton_model::machine::CallResponse;
use baton_model::node::jobs;
use baton_model::node::jobs::Jobs;
use baton_model::node::power::PowerState;
use baton_model::node::record::NodeRecord;
use serde_json::Value;

/// `raid.apply_configuration`, `raid.create_configuration` and `raid.delete_configuration`.
pub(super) struct ConfigureRaid;

impl Step for ConfigureRaid {
    type Progress = Jobs;

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        require_redfish(request)?;
        layout::parse_args(request.node, request.step)?;
        require_power_off(request)
    }

    /// A step for software RAID is left to the deploy agent. Never delegate after the first BMC
    /// job: jobs change `raid_config`, so `is_software` could change in the middle of the step.
    fn is_left_to_agent(&self, node: &NodeRecord, step: &Value) -> bool {
        step.get(jobs::KEY).is_none() && layout::is_software(node, step)
    }

    fn preview(&self, step: &Value, machine: &mut Machine<'_>) -> PreviewResult {
        preview::configure(step, machine)
    }

    fn begin(&self, run: JobRun<'_>) -> StepResult {
        run.begin_storage_stage()
    }

    fn on_response(&self, mut run: JobRun<'_>, read: ActionResponse<'_>) -> Result<Next, String> {
        let node = run.view.node;
        match (read.response, run.current_job()) {
            (CallResponse::Storage(found), None) => {
                check_disks_are_listed(found)?;
                let mut changes = vec![run.power_change(PowerState::On)];
                changes.extend(volumes::record(node, found, None));
                run.progress.volumes = volumes::paths(found);
                changes.extend(skipped::warning(node, found));
                let usable = skipped::without_skipped(node, found);
                let jobs =
                    layout::parse_args(node, &run.step).and_then(|layout| layout.jobs(&usable));
                Ok(jobs.map_or_else(Next::Fail, |jobs| run.plan_jobs(jobs, changes)))
            }
            (CallResponse::Storage(found), Some(job)) => {
                let root = match volumes::check_result(&job, &run.progress.volumes, found) {
                    Ok(root) => root,
                    Err(reason) => return run.not_verified(reason),
                };
                run.progress.volumes = volumes::paths(found);
                Ok(run.complete_job(volumes::record(node, found, root)))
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
