//! Tests of the commands that change power events, which tell Nova that the machine of an instance
//! was powered on or off.

use super::*;
use crate::command::{ClaimEvents, DecideDeadLetters, Decision};
use crate::outbox::{DeadReason, Delivery, is_expected, state_shown_to_nova};

const INSTANCE: Uuid = Uuid::from_u128(77);

fn with_event() -> (Log, NodeId) {
    let mut log = Log::new();
    let node = log.node(|record| record.instance_uuid = Some(INSTANCE));
    log.act(node, ONE, vec![power(PowerState::On)]);
    (log, node)
}

fn event(log: &Log) -> OutboxEvent {
    log.state.event_of(INSTANCE).expect("there is one").clone()
}

fn done(log: &mut Log, outcome: EventOutcome) {
    let (instance, seq) = (INSTANCE, event(log).seq);
    log.run(Command::EventsDone(vec![EventDone {
        instance,
        seq,
        outcome,
        in_doubt: false,
    }]));
}

fn claim(log: &mut Log, session: Session) -> Reply {
    let instances = vec![INSTANCE];
    log.run(Command::EventsClaim(ClaimEvents { session, instances }))
}

#[test]
fn only_the_present_life_of_the_owner_becomes_the_sender() {
    let (mut log, _) = with_event();
    assert_eq!(event(&log).sender, ONE);
    let next = Session {
        incarnation: Incarnation(2),
        ..ONE
    };
    log.up(next, "one");
    assert_eq!(claim(&mut log, ONE), Reply::Refused(Refusal::SessionOver));
    // A live conductor in another conductor group does not manage this node, so it cannot claim the
    // event.
    log.run(Command::ConductorUp(ConductorUp {
        session: TWO,
        host: "two".into(),
        group: "elsewhere".into(),
        rack: "".into(),
        drivers: vec!["fake-hardware".into()],
        version: "1".into(),
        page: "".into(),
    }));
    claim(&mut log, TWO);
    assert_eq!(event(&log).sender, ONE);
    claim(&mut log, next);
    assert_eq!(event(&log).sender, next);
}

#[test]
fn a_newer_event_keeps_the_sender_that_may_have_the_older_one_under_way() {
    let (mut log, node) = with_event();
    let next = Session {
        incarnation: Incarnation(2),
        ..ONE
    };
    log.up(next, "one");
    log.act(node, next, vec![power(PowerState::Off)]);
    assert_eq!(
        (event(&log).state, event(&log).sender),
        (PowerState::Off, ONE)
    );
    claim(&mut log, next);
    done(&mut log, EventOutcome::Delivered(Delivery::Accepted));
    log.act(node, next, vec![power(PowerState::On)]);
    assert_eq!(event(&log).sender, next, "nothing is under way any more");
}

/// A conductor sends an event and is paused. A second conductor takes over and sends the same
/// event. Then the first conductor reports that Nova has accepted its request. The second
/// conductor's request could still be in flight at that point.
#[test]
fn a_newer_event_waits_for_the_sender_although_another_one_has_told_the_older() {
    let (mut log, node) = with_event();
    let next = Session {
        incarnation: Incarnation(2),
        ..ONE
    };
    log.up(next, "one");
    let delivered = EventDone {
        instance: INSTANCE,
        seq: event(&log).seq,
        outcome: EventOutcome::Delivered(Delivery::Accepted),
        in_doubt: false,
    };
    log.run_by(ConductorId(2), Command::EventsDone(vec![delivered]));
    assert!(!event(&log).is_waiting());
    log.act(node, next, vec![power(PowerState::Off)]);
    assert!(event(&log).is_waiting());
    assert_eq!(
        event(&log).sender,
        ONE,
        "its request may still be on its way"
    );
}

#[test]
fn dead_letters_are_kept_sent_again_dropped_and_replaced_by_newer_events() {
    let (mut log, node) = with_event();
    let decide = |log: &mut Log, decision| {
        let instances = vec![INSTANCE, Uuid::from_u128(1)];
        log.run(Command::DeadLetters(DecideDeadLetters {
            instances,
            decision,
        }));
    };
    decide(&mut log, Decision::Drop);
    assert!(event(&log).is_waiting(), "only dead letters are dropped");
    let first = event(&log).seq;
    done(&mut log, EventOutcome::Rejected(404));
    assert!(event(&log).is_dead());
    assert_eq!(log.state.outbox_len(), 0);
    decide(&mut log, Decision::Resend);
    assert!(event(&log).is_waiting() && event(&log).seq > first);
    done(&mut log, EventOutcome::Rejected(422));
    log.act(node, ONE, vec![power(PowerState::Off)]);
    assert!(event(&log).is_waiting(), "the newer event counts");
    done(&mut log, EventOutcome::Rejected(400));
    decide(&mut log, Decision::Drop);
    assert_eq!(log.state.event_of(INSTANCE), None);
}

