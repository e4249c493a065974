//! Tests of the power-offs that do not wait for other work.

use super::corrections::{SECOND, running_with_redfish};
use super::*;
use baton_model::machine::TaskState;
use baton_model::node::power::Caller;

const EMERGENCY: NodeRequest = power_off(Caller::Emergency);

const fn power_off(caller: Caller) -> NodeRequest {
    NodeRequest::Power {
        request: PowerRequest::Off,
        timeout_s: None,
        caller,
    }
}

#[test]
fn a_hard_power_off_replaces_a_soft_request_that_only_waits() {
    for soft in [PowerRequest::SoftOff, PowerRequest::SoftReboot] {
        let mut world = running_with_redfish();
        world.obeys = false;
        world.power(1, soft);
        world.advance(SECOND * 5);
        world.obeys = true;
        world.power(2, PowerRequest::Off);
        world.advance(SECOND * 3);
        assert_eq!(
            world.commands,
            [BmcCommand::Power(PowerAction::SoftOff), OFF]
        );
        assert_eq!(
            (world.record().power_state, world.error()),
            (Some(PowerState::Off), None)
        );
    }
}

#[test]
fn an_emergency_ends_the_wait_of_an_ordinary_power_off() {
    let mut world = running_with_redfish();
    world.lists(&[(7, TaskState::Running)]);
    world.power(1, PowerRequest::Off);
    world.advance(SECOND);
    assert_eq!(world.commands, []);
    world.request(2, EMERGENCY);
    assert_eq!(world.commands, [OFF]);
}

#[test]
fn an_emergency_repeats_a_power_off_that_the_bmc_has_dropped() {
    use Caller::{Emergency, Fence, Operator};
    for (first, second) in [
        (Operator, Emergency),
        (Operator, Fence),
        (Emergency, Emergency),
        (Fence, Emergency),
    ] {
        for is_taken_over in [false, true] {
            let mut world = running_with_redfish();
            world.obeys = false;
            world.request(1, power_off(first));
            world.advance(SECOND * 5);
            assert_eq!(world.commands, [OFF], "{first:?}");
            if is_taken_over {
                world.rebuild();
                world.advance(SECOND * 5);
            }
            world.obeys = true;
            world.commands.clear();
            world.request(2, power_off(second));
            assert_eq!(world.commands, [OFF], "{first:?} {is_taken_over}");
            world.advance(SECOND * 5);
            assert_eq!(
                (world.record().power_state, world.error()),
                (Some(PowerState::Off), None)
            );
        }
    }
}

#[test]
fn an_emergency_reads_first_and_so_sends_no_command_in_a_lost_session() {
    for (caller, reads_first) in [(Caller::Operator, false), (Caller::Emergency, true)] {
        let mut world = running_with_redfish();
        world.request(1, NodeRequest::SyncNow);
        (world.session, world.delays_reads) = (BmcSession::Ipmi(2), true);
        world.request(2, power_off(caller));
        assert_eq!(world.commands.is_empty(), reads_first, "{caller:?}");
        if reads_first {
            let ticket = world.unanswered.remove(0);
            world.respond_to_read(ticket, Ok(PowerReading::On));
            let write = world.record().intent.clone().unwrap().write.unwrap();
            assert_eq!((world.commands, write.session), (vec![OFF], world.session));
        }
    }
}

#[test]
fn only_an_emergency_uses_the_login_in_reserve() {
    for is_emergency in [false, true] {
        let mut world = running_with_redfish();
        world.bmc = Err(CallError::Bmc(BmcError::Refused {
            bmc: "bmc".into(),
            username: "admin".into(),
            reason: "its directory server is down".into(),
        }));
        world.request(1, NodeRequest::SyncNow);
        assert!(world.record().login_refused.is_some());
        let reason = world.record().login_reason;
        // The BMC does not respond, so only the request itself can allow another login.
        world.delays_reads = true;
        if is_emergency {
            world.request(2, EMERGENCY);
        } else {
            world.power(2, PowerRequest::Off);
        }
        assert_eq!(world.record().login_reason > reason, is_emergency);
    }
}

