//! Tests that operations on a node survive a BMC that is briefly busy, slow or unresponsive.

use super::*;
use baton_model::machine::{BootDevice, BootMode, BootOrder};
use serde_json::json;

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn busy() -> CallError {
    CallError::Bmc(BmcError::Busy {
        bmc: "192.0.2.1:623".into(),
        reason: "Node busy (C0h)".into(),
        retry_after: None,
    })
}

fn silent() -> CallError {
    dead().map(drop).expect_err("dead")
}

/// Returns the error that a BMC call gets while the circuit breaker is open.
fn breaker_open() -> CallError {
    let CallError::Bmc(last) = silent() else {
        panic!("it is the BMC's")
    };
    let message = format!("{last} (3 failures in a row)").into();
    CallError::Blocked { last, message }
}

fn declined(operation: &'static str) -> CallError {
    CallError::Bmc(BmcError::Declined {
        bmc: "192.0.2.1".into(),
        operation,
        reason: "HTTP 400".into(),
    })
}

impl World {
    fn start_outage(&mut self, span: u64, error: CallError) {
        self.outage = (self.now + seconds(span), error);
    }

    fn waits_for(&self) -> String {
        let waits = self.core.live(self.now).waiting_for;
        waits.map(String::from).unwrap_or_default()
    }
}

/// iDRAC 10 refuses to switch a machine on for some seconds after it was switched off.
#[test]
fn a_reboot_leaves_no_machine_off_because_the_bmc_was_busy_for_a_while() {
    for error in [busy(), silent(), breaker_open()] {
        let mut world = World::new(|_| {});
        world.command_results.push_back(Ok(()));
        world
            .command_results
            .extend((0..8).map(|_| Err(error.clone())));
        world.power(1, PowerRequest::Reboot);
        world.advance(seconds(55));
        assert_eq!((&world.commands[0], &world.commands[1]), (&OFF, &ON));
        assert_eq!(world.commands.len(), 10, "{error}");
        assert_eq!(world.machine(), Ok(PowerReading::On));
        assert!(!world.record().is_locked());
        assert_eq!(world.record().last_error, None);
    }
}

#[test]
fn only_a_start_without_a_timeout_gets_more_time_from_a_bmc_that_starts_slowly() {
    for (request, timeout_s, starts_slowly, limit_s) in [
        (PowerRequest::On, None, true, 150),
        (PowerRequest::On, None, false, 60),
        (PowerRequest::On, Some(60), true, 60),
        (PowerRequest::Off, None, true, 60),
    ] {
        let mut world = World::new(|_| {});
        if request == PowerRequest::On {
            world.bmc = Ok(PowerReading::Off);
        }
        (world.obeys, world.hardware.starts_slowly) = (false, starts_slowly);
        let caller = Caller::Operator;
        world.request(
            1,
            NodeRequest::Power {
                request,
                timeout_s,
                caller,
            },
        );
        world.advance(seconds(limit_s - 5));
        assert_eq!(world.error(), None, "{request} {timeout_s:?}");
        world.advance(seconds(15));
        assert!(world.error().is_some(), "{request} {timeout_s:?}");
    }
}

#[test]
fn every_power_request_outlasts_a_bmc_that_is_away_for_a_moment() {
    for error in [busy(), silent(), breaker_open()] {
        for request in [
            PowerRequest::Off,
            PowerRequest::SoftOff,
            PowerRequest::Reboot,
        ] {
            let mut world = World::new(|_| {});
            world.start_outage(20, error.clone());
            world.power(1, request);
            world.advance(seconds(2));
            let waits = world.waits_for();
            assert!(waits.contains(&error.to_string()), "{waits}");
            assert!(waits.contains("s more"), "{waits}");
            world.advance(seconds(40));
            assert!(!world.commands.is_empty(), "{request}: {error}");
            assert_eq!(world.record().last_error, None);
            assert_eq!(world.record().power_state, Some(request.target()));
        }
    }
}

