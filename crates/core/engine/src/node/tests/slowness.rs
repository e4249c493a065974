//! Tests of a node whose cluster commits or renews slowly.

use super::*;

fn reboot(caller: CallerId) -> Input {
    let request = NodeRequest::Power {
        request: PowerRequest::Reboot,
        timeout_s: None,
        caller: Caller::Operator,
    };
    let id = RequestId("req-1".into());
    Input::Request {
        caller,
        id,
        request,
    }
}

/// Requests a reboot, and returns its proposal without committing it.
fn stalled_reboot(world: &mut World) -> (Ticket, Command) {
    // With a fresh reading, the request needs no read of its own.
    world.request(0, NodeRequest::SyncNow);
    world.responses.clear();
    let effects = world.core.step(world.context(), reboot(1));
    let proposal = effects.into_iter().find_map(|effect| {
        let Effect::Propose {
            ticket,
            epoch,
            expect,
            changes,
        } = effect
        else {
            return None;
        };
        let (node, token) = (NODE, OwnerToken { session: ME, epoch });
        Some((
            ticket,
            Command::NodeAct(ActOnNode {
                node,
                token,
                expect,
                changes,
            }),
        ))
    });
    proposal.expect("the lock is proposed")
}

#[test]
fn a_retry_gets_the_outcome_of_its_first_attempt() {
    let mut world = World::new(|_| {});
    let (ticket, command) = stalled_reboot(&mut world);
    world.step(reboot(2));
    world.advance(Duration::from_secs(50));
    assert_eq!(world.responses, []);
    let result = Ok(world.commit(command));
    world.deliver_record();
    world.step(Input::Proposed { ticket, result });
    assert_eq!(
        world.responses,
        [2, 1].map(|caller| (caller, Ok(NodeResponse::Accepted)))
    );
    world.interval();
    assert_eq!(world.commands, [OFF, ON]);
}

#[test]
fn an_unknown_outcome_is_not_reported_as_a_refusal() {
    let mut world = World::new(|_| {});
    let (ticket, _) = stalled_reboot(&mut world);
    let result = Err(ProposeError::Unknown {
        reason: "slow".into(),
    });
    world.step(Input::Proposed { ticket, result });
    assert_eq!(
        world.responses,
        [(1, Err(NodeError::Unknown("slow".into())))]
    );
}

#[test]
fn a_wait_for_the_lease_fails_no_work_and_blames_no_bmc() {
    let mut world = World::new(|_| {});
    world.lease_until = Mono(0);
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_secs(290));
    let reason = world.core.live(world.now).waiting_for.unwrap();
    assert!(reason.contains("renew the session"), "{reason}");
    let warnings = world
        .log_events
        .iter()
        .filter(|one| matches!(one, LogEvent::LeaseLost));
    assert_eq!(warnings.count(), 1);
    world.lease_until = Mono(u64::MAX);
    world.interval();
    assert_eq!(world.commands, [OFF]);
    assert_eq!(world.record().last_error, None);
}

#[test]
fn no_machine_reboots_long_after_its_request() {
    let mut world = World::new(|_| {});
    world.lease_until = Mono(0);
    world.power(1, PowerRequest::Reboot);
    world.advance(Duration::from_secs(610));
    let error = world.record().last_error.clone().unwrap();
    world.lease_until = Mono(u64::MAX);
    world.interval();
    assert_eq!(world.commands, []);
    assert!(error.contains("renew the session"), "{error}");
}
