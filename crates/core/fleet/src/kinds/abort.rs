//! Ends a cleaning, deployment, inspection, rescue or servicing that waits for the deploy agent.

use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View};
use crate::retry::Retries;
use baton_model::node::provision::{ProvisionState, Verb};

const INTACT: &str =
    "the erasure had not begun; `baton adopt` and `baton power on` bring the system back";

pub(crate) struct Abort;

pub(crate) enum Stage {
    Nothing,
    Requested,
    Failed,
    Ended,
}

impl Kind for Abort {
    type Stage = Stage;
    const FIRST: Stage = Stage::Nothing;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, stage: &Stage, view: &View<'_>) -> Next<Stage> {
        let state = view.node.provision_state;
        let can_abort = state.after(Verb::Abort).is_some();
        Ok(match (stage, view.activity()) {
            (Stage::Nothing, _) if can_abort => {
                Step::Send(Request::verb(Verb::Abort), Stage::Requested)
            }
            // The work can be aborted when it next waits for the agent.
            (Stage::Nothing, Some(activity)) => Step::Wait(Some(activity)),
            (Stage::Nothing, None) => {
                return Err(Failure::skipped(format!(
                    "it is {state}, so there is nothing to abort"
                )));
            }
            // Some steps of the agent must end first.
            (Stage::Requested, Some(_)) => Step::Wait(Some("aborting")),
            (Stage::Requested, None) if view.node.has_provision_lock() => {
                Step::Wait(Some("aborting"))
            }
            (Stage::Requested, None) => Step::Report(state.to_string(), Stage::Failed),
            (Stage::Failed, _) if view.node.has_intact_system => {
                Step::Report(INTACT.into(), Stage::Ended)
            }
            (Stage::Failed, _) if state == ProvisionState::CleanFailed => Step::Report(
                "the erasure of the disks may have begun".into(),
                Stage::Ended,
            ),
            (Stage::Failed | Stage::Ended, _) => Step::Done,
        })
    }
}
