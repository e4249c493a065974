//! Tests of the circuit breakers that block calls to an unhealthy BMC, and of how calls resume. A
//! *probe* is a single call that an open breaker lets through.
//!
//! `bar` tells the pool about a refused login that is stored in the node record. The *reason* of a
//! job (`Permit::reason`) is the Raft log index of the last event that justifies a new login
//! attempt, such as new credentials.

use super::*;
use baton_model::ids::WallMs;
use baton_model::json::Json;
use baton_model::node::record::NodeRecord;

fn busy() -> BmcError {
    BmcError::Busy {
        bmc: "10.0.0.1:443".into(),
        reason: "insufficient resources for session".into(),
        retry_after: Some(secs(10)),
    }
}

fn broken() -> PoolFixture {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    for _ in 0..3 {
        fixture.run_job(
            job(fixture.now, 1, Priority::Sync),
            Outcome::Failed(&silent()),
        );
    }
    fixture
}

#[test]
fn three_silences_open_the_breaker_and_it_answers_with_the_last_error() {
    let mut fixture = broken();
    let refusal = fixture.refusal(job(fixture.now, 1, Priority::Sync));
    let NotStarted::Silent {
        last,
        failures,
        retry_in,
    } = &refusal
    else {
        panic!("{refusal}");
    };
    assert_eq!((&**last, *failures), (&silent(), 3));
    assert!((secs(5)..=secs(10)).contains(retry_in), "{retry_in:?}");
    assert!(refusal.to_string().contains("3 failures in a row"));
    assert_eq!(fixture.pool.stats(fixture.now).breakers_open, 1);
}

#[test]
fn a_probe_that_fails_doubles_the_pause_and_one_that_is_answered_ends_it() {
    let mut fixture = broken();
    let mut pauses = Vec::new();
    for _ in 0..8 {
        let refusal = fixture.refusal(job(fixture.now, 1, Priority::Recovery));
        let pause = refusal.retry_in().expect("a time");
        pauses.push(pause);
        fixture.pass(pause);
        fixture.run_job(
            job(fixture.now, 1, Priority::Sync),
            Outcome::Failed(&silent()),
        );
    }
    assert!(pauses.iter().all(|pause| *pause <= secs(120)), "{pauses:?}");
    assert!(pauses[6] >= secs(60), "{pauses:?}");
    fixture.pass(secs(120));
    fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
    fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
    assert_eq!(fixture.pool.stats(fixture.now).breakers_open, 0);
}

#[test]
fn a_probe_is_short_and_a_bmc_that_became_slow_gets_more_time() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let mut budgets = Vec::new();
    fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
    for _ in 0..4 {
        fixture.pass(secs(10));
        let id = fixture.submit(job(fixture.now, 1, Priority::Sync));
        let Some(Effect::Start { budget, .. }) = fixture.out.pop() else {
            panic!("it starts");
        };
        budgets.push(budget);
        fixture.end(id, Outcome::Failed(&silent()));
    }
    // After the first timeout, the next call has to log in again, so its time budget includes a
    // login.
    assert_eq!(budgets, [secs(2), secs(5), secs(8), secs(5)]);
}

/// A BMC that needs six seconds per read must be able to pass a probe after an outage.
#[test]
fn a_probe_gives_a_slow_bmc_what_it_needs() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let mut read = |outcome: Outcome<'_>, took| {
        fixture.pass(secs(60));
        let id = fixture.submit(job(fixture.now, 1, Priority::Sync));
        let Some(Effect::Start { budget, .. }) = fixture.out.pop() else {
            panic!("it starts");
        };
        fixture
            .pool
            .finished(fixture.now, id, took, outcome, &mut fixture.out);
        budget
    };
    for _ in 0..10 {
        read(Outcome::Answered, secs(6));
    }
    for _ in 0..3 {
        read(Outcome::Failed(&silent()), secs(12));
    }
    let probe = read(Outcome::Answered, secs(6));
    assert!(probe >= secs(12), "{probe:?}");
}

#[test]
fn a_users_first_call_to_a_bmc_gets_a_longer_timeout() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let mut budget = |job: Job| {
        fixture.submit(job);
        match fixture.out.pop() {
            Some(Effect::Start { budget, .. }) => budget,
            other => panic!("{other:?}"),
        }
    };
    let now = START;
    assert_eq!(budget(job(now, 1, Priority::Sync)), secs(5));
    assert_eq!(budget(job(now, 2, Priority::User)), secs(15));
}

