//! Tests that `last_error` has the same kind in an old record, which stores no kind.

use super::*;
use baton_model::node::intent::PasswordWork;

/// Causes an error with a dead BMC in two worlds, and removes its kind in the first.
fn failed(cause: fn(&mut World)) -> [World; 2] {
    [true, false].map(|is_old| {
        let mut world = World::new(|_| {});
        world.bmc = dead();
        cause(&mut world);
        let has_failed = (0..3600).any(|_| {
            world.advance(Duration::from_secs(1));
            world.error().is_some()
        });
        assert!(has_failed);
        if is_old {
            world.forget_error_kind();
        }
        world
    })
}

#[test]
fn a_power_error_lasts_until_the_next_request() {
    for mut world in failed(|world| world.power(1, PowerRequest::Off)) {
        assert!(world.record().has_power_error() && !world.record().has_password_error());
        world.bmc = Ok(PowerReading::On);
        world.power(2, PowerRequest::Off);
        world.advance(Duration::from_secs(30));
        assert!(!world.record().has_power_error());
    }
}

#[test]
fn a_failed_password_check_is_a_password_error() {
    for world in failed(|world| world.request(1, NodeRequest::Password(PasswordWork::Check))) {
        assert!(world.record().has_password_error() && !world.record().has_power_error());
    }
}

#[test]
fn the_cause_of_a_power_fault_is_the_error_of_the_bmc() {
    for world in failed(|_| {}) {
        let cause = dead().unwrap_err().to_string();
        assert_eq!(world.record().error_cause(), Some(&*cause));
    }
}
