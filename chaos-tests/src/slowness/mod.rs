//! The search for faults of a slow cluster. Each seed makes disks, links or CPUs slow, while
//! clients request work and an operator stops machines. The checks look at the machines.

mod checks;
mod client;
mod fault;
pub(crate) mod planted;

use self::client::{Client, Work};
use self::fault::{Fault, Resource, Scope};
use crate::invariants::Violation;
use crate::operations::{self, Action, Attempt, Interference};
use crate::plan::Plan;
use crate::plant::Plant;
use crate::world::World;
use baton_flows::rng::Rng;
use baton_model::command::Session;
use baton_model::ids::NodeId;
use baton_model::node::provision::ProvisionState;

/// How long a lasting fault lasts at most: enough for a deployment whose commits take 4 s each.
const PROGRESS_LIMIT_MS: u64 = 240_000;

/// The length of a lasting fault that allows no progress: longer than baton follows a request.
const OUTAGE_MS: u64 = 75_000;

/// The interval at which the clients act.
const POLL_MS: u64 = 20;

/// Requests begin up to this long before and after the fault, which so meets every stage of work.
const SPREAD_MS: u64 = 4000;

/// With as many busy machines, each conductor is likely to manage a stopped one.
const IDLE_MACHINES: usize = 3;

/// The work of the machines that are stopped is accepted before the fault, and so before the stop.
const HEAD_START_MS: u64 = 500;

struct Run {
    fault: Fault,
    fault_at: u64,
    clients: Vec<Client>,
    /// The clients whose work the emergency stop interrupts.
    interrupted: Vec<Client>,
    /// The machines of the emergency stop.
    stopped: Vec<NodeId>,
    stop_at: u64,
    stops: Vec<Attempt>,
    /// The sessions at the start of the fault.
    sessions: Vec<Session>,
}

/// Runs one fault and ends it. The error names a step of the preparation that has failed.
pub(crate) fn run(world: &mut World, plan: Plan) -> Result<Vec<Violation>, String> {
    let mut run = Run::new(world, &mut Rng::seeded(plan.seed).child("slowness"))?;
    let limit_ms = if run.fault.allows_progress() {
        PROGRESS_LIMIT_MS
    } else {
        OUTAGE_MS
    };
    let is_in_time = world.wait(SPREAD_MS + limit_ms, 1, |world| {
        if let Some(elapsed_ms) = world.now().checked_sub(run.fault_at) {
            run.inject(world, elapsed_ms);
        }
        world.now().is_multiple_of(POLL_MS) && run.poll(world)
    });
    run.fault.end(world);
    world.trace().log("NEMESIS ends the slowness");
    world.wait(PROGRESS_LIMIT_MS, POLL_MS, |world| run.poll(world));
    Ok(checks::all(world, &run, is_in_time))
}

impl Run {
    fn new(world: &mut World, random: &mut Rng) -> Result<Self, String> {
        use Work::{Deploy, Firmware, Reboot, Rebuild};
        operations::prepare(world)?;
        let work = [
            Reboot, Reboot, Reboot, Reboot, Rebuild, Deploy, Firmware, Firmware,
        ];
        let clients = work.into_iter().map(|work| Client::new(world, work));
        let mut clients = clients.collect::<Result<Vec<_>, _>>()?;
        let add = |_| Ok(operations::add(world, Action::Emergency, ProvisionState::Active)?.id);
        let mut stopped = (0..IDLE_MACHINES)
            .map(add)
            .collect::<Result<Vec<_>, String>>()?;
        let interrupted = [Reboot, Reboot, Rebuild]
            .into_iter()
            .map(|work| Client::new(world, work));
        let mut interrupted = interrupted.collect::<Result<Vec<_>, _>>()?;
        for client in &mut clients {
            client.at = world.now() + random.below(2 * SPREAD_MS);
        }
        let fault_at = world.now() + SPREAD_MS;
        for client in &mut interrupted {
            client.at = fault_at - HEAD_START_MS;
            stopped.push(client.node);
        }
        Ok(Self {
            fault: Fault::draw(world, random),
            fault_at,
            clients,
            interrupted,
            stopped,
            stop_at: (fault_at + random.below(2 * SPREAD_MS)).next_multiple_of(POLL_MS),
            stops: Vec::new(),
            sessions: Vec::new(),
        })
    }

    fn inject(&mut self, world: &mut World, elapsed_ms: u64) {
        if elapsed_ms == 0 {
            world
                .trace()
                .log(format_args!("NEMESIS injects {:?}", self.fault));
            *world.nemesis.made.entry("slowness").or_default() += 1;
            let conductors = world.conductors().into_values();
            self.sessions = conductors.map(|one| one.actors.lease().session()).collect();
        }
        self.fault.tick(world, elapsed_ms);
    }

    /// Lets the clients and the operator act. Returns whether all are done.
    fn poll(&mut self, world: &World) -> bool {
        if world.now() == self.stop_at {
            let stop = match (self.fault.resource, self.fault.scope) {
                (Resource::Disk, Scope::All) if world.plant() != Plant::NeverAlone => {
                    Interference::StopWithoutMajority
                }
                _ => Interference::Stop,
            };
            let mut hosts = world.hosts().into_iter();
            let host = hosts.find(|host| !self.fault.hosts.contains(host));
            let attempt = |node: &NodeId| stop.attempt(world, host.unwrap_or(1), *node);
            self.stops = self.stopped.iter().map(attempt).collect();
        }
        self.stops.retain_mut(|stop| stop.poll(world).is_none());
        self.clients
            .iter_mut()
            .chain(&mut self.interrupted)
            .for_each(|client| client.tick(world));
        world.now() >= self.stop_at
            && self.stops.is_empty()
            && self.clients.iter().all(|client| client.is_done(world))
    }
}