#[test]
fn virtual_media_bios_settings_and_inspections_have_the_time_that_ironic_gives_them() {
    let insert = Call::Send {
        command: BmcCommand::InsertMedia("http://h/boot.iso".into()),
        session: BmcSession::Unbound,
    };
    for call in [insert, Call::ReadInventory, Call::ReadFirmware] {
        let mut fixture = PoolFixture::new(PoolSettings::default());
        fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
        fixture.submit(Job {
            call,
            deadline: fixture.now + secs(120),
            ..job(fixture.now, 1, Priority::User)
        });
        let Some(Effect::Start { budget, .. }) = fixture.out.pop() else {
            panic!("it starts");
        };
        assert!(budget >= secs(60), "{budget:?}");
    }
}

/// Even a BMC that answers reads quickly can need a minute for an inspection, or to insert a
/// virtual medium.
#[test]
fn what_the_bmc_has_to_work_for_is_given_time_however_quick_it_is() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
    let insert = Call::Send {
        command: BmcCommand::InsertMedia("http://h/a.iso".into()),
        session: BmcSession::Unbound,
    };
    for (call, wanted) in [(Call::ReadInventory, secs(110)), (insert, secs(110))] {
        let long = Job {
            call,
            deadline: fixture.now + secs(600),
            ..job(fixture.now, 1, Priority::User)
        };
        let id = fixture.submit(long);
        let Some(Effect::Start { budget, .. }) = fixture.out.pop() else {
            panic!("it starts");
        };
        assert_eq!(budget, wanted);
        fixture.end(id, Outcome::Answered);
    }
}

#[test]
fn users_probe_an_open_breaker_at_a_limited_rate() {
    let mut fixture = broken();
    assert!(
        fixture
            .refusal(job(fixture.now, 1, Priority::User))
            .retry_in()
            <= Some(secs(5))
    );
    fixture.pass(secs(5));
    fixture.run_job(
        job(fixture.now, 1, Priority::User),
        Outcome::Failed(&silent()),
    );
    fixture.refusal(job(fixture.now, 1, Priority::User));
    fixture.pass(secs(5));
    fixture.run_job(job(fixture.now, 1, Priority::User), Outcome::Answered);
    fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
}

#[test]
fn jobs_behind_the_silence_that_opens_the_breaker_are_answered_at_once() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    for _ in 0..2 {
        fixture.run_job(
            job(fixture.now, 1, Priority::Sync),
            Outcome::Failed(&silent()),
        );
    }
    let last = fixture.submit(job(fixture.now, 1, Priority::Sync));
    fixture.submit(job(fixture.now, 1, Priority::Sync));
    fixture.submit(write(fixture.now, 1));
    fixture.end(last, Outcome::Failed(&silent()));
    assert_eq!(fixture.rejected().len(), 2);
}

#[test]
fn silence_within_a_hurried_budget_proves_nothing() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    for _ in 0..5 {
        let hurried = Job {
            deadline: fixture.now + ms(800),
            ..job(fixture.now, 1, Priority::User)
        };
        fixture.run_job(hurried, Outcome::Failed(&silent()));
    }
    fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
}

#[test]
fn one_refused_login_stops_everything_until_the_credentials_change() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    fixture.run_job(
        job(fixture.now, 1, Priority::Sync),
        Outcome::Failed(&refused()),
    );
    for priority in Priority::ALL {
        let refusal = fixture.refusal(job(fixture.now, 1, priority));
        assert!(matches!(refusal, NotStarted::LoginBlocked { .. }));
        let text = refusal.to_string();
        assert!(
            text.contains("New credentials in driver_info, the end of the maintenance or"),
            "{text}"
        );
    }
    let stats = fixture.pool.stats(fixture.now);
    assert_eq!(
        (stats.blocked_logins_total, stats.blocked_logins.len()),
        (1, 1)
    );
    fixture.credentials_changed(1);
    fixture.pass(ms(1));
    fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
}

#[test]
fn one_attempt_is_made_after_the_long_pause() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    fixture.run_job(
        job(fixture.now, 1, Priority::Sync),
        Outcome::Failed(&refused()),
    );
    fixture.pass(secs(899));
    fixture.refusal(job(fixture.now, 1, Priority::Sync));
    fixture.pass(secs(1));
    let probe = fixture.submit(job(fixture.now, 1, Priority::Sync));
    fixture.submit(job(fixture.now, 1, Priority::Sync));
    assert_eq!(fixture.started(), [probe]);
    fixture.end(probe, Outcome::Failed(&refused()));
    assert!(matches!(
        fixture.rejected()[..],
        [NotStarted::LoginBlocked { .. }]
    ));
}

