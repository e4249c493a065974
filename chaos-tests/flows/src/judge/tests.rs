//! Tests that the judge follows responses, and not what is sent.

use super::*;
use crate::machine::{Event, Handling};
use baton_model::machine::PowerAction;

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
    let at = |judge: &Judge, ms| {
        let mut judge = judge.clone();
        judge.advance(Mono(ms));
        judge.verdict()
    };
    let mut judge = protected(Promised::Stop, true);
    assert_eq!((at(&judge, 2000), at(&judge, 2001)), (Ok(()), late));
    let mut lies = judge.clone();
    lies.ended(1, true);
    assert_eq!(lies.verdict(), late);
    let dropped = Event::Command(Some(PowerAction::Off), Handling::Dropped);
    judge.observe(Mono(1000), &dropped);
    assert_eq!((at(&judge, 16_000), at(&judge, 16_001)), (Ok(()), late));
}
