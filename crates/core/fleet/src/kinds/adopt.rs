//! Makes a node `active` without a deployment, for a machine that already has its system.

use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View, skip_unless_allowed};
use crate::retry::Retries;
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::verdict::Action;

pub(crate) struct Adopt;

/// What the last request has begun.
#[derive(Clone, Copy)]
pub(crate) enum Stage {
    Nothing,
    Managing,
    Adopting,
}

impl Kind for Adopt {
    type Stage = Stage;
    const FIRST: Stage = Stage::Nothing;
    const RETRIES: Retries = Retries::TAKEOVER;

    /// Maintenance is allowed, because a restore sets it for the machines that need this.
    fn next(&self, last: &Stage, view: &View<'_>) -> Next<Stage> {
        let (node, state) = (view.node, view.node.provision_state);
        match (*last, state) {
            (_, State::Active) => Ok(Step::Done),
            (_, State::Verifying | State::Adopting) => view.wait_for(state.as_str()),
            (Stage::Nothing, State::Available) if node.has_instance() => Err(Failure::skipped(
                "it is reserved for an instance or an allocation",
            )),
            (
                Stage::Nothing,
                State::Enroll | State::Available | State::CleanFailed | State::InspectFailed,
            ) => {
                skip_unless_allowed(node, Action::Provision(Verb::Adopt))?;
                Ok(Step::Send(Request::verb(Verb::Manage), Stage::Managing))
            }
            (Stage::Nothing | Stage::Managing, State::Manageable | State::AdoptFailed) => {
                Ok(Step::Send(Request::verb(Verb::Adopt), Stage::Adopting))
            }
            (Stage::Nothing, State::Deleting | State::Cleaning | State::CleanWait) => {
                Err(Failure::skipped(format!(
                    "it is {state}, and cannot be adopted; `baton abort` ends the cleaning"
                )))
            }
            (Stage::Nothing, _) => Err(Failure::skipped(format!(
                "it is {state}, and cannot be adopted"
            ))),
            _ => Err(node.last_error.as_deref().unwrap_or(state.as_str()).into()),
        }
    }
}
