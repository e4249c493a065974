//! Tests of the ordinary course of power sync, power requests and provision verbs.

use super::*;

#[test]
fn an_unknown_state_is_recorded_at_the_first_read() {
    let mut world = World::new(|node| node.power_state = None);
    world.bmc = Ok(PowerReading::Off);
    world.interval();
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert!(world.core.confirmed_at().is_some());
}

#[test]
fn a_quiet_node_is_read_once_an_interval_and_writes_nothing() {
    let mut world = World::new(|_| {});
    let index = world.index;
    for _ in 0..10 {
        world.interval();
    }
    assert!((10..=11).contains(&world.reads), "{} reads", world.reads);
    assert_eq!(world.index, index);
}

#[test]
fn a_reload_that_shortens_the_interval_or_turns_power_sync_on_applies_at_once() {
    for former in [None, Some(Duration::from_secs(86_400))] {
        let mut world = World::new(|_| {});
        let usual = std::mem::replace(&mut world.settings.sync_interval, former);
        world.interval();
        let reads = world.reads;
        world.settings.sync_interval = usual;
        world.step(Input::Wake);
        world.interval();
        assert_eq!(world.reads, reads + 1);
    }
}

#[test]
fn the_next_read_is_never_further_off_than_an_interval_however_much_work_ends() {
    let mut world = World::new(|_| {});
    for n in 0..30 {
        let request = if n % 2 == 0 {
            PowerRequest::Off
        } else {
            PowerRequest::On
        };
        world.power(n, request);
        world.advance(Duration::from_secs(20));
        assert_eq!(world.record().intent, None);
        let due = world.core.due.since(world.now);
        assert!(due <= world.settings.sync_interval.unwrap(), "{due:?}");
    }
}

#[test]
fn a_machine_switched_off_behind_our_back_is_forced_on_after_two_agreeing_reads() {
    let mut world = World::new(|_| {});
    world.bmc = Ok(PowerReading::Off);
    world.interval();
    assert_eq!(world.commands, vec![ON]);
    assert_eq!(world.record().power_state, Some(PowerState::On));
    assert_eq!(world.record().intent, None);
    let history = world.history();
    let (severity, event) = history.last().expect("somebody will ask who switched it");
    assert_eq!(severity, "INFO");
    assert!(event.contains("power sync sent \"power on\""), "{event}");
    world.interval();
    assert_eq!(world.failures(), 0);
    assert_eq!(world.commands.len(), 1);
}

#[test]
fn one_odd_read_forces_nothing() {
    let mut world = World::new(|_| {});
    world.bmc = Ok(PowerReading::Off);
    world.pending = Some((Mono(1200), PowerReading::On));
    world.advance(Duration::from_secs(60));
    assert!(world.reads >= 2);
    assert_eq!(world.commands, Vec::new());
    assert_eq!(world.record().power_state, Some(PowerState::On));
}

#[test]
fn without_force_or_with_disable_power_off_the_state_is_recorded_and_compute_is_told() {
    for disable in [false, true] {
        let instance = Uuid::from_u128(9);
        let mut world = World::new(|node| {
            node.disable_power_off = disable;
            node.instance_uuid = Some(instance);
        });
        world.settings.force = disable;
        world.bmc = Ok(PowerReading::Off);
        world.interval();
        assert_eq!(world.commands, Vec::new());
        assert_eq!(world.record().power_state, Some(PowerState::Off));
        let event = world
            .state
            .outbox_of(instance)
            .expect("the event is in the same entry");
        assert_eq!(event.state, PowerState::Off);
    }
}

#[test]
fn a_dead_bmc_faults_the_node_after_the_retries_and_recovery_ends_the_fault() {
    let mut world = World::new(|_| {});
    world.bmc = dead();
    for failures in 1..=3 {
        world.interval();
        assert_eq!(world.failures(), failures);
        assert!(!world.record().maintenance);
    }
    world.interval();
    assert_eq!(world.record().fault, Some(Fault::Power));
    assert_eq!(world.record().power_state, None);
    let reason = world
        .record()
        .maintenance_reason
        .clone()
        .expect("there is a reason");
    assert!(
        reason.starts_with("During sync_power_state, max retries exceeded for node"),
        "{reason}"
    );
    assert!(reason.contains("192.0.2.1:623"), "{reason}");

    world.bmc = Ok(PowerReading::Off);
    world.advance(Duration::from_secs(301));
    assert!(!world.record().maintenance);
    assert_eq!(world.record().fault, None);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert_eq!(world.failures(), 0);
}

