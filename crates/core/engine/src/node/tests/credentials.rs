//! Tests that a refused BMC login is written to the node record only once, and that the BMC's
//! vendor is looked up only once.

use super::*;
use baton_model::driver::BmcTarget;
use baton_model::endpoint::{BlockPrefix, Endpoint};
use baton_model::json::Json;
use baton_model::settings::RandomDelay;

pub(super) fn refused() -> BmcError {
    BmcError::Refused {
        bmc: "10.0.0.1:623".into(),
        username: "admin".into(),
        reason: "RAKP 2 HMAC is invalid".into(),
    }
}

/// Returns the error that a BMC call gets while the circuit breaker is open after a refused login.
fn breaker_open() -> Result<PowerReading, CallError> {
    Err(CallError::Blocked {
        last: refused(),
        message: "BMC 10.0.0.1:623 refused user `admin`; baton asks no more".into(),
    })
}

#[test]
fn a_refused_login_is_in_the_record_once_and_gone_when_it_works_again() {
    let mut world = World::new(|_| {});
    world.bmc = Err(CallError::Bmc(refused()));
    world.interval();
    let refusal = world.record().login_refused.clone().expect("written down");
    assert_eq!(
        (&*refusal.bmc, &*refusal.reason),
        ("10.0.0.1:623", "RAKP 2 HMAC is invalid")
    );
    world.bmc = breaker_open();
    for _ in 0..3 {
        world.interval();
    }
    let record = world.record().clone();
    assert_eq!(record.fault, Some(Fault::Power));
    let error = record.last_error.as_deref().unwrap_or_default();
    assert!(
        error.contains("refused user `admin`; baton asks no more"),
        "{error}"
    );
    // While the node has the power fault, its power state is still read periodically. These reads
    // write nothing to the Raft log.
    let index = world.index;
    world.advance(Duration::from_secs(3000));
    assert_eq!(world.index, index);
    world.bmc = Ok(PowerReading::On);
    world.advance(Duration::from_secs(300));
    assert_eq!(
        (
            world.record().login_refused.is_none(),
            world.record().maintenance
        ),
        (true, false)
    );
}

#[test]
fn a_refusal_that_recovery_meets_first_is_written_down_too() {
    let mut world = World::new(|_| {});
    world.bmc = dead();
    for _ in 0..4 {
        world.interval();
    }
    assert!(world.record().maintenance && world.record().login_refused.is_none());
    world.bmc = Err(CallError::Bmc(refused()));
    world.advance(Duration::from_secs(300));
    assert!(world.record().login_refused.is_some());
    let index = world.index;
    world.bmc = breaker_open();
    world.advance(Duration::from_secs(3000));
    assert_eq!(world.index, index, "once");
}