#[test]
fn a_bmc_that_stays_busy_fails_the_request_at_its_timeout_with_its_error() {
    let mut world = World::new(|_| {});
    world.command_results.extend((0..99).map(|_| Err(busy())));
    world.power(1, PowerRequest::Off);
    world.advance(seconds(55));
    assert!(world.record().is_locked());
    world.advance(seconds(20));
    assert!(!world.record().is_locked());
    let error = world.error().expect("it says why");
    assert!(error.ends_with(&busy().to_string()), "{error}");
    assert!(world.commands.len() < 60, "it is not hammered");
}

/// If a reset command gets no response, the machine might have been reset anyway. So the command
/// must not be repeated, and the power state is read instead.
#[test]
fn after_a_reset_without_an_answer_the_machine_is_looked_at() {
    for found in [PowerReading::Off, PowerReading::On] {
        let mut world = World::new(|node| node.disable_power_off = true);
        world.command_results.push_back(Err(silent()));
        world.bmc = Ok(found);
        world.power(1, PowerRequest::Reboot);
        world.advance(seconds(30));
        let error = world.error().unwrap_or_default().to_owned();
        if found == PowerReading::Off {
            assert_eq!(world.commands, [RESET, ON], "{error}");
            assert_eq!(error, "");
        } else {
            assert_eq!(world.commands, [RESET], "never twice");
            assert!(error.contains("not known"), "{error}");
        }
        assert_eq!(world.machine(), Ok(PowerReading::On));
    }
    // A command that was rejected or not sent can be retried.
    let mut world = World::new(|node| node.disable_power_off = true);
    let not_sent = silent().bmc().cloned().unwrap().not_sent().into();
    world.command_results.extend([Err(busy()), Err(not_sent)]);
    world.power(1, PowerRequest::Reboot);
    world.advance(seconds(40));
    assert_eq!(world.commands, [RESET, RESET, RESET]);
    assert_eq!(world.error(), None);
}

#[test]
fn a_machine_is_enrolled_though_its_bmc_is_busy_for_a_moment() {
    for error in [busy(), silent()] {
        let mut world = World::new(|node| {
            node.provision_state = ProvisionState::Enroll;
            node.power_state = None;
        });
        world.start_outage(10, error);
        let manage = NodeRequest::Provision {
            verb: Verb::Manage,
            arguments: Json::EMPTY,
        };
        world.request(1, manage);
        world.advance(seconds(20));
        let record = world.record();
        assert_eq!(record.provision_state, ProvisionState::Manageable);
        assert_eq!(record.power_state, Some(PowerState::On));
    }
}

// --- Flows ---------------------------------------------------------------------------------------

/// Runs a deployment. `away_at` milliseconds after its start, the BMC begins to fail with `error`
/// for four minutes.
fn deployed(away_at: u64, error: &CallError) -> World {
    let mut world = World::deployable(|_| {});
    let began = world.verb(Verb::Deploy, json!({}));
    assert_eq!(began, Ok(NodeResponse::Accepted));
    world.advance(Duration::from_millis(away_at));
    world.start_outage(240, error.clone());
    for _ in 0..60 {
        world.advance(seconds(10));
        if world.state() == ProvisionState::WaitCallBack {
            world.send_heartbeat();
        }
    }
    world
}

#[test]
fn a_deployment_outlasts_a_restart_of_the_bmc_at_any_time() {
    for bmc_error in [busy(), silent(), breaker_open()] {
        for away_at in [1, 200, 320, 400, 700, 5_000] {
            let world = deployed(away_at, &bmc_error);
            let state = world.state();
            let error = world.last_error();
            assert_eq!(state, ProvisionState::Active, "{away_at} ms: {error}");
            assert_eq!(world.record().power_state, Some(PowerState::On));
        }
    }
}