#[test]
fn a_refusal_after_its_node_has_left_does_not_bar_its_return() {
    for (is_own, barred) in [(true, 0), (false, 1)] {
        let mut fixture = PoolFixture::new(PoolSettings::default());
        let read = job(fixture.now, 1, Priority::Sync);
        let leaving = if is_own {
            read.node
        } else {
            NodeId(Uuid::from_u128(99))
        };
        let late = fixture.submit(read);
        fixture.started();
        fixture
            .pool
            .forget(fixture.now, BmcKey(1), leaving, &mut fixture.out);
        fixture.end(late, Outcome::Failed(&refused()));
        assert_eq!(fixture.pool.stats(fixture.now).blocked_logins_total, barred);
    }
}

/// Returns a job of node number `node` at BMC 1, with this password.
fn job_with(now: Mono, node: u128, password: &str) -> Job {
    let mut record = NodeRecord::new(NodeId(Uuid::from_u128(node)), "ipmi".into(), WallMs(0));
    record.interfaces.power = "ipmitool".into();
    let info = format!(r#"{{"ipmi_address": "10.0.0.1", "ipmi_password": "{password}"}}"#);
    record.driver_info = Json::parse(&info).unwrap();
    Job {
        node: record.id,
        permit: Permit::of(&record, &crate::login::target(&record, false).unwrap()),
        ..job(now, 1, Priority::Sync)
    }
}

#[test]
fn a_refusal_of_the_old_credentials_does_not_bar_the_new_ones() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let late = fixture.submit(job_with(fixture.now, 1, "old"));
    fixture.started();
    fixture.credentials_changed(1);
    fixture.pass(ms(10));
    fixture.end(late, Outcome::Failed(&refused()));
    fixture.run_job(job_with(fixture.now, 1, "new"), Outcome::Answered);
    assert_eq!(fixture.pool.stats(fixture.now).blocked_logins_total, 0);
}

#[test]
fn a_refusal_bars_the_nodes_with_the_same_credentials_and_no_others() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let mistyped = job_with(fixture.now, 2, "mistyped");
    fixture.run_job(mistyped, Outcome::Failed(&refused()));
    fixture.run_job(job_with(fixture.now, 1, "right"), Outcome::Answered);
    for node in [2, 3] {
        let refusal = fixture.refusal(job_with(fixture.now, node, "mistyped"));
        assert_eq!(refusal.last_error(), Some(&refused()), "{refusal}");
    }
    let stats = fixture.pool.stats(fixture.now);
    assert_eq!(stats.blocked_logins[0].node, NodeId(Uuid::from_u128(2)));
}

#[test]
fn the_check_of_a_stop_passes_an_open_breaker_but_repeats_no_refused_login() {
    let mut fixture = broken();
    let check = job(fixture.now, 1, Priority::StopCheck);
    fixture.run_job(check.clone(), Outcome::Failed(&refused()));
    assert_eq!(fixture.refusal(check).last_error(), Some(&refused()));
}

#[test]
fn emergency_power_offs_repeat_a_refused_login_once() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let mut stop = job(fixture.now, 1, Priority::Emergency);
    stop.permit.is_emergency = true;
    for _ in 0..2 {
        fixture.run_job(stop.clone(), Outcome::Failed(&refused()));
    }
    assert_eq!(fixture.refusal(stop).last_error(), Some(&refused()));
}

#[test]
fn a_refusal_of_the_new_credentials_bars_the_bmc_even_if_they_left_in_the_same_millisecond() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    fixture.run_job(
        job(fixture.now, 1, Priority::Sync),
        Outcome::Failed(&busy()),
    );
    let patient = fixture.submit(job(fixture.now, 1, Priority::Sync));
    fixture.credentials_changed(1);
    assert_eq!(fixture.started(), [patient]);
    fixture.end(patient, Outcome::Failed(&refused()));
    let refusal = fixture.refusal(job(fixture.now, 1, Priority::Sync));
    assert!(
        matches!(refusal, NotStarted::LoginBlocked { .. }),
        "{refusal}"
    );
}

#[test]
fn a_busy_bmc_is_left_alone_for_as_long_as_it_asks() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    fixture.run_job(
        job(fixture.now, 1, Priority::Sync),
        Outcome::Failed(&busy()),
    );
    let patient = fixture.submit(job(fixture.now, 1, Priority::Sync));
    assert_eq!(fixture.started(), []);
    let refusal = fixture.refusal(Job {
        deadline: fixture.now + secs(5),
        ..job(fixture.now, 1, Priority::User)
    });
    assert!(refusal.to_string().contains("a pause of 10 s"), "{refusal}");
    fixture.pass(secs(10));
    assert_eq!(fixture.started(), [patient]);
}

#[test]
fn a_held_back_write_leaves_no_trace() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    fixture.run_job(write(fixture.now, 1), Outcome::NotMade);
    fixture.run_job(write(fixture.now, 1), Outcome::Answered);
}