#[test]
fn corrected_credentials_are_tried_at_once() {
    let mut world = World::new(|_| {});
    world.bmc = dead();
    for _ in 0..4 {
        world.interval();
    }
    assert!(world.record().maintenance);
    world.bmc = Ok(PowerReading::On);
    let info = baton_model::json::Json::parse(r#"{"ipmi_password":"new"}"#).expect("valid");
    world.edit(NodeEdit::DriverInfo(info));
    assert!(!world.record().maintenance, "recovery did not run at once");
}

#[test]
fn manual_maintenance_is_never_left_and_not_synced() {
    let mut world = World::new(|node| node.maintenance = true);
    for _ in 0..10 {
        world.interval();
    }
    assert_eq!(world.reads, 0);
    assert!(world.record().maintenance);
}

#[test]
fn a_power_request_is_in_the_log_before_the_command_and_closed_with_its_result() {
    let mut world = World::new(|node| {
        node.last_error = Some("old".into());
        node.instance_uuid = Some(Uuid::from_u128(5));
    });
    world.power(1, PowerRequest::Off);
    assert_eq!(world.responses, vec![(1, Ok(NodeResponse::Accepted))]);
    assert_eq!(world.record().target_power_state, Some(PowerState::Off));
    assert_eq!(world.record().last_error, None);
    assert!(world.record().is_locked());
    world.advance(Duration::from_secs(1));
    assert_eq!(world.commands, vec![OFF]);
    let record = world.record();
    assert_eq!(record.power_state, Some(PowerState::Off));
    assert_eq!(
        (record.target_power_state, record.is_locked()),
        (None, false)
    );
    assert_eq!(world.state.outbox_len(), 1);
    world.interval();
    assert_eq!(
        world.commands.len(),
        1,
        "power sync leaves the new state alone"
    );
}

#[test]
fn a_machine_already_there_is_left_alone() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::On);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, Vec::new());
    assert!(!world.record().is_locked());
}

#[test]
fn a_reading_from_before_a_request_does_not_fulfil_it() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::On);
    world.advance(Duration::from_millis(100));
    assert!(!world.record().is_locked());
    world.bmc = Ok(PowerReading::Off);
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(1));
    assert_eq!(world.commands, [BmcCommand::Power(PowerAction::On)]);
}

#[test]
fn transitional_readings_end_no_wait_and_a_machine_that_does_not_obey_fails_the_request() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    world.bmc = Ok(PowerReading::PoweringOff);
    world.advance(Duration::from_secs(59));
    assert!(world.record().is_locked());
    world.advance(Duration::from_secs(5));
    let error = world
        .record()
        .last_error
        .clone()
        .expect("there is an error");
    assert_eq!(
        &*error,
        "Failed to change power state to 'power off' by 'power off': Failed to set node power state to power off."
    );
    assert_eq!(
        world.record().power_state,
        Some(PowerState::On),
        "power_state is left unchanged"
    );
    assert_eq!(world.record().target_power_state, None);
}

#[test]
fn a_machine_that_is_still_powering_on_at_the_timeout_counts_as_on() {
    let mut world = World::new(|node| node.power_state = Some(PowerState::Off));
    (world.obeys, world.bmc) = (false, Ok(PowerReading::Off));
    world.power(1, PowerRequest::On);
    world.bmc = Ok(PowerReading::PoweringOn);
    world.advance(Duration::from_secs(59));
    assert!(world.record().is_locked());
    world.advance(Duration::from_secs(600));
    assert_eq!(world.record().last_error, None);
    assert_eq!(world.record().power_state, Some(PowerState::On));
    assert_eq!(world.commands, [BmcCommand::Power(PowerAction::On)]);
}

#[test]
fn a_paused_machine_has_power_and_does_not_fulfil_a_power_on() {
    let mut world = World::new(|_| {});
    (world.obeys, world.bmc) = (false, Ok(PowerReading::Paused));
    world.advance(Duration::from_secs(900));
    assert!(world.commands.is_empty() && !world.record().maintenance);

    world.power(1, PowerRequest::On);
    world.advance(Duration::from_secs(65));
    assert_eq!(world.commands, [BmcCommand::Power(PowerAction::On)]);
    let error = world.last_error();
    assert!(error.ends_with("paused: reboot it."), "{error}");

    world.obeys = true;
    world.power(2, PowerRequest::Reboot);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.record().last_error, None);
    assert_eq!(world.bmc, Ok(PowerReading::On));
}

