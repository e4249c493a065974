//! The simulated world: hosts with conductors, the network between them, machines, clients and a
//! fault injector (the nemesis), all on one clock.
//!
//! Time advances in ticks of one to ten milliseconds. In each tick the network and the farm (the
//! simulated BMCs) deliver the packets that are due, the nemesis and the clients act, and then
//! every running process executes for one tick, one after another on the same thread. Nothing else
//! runs, so the seed determines everything.

pub mod admin;
mod backup;
mod blocking;
pub mod clock;
mod hosts;
pub mod leases;
pub mod nemesis;
pub mod net;
pub mod nova_compute;
mod operators;
mod options;
pub mod process;
pub mod stream;

use crate::compute::Nova;
use crate::farm::Farm;
use crate::flows::{Fleet, Users};
use crate::oracle::Oracle;
use crate::plan::{BadDay, Plan};
use crate::plant::Plant;
use crate::settings;
use crate::trace::Trace;
use crate::workload::{ClientRequest, Workload};
use baton_cluster::kv::mem::MemDisk;
use baton_flows::rng::Rng;
use baton_model::ids::{ConductorId, NodeId};
use leases::Leases;
use nemesis::Nemesis;
use net::{Host, Net};
use nova_compute::NovaCompute;
use process::{Conductor, Process, SharedParts};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// With `Plant::AckBeforeSync`, only one in this many syncs of a disk is real.
const HONEST_SYNC_ONE_IN: u64 = 40;

/// The interval at which the simulated operators check that the hosts in `to_be_drained` are
/// drained.
const OPERATORS_POLL_MS: u64 = 250;

/// How long the service manager waits before it restarts a conductor that has exited.
const RESTART_MS: u64 = 500;

/// The state of a host that outlives its processes.
struct HostState {
    disk: MemDisk,
    boots: u64,
    /// The process is stopped, and has been since this moment.
    paused_since: Option<u64>,
}

/// The complete state of one simulation run.
pub struct World {
    now: u64,
    tick_ms: u64,
    randomness: Rng,
    hosts: BTreeMap<Host, HostState>,
    processes: BTreeMap<Host, Process>,
    shared: SharedParts,
    /// The clients.
    pub workload: Workload,
    /// The users of the machines that run provisioning flows, such as cleaning and deployment.
    pub users: Users,
    /// nova-compute, in the runs in which it calls the Bare Metal API.
    pub nova_compute: Option<NovaCompute>,
    /// The fault injector.
    pub nemesis: Nemesis,
    /// Whether a script causes faults of its own, of which the fault injector does not know.
    pub(crate) is_scripted: bool,
    /// Whether clients send requests.
    pub clients_work: bool,
    /// The hosts that operators want drained. The operators retry until the drain is committed.
    pub to_be_drained: BTreeSet<Host>,
    operators: Rng,
    /// When the service manager of a host starts its conductor again.
    restarts: BTreeMap<Host, u64>,
    /// Each request to remove a member holds a clone until it ends.
    removals: Arc<()>,
    leases: Leases,
}

