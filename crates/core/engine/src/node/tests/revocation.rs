//! Tests of revocation, which keeps a BMC command from taking effect after its sender has lost the
//! node's lock. Each command is *announced* before it is sent: the command and its BMC session are
//! committed to the Raft log. A conductor that takes the lock over first ends that BMC session. The
//! tests check which command is announced, in which BMC session it is sent, and which BMC session
//! is ended.

use super::*;
use baton_model::command::NodeChange;
use baton_model::node::intent::BmcWrite;

/// Returns a world in which the node's conductor has failed after sending a power command. The
/// world's `core` is that of the next conductor.
fn orphaned(request: PowerRequest) -> World {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, request);
    assert_eq!(world.commands.len(), 1);
    world.commands.clear();
    world.session = BmcSession::Ipmi(2);
    world.rebuild();
    world
}

#[test]
fn the_entry_that_opens_a_power_intent_names_session_and_command() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    let index = world.index;
    world.power(1, PowerRequest::Off);
    let intent = world.record().intent.as_ref().expect("open");
    let write = BmcWrite {
        session: BmcSession::Ipmi(1),
        command: OFF,
        accepted: false,
    };
    assert_eq!(intent.write, Some(write));
    // One entry takes the lock: the announcement needed no entry of its own.
    assert_eq!(world.index, index + 1);
    assert_eq!(world.reads, 1, "the read before the entry serves the work");
}

#[test]
fn the_session_of_a_former_holder_is_ended_before_its_work_is_resumed() {
    let mut world = orphaned(PowerRequest::Off);
    world.obeys = true;
    world.advance(Duration::from_secs(2));
    assert_eq!(world.ended, vec![BmcSession::Ipmi(1)]);
    assert_eq!(world.commands, vec![OFF]);
    assert_eq!(world.record().stale_write, None);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert_eq!(world.record().last_error, None);
}

#[test]
fn where_the_bmc_refuses_or_is_silent_the_limit_of_the_command_is_waited_out() {
    for (result, tries) in [(Err(declined()), 1), (dead().map(drop), 5)] {
        let mut world = orphaned(PowerRequest::Off);
        world.obeys = true;
        world.end_session_result = result;
        world.advance(OFF.limit());
        assert_eq!(world.commands, Vec::new());
        assert!(world.record().stale_write.is_some());
        let refused = world
            .log_events
            .iter()
            .filter(|note| matches!(note, LogEvent::SessionNotRevoked { .. }))
            .count();
        assert!(refused >= tries, "{refused} tries");
        world.advance(Duration::from_secs(10));
        assert_eq!(world.commands, vec![OFF]);
        assert_eq!(world.record().power_state, Some(PowerState::Off));
        assert_eq!(world.record().stale_write, None);
    }
}

#[test]
fn without_sessions_a_successor_waits_and_without_an_announcement_it_does_not() {
    let mut world = World::new(|_| {});
    world.session = BmcSession::Unbound;
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    world.commands.clear();
    world.rebuild();
    world.advance(OFF.limit());
    assert_eq!((world.commands.len(), world.ended.len()), (0, 0));
    world.advance(Duration::from_secs(10));
    assert_eq!(world.commands, vec![OFF]);

    let mut world = World::new(|_| {});
    world.lease_until = Mono(0);
    world.bmc = Err(CallError::Postponed("full".into()));
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_millis(150));
    let intent = world.record().intent.as_ref().expect("open");
    assert_eq!(intent.write, None, "nothing is known of the BMC yet");
    world.lease_until = Mono(u64::MAX);
    world.bmc = Ok(PowerReading::On);
    world.rebuild();
    world.advance(Duration::from_secs(2));
    assert_eq!(world.ended, Vec::new(), "nothing had left");
    assert_eq!(world.commands, vec![OFF]);
}

#[test]
fn a_command_whose_session_ended_is_announced_anew_and_not_failed() {
    let mut world = World::new(|_| {});
    world.command_results.push_back(Err(session_over()));
    world.power(1, PowerRequest::Off);
    world.session = BmcSession::Ipmi(9);
    world.advance(Duration::from_secs(3));
    assert_eq!(world.commands, vec![OFF, OFF]);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert_eq!(world.record().last_error, None);
}

#[test]
fn a_broken_lock_is_free_at_once_and_its_session_ended_before_the_next_write() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    world.commands.clear();
    world.break_lock();
    let record = world.record();
    assert_eq!(record.intent, None);
    let expected = "An administrator broke the lock of one (changing node power state): it hung";
    assert_eq!(record.last_error.as_deref(), Some(expected));
    let previous = record.stale_write.as_ref().map(|write| &write.session);
    assert_eq!(previous, Some(&BmcSession::Ipmi(1)));

    world.obeys = true;
    world.session = BmcSession::Ipmi(2);
    world.power(2, PowerRequest::Off);
    assert_eq!(
        world.responses.last(),
        Some(&(2, Ok(NodeResponse::Accepted))),
        "nobody waits for the holder of a broken lock"
    );
    world.advance(Duration::from_secs(2));
    assert_eq!(world.ended, vec![BmcSession::Ipmi(1)]);
    assert_eq!(world.commands, vec![OFF]);
    assert_eq!(world.record().stale_write, None);
}

