//! Provisioning flows (deployment, cleaning and so on) in the simulation: the fake machines of
//! `baton-flows`, the conductors' calls to these machines, and the simulated users who request the
//! flows.

mod kind;
mod machine;
mod perform;
mod port;
mod user;

pub use kind::Kind;
pub(crate) use machine::Ending;
pub use machine::{FlowMachine, Observed, Outcome};
pub use port::FleetPort;
pub use user::Users;

use crate::farm::{Farm, ProcessId, packet_delay};
use crate::oracle::Oracle;
use crate::timeline::Timeline;
use crate::trace::Trace;
use crate::world::net::Host;
use baton_flows::rng::Rng;
use baton_model::ids::NodeId;
use baton_model::machine::{BmcError, Call, CallResponse, ProvisionCall, ProvisionError};
use baton_model::node::record::NodeRecord;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;

/// Where the response to a call goes.
type Reply<E> = oneshot::Sender<Result<CallResponse, E>>;

/// A call for a machine.
enum Request {
    /// A call to the BMC, with the password for a login.
    Bmc(Call, Box<str>, Reply<BmcError>),
    /// A call to the agent or a service, with the sender's copy of the node record.
    Provision(Arc<NodeRecord>, ProvisionCall, Reply<ProvisionError>),
}

enum Packet {
    Request(NodeId, Request),
    Response(Response),
}

/// Hands a response to its caller.
type Response = Box<dyn FnOnce() + Send>;

/// A place in a conductor's code where the simulation can pause the conductor. A pause at a random
/// time would rarely hit this place.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Breakpoint {
    /// After the conductor has last checked its lease (its right to act), and before it sends a
    /// request to Neutron or Cinder.
    BeforeConnect,
    /// After the conductor has sent a firmware or RAID job, and before it has stored the BMC's
    /// response.
    AfterJob,
}

struct Inner {
    due: Timeline<(ProcessId, Packet)>,
    randomness: Rng,
    machines: Vec<FlowMachine>,
    /// The next conductor that reaches one of these points is paused for the given milliseconds.
    breakpoints: BTreeMap<Breakpoint, u64>,
    /// The pauses that the fault injector (`Nemesis`) has yet to start.
    pauses: Vec<(Host, u64)>,
}

/// The machines that run flows. Clones share their state.
#[derive(Clone)]
pub struct Fleet(Arc<Mutex<Inner>>);

impl Fleet {
    /// A fleet of `count` machines, none of which is enrolled yet.
    #[must_use]
    pub fn new(mut randomness: Rng, trace: &Trace, count: u64) -> Self {
        let machines = (0..count)
            .map(|number| FlowMachine::new(machine::node(number, &mut randomness), trace));
        Self(Arc::new(Mutex::new(Inner {
            due: Timeline::default(),
            machines: machines.collect(),
            randomness,
            breakpoints: BTreeMap::new(),
            pauses: Vec::new(),
        })))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a machine that has no user, and whose BMC checks passwords.
    pub(crate) fn add(&self, node: NodeRecord, trace: &Trace) {
        let machine = FlowMachine::new(node, trace).with_account();
        self.inner().machines.push(machine);
    }

    /// Calls `visit` with the machine of a node.
    ///
    /// # Panics
    /// The fleet has no such machine.
    pub fn with<R>(&self, node: NodeId, visit: impl FnOnce(&mut FlowMachine) -> R) -> R {
        let machines = &mut self.inner().machines;
        let machine = machines.iter_mut().find(|one| one.node().id == node);
        visit(machine.expect("the node is one of the fleet"))
    }

    /// Calls `read` with each machine and collects the results.
    pub fn each<R>(&self, read: impl FnMut(&FlowMachine) -> R) -> Vec<R> {
        self.inner().machines.iter().map(read).collect()
    }

    /// Advances all machines to `now`, and delivers the packets that are due. Machines change only
    /// in this function, and only after each machine's invariant `Checker` has seen all committed
    /// node records. So a `Checker` sees records and machine events in their true order.
    pub fn deliver(&self, now: u64, oracle: &Oracle, farm: &Farm) {
        let inner = &mut *self.inner();
        inner.due.advance(now);
        for machine in &mut inner.machines {
            machine.advance(now, oracle);
        }
        while let Some((conductor, packet)) = inner.due.take_due() {
            match packet {
                _ if farm.is_cut(conductor.host) => {}
                Packet::Request(node, request) => {
                    let machine = inner.machines.iter_mut().find(|one| one.node().id == node);
                    if let Some(machine) = machine
                        && let Some(response) = machine.call(conductor, request)
                    {
                        let delay_ms = machine.delay_ms;
                        inner.send(conductor, Packet::Response(response), delay_ms);
                    }
                }
                Packet::Response(respond) => respond(),
            }
        }
    }

    /// Makes a BMC stop responding, or respond again.
    pub fn set_silent(&self, address: &str, silent: bool) {
        let machines = &mut self.inner().machines;
        if let Some(machine) = machines.iter_mut().find(|one| one.address() == address) {
            machine.set_silent(silent);
        }
    }

    /// Requests a pause of the next conductor that reaches this point.
    pub fn set_breakpoint(&self, at: Breakpoint, for_ms: u64) {
        self.inner().breakpoints.insert(at, for_ms);
    }

    /// Removes all breakpoints and pending pauses.
    pub fn clear_breakpoints(&self) {
        let mut inner = self.inner();
        inner.breakpoints.clear();
        inner.pauses.clear();
    }

    /// A conductor that has to be paused now, and for how many milliseconds.
    #[must_use]
    pub fn take_pause(&self) -> Option<(Host, u64)> {
        self.inner().pauses.pop()
    }

    /// Reports that a conductor has reached `point`. If a breakpoint is set there, the conductor is
    /// paused from the simulation's next tick on.
    fn reach(&self, point: Breakpoint, host: Host, node: NodeId) {
        let inner = &mut *self.inner();
        let Some(for_ms) = inner.breakpoints.remove(&point) else {
            return;
        };
        inner.pauses.push((host, for_ms));
        for machine in inner
            .machines
            .iter_mut()
            .filter(|one| one.node().id == node)
        {
            machine.held_until = inner.due.now() + for_ms;
        }
    }

    fn node_at(&self, address: &str) -> Option<NodeId> {
        let inner = self.inner();
        let machine = inner.machines.iter().find(|one| one.address() == address);
        machine.map(|machine| machine.node().id)
    }

    fn send(&self, from: ProcessId, node: NodeId, request: Request) {
        self.inner().send(from, Packet::Request(node, request), 0);
    }
}

impl Inner {
    fn send(&mut self, conductor: ProcessId, packet: Packet, extra_ms: u64) {
        let delay = packet_delay(&mut self.randomness) + extra_ms;
        self.due.send(delay, (conductor, packet));
    }
}
