//! A property test: after any history of faults and requests, the node comes to rest.

use super::*;

#[derive(Clone, Debug)]
enum Event {
    Advance(u64),
    Bmc(u8),
    Power(u8),
    Maintenance(bool),
    Log(bool),
    Lease(bool),
    Crash,
    Break,
    Session(u32),
    EndSessionResult(u8),
    CommandResult(u8),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        (1u64..200_000).prop_map(Event::Advance),
        (0u8..5).prop_map(Event::Bmc),
        (0u8..5).prop_map(Event::Power),
        any::<bool>().prop_map(Event::Maintenance),
        any::<bool>().prop_map(Event::Log),
        any::<bool>().prop_map(Event::Lease),
        Just(Event::Crash),
        Just(Event::Break),
        (1u32..5).prop_map(Event::Session),
        (0u8..4).prop_map(Event::EndSessionResult),
        (0u8..4).prop_map(Event::CommandResult),
    ]
}

/// Checks that every command is sent under the node's lock, with a valid lease and the current
/// epoch (asserted in `World::sent`). Also checks that the node becomes stable after the faults
/// end: unlocked, without a target power state, and with a recently confirmed power state.
fn assert_stabilizes(events: Vec<Event>) {
    let mut world = World::new(|_| {});
    for (caller, event) in events.into_iter().enumerate() {
        match event {
            Event::Advance(millis) => world.advance(Duration::from_millis(millis)),
            Event::Bmc(kind) => {
                world.pending = None;
                world.bmc = match kind {
                    0 => dead(),
                    1 => Ok(PowerReading::Off),
                    2 => Ok(PowerReading::PoweringOn),
                    3 => Err(CallError::Postponed("full".into())),
                    _ => Ok(PowerReading::On),
                };
            }
            Event::Power(kind) => {
                let request = PowerRequest::ALL[usize::from(kind)];
                world.power(caller as CallerId, request);
            }
            Event::Maintenance(on) => world.edit(NodeEdit::Maintenance { on, reason: None }),
            Event::Log(up) => world.log_down = !up,
            Event::Lease(held) => world.lease_until = if held { Mono(u64::MAX) } else { world.now },
            Event::Crash => world.rebuild(),
            Event::Break => world.break_lock(),
            Event::Session(id) => world.session = BmcSession::Ipmi(id),
            Event::EndSessionResult(kind) => {
                world.end_session_result = match kind {
                    0 => Err(declined()),
                    1 => Err(CallError::Postponed("full".into())),
                    2 => dead().map(drop),
                    _ => Ok(()),
                }
            }
            Event::CommandResult(kind) => world.command_results.push_back(match kind {
                0 => Err(declined()),
                1 => Err(session_over()),
                2 => dead().map(drop),
                _ => Ok(()),
            }),
        }
    }
    world.log_down = false;
    world.lease_until = Mono(u64::MAX);
    world.pending = None;
    world.bmc = Ok(PowerReading::On);
    world.edit(NodeEdit::Maintenance {
        on: false,
        reason: None,
    });
    world.advance(Duration::from_secs(3000));
    let record = world.record();
    assert!(record.intent.is_none(), "still locked: {:?}", record.intent);
    assert_eq!(record.target_power_state, None);
    assert!(!record.maintenance);
    let confirmed = world.core.confirmed_at().expect("confirmed");
    assert!(world.now.since(confirmed) <= Duration::from_secs(121));
    // The machine ends up in the recorded state.
    let actual = world.machine().ok().and_then(PowerState::from_reading);
    assert_eq!(actual, world.record().power_state);
}

proptest! {
    #[test]
    fn after_any_history_the_node_stabilizes(events in prop::collection::vec(event(), 1..60)) {
        assert_stabilizes(events);
    }
}

#[test]
fn the_node_stabilizes_after_a_request_without_lease_and_log() {
    use Event::{Advance, Lease, Log, Power};
    assert_stabilizes(vec![
        Lease(false),
        Power(1),
        Advance(7122),
        Log(false),
        Advance(112_878),
    ]);
}
