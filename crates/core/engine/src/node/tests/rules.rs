//! Tests of power sync, of the power fault that follows repeated failed reads, and of the recovery
//! from that fault, with one test for each rule.

use super::*;

fn maintenance(on: bool) -> NodeEdit {
    NodeEdit::Maintenance { on, reason: None }
}

/// Returns a node with a power fault, whose BMC does not respond.
fn faulted() -> World {
    let mut world = World::new(|_| {});
    world.bmc = dead();
    for _ in 0..4 {
        world.interval();
    }
    assert_eq!(world.record().fault, Some(Fault::Power));
    world
}

#[test]
fn only_four_states_and_maintenance_are_passed_over() {
    use ProvisionState::{AdoptFailed, CleanWait, Enroll, WaitCallBack};
    for state in ProvisionState::ALL {
        if state.is_working() {
            continue; // Such a node is locked, or fails at once because it has no intent.
        }
        let mut world = World::new(|node| node.provision_state = state);
        world.interval();
        let passed_over = matches!(state, WaitCallBack | CleanWait | Enroll | AdoptFailed);
        assert_eq!(world.reads == 0, passed_over, "{state}");
    }
    // A child node is read like any other, and so is a machine without an instance.
    let parent = NodeId(Uuid::from_u128(7));
    let mut world = World::new(|_| {});
    let record = NodeRecord::new(parent, "ipmi".into(), WallMs(0));
    world.commit(Command::NodeCreate(Box::new(record)));
    world.edit(NodeEdit::ParentNode(Some(parent)));
    assert_eq!(world.record().parent_node, Some(parent));
    world.bmc = Ok(PowerReading::Off);
    world.interval();
    assert_eq!(world.commands, vec![ON]);
}

#[test]
fn an_interval_of_zero_switches_sync_or_recovery_off() {
    let mut world = World::new(|_| {});
    world.settings.sync_interval = None;
    world.rebuild();
    world.advance(Duration::from_secs(3000));
    assert_eq!(world.reads, 0);

    let mut world = faulted();
    world.settings.recovery_interval = None;
    world.bmc = Ok(PowerReading::On);
    world.advance(Duration::from_secs(3000));
    assert_eq!(world.record().fault, Some(Fault::Power));
}

#[test]
fn as_many_failures_are_tolerated_as_the_option_says() {
    for max in [0, 1, 5] {
        let mut world = World::new(|_| {});
        world.settings.sync_retries_max = max;
        world.bmc = dead();
        for _ in 0..max {
            world.interval();
        }
        assert!(!world.record().maintenance, "{max}");
        world.interval();
        assert!(world.record().maintenance, "{max}");
        assert_eq!(world.failures(), max + 1);
    }
}

#[test]
fn failed_corrections_cause_a_fault_with_ironics_message() {
    let mut world = World::new(|node| node.instance_uuid = Some(Uuid::from_u128(5)));
    world.obeys = false;
    world.bmc = Ok(PowerReading::Off);
    for _ in 0..3 {
        world.interval();
    }
    assert_eq!(world.commands, vec![ON; 3]);
    assert_eq!(
        world.error(),
        Some(
            "Failed to change power state to 'power on' by 'power on': Failed to set node power state to power on."
        )
    );
    assert_eq!(world.state.outbox_len(), 0);
    world.interval();
    let text = format!(
        "During sync_power_state, max retries exceeded for node {NODE}, node state power off does not match expected \
         state 'power on'. Updating DB state to 'power off' Switching node to maintenance mode."
    );
    let record = world.record();
    assert_eq!(
        (record.power_state, record.fault),
        (Some(PowerState::Off), Some(Fault::Power))
    );
    assert_eq!(record.maintenance_reason.as_deref(), Some(&*text));
    assert_eq!(record.last_error.as_deref(), Some(&*text));
    assert_eq!(world.state.outbox_len(), 1, "compute is told what is so");
    assert_eq!(world.commands.len(), 3, "nothing more is sent");
}

