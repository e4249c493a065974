//! Takes a machine out of use for good. None of these kinds touches an instance or a disk.

use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View};
use crate::retry::Retries;
use crate::runner::Runner;
use baton_model::disks::Fate;
use baton_model::hardware::Provided;
use baton_model::ids::NodeId;
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::record::NodeRecord;
use serde_json::json;

pub(crate) enum Retire<'a> {
    /// It gets no further instance. With the reason.
    Begin(Option<&'a str>),
    End,
    /// The node is deleted. Unless the selector names it, an owed erasure keeps it.
    Remove {
        is_named: bool,
        provided: Provided,
    },
}

/// Names the protections that a new node for the same machine would lack.
fn dropped_protections(node: &NodeRecord) -> Option<String> {
    let kinds = Vec::from_iter(node.protections().iter().map(|one| one.kind));
    let names = kinds
        .iter()
        .map(|kind| format!("`{}` ({})", kind.as_str(), kind.description()));
    let names = Vec::from_iter(names).join(", ");
    (!kinds.is_empty()).then(|| format!("the deletion drops the protection {names}"))
}

/// Describes what a removal leaves on the disks, and which protections it drops, for a preview.
pub(crate) fn removal_effect(node: &NodeRecord, is_named: bool, provided: Provided) -> String {
    let is_owed = provided.owes_erasure(node);
    let disks = match node.last_erasure() {
        _ if is_owed => "its erasure is still owed",
        None => "it was not erased since its last instance, as far as baton knows",
        Some(record)
            if record.warnings.is_empty()
                && record.disks.iter().all(|(_, fate)| *fate == Fate::Erased) =>
        {
            "it was erased since its last instance"
        }
        Some(_) => "it was erased since its last instance, but data may be left (`baton history`)",
    };
    match dropped_protections(node).filter(|_| is_named || !is_owed) {
        Some(dropped) => format!("{disks}; {dropped}"),
        None => disks.to_owned(),
    }
}

pub(super) async fn remove(runner: &Runner, node: NodeId, is_named: bool) -> Result<(), Failure> {
    let dropped = runner
        .record(node)
        .ok()
        .and_then(|node| dropped_protections(&node));
    let provided = runner.backend.provided();
    match runner
        .run(node, &Retire::Remove { is_named, provided })
        .await
    {
        // Without its node, a kind cannot say that it is done.
        Err(_) if runner.record(node).is_err() => {
            dropped.inspect(|text| runner.report(text));
            Ok(())
        }
        result => result,
    }
}

#[derive(PartialEq, Eq)]
pub(crate) enum Stage {
    Nothing,
    Managing,
    Ended,
}

impl Kind for Retire<'_> {
    type Stage = Stage;
    const FIRST: Stage = Stage::Nothing;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, stage: &Stage, view: &View<'_>) -> Next<Stage> {
        let (node, state) = (view.node, view.node.provision_state);
        let add = |path: &str, value| json!({"op": "add", "path": path, "value": value});
        let needs_manage = match self {
            _ if *stage == Stage::Ended => return Ok(Step::Done),
            // The API would delete it, if it is in maintenance.
            Self::Remove { .. } if node.has_instance() => {
                return Err(Failure::skipped(
                    "it has an instance; `baton release` ends that",
                ));
            }
            Self::Remove { .. } if view.activity().is_some() => {
                return Err(Failure::skipped(format!("it is {state}")));
            }
            Self::Remove {
                is_named: false,
                provided,
            } if provided.owes_erasure(node) => {
                return Err(Failure::skipped(
                    "its erasure is still owed; `baton release --erase` does it, and the exact name removes the node without it",
                ));
            }
            Self::Remove { .. } => {
                !node.maintenance && !matches!(state, State::Manageable | State::Enroll)
            }
            Self::Begin(_) => state == State::Available,
            Self::End => false,
        };
        Ok(match self {
            _ if needs_manage && *stage == Stage::Managing => view.wait_minutes(1)?,
            _ if needs_manage && node.has_instance() => {
                return Err(Failure::skipped(
                    "it belongs to an instance or an allocation",
                ));
            }
            _ if needs_manage => Step::Send(Request::verb(Verb::Manage), Stage::Managing),
            Self::Begin(reason) => {
                let reason = reason.map(|text| add("/retired_reason", json!(text)));
                let patch = [add("/retired", json!(true))].into_iter().chain(reason);
                Step::Send(Request::Patch(patch.collect()), Stage::Ended)
            }
            Self::End => Step::Send(
                Request::Patch(json!([add("/retired", json!(false))])),
                Stage::Ended,
            ),
            Self::Remove { .. } => Step::Send(Request::Delete, Stage::Ended),
        })
    }
}
