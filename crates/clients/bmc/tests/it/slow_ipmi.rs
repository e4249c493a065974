//! Tests of `Conversation` (the IPMI client's state machine for one BMC) with slow BMCs, on a
//! simulated clock. The client must wait for a response however slow the BMC is, and must not cause
//! failed logins that lock the account.

use baton_bmc::ipmi::session::{Conversation, Io, Job, Progress, Reply};
use baton_bmc::ipmi::wire::command::{ChassisStatus, ControlAction};
use baton_bmc_sim::bmc::{Blueprint, Bmc, Reaction};
use baton_bmc_sim::core::Limits;
use baton_bmc_sim::fault::{Fault, Repeated};
use baton_bmc_sim::redfish::personality::OPENBMC;
use baton_bmc_sim::{Account, Timing};
use baton_model::driver::ipmi;
use baton_model::env::Mono;
use baton_model::ids::NodeId;
use baton_model::machine::{BmcError, PowerReading};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::{Map, Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// The time limit that the sync pool (the scheduler for BMC calls) gives a call to a BMC whose
/// response time it has not measured yet.
const BUDGET: Duration = Duration::from_secs(15);

struct World {
    conversation: Conversation,
    bmc: Bmc,
    now: Mono,
    rng: StdRng,
    /// How many times the network delivers each request.
    copies: u32,
    /// Responses in flight, with their arrival times.
    responses: Vec<(Mono, Vec<u8>)>,
}

impl World {
    fn new(fault: Fault) -> Self {
        let blueprint = Blueprint {
            accounts: [Account::administrator("admin", "secret")].into(),
            kg: None,
            personality: &OPENBMC,
            limits: Limits::default(),
            timing: Timing::INSTANT,
            on: true,
            journal_capacity: 16,
            seed: 1,
        };
        let mut bmc = Bmc::new(0, &blueprint);
        let now = Mono(1_000);
        bmc.inject(now, fault);
        let info: Map<String, Value> = serde_json::from_value(json!({
            "ipmi_address": "192.0.2.7", "ipmi_username": "admin", "ipmi_password": "secret",
        }))
        .unwrap();
        let target = ipmi::parse(NodeId(Uuid::nil()), &info).unwrap();
        Self {
            conversation: Conversation::new(Arc::new(target)),
            bmc,
            now,
            rng: StdRng::seed_from_u64(1),
            copies: 1,
            responses: Vec::new(),
        }
    }

    /// Delivers a datagram of the conversation to the BMC, and queues the response.
    fn deliver(&mut self, datagram: &[u8]) {
        if datagram.is_empty() {
            return;
        }
        let remote: SocketAddr = "192.0.2.1:4000".parse().unwrap();
        let (mut clear, mut out) = (Vec::new(), Vec::new());
        let reaction = self
            .bmc
            .datagram(self.now, remote, datagram, &mut clear, &mut out);
        if let Reaction::Respond((), delay) = reaction {
            self.responses
                .push((self.now + delay.max(Duration::from_millis(2)), out));
            self.responses.sort_by_key(|(at, _)| *at);
        }
    }

    fn run(&mut self, job: Job) -> Result<Reply, BmcError> {
        let deadline = self.now + BUDGET;
        let (mut out, mut clear) = (Vec::new(), Vec::new());
        let mut io = Io {
            out: &mut out,
            clear: &mut clear,
            rng: &mut self.rng,
        };
        if self.conversation.is_stale(self.now) {
            self.conversation.close_session(&mut io);
            self.deliver(&out);
            out.clear();
        }
        let mut io = Io {
            out: &mut out,
            clear: &mut clear,
            rng: &mut self.rng,
        };
        let mut progress = self.conversation.start(job, self.now, deadline, &mut io);
        loop {
            for _ in 0..self.copies {
                self.deliver(&out);
            }
            out.clear();
            let until = match progress {
                Progress::Done(result) => return result,
                Progress::Waiting(until) => until,
            };
            let mut io = Io {
                out: &mut out,
                clear: &mut clear,
                rng: &mut self.rng,
            };
            if self.responses.first().is_some_and(|(at, _)| *at <= until) {
                let (at, answer) = self.responses.remove(0);
                self.now = self.now.max(at);
                let taken = self.conversation.datagram(self.now, &answer, &mut io);
                // A late response is dropped.
                progress = taken.unwrap_or(Progress::Waiting(until));
            } else {
                self.now = self.now.max(until);
                progress = self.conversation.timer(self.now, &mut io);
            }
        }
    }

    fn read(&mut self) -> Result<PowerReading, BmcError> {
        let reply = self.run(Job::PowerState)?;
        Ok(ChassisStatus::decode(&reply).unwrap().power())
    }

    /// Advances the clock, so that the BMC finishes its queued requests.
    fn advance(&mut self, seconds: u64) {
        self.now = self.now + Duration::from_secs(seconds);
    }
}

const fn queued(for_ms: u64) -> Fault {
    Fault::SlowCommands {
        for_ms,
        repeated: Repeated::Queued,
    }
}

/// OpenBMC needs 200 ms to check a password, and more than a second under load. If the client
/// retransmits RAKP 1 meanwhile, OpenBMC generates a new random number. The client's RAKP 3 is
/// based on the first number, so OpenBMC would treat it as a wrong password.
#[test]
fn a_slow_check_of_the_password_is_no_failed_login() {
    for for_ms in [200, 350, 600, 1500, 2500, 4000] {
        let mut world = World::new(Fault::SlowLogin { for_ms });
        assert_eq!(world.read(), Ok(PowerReading::On), "{for_ms} ms");
        let refused = world.bmc.core.counters.logins_refused;
        assert_eq!(refused, 0, "{for_ms} ms");
        // The client has now measured the BMC's delay, so it must not have to restart a login.
        world.advance(120);
        let before = world.bmc.core.counters.datagrams;
        assert_eq!(world.read(), Ok(PowerReading::On), "{for_ms} ms");
        let sent = world.bmc.core.counters.datagrams - before;
        assert!(sent <= 6, "{for_ms} ms: {sent} datagrams");
    }
}

#[test]
fn a_bmc_that_carries_out_each_repeated_request_can_be_read() {
    for for_ms in [700, 3000, 5000] {
        let mut world = World::new(queued(for_ms));
        assert_eq!(world.read(), Ok(PowerReading::On), "{for_ms} ms");
        world.advance(30);
        let reads = world.bmc.core.counters.power_reads;
        for _ in 0..3 {
            assert_eq!(world.read(), Ok(PowerReading::On), "{for_ms} ms");
        }
        let reads = world.bmc.core.counters.power_reads - reads;
        assert_eq!(reads, 3, "{for_ms} ms: it is asked once a read");
        assert_eq!(world.bmc.core.counters.logins_refused, 0);
    }
}

/// The BMC is still working on a request when the client retransmits it. The BMC refuses the
/// retransmission with the completion code CFh ("duplicate request"), and sends the real response
/// later.
#[test]
fn the_refusal_of_a_repeated_request_is_not_its_answer() {
    let refused = Fault::SlowCommands {
        for_ms: 1500,
        repeated: Repeated::Refused,
    };
    let mut world = World::new(refused);
    assert_eq!(world.read(), Ok(PowerReading::On));
    let off = Job::Control(ControlAction::PowerDown);
    assert_eq!(world.run(off).map(drop), Ok(()));
    // The BMC holds the power button.
    world.now = world.now + Duration::from_secs(4);
    assert_eq!(world.read(), Ok(PowerReading::Off));
    // A hard reset must not run twice. So the client retransmits it with the same sequence number
    // until the response arrives.
    let on = Job::Control(ControlAction::PowerUp);
    assert_eq!(world.run(on).map(drop), Ok(()));
    let reset = Job::Control(ControlAction::HardReset);
    let before = world.bmc.core.counters.power_commands;
    assert_eq!(world.run(reset).map(drop), Ok(()));
    assert_eq!(world.bmc.core.counters.power_commands - before, 1);
}

#[test]
fn duplicated_requests_cost_one_failed_login_and_then_none() {
    for (copies, for_ms) in [(2, 0), (3, 0), (2, 200)] {
        let mut world = World::new(Fault::SlowLogin { for_ms });
        world.copies = copies;
        for _ in 0..5 {
            assert_eq!(world.read(), Ok(PowerReading::On), "{copies}, {for_ms} ms");
            world.advance(120);
        }
        assert_eq!(world.bmc.core.counters.logins_refused, 1);
    }
}