#[test]
fn nothing_is_announced_by_a_stranger_or_before_the_revocation() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    let intent = world.record().intent.as_ref().expect("open").id;
    let write = BmcWrite {
        session: BmcSession::Ipmi(7),
        command: ON,
        accepted: false,
    };
    let announce = |world: &mut World, changes: Vec<NodeChange>| {
        let token = OwnerToken {
            session: ME,
            epoch: world.record().epoch,
        };
        let mut changes = changes;
        let write = write.clone();
        changes.push(NodeChange::AnnounceWrite { intent, write });
        world.commit(Command::NodeAct(ActOnNode {
            node: NODE,
            token,
            expect: None,
            changes,
        }))
    };
    let refused = |reply: &Reply| matches!(reply, Reply::Refused(Refusal::StaleToken { .. }));
    let claim = NodeChange::ClaimIntent(intent);
    assert!(refused(&announce(&mut world, vec![claim.clone()])));
    assert!(!refused(&announce(
        &mut world,
        vec![claim, NodeChange::WriteRevoked]
    )));
    world.break_lock();
    assert!(
        refused(&announce(&mut world, Vec::new())),
        "the lock is broken"
    );
}

#[test]
fn an_interrupted_reboot_goes_on_where_the_last_announcement_left_it() {
    /// The columns:
    /// - the command that the previous conductor announced;
    /// - whether the previous conductor stored that the BMC accepted the command;
    /// - the power state that the next conductor reads;
    /// - the commands that the next conductor sends;
    /// - whether the reboot fails.
    type Row = (BmcCommand, bool, PowerReading, &'static [BmcCommand], bool);
    const ROWS: [Row; 8] = [
        (OFF, false, PowerReading::On, &[OFF, ON], false),
        (OFF, false, PowerReading::Off, &[ON], false),
        (ON, false, PowerReading::Off, &[ON], false),
        (ON, false, PowerReading::On, &[], false),
        (RESET, true, PowerReading::On, &[], false),
        (RESET, true, PowerReading::Off, &[ON], false),
        (RESET, false, PowerReading::Off, &[ON], false),
        (RESET, false, PowerReading::On, &[], true),
    ];
    for (action, accepted, found, sent, fails) in ROWS {
        let mut world = World::new(|node| node.disable_power_off = action == RESET);
        world.obeys = false;
        world.lease_until = Mono(0);
        world.power(1, PowerRequest::Reboot);
        let mut record = world.record().clone();
        let intent = record.intent.as_mut().expect("open");
        intent.write = Some(BmcWrite {
            session: BmcSession::Ipmi(1),
            command: action.clone(),
            accepted,
        });
        world.store(Stored::Node(Arc::new(record)));
        world.lease_until = Mono(u64::MAX);
        world.obeys = true;
        world.bmc = Ok(found);
        world.rebuild();
        world.advance(Duration::from_secs(60));
        assert_eq!(world.commands, sent, "{action} {accepted} {found:?}");
        assert_eq!(world.record().intent, None);
        assert_eq!(world.record().power_state, Some(PowerState::On));
        let error = world.record().last_error.as_deref().unwrap_or_default();
        assert_eq!(error.contains("not known"), fails, "{action}: {error}");
        assert_eq!(error.contains("IPMI session 0x00000001"), fails);
    }
}

/// A machine that reads as off can be in the middle of a restart that the previous lock holder has
/// begun.
#[test]
fn a_machine_in_the_middle_of_a_restart_is_not_taken_as_off() {
    for comes_back in [true, false] {
        let mut world = World::new(|node| {
            node.driver = "redfish".into();
            node.interfaces.power = "redfish".into();
            node.disable_power_off = true;
        });
        world.power(1, PowerRequest::SoftReboot);
        assert_eq!(world.commands, vec![SOFT_RESET]);
        world.bmc = Ok(PowerReading::Off);
        world.pending = comes_back.then(|| (world.now + Duration::from_secs(6), PowerReading::On));
        world.break_lock();
        world.edit(NodeEdit::DisablePowerOff(false));
        world.power(2, PowerRequest::Off);
        world.advance(Duration::from_secs(5));
        assert!(world.record().is_locked(), "it may come back");
        world.advance(Duration::from_secs(15));
        let expected: &[BmcCommand] = if comes_back { &[OFF] } else { &[] };
        assert_eq!(&world.commands[1..], expected);
        assert_eq!(world.machine(), Ok(PowerReading::Off));
        let record = world.record();
        assert_eq!(
            (record.power_state, record.is_locked()),
            (Some(PowerState::Off), false)
        );
        assert_eq!(record.last_error, None);
    }
}