/// A machine can power off after the request has timed out, because some operating systems take
/// longer to shut down than any timeout. Power sync must not power it on again.
#[test]
fn a_machine_that_follows_a_request_after_its_end_is_not_switched_back() {
    for breaks in [false, true] {
        let mut world = World::new(|_| {});
        world.obeys = false;
        world.power(1, PowerRequest::SoftOff);
        if breaks {
            world.advance(Duration::from_secs(5));
            world.break_lock();
        }
        world.advance(Duration::from_secs(1200));
        assert!(!world.record().is_locked());
        assert_eq!(world.record().power_state, Some(PowerState::On));
        world.commands.clear();
        world.bmc = Ok(PowerReading::Off);
        world.advance(Duration::from_secs(200));
        assert_eq!(world.record().power_state, Some(PowerState::Off));
        assert_eq!(world.commands, Vec::new(), "nobody asked for that");
        // From here on, power sync enforces the recorded state again.
        world.obeys = true;
        world.bmc = Ok(PowerReading::On);
        world.advance(Duration::from_secs(200));
        assert_eq!(world.commands, [OFF]);
    }
}

/// After a failed power request, power sync accepts any change of the power state. A later
/// successful request makes power sync enforce the recorded state again.
#[test]
fn after_a_request_that_worked_the_recorded_state_is_kept_again() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_secs(120));
    world.obeys = true;
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(120));
    world.commands.clear();
    world.bmc = Ok(PowerReading::Off);
    world.advance(Duration::from_secs(200));
    assert_eq!(world.commands, [ON]);
}

#[test]
fn a_reboot_is_off_and_on_and_with_disable_power_off_a_reset() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::Reboot);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, vec![OFF, ON]);
    assert!(!world.record().is_locked());

    let mut world = World::new(|node| node.disable_power_off = true);
    world.power(1, PowerRequest::Reboot);
    world.advance(Duration::from_secs(20));
    assert_eq!(world.commands, vec![RESET]);
    world.power(2, PowerRequest::Off);
    let refused = world.responses.last().expect("answered").clone();
    assert!(matches!(refused, (2, Err(NodeError::Refused(refused))) if refused.status == 409));
}

#[test]
fn a_second_request_waits_for_the_lock_and_one_that_waits_too_long_gets_409() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::Off);
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(3));
    assert_eq!(world.responses.len(), 2);
    assert_eq!(world.commands, vec![OFF, ON]);

    world.obeys = false;
    world.power(3, PowerRequest::Off);
    world.power(4, PowerRequest::On);
    world.advance(Duration::from_secs(11));
    let text = format!(
        "Node {NODE} is locked by host one, please retry after the current operation is completed."
    );
    let (caller, response) = world.responses.last().expect("answered").clone();
    assert_eq!(caller, 4);
    assert_eq!(
        response,
        Err(NodeError::Refused(baton_model::node::edit::Refused {
            status: 409,
            text: text.into(),
            kind: baton_model::node::edit::RefusalKind::Locked
        }))
    );
}

#[test]
fn fifty_clients_at_one_machine_all_get_their_turn() {
    let mut world = World::new(|_| {});
    world.settings.lock_wait = Duration::from_secs(30);
    for caller in 1..=50 {
        let request = [PowerRequest::On, PowerRequest::Off][usize::from(caller % 2 == 1)];
        world.power(caller, request);
    }
    world.advance(Duration::from_secs(30));
    let refused = world.responses.iter().filter(|(_, answer)| answer.is_err());
    assert_eq!((world.responses.len(), refused.count()), (50, 0));
    assert_eq!(world.commands.len(), 50);
}

#[test]
fn without_a_lease_no_command_leaves_and_reads_go_on() {
    let mut world = World::new(|_| {});
    world.lease_until = Mono(0);
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_secs(20));
    assert_eq!(world.commands, Vec::new());
    world.lease_until = Mono(u64::MAX);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, vec![OFF]);
}

