//! Tests of IPMI bridging: the BMC of a blade chassis forwards requests to a blade that never
//! responds.

use super::*;
use baton_model::driver::ipmi::{Bridge, Hop};

fn chassis() -> World {
    let bridge = Some(Bridge {
        local: 0x20,
        transit: None,
        target: Hop {
            channel: 0,
            address: 0x82,
        },
    });
    World::new(IpmiTarget { bridge, ..target() })
}

fn assert_in_doubt(world: &mut World, job: Job) {
    let result = world.run(job);
    assert!(
        matches!(result, Err(BmcError::Garbled { .. })),
        "{result:?}"
    );
}

#[test]
fn a_silent_blade_is_no_silent_bmc_and_costs_no_session() {
    for confirm in [|_| Some(CompletionCode::OK), |_| None] {
        let mut world = chassis();
        world.bmc.confirm = confirm;
        assert_in_doubt(&mut world, Job::PowerState);
        assert_in_doubt(&mut world, Job::PowerState);
        let session = world.bmc.next_id;
        assert_in_doubt(
            &mut world,
            Job::ControlIn(ControlAction::PowerDown, session),
        );
        assert_eq!(world.bmc.opened, 1);
        world.lose = Box::new(|| true);
        assert!(matches!(
            world.run(Job::PowerState),
            Err(BmcError::Silent { .. })
        ));
    }
}

#[test]
fn a_reset_leaves_once_and_a_busy_bridge_is_waited_for() {
    let mut world = chassis();
    world.bmc.confirm = |n| Some(CompletionCode(if n == 1 { 0 } else { 0xC0 }));
    assert_in_doubt(&mut world, Job::PowerState);
    world.bmc.bridged.clear();
    let before = world.bmc.received;
    assert_in_doubt(&mut world, Job::Control(ControlAction::HardReset));
    assert_eq!(
        world.bmc.received - before,
        2,
        "the proof of life, and the reset"
    );
    assert!(matches!(
        world.run(Job::PowerState),
        Err(BmcError::Busy { .. })
    ));
}

#[test]
fn the_number_of_an_unanswered_request_is_not_used_again_in_its_session() {
    let mut world = chassis();
    let mut used = std::collections::BTreeSet::new();
    for _ in 0..100 {
        assert_in_doubt(&mut world, Job::PowerState);
        assert!(used.insert((world.bmc.opened, world.bmc.bridged.pop())));
    }
    assert_eq!(world.bmc.sessions.len(), 1);
}
