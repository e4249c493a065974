//! Helpers for the scripts that simulate large incidents: waiting while conductors are killed, and
//! retrying requests until they take effect.

use crate::plan::Plan;
use crate::workload::ClientRequest;
use crate::world::World;
use crate::world::net::Host;
use baton_flows::rng::Rng;
use baton_model::ids::NodeId;
use baton_model::machine::PowerReading;
use baton_model::node::record::NodeRecord;
use std::collections::BTreeSet;

/// The timeout of one wait in a script: enough to power on forty machines at a limited rate, with
/// some takeovers by other conductors in between.
const STEP_LIMIT_MS: u64 = 90_000;

/// Conductors are killed only for this long at the start of each wait, because endless kills would
/// prevent progress. If a BMC has no login sessions, a node's new conductor cannot cancel the
/// previous conductor's commands. It waits half a minute for them to expire, and each further
/// takeover restarts that wait.
const KILLS_MS: u64 = 20_000;

/// The range for how long a killed conductor stays down. `TOGETHER_MS` is the range for how long
/// all conductors then run until the next kill.
const AWAY_MS: (u64, u64) = (500, 2500);
const TOGETHER_MS: (u64, u64) = (1500, 5000);

/// The interval at which a script polls the simulation. `RETRY_MS` is the interval at which it
/// retries a request.
const POLL_MS: u64 = 100;
const RETRY_MS: u64 = 2000;

pub(super) type Nodes = BTreeSet<NodeId>;

/// The state of a running script: the simulation (`world`), and the schedule of conductor kills.
pub(super) struct Script<'a> {
    pub(super) world: &'a mut World,
    pub(super) plan: Plan,
    /// Whether conductors are killed while time passes.
    pub(super) kills: bool,
    randomness: Rng,
    killed: Option<Host>,
    next_at: u64,
}

impl<'a> Script<'a> {
    pub(super) fn new(world: &'a mut World, plan: Plan) -> Self {
        Self {
            world,
            plan,
            kills: false,
            randomness: Rng::seeded(plan.seed).child("bad day"),
            killed: None,
            next_at: 0,
        }
    }

    /// Lets time pass.
    pub(super) fn pass(&mut self, span_ms: u64) {
        for _ in 0..span_ms.div_ceil(POLL_MS) {
            self.world.wait(POLL_MS, POLL_MS, |_| false);
            self.kill_or_restart();
        }
    }

    /// Lets time pass, and fails if anything is written to the Raft log meanwhile.
    pub(super) fn pass_without_writes(&mut self, span_ms: u64) -> Result<(), String> {
        let before = self.world.oracle().last_index();
        self.pass(span_ms);
        match self.world.oracle().last_index() - before {
            0 => Ok(()),
            written => Err(format!("{written} entries in {span_ms} idle ms")),
        }
    }

    fn kill_or_restart(&mut self) {
        let now = self.world.now();
        if now < self.next_at {
            return;
        }
        let (low, high) = if let Some(host) = self.killed.take() {
            self.world.start(host);
            TOGETHER_MS
        } else {
            let hosts = self.world.hosts();
            let Some(host) = self.randomness.pick(&hosts).copied().filter(|_| self.kills) else {
                return;
            };
            let trace = self.world.trace();
            trace.log(format_args!("NEMESIS kills conductor {host}"));
            *self.world.nemesis.made.entry("kill").or_default() += 1;
            self.world.kill(host);
            self.killed = Some(host);
            AWAY_MS
        };
        self.next_at = now + self.randomness.between(low, high);
    }

    /// Stops killing conductors, and waits until all of them run again.
    pub(super) fn stop_kills(&mut self) {
        self.kills = false;
        self.pass(AWAY_MS.1 + POLL_MS);
    }

