//! The ways to interrupt a provisioning flow (such as a deployment or a cleaning), and the outcome
//! that the manual promises after each interruption.
//!
//! The core is the code that decides what happens next with a node. An effect is an action that the
//! core requests, such as a call to the BMC or a proposal for the Raft log. Faults are injected at
//! a point: at an effect, or while the core waits.

use baton_engine::interface::{CallError, Effect, Input};
use baton_flows::invariants::{Invariant, Violation};
use baton_flows::requests::{power, verb};
use baton_flows::world::{LateCall, Point, Scenario, World};
use baton_model::hardware::PowerDriver;
use baton_model::ids::RequestId;
use baton_model::machine::{
    AgentCall, BmcCommand, BmcError, Call, Delivery, Flow, ProvisionCall, ProvisionError,
};
use baton_model::node::power::{Caller, PowerRequest};
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::Progress;
use baton_model::port::cluster::ProposeError;
use baton_model::port::node::NodeRequest;
use baton_model::settings::NodeSettings;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// The effect does not happen, and the core gets an error.
    Lost,
    /// The effect happens, but the core gets an error.
    NoReply,
    /// The BMC or the agent refuses the call permanently.
    Refused,
    /// The conductor dies before the effect.
    KillBefore,
    /// The conductor dies after the effect, but before it receives the response.
    KillAfter,
    /// Like `KillAfter`, but another conductor takes over so late that the machine has booted
    /// meanwhile. The machine's agent sends a heartbeat while the new conductor's first command is
    /// in flight.
    Outage,
    /// The conductor is paused, and its call arrives this many seconds after another conductor has
    /// taken over.
    Late(u64),
    /// An administrator forcibly releases ("breaks") the node's lock before the effect.
    BreakBefore,
    /// An administrator breaks the lock after the effect, and the user immediately tries to get the
    /// node back to `available`.
    BreakAfter,
    Abort,
    Undeploy,
    /// A power request of the operator.
    Power(PowerRequest),
    /// Somebody switches a booting machine off at the rack.
    PowerButton,
    /// Another tool updates firmware, and then restarts the BMC.
    ForeignUpdate,
    /// The node is in maintenance for half a minute. Meanwhile its steps pause if `pauses` is true,
    /// and fail otherwise.
    Maintenance {
        pauses: bool,
    },
}

/// The outcome that the manual promises for an interrupted flow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Promise {
    /// The flow ends as it does without an interruption.
    Completes,
    /// The node reaches a stable state; if the flow fails, `last_error` has the reason.
    MayFail,
}

impl Fault {
    pub(crate) const ALL: [Self; 19] = [
        Self::Lost,
        Self::NoReply,
        Self::Refused,
        Self::KillBefore,
        Self::KillAfter,
        Self::Outage,
        Self::Late(0),
        Self::Late(6),
        Self::Late(90),
        Self::BreakBefore,
        Self::BreakAfter,
        Self::Abort,
        Self::Undeploy,
        Self::Power(PowerRequest::Off),
        Self::Power(PowerRequest::Reboot),
        Self::PowerButton,
        Self::ForeignUpdate,
        Self::Maintenance { pauses: true },
        Self::Maintenance { pauses: false },
    ];

    /// Whether to inject this fault at this point. That is so if the fault can happen here, and if
    /// injecting it at a neighbouring point would not test the same thing.
    pub(crate) fn applies(self, node: &NodeRecord, point: &Point) -> bool {
        let call = call_of(point);
        let is_proposal = matches!(point, Point::Effect(Effect::Propose { .. }));
        let changes = is_proposal || call.is_some_and(Call::needs_lease);
        // A user's request can interrupt the flow only at a proposal or in a waiting state. At any
        // other point, the request is just refused or waits for the node's lock.
        let meets_request = is_proposal || node.provision_state.is_waiting();
        match self {
            Self::Lost => is_proposal || call.is_some(),
            Self::Refused => call.is_some(),
            Self::NoReply | Self::KillAfter | Self::Outage => changes,
            Self::Late(_) => changes && !is_proposal,
            Self::KillBefore => !changes || is_proposal,
            Self::BreakBefore | Self::BreakAfter => node.is_locked(),
            Self::Maintenance { .. } => true,
            Self::Abort | Self::Undeploy | Self::Power(_) => meets_request,
            Self::ForeignUpdate => call.is_some() && PowerDriver::of(node) == PowerDriver::Redfish,
            Self::PowerButton => *point == Point::Wait && Ramdisk::is_awaited(node),
        }
    }

