//! Tests of the hardware faults that are read before an automatic start.

use super::corrections::{SECOND, running, running_with_redfish};
use super::*;
use baton_model::corrections::CorrectionsCommand;
use baton_model::machine::SensorKind::{Disk, Fan, Leak, Memory, Power, Temperature};

#[test]
fn only_a_failed_disk_or_memory_module_allows_a_correction() {
    for (health, failed, is_started) in [
        (Health::Ok, vec![], true),
        (Health::Ok, vec![Leak], false),
        (Health::Critical, vec![], false),
        (Health::Critical, vec![Disk], true),
        (Health::Critical, vec![Memory], true),
        (Health::Critical, vec![Disk, Fan], false),
    ] {
        let mut world = running_with_redfish();
        (world.hardware.health, world.hardware.failed) = (Some(health), failed.clone());
        world.interval();
        world.is_switched_off();
        assert_eq!(world.commands == [ON], is_started, "{failed:?}");
        assert_eq!(world.held_for(), (!is_started).then_some(HoldReason::Fault));
    }
}

#[test]
fn a_supply_that_had_failed_while_the_machine_ran_forbids_no_start() {
    for has_run_with_it in [true, false] {
        let mut world = running_with_redfish();
        (world.hardware.health, world.hardware.failed) = (Some(Health::Critical), vec![Power]);
        if has_run_with_it {
            world.interval();
        }
        world.is_switched_off();
        world.advance(SECOND * 600);
        assert_eq!(world.commands == [ON], has_run_with_it);
        assert_eq!(world.held_for().is_none(), has_run_with_it);
        // Only a leak or heat keeps a tenant from starting the machine.
        assert_eq!(world.nova_requests(PowerRequest::On), 202);
    }
}

#[test]
fn a_part_that_the_machine_has_run_without_keeps_it_off_only_if_it_concerns_cooling() {
    for (parts, is_started) in [
        (vec![Disk], true),
        (vec![Memory], true),
        (vec![Power], true),
        (vec![Temperature], false),
        (vec![Fan], false),
        (vec![Disk, Fan], false),
    ] {
        for is_taken_over in [false, true] {
            let mut world = running_with_redfish();
            world.settings.sensor_interval = Some(SECOND * 60);
            // OpenBMC always reports good health.
            world.hardware.health = Some(Health::Ok);
            world.hardware.critical_sensors.clone_from(&parts);
            world.advance(SECOND * 400);
            assert_eq!(world.record().health(), Some(Health::Critical));
            if is_taken_over {
                // The next conductor has only the record: the BMC hides parts that are off.
                world.hardware.critical_sensors.clear();
                world.rebuild();
            }
            world.is_switched_off();
            world.advance(SECOND * 600);
            assert_eq!(
                world.commands == [ON],
                is_started,
                "{parts:?} {is_taken_over}"
            );
        }
    }
}

#[test]
fn a_look_at_the_sensors_changes_no_decision() {
    for has_looked in [false, true] {
        let mut world = running_with_redfish();
        world.hardware.fan = Some(Health::Critical);
        if has_looked {
            super::health::view_sensors(&mut world);
            let seen = super::health::view_sensors(&mut world).sensors;
            assert_eq!(seen[0].health, Some(Health::Critical));
        }
        world.is_switched_off();
        world.advance(SECOND * 600);
        assert_eq!(world.commands, [ON], "{has_looked}");
    }
}

#[test]
fn a_logged_fault_counts_only_with_periodic_reads_and_unless_the_machine_has_run_with_it() {
    for (text, is_periodic, health, is_started) in [
        ("Fan 1 has failed", false, Health::Ok, true),
        ("Fan 1 has failed", true, Health::Warning, false),
        ("Power supply 2 has failed", true, Health::Ok, false),
        ("Power supply 2 has failed", true, Health::Warning, true),
    ] {
        let mut world = running_with_redfish();
        world.settings.sensor_interval = is_periodic.then_some(SECOND * 60);
        world.hardware.health = Some(health);
        world.advance(SECOND * 200);
        world.hardware.logs(text, Some(WallMs(world.now.0)));
        super::health::view_sensors(&mut world);
        world.advance(SECOND * 400);
        assert!(world.record().log_alarm.is_some(), "{text}");
        world.is_switched_off();
        world.advance(SECOND * 600);
        assert_eq!(world.commands == [ON], is_started, "{text} {is_periodic}");
    }
}

