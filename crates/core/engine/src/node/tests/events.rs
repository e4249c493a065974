//! Redfish events: the reads that they cause, and how lost streams and subscriptions return.

use super::*;
use baton_model::machine::{Coverage, EventRequest, EventSource};

const SECOND: Duration = Duration::from_secs(1);

/// The event service of the scripted BMC.
#[derive(Default)]
pub(super) struct Service {
    has_stream: bool,
    has_subscription: bool,
    is_pool_full: bool,
    calls: u32,
}

impl Service {
    pub(super) fn respond(&mut self, request: &EventRequest) -> Result<CallResponse, CallError> {
        self.calls += 1;
        if self.is_pool_full {
            return Err(CallError::Postponed("full".into()));
        }
        Ok(CallResponse::Events(
            if self.has_stream && request.wants_stream {
                EventSource::Stream("/sse".into())
            } else if request.destination.is_some() {
                let is_new = !std::mem::replace(&mut self.has_subscription, true);
                EventSource::Subscription { is_new }
            } else {
                EventSource::NotOffered
            },
        ))
    }
}

impl World {
    /// Creates a Redfish node whose first scheduled read is done. The next one is two minutes away.
    fn after_first_read(prepare: impl FnOnce(&mut Self)) -> Self {
        let mut world = Self::new(|node| node.interfaces.power = "redfish".into());
        world.session = BmcSession::Redfish("/Sessions/1".into());
        prepare(&mut world);
        world.advance(SECOND * 2);
        world
    }

    fn streaming() -> Self {
        let mut world = Self::after_first_read(|world| world.event_service.has_stream = true);
        world.stream(Ok(()));
        assert_eq!((world.core.coverage(), world.reads), (Coverage::Stream, 2));
        world
    }

    fn stream(&mut self, state: Result<(), Box<str>>) {
        let (ticket, _) = self.core.event_stream().expect("a stream is wanted");
        self.step(Input::Stream { ticket, state });
    }

    fn event(&mut self) {
        let not_before = self.now;
        self.step(Input::Event { not_before });
    }

    /// Changes what the BMC reports, sends an event, and lets `seconds` pass.
    fn report(&mut self, power: PowerReading, seconds: u32) {
        self.bmc = Ok(power);
        self.event();
        self.advance(SECOND * seconds);
    }
}

#[test]
fn a_change_is_recorded_after_two_reads_half_a_second_apart() {
    let mut world = World::streaming();
    world.settings.force = false;
    world.bmc = Ok(PowerReading::Off);
    world.event();
    world.advance(Duration::from_millis(499));
    assert_eq!(world.record().power_state, Some(PowerState::On));
    world.advance(Duration::from_millis(1));
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert_eq!((world.core.coverage(), world.reads), (Coverage::Stream, 4));
}

#[test]
fn a_machine_is_started_when_it_is_still_off_30_seconds_after_its_last_event() {
    let mut world = World::streaming();
    world.report(PowerReading::Off, 1);
    world.report(PowerReading::Off, 29);
    assert_eq!((world.record().queued.is_some(), world.reads), (false, 4));
    assert_eq!(world.commands, []);
    world.advance(SECOND * 2);
    assert_eq!(world.commands, [ON]);
}

#[test]
fn reboots_with_a_short_time_off_change_nothing() {
    for disable_power_off in [false, true] {
        let mut world = World::streaming();
        let mut record = world.record().clone();
        record.disable_power_off = disable_power_off;
        world.store(Stored::Node(Arc::new(record)));
        world.rebuild();
        world.advance(SECOND * 2);
        world.stream(Ok(()));
        // A scheduled read stores the machine's leak detectors.
        world.interval();
        let index = world.index;
        for _ in 0..6 {
            world.report(PowerReading::Off, 1);
            world.report(PowerReading::Off, 1);
            world.report(PowerReading::On, 10);
        }
        world.interval();
        assert_eq!((world.index, world.commands), (index, vec![]));
    }
}

