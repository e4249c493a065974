//! Tests that sensor reads use only spare capacity.

use super::*;

#[test]
fn sensors_leave_half_of_the_places_free() {
    let told = PoolSettings::default();
    // In many blocks, and in one.
    for (step, places) in [(100, told.limit_initial), (1, told.block_max)] {
        let mut rig = Rig::new(told.clone());
        for bmc in 1..100 {
            rig.submit(job(rig.now, bmc * step, Priority::Sensors));
        }
        rig.pass(secs(2));
        assert_eq!(rig.started().len(), places / 2);
        rig.ask(job(rig.now, 0, Priority::Sync), Outcome::Answered);
    }
}

#[test]
fn at_one_bmc_sensors_take_neither_a_turn_nor_a_place_in_the_queue() {
    let mut rig = Rig::new(PoolSettings::default());
    let mut ids = vec![rig.submit(job(rig.now, 1, Priority::Sync))];
    let sensors = rig.submit(job(rig.now, 1, Priority::Sensors));
    for _ in 0..rig.pool.settings().queue_per_bmc_max {
        ids.push(rig.submit(job(rig.now, 1, Priority::Sync)));
    }
    for id in ids.into_iter().chain([sensors]) {
        assert_eq!(rig.started(), [id]);
        rig.end(id, Outcome::Answered);
    }
}

#[test]
fn sensors_open_no_breaker_and_leave_a_silent_bmc_alone() {
    let mut rig = Rig::new(PoolSettings::default());
    for error in [silent(), silent(), silent(), refused()] {
        rig.ask(job(rig.now, 1, Priority::Sensors), Outcome::Failed(&error));
    }
    rig.ask(job(rig.now, 1, Priority::Sync), Outcome::Failed(&silent()));
    let refusal = rig.refusal(job(rig.now, 1, Priority::Sensors));
    assert_eq!(refusal.last_error(), Some(&silent()));
}

#[test]
fn sensors_yield_to_a_full_network_and_leave_the_limit_of_power_sync_alone() {
    for (carried, wanted) in [(1000, 64..=64), (20, 10..=30)] {
        let (mut rig, error) = (Rig::new(PoolSettings::default()), silent());
        for bmc in 1..3000 {
            rig.submit(job(rig.now, bmc * 100, Priority::Sensors));
        }
        for _ in 0..40 {
            let started = rig.started();
            rig.pass(ms(300));
            for (place, id) in started.into_iter().enumerate() {
                let outcome = if place < carried {
                    Outcome::Answered
                } else {
                    Outcome::Failed(&error)
                };
                // `PoolFixture::end` would check all 3,000 jobs each time.
                rig.pool
                    .finished(rig.now, id, ms(300), outcome, &mut rig.out);
            }
            assert_eq!(rig.pool.knee.limit(), rig.pool.settings().limit_initial);
        }
        let places = rig.started().len();
        assert!(wanted.contains(&places), "{places}");
    }
}

#[test]
fn only_the_first_call_for_sensors_is_charged_a_login() {
    let mut rig = Rig::new(PoolSettings {
        packets_per_second: 1,
        packets_burst: 20,
        ..PoolSettings::default()
    });
    for _ in 0..5 {
        rig.ask(job(rig.now, 1, Priority::Sensors), Outcome::Answered);
    }
}
