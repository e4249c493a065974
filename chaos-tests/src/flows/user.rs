//! The simulated users. Each has one machine, starts one provisioning operation ("flow") after
//! another, and interrupts some of these flows.
//!
//! After fault injection has ended, the users start no more flows. They only do what the manual
//! tells an operator to do: end maintenance, and break a node's lock if baton waits for a firmware
//! or RAID job that never reached the BMC.

use super::perform::{Action, Failure, perform};
use super::{Ending, Fleet, FlowMachine, Kind};
use crate::trace::{Trace, short};
use crate::world::net::Host;
use crate::world::process::{Conductor, Process};
use baton_flows::judge::Ticket;
use baton_flows::nodes::instance_info;
use baton_flows::requests::{power, verb};
use baton_flows::rng::Rng;
use baton_model::command::{Command, EditNode};
use baton_model::ids::RequestId;
use baton_model::json::Json;
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::{Caller, PowerRequest};
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::port::node::NodeRequest;
use std::collections::BTreeMap;
use tokio::sync::oneshot::{self, error::TryRecvError};
use uuid::Uuid;

/// The delay between two polls of the node, and before a retry, in milliseconds.
const PAUSE_MS: (u64, u64) = (200, 1200);

/// The timeout of a request. It is longer than waiting for the node's lock plus committing the
/// request to the Raft log.
const TIMEOUT_MS: u64 = 9_000;

/// The maximum number of attempts of one request. It is enough to outlast a takeover of the node by
/// another conductor, and a Raft election.
const ATTEMPTS_MAX: u32 = 6;

/// The probability of an interruption each time the user polls a node whose flow is running. With
/// this value, about a third of the flows are interrupted.
const INTERRUPTS_PERCENT: u64 = 3;

/// The chance at each decision that another tool begins an update: about one in a minute.
const FOREIGN_UPDATES_PERCENT: u64 = 1;

/// The minimum duration of a maintenance. After this time, no job that the previous holder of the
/// node's lock has sent can still reach the BMC.
const MAINTENANCE_MS: u64 = 2_000;

/// A request that has not succeeded yet.
struct Pending {
    name: &'static str,
    id: RequestId,
    action: Action,
    ticket: Ticket,
    attempts: u32,
    /// Whether an attempt has had no definite response.
    is_in_doubt: bool,
    /// The response to the running attempt, and its deadline.
    response: Option<(oneshot::Receiver<Result<(), Failure>>, u64)>,
}

struct User {
    randomness: Rng,
    /// Whether this user waits before starting the next flow. The user then waits until the
    /// previous flow is cleaned up, any delayed Neutron or Cinder request has arrived, and baton
    /// has repaired its effect. A new flow would change the networks, and so hide a missing repair.
    is_patient: bool,
    next_at: u64,
    pending: Option<Pending>,
    maintenance_ends: Option<u64>,
}

/// The simulated users of all machines that run flows.
pub struct Users {
    /// How often each kind of request has succeeded. Requests that start a flow are not counted.
    pub done: BTreeMap<&'static str, u64>,
    users: Vec<User>,
    requests: u64,
    randomness: Rng,
    trace: Trace,
}

impl Users {
    /// The users of `count` machines.
    #[must_use]
    pub fn new(mut randomness: Rng, trace: Trace, count: u64) -> Self {
        let user = |number| User {
            randomness: randomness.child(&format!("user {number}")),
            is_patient: randomness.chance(67),
            next_at: 0,
            pending: None,
            maintenance_ends: None,
        };
        Self {
            done: BTreeMap::new(),
            users: (0..count).map(user).collect(),
            requests: 0,
            randomness,
            trace,
        }
    }

    /// Whether no request is pending.
    #[must_use]
    pub fn are_idle(&self) -> bool {
        self.users.iter().all(|user| user.pending.is_none())
    }

