//! Takes a machine to `available`: ends its instance, or repeats a step that has failed.

use super::deploy::with_kept_disks;
use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View, check_in_service};
use crate::retry::Retries;
use baton_model::disks::Effect;
use baton_model::hardware::{DeployInterface, Provided};
use baton_model::ids::WallMs;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{Action, Initiator, decide};
use baton_model::rollout::{self, DeployStage};
use serde_json::json;

pub(crate) struct Release {
    /// Whether the disks are erased, whatever automated cleaning does.
    overwrites: bool,
    /// When the node was erased last, before this release.
    erased_before: Option<WallMs>,
}

const RETIRED: &str = "it is retired, so only --erase cleans it";

/// What the last request has begun. Each is requested at most once, and in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Nothing,
    /// The node has got the protection `erasure`.
    Protected,
    Undeploying,
    Managing,
    Overwriting,
    Providing,
    Ended,
}

/// The stages, with their forms in a rollout.
const STORED: [(Stage, rollout::Stage); 7] = [
    (Stage::Nothing, rollout::Stage::Comparing),
    (
        Stage::Protected,
        rollout::Stage::Deploy(DeployStage::Prepared),
    ),
    (
        Stage::Undeploying,
        rollout::Stage::Deploy(DeployStage::Undeploying),
    ),
    (Stage::Managing, rollout::Stage::Managing),
    (
        Stage::Overwriting,
        rollout::Stage::Deploy(DeployStage::Cleaning),
    ),
    (Stage::Providing, rollout::Stage::Providing),
    (Stage::Ended, rollout::Stage::Succeeded),
];

impl Stage {
    /// Returns the stage of a machine in a rollout that erases.
    pub(crate) fn of(stored: rollout::Stage) -> Self {
        let found = STORED.iter().find(|(_, form)| *form == stored);
        found.map_or(Self::Nothing, |(stage, _)| *stage)
    }

    /// Whether a request has changed the provision state.
    fn has_begun(self) -> bool {
        self > Self::Protected
    }
}

impl Release {
    /// Creates the kind for a rollout that erases, and that was created at this time.
    pub(crate) fn of_rollout(node: &NodeRecord, created_at: WallMs) -> Self {
        let mut release = Self::new(node, true);
        release.erased_before.take_if(|at| *at >= created_at);
        release
    }

    pub(crate) fn new(node: &NodeRecord, overwrites: bool) -> Self {
        Self {
            overwrites,
            erased_before: node.last_erasure().map(|record| record.at),
        }
    }

    /// Fails an erasure without a new record, or with one that would have failed it.
    fn check_erased(&self, node: &NodeRecord) -> Result<(), Failure> {
        let is_erased = node.last_erasure().is_some_and(|record| {
            Some(record.at) != self.erased_before
                && (record.array().is_none() || node.may_keep_arrays())
        });
        // The deploy interface `fake` has no disks, and leaves no record.
        if !self.overwrites || is_erased || node.interfaces.deploy == DeployInterface::Fake {
            return Ok(());
        }
        let state = node.provision_state;
        Err(
            format!("it is {state}, but not erased, because somebody has waived the erasure")
                .into(),
        )
    }

    /// Describes what the release does to the disks of a node, for a preview.
    pub(crate) fn effect(&self, node: &NodeRecord, provided: Provided) -> String {
        if node.protected || node.maintenance {
            "it is protected or in maintenance, and is left alone".to_owned()
        } else if self.overwrites || node.is_protected_by(ProtectionKind::Erasure) {
            Effect::of_erasure(node).to_string()
        } else if node.retired && !node.has_instance() {
            RETIRED.to_owned()
        } else if node.provision_state == State::Available {
            "it is available, and stays as it is".to_owned()
        } else {
            Effect::of_cleaning(node, provided).to_string()
        }
    }
}

impl Kind for Release {
    type Stage = Stage;
    const FIRST: Stage = Stage::Nothing;
    const RETRIES: Retries = Retries::PROVISION;

    /// A machine that has begun must not stay `available` with the data of its last user.
    fn outlasts_client(last: &Stage) -> bool {
        last.has_begun()
    }

    fn stored(stage: &Stage) -> Option<rollout::Stage> {
        let found = STORED.iter().find(|(own, _)| own == stage);
        found.map(|(_, form)| *form)
    }