#[test]
fn a_request_does_not_wait_for_the_second_read_and_cancels_it() {
    let mut world = World::streaming();
    world.report(PowerReading::Off, 1);
    world.power(1, PowerRequest::On);
    world.advance(SECOND * 15);
    assert_eq!(world.commands, [ON]);
    world.bmc = Ok(PowerReading::Off);
    world.advance(SECOND * 30);
    assert_eq!(world.commands, [ON]);
}

#[test]
fn a_scheduled_read_does_not_wait_for_the_second_read_and_keeps_the_stream() {
    let mut world = World::streaming();
    let stream = world.core.event_stream().unwrap().0;
    world.advance(SECOND * 110);
    world.report(PowerReading::Off, 15);
    assert_eq!(world.commands, [ON]);
    assert_eq!(world.core.event_stream().unwrap().0, stream);
}

#[test]
fn the_brake_applies() {
    let mut world = World::streaming();
    world.settings.safeguards.limit.as_mut().unwrap().max = 0;
    world.report(PowerReading::Off, 29);
    assert_eq!(world.record().held, None);
    world.advance(SECOND * 5);
    assert!(world.record().is_held_for(HoldReason::Brake));
    assert_eq!(world.commands, []);
}

#[test]
fn a_machine_that_stops_after_each_start_gets_its_fault_only_from_a_scheduled_read() {
    let mut world = World::after_first_read(|world| {
        world.event_service.has_stream = true;
        world.settings.sync_interval = Some(SECOND * 600);
        // The safeguards would hold the machine at its third stop.
        world.settings.safeguards.limit = None;
    });
    world.stream(Ok(()));
    for _ in 0..5 {
        world.report(PowerReading::Off, 40);
        world.event();
        world.advance(SECOND * 5);
    }
    assert_eq!(world.commands, [ON, ON, ON]);
    assert_eq!(world.record().fault, None);
    world.advance(SECOND * 600);
    assert_eq!(world.record().fault, Some(Fault::Power));
}

#[test]
fn a_failed_extra_read_does_not_turn_a_shutdown_into_an_outage() {
    let mut world = World::streaming();
    world.settings.force = false;
    world.bmc = dead();
    world.event();
    world.report(PowerReading::Off, 5);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert_eq!(world.record().held, None);
}

#[test]
fn an_extra_read_of_a_transition_is_repeated_outside_the_schedule() {
    let mut world = World::streaming();
    world.settings.force = false;
    let due = world.core.due;
    world.report(PowerReading::PoweringOff, 1);
    assert_eq!(world.core.due, due);
    world.bmc = Ok(PowerReading::Off);
    world.advance(SECOND * 5);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
}

#[test]
fn an_extra_read_does_not_replace_the_scheduled_read_that_it_delays() {
    for (power, extra_reads) in [(PowerReading::On, 1), (PowerReading::Off, 2)] {
        let mut world = World::streaming();
        (world.settings.force, world.delays_reads) = (false, true);
        world.advance(SECOND * 115);
        world.report(power, 10);
        world.delays_reads = false;
        let ticket = world.unanswered.pop().unwrap();
        world.respond_to_read(ticket, Ok(power));
        world.advance(SECOND);
        assert_eq!(world.reads - 2, extra_reads + 1);
    }
}

#[test]
fn the_token_shares_no_bits_with_other_secrets() {
    let world = World::streaming();
    let [high, low] = world.context().event_randomness;
    assert!(world.core.is_event_token(Uuid::from_u64_pair(high, low)));
}

#[test]
fn event_flood_is_rate_limited_and_sets_no_fault() {
    for bmc in [Ok(PowerReading::On), dead()] {
        let mut world = World::streaming();
        world.bmc = bmc;
        for _ in 0..600 {
            world.event();
            world.advance(SECOND / 10);
        }
        assert_eq!(world.reads - 2, 10 + 12);
        assert_eq!((world.failures(), world.record().fault), (0, None));
    }
}

