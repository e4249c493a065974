//! Inspects a machine, and leaves its provision state and its power as they were.

use crate::backend::{Request, Response};
use crate::kind::{Failure, Kind, Next, Step, View, check_in_service, skip_unless_allowed};
use crate::retry::Retries;
use baton_model::hardware::InspectInterface;
use baton_model::level::Feature;
use baton_model::machine::{Call, CallResponse, PowerReading};
use baton_model::node::power::PowerState;
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::ramdisk::{
    ENDS_AVAILABLE, ENDS_OFF, Ramdisk, SPARES_SYSTEM, inspection_has,
};
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::Action;
use serde_json::Map;

const RUNS_SYSTEM: &str = "it is on, and does not run the deploy agent; switch it off with `baton power off NAME`, or give it the inspect interface `redfish`";

pub(crate) struct Inspect;

#[derive(Clone, Copy)]
pub(crate) enum Stage {
    Nothing,
    /// The node was `available`, and its machine was off or not.
    Managed {
        is_off: bool,
    },
    Inspecting,
}

/// Whether the response to `ReadPower` says that the machine is off.
pub(super) fn is_off(response: &Response) -> bool {
    matches!(response, Response::Machine(response) if matches!(&**response, CallResponse::Power(read) if read.power == PowerReading::Off))
}

/// Leaves a machine alone that must not be inspected, by its record.
pub(crate) fn check(view: &View<'_>) -> Result<(), Failure> {
    let node = view.node;
    let state = node.provision_state;
    let reason = match state {
        _ if !view.state.has(Feature::FleetInspections) => {
            "this needs feature level 10; finish the upgrade of all conductors".to_owned()
        }
        State::Inspecting | State::InspectWait => return Ok(()),
        _ if node.has_instance() => {
            "it has an instance or an allocation; inspect it after `baton release NAME`".to_owned()
        }
        State::Enroll => "it is not verified; `baton enroll` does that, and inspects it".to_owned(),
        _ if node.interfaces.inspect == InspectInterface::NoInspect => {
            "it has the inspect interface `no-inspect`; set `agent` or `redfish`".to_owned()
        }
        _ if uses_agent(node)
            && node.power_state == Some(PowerState::On)
            && !may_run_agent(node) =>
        {
            RUNS_SYSTEM.to_owned()
        }
        State::Available | State::Manageable | State::InspectFailed => {
            check_in_service(node)?;
            return skip_unless_allowed(node, Action::Provision(Verb::Inspect));
        }
        _ => format!("it is {state}; inspect it when it is available or manageable"),
    };
    Err(Failure::skipped(reason))
}

fn uses_agent(node: &NodeRecord) -> bool {
    node.interfaces.inspect == InspectInterface::Agent
}

/// The node's conductor also asks for a recent heartbeat before it restarts the machine.
fn may_run_agent(node: &NodeRecord) -> bool {
    Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.url.is_some())
}

fn request(is_off: bool, was_available: bool) -> Step<Stage> {
    let all = [
        (SPARES_SYSTEM, true),
        (ENDS_OFF, is_off),
        (ENDS_AVAILABLE, was_available),
    ];
    let given = all.into_iter().filter(|(_, is_given)| *is_given);
    let arguments = Map::from_iter(given.map(|(key, _)| (key.to_owned(), true.into())));
    Step::Send(
        Request::Provision(Verb::Inspect, arguments),
        Stage::Inspecting,
    )
}

impl Kind for Inspect {
    type Stage = Stage;
    const FIRST: Stage = Stage::Nothing;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, stage: &Stage, view: &View<'_>) -> Next<Stage> {
        let node = view.node;
        let state = node.provision_state;
        let is_inspecting = matches!(state, State::Inspecting | State::InspectWait);
        match *stage {
            // An earlier run has begun it.
            Stage::Nothing if is_inspecting => return Ok(Step::Enter(Stage::Inspecting)),
            Stage::Nothing => check(view)?,
            Stage::Managed { is_off } => return Ok(request(is_off, true)),
            Stage::Inspecting if is_inspecting => return view.wait_for("inspecting"),
            Stage::Inspecting if state == State::InspectFailed => {
                return Err(node.last_error.as_deref().unwrap_or(state.as_str()).into());
            }
            Stage::Inspecting => return Ok(Step::Done),
        }
        // The recorded power state can be a minute old.
        let is_off = match view.response {
            _ if !uses_agent(node) => false,
            None => return Ok(Step::Ask(Request::Ask(Call::ReadPower))),
            Some(response) if is_off(response) => true,
            Some(_) if may_run_agent(node) => false,
            Some(_) => return Err(Failure::skipped(RUNS_SYSTEM)),
        };
        Ok(match state {
            State::Available => Step::Send(Request::verb(Verb::Manage), Stage::Managed { is_off }),
            _ => request(
                is_off,
                state == State::InspectFailed && inspection_has(node, ENDS_AVAILABLE),
            ),
        })
    }

    /// Only the inspection makes the node `available` again.
    fn outlasts_client(stage: &Stage) -> bool {
        matches!(stage, Stage::Managed { .. })
    }
}
