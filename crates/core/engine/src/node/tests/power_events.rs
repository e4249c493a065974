//! Tests of the power events that a node stores for Nova.

use super::*;

/// For a node with an instance, each way of changing the recorded power state causes exactly one
/// power event for Nova.
#[test]
fn each_change_of_the_power_state_causes_exactly_one_event() {
    type Path = fn(&mut World);
    let (on, off) = (PowerState::On, PowerState::Off);
    let user: Path = |world| {
        world.power(1, PowerRequest::Off);
        world.advance(Duration::from_secs(5));
    };
    let compute: Path = |world| {
        let request = NodeRequest::Power {
            request: PowerRequest::Off,
            timeout_s: None,
            caller: Caller::Compute,
        };
        world.request(1, request);
        world.advance(Duration::from_secs(5));
    };
    let short_circuit: Path = |world| {
        // The machine is already off, so only the record changes. Ironic sends no event in this
        // case.
        world.bmc = Ok(PowerReading::Off);
        world.power(1, PowerRequest::Off);
        world.advance(Duration::from_secs(5));
        assert_eq!(world.commands, Vec::new());
    };
    let sync_record: Path = |world| {
        world.settings.force = false;
        world.bmc = Ok(PowerReading::Off);
        world.interval();
    };
    let recovery: Path = |world| {
        world.bmc = dead();
        for _ in 0..4 {
            world.interval();
        }
        assert_eq!(world.record().fault, Some(Fault::Power));
        assert_eq!(
            world.take_power_event(),
            None,
            "an unknown state is not told"
        );
        world.bmc = Ok(PowerReading::Off);
        world.advance(Duration::from_secs(301));
    };
    let takeover: Path = |world| {
        world.obeys = false;
        world.power(1, PowerRequest::Off);
        world.rebuild();
        world.bmc = Ok(PowerReading::Off);
        world.advance(Duration::from_secs(30));
    };
    let paths: [(&str, Path, PowerCause); 6] = [
        ("user", user, PowerCause::User),
        ("compute", compute, PowerCause::Compute),
        ("short-circuit", short_circuit, PowerCause::User),
        ("sync record", sync_record, PowerCause::Sync),
        ("recovery", recovery, PowerCause::Recovery),
        ("takeover", takeover, PowerCause::User),
    ];
    for (name, path, cause) in paths {
        let mut world = World::new(|node| node.instance_uuid = Some(INSTANCE));
        assert_eq!(world.record().power_state, Some(on));
        path(&mut world);
        assert_eq!(world.record().power_state, Some(off), "{name}");
        assert_eq!(world.take_power_event(), Some((off, cause)), "{name}");
        world.interval();
        world.interval();
        assert_eq!(world.take_power_event(), None, "{name} spoke twice");
    }
}

#[test]
fn restoring_the_recorded_state_causes_no_event() {
    let mut world = World::new(|node| node.instance_uuid = Some(INSTANCE));
    world.bmc = Ok(PowerReading::Off);
    world.interval();
    world.advance(Duration::from_secs(30));
    assert_eq!(world.commands, vec![ON]);
    assert_eq!(world.take_power_event(), None);
}

#[test]
fn verification_and_adoption_cause_power_events() {
    let request = |world: &mut World, verb| {
        let arguments = baton_model::json::Json::EMPTY;
        world.request(1, NodeRequest::Provision { verb, arguments });
        world.advance(Duration::from_secs(5));
    };
    let mut world = World::new(|node| {
        node.instance_uuid = Some(INSTANCE);
        node.provision_state = ProvisionState::Enroll;
        node.interfaces.boot = "fake".into();
        node.power_state = None;
    });
    request(&mut world, Verb::Manage);
    assert_eq!(world.record().provision_state, ProvisionState::Manageable);
    assert_eq!(
        world.take_power_event(),
        Some((PowerState::On, PowerCause::Verify))
    );
    request(&mut world, Verb::Adopt);
    assert_eq!(world.record().provision_state, ProvisionState::Active);
    assert_eq!(
        world.take_power_event(),
        Some((PowerState::On, PowerCause::Adoption))
    );
}
