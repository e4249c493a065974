//! Tests of the checks before a command. `chaos-tests` searches the
//! real BMC clients for checks that cost their command.

use super::corrections::{SECOND, running_with_redfish};
use super::*;
use baton_model::corrections::CorrectionsCommand;
use baton_model::machine::SensorKind::{Fan, Leak, Power, Temperature};
use baton_model::machine::TaskState;
use baton_model::node::protection::ProtectionKind;

/// Returns a running machine whose conductor has searched for its leak detectors.
fn searched(is_air_cooled: bool) -> World {
    let mut world = running_with_redfish();
    world.hardware.is_air_cooled = is_air_cooled;
    world.advance(SECOND * 200);
    assert_eq!(world.hardware.fault_reads, [Call::ReadLeaks]);
    world.hardware.fault_reads.clear();
    world
}

/// Has Nova request a reboot, and returns once the power-off is sent.
fn begin_reboot(world: &mut World) {
    let (request, timeout_s, caller) = (PowerRequest::Reboot, None, Caller::Compute);
    let request = NodeRequest::Power {
        request,
        timeout_s,
        caller,
    };
    world.request(1, request);
    assert_eq!(world.commands, [OFF]);
}

#[test]
fn a_reboot_that_is_refused_leaves_the_machine_running() {
    for request in [PowerRequest::Reboot, PowerRequest::SoftReboot] {
        let mut world = searched(false);
        world.hardware.failed = vec![Leak];
        world.nova_requests(request);
        assert_eq!(world.commands, []);
        assert!(world.record().is_protected_by(ProtectionKind::Leak));
        assert!(world.error().unwrap().contains("reports a leak"));
    }
}

#[test]
fn no_detector_is_read_after_the_power_off_of_a_reboot_even_by_the_next_conductor() {
    for is_taken_over in [false, true] {
        let mut world = searched(false);
        begin_reboot(&mut world);
        world.hardware.fault_reads.clear();
        if is_taken_over {
            world.bmc = Ok(PowerReading::Off);
            world.rebuild();
        }
        world.advance(SECOND * 20);
        assert_eq!(world.commands, [OFF, ON]);
        assert_eq!(world.hardware.fault_reads, []);
    }
}

#[test]
fn a_protection_or_an_update_that_follows_the_power_off_still_prevents_the_start() {
    let mut world = searched(false);
    begin_reboot(&mut world);
    world.edit(NodeEdit::Protect((ProtectionKind::Leak, None)));
    world.hardware.failed = vec![Leak];
    world.advance(SECOND * 20);
    assert_eq!(world.commands, [OFF]);

    let mut world = searched(false);
    begin_reboot(&mut world);
    world.lists(&[(7, TaskState::Running)]);
    world.advance(SECOND * 20);
    assert_eq!(world.commands, [OFF]);
    world.lists(&[]);
    world.advance(SECOND * 20);
    assert_eq!(world.commands, [OFF, ON]);
}

#[test]
fn unreadable_detectors_keep_only_a_machine_off_that_is_off_and_the_next_conductor_knows_them() {
    let mut world = searched(false);
    world.rebuild();
    world.hardware.fault_error = dead().err();
    world.nova_requests(PowerRequest::Reboot);
    assert_eq!(world.commands, [OFF, ON]);
    assert!(format!("{:?}", world.history()).contains("Could not check for a leak"));
    world.nova_requests(PowerRequest::Off);
    world.nova_requests(PowerRequest::On);
    world.advance(SECOND * 65);
    assert_eq!(world.commands, [OFF, ON, OFF]);
    assert!(
        world
            .error()
            .unwrap()
            .contains("could not check for a leak")
    );
}

#[test]
fn a_machine_without_detectors_gets_no_check_until_its_health_is_worse() {
    let mut world = searched(true);
    world.nova_requests(PowerRequest::Reboot);
    world.advance(SECOND * 3600);
    assert_eq!(world.hardware.fault_reads, []);
    (world.hardware.is_air_cooled, world.hardware.failed) = (false, vec![Leak]);
    world.hardware.health = Some(Health::Critical);
    world.advance(SECOND * 200);
    assert!(world.record().is_protected_by(ProtectionKind::Leak));
}

