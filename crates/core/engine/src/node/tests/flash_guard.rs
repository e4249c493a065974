//! Tests of what a node is not allowed to do while its parent or child node has a firmware update
//! in progress.

use super::jobs::{machine, update};
use super::*;
use baton_model::machine::Flow;
use baton_model::node::intent::IntentKind;
use baton_model::node::steps::Progress;
use serde_json::json;

const OTHER: NodeId = NodeId(Uuid::from_u128(7));

/// Returns two worlds: in one the node has a parent, in the other a child.
fn families() -> [World; 2] {
    [true, false].map(|is_child| {
        let mut world = machine();
        let mut other = NodeRecord::new(OTHER, "redfish".into(), WallMs(0));
        other.provision_state = ProvisionState::Manageable;
        other.interfaces.firmware = "redfish".into();
        other.parent_node = (!is_child).then_some(NODE);
        world.commit(Command::NodeCreate(Box::new(other)));
        world.edit(NodeEdit::ParentNode(is_child.then_some(OTHER)));
        world
    })
}

/// Gives the node a child whose firmware can be updated.
pub(super) fn with_child(mut world: World) -> World {
    let mut child = NodeRecord::new(OTHER, "redfish".into(), WallMs(0));
    child.provision_state = ProvisionState::Manageable;
    child.interfaces.firmware = "redfish".into();
    child.parent_node = Some(NODE);
    world.commit(Command::NodeCreate(Box::new(child)));
    world
}

/// Begins a firmware update of that child.
pub(super) fn update_child(world: &mut World) {
    cleans_other(world, vec![update()]);
}

/// Tries to lock `OTHER`, the node's parent or child. Returns whether the cluster grants the lock.
fn locks_other(world: &mut World, kind: IntentKind, mut changes: Vec<NodeChange>) -> bool {
    changes.push(
        world
            .core
            .intent(world.context(), kind, Duration::MAX, None, None),
    );
    let epoch = world.state.node(OTHER).expect("it exists").epoch;
    let token = OwnerToken { session: ME, epoch };
    let act = ActOnNode {
        node: OTHER,
        token,
        expect: None,
        changes,
    };
    matches!(world.commit(Command::NodeAct(act)), Reply::Done { .. })
}

fn switches_other(world: &mut World, caller: Option<Caller>) -> bool {
    let kind = IntentKind::Power {
        request: PowerRequest::Off,
        timeout_s: None,
        caller,
    };
    locks_other(world, kind, Vec::new())
}

/// Starts cleaning of `OTHER` with these steps, and makes the first step the running one.
fn cleans_other(world: &mut World, steps: Vec<serde_json::Value>) {
    let (verb, mut progress) = (Verb::Clean, Progress::of(world.record(), Flow::Clean));
    progress
        .info()
        .insert("clean_steps".to_owned(), steps.into());
    let mut changes = progress.enter(0);
    changes.push(NodeChange::Provision { verb, target: None });
    assert!(locks_other(world, IntentKind::Provision { verb }, changes));
}

#[test]
fn whichever_of_an_update_and_work_at_a_relative_is_second_is_refused() {
    for mut world in families() {
        world.cleans_by(&update());
        for caller in [None, Some(Caller::Operator), Some(Caller::Relative)] {
            assert!(!switches_other(&mut world, caller));
        }
        world.advance(Duration::from_hours(3));
        assert!(switches_other(&mut world, None), "the update has ended");
    }
    for mut world in families() {
        assert!(switches_other(&mut world, None));
        let refused = world.refused(Verb::Clean, json!({"clean_steps": [update()]}));
        assert!(refused.text.contains("is busy"), "{refused:?}");
    }
}

#[test]
fn power_sync_and_users_leave_the_relative_of_an_update_alone() {
    for mut world in families() {
        cleans_other(&mut world, vec![json!({"step": "power_on"}), update()]);
        let before = world.record().clone();
        for reading in [Ok(PowerReading::Off), Ok(PowerReading::On), dead()] {
            world.bmc = reading;
            world.advance(Duration::from_secs(900));
        }
        let refused = world.refused(Verb::Provide, json!({}));
        assert!(
            refused.text.contains("has a firmware update"),
            "{refused:?}"
        );
        assert_eq!((world.record(), world.commands.len()), (&before, 0));
    }
}

#[test]
fn a_queued_start_that_an_update_forbids_leaves_the_queue() {
    for mut world in families() {
        cleans_other(&mut world, vec![update()]);
        world.request(1, NodeRequest::PacedPower((PowerRequest::Reboot, None)));
        world.advance(Duration::from_secs(2));
        assert_eq!(
            (&world.record().queued, &world.commands),
            (&None, &Vec::new())
        );
        let error = world.error().unwrap();
        assert!(
            error.starts_with(baton_model::node::power::FAILED) && error.contains("has a firmware")
        );
    }
}

#[test]
fn a_step_before_the_update_switches_the_children() {
    let [mut world, _] = families();
    let step = json!({"step": "reboot", "execute_on_child_nodes": true});
    cleans_other(&mut world, vec![step, update()]);
    for (caller_id, caller) in [(1, Caller::Operator), (2, Caller::Relative)] {
        world.request(
            caller_id,
            NodeRequest::Power {
                request: PowerRequest::Reboot,
                timeout_s: None,
                caller,
            },
        );
        world.advance(Duration::from_secs(60));
        assert_eq!(world.commands.is_empty(), caller == Caller::Operator);
    }
}

#[test]
fn the_relative_of_a_held_node_is_updated_and_the_hold_lasts_meanwhile() {
    for mut world in families() {
        world.cleans_by(&json!({"step": "hold"}));
        cleans_other(&mut world, vec![update()]);
        assert_eq!(world.refused(Verb::Unhold, json!({})).status, 409);
    }
}
