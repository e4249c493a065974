//! The invariants of runs with nova-compute. What people wanted comes from their requests, and what
//! happened from the machines. baton's records only link a command to its request.

use super::{moment, short};
use crate::farm::Machine;
use crate::oracle::Version;
use crate::workload::{ClientRequest, ClientResult};
use crate::world::World;
use crate::world::nova_compute::{NovaCompute, SentRequest};
use crate::world::process::instance_of;
use baton_model::machine::PowerReading;
use baton_model::node::power::PowerState;

/// How long after its sending a request with an unknown outcome can still be accepted: two pauses
/// of 5 s, the wait for the node's lock, and an election.
const UNKNOWN_MS: u64 = 15_000;

/// A request for a power state, and the period in which baton can have accepted it.
struct Request {
    state: PowerState,
    from: u64,
    until: u64,
    is_accepted: bool,
}

/// While Nova can be read, no stop by its comparison switches off a machine that nobody wants off.
pub(super) fn kept_on(world: &World) -> Vec<String> {
    let Some(nova) = &world.nova_compute else {
        return Vec::new();
    };
    let history = world.oracle().nodes();
    let mut wrong = Vec::new();
    for machine in world.farm().machines() {
        let versions = history.get(&machine.node).map_or(&[][..], Vec::as_slice);
        let requests = requests(world, nova, &machine);
        for switch in machine.switches.iter().filter(|switch| !switch.is_on) {
            let Some(command) = switch.command else {
                continue;
            };
            let stop = request_at(nova, versions, command.sent).filter(|one| is_judged(one));
            if let Some(stop) = stop.filter(|_| !may_be_wanted_off(&requests, command.sent)) {
                wrong.push(format!(
                    "machine {}, which nobody wanted off, went off at {} for the `{}` that Nova's comparison requested at {}",
                    short(machine.node),
                    moment(switch.at),
                    stop.request,
                    moment(stop.sent)
                ));
            }
        }
    }
    wrong
}

/// baton may take any other stop for a tenant's.
const fn is_judged(request: &SentRequest) -> bool {
    request.is_by_comparison && request.is_nova_readable
}

/// Returns Nova's request for which the node was locked at this time.
fn request_at<'a>(nova: &'a NovaCompute, versions: &[Version], at: u64) -> Option<&'a SentRequest> {
    let version = versions.iter().rfind(|version| version.at <= at)?;
    let record = version.record.as_ref()?;
    nova.request_of(record.id, record.intent.as_ref()?, at)
}

/// Returns the requests of operators and tenants. A machine that is off at first counts as stopped.
fn requests(world: &World, nova: &NovaCompute, machine: &Machine) -> Vec<Request> {
    let first = machine.switches.first().filter(|first| !first.is_on);
    let mut requests = Vec::from_iter(first.map(|_| Request {
        state: PowerState::Off,
        from: 0,
        until: 0,
        is_accepted: true,
    }));
    let mut add = |state, from, accepted: Option<u64>| {
        requests.push(Request {
            state,
            from,
            until: accepted.unwrap_or(from + UNKNOWN_MS),
            is_accepted: accepted.is_some(),
        });
    };
    let calls = world.workload.history().all();
    for call in calls.values().filter(|call| call.node == machine.node) {
        if let ClientRequest::Power(request) = call.request {
            match call.result {
                Some((_, ClientResult::Refused(_))) => {}
                Some((at, ClientResult::Done(_))) => add(request.target(), call.from, Some(at)),
                _ => add(request.target(), call.from, None),
            }
        }
    }
    let of_nova = nova.requests.iter().filter(|one| one.node == machine.node);
    for one in of_nova.filter(|one| !is_judged(one)) {
        match one.response {
            Some((_, 400..500)) => {}
            Some((at, 202)) => add(one.request.target(), one.sent, Some(at)),
            _ => add(one.request.target(), one.sent, None),
        }
    }
    requests
}

/// Whether there is a stop before `at` that no accepted start has certainly followed by then.
fn may_be_wanted_off(requests: &[Request], at: u64) -> bool {
    let is_start =
        |one: &&Request| one.state == PowerState::On && one.is_accepted && one.until < at;
    let started = requests.iter().filter(is_start).map(|one| one.from).max();
    requests.iter().any(|one| {
        one.state == PowerState::Off && one.from <= at && one.until >= started.unwrap_or(0)
    })
}

/// Describes each server whose `vm_state` does not show its machine. A server in the state `error`
/// waits for its tenant, and a held machine that is unexpectedly on waits for an operator.
pub(crate) fn differences(world: &World) -> Vec<String> {
    let nodes = world.workload.nodes().iter();
    let nodes = nodes.filter(|_| world.nova_compute.is_some());
    let differing = nodes.filter_map(|(node, address)| {
        let reading = world.farm().with_machine(address, Machine::reading)?;
        let is_on = reading != PowerReading::Off;
        let server = world
            .nova()
            .with_servers(|servers| Some(servers.get(&instance_of(*node))?.record.clone()));
        let record = world.oracle().newest(*node)?;
        let is_right = server
            .as_ref()
            .is_some_and(|one| one.is_on() != Some(!is_on))
            || is_on && record.is_held_expecting(PowerState::Off);
        let name = short(*node);
        (!is_right).then(|| format!("machine {name} is {reading:?}, and Nova has {server:?}"))
    });
    differing.collect()
}