#[test]
fn a_flow_reports_its_retry_time_and_then_fails_with_the_bmc_error() {
    let mut world = World::deployable(|_| {});
    let began = world.verb(Verb::Deploy, json!({}));
    assert_eq!(began, Ok(NodeResponse::Accepted));
    world.advance(Duration::from_millis(100));
    world.start_outage(3600, silent());
    world.advance(seconds(120));
    let waits = world.waits_for();
    assert!(waits.contains("s more): BMC 192.0.2.1:623"), "{waits}");
    assert_eq!(world.state(), ProvisionState::Deploying);
    world.advance(seconds(700));
    assert_eq!(world.state(), ProvisionState::DeployFailed);
    let error = world.last_error();
    assert!(error.contains("did not respond"), "{error}");
}

/// If the machine were started anyway, it would boot from its old disk unnoticed.
#[test]
fn a_machine_whose_boot_device_cannot_be_set_is_not_started() {
    let mut world = World::deployable(|_| {});
    let refused = declined("set boot device");
    world.command_results = [Ok(()), Ok(()), Err(refused)].into();
    let began = world.verb(Verb::Deploy, json!({}));
    assert_eq!(began, Ok(NodeResponse::Accepted));
    world.advance(seconds(5));
    assert_eq!(world.state(), ProvisionState::DeployFailed);
    let error = world.last_error();
    assert!(
        error.contains("boot device cannot be set to cdrom"),
        "{error}"
    );
    assert!(!world.commands.contains(&ON), "{:?}", world.commands);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
}

#[test]
fn a_declined_persistent_boot_device_is_set_before_each_start() {
    let mut world = World::deployable(|node| {
        node.interfaces.deploy = "ramdisk".into();
        node.instance_info = Json::parse(r#"{"boot_iso": "http://h/live.iso"}"#)
            .expect("valid")
            .into();
    });
    world.command_results = [Ok(()), Ok(()), Err(declined("set boot device"))].into();
    let began = world.verb(Verb::Deploy, json!({}));
    assert_eq!(began, Ok(NodeResponse::Accepted));
    world.advance(seconds(5));
    assert_eq!(world.state(), ProvisionState::Active);
    let once = BmcCommand::SetBootDevice(BootOrder {
        device: BootDevice::Cdrom,
        persistent: false,
        mode: BootMode::Uefi,
    });
    assert!(world.commands.contains(&once), "{:?}", world.commands);
    world.commands.clear();
    world.power(2, PowerRequest::Reboot);
    world.advance(seconds(5));
    assert_eq!(world.commands, [OFF, once, ON]);
}

#[test]
fn noop_management_sets_no_boot_device() {
    let mut world = World::deployable(|node| {
        node.interfaces.management = "noop".into();
        node.interfaces.boot = "ipxe".into();
    });
    let began = world.verb(Verb::Deploy, json!({}));
    assert_eq!(began, Ok(NodeResponse::Accepted));
    world.advance(seconds(5));
    assert_eq!(world.state(), ProvisionState::WaitCallBack);
    assert_eq!(world.commands, [OFF, ON]);
}

#[test]
fn how_a_failed_step_has_left_the_machine_is_recorded() {
    let mut world = World::deployable(|node| node.provision_state = ProvisionState::Manageable);
    let steps = json!({"clean_steps": [{"interface": "deploy", "step": "erase_devices"}]});
    assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
    world.advance(seconds(5));
    world.agent.fails = Some("erase_devices");
    world.send_heartbeat();
    world.advance(seconds(90));
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert!(world.record().maintenance, "power sync does not read it");
    assert_eq!(world.record().power_state, Some(PowerState::On));
}

#[test]
fn a_conductor_that_was_paused_past_the_timeout_looks_at_the_machine_before_it_gives_up() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::Off);
    assert!(world.commands == [OFF] && world.record().is_locked());
    world.now = world.now + seconds(61);
    world.advance(seconds(1));
    assert!(!world.record().is_locked());
    assert_eq!(world.error(), None);
}