#[test]
fn without_sessions_an_emergency_switches_at_once_and_undoes_a_late_start() {
    for arrives_late in [false, true] {
        let mut world = running_with_redfish();
        world.session = BmcSession::Unbound;
        world.power(1, PowerRequest::Off);
        world.advance(SECOND * 5);
        world.obeys = false;
        world.power(2, PowerRequest::On);
        world.advance(SECOND);
        world.break_lock();
        (world.obeys, world.bmc) = (true, Ok(PowerReading::On));
        world.commands.clear();
        world.request(3, EMERGENCY);
        world.advance(SECOND);
        assert_eq!(world.commands, [OFF]);
        world.advance(SECOND * 10);
        assert!(world.record().is_locked(), "the power-on can still arrive");
        if arrives_late {
            world.bmc = Ok(PowerReading::On);
            world.advance(SECOND * 3);
            assert_eq!(
                world.commands,
                [OFF, OFF],
                "it does not run until the limit"
            );
        }
        world.advance(ON.limit() + SECOND * 20);
        assert_eq!(world.commands.len(), 1 + usize::from(arrives_late));
        let node = world.record();
        assert_eq!(
            (
                node.power_state,
                node.is_locked(),
                &node.stale_write,
                world.error()
            ),
            (Some(PowerState::Off), false, &None, None)
        );
    }
}

#[test]
fn an_emergency_undoes_a_late_start_also_after_a_crash_or_a_broken_lock_during_its_wait() {
    // An emergency whose lock was broken leaves the machine to power sync.
    let cases: [(fn(&mut World), _); 2] = [(World::rebuild, 3), (World::break_lock, 120)];
    for (interrupt, seconds) in cases {
        let mut world = running_with_redfish();
        (world.session, world.obeys) = (BmcSession::Unbound, false);
        world.bmc = Ok(PowerReading::Off);
        world.power(1, PowerRequest::On);
        world.break_lock();
        world.obeys = true;
        world.request(2, EMERGENCY);
        world.advance(SECOND * 5);
        assert!(world.record().is_locked(), "the power-on can still arrive");
        interrupt(&mut world);
        world.advance(SECOND * 5);
        world.bmc = Ok(PowerReading::On);
        world.advance(SECOND * seconds);
        assert_eq!(world.commands, [ON, OFF], "after {seconds} s");
        world.advance(ON.limit() + SECOND * 20);
        assert_eq!(world.machine(), Ok(PowerReading::Off));
        assert!(!world.record().is_locked());
    }
}

/// A fence has no time for a further wait.
#[test]
fn an_emergency_ends_when_its_repeated_power_off_shows_after_the_limit() {
    let mut world = running_with_redfish();
    (world.session, world.obeys) = (BmcSession::Unbound, false);
    world.bmc = Ok(PowerReading::Off);
    world.power(1, PowerRequest::On);
    world.break_lock();
    world.request(2, EMERGENCY);
    world.advance(ON.limit());
    world.bmc = Ok(PowerReading::On);
    world.advance(SECOND * 8);
    assert_eq!(world.commands, [ON, OFF]);
    world.bmc = Ok(PowerReading::Off);
    world.advance(SECOND * 2);
    let node = world.record();
    assert!(!node.is_locked() && node.stale_write.is_none() && world.error().is_none());
}

#[test]
fn without_sessions_power_sync_enforces_a_stop_without_waiting() {
    let mut world = running_with_redfish();
    (world.session, world.obeys) = (BmcSession::Unbound, false);
    world.power(1, PowerRequest::Off);
    world.break_lock();
    world.obeys = true;
    world.request(2, EMERGENCY);
    world.advance(SECOND * 5);
    assert!(!world.record().is_locked() && world.record().stale_write.is_some());
    world.commands.clear();
    world.bmc = Ok(PowerReading::On);
    for _ in 0..200 {
        if world.record().is_locked() || !world.commands.is_empty() {
            break;
        }
        world.advance(SECOND);
    }
    world.advance(SECOND * 2);
    assert_eq!(world.commands, [OFF]);
}

#[test]
fn an_emergency_overtakes_a_full_queue_and_cancels_its_starts() {
    let mut world = running_with_redfish();
    world.lists(&[(7, TaskState::Running)]);
    world.power(1, PowerRequest::Off);
    world.power(2, PowerRequest::SoftOff);
    for caller in (3..).take(QUEUE_MAX - 1) {
        world.power(caller, PowerRequest::On);
    }
    world.request(1000, EMERGENCY);
    assert_eq!(world.commands, [OFF]);
    world.lists(&[]);
    world.interval();
    assert_eq!(world.bmc, Ok(PowerReading::Off));
    assert_eq!(world.responses.len(), QUEUE_MAX + 2);
    for (caller, response) in &world.responses {
        match response {
            Err(NodeError::Refused(refused)) => assert_eq!(refused.status, 412),
            other => assert!(other.is_ok() && [1, 2, 1000].contains(caller), "{caller}"),
        }
    }
}

#[test]
fn an_emergency_skips_the_pause_after_a_failed_proposal() {
    let mut world = running_with_redfish();
    world.log_down = true;
    world.power(1, PowerRequest::Reboot);
    world.log_down = false;
    world.request(2, EMERGENCY);
    assert_eq!(world.commands, [OFF]);
}