#[test]
fn new_driver_info_takes_the_refusal_out_of_the_record_at_once() {
    let mut world = World::new(|_| {});
    world.bmc = Err(CallError::Bmc(refused()));
    world.interval();
    assert!(world.record().login_refused.is_some());
    world.bmc = Ok(PowerReading::On);
    let info = Json::parse(r#"{"ipmi_password":"new"}"#).expect("valid");
    world.edit(NodeEdit::DriverInfo(info));
    assert!(world.record().login_refused.is_none());
    assert_eq!(world.failures(), 0, "it was read at once");
}

/// Runs `act`. Returns 1 if `login_reason` has increased, which means that there is a new reason to
/// retry a refused login; otherwise 0.
fn reasons(world: &mut World, act: impl FnOnce(&mut World)) -> usize {
    let before = world.record().login_reason;
    let reads = world.reads;
    act(world);
    assert!(world.reads > reads, "the BMC is asked at once");
    usize::from(world.record().login_reason > before)
}

#[test]
fn each_sign_that_somebody_repaired_something_is_a_reason_to_log_in() {
    let refuses = Err(CallError::Bmc(refused()));
    let maintenance = |on| NodeEdit::Maintenance { on, reason: None };
    let unset = |world: &mut World| {
        world.edit(maintenance(true));
        world.edit(maintenance(false));
    };
    let requested = |world: &mut World| {
        world.power(1, PowerRequest::Off);
        world.advance(Duration::from_secs(5));
    };
    let configured = |world: &mut World| {
        let info = format!(r#"{{"ipmi_password":"new {}"}}"#, world.index);
        world.edit(NodeEdit::DriverInfo(Json::parse(&info).expect("valid")));
    };
    // A request is a sign only while the budget of refused logins has room.
    let refill_budget = |world: &mut World| {
        world.now = world.now + world.settings.login_window;
    };
    for sign in [&unset as &dyn Fn(&mut World), &requested, &configured] {
        let mut world = World::new(|_| {});
        world.bmc = refuses.clone();
        world.interval();
        refill_budget(&mut world);
        world.bmc = refuses.clone();
        assert_eq!(world.record().reason_to_log_in(), LogIndex(0));
        assert_eq!(reasons(&mut world, sign), 1);
        // The BMC refuses the login again, so the record no longer has a reason to retry it.
        world.advance(Duration::from_secs(1));
        assert_eq!(world.record().reason_to_log_in(), LogIndex(0));
        refill_budget(&mut world);
        world.bmc = Ok(PowerReading::Off);
        assert_eq!(reasons(&mut world, sign), 1);
        world.advance(Duration::from_secs(1));
        assert_ne!(world.record().reason_to_log_in(), LogIndex(0));
    }
}

#[test]
fn requests_that_waited_while_the_login_was_refused_are_no_reason_to_try_again() {
    let mut world = World::new(|_| {});
    world.bmc = Err(CallError::Bmc(refused()));
    world.interval();
    world.delays_reads = true;
    for caller in 1..=5 {
        world.power(caller, PowerRequest::Off);
    }
    world.advance(Duration::from_secs(1));
    let reason = world.record().login_reason;
    let ticket = world.unanswered.pop().expect("the first one's read");
    world.delays_reads = false;
    world.bmc = breaker_open();
    world.respond_to_read(ticket, Err(CallError::Bmc(refused())));
    world.advance(Duration::from_secs(5));
    assert_eq!(world.responses.len(), 5);
    let record = world.record();
    assert_eq!(record.login_reason, reason);
    assert!(record.login_refused.is_some() && !record.is_locked());
}

#[test]
fn the_vendor_is_looked_up_once_and_an_existing_value_is_kept() {
    let mut world = World::new(|_| {});
    world.vendor = Some("dell inc".into());
    for _ in 0..5 {
        world.interval();
    }
    assert_eq!(world.identified, 1);
    assert_eq!(world.record().properties.text(), r#"{"vendor":"dell inc"}"#);
    let index = world.index;
    world.rebuild();
    for _ in 0..5 {
        world.interval();
    }
    assert_eq!(
        (world.identified, world.index),
        (1, index),
        "nor by its next owner"
    );

    let mut world = World::new(|node| {
        node.properties = Json::parse(r#"{"cpus":"8","vendor":"acme"}"#).expect("valid");
    });
    world.vendor = Some("dell inc".into());
    world.interval();
    assert_eq!(world.identified, 0);
    assert_eq!(
        world.record().properties.text(),
        r#"{"cpus":"8","vendor":"acme"}"#
    );
}

#[test]
fn a_machine_that_does_not_say_who_made_it_is_asked_again_only_after_an_hour() {
    let mut world = World::new(|_| {});
    for _ in 0..25 {
        world.interval();
    }
    assert_eq!(world.identified, 1);
    for _ in 0..10 {
        world.interval();
    }
    assert_eq!(world.identified, 2);
}

#[test]
fn a_fake_delay_lies_between_its_bounds_and_is_mostly_short() {
    let (shortest, longest) = (Duration::from_secs(1), Duration::from_secs(5));
    let delay = RandomDelay { shortest, longest };
    let draws: Vec<_> = (0..1000u64)
        .map(|n| delay.sample(n.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32))
        .collect();
    assert!(draws.iter().all(|draw| (shortest..=longest).contains(draw)));
    // The delay has a triangular distribution with its peak at the minimum. So three quarters of
    // the samples lie in the lower half of the range, from 1 s to 3 s.
    let short = draws
        .iter()
        .filter(|draw| **draw <= Duration::from_secs(3))
        .count();
    assert!((700..=800).contains(&short), "{short}");
    let fixed = RandomDelay {
        shortest: longest,
        longest,
    };
    assert_eq!(fixed.sample(7), longest);
}

#[test]
fn the_parent_of_a_firmware_update_is_read_and_left_alone() {
    let mut world = flash_guard::with_child(World::new(|_| {}));
    flash_guard::update_child(&mut world);
    let index = world.index;
    for reading in [Ok(PowerReading::Off), dead(), Ok(PowerReading::Unknown)] {
        world.bmc = reading;
        for _ in 0..5 {
            world.interval();
        }
    }
    assert!((14..=16).contains(&world.reads), "{} reads", world.reads);
    assert_eq!((world.index, world.commands.len()), (index, 0));
    assert_eq!(world.core.confirmed_at(), None);
    world.bmc = Ok(PowerReading::On);
    world.interval();
    assert!(
        world.core.confirmed_at().is_some(),
        "agreement is agreement"
    );
}

#[test]
fn a_node_that_was_never_reached_and_is_not_set_up_yet_is_passed_by() {
    let mut world = World::new(|node| node.power_state = None);
    world.bmc = Err(CallError::Bmc(BmcError::Misconfigured {
        bmc: "in driver_info".into(),
        reason: "Missing the following IPMI credentials".into(),
    }));
    let index = world.index;
    for _ in 0..6 {
        world.interval();
    }
    assert_eq!((world.index, world.record().maintenance), (index, false));
}

#[test]
fn a_recorded_state_has_its_cause_and_conductor() {
    let mut world = World::new(|_| {});
    world.settings.force = false;
    world.bmc = Ok(PowerReading::Off);
    world.interval();
    let source = world.record().power_source.expect("recorded");
    assert_eq!(
        (source.cause, source.conductor),
        (PowerCause::Sync, ME.conductor)
    );
    world.power(1, PowerRequest::On);
    world.advance(Duration::from_secs(5));
    let source = world.record().power_source.expect("recorded");
    assert_eq!(source.cause, PowerCause::User);
}

#[test]
fn a_refused_console_counts_until_a_new_session_and_blocks_no_power_request() {
    let mut world = World::new(|_| {});
    world.interval();
    let is_admitted = |world: &World| {
        let bmc = Endpoint::of(world.record().id, &BmcTarget::Fake, BlockPrefix::default()).bmc;
        let (now, window) = (world.context().wall, world.settings.login_window);
        world
            .core
            .admit_console(&world.state, (&BmcTarget::Fake, bmc), now, window)
            .is_ok()
    };
    assert!(is_admitted(&world));
    world.step(Input::ConsoleRefused("SSH".into()));
    world.power(1, PowerRequest::Off);
    world.interval();
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert!(world.record().logins.is_some() && !is_admitted(&world));
    world.session = BmcSession::Ipmi(4711);
    world.interval();
    assert!(world.record().logins.is_none() && is_admitted(&world));
}

#[test]
fn a_password_change_that_another_conductor_has_finished_closes_the_breaker() {
    use baton_model::node::logins::{LoginReport, Stage};

    let mut world = World::new(|_| {});
    for password in ["old", "new"] {
        world.interval();
        let mut info = world.record().driver_info.to_map();
        info.insert("ipmi_password".into(), password.into());
        if password == "new" {
            world.bmc = dead();
        }
        world.edit(NodeEdit::DriverInfo(info.into()));
    }
    let resets = world.breaker_resets;
    for stage in [Some(Stage::InUse), None] {
        let report = LoginReport {
            stage,
            ..LoginReport::of(world.record().logins.as_deref())
        };
        world.act(vec![NodeChange::Logins(Box::new(report))]);
        world.deliver_record();
        assert_eq!(world.core.uses_previous_password(), stage.is_some());
    }
    assert_eq!(world.breaker_resets, resets + 1);
}