    /// Injects this fault at `point`, and advances the simulation past that point.
    pub(crate) fn inject(self, world: &mut World, point: Point) -> Result<Promise, Violation> {
        world.log(|| format!("!!! {self:?}"));
        let call = call_of(&point).cloned();
        let mut promise = Promise::MayFail;
        match (self, point) {
            (Self::Lost | Self::NoReply | Self::Refused, Point::Effect(effect)) => {
                let response = self.error(world, &effect);
                if self == Self::NoReply {
                    world.perform(effect);
                }
                promise = match &call {
                    _ if self == Self::Refused => Promise::MayFail,
                    Some(call) => after_lost_response(call, self == Self::NoReply),
                    // The conductor does not know whether its proposal was committed. So it resumes
                    // the flow from the stored record, as a new conductor would after a takeover.
                    None => after_takeover(world),
                };
                world.deliver(response);
            }
            (Self::KillBefore | Self::KillAfter | Self::Outage | Self::Late(_), point) => {
                if let (Self::KillAfter | Self::Outage, Point::Effect(effect)) = (self, point) {
                    world.perform(effect);
                }
                if let (Self::Late(seconds), Some(call)) = (self, call) {
                    let delay = Duration::from_secs(seconds);
                    let (arrives, node) = (world.now + delay, world.node().clone());
                    world.late = Some(LateCall {
                        arrives,
                        call,
                        node,
                    });
                    // Wait `delay` for the late call to arrive, and at most `delay` again for baton
                    // to repair its effect.
                    world.keep_busy(delay * 2);
                }
                promise = after_takeover(world);
                if self == Self::Outage {
                    world.outage(Duration::from_secs(10));
                    world.heartbeat_races = true;
                    if world.node().provision_state.is_waiting() && !world.operator.is_done() {
                        // The node might leave the waiting state before the user's next request is
                        // accepted.
                        promise = Promise::MayFail;
                    }
                }
                world.take_over();
            }
            (Self::BreakBefore, point) => {
                break_lock(world)?;
                world.pass(point);
            }
            (_, point) => {
                let response = match point {
                    Point::Effect(effect) => Some(world.perform(effect)),
                    Point::Wait => None,
                };
                promise = self.act(world)?;
                if let Some(response) = response {
                    world.deliver(response);
                }
            }
        }
        Ok(promise)
    }

    /// Runs the scenario until the first command that matches, and injects this fault there.
    pub(crate) fn at_command(self, scenario: &Scenario, matches: fn(&BmcCommand) -> bool) -> World {
        let mut world = World::new(scenario);
        loop {
            let point = world.next_point().expect("the command is sent");
            if matches!(call_of(&point), Some(Call::Send { command, .. }) if matches(command)) {
                self.inject(&mut world, point).expect("no violation");
                return world;
            }
            world.pass(point);
        }
    }

    /// Performs a person's action between an effect and its response.
    fn act(self, world: &mut World) -> Result<Promise, Violation> {
        let mut request = |request: NodeRequest| {
            world.operator.abandon_script();
            world.keep_busy(Duration::ZERO);
            world.request(RequestId("req-interruption".into()), request);
        };
        match self {
            Self::Abort => request(verb(Verb::Abort)),
            Self::Undeploy => {
                request(verb(Verb::Delete));
                // The cleaning that follows the undeployment would pause while the node is in
                // maintenance.
                world.operator.ends_maintenance = true;
            }
            Self::Power(action) => request(power(action, Caller::Operator)),
            Self::PowerButton => world.machine.switch_off_by_hand(),
            Self::ForeignUpdate => {
                // With a timeout of zero, baton does not ask the BMC.
                if !world.settings.safeguards.update_timeout.is_zero() {
                    world.machine.begin_foreign_update(false);
                }
                return Ok(Promise::Completes);
            }
            Self::BreakAfter => {
                break_lock(world)?;
                world.recover();
            }
            Self::Maintenance { pauses } => {
                world.settings = Arc::new(NodeSettings {
                    pauses,
                    ..NodeSettings::clone(&world.settings)
                });
                if !world.node().maintenance {
                    world.set_maintenance(true);
                    world.operator.maintenance_ends = Some(world.now + Duration::from_secs(30));
                }
                if pauses {
                    return Ok(Promise::Completes);
                }
            }
            _ => unreachable!("{self:?} is no act of a person"),
        }
        Ok(Promise::MayFail)
    }

