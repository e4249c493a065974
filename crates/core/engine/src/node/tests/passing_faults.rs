//! A dropped start, and a single refusal of the right password.

use super::corrections::running_with_redfish;
use super::credentials::refused;
use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn after_a_dropped_start() -> World {
    let mut world = running_with_redfish();
    world.power(1, PowerRequest::Off);
    world.advance(SECOND * 5);
    world.obeys = false;
    world.power(2, PowerRequest::On);
    world.advance(SECOND * 5);
    world
}

#[test]
fn a_dropped_start_is_repeated_once() {
    for obeys in [true, false] {
        let mut world = after_a_dropped_start();
        world.obeys = obeys;
        world.advance(SECOND * 58);
        assert_eq!(world.commands, [OFF, ON, ON]);
        assert_eq!(
            (world.error().is_none(), world.record().is_locked()),
            (obeys, false)
        );
    }
}

#[test]
fn a_start_is_not_repeated_if_it_may_have_happened_or_was_overruled() {
    let interruptions: [fn(&mut World); 3] = [
        |world| world.bmc = Ok(PowerReading::PoweringOn),
        |world| world.bmc = dead(),
        World::break_lock,
    ];
    for interrupt in interruptions {
        let mut world = after_a_dropped_start();
        interrupt(&mut world);
        world.advance(SECOND);
        world.bmc = Ok(PowerReading::Off);
        world.advance(SECOND * 50);
        assert_eq!(world.commands, [OFF, ON]);
    }
}

#[test]
fn work_waits_for_the_retry_of_one_refused_login_and_fails_at_the_second() {
    for is_passing in [true, false] {
        let mut world = running_with_redfish();
        world.bmc = Err(refused().into());
        world.request(1, NodeRequest::SyncNow);
        let open = CallError::Blocked {
            last: refused(),
            message: "refused user".into(),
        };
        world.outage = (world.now + SECOND * 10, open);
        if is_passing {
            world.bmc = Ok(PowerReading::On);
        }
        world.power(2, PowerRequest::Off);
        world.advance(SECOND * 9);
        assert_eq!(
            (world.breaker_resets, world.record().is_locked()),
            (0, true)
        );
        world.advance(SECOND * 5);
        assert_eq!(
            (world.breaker_resets, world.record().is_locked()),
            (1, false)
        );
        assert_eq!(world.commands == [OFF], is_passing);
        assert_eq!(world.error().is_none(), is_passing);
    }
}

#[test]
fn a_reboot_by_nova_forces_off_a_machine_that_hangs_in_its_shutdown() {
    let mut world = running_with_redfish();
    world.bmc = Ok(PowerReading::PoweringOff);
    world.request(
        1,
        NodeRequest::Power {
            request: PowerRequest::Reboot,
            timeout_s: None,
            caller: Caller::Compute,
        },
    );
    world.advance(SECOND * 5);
    assert_eq!(world.commands, [OFF, ON]);
}