#[test]
fn late_calls_give_up_their_places() {
    let settings = PoolSettings {
        limit_initial: 2,
        limit_min: 1,
        user_reserve: 0,
        ..PoolSettings::default()
    };
    let mut fixture = PoolFixture::new(settings);
    for n in 1..=4 {
        fixture.submit(job(fixture.now, n, Priority::Sync));
    }
    let hanging = fixture.started();
    assert_eq!(hanging.len(), 2);
    let due = fixture.pool.wake_at().expect("the late ones");
    fixture.pass(due.since(fixture.now));
    fixture.pool.assert_sound();
    assert_eq!(fixture.started().len(), 2);
    let stats = fixture.pool.stats(fixture.now);
    assert_eq!((stats.in_flight, stats.suspects_in_flight), (2, 2));
    for id in hanging {
        fixture.end(id, Outcome::Answered);
    }
}

#[test]
fn a_login_that_was_refused_elsewhere_is_not_tried_here() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let read = job(fixture.now, 1, Priority::User);
    let bar = |fixture: &mut PoolFixture| {
        fixture.pool.bar(
            fixture.now,
            read.node,
            read.endpoint,
            (refused(), permit(1)),
            &mut fixture.out,
        );
    };
    bar(&mut fixture);
    for priority in Priority::ALL {
        let refusal = fixture.refusal(job(fixture.now, 1, priority));
        assert_eq!(refusal.last_error(), Some(&refused()), "{refusal}");
    }
    // Reporting the same refusal again does not restart the backoff.
    fixture.pass(secs(600));
    bar(&mut fixture);
    fixture.pass(secs(300));
    fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
    // The BMC has now responded to this pool, so the pool ignores the refused login that `bar`
    // reports.
    bar(&mut fixture);
    fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
    assert_eq!(fixture.pool.stats(fixture.now).blocked_logins_total, 0);
}

#[test]
fn new_credentials_reset_a_breaker_that_the_record_opened() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let read = job(fixture.now, 1, Priority::Sync);
    fixture.pool.bar(
        fixture.now,
        read.node,
        read.endpoint,
        (refused(), permit(1)),
        &mut fixture.out,
    );
    fixture.refusal(read.clone());
    fixture.credentials_changed(1);
    fixture.run_job(job(fixture.now, 1, Priority::Sync), Outcome::Answered);
}

#[test]
fn each_reason_to_try_a_refused_login_allows_one_attempt() {
    let mut fixture = PoolFixture::new(PoolSettings::default());
    let read = job(fixture.now, 1, Priority::Sync);
    let with = |reason| Job {
        permit: permit(reason),
        ..read.clone()
    };
    fixture.pool.bar(
        fixture.now,
        read.node,
        read.endpoint,
        (refused(), permit(5)),
        &mut fixture.out,
    );
    fixture.refusal(with(5));
    // Two jobs are submitted with the newer reason 6. When the BMC refuses the login of the first
    // job, the pool rejects the second job.
    let attempt = fixture.submit(with(6));
    fixture.submit(with(6));
    assert_eq!(fixture.started(), [attempt]);
    fixture.end(attempt, Outcome::Failed(&refused()));
    assert_eq!(fixture.rejected().len(), 1);
    fixture.refusal(with(6));
    // While the node record shows a refused login, the node's jobs have reason 0, and the pool
    // rejects them. Next, `bar` reports that the BMC has refused another conductor's login with the
    // newer reason 7.
    fixture.refusal(with(0));
    fixture.pool.bar(
        fixture.now,
        read.node,
        read.endpoint,
        (refused(), permit(7)),
        &mut fixture.out,
    );
    fixture.refusal(with(7));
    fixture.run_job(with(8), Outcome::Answered);
    fixture.run_job(with(0), Outcome::Answered);
}

#[test]
fn the_reads_of_a_stop_in_a_dark_row_share_only_the_limit_of_the_conductor() {
    let mut fixture = PoolFixture::new(PoolSettings {
        suspects_max: 80,
        ..PoolSettings::default()
    });
    for bmc in 0..100 {
        fixture.run_job(
            job(fixture.now, bmc, Priority::Sync),
            Outcome::Failed(&silent()),
        );
    }
    let mut started = |bmcs: std::ops::Range<u64>, priority| {
        for bmc in bmcs {
            fixture.submit(job(fixture.now, bmc, priority));
        }
        fixture.pass(secs(1));
        fixture.started().len()
    };
    assert_eq!(started(0..40, Priority::StopCheck), 40);
    // They take no place of the block.
    assert_eq!(started(40..60, Priority::User), 16);
    assert_eq!(started(60..100, Priority::Emergency), 24);
}
