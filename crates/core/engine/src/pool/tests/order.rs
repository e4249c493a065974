//! Tests of the order in which the sync pool (the scheduler of BMC calls) starts jobs.

use super::*;

#[test]
fn one_conversation_per_bmc_even_for_two_nodes() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let first = fixture.submit(job(START, 1, Priority::Sync));
    let mut other = job(START, 1, Priority::User);
    other.node = NodeId(Uuid::from_u128(99));
    let second = fixture.submit(other);
    assert_eq!(fixture.started(), [first]);
    fixture.end(first, Outcome::Answered);
    assert_eq!(fixture.started(), [second]);
}

#[test]
fn users_go_first_and_sync_is_not_starved() {
    let settings = PoolSettings {
        limit_initial: 1,
        limit_max: 1,
        limit_min: 1,
        user_reserve: 0,
        ..PoolSettings::default()
    };
    let mut fixture = PoolFixture::new(settings);
    let mut flying = fixture.submit(job(START, 1, Priority::User));
    let sync = fixture.submit(job(START, 2, Priority::Sync));
    let recovery = fixture.submit(job(START, 3, Priority::Recovery));
    fixture.started();
    let mut order = Vec::new();
    for n in 0..64 {
        fixture.submit(job(START, 100 + n, Priority::User));
        fixture.end(flying, Outcome::Answered);
        let [next] = fixture.started()[..] else {
            panic!("one leaves when one lands");
        };
        order.push(next);
        flying = next;
    }
    let place = |id| order.iter().position(|started| *started == id);
    assert!(place(sync).is_some_and(|place| place < 8), "{order:?}");
    assert!(place(recovery).is_some_and(|place| place < 32), "{order:?}");
    let urgent = order.iter().filter(|id| **id != sync && **id != recovery);
    assert!(urgent.count() >= 62);
}

#[test]
fn a_stream_of_users_jobs_at_one_bmc_lets_its_sync_through() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let mut flying = fixture.submit(job(START, 1, Priority::User));
    let sync = fixture.submit(job(START, 1, Priority::Sync));
    fixture.started();
    let mut before = 0;
    loop {
        fixture.submit(job(fixture.now, 1, Priority::User));
        fixture.end(flying, Outcome::Answered);
        let [next] = fixture.started()[..] else {
            panic!("one leaves when one lands");
        };
        if next == sync {
            break;
        }
        flying = next;
        before += 1;
        assert!(before < 10);
    }
}

#[test]
fn a_block_has_its_own_limit() {
    let settings = PoolSettings {
        block_max: 2,
        ..PoolSettings::default()
    };
    let mut fixture = PoolFixture::new(settings);
    let ids: Vec<JobId> = (0..4)
        .map(|n| fixture.submit(job(START, n, Priority::Sync)))
        .collect();
    let elsewhere = fixture.submit(job(START, 100, Priority::Sync));
    assert_eq!(fixture.started(), [ids[0], ids[1], elsewhere]);
    fixture.end(ids[1], Outcome::Answered);
    assert_eq!(fixture.started(), [ids[2]]);
}

#[test]
fn packets_are_paced() {
    let settings = PoolSettings {
        packets_per_second: 12,
        packets_burst: 12,
        ..PoolSettings::default()
    };
    let mut fixture = PoolFixture::new(settings);
    fixture.submit(job(START, 1, Priority::Sync));
    fixture.submit(job(START, 2, Priority::Sync));
    assert_eq!(fixture.started().len(), 1);
    assert_eq!(fixture.pool.wake_at(), Some(START + secs(1)));
    fixture.pass(secs(1));
    assert_eq!(fixture.started().len(), 1);
}

#[test]
fn power_commands_keep_their_distance_and_reads_do_not() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    fixture.run_job(write(START, 1), Outcome::Answered);
    let second = fixture.submit(write(START, 1));
    fixture.run_job(job(START, 1, Priority::User), Outcome::Answered);
    assert_eq!(fixture.pool.wake_at(), Some(START + secs(5)));
    fixture.pass(secs(5));
    assert_eq!(fixture.started(), [second]);
    fixture.end(second, Outcome::Answered);
    let mut hurried = write(fixture.now, 1);
    hurried.deadline = fixture.now + secs(3);
    let refusal = fixture.refusal(hurried);
    assert!(
        refusal.to_string().contains("min_command_interval"),
        "{refusal}"
    );
}

#[test]
fn a_job_whose_time_ran_out_says_what_it_waited_for() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let first = fixture.submit(job(START, 1, Priority::Sync));
    fixture.submit(Job {
        deadline: START + ms(10_750),
        ..job(START, 1, Priority::Sync)
    });
    assert_eq!(fixture.started(), [first]);
    let due = fixture.pool.wake_at().expect("the deadline");
    fixture.pass(due.since(START));
    let refusal = fixture.rejected().pop().expect("a refusal");
    let text = "`power status` timed out after 750 ms in the queue: \
                another call to this BMC was slow";
    assert_eq!(refusal.to_string(), text);
    fixture.end(first, Outcome::Answered);
    assert_eq!(fixture.started(), []);
}

#[test]
fn queues_are_bounded() {
    let settings = PoolSettings {
        queue_per_bmc_max: 2,
        queue_max: 3,
        ..PoolSettings::default()
    };
    let mut fixture = PoolFixture::new(settings);
    for _ in 0..3 {
        fixture.submit(job(START, 1, Priority::Sync));
    }
    assert_eq!(fixture.started().len(), 1);
    let refusal = fixture.refusal(job(START, 1, Priority::User));
    assert!(refusal.to_string().contains("for this BMC"), "{refusal}");
    fixture.submit(job(START, 2, Priority::User));
    fixture.submit(job(START, 2, Priority::User));
    fixture.started();
    let refusal = fixture.refusal(job(START, 2, Priority::User));
    assert!(
        refusal.to_string().contains("in this conductor"),
        "{refusal}"
    );
}

#[test]
fn forgetting_a_node_rejects_its_jobs_and_keeps_those_of_the_neighbour() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let own = job(START, 1, Priority::Sync);
    let neighbour = Job {
        node: NodeId(Uuid::from_u128(99)),
        ..own.clone()
    };
    let flying = fixture.submit(own.clone());
    fixture.submit(own.clone());
    let kept = fixture.submit(neighbour);
    fixture.started();
    fixture
        .pool
        .forget(fixture.now, BmcKey(1), own.node, &mut fixture.out);
    assert!(matches!(
        fixture.rejected()[..],
        [NotStarted::Forgotten { .. }]
    ));
    fixture.end(flying, Outcome::Answered);
    assert_eq!(fixture.started(), [kept]);
    fixture.end(kept, Outcome::Answered);
    fixture
        .pool
        .forget(fixture.now, BmcKey(1), own.node, &mut fixture.out);
    assert_eq!(fixture.pool.stats(fixture.now).bmcs, 0);
}

#[test]
fn idle_bmcs_are_forgotten_in_the_end() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    for n in 0..50 {
        fixture.run_job(job(fixture.now, n, Priority::Sync), Outcome::Answered);
    }
    fixture.pass(secs(3600));
    for _ in 0..30 {
        fixture.run_job(job(fixture.now, 1000, Priority::Sync), Outcome::Answered);
    }
    assert_eq!(fixture.pool.stats(fixture.now).bmcs, 1);
}
