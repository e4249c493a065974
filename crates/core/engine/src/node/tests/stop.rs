//! Tests that an emergency stop, a lockout or a fence stands until the machine was seen off.

use super::corrections::{SECOND, running_with_redfish};
use super::*;
use baton_model::node::protection::ProtectionKind::{self, EmergencyStop, Fence, Lockout};
use baton_model::node::unfinished::Unfinished;

const KINDS: [ProtectionKind; 3] = [EmergencyStop, Lockout, Fence];
const MINUTE: Duration = Duration::from_secs(60);

impl World {
    /// Sends the requests of the fleet operation that sets this protection.
    fn stop_with(&mut self, kind: ProtectionKind) {
        if kind != EmergencyStop {
            self.edit(NodeEdit::Protect((kind, None)));
        }
        let caller = match kind {
            Fence => Caller::Fence,
            _ => Caller::Emergency,
        };
        let request = NodeRequest::Power {
            request: PowerRequest::Off,
            timeout_s: None,
            caller,
        };
        self.request(1, request);
    }

    fn reads_in(&mut self, span: Duration) -> u32 {
        let before = self.reads;
        self.advance(span);
        self.reads - before
    }

    fn commands_in(&mut self, span: Duration) -> usize {
        self.commands.clear();
        self.advance(span);
        self.commands.len()
    }
}

/// Returns a node whose BMC has ignored a stop for longer than its request lasts.
fn ignored(kind: ProtectionKind) -> World {
    let mut world = running_with_redfish();
    world.obeys = false;
    world.stop_with(kind);
    world.advance(SECOND * 75);
    world
}

#[test]
fn a_stop_is_repeated_until_the_machine_is_off_whoever_has_the_lock() {
    let interruptions: [fn(&mut World); 3] = [|_| {}, World::rebuild, World::break_lock];
    for kind in KINDS {
        for interrupt in interruptions {
            let mut world = ignored(kind);
            interrupt(&mut world);
            for _ in 0..160 {
                assert!(world.commands_in(SECOND * 15) > 0, "{kind:?}");
                assert!(world.record().has_power_error(), "{kind:?}");
            }
            assert!(world.history().len() < 10, "{:?}", world.history());
            world.obeys = true;
            world.advance(SECOND * 15);
            assert_eq!(world.record().power_state, Some(PowerState::Off));
            assert_eq!(world.reads_in(MINUTE * 10), 5, "{kind:?}");
        }
    }
}

#[test]
fn a_quick_bmc_gets_no_more_reads_than_for_an_ordinary_power_off() {
    for kind in KINDS {
        let mut world = running_with_redfish();
        world.obeys = false;
        world.stop_with(kind);
        assert!(world.reads_in(MINUTE) < 300, "{kind:?}");
        assert!(world.reads_in(MINUTE) < 80, "{kind:?}");
    }
}

#[test]
fn a_refused_power_off_is_repeated_every_ten_seconds() {
    for kind in KINDS {
        let mut world = running_with_redfish();
        world.command_results = vec![Err(declined()); 100].into();
        world.stop_with(kind);
        world.advance(SECOND * 5);
        assert_eq!(world.commands_in(MINUTE), 6, "{kind:?}");
    }
}

#[test]
fn a_silent_bmc_is_read_quickly_for_half_an_hour() {
    for kind in KINDS {
        for (silence, limit) in [(MINUTE * 25, SECOND * 12), (MINUTE * 600, SECOND * 122)] {
            let mut world = running_with_redfish();
            world.bmc = dead();
            world.stop_with(kind);
            world.advance(silence);
            if silence > MINUTE * 35 {
                assert_eq!(world.reads_in(MINUTE * 10), 5, "{kind:?}");
            }
            assert_eq!(world.record().power_state, Some(PowerState::On));
            world.bmc = Ok(PowerReading::On);
            assert_eq!(world.commands_in(limit), 1, "{kind:?} {silence:?}");
        }
    }
}

#[test]
fn a_stop_during_a_power_fault_follows_the_recovery_at_once() {
    let mut world = running_with_redfish();
    world.bmc = dead();
    world.advance(MINUTE * 10);
    world.stop_with(EmergencyStop);
    world.advance(MINUTE * 3);
    assert_eq!(world.record().fault, Some(Fault::Power));
    world.bmc = Ok(PowerReading::On);
    assert_eq!(world.commands_in(SECOND * 12), 1);
    assert!(!world.record().maintenance);
}