#[test]
fn a_lost_stream_is_retried_with_backoff_and_then_after_scheduled_reads() {
    let mut world = World::streaming();
    world.bmc = dead();
    world.stream(Err("closed".into()));
    world.advance(SECOND * 100);
    assert_eq!((world.reads - 2, world.event_service.calls), (5, 1));
    assert_eq!(world.core.coverage(), Coverage::Polling);
    world.bmc = Ok(PowerReading::On);
    world.advance(SECOND * 30);
    let reads = world.reads;
    world.stream(Ok(()));
    assert_eq!(world.reads, reads + 1);
}

#[test]
fn a_stream_that_misses_a_change_is_replaced() {
    let mut world = World::streaming();
    let old = world.core.event_stream().unwrap().0;
    world.bmc = Ok(PowerReading::Off);
    world.advance(SECOND * 130);
    assert_ne!(world.core.event_stream().unwrap().0, old);
}

#[test]
fn streams_that_end_at_once_give_way_to_a_subscription_which_each_scheduled_read_checks() {
    let mut world = World::streaming();
    world.settings.event_url = Some("https://conductor".into());
    for _ in 0..3 {
        world.stream(Err("closed".into()));
        world.advance(SECOND * 10);
    }
    assert_eq!(world.core.coverage(), Coverage::Subscription);
    let (reads, calls) = (world.reads, world.event_service.calls);
    world.event();
    world.interval();
    assert_eq!(world.reads - reads, 2);
    world.event_service.has_subscription = false;
    world.interval();
    assert_eq!(world.reads - reads, 4);
    assert_eq!(world.event_service.calls - calls, 2);
}

#[test]
fn a_bmc_without_events_is_asked_once_and_others_never() {
    let calls = |prepare: fn(&mut World)| {
        let mut world = World::after_first_read(prepare);
        world.advance(Duration::from_hours(12));
        world.event_service.calls
    };
    assert_eq!(calls(|_| {}), 1);
    assert_eq!(calls(|world| world.settings.event_streams = false), 0);
    assert_eq!(calls(|world| world.session = BmcSession::Unbound), 0);
    assert_eq!(calls(|world| world.bmc = dead()), 0);
    let mut ipmi = World::new(|_| {});
    ipmi.interval();
    assert!(ipmi.core.events.is_none());
}

/// Fails each stream for this many seconds, and returns how many there were.
fn decline_streams(world: &mut World, seconds: u32) -> u32 {
    let mut streams = 0;
    for _ in 0..seconds {
        if world.core.event_stream().is_some() {
            world.stream(Err("HTTP 503".into()));
            streams += 1;
        }
        world.advance(SECOND);
    }
    streams
}

#[test]
fn a_lost_stream_that_the_bmc_declines_gets_five_attempts_and_then_one_after_each_read() {
    let mut world = World::streaming();
    world.stream(Err("closed".into()));
    assert_eq!(decline_streams(&mut world, 32), 5);
    assert_eq!(decline_streams(&mut world, 2400), 20);
}

#[test]
fn a_stream_that_never_opens_is_left_alone_for_an_hour() {
    let mut world = World::after_first_read(|world| world.event_service.has_stream = true);
    assert_eq!(decline_streams(&mut world, 32), 6);
    assert_eq!(decline_streams(&mut world, 3600), 5);
    assert!(decline_streams(&mut world, 900) > 0);
}

#[test]
fn a_stream_returns_although_a_starting_bmc_offers_none_at_first() {
    let mut world = World::streaming();
    world.event_service.has_stream = false;
    world.stream(Err("closed".into()));
    world.interval();
    world.event_service.has_stream = true;
    world.interval();
    assert!(world.core.event_stream().is_some());
}

#[test]
fn a_call_that_the_sync_pool_refuses_waits_for_the_next_scheduled_read() {
    let mut world = World::after_first_read(|world| {
        world.event_service.has_stream = true;
        world.event_service.is_pool_full = true;
    });
    world.advance(SECOND * 60);
    assert_eq!((world.reads, world.event_service.calls), (1, 1));
    world.event_service.is_pool_full = false;
    world.interval();
    assert!(world.core.event_stream().is_some());
}
