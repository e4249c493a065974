//! Tests of the sync pool, which schedules all calls to BMCs: what starts, what waits, what is
//! refused.

mod breakers;
mod laws;
mod network;
mod order;
mod sensors;

use super::*;
use crate::login::{CredentialsKey, Permit};
use baton_model::endpoint::{BlockKey, BmcKey, Endpoint, Protocol};
use baton_model::env::Mono;
use baton_model::ids::{Epoch, LogIndex, NodeId, Ticket};
use baton_model::machine::{BmcCommand, BmcError, BmcSession, Call, Delivery, PowerAction};
use baton_model::settings::PoolSettings;
use std::time::Duration;
use uuid::Uuid;

const START: Mono = Mono(1_000);

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns a job that reads the power state from BMC number `bmc`, with this priority and a
/// deadline in one minute. BMCs 0 to 99 are in one address block, BMCs 100 to 199 in the next, and
/// so on.
fn job(now: Mono, bmc: u64, priority: Priority) -> Job {
    Job {
        node: NodeId(Uuid::from_u128(u128::from(bmc))),
        endpoint: Endpoint {
            bmc: BmcKey(bmc),
            block: BlockKey(bmc / 100),
            protocol: Protocol::Ipmi,
        },
        priority,
        call: Call::ReadPower,
        deadline: now + secs(60),
        ticket: Ticket(bmc),
        epoch: Epoch(1),
        limit: None,
        needs_uuid: false,
        permit: permit(1),
    }
}

/// Returns a permit with the credentials that all jobs of these tests have.
fn permit(reason: u64) -> Permit {
    Permit {
        reason: LogIndex(reason),
        ..Permit::default()
    }
}

fn command(action: PowerAction) -> Call {
    Call::Send {
        command: BmcCommand::Power(action),
        session: BmcSession::Unbound,
    }
}

fn write(now: Mono, bmc: u64) -> Job {
    Job {
        call: command(PowerAction::On),
        ..job(now, bmc, Priority::User)
    }
}

fn silent() -> BmcError {
    BmcError::Silent {
        bmc: "10.0.0.1:623".into(),
        operation: "power status",
        within: secs(2),
        attempts: 4,
        cause: Default::default(),
        delivery: Delivery::Unknown,
    }
}

fn refused() -> BmcError {
    BmcError::Refused {
        bmc: "10.0.0.1:623".into(),
        username: "admin".into(),
        reason: "RAKP 2 HMAC is invalid".into(),
    }
}

/// A pool, a simulated clock, and the outputs (`Effect`) of the pool that the test has not examined
/// yet.
struct PoolFixture {
    pool: SyncPool<()>,
    now: Mono,
    out: Vec<Effect<()>>,
}

impl PoolFixture {
    fn new(settings: PoolSettings) -> Self {
        Self {
            pool: SyncPool::new(settings, 7, START),
            now: START,
            out: Vec::new(),
        }
    }

    fn pass(&mut self, span: Duration) {
        self.now = self.now + span;
        self.pool.tick(self.now, &mut self.out);
    }

    fn submit(&mut self, job: Job) -> JobId {
        self.pool.submit(self.now, job, (), &mut self.out)
    }

    fn end(&mut self, id: JobId, outcome: Outcome<'_>) {
        let ended = self
            .pool
            .finished(self.now, id, ms(5), outcome, &mut self.out);
        assert!(ended.is_some());
        self.pool.assert_sound();
    }

    fn started(&mut self) -> Vec<JobId> {
        let (started, rest) = std::mem::take(&mut self.out)
            .into_iter()
            .partition::<Vec<_>, _>(|effect| matches!(effect, Effect::Start { .. }));
        self.out = rest;
        let id = |effect: Effect<()>| match effect {
            Effect::Start { id, .. } => Some(id),
            Effect::Reject { .. } => None,
        };
        started.into_iter().filter_map(id).collect()
    }

    fn rejected(&mut self) -> Vec<NotStarted> {
        let (rejected, rest) = std::mem::take(&mut self.out)
            .into_iter()
            .partition::<Vec<_>, _>(|effect| matches!(effect, Effect::Reject { .. }));
        self.out = rest;
        let refusal = |effect: Effect<()>| match effect {
            Effect::Reject { refusal, .. } => Some(refusal),
            Effect::Start { .. } => None,
        };
        rejected.into_iter().filter_map(refusal).collect()
    }

    /// Submits a job, expects it to start at once, and ends it.
    fn run_job(&mut self, job: Job, outcome: Outcome<'_>) {
        let id = self.submit(job);
        assert_eq!(self.started(), [id]);
        self.end(id, outcome);
    }

    /// Submits and expects a refusal at once.
    fn refusal(&mut self, job: Job) -> NotStarted {
        self.submit(job);
        assert_eq!(self.started(), []);
        self.rejected().pop().expect("a refusal")
    }

    /// Lets the node of this BMC try its credentials again.
    fn credentials_changed(&mut self, bmc: u64) {
        let place = (BmcKey(bmc), NodeId(Uuid::from_u128(u128::from(bmc))));
        let same = CredentialsKey::default();
        self.pool
            .credentials_changed(self.now, place, same, |_| true, &mut self.out);
    }
}

#[test]
fn an_idle_bmc_is_small() {
    // An idle BMC must take at most 300 bytes, including its share of the map. The factor 3/2
    // assumes that the map is filled to two thirds.
    let size = size_of::<bmc_state::BmcState>() + size_of::<BmcKey>();
    assert!(size * 3 / 2 <= 300, "{size}");
}
