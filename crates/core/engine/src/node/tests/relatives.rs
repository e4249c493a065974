//! Tests of power requests and power sync for child nodes, which take their power from a parent
//! node.

use super::*;
use crate::freshness::Watch;
use crate::relatives::{RelativeProgress, relative_progress};
use serde_json::json;

const PARENT: NodeId = NodeId(Uuid::from_u128(7));

fn child() -> World {
    let mut world = World::new(|_| {});
    let record = NodeRecord::new(PARENT, "ipmi".into(), WallMs(0));
    world.commit(Command::NodeCreate(Box::new(record)));
    world.edit(NodeEdit::ParentNode(Some(PARENT)));
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_secs(2));
    assert_eq!(world.switched, Vec::new(), "a child goes off alone");
    world.commands.clear();
    world
}

#[test]
fn a_child_is_on_after_its_parent_and_a_parent_off_after_its_children() {
    let mut world = child();
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(2));
    assert_eq!(world.switched.len(), 1);
    assert_eq!(world.switched[0].1, PowerRequest::On);
    assert_eq!(world.commands, vec![ON]);
    assert_eq!(world.record().power_state, Some(PowerState::On));

    let mut world = World::new(|_| {});
    world.has_children = true;
    world.power(1, PowerRequest::Off);
    world.advance(Duration::from_secs(2));
    assert_eq!(world.switched[0].1, PowerRequest::Off);
    assert_eq!(world.commands, vec![OFF]);
    // As in Ironic, a soft power-off or a reboot of the parent sends no power request to the
    // children.
    for request in [PowerRequest::SoftOff, PowerRequest::Reboot] {
        let mut world = World::new(|_| {});
        world.has_children = true;
        world.power(1, request);
        world.advance(Duration::from_secs(5));
        assert_eq!(world.switched, Vec::new());
    }
}

/// Returns a `World` whose node is a powered-on child, and applies the changes in `parent` to its
/// parent node.
fn child_on(parent: Vec<NodeChange>) -> World {
    let mut world = child();
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(2));
    world.commands.clear();
    world.switched.clear();
    change_parent(&mut world, parent);
    world
}

fn change_parent(world: &mut World, changes: Vec<NodeChange>) {
    let epoch = world.state.node(PARENT).expect("the parent exists").epoch;
    let reply = world.commit(Command::NodeAct(ActOnNode {
        node: PARENT,
        token: OwnerToken { session: ME, epoch },
        expect: None,
        changes,
    }));
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
}

fn parent_is(state: PowerState) -> NodeChange {
    NodeChange::Power {
        state: Some(state),
        cause: PowerCause::User,
        notify: false,
    }
}

fn maintained() -> NodeChange {
    NodeChange::EnterMaintenance {
        fault: Fault::Power,
        reason: "somebody is at the chassis".into(),
    }
}

#[test]
fn power_sync_forces_a_machine_and_never_its_relatives() {
    let mut world = child_on(vec![parent_is(PowerState::On)]);
    world.bmc = Ok(PowerReading::Off);
    world.interval();
    assert_eq!(world.commands, vec![ON]);
    assert_eq!(world.switched, Vec::new());

    let mut world = World::new(|node| node.power_state = Some(PowerState::Off));
    world.has_children = true;
    world.interval();
    assert_eq!(world.commands, vec![OFF]);
    assert_eq!(world.switched, Vec::new());
}

#[test]
fn a_child_whose_parent_is_off_or_in_maintenance_is_only_observed() {
    let parents = [
        vec![parent_is(PowerState::Off)],
        vec![parent_is(PowerState::On), maintained()],
        vec![NodeChange::TargetPower(Some(PowerState::Off))],
    ];
    for parent in parents {
        let mut world = child_on(parent);
        let index = world.index;
        for reading in [Ok(PowerReading::Off), dead(), Ok(PowerReading::Unknown)] {
            world.bmc = reading;
            for _ in 0..5 {
                world.interval();
            }
        }
        assert!(world.reads >= 14, "{} reads", world.reads);
        assert_eq!((world.index, world.failures()), (index, 0));
        assert_eq!((world.commands.len(), world.switched.len()), (0, 0));
        assert_eq!(world.core.freshness(world.context()).0, Watch::Nobody);

        // The record has kept the requested power state, and power sync enforces that state again
        // when the parent supplies power.
        world.bmc = Ok(PowerReading::Off);
        change_parent(
            &mut world,
            vec![
                NodeChange::LeaveMaintenance(Fault::Power),
                NodeChange::TargetPower(None),
                parent_is(PowerState::On),
            ],
        );
        world.interval();
        assert_eq!(world.commands, vec![ON]);
    }
}

#[test]
fn a_correction_is_not_resumed_once_the_parent_is_in_maintenance() {
    let mut world = child_on(vec![parent_is(PowerState::On)]);
    world.bmc = Ok(PowerReading::Off);
    world.obeys = false;
    world.advance(Duration::from_secs(125));
    assert!(world.record().is_locked(), "it is being forced");
    let sent = world.commands.len();
    change_parent(&mut world, vec![maintained()]);
    world.rebuild();
    world.advance(Duration::from_secs(10));
    let record = world.record();
    assert_eq!(
        (record.is_locked(), record.target_power_state),
        (false, None)
    );
    assert_eq!((world.commands.len(), world.switched.len()), (sent, 0));
}

