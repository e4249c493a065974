//! Tests of probes: if a BMC does not respond to the node's conductor, another conductor tries to
//! reach that BMC. They cover when a probe is made, and what follows from its result.

use super::*;
use baton_model::node::detour::Detour;

fn world(peer: ProbeResult) -> World {
    let mut world = World::new(|_| {});
    world.peer = Some(peer);
    world
}

#[test]
fn a_conductor_is_avoided_at_the_first_failed_read_if_another_one_succeeds() {
    let mut world = world(ProbeResult::Read);
    world.bmc = dead();
    world.advance(Duration::from_secs(5));
    assert!(world.record().avoids("one") && !world.record().maintenance);
    assert_eq!((world.reads, world.probes), (2, 1));
}

#[test]
fn a_bmc_that_was_away_for_one_read_moves_nothing() {
    let mut world = world(ProbeResult::Read);
    world.delays_reads = true;
    world.advance(Duration::from_secs(5));
    let (ticket, index) = (world.unanswered.pop().expect("a read"), world.index);
    world.delays_reads = false;
    world.respond_to_read(ticket, dead());
    world.interval();
    assert_eq!((world.probes, world.index), (1, index));
}

#[test]
fn a_refused_login_is_no_broken_route() {
    let mut world = world(ProbeResult::Read);
    world.bmc = Err(CallError::Bmc(BmcError::Refused {
        bmc: "192.0.2.1:623".into(),
        username: "admin".into(),
        reason: "HTTP 401".into(),
    }));
    world.advance(Duration::from_secs(3600));
    assert_eq!((world.probes, world.record().detour.is_none()), (0, true));
}

#[test]
fn a_dead_bmc_gets_its_fault_on_time_and_a_quarter_more_calls() {
    let mut world = world(ProbeResult::Failed);
    world.bmc = dead();
    world.advance(Duration::from_secs(365));
    assert_eq!(world.record().fault, Some(Fault::Power));
    assert_eq!((world.reads, world.probes), (4, 3));
    let index = world.index;
    world.advance(Duration::from_secs(300 * 40));
    assert_eq!((world.reads, world.probes, world.index), (44, 13, index));
}

#[test]
fn a_node_returns_after_two_good_probes_and_later_after_each_further_move() {
    let mut world = world(ProbeResult::Read);
    let mut detour = Detour::default();
    for minutes in [10, 20, 40, 80, 160, 160] {
        detour = detour.after_move("two", "one", WallMs(world.now.0));
        world.act(vec![NodeChange::Detour(Box::new(detour.clone()))]);
        world.advance(Duration::from_secs(minutes * 60 - 1));
        assert!(world.record().avoids("two"), "{minutes}");
        world.advance(Duration::from_secs(2));
        assert!(!world.record().avoids("two"), "{minutes}");
    }
}

#[test]
fn a_route_that_works_at_every_other_probe_gets_no_node_back() {
    let mut world = world(ProbeResult::Read);
    let detour = Detour::default().after_move("two", "one", WallMs(0));
    world.act(vec![NodeChange::Detour(Box::new(detour))]);
    world.advance(Duration::from_secs(1));
    for _ in 0..10 {
        for reach in [ProbeResult::Read, ProbeResult::Failed] {
            world.peer = Some(reach);
            world.advance(Duration::from_secs(300));
        }
    }
    assert_eq!((world.probes, world.record().avoids("two")), (20, true));
}

#[test]
fn a_power_request_is_left_to_the_next_conductor() {
    let mut world = world(ProbeResult::Read);
    world.bmc = dead();
    world.power(1, PowerRequest::Off);
    let holder = world
        .record()
        .intent
        .as_ref()
        .expect("open")
        .holder_session();
    assert!(world.record().avoids("one") && !world.state.is_live(holder));
}