#[test]
fn the_record_of_an_event_goes_with_its_instance_once_nothing_waits() {
    let (mut log, node) = with_event();
    log.act(node, ONE, vec![NodeChange::ForgetInstance]);
    assert!(event(&log).is_waiting(), "what waits is still told");
    done(&mut log, EventOutcome::Rejected(404));
    assert_eq!(
        log.state.event_of(INSTANCE),
        None,
        "no dead letter of a server that is gone"
    );

    let (mut log, node) = with_event();
    done(&mut log, EventOutcome::Delivered(Delivery::Confirmed));
    assert!(matches!(event(&log).status, EventStatus::Delivered { .. }));
    log.act(node, ONE, vec![NodeChange::ForgetInstance]);
    assert_eq!(log.state.event_of(INSTANCE), None);

    // The event of a removed instance is deleted together with the node, because no conductor could
    // send it afterwards.
    let (mut log, node) = with_event();
    log.act(node, ONE, vec![NodeChange::ForgetInstance]);
    log.run(Command::NodeDelete(DeleteNode {
        node,
        available_too: true,
        precondition: None,
    }));
    let is_event = |stored| matches!(stored, crate::state::Stored::Outbox(_));
    assert!(!log.state.all_stored().any(is_event));
    assert_eq!(log.state.outbox_len(), 0);
}

#[test]
fn an_event_beyond_the_limit_is_a_dead_letter_at_once() {
    let (mut log, _) = with_event();
    let full = event(&log);
    for n in 0..crate::outbox::WAITING_MAX as u128 {
        log.state.put_event(OutboxEvent {
            instance: Uuid::from_u128(1_000_000 + n),
            ..full.clone()
        });
    }
    let other = Uuid::from_u128(78);
    let node = log.node(|record| record.instance_uuid = Some(other));
    log.act(node, ONE, vec![power(PowerState::On)]);
    let status = log.state.event_of(other).expect("kept").status;
    assert!(matches!(
        status,
        EventStatus::Dead {
            reason: DeadReason::NoRoom,
            ..
        }
    ));
}

#[test]
fn the_compute_service_expects_what_its_deployments_do_and_not_what_service_steps_do() {
    for (from, verb, to, expected) in [
        (
            ProvisionState::Deploying,
            Verb::Done,
            ProvisionState::Active,
            true,
        ),
        (
            ProvisionState::Unrescuing,
            Verb::Done,
            ProvisionState::Active,
            true,
        ),
        (
            ProvisionState::Servicing,
            Verb::Done,
            ProvisionState::Active,
            false,
        ),
    ] {
        let mut log = Log::new();
        let node = log.node(|node| {
            node.instance_uuid = Some(INSTANCE);
            node.provision_state = from;
        });
        let on = |cause| NodeChange::Power {
            state: Some(PowerState::On),
            cause,
            notify: true,
        };
        log.act(node, ONE, vec![on(PowerCause::Step)]);
        assert_eq!(is_expected(&log.state, &event(&log)), expected, "{from}");
        let end = NodeChange::Provision { verb, target: None };
        log.act(node, ONE, vec![end]);
        assert_eq!(log.get(node).provision_state, to);
        assert_eq!(is_expected(&log.state, &event(&log)), expected, "{from}");
        // A later change is unexpected again.
        log.act(node, ONE, vec![power(PowerState::Off)]);
        assert!(!is_expected(&log.state, &event(&log)));
    }
}

/// Until Nova gets the event, the API must show it the previous power state. Otherwise Nova would
/// see the new state first, undo the change, and ignore the event.
#[test]
fn the_compute_service_believes_in_the_former_state_until_it_hears_of_the_change() {
    let mut log = Log::new();
    let node = log.node(|record| {
        record.instance_uuid = Some(INSTANCE);
        record.power_state = Some(PowerState::Off);
    });
    let believes = |log: &Log| state_shown_to_nova(&log.state, &event(log));
    // At feature level 1 (the first version of the cluster's data format), the previous power state
    // is not stored, because an older version of baton could not use it.
    log.act(node, ONE, vec![power(PowerState::On)]);
    assert_eq!(believes(&log), None);
    done(&mut log, EventOutcome::Delivered(Delivery::Confirmed));
    log.run(Command::RaiseLevel(2));

    log.act(node, ONE, vec![power(PowerState::Off)]);
    assert_eq!(believes(&log), Some(PowerState::On));
    // Further undelivered changes do not alter the power state that Nova is shown.
    log.act(node, ONE, vec![power(PowerState::On)]);
    assert_eq!(believes(&log), Some(PowerState::On));
    log.act(node, ONE, vec![power(PowerState::Off)]);
    assert_eq!(believes(&log), Some(PowerState::On));
    done(&mut log, EventOutcome::Delivered(Delivery::Confirmed));
    assert_eq!(believes(&log), None);

    // A change that Nova requested itself is not hidden from it.
    let by_compute = NodeChange::Power {
        state: Some(PowerState::On),
        cause: PowerCause::Compute,
        notify: true,
    };
    log.act(node, ONE, vec![by_compute]);
    assert_eq!(believes(&log), None);
    log.act(node, ONE, vec![power(PowerState::Off)]);
    assert_eq!(believes(&log), Some(PowerState::On));
}
