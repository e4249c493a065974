//! Tests of parent and child nodes that share a power supply: the order in which they are powered
//! on and off, and the handling of failures.

use super::*;
use baton_model::node::provision::Verb;
use serde_json::{Value, json};

/// Creates an active child of `parent` at `10.0.0.<n>`, in the given power state.
fn child(world: &World, n: u8, parent: NodeId, power: PowerState, own_supply: bool) -> NodeId {
    let id = NodeId(Uuid::from_u128(u128::from(n)));
    let mut record = NodeRecord::new(id, "ipmi".into(), WallMs(0));
    record.interfaces.power = "ipmitool".into();
    record.provision_state = ProvisionState::Active;
    record.power_state = Some(power);
    record.parent_node = Some(parent);
    let info = format!(
        "{{\"ipmi_address\": \"10.0.0.{n}\", \"has_dedicated_power_supply\": {own_supply}}}"
    );
    record.driver_info = Json::parse(&info).expect("valid");
    world.cluster.commit(Command::NodeCreate(Box::new(record)));
    id
}

/// Starts a single conductor that delivers node requests directly to its own actors, so that
/// requests to parent and child nodes stay local.
async fn alone(world: &World, nodes: usize) -> Conductor {
    let only = world.conductor(1);
    only.shared.set_gateway(only.registry.clone());
    only.is_up().await;
    eventually(|| only.registry.len() == nodes).await;
    only
}

fn acted(world: &World, n: u8) -> Vec<PowerAction> {
    let address = format!("10.0.0.{n}");
    world
        .machines
        .with(&address, |machine| machine.acted.clone())
}