#[test]
fn a_machine_that_starts_by_itself_and_ignores_the_power_off_is_recorded_as_on() {
    for kind in KINDS {
        for reading in [PowerReading::On, PowerReading::PoweringOn] {
            let mut world = running_with_redfish();
            world.stop_with(kind);
            world.advance(MINUTE);
            world.obeys = false;
            world.bmc = Ok(reading);
            assert!(world.commands_in(MINUTE * 4) > 6, "{kind:?} {reading:?}");
            let is_on = world.record().power_state == Some(PowerState::On);
            assert_eq!(is_on, reading == PowerReading::On, "{kind:?}");
        }
    }
}

#[test]
fn only_a_users_maintenance_or_a_firmware_job_suspends_a_stop() {
    let maintenance: fn(&mut World) = |world| {
        let reason = None;
        world.edit(NodeEdit::Maintenance { on: true, reason });
    };
    let job: fn(&mut World) = |world| {
        let left = Unfinished {
            job: true,
            ..Unfinished::default()
        };
        world.act(vec![NodeChange::Unfinished(left)]);
    };
    for fault in [Fault::Clean, Fault::Service, Fault::RescueAbort] {
        for (kind, then, commands) in [
            (EmergencyStop, None, 1),
            (EmergencyStop, Some(maintenance), 0),
            (Lockout, Some(maintenance), 1),
            (Fence, Some(maintenance), 1),
            (EmergencyStop, Some(job), 0),
            (Lockout, Some(job), 0),
        ] {
            let mut world = running_with_redfish();
            let reason = "a step has failed".into();
            world.act(vec![NodeChange::EnterMaintenance { fault, reason }]);
            world.stop_with(kind);
            world.advance(MINUTE);
            if let Some(then) = then {
                then(&mut world);
            }
            world.bmc = Ok(PowerReading::On);
            assert_eq!(
                world.commands_in(MINUTE * 5),
                commands,
                "{kind:?} {fault:?}"
            );
        }
    }
}

#[test]
fn no_power_off_is_repeated_after_the_stop_has_ended_or_is_suspended() {
    let reason = None;
    for (kind, edit) in [
        (Lockout, NodeEdit::Lift(Lockout)),
        (Fence, NodeEdit::Lift(Fence)),
        (EmergencyStop, NodeEdit::Lift(EmergencyStop)),
        (EmergencyStop, NodeEdit::Maintenance { on: true, reason }),
    ] {
        let mut world = ignored(kind);
        world.edit(edit);
        assert_eq!(world.commands_in(MINUTE * 10), 0, "{kind:?}");
    }
}

#[test]
fn a_repetition_gives_way_to_a_request() {
    let mut world = ignored(EmergencyStop);
    world.power(2, PowerRequest::On);
    assert_eq!(
        world.responses.last(),
        Some(&(2, Ok(NodeResponse::Accepted)))
    );
    assert_eq!(world.commands_in(MINUTE * 10), 0);
}

#[test]
fn a_shutdown_that_hangs_does_not_hold_up_the_repetition() {
    let mut world = ignored(Lockout);
    world.power(2, PowerRequest::SoftOff);
    world.commands.clear();
    world.advance(SECOND * 15);
    assert!(world.commands.contains(&OFF), "{:?}", world.commands);
}

#[test]
fn a_shutdown_cuts_no_power_while_the_bmc_may_write_firmware() {
    let mut world = ignored(Lockout);
    world.advance(MINUTE);
    let left = Unfinished {
        job: true,
        ..Unfinished::default()
    };
    world.act(vec![NodeChange::Unfinished(left)]);
    world.advance(MINUTE * 2);
    world.commands.clear();
    world.power(2, PowerRequest::SoftOff);
    world.advance(SECOND * 15);
    assert_eq!(world.commands, [BmcCommand::Power(PowerAction::SoftOff)]);
}

#[test]
fn a_stop_that_begins_with_its_failure_is_repeated_at_once() {
    let mut world = running_with_redfish();
    world.obeys = false;
    world.stop_with(EmergencyStop);
    world.edit(NodeEdit::Lift(EmergencyStop));
    world.advance(SECOND * 62);
    world.commands.clear();
    world.commit(Command::EmergencyFailed(NODE));
    world.deliver_record();
    assert_eq!(world.commands, [OFF]);
}

#[test]
fn a_repetition_whose_proposal_fails_is_proposed_again_soon() {
    for kind in KINDS {
        let mut world = running_with_redfish();
        world.command_results = vec![Err(declined()); 100].into();
        world.stop_with(kind);
        world.advance(SECOND * 5);
        world.log_down = true;
        world.advance(SECOND * 7);
        world.log_down = false;
        assert_eq!(world.commands_in(SECOND * 2), 1, "{kind:?}");
    }
}
