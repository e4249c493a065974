//! Tests of moving a node to another conductor while its current conductor is alive, and of retried
//! requests.

use super::*;
use crate::work::can_be_handed_over;
use baton_model::command::NodeChange;
use baton_model::node::intent::{BmcWrite, IntentKind};

fn wake(world: &mut World) {
    world.step(Input::Wake);
}

#[test]
fn a_holder_that_owns_the_node_no_longer_finishes_its_work_and_begins_nothing() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    world.power(2, PowerRequest::On);
    world.is_owner = false;
    wake(&mut world);
    assert_eq!(
        world.responses.last(),
        Some(&(2, Err(NodeError::NotOwner(None)))),
        "it waits at the new owner"
    );
    world.power(3, PowerRequest::On);
    assert_eq!(
        world.responses.last(),
        Some(&(3, Err(NodeError::NotOwner(None))))
    );
    world.bmc = Ok(PowerReading::Off);
    world.advance(Duration::from_secs(3));
    assert_eq!(world.record().intent, None);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    let reads = world.reads;
    world.advance(Duration::from_secs(3600));
    assert_eq!(world.reads, reads, "the schedule is the new owner's");
}

/// A paused conductor loses its session (its lease on nodes), and then gets a new session and the
/// node back. It must go on reading the machine, instead of sleeping for ten minutes. Found by the
/// simulation with seed 100402.
#[test]
fn an_owner_that_lost_its_node_for_a_moment_goes_on_reading() {
    let mut world = World::new(|_| {});
    world.is_owner = false;
    wake(&mut world);
    world.is_owner = true;
    let reads = world.reads;
    let interval = world.settings.sync_interval.expect("power sync is on");
    world.advance(interval + Duration::from_secs(2));
    assert!(world.reads > reads, "the schedule goes on");
}

#[test]
fn the_new_owner_waits_for_a_holder_that_lives_and_takes_over_from_one_that_is_gone() {
    let mut world = World::new(|_| {});
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    world.commands.clear();
    world.is_locked_by_other = true;
    world.rebuild();
    world.advance(Duration::from_secs(30));
    assert_eq!(world.commands, Vec::new());
    world.power(2, PowerRequest::On);
    assert_eq!(world.responses.len(), 1, "it waits for the lock");
    world.is_locked_by_other = false;
    world.obeys = true;
    wake(&mut world);
    world.advance(Duration::from_secs(3));
    assert_eq!(world.commands, vec![OFF, ON]);
    assert_eq!(
        world.responses.last(),
        Some(&(2, Ok(NodeResponse::Accepted)))
    );
}

#[test]
fn a_retried_request_is_acknowledged_and_not_run_again() {
    let mut world = World::new(|_| {});
    let again = |world: &mut World, caller| {
        world.step(Input::Request {
            caller,
            id: RequestId("req-same".into()),
            request: NodeRequest::Power {
                request: PowerRequest::Reboot,
                timeout_s: None,
                caller: Caller::Operator,
            },
        });
    };
    again(&mut world, 1);
    again(&mut world, 2);
    world.advance(Duration::from_secs(10));
    world.rebuild();
    again(&mut world, 3);
    world.advance(Duration::from_secs(10));
    assert_eq!(world.commands, vec![OFF, ON]);
    let accepted = |(_, answer): &(CallerId, _)| *answer == Ok(NodeResponse::Accepted);
    assert!(
        world.responses.iter().all(accepted),
        "{:?}",
        world.responses
    );
    assert_eq!(world.responses.len(), 3);

    // For deduplication, the record keeps the ids of recent requests: as many as can wait for the
    // node's lock. It drops the ids after a period without requests.
    let most = baton_model::node::record::REQUESTS_REMEMBERED;
    for caller in 10..9 + most as u64 {
        world.power(caller, PowerRequest::On);
    }
    assert_eq!(world.record().requests.len(), most);
    again(&mut world, 4);
    world.advance(Duration::from_secs(10));
    assert_eq!(world.commands.len(), 2, "it was not done again");
    world.power(1000, PowerRequest::On);
    assert_eq!(world.record().requests.len(), most);
    world.advance(Duration::from_secs(180));
    world.power(1001, PowerRequest::On);
    assert_eq!(world.record().requests.len(), 1);
}