    /// Sends the requests and heartbeats that are due, each to a random conductor. Flows are
    /// started and interrupted only if `work` is true.
    pub fn tick(&mut self, fleet: &Fleet, processes: &BTreeMap<Host, Process>, work: bool) {
        let now = self.trace.now();
        for (index, machine) in fleet.inner().machines.iter_mut().enumerate() {
            let node = machine.node().id;
            if let Some(heartbeat) = machine.heartbeat.take()
                && let Some((_, process, conductor)) = any(processes, &mut self.randomness)
            {
                let (id, request) = (RequestId("".into()), NodeRequest::Heartbeat(heartbeat));
                // Errors are ignored, because the agent sends another heartbeat later.
                process.spawn(async move {
                    drop(perform(&conductor, node, id, Action::Request(request)).await);
                });
            }
            let Some(user) = self.users.get_mut(index).filter(|user| now >= user.next_at) else {
                continue;
            };
            user.next_at = now + user.randomness.between(PAUSE_MS.0, PAUSE_MS.1);
            if let Some(name) = user.take_response(now, machine, &self.trace)
                && Kind::ALL.iter().all(|kind| kind.name() != name)
            {
                *self.done.entry(name).or_default() += 1;
            }
            if user.pending.is_none() {
                self.requests += 1;
                let id = RequestId(format!("flow-{}", self.requests).into());
                let decision = user.decide(now, machine, &id, work);
                user.pending = decision.map(|(name, action)| Pending {
                    name,
                    id,
                    ticket: machine.send(action.meaning()),
                    action,
                    attempts: 0,
                    is_in_doubt: false,
                    response: None,
                });
            }
            if let Some(pending) = user.pending.as_mut().filter(|one| one.response.is_none())
                && let Some((host, process, conductor)) = any(processes, &mut self.randomness)
            {
                let (id, action) = (pending.id.clone(), pending.action.clone());
                self.trace.log(format_args!(
                    "request {} to conductor {host}: {} {}",
                    id.0,
                    pending.name,
                    short(node)
                ));
                let (reply, response) = oneshot::channel();
                pending.attempts += 1;
                pending.response = Some((response, now + TIMEOUT_MS));
                process.spawn(async move {
                    drop(reply.send(perform(&conductor, node, id, action).await));
                });
            }
        }
    }
}

/// Picks a random conductor process. Returns `None` if that process has not finished starting.
fn any<'a>(
    processes: &'a BTreeMap<Host, Process>,
    chance: &mut Rng,
) -> Option<(Host, &'a Process, Conductor)> {
    let all: Vec<_> = processes.iter().collect();
    let (host, process) = *chance.pick(&all)?;
    Some((*host, process, process.conductor()?))
}