    fn next(&self, last: &Stage, view: &View<'_>) -> Next<Stage> {
        let (node, state, last) = (view.node, view.node.provision_state, *last);
        if last == Stage::Ended {
            return Ok(Step::Done);
        }
        // An undeployment also aborts a deployment.
        let can_undeploy = !last.has_begun() && state.after(Verb::Delete).is_some();
        if let Some(activity) = view.activity().filter(|_| !can_undeploy) {
            return view.wait_for(activity);
        }
        if last.has_begun() && (state.is_failed() || state == State::Enroll) {
            return Err(node.last_error.as_deref().unwrap_or(state.as_str()).into());
        }
        let is_owed = node.is_protected_by(ProtectionKind::Erasure);
        // The cleaning of the undeployment can have erased the disks, and ended the protection.
        let may_be_erased = last.has_begun();
        let must_overwrite =
            (self.overwrites && !may_be_erased || is_owed) && last < Stage::Overwriting;
        let end = |text: &str| {
            self.check_erased(node)?;
            Ok(Step::Report(with_kept_disks(text, node), Stage::Ended))
        };
        let (request, next) = match state {
            _ if can_undeploy => (Request::verb(Verb::Delete), Stage::Undeploying),
            _ if node.has_instance() => {
                let text = match node.allocation_uuid {
                    Some(id) => format!(
                        "it is {state} and belongs to an allocation; `baton api -X DELETE allocations/{id}` ends that"
                    ),
                    None => format!("it is {state} and belongs to an instance"),
                };
                return Err(Failure::skipped(text));
            }
            State::Available if !must_overwrite => return end("available"),
            State::Manageable if must_overwrite => {
                let steps = json!([{"interface": "deploy", "step": "erase_devices"}]);
                (
                    Request::verb_with(Verb::Clean, "clean_steps", steps),
                    Stage::Overwriting,
                )
            }
            State::Manageable
                if node.retired && matches!(last, Stage::Undeploying | Stage::Overwriting) =>
            {
                return end("manageable, because it is retired");
            }
            _ if node.retired && !must_overwrite => return Err(Failure::skipped(RETIRED)),
            State::Manageable => (Request::verb(Verb::Provide), Stage::Providing),
            _ => (Request::verb(Verb::Manage), Stage::Managing),
        };
        if next <= last {
            return Err("somebody else has changed the node meanwhile".into());
        }
        check_in_service(node)?;
        if node.protected {
            return Err(Failure::skipped("it is protected"));
        }
        if !last.has_begun() && view.is_too_late() {
            return Err(Failure::skipped(
                "the rollout was halted before this machine could begin",
            ));
        }
        // The record remembers the erasure, whatever becomes of this operation.
        if self.overwrites && !node.owes_strict_erasure() && last == Stage::Nothing {
            if let Request::Provision(verb, _) = request {
                decide(node, Initiator::Program, Action::Provision(verb)).into_result()?;
            }
            return Ok(Step::Send(
                Request::Protect(ProtectionKind::Erasure),
                Stage::Protected,
            ));
        }
        Ok(Step::Send(request, next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::disks::{AgentErasure, DiskRecord, ErasureRecord};

    #[test]
    fn an_erasure_succeeds_only_with_a_new_record() {
        let erased_at = |at: Option<u64>| {
            let mut node = NodeRecord::default();
            node.interfaces.deploy = DeployInterface::Direct;
            let (record, _) = ErasureRecord::of(&node, &AgentErasure::default(), true);
            let erasure = at.map(|at| ErasureRecord {
                at: WallMs(at),
                ..record
            });
            node.disks = Some(
                DiskRecord {
                    erasure,
                    ..DiskRecord::default()
                }
                .into(),
            );
            node
        };
        for (overwrites, before, after, succeeds) in [
            (true, None, None, false),
            (true, Some(1), Some(1), false),
            (true, None, Some(1), true),
            (true, Some(1), Some(2), true),
            (false, None, None, true),
        ] {
            let release = Release::new(&erased_at(before), overwrites);
            assert_eq!(release.check_erased(&erased_at(after)).is_ok(), succeeds);
        }
    }
}