#[test]
fn a_new_owner_resumes_what_is_idempotent() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    let epoch = world.record().epoch;
    world.rebuild();
    world.obeys = true;
    world.advance(Duration::from_secs(2));
    assert_eq!(world.commands, vec![OFF, OFF]);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert!(!world.record().is_locked());
    assert!(
        world.record().epoch > epoch,
        "what a former actor has queued is void, even of this very conductor"
    );
}

#[test]
fn work_left_without_its_intent_is_cleaned_up_by_the_new_owner() {
    let mut world = World::new(|node| {
        node.target_power_state = Some(PowerState::Off);
        node.provision_state = ProvisionState::Rescuing;
    });
    world.advance(Duration::from_secs(1));
    assert_eq!(world.record().target_power_state, None);
    assert_eq!(world.record().provision_state, ProvisionState::RescueFailed);
}

#[test]
fn the_outcome_of_work_waits_for_the_log_and_is_not_lost() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::Off);
    world.log_down = true;
    world.advance(Duration::from_secs(30));
    assert!(world.record().is_locked());
    world.log_down = false;
    world.advance(Duration::from_secs(2));
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert!(!world.record().is_locked());
    assert_eq!(world.commands, vec![OFF]);
}

#[test]
fn a_request_without_a_log_is_refused_as_retryable_and_does_nothing() {
    let mut world = World::new(|_| {});
    world.log_down = true;
    world.power(1, PowerRequest::Off);
    assert!(matches!(
        world.responses.last(),
        Some((1, Err(NodeError::Unavailable { .. })))
    ));
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, Vec::new());
}

#[test]
fn manage_reads_the_bmc_and_an_unanswered_manage_returns_to_enroll() {
    let mut world = World::new(|node| {
        node.provision_state = ProvisionState::Enroll;
        node.power_state = None;
    });
    let manage = NodeRequest::Provision {
        verb: Verb::Manage,
        arguments: baton_model::json::Json::EMPTY,
    };
    world.bmc = dead();
    world.request(1, manage.clone());
    world.advance(Duration::from_secs(70));
    assert_eq!(world.record().provision_state, ProvisionState::Enroll);
    let error = world
        .record()
        .last_error
        .clone()
        .expect("there is an error");
    assert!(
        error.starts_with(&format!(
            "Failed to get power state for node {NODE}. Error: "
        )),
        "{error}"
    );
    world.bmc = Ok(PowerReading::Off);
    world.request(2, manage);
    assert_eq!(world.record().provision_state, ProvisionState::Manageable);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert_eq!(world.record().last_error, None);
}

#[test]
fn a_machine_is_not_called_clean_unless_it_was_cleaned() {
    let provide = NodeRequest::Provision {
        verb: Verb::Provide,
        arguments: baton_model::json::Json::EMPTY,
    };
    let mut world = World::new(|node| node.provision_state = ProvisionState::Manageable);
    world.request(1, provide.clone());
    assert_eq!(world.record().provision_state, ProvisionState::CleanFailed);
    assert!(
        world
            .record()
            .last_error
            .as_deref()
            .is_some_and(|text| text.contains("automated_clean"))
    );
    let mut world = World::new(|node| {
        node.provision_state = ProvisionState::Manageable;
        node.automated_clean = Some(false);
    });
    world.request(1, provide);
    assert_eq!(world.record().provision_state, ProvisionState::Available);
}

#[test]
fn undeploy_switches_off_and_forgets_the_instance() {
    let mut world = World::new(|node| {
        node.automated_clean = Some(false);
        node.instance_uuid = Some(Uuid::from_u128(3));
    });
    let delete = NodeRequest::Provision {
        verb: Verb::Delete,
        arguments: baton_model::json::Json::EMPTY,
    };
    // The node has no BMC address, so the undeploy is refused. Otherwise the instance would be
    // removed while the machine keeps running.
    world.request(1, delete.clone());
    assert!(
        matches!(&world.responses[..], [(1, Err(NodeError::Refused(refused)))] if refused.text.contains("ipmi_address"))
    );
    let info = serde_json::json!({"ipmi_address": "192.0.2.1"});
    world.edit(NodeEdit::DriverInfo(deployment::object(info)));
    world.request(2, delete);
    world.advance(Duration::from_secs(2));
    assert_eq!(world.commands, vec![OFF]);
    assert_eq!(world.record().provision_state, ProvisionState::Available);
    assert_eq!(world.record().instance_uuid, None);
}