#[test]
fn a_parent_in_maintenance_is_not_switched_on_for_its_child() {
    let mut world = child();
    change_parent(&mut world, vec![parent_is(PowerState::Off), maintained()]);
    world.power(2, PowerRequest::On);
    let refused = world.responses.pop().expect("answered").1;
    let text = refused.expect_err("refused").to_string();
    assert!(text.contains("is off and in maintenance"), "{text}");
    world.advance(Duration::from_secs(5));
    assert_eq!((world.commands.len(), world.switched.len()), (0, 0));

    // The parent's conductor checks the request too, in case the child's conductor has outdated
    // information.
    let mut parent = World::new(|node| node.power_state = Some(PowerState::Off));
    parent.bmc = Ok(PowerReading::Off);
    let maintenance = NodeEdit::Maintenance {
        on: true,
        reason: None,
    };
    parent.edit(maintenance);
    let power_on = |caller| NodeRequest::Power {
        request: PowerRequest::On,
        timeout_s: None,
        caller,
    };
    parent.request(1, power_on(Caller::Relative));
    assert!(parent.responses[0].1.is_err());
    parent.request(2, power_on(Caller::Operator));
    parent.advance(Duration::from_secs(5));
    assert_eq!(parent.commands, vec![ON], "by a request for itself");

    // A parent that is in maintenance but already on supplies power. So the child is powered on,
    // and no request is sent to the parent.
    let mut world = child();
    change_parent(&mut world, vec![parent_is(PowerState::On), maintained()]);
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(5));
    assert_eq!((&*world.commands, world.switched.len()), (&[ON][..], 0));
}

#[test]
fn a_relative_that_can_not_be_switched_fails_the_request_and_nothing_is_sent() {
    let mut world = child();
    world.relatives = Some(Err("node 7 is locked".into()));
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(2));
    assert_eq!(
        world.error(),
        Some("Failed to change power state to 'power on' by 'power on': node 7 is locked")
    );
    assert_eq!(
        (world.commands.len(), world.record().is_locked()),
        (0, false)
    );

    // If the parent never responds, the child's power request fails at its time limit.
    world.relatives = None;
    world.power(3, PowerRequest::On);
    world.advance(Duration::from_secs(120));
    assert!(
        world.record().is_locked(),
        "as long as a request of its own"
    );
    world.advance(Duration::from_secs(300));
    assert!(!world.record().is_locked());
    assert_eq!(world.commands, Vec::new());
}

#[test]
fn a_successor_asks_the_relatives_under_the_same_id() {
    let mut world = child();
    world.relatives = None;
    world.power(2, PowerRequest::On);
    world.rebuild();
    world.relatives = Some(Ok(()));
    world.advance(Duration::from_secs(5));
    assert_eq!(world.switched.len(), 2);
    assert_eq!(world.switched[0], world.switched[1]);
    assert_eq!(world.commands, vec![ON]);
}

#[test]
fn only_a_supply_of_its_own_makes_a_child_independent() {
    let mut world = child();
    let info = Json::parse(r#"{"has_dedicated_power_supply":"True"}"#).expect("valid");
    world.edit(NodeEdit::DriverInfo(info));
    world.power(2, PowerRequest::On);
    world.advance(Duration::from_secs(2));
    assert_eq!(world.switched, Vec::new());
    for (value, own) in [
        (json!(true), true),
        (json!("yes"), true),
        (json!(1), true),
        (json!(false), false),
        (json!("no"), false),
        (json!(null), false),
    ] {
        let mut node = NodeRecord::new(PARENT, "ipmi".into(), WallMs(0));
        node.driver_info =
            Json::parse(&json!({"has_dedicated_power_supply": value}).to_string()).expect("valid");
        assert_eq!(node.has_own_supply(), own, "{value}");
    }
}

#[test]
fn a_relative_is_there_when_its_request_is_over_and_its_state_is_right() {
    let id = RequestId("req-1".into());
    let stands = |node: &NodeRecord| relative_progress(node, &id, PowerRequest::Off);
    let mut world = World::new(|_| {});
    assert_eq!(
        stands(world.record()),
        RelativeProgress::Waiting,
        "not taken yet"
    );
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    assert_eq!(
        stands(world.record()),
        RelativeProgress::Waiting,
        "under way"
    );
    world.advance(Duration::from_secs(70));
    let RelativeProgress::Failed(reason) = stands(world.record()) else {
        panic!("it did not obey");
    };
    assert!(
        reason.contains("Failed to set node power state"),
        "{reason}"
    );
    let mut done = world.record().clone();
    done.power_state = Some(PowerState::Off);
    assert_eq!(stands(&done), RelativeProgress::Reached);
}