#[test]
fn a_bmc_without_a_power_state_causes_a_fault_with_its_last_error() {
    let unknown = "the BMC responds but reports no power state".to_owned();
    let silent = dead().map(drop).expect_err("dead").to_string();
    for (bmc, words) in [(dead(), silent), (Ok(PowerReading::Unknown), unknown)] {
        let mut world = World::new(|_| {});
        world.bmc = bmc;
        for _ in 0..4 {
            world.interval();
        }
        let text = format!(
            "During sync_power_state, max retries exceeded for node {NODE}, node state None does not match expected state \
             'power on'. Updating DB state to 'None' Switching node to maintenance mode. Error: {words}"
        );
        assert_eq!(world.error(), Some(&*text));
        assert_eq!(world.record().power_state, None);
        assert_eq!(
            world.commands,
            Vec::new(),
            "an unknown state is never forced"
        );
        assert_eq!(world.history().last(), Some(&("ERROR".to_owned(), text)));
    }
}

#[test]
fn recovery_leaves_the_error_to_the_next_sync_and_is_in_the_history() {
    let mut world = faulted();
    world.bmc = Ok(PowerReading::Off);
    for _ in 0..301 {
        if world.record().maintenance {
            world.advance(Duration::from_secs(1));
        }
    }
    let record = world.record();
    assert_eq!(
        (record.maintenance, &record.maintenance_reason, record.fault),
        (false, &None, None)
    );
    assert!(world.error().is_some());
    let row =
        format!("Node {NODE} is recovered from power failure with actual power state 'power off'.");
    assert_eq!(world.history().last(), Some(&("INFO".to_owned(), row)));
    assert_eq!(
        world.commands,
        Vec::new(),
        "recovery records, it forces nothing"
    );
    world.interval();
    assert_eq!(world.error(), None);
}

#[test]
fn recovery_resets_the_failure_count() {
    let mut world = faulted();
    world.bmc = Ok(PowerReading::On);
    // Stop right after the recovery, before a matching read could reset the failure count.
    for _ in 0..301 {
        if world.record().maintenance {
            world.advance(Duration::from_secs(1));
        }
    }
    assert!(!world.record().maintenance);
    world.bmc = dead();
    for failures in 1..=3 {
        world.interval();
        assert_eq!(world.failures(), failures);
        assert!(!world.record().maintenance);
    }
}

#[test]
fn a_new_owner_starts_a_new_failure_count() {
    let mut world = World::new(|_| {});
    world.bmc = dead();
    for _ in 0..3 {
        world.interval();
    }
    world.rebuild();
    for failures in 1..=3 {
        world.interval();
        assert_eq!(world.failures(), failures);
        assert!(!world.record().maintenance);
    }
    world.interval();
    assert_eq!(world.record().fault, Some(Fault::Power));
}

#[test]
fn a_failed_read_writes_nothing_and_keeps_no_user_waiting() {
    let mut world = World::new(|_| {});
    world.bmc = dead();
    let index = world.index;
    world.interval();
    assert_eq!(world.failures(), 1);
    assert_eq!(world.core.live(world.now).waiting_for, None);
    world.interval();
    assert_eq!(world.failures(), 2);
    world.bmc = Ok(PowerReading::On);
    world.interval();
    assert_eq!(world.failures(), 0, "one that works ends the count");
    assert_eq!(world.index, index);
}

#[test]
fn failed_reads_do_not_count_without_a_lease() {
    let mut world = World::new(|_| {});
    world.bmc = dead();
    world.lease_until = world.now;
    for _ in 0..10 {
        world.interval();
    }
    assert_eq!(world.failures(), 0);
    world.lease_until = Mono(u64::MAX);
    for failures in 1..=3 {
        world.interval();
        assert_eq!(
            (world.failures(), world.record().maintenance),
            (failures, false)
        );
    }
}

#[test]
fn a_correction_counts_only_once_it_is_committed() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.bmc = Ok(PowerReading::Off);
    world.log_down = true;
    world.interval();
    world.log_down = false;
    assert_eq!((world.commands.len(), world.failures()), (0, 0));
    for failures in 1..=3 {
        world.interval();
        assert_eq!(world.failures(), failures);
        assert_eq!(
            world.commands.len(),
            usize::try_from(failures).expect("few")
        );
    }
}

#[test]
fn maintenance_that_an_operator_takes_over_is_never_left() {
    let mut world = faulted();
    world.edit(NodeEdit::Maintenance {
        on: true,
        reason: Some("I look at it".into()),
    });
    assert_eq!(world.record().fault, None);
    world.bmc = Ok(PowerReading::On);
    let reads = world.reads;
    world.advance(Duration::from_secs(3000));
    assert!(world.record().maintenance);
    assert_eq!(
        world.record().maintenance_reason.as_deref(),
        Some("I look at it")
    );
    assert_eq!(world.reads, reads);
    // The end of the maintenance resets the failure count.
    world.bmc = dead();
    world.edit(maintenance(false));
    world.interval();
    assert_eq!(world.failures(), 1);
}