#[test]
fn an_incomplete_search_is_repeated_ever_less_often() {
    let mut world = running_with_redfish();
    (world.hardware.is_air_cooled, world.hardware.has_gaps) = (true, true);
    world.advance(SECOND * 3600 * 24);
    let searches = world.hardware.fault_reads.len();
    assert!((10..15).contains(&searches), "{searches}");
}

#[test]
fn only_a_leak_or_heat_refuses_a_tenant() {
    for (failed, is_started) in [
        (vec![Fan], true),
        (vec![Power], true),
        (vec![], true),
        (vec![Fan, Temperature], false),
        (vec![Fan, Leak], false),
    ] {
        for is_held in [false, true] {
            let mut world = searched(false);
            (world.hardware.health, world.hardware.failed) =
                (Some(Health::Critical), failed.clone());
            world.bmc = Ok(PowerReading::Off);
            if is_held {
                world.advance(SECOND * 600);
                assert_eq!(world.held_for(), Some(HoldReason::Fault), "{failed:?}");
            }
            let status = world.nova_requests(PowerRequest::On);
            assert_eq!(world.commands == [ON], is_started, "{failed:?}");
            assert_eq!(status == 409, is_held && !is_started, "{failed:?}");
        }
    }
}

#[test]
fn a_machine_is_held_at_its_third_stop_within_an_hour() {
    for (minutes, has_brake, starts) in [(10, true, 2), (40, true, 3), (10, false, 3)] {
        let mut world = searched(true);
        world.settings.safeguards.limit.take_if(|_| !has_brake);
        for _ in 0..3 {
            world.is_switched_off();
            world.rebuild();
            world.advance(SECOND * 60 * minutes);
        }
        assert_eq!(world.commands, vec![ON; starts]);
        assert_eq!(
            world.held_for(),
            (starts == 2).then_some(HoldReason::Repeated)
        );
        world.decide(CorrectionsCommand::Resume(vec![NODE]));
        world.advance(SECOND * 5);
        assert_eq!(world.commands, vec![ON; 3]);
    }
}

#[test]
fn a_new_or_rebuilt_instance_inherits_no_count_of_stops() {
    use baton_model::node::provision::Verb::{Clean, Delete, Deploy, Done, Rebuild};
    for verbs in [&[Rebuild, Done][..], &[Delete, Clean, Done, Deploy, Done]] {
        let mut world = running_with_redfish();
        for stop in 1..=3 {
            if stop == 3 {
                let step = |&verb| NodeChange::Provision { verb, target: None };
                world.act(verbs.iter().map(step).collect());
            }
            world.is_switched_off();
            world.advance(SECOND * 600);
        }
        assert_eq!(world.commands, vec![ON; 3], "{verbs:?}");
    }
}

#[test]
fn a_doubt_about_the_machine_fails_a_fence_but_no_emergency_stop() {
    let uuid = |number| baton_model::machine::SystemUuid::new(Uuid::from_u128(number));
    let unread = dead()
        .err()
        .and_then(|error| error.bmc().cloned().map(Box::new));
    for doubt in [(uuid(2), None), (None, unread)] {
        let mut world = searched(true);
        world.hardware.uuid = uuid(1);
        world.interval();
        (world.hardware.uuid, world.hardware.uuid_error) = doubt;
        world.edit(NodeEdit::Protect((ProtectionKind::Fence, None)));
        for (caller, commands) in [(Caller::Fence, vec![]), (Caller::Emergency, vec![OFF])] {
            world.status_of(NodeRequest::Power {
                request: PowerRequest::Off,
                timeout_s: None,
                caller,
            });
            world.advance(SECOND * 50);
            assert!(!world.record().is_locked());
            assert_eq!(world.commands, commands, "{caller:?}");
        }
    }
}

#[test]
fn a_fence_gives_up_on_a_silent_bmc_before_an_emergency_stop_does() {
    for (caller, has_ended) in [(Caller::Fence, true), (Caller::Emergency, false)] {
        let mut world = searched(true);
        world.bmc = dead();
        world.status_of(NodeRequest::Power {
            request: PowerRequest::Off,
            timeout_s: None,
            caller,
        });
        world.advance(SECOND * 50);
        let error = world.error().unwrap_or_default();
        assert_eq!(error.contains("did not respond"), has_ended, "{error}");
    }
}
