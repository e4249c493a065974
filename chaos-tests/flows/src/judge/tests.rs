//! Tests that the judge follows responses, and not what is sent.

use super::*;
use crate::machine::{Event, Handling};
use baton_model::machine::PowerAction;
use baton_model::node::protection::Fault;

const START: Request = Request::Power(true, Sender::Program);

fn protected(promised: Promised, is_on: bool) -> Judge {
    let mut judge = Judge::new(is_on, Shown::default(), Duration::from_secs(2));
    judge.sent(1, Request::Protect(promised));
    judge.accepted(1);
    if !is_on {
        judge.ended(1, true);
    }
    judge
}

fn after_start(mut judge: Judge) -> (Result<(), Guarantee>, Excuses) {
    let start = Event::Command(Some(PowerAction::On), Handling::Obeyed);
    judge.observe(judge.now.0, &start);
    (judge.verdict(), judge.take_excuses())
}

#[test]
fn only_a_request_that_may_have_been_accepted_ends_a_promise() {
    for (promised, request, guarantee) in [
        (Promised::Stop, START, Guarantee::StoppedStaysOff),
        (Promised::Fence, Request::Unfence, Guarantee::FencedStaysOff),
        (
            Promised::Maintenance,
            START,
            Guarantee::MaintenanceStopsBaton,
        ),
    ] {
        let mut judge = protected(promised, false);
        judge.sent(2, request);
        assert_eq!(after_start(judge.clone()).0, Ok(()));
        let mut refused = judge.clone();
        refused.ended(2, false);
        assert_eq!(after_start(refused).0, Err(guarantee));
        judge.accepted(2);
        judge.ended(2, false);
        assert_eq!(after_start(judge).0, Ok(()));
    }
}

#[test]
fn an_erasure_is_owed_unless_a_newer_request_has_waived_it_before_its_acceptance() {
    let (erase, waive) = (
        Request::Protect(Promised::Erasure),
        Request::Lift(Promised::Erasure),
    );
    for (requests, expected) in [
        ([erase, waive], Ok(())),
        ([waive, erase], Err(Guarantee::ProtectionsAreIndependent)),
    ] {
        let mut judge = Judge::new(false, Shown::default(), Duration::ZERO);
        let ticket_of = |request| Ticket::from(request == waive);
        for request in requests {
            judge.sent(ticket_of(request), request);
        }
        for ticket in [waive, erase].map(ticket_of) {
            judge.accepted(ticket);
            judge.ended(ticket, true);
        }
        judge.at_rest();
        assert_eq!(judge.verdict(), expected, "{requests:?}");
    }
}

#[test]
fn an_older_request_is_an_excuse_only_if_it_was_delayed() {
    let mut judge = Judge::new(false, Shown::default(), Duration::ZERO);
    judge.sent(1, START);
    judge.sent(2, Request::Protect(Promised::Stop));
    judge.ended(2, true);
    assert_eq!(
        after_start(judge.clone()).0,
        Err(Guarantee::StoppedStaysOff)
    );
    judge.delayed(1);
    let mut excuses = Excuses::default();
    excuses.count(Excuse::DelayedRequest);
    assert_eq!(after_start(judge), (Ok(()), excuses));
}

#[test]
fn a_stop_needs_a_command_at_once_and_again_within_15_s() {
    let late = Err(Guarantee::StopIsImmediate);
    let at = verdict_at;
    let mut judge = protected(Promised::Stop, true);
    assert_eq!((at(&judge, 2000), at(&judge, 2001)), (Ok(()), late));
    let mut lies = judge.clone();
    lies.ended(1, true);
    assert_eq!(lies.verdict(), late);
    let dropped = Event::Command(Some(PowerAction::Off), Handling::Dropped);
    judge.observe(Mono(1000), &dropped);
    assert_eq!((at(&judge, 16_000), at(&judge, 16_001)), (Ok(()), late));
}

/// Returns the judge of a running machine whose stop has failed, and whose node shows that stop.
fn after_failed_stop() -> Judge {
    let mut judge = protected(Promised::Stop, true);
    judge.shown.0.protections = vec![ProtectionKind::EmergencyStop];
    let refused = Event::Command(Some(PowerAction::Off), Handling::Refused);
    judge.observe(Mono(0), &refused);
    judge.ended(1, false);
    judge
}

fn verdict_at(judge: &Judge, ms: u64) -> Result<(), Guarantee> {
    let mut judge = judge.clone();
    judge.advance(Mono(ms));
    judge.verdict()
}

#[test]
fn a_failed_stop_is_owed_until_a_user_ends_or_suspends_it() {
    let mut judge = after_failed_stop();
    let fault = ProtectionKind::Fault(Fault::Clean);
    judge.shown.0.protections.push(fault);
    assert_eq!(verdict_at(&judge, 15_001), Err(Guarantee::StopIsImmediate));
    for request in [START, Request::Protect(Promised::Maintenance)] {
        let mut judge = judge.clone();
        judge.sent(2, request);
        assert_eq!(verdict_at(&judge, 15_001), Ok(()), "{request:?}");
    }
}

#[test]
fn a_silent_bmc_or_a_failed_conductor_only_postpones_a_stop() {
    let mut after_silence = after_failed_stop();
    after_silence.observe(Mono(1000), &Event::Silent(true));
    after_silence.observe(Mono(200_000), &Event::Silent(false));
    let mut after_failure = after_failed_stop();
    after_failure.obstacle = Some(Excuse::FailedConductor);
    after_failure.advance(Mono(200_000));
    after_failure.obstacle = None;
    for judge in [after_silence, after_failure] {
        assert_eq!(verdict_at(&judge, 215_000), Ok(()));
        assert_eq!(verdict_at(&judge, 215_001), Err(Guarantee::StopIsImmediate));
    }
}

#[test]
fn an_allocation_can_overtake_only_the_commit_of_a_leak() {
    let mut judge = Judge::new(false, Shown::default(), Duration::ZERO);
    judge.observe(Mono(0), &Event::Wet(true));
    judge.observe(Mono(0), &Event::LeakReported);
    judge.allocated();
    assert_eq!(judge.verdict(), Ok(()));
    judge.advance(Mono(1));
    judge.allocated();
    assert_eq!(judge.verdict(), Err(Guarantee::OrdinaryWorkSucceeds));
}