#[tokio::test(start_paused = true)]
async fn a_parent_is_on_before_its_child_is_switched_on() {
    local(async {
        let world = World::new();
        let parent = world.node(1);
        let blade = child(&world, 2, parent, PowerState::Off, false);
        for address in ["10.0.0.1", "10.0.0.2"] {
            let off = |machine: &mut crate::testkit::TestMachine| machine.power = PowerReading::Off;
            world.machines.with(address, off);
        }
        let only = alone(&world, 2).await;
        only.power(parent, PowerRequest::Off).await.expect("taken");
        eventually(|| world.is_settled(parent, PowerState::Off)).await;
        let before = acted(&world, 1).len();

        only.power(blade, PowerRequest::On).await.expect("taken");
        eventually(|| {
            let parent_acted = acted(&world, 1).len() > before;
            assert!(parent_acted || acted(&world, 2).is_empty(), "too early");
            world.is_settled(blade, PowerState::On)
        })
        .await;
        assert!(world.is_settled(parent, PowerState::On));
        assert_eq!(acted(&world, 2), vec![PowerAction::On]);
        assert_eq!(world.record(blade).last_error, None);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn children_go_off_first_save_those_with_a_supply_of_their_own() {
    local(async {
        let world = World::new();
        let parent = world.node(1);
        let blade = child(&world, 2, parent, PowerState::On, false);
        let card = child(&world, 3, parent, PowerState::On, true);
        let only = alone(&world, 3).await;

        only.power(parent, PowerRequest::Off).await.expect("taken");
        eventually(|| {
            let blade_is_off = acted(&world, 2) == [PowerAction::Off];
            assert!(blade_is_off || acted(&world, 1).is_empty(), "too early");
            world.is_settled(parent, PowerState::Off)
        })
        .await;
        assert!(world.is_settled(blade, PowerState::Off));
        assert!(world.is_settled(card, PowerState::On));
        assert_eq!(acted(&world, 3), Vec::new());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_child_that_cannot_be_switched_off_keeps_its_parent_on() {
    local(async {
        let world = World::new();
        let parent = world.node(1);
        let blade = child(&world, 2, parent, PowerState::On, false);
        let only = alone(&world, 2).await;
        world
            .machines
            .with("10.0.0.2", |machine| machine.silent = true);

        only.power(parent, PowerRequest::Off).await.expect("taken");
        eventually(|| world.record(parent).last_error.is_some()).await;
        let record = world.record(parent);
        let error = record.last_error.as_deref().unwrap_or_default();
        assert!(error.contains(&blade.to_string()), "{error}");
        assert!(error.contains("could not switch node"), "{error}");
        assert_eq!(acted(&world, 1), Vec::new());
        assert_eq!(record.power_state, Some(PowerState::On));
        assert_eq!(record.target_power_state, None);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn only_a_child_that_it_would_damage_keeps_an_emergency_from_its_parent() {
    use baton_model::command::EditNode;
    use baton_model::node::edit::NodeEdit;
    for must_stay_on in [false, true] {
        local(async {
            let world = World::new();
            let parent = world.node(1);
            let blade = child(&world, 2, parent, PowerState::On, false);
            world.cluster.commit(Command::NodeEdit(EditNode {
                node: blade,
                expect: None,
                edits: vec![NodeEdit::DisablePowerOff(must_stay_on)],
            }));
            let only = alone(&world, 2).await;
            world
                .machines
                .with("10.0.0.2", |machine| machine.silent = true);

            // An ordinary power-off already waits for the child.
            only.power(parent, PowerRequest::Off).await.expect("taken");
            let emergency = NodeRequest::Power {
                request: PowerRequest::Off,
                timeout_s: None,
                caller: baton_model::node::power::Caller::Emergency,
            };
            only.request(parent, emergency).await.expect("taken");
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(acted(&world, 1).is_empty(), must_stay_on);
            assert_eq!(world.record(parent).last_error.is_some(), must_stay_on);
        })
        .await;
    }
}

/// Runs the provision verb `service` with `steps`, and waits until the steps have finished.
async fn service(world: &World, only: &Conductor, node: NodeId, steps: Value) {
    let arguments = json!({ "service_steps": steps });
    let work = NodeRequest::Provision {
        verb: Verb::Service,
        arguments: Json::from_map(arguments.as_object().expect("an object")),
    };
    only.request(node, work).await.expect("taken");
    eventually(|| !world.record(node).is_locked()).await;
}

#[tokio::test(start_paused = true)]
async fn a_restart_that_a_child_does_not_take_fails_its_step() {
    local(async {
        let world = World::new();
        let parent = world.node(1);
        child(&world, 2, parent, PowerState::On, true);
        let only = alone(&world, 2).await;
        world
            .machines
            .with("10.0.0.2", |machine| machine.silent = true);
        let restart = json!({"step": "reboot", "execute_on_child_nodes": true});
        service(&world, &only, parent, json!([restart])).await;
        let record = world.record(parent);
        let error = record.last_error.as_deref().unwrap_or_default();
        assert!(error.contains("could not switch node"), "{error}");
        assert_eq!(acted(&world, 1), Vec::new());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_step_for_child_nodes_switches_those_that_it_names_and_not_its_own_node() {
    local(async {
        let world = World::new();
        let parent = world.node(1);
        let blade = child(&world, 2, parent, PowerState::On, true);
        child(&world, 3, parent, PowerState::Off, false);
        let off = |machine: &mut crate::testkit::TestMachine| machine.power = PowerReading::Off;
        world.machines.with("10.0.0.3", off);
        let only = alone(&world, 3).await;

        let off = json!({
            "step": "power_off",
            "execute_on_child_nodes": true,
            "limit_child_node_execution": [blade.to_string()],
        });
        let on = json!({"step": "power_on", "execute_on_child_nodes": true});
        service(&world, &only, parent, json!([off, on, off])).await;
        let record = world.record(parent);
        assert_eq!(record.last_error, None);
        assert_eq!(record.provision_state, ProvisionState::Active);
        assert_eq!(acted(&world, 1), Vec::new());
        let (on, off) = (PowerAction::On, PowerAction::Off);
        assert_eq!(acted(&world, 2), vec![off, on, off]);
        assert_eq!(acted(&world, 3), vec![on]);

        let stranger = json!({
            "step": "power_off",
            "execute_on_child_nodes": true,
            "limit_child_node_execution": [parent.to_string()],
        });
        service(&world, &only, parent, json!([stranger])).await;
        let record = world.record(parent);
        let error = record.last_error.as_deref().unwrap_or_default();
        assert!(error.contains("is not a child node"), "{error}");
        assert_eq!(acted(&world, 1), Vec::new());
    })
    .await;
}
