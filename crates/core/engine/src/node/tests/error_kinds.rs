//! Tests that `last_error` has the same kind before and after the cluster stores kinds.

use super::*;
use baton_model::node::intent::PasswordWork;

/// Causes an error with a dead BMC at feature levels 3 and 4, and returns both worlds.
fn failed(cause: fn(&mut World)) -> [World; 2] {
    [3, 4].map(|level| {
        let mut world = World::new(|_| {});
        world.store(Stored::Level(level));
        world.bmc = dead();
        cause(&mut world);
        let has_failed = (0..3600).any(|_| {
            world.advance(Duration::from_secs(1));
            world.error().is_some()
        });
        assert!(has_failed);
        assert_eq!(world.record().last_error_info.is_some(), level == 4);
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
