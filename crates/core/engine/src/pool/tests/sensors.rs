//! Tests that sensor reads use only spare capacity.

use super::*;

#[test]
fn sensors_leave_half_of_the_places_free() {
    let settings = PoolSettings::default();
    // First with the BMCs spread over many address blocks, then with all of them in one block.
    for (step, places) in [(100, settings.limit_initial), (1, settings.block_max)] {
        let mut fixture = PoolFixture::new(settings.clone());
        for bmc in 1..100 {
            fixture.submit(job(fixture.now, bmc * step, Priority::Sensors));
        }
        fixture.pass(secs(2));
        assert_eq!(fixture.started().len(), places / 2);
        fixture.run_job(job(fixture.now, 0, Priority::Sync), Outcome::Answered);
    }
}

#[test]
fn at_one_bmc_sensors_take_neither_a_turn_nor_a_place_in_the_queue() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let mut ids = vec![fixture.submit(job(fixture.now, 1, Priority::Sync))];
    let sensors = fixture.submit(job(fixture.now, 1, Priority::Sensors));
    for _ in 0..fixture.pool.settings().queue_per_bmc_max {
        ids.push(fixture.submit(job(fixture.now, 1, Priority::Sync)));
    }
    for id in ids.into_iter().chain([sensors]) {
        assert_eq!(fixture.started(), [id]);
        fixture.end(id, Outcome::Answered);
    }
}

#[test]
fn sensors_open_no_breaker_and_leave_a_silent_bmc_alone() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    for error in [silent(), silent(), silent(), refused()] {
        fixture.run_job(
            job(fixture.now, 1, Priority::Sensors),
            Outcome::Failed(&error),
        );
    }
    fixture.run_job(
        job(fixture.now, 1, Priority::Sync),
        Outcome::Failed(&silent()),
    );
    let refusal = fixture.refusal(job(fixture.now, 1, Priority::Sensors));
    assert_eq!(refusal.last_error(), Some(&silent()));
}

#[test]
fn sensors_yield_to_a_full_network_and_leave_the_limit_of_power_sync_alone() {
    for (carried, wanted) in [(1000, 64..=64), (20, 10..=30)] {
        let (mut fixture, error) = (PoolFixture::new(PoolSettings::default()), silent());
        for bmc in 1..3000 {
            fixture.submit(job(fixture.now, bmc * 100, Priority::Sensors));
        }
        for _ in 0..40 {
            let started = fixture.started();
            fixture.pass(ms(300));
            for (place, id) in started.into_iter().enumerate() {
                let outcome = if place < carried {
                    Outcome::Answered
                } else {
                    Outcome::Failed(&error)
                };
                // Call the pool directly, because `PoolFixture::end` would check all 3,000 jobs
                // each time.
                fixture
                    .pool
                    .finished(fixture.now, id, ms(300), outcome, &mut fixture.out);
            }
            assert_eq!(
                fixture.pool.concurrency.limit(),
                fixture.pool.settings().limit_initial
            );
        }
        let places = fixture.started().len();
        assert!(wanted.contains(&places), "{places}");
    }
}

#[test]
fn only_the_first_call_for_sensors_is_charged_a_login() {
    let mut fixture = PoolFixture::new(PoolSettings {
        packets_per_second: 1,
        packets_burst: 20,
        ..PoolSettings::default()
    });
    for _ in 0..5 {
        fixture.run_job(job(fixture.now, 1, Priority::Sensors), Outcome::Answered);
    }
}

#[test]
fn reads_that_start_from_a_backlog_have_time_to_succeed() {
    for priority in [Priority::Sync, Priority::Sensors] {
        let mut fixture = PoolFixture::new(PoolSettings {
            limit_initial: 4,
            limit_min: 4,
            limit_max: 4,
            ..PoolSettings::default()
        });
        let mut rejected = 0;
        for round in 1..150 {
            for bmc in 0..40 {
                fixture.submit(job(fixture.now, (round * 40 + bmc) * 100, priority));
            }
            let effects = std::mem::take(&mut fixture.out);
            fixture.pass(ms(700));
            for effect in effects {
                let Effect::Start { id, budget } = effect else {
                    rejected += 1;
                    continue;
                };
                assert!(budget > ms(700), "{priority:?} got {budget:?}");
                let (now, out) = (fixture.now, &mut fixture.out);
                fixture
                    .pool
                    .finished(now, id, ms(700), Outcome::Answered, out);
            }
        }
        assert!(rejected > 0);
    }
}