/// Checks the log events with which operators trace a lock.
#[test]
fn lock_changes_and_state_transitions_are_logged() {
    let mut world = World::new(|node| node.provision_state = ProvisionState::Manageable);
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(70));
    let is_lock_event = |event: &LogEvent| {
        use LogEvent::{LockRefused, LockReleased, LockRequested, LockTaken};
        matches!(
            event,
            LockRequested { .. } | LockTaken { .. } | LockRefused { .. } | LockReleased { .. }
        )
    };
    let purpose = "changing node power state";
    let events: Vec<LogEvent> = world.log_events.drain(..).filter(is_lock_event).collect();
    assert_eq!(
        events,
        [
            LogEvent::LockRequested { purpose },
            LogEvent::LockTaken {
                purpose,
                waited: Duration::ZERO
            },
            LogEvent::LockRequested { purpose },
            LogEvent::LockRefused {
                purpose,
                held_for: Some(purpose)
            },
            LogEvent::LockReleased {
                purpose,
                held: Duration::from_secs(60)
            },
        ]
    );

    world.settings.automated_clean = false;
    let verb = Verb::Provide;
    let arguments = Json::EMPTY;
    world.request(3, NodeRequest::Provision { verb, arguments });
    world.advance(Duration::from_secs(5));
    let moves: Vec<_> = world
        .log_events
        .iter()
        .filter_map(|note| match note {
            LogEvent::Moved { from, event, to } => Some((*from, *event, *to)),
            _ => None,
        })
        .collect();
    assert_eq!(
        moves,
        [
            (
                ProvisionState::Manageable,
                Some(Verb::Provide),
                ProvisionState::Cleaning
            ),
            (
                ProvisionState::Cleaning,
                Some(Verb::Done),
                ProvisionState::Available
            ),
        ]
    );
}

#[test]
fn only_what_another_can_finish_is_handed_over() {
    let of = |kind, state, write: Option<(BmcCommand, bool)>| {
        let mut world = World::new(|node| node.provision_state = state);
        let open = world.core.intent(
            world.context(),
            kind,
            Duration::from_secs(60),
            None,
            write.map(|(command, accepted)| BmcWrite {
                session: BmcSession::Ipmi(1),
                command,
                accepted,
            }),
        );
        let token = OwnerToken {
            session: ME,
            epoch: world.record().epoch,
        };
        world.commit(Command::NodeAct(ActOnNode {
            node: NODE,
            token,
            expect: None,
            changes: vec![open, NodeChange::LastError(None)],
        }));
        assert!(world.record().is_locked());
        can_be_handed_over(world.record())
    };
    let power = || IntentKind::Power {
        request: PowerRequest::Reboot,
        timeout_s: None,
        caller: Some(Caller::Operator),
    };
    let provision = |verb| IntentKind::Provision { verb };
    let active = ProvisionState::Active;
    assert!(of(power(), active, None));
    assert!(of(power(), active, Some((OFF, false))));
    assert!(!of(power(), active, Some((RESET, false))));
    assert!(of(power(), active, Some((RESET, true))));
    assert!(!of(IntentKind::Command(NMI), active, Some((NMI, false))));
    assert!(of(provision(Verb::Manage), ProvisionState::Verifying, None));
    assert!(!of(
        provision(Verb::Deploy),
        ProvisionState::Deploying,
        None
    ));
}

#[test]
fn a_waiting_state_has_its_time_limit_at_whoever_owns_the_node() {
    for (state, failed, message) in [
        (
            ProvisionState::WaitCallBack,
            ProvisionState::DeployFailed,
            "callback for node",
        ),
        (
            ProvisionState::CleanWait,
            ProvisionState::CleanFailed,
            "cleaning",
        ),
        (
            ProvisionState::InspectWait,
            ProvisionState::InspectFailed,
            "inspection",
        ),
        (
            ProvisionState::RescueWait,
            ProvisionState::RescueFailed,
            "rescue ramdisk",
        ),
        (
            ProvisionState::ServiceWait,
            ProvisionState::ServiceFailed,
            "servicing",
        ),
    ] {
        let mut world = World::new(|node| node.provision_state = state);
        world.advance(Duration::from_secs(1700));
        world.rebuild();
        world.advance(Duration::from_secs(1700));
        assert_eq!(world.record().provision_state, state, "granted once more");
        world.edit(NodeEdit::Maintenance {
            on: true,
            reason: None,
        });
        world.advance(Duration::from_secs(4000));
        assert_eq!(world.record().provision_state, state, "maintenance waits");
        world.edit(NodeEdit::Maintenance {
            on: false,
            reason: None,
        });
        world.advance(Duration::from_secs(1801));
        assert_eq!(world.record().provision_state, failed);
        let error = world.record().last_error.as_deref().unwrap_or_default();
        assert!(error.contains(message), "{error}");
    }
    let mut world = World::new(|node| node.provision_state = ProvisionState::CleanHold);
    world.settings.waits.clean = None;
    world.advance(Duration::from_secs(100_000));
    assert_eq!(world.record().provision_state, ProvisionState::CleanHold);
}