#[test]
fn a_leak_outlasts_a_takeover_and_keeps_the_machine_off_until_it_is_dry_and_resumed() {
    for others in [0, 5] {
        let mut world = running_with_redfish();
        world.others_were_corrected(0..others);
        world.hardware.failed = vec![Leak];
        world.is_switched_off();
        world.interval();
        let index = world.index;
        world.rebuild();
        world.advance(SECOND * 600);
        assert_eq!(world.index, index, "the fault is never dropped");
        assert_eq!(world.nova_requests(PowerRequest::On), 409);
        world.decide(CorrectionsCommand::Resume(vec![NODE]));
        world.hardware.failed.clear();
        world.advance(SECOND * 600);
        assert_eq!(world.commands, []);
        world.decide(CorrectionsCommand::Resume(vec![NODE]));
        world.advance(SECOND * 5);
        assert_eq!(world.commands, [ON]);
    }
}

#[test]
fn a_leak_that_begins_during_a_hold_stops_a_tenant_but_not_an_operator() {
    let mut world = running_with_redfish();
    world.hold(None);
    world.is_switched_off();
    world.interval();
    world.hardware.failed = vec![Leak];
    world.nova_requests(PowerRequest::On);
    assert!(world.error().unwrap().contains("Part 1 reports a leak"));
    assert_eq!(world.record().target_power_state, None);
    assert_eq!(world.commands, []);
    world.power(1, PowerRequest::On);
    world.advance(SECOND * 5);
    assert_eq!(world.commands, [ON]);
}

#[test]
fn an_ipmi_machine_that_trips_between_two_reads_stays_off() {
    let mut world = running();
    (world.hardware.health, world.hardware.failed) = (Some(Health::Critical), vec![Fan]);
    world.is_switched_off();
    assert_eq!(world.commands, []);
    assert_eq!(world.held_for(), Some(HoldReason::Fault));
}

#[test]
fn neither_a_tenant_nor_a_child_starts_a_leaking_machine_that_is_not_held_yet() {
    for is_recorded in [false, true] {
        let mut world = running_with_redfish();
        world.settings.force = false;
        (world.bmc, world.hardware.failed) = (Ok(PowerReading::Off), vec![Leak]);
        if is_recorded {
            world.interval();
        }
        world.nova_requests(PowerRequest::Reboot);
        let (request, timeout_s, caller) = (PowerRequest::On, None, Caller::Relative);
        assert_eq!(
            world.status_of(NodeRequest::Power {
                request,
                timeout_s,
                caller
            }),
            409
        );
        assert_eq!(world.commands, []);
    }
}

#[test]
fn a_fault_lasts_while_its_sensor_may_be_unread() {
    for kind in [Fan, Leak] {
        let mut world = running_with_redfish();
        world.hardware.failed = vec![kind];
        world.is_switched_off();
        world.interval();
        for has_gaps in [true, false] {
            (world.hardware.failed, world.hardware.has_gaps) = (vec![], has_gaps);
            world.advance(SECOND * 600);
            let held = world.record().held.as_ref().expect("a hold");
            assert_eq!(held.fault.is_some(), has_gaps, "{kind:?}");
            if kind == Leak {
                let status = if has_gaps { 409 } else { 202 };
                assert_eq!(world.nova_requests(PowerRequest::On), status);
            }
        }
    }
}

#[test]
fn a_periodic_read_protects_a_leaking_machine_unless_an_operator_has_overruled_the_detector() {
    use baton_model::node::protection::ProtectionKind;
    for request in [PowerRequest::On, PowerRequest::Off] {
        let mut world = running_with_redfish();
        world.settings.sensor_interval = Some(SECOND * 60);
        world.power(1, request);
        let is_protected_with = |world: &mut World, failed| {
            world.hardware.failed = failed;
            world.rebuild();
            world.advance(SECOND * 200);
            world.record().is_protected_by(ProtectionKind::Leak)
        };
        assert!(is_protected_with(&mut world, vec![Leak]));
        world.edit(NodeEdit::Lift(ProtectionKind::Leak));
        assert!(!is_protected_with(&mut world, vec![Leak]));
        assert!(!is_protected_with(&mut world, vec![]));
        assert!(is_protected_with(&mut world, vec![Leak]));
        assert!(!is_protected_with(&mut world, vec![]));
    }
}