    /// Waits until a condition holds.
    pub(super) fn wait_until(
        &mut self,
        what: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let (began, kills) = (self.world.now(), self.kills);
        while !holds(self) {
            let waited = self.world.now() - began;
            if waited >= STEP_LIMIT_MS {
                return Err(format!("not within {STEP_LIMIT_MS} ms: {what}"));
            }
            self.kills &= waited < KILLS_MS;
            self.pass(POLL_MS);
        }
        self.kills = kills;
        self.world.trace().log(format_args!("STEP {what}"));
        Ok(())
    }

    /// Retries a request for each of these nodes until the node's record satisfies `is_done`.
    pub(super) fn request_until(
        &mut self,
        nodes: &Nodes,
        request: impl Fn(NodeId) -> ClientRequest,
        is_done: impl Fn(&NodeRecord) -> bool,
    ) -> Result<(), String> {
        for _ in 0..STEP_LIMIT_MS / RETRY_MS {
            let open = nodes - &self.recorded(&is_done);
            if open.is_empty() {
                return Ok(());
            }
            for node in open {
                self.world
                    .send_request(self.world.now(), node, request(node));
            }
            self.pass(RETRY_MS);
        }
        let open = nodes - &self.recorded(&is_done);
        let failed = open.first().map(|node| request(*node).to_string());
        Err(format!("{failed:?} has no effect on {open:?}"))
    }

    /// Returns every `step`-th node, starting at index `first`.
    pub(super) fn every(&self, step: usize, first: usize) -> Nodes {
        let nodes = self.world.workload.nodes().iter();
        nodes.skip(first).step_by(step).map(|(id, _)| *id).collect()
    }

    /// Returns the nodes whose newest record satisfies `fits`.
    pub(super) fn recorded(&self, fits: impl Fn(&NodeRecord) -> bool) -> Nodes {
        let fits = |node: &NodeId| {
            self.world
                .oracle()
                .newest(*node)
                .is_some_and(|one| fits(&one))
        };
        self.every(1, 0).into_iter().filter(fits).collect()
    }

    /// Returns the nodes whose record has satisfied `fits` at any time.
    pub(super) fn ever(&self, fits: impl Fn(&NodeRecord) -> bool) -> Nodes {
        let versions = self.world.oracle().nodes().into_values().flatten();
        let records = versions.filter_map(|version| version.record);
        records.filter(|one| fits(one)).map(|one| one.id).collect()
    }

    /// The nodes whose machines are not off.
    pub(super) fn running(&self) -> Nodes {
        let machines = self.world.farm().machines().into_iter();
        let running = machines.filter(|machine| machine.reading() != PowerReading::Off);
        running.map(|machine| machine.node).collect()
    }

    /// The nodes whose machines have received a command since this time.
    pub(super) fn commanded_since(&self, since: u64) -> Nodes {
        let machines = self.world.farm().machines().into_iter();
        machines
            .filter(|machine| machine.ledger.iter().any(|one| one.arrived >= since))
            .map(|machine| machine.node)
            .collect()
    }

    /// Returns the BMC addresses of these nodes.
    pub(super) fn addresses(&self, nodes: &Nodes) -> Vec<Box<str>> {
        let all = self.world.workload.nodes().iter();
        let chosen = all.filter(|(node, _)| nodes.contains(node));
        chosen.map(|(_, address)| address.clone()).collect()
    }

    /// Presses the power button of each of these machines.
    pub(super) fn press(&self, nodes: &Nodes) {
        for address in self.addresses(nodes) {
            self.world.farm().press(&address);
        }
    }

    /// Silences all BMCs, or lets them respond again.
    pub(super) fn set_silent(&self, silent: bool) {
        for address in self.world.farm().addresses() {
            self.world.farm().set_silent(&address, silent);
        }
    }
}

/// Compares two sets of nodes.
pub(super) fn expect(what: &str, found: &Nodes, expected: &Nodes) -> Result<(), String> {
    if found == expected {
        return Ok(());
    }
    let (extra, missing) = (found - expected, expected - found);
    Err(format!("{what}: also {extra:?}, but not {missing:?}"))
}