    fn error(self, world: &mut World, effect: &Effect) -> Input {
        let (ticket, call) = match effect {
            Effect::Call { ticket, call, .. } => (*ticket, call),
            Effect::Propose { ticket, .. } => {
                let (ticket, reason) = (*ticket, "no response".into());
                let result = Err(ProposeError::Unknown { reason });
                return Input::Proposed { ticket, result };
            }
            other => unreachable!("{other:?} cannot be lost"),
        };
        let error: CallError = match (call, self) {
            (Call::Provision(_), Self::Refused) => {
                ProvisionError::permanent("it is refused").into()
            }
            (Call::Provision(_), _) => ProvisionError::transient("no response").into(),
            (_, Self::Refused) => world.machine.decline(call).into(),
            _ => CallError::Bmc(BmcError::Silent {
                bmc: "fake".into(),
                operation: call.operation(),
                within: Duration::ZERO,
                attempts: 1,
                cause: Default::default(),
                delivery: Delivery::Unknown,
            }),
        };
        Input::Response {
            ticket,
            result: Err(error),
            rtt: Duration::ZERO,
        }
    }
}

const fn call_of(point: &Point) -> Option<&Call> {
    match point {
        Point::Effect(Effect::Call { call, .. }) => Some(call),
        _ => None,
    }
}

/// Breaks the node's lock. If a provisioning operation held the lock, checks that the Raft log
/// entry that broke the lock has also ended that operation.
fn break_lock(world: &mut World) -> Result<(), Violation> {
    let had_work = world.node().has_provision_lock();
    world.operator.abandon_script();
    world.break_lock();
    let node = world.node();
    let state = node.provision_state;
    let has_ended = (state.is_failed() || state == State::Enroll) && Ramdisk::of(node).is_none();
    Invariant::AtRest.ensure(
        !had_work || has_ended,
        format_args!("the node is '{state}' after its lock was broken"),
    )
}

fn running_step(node: &NodeRecord) -> Value {
    let flow = Flow::of(node.provision_state);
    let step = flow.and_then(|flow| Progress::of(node, flow).running().cloned());
    step.unwrap_or_default()
}

/// Whether the node record says that a job is being sent, and the BMC's lists cannot show that it
/// has arrived: it has not, or it is of a kind that has no task.
fn job_is_lost(world: &World) -> bool {
    let node = world.node();
    let write = node
        .intent
        .as_ref()
        .and_then(|intent| intent.write.as_ref());
    let Some(BmcCommand::Job(job)) = write.map(|write| &write.command) else {
        return false;
    };
    if node.provision_state == State::Verifying {
        return write.is_some_and(|write| !write.accepted);
    }
    let current = &running_step(node)["bmc_jobs"]["current"];
    current["id"] == job.0 && current["stage"] == "Send" && !world.machine.has_task_for(&job.1)
}

/// Returns what the manual promises when another conductor takes over the node. The flow completes,
/// unless it was in a step that cannot be repeated (`reboot`, `trigger_servicewait`) or had
/// announced a job of which the BMC shows nothing.
fn after_takeover(world: &World) -> Promise {
    let step = running_step(world.node());
    let is_repeatable = step["step"] != "reboot" && step["step"] != "trigger_servicewait";
    if is_repeatable && !job_is_lost(world) {
        Promise::Completes
    } else {
        Promise::MayFail
    }
}

/// Returns the promise for a call whose response is lost. baton retries the call and the flow
/// completes, with two exceptions: a BMC command that must not run twice and has no task, and the
/// rescue command, after which the agent no longer responds.
fn after_lost_response(call: &Call, has_arrived: bool) -> Promise {
    match call {
        Call::Send {
            command: BmcCommand::Job(job),
            ..
        } if has_arrived && job.1.writes() => Promise::Completes,
        // A login shows whether the BMC has the password.
        Call::Send {
            command: BmcCommand::SetPassword(_),
            ..
        } => Promise::Completes,
        Call::Send { command, .. } if !command.is_repeatable() => Promise::MayFail,
        Call::Provision(ProvisionCall::Agent(AgentCall::Rescue)) => Promise::MayFail,
        _ => Promise::Completes,
    }
}
