//! Property tests of the sync pool (the scheduler of BMC calls): invariants that hold for every
//! sequence of events.

use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
enum Event {
    Submit {
        bmc: u64,
        priority: usize,
        write: bool,
        patience_ms: u64,
    },
    End {
        which: usize,
        how: u8,
    },
    Forget {
        bmc: u64,
    },
    Credentials {
        bmc: u64,
    },
    Pass {
        millis: u64,
    },
}

fn event() -> impl Strategy<Value = Event> {
    let patience_ms = prop_oneof![100..2_000u64, 2_000..120_000u64];
    prop_oneof![
        8 => (0..12u64, 0..3usize, any::<bool>(), patience_ms).prop_map(
            |(bmc, priority, write, patience_ms)| Event::Submit { bmc, priority, write, patience_ms }
        ),
        6 => (any::<usize>(), 0..8u8).prop_map(|(which, how)| Event::End { which, how }),
        1 => (0..12u64).prop_map(|bmc| Event::Forget { bmc }),
        1 => (0..12u64).prop_map(|bmc| Event::Credentials { bmc }),
        3 => prop_oneof![1..300u64, 300..20_000u64].prop_map(|millis| Event::Pass { millis }),
    ]
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Waiting,
    Flying,
    Ended,
    Rejected,
}

/// The pool, and a naive model of the state of every job.
struct Account {
    fixture: PoolFixture,
    /// The jobs by ticket, which is unique in this test.
    fates: BTreeMap<u64, (JobId, Job, Fate)>,
}

impl Account {
    /// Records the jobs that the pool has started or rejected, and checks each against the model.
    fn book(&mut self) {
        for effect in std::mem::take(&mut self.fixture.out) {
            let (ticket, fate) = match effect {
                Effect::Start { id, budget } => {
                    let job = self.fixture.pool.job(id).expect("a started job is known").0;
                    assert!(!budget.is_zero() && self.fixture.now + budget <= job.deadline);
                    let same_bmc = |(_, other, fate): &&(JobId, Job, Fate)| {
                        *fate == Fate::Flying && other.endpoint.bmc == job.endpoint.bmc
                    };
                    assert_eq!(
                        self.fates.values().filter(same_bmc).count(),
                        0,
                        "two in flight"
                    );
                    (job.ticket.0, Fate::Flying)
                }
                Effect::Reject { job, .. } => (job.ticket.0, Fate::Rejected),
            };
            let (_, _, was) = self
                .fates
                .get_mut(&ticket)
                .expect("an effect of a known job");
            assert_eq!(*was, Fate::Waiting, "{ticket} -> {fate:?}");
            *was = fate;
        }
        let flying = self.flying().len();
        let settings = self.fixture.pool.settings();
        assert!(flying <= settings.limit_max + settings.user_reserve + settings.suspects_max);
        self.fixture.pool.assert_sound();
    }

    fn flying(&self) -> Vec<u64> {
        let in_flight = |(_, (_, _, fate)): &(&u64, &(JobId, Job, Fate))| *fate == Fate::Flying;
        self.fates
            .iter()
            .filter(in_flight)
            .map(|(ticket, _)| *ticket)
            .collect()
    }

    fn end(&mut self, ticket: u64, how: u8) {
        let (id, _, fate) = self.fates.get_mut(&ticket).expect("known");
        let id = *id;
        *fate = Fate::Ended;
        let busy = BmcError::Busy {
            bmc: "b".into(),
            reason: "busy".into(),
            retry_after: None,
        };
        let (silent, refused) = (silent(), refused());
        let outcome = match how {
            0 => Outcome::Failed(&refused),
            1 => Outcome::Failed(&busy),
            2 => Outcome::NotMade,
            3 => Outcome::Lost,
            4 | 5 => Outcome::Failed(&silent),
            _ => Outcome::Answered,
        };
        let fixture = &mut self.fixture;
        let ended = fixture
            .pool
            .finished(fixture.now, id, ms(7), outcome, &mut fixture.out);
        assert_eq!(ended.map(|ended| ended.job.ticket), Some(Ticket(ticket)));
        assert!(
            fixture
                .pool
                .finished(fixture.now, id, ms(7), outcome, &mut fixture.out)
                .is_none()
        );
        self.book();
    }

    fn run(&mut self, ticket: u64, event: Event) {
        let now = self.fixture.now;
        match event {
            Event::Submit {
                bmc,
                priority,
                write,
                patience_ms,
            } => {
                let mut job = job(now, bmc, Priority::ALL[priority]);
                job.endpoint.block = BlockKey(bmc / 4);
                job.ticket = Ticket(ticket);
                job.deadline = now + ms(patience_ms);
                if write {
                    job.call = command(PowerAction::Off);
                }
                let id = self
                    .fixture
                    .pool
                    .submit(now, job.clone(), (), &mut self.fixture.out);
                self.fates.insert(ticket, (id, job, Fate::Waiting));
            }
            Event::End { which, how } => {
                let flying = self.flying();
                if !flying.is_empty() {
                    self.end(flying[which % flying.len()], how);
                }
            }
            Event::Forget { bmc } => {
                let node = NodeId(Uuid::from_u128(u128::from(bmc)));
                self.fixture
                    .pool
                    .forget(now, BmcKey(bmc), node, &mut self.fixture.out);
            }
            Event::Credentials { bmc } => self.fixture.credentials_changed(bmc),
            Event::Pass { millis } => self.fixture.pass(ms(millis)),
        }
        self.book();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn every_job_has_exactly_one_end(
        events in prop::collection::vec(event(), 1..200),
        limit in 1..6usize,
        block_max in 1..4usize,
        packets in prop_oneof![Just(24u64), Just(100_000u64)],
    ) {
        let settings = PoolSettings {
            limit_initial: limit,
            limit_min: 1,
            limit_max: limit + 2,
            user_reserve: 1,
            suspects_max: 3,
            block_max,
            block_suspects_max: 1,
            queue_max: 20,
            queue_per_bmc_max: 4,
            packets_per_second: packets,
            packets_burst: packets,
            ..PoolSettings::default()
        };
        let mut account = Account { fixture: PoolFixture::new(settings), fates: BTreeMap::new() };
        for (ticket, event) in events.into_iter().enumerate() {
            account.run(ticket as u64, event);
        }
        // Complete all calls and advance the clock to `wake_at`, again and again. Afterwards every
        // job must have ended.
        for _ in 0..2_000 {
            while let Some(ticket) = account.flying().pop() {
                account.end(ticket, 7);
            }
            let Some(at) = account.fixture.pool.wake_at() else { break };
            account.fixture.now = account.fixture.now.max(at);
            account.fixture.pass(Duration::ZERO);
            account.book();
        }
        for (ticket, (_, _, fate)) in &account.fates {
            prop_assert!(!matches!(fate, Fate::Waiting | Fate::Flying), "{ticket}: {fate:?}");
        }
        prop_assert_eq!(account.fixture.pool.wake_at(), None);
    }
}