#[test]
fn maintenance_that_begins_between_two_reads_prevents_the_correction() {
    let begins: [fn(&mut World); 2] = [
        |world| world.edit(maintenance(true)),
        flash_guard::update_child,
    ];
    for begin in begins {
        // A correction needs two reads that differ from the record. Here the maintenance or
        // firmware update begins between these two reads.
        let mut world = flash_guard::with_child(World::new(|_| {}));
        world.bmc = Ok(PowerReading::Off);
        world.advance(Duration::from_millis(1100));
        assert_eq!(world.reads, 1);
        begin(&mut world);
        world.advance(Duration::from_secs(600));
        assert_eq!((world.commands.len(), world.failures()), (0, 0));
        assert_eq!(world.record().power_state, Some(PowerState::On));

        // Here the maintenance or firmware update begins while the first or the second read is in
        // flight. The result of that read must be ignored.
        for (read_in_flight, response) in [
            (1, Ok(PowerReading::Off)),
            (1, dead()),
            (2, Ok(PowerReading::Off)),
        ] {
            let mut world = flash_guard::with_child(World::new(|_| {}));
            world.bmc = Ok(PowerReading::Off);
            if read_in_flight == 2 {
                world.advance(Duration::from_millis(1100));
            }
            world.delays_reads = true;
            world.advance(Duration::from_secs(2));
            assert_eq!(world.reads, read_in_flight);
            let index = world.index;
            begin(&mut world);
            let ticket = world.unanswered.remove(0);
            world.respond_to_read(ticket, response);
            world.advance(Duration::from_secs(600));
            assert_eq!((world.commands.len(), world.index), (0, index + 1));
        }
    }
}

#[test]
fn maintenance_that_ends_while_recovery_reads_is_a_matter_of_sync() {
    let mut world = faulted();
    world.delays_reads = true;
    let ticket = loop {
        world.advance(Duration::from_secs(1));
        if let Some(ticket) = world.unanswered.pop() {
            break ticket;
        }
    };
    world.delays_reads = false;
    world.edit(maintenance(false));
    world.bmc = Ok(PowerReading::Off);
    world.respond_to_read(ticket, Ok(PowerReading::On));
    world.advance(Duration::from_secs(1));
    assert_eq!(world.record().power_state, Some(PowerState::Off));
}

#[test]
fn an_error_stands_for_an_interval_before_agreement_clears_it() {
    let mut world = World::new(|_| {});
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_secs(5));
    world.obeys = false;
    world.power(2, PowerRequest::On);
    world.break_lock();
    let expected = "An administrator broke the lock of one (changing node power state): it hung";
    world.step(Input::Request {
        caller: 3,
        id: RequestId("poke".into()),
        request: NodeRequest::SyncNow,
    });
    world.advance(Duration::from_secs(119));
    assert_eq!(world.error(), Some(expected), "read, and kept");
    world.advance(Duration::from_secs(240));
    assert_eq!(world.error(), None);
}

#[test]
fn a_failed_state_keeps_its_reason_through_agreement_and_force() {
    let mut world = World::new(|node| {
        node.provision_state = ProvisionState::DeployFailed;
        node.last_error = Some("the image is broken".into());
    });
    for _ in 0..3 {
        world.interval();
    }
    world.bmc = Ok(PowerReading::Off);
    world.interval();
    assert_eq!(world.commands, vec![ON]);
    world.interval();
    assert_eq!(world.error(), Some("the image is broken"));
}

#[test]
fn without_node_history_no_error_is_cleared() {
    let mut world = World::new(|node| node.last_error = Some("old".into()));
    world.settings.node_history = false;
    for _ in 0..5 {
        world.interval();
    }
    assert_eq!(world.error(), Some("old"));
    world.settings.node_history = true;
    world.interval();
    assert_eq!(world.error(), None);
}

#[test]
fn a_target_that_nobody_works_for_is_cleared_in_maintenance_too() {
    for maintenance in [false, true] {
        let mut world = World::new(|node| {
            node.target_power_state = Some(PowerState::Off);
            node.maintenance = maintenance;
        });
        world.advance(Duration::from_millis(10));
        assert_eq!(world.record().target_power_state, None);
        assert_eq!(
            world.error(),
            Some("Pending power operation was aborted due to conductor take over")
        );
    }
}