type Decision = (&'static str, Action);

fn edit(name: &'static str, node: &NodeRecord, edits: Vec<NodeEdit>) -> Decision {
    let edit = EditNode {
        node: node.id,
        expect: Some(node.revision),
        edits,
    };
    (name, Action::Propose(Box::new(Command::NodeEdit(edit))))
}

fn maintenance(name: &'static str, node: &NodeRecord, on: bool) -> Decision {
    edit(name, node, vec![NodeEdit::Maintenance { on, reason: None }])
}

impl User {
    /// Ends the running attempt, if it has a response or has timed out. Returns the name of the
    /// request if it has succeeded.
    fn take_response(
        &mut self,
        now: u64,
        machine: &mut FlowMachine,
        trace: &Trace,
    ) -> Option<&'static str> {
        let pending = self.pending.as_mut()?;
        let (response, deadline) = pending.response.as_mut()?;
        let result = match response.try_recv() {
            Ok(result) => result,
            Err(TryRecvError::Empty) if now < *deadline => return None,
            Err(_) => Err(Failure::Unknown("no response".to_owned())),
        };
        pending.response = None;
        let (text, is_retried) = match &result {
            Ok(()) => ("accepted", false),
            Err(Failure::Conflict(text) | Failure::Unknown(text)) => {
                (text.as_str(), pending.attempts < ATTEMPTS_MAX)
            }
            Err(Failure::Refused(text)) => (text.as_str(), false),
        };
        let (id, name) = (&pending.id.0, pending.name);
        trace.log(format_args!("request {id} ({name}) is answered: {text}"));
        pending.is_in_doubt |= matches!(result, Err(Failure::Unknown(_)));
        if let Some(ended) = self.pending.take_if(|_| !is_retried) {
            let ending = match result {
                Ok(()) => Ending::Succeeded,
                Err(_) if ended.is_in_doubt => Ending::Lost,
                Err(_) => Ending::Refused,
            };
            machine.end(ended.ticket, ending);
        }
        result.is_ok().then_some(name)
    }

    fn decide(
        &mut self,
        now: u64,
        machine: &mut FlowMachine,
        id: &RequestId,
        works: bool,
    ) -> Option<Decision> {
        let node = machine.node().clone();
        if !machine.is_enrolled() {
            let create = Command::NodeCreate(Box::new(NodeRecord::clone(&node)));
            return Some(("enrolment", Action::Propose(Box::new(create))));
        }
        let state = node.provision_state;
        // End the maintenance, unless baton has set it for a power fault. baton ends that kind of
        // maintenance by itself.
        if node.maintenance && node.fault != Some(Fault::Power) {
            let ends = *self.maintenance_ends.get_or_insert(now + MAINTENANCE_MS);
            if ends <= now && !machine.is_writing() {
                self.maintenance_ends = None;
                return Some(maintenance("end of maintenance", &node, false));
            }
        } else {
            self.maintenance_ends = None;
        }
        if works && self.randomness.chance(FOREIGN_UPDATES_PERCENT) {
            machine.begin_foreign_update();
        }
        if !works || machine.is_stopped_for_update() {
            return None;
        }
        if node.is_locked() || state.is_working() || state.is_waiting() {
            let interrupts = self.randomness.chance(INTERRUPTS_PERCENT);
            return interrupts.then(|| self.interruption(&node));
        }
        let is_settled = machine.settle() && machine.held_until + PAUSE_MS.1 < now;
        if !is_settled && self.is_patient || node.maintenance {
            return None;
        }
        self.next_flow(machine, id)
    }

    fn interruption(&mut self, node: &NodeRecord) -> Decision {
        // Outside the waiting states, baton refuses most requests, so only the first four choices
        // are used there.
        let choices = if node.provision_state.is_waiting() {
            8
        } else {
            4
        };
        match self.randomness.below(choices) {
            0 | 1 => ("broken lock", Action::BreakLock),
            2 => maintenance("maintenance", node, true),
            3 | 4 => self.power(),
            _ => ("abort", Action::Request(verb(Verb::Abort))),
        }
    }

    fn power(&mut self) -> Decision {
        let all = [PowerRequest::On, PowerRequest::Off, PowerRequest::Reboot];
        let request = self
            .randomness
            .pick(&all)
            .copied()
            .unwrap_or(PowerRequest::On);
        ("power", Action::Request(power(request, Caller::Operator)))
    }

    fn next_flow(&mut self, machine: &mut FlowMachine, id: &RequestId) -> Option<Decision> {
        let node = machine.node().clone();
        let state = node.provision_state;
        // Adoption does not reboot the machine, so an `active` machine can still run the ramdisk.
        // The user then reboots it into the instance.
        if state == State::Active && machine.runs_ramdisk() {
            let reboot = power(PowerRequest::Reboot, Caller::Operator);
            return Some(("power", Action::Request(reboot)));
        }
        if self.randomness.chance(10) {
            return Some(self.power());
        }
        if state == State::ServiceFailed && self.randomness.chance(30) {
            return Some(("abort", Action::Request(verb(Verb::Abort))));
        }
        let is_taken = state == State::Available && node.instance_uuid.is_some();
        if state.after(Verb::Manage).is_some() && !is_taken && self.randomness.chance(50) {
            return Some(("manage", Action::Request(verb(Verb::Manage))));
        }
        let instance = NodeEdit::InstanceInfo(instance_info(&node));
        if state == State::Available && !is_taken {
            let tenant =
                NodeEdit::InstanceUuid(Some(Uuid::from_u64_pair(0, self.randomness.bits())));
            return Some(edit("instance", &node, vec![tenant, instance]));
        }
        if node.instance_info == Json::EMPTY && !node.interfaces.has_volumes() {
            // An adoption needs `instance_info`.
            return Some(edit("instance", &node, vec![instance]));
        }
        let possible = Kind::ALL.into_iter().filter(|kind| kind.is_possible(&node));
        let kind = *self.randomness.pick(&possible.collect::<Vec<_>>())?;
        machine.requested.insert(id.clone(), kind);
        Some((kind.name(), Action::Request(kind.request(state))))
    }
}