impl World {
    /// The world of a plan. No conductor has started.
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        let (seed, hosts, machines, plant) =
            (plan.seed, plan.conductors, plan.machines, plan.plant);
        let chance = Rng::seeded(seed);
        let trace = Trace::default();
        trace.log(format_args!(
            "a world of {hosts} conductors and {machines} machines from seed {seed}, planted bug: {plant}"
        ));
        let fast_track = plan.has_fast_track();
        if fast_track {
            trace.log("conductors have fast_track");
        }
        let farm = Farm::new(chance.child("farm"), trace.clone());
        let workload = Workload::new(chance.child("workload"), trace.clone(), machines);
        let mut power = chance.child("power");
        for (node, address) in workload.nodes() {
            farm.add(address, *node, power.chance(50));
        }
        let hosts: BTreeMap<Host, HostState> = (1..=hosts)
            .map(|host| {
                let disk = MemDisk::default();
                if plant == Plant::AckBeforeSync {
                    disk.sync_only_every(HONEST_SYNC_ONE_IN);
                }
                let state = HostState {
                    disk,
                    boots: 0,
                    paused_since: None,
                };
                (host, state)
            })
            .collect();
        let has_nova = plan.bad_day == Some(BadDay::Nova);
        let has_api = matches!(plan.bad_day, Some(BadDay::Operations | BadDay::Slowness))
            || plan.protected_machines > 0;
        let around = SharedParts {
            net: Net::new(chance.child("network")),
            farm,
            fleet: Fleet::new(chance.child("fleet"), &trace, plan.flow_machines),
            fast_track,
            callback_timeout: match plan.bad_day {
                Some(BadDay::Slowness) => settings::LONG_CALLBACK_TIMEOUT,
                // As in production, no outage of the conductors outlasts it.
                _ => settings::CALLBACK_TIMEOUT.max(Duration::from_millis(plan.faults_ms + 15_000)),
            },
            admin_files: (has_api || has_nova)
                .then(|| Arc::new(tempfile::tempdir().expect("a temporary directory"))),
            race_window: if has_nova {
                settings::RACE_WINDOW
            } else {
                Duration::ZERO
            },
            read_back: (has_nova && seed.is_multiple_of(2)).then_some(settings::READ_BACK_AFTER),
            nova: Nova::new(chance.child("compute"), trace.clone()),
            oracle: Oracle::new(trace.clone()),
            trace: trace.clone(),
            plant,
            hosts: hosts.keys().copied().collect(),
        };
        let nemesis = Nemesis::new(chance.child("nemesis"), trace.clone(), plan.faults);
        Self {
            now: 0,
            tick_ms: plan.tick_ms,
            users: Users::new(chance.child("users"), trace, plan.flow_machines),
            nova_compute: has_nova.then(|| NovaCompute::new(chance.child("nova-compute"))),
            nemesis,
            is_scripted: plan.bad_day.is_some(),
            to_be_drained: BTreeSet::new(),
            operators: chance.child("operators"),
            restarts: BTreeMap::new(),
            removals: Arc::default(),
            leases: Leases::default(),
            randomness: chance,
            hosts,
            processes: BTreeMap::new(),
            shared: around,
            workload,
            clients_work: false,
        }
    }

    /// The world's time in milliseconds.
    #[must_use]
    pub const fn now(&self) -> u64 {
        self.now
    }

    /// Returns the trace of the run.
    #[must_use]
    pub const fn trace(&self) -> &Trace {
        &self.shared.trace
    }

    /// The deliberate bug that is enabled, if any.
    pub(crate) const fn plant(&self) -> Plant {
        self.shared.plant
    }

    /// The network.
    #[must_use]
    pub const fn net(&self) -> &Net {
        &self.shared.net
    }

    /// The machines that are only powered on and off.
    #[must_use]
    pub const fn farm(&self) -> &Farm {
        &self.shared.farm
    }

    /// The machines that run flows.
    #[must_use]
    pub const fn fleet(&self) -> &Fleet {
        &self.shared.fleet
    }

    /// The compute service.
    #[must_use]
    pub const fn nova(&self) -> &Nova {
        &self.shared.nova
    }

    /// Returns the oracle, which has the history of all commits.
    #[must_use]
    pub const fn oracle(&self) -> &Oracle {
        &self.shared.oracle
    }

    /// All hosts.
    #[must_use]
    pub fn hosts(&self) -> Vec<Host> {
        self.hosts.keys().copied().collect()
    }

    /// The processes that exist, including paused ones.
    #[must_use]
    pub const fn processes(&self) -> &BTreeMap<Host, Process> {
        &self.processes
    }

    /// The conductors that have started.
    #[must_use]
    pub fn conductors(&self) -> BTreeMap<Host, Conductor> {
        let started = self.processes.iter();
        started
            .filter_map(|(host, process)| Some((*host, process.conductor()?)))
            .collect()
    }

    /// Returns the host that most conductors consider the leader.
    #[must_use]
    pub fn leader(&self) -> Option<Host> {
        let mut votes = BTreeMap::<ConductorId, u32>::new();
        for conductor in self.conductors().values() {
            if let Some(leader) = conductor.cluster.leader() {
                *votes.entry(leader).or_default() += 1;
            }
        }
        let most = votes.into_iter().max_by_key(|(_, votes)| *votes);
        most.and_then(|(leader, _)| self.oracle().host_of(leader))
    }

    /// Advances the whole world by one tick.
    pub fn tick(&mut self) {
        self.now += self.tick_ms;
        self.shared.trace.set_now(self.now);
        self.shared.net.deliver(self.now);
        self.shared.farm.deliver(self.now);
        self.fleet().deliver(self.now, self.oracle(), self.farm());
        self.shared.nova.deliver(self.now);
        Nemesis::tick(self);
        if let Some(mut nova_compute) = self.nova_compute.take() {
            nova_compute.tick(self);
            self.nova_compute = Some(nova_compute);
        }
        self.manage_services();
        if self.now.is_multiple_of(OPERATORS_POLL_MS) {
            self.operate();
        }
        if self.clients_work {
            self.workload.tick(self.now, &self.processes);
        }
        self.users
            .tick(&self.shared.fleet, &self.processes, self.clients_work);
        for (host, process) in &mut self.processes {
            let paused = self
                .hosts
                .get(host)
                .is_some_and(|state| state.paused_since.is_some());
            if !paused {
                process.run_for(self.tick_ms);
            }
        }
        let running = self.processes.iter().filter(|(host, _)| {
            let state = self.hosts.get(host);
            state.is_some_and(|state| state.paused_since.is_none())
        });
        self.leases
            .check(self.now, running, &self.shared.oracle, &self.shared.trace);
    }

    /// The cases in which a conductor still believed that it was allowed to act (its lease) after
    /// the cluster had ended its session.
    #[must_use]
    pub const fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Ends conductors that have failed, and starts them again after a while.
    fn manage_services(&mut self) {
        let failed = self.processes.iter();
        let failed: Vec<Host> = failed
            .filter(|(host, process)| !self.is_paused(**host) && process.has_failed())
            .map(|(host, _)| *host)
            .collect();
        for host in failed {
            self.shared
                .trace
                .log(format_args!("conductor {host} ends by itself"));
            self.nemesis.note_failure(host, self.now + RESTART_MS);
            if self.processes.get(&host).is_some_and(Process::was_expelled) {
                self.kill(host);
                // The conductor was removed from the cluster. Do what its error message tells the
                // operator to do: rejoin with an empty data directory.
                self.lose_disk(host);
                self.restarts.insert(host, self.now + RESTART_MS);
                continue;
            }
            self.kill(host);
            // Writes that a failed sync left unsynced may be lost.
            let unsynced = self.unsynced(host);
            if let Some(state) = self.hosts.get(&host) {
                state.disk.cut_power(unsynced / 2);
            }
            self.restarts.insert(host, self.now + RESTART_MS);
        }
        let now = self.now;
        let due: Vec<Host> = self
            .restarts
            .iter()
            .filter(|(_, at)| **at <= now)
            .map(|(host, _)| *host)
            .collect();
        for host in due {
            self.restarts.remove(&host);
            self.start(host);
        }
    }

    /// Runs the world until `done` holds, for at most `limit_ms`, and checks every `every_ms`.
    /// Returns whether `done` holds.
    pub fn wait(
        &mut self,
        limit_ms: u64,
        every_ms: u64,
        mut done: impl FnMut(&mut Self) -> bool,
    ) -> bool {
        let until = self.now + limit_ms;
        loop {
            if done(self) {
                return true;
            }
            if self.now >= until {
                return false;
            }
            for _ in 0..every_ms.div_ceil(self.tick_ms) {
                self.tick();
            }
        }
    }

    /// Sends this request to a random conductor.
    pub fn send_request(&mut self, now: u64, node: NodeId, ask: ClientRequest) {
        self.workload.send(now, node, ask, &self.processes);
    }

    /// Returns the disk of a host, for injecting disk faults.
    #[must_use]
    pub fn disk(&self, host: Host) -> Option<&MemDisk> {
        self.hosts.get(&host).map(|state| &state.disk)
    }
}
