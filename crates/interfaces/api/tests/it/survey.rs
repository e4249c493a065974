//! What an action learns from the BMCs before it touches a machine.

use crate::admin::{CONDUCTOR_MAC, admin};
use crate::bulk::post;
use crate::deploy::KEY;
use crate::world::World;
use baton_model::ids::NodeId;
use baton_model::machine::{BmcModel, CallResponse, Controller, Inventory};
use baton_model::port::node::NodeRequest;
use serde_json::{Value, json};
use std::time::Duration;

/// Creates a Redfish node without a port, whose BMC has this response.
async fn node(world: &World, name: &str, response: Option<CallResponse>) -> NodeId {
    let info = json!({
        "redfish_address": format!("https://{name}.example"), "redfish_username": "u", "redfish_password": "p",
        "deploy_kernel": "http://h/k", "deploy_ramdisk": "http://h/r",
    });
    let body = json!({"driver": "redfish", "name": name, "driver_info": info, "inspect_interface": "redfish"});
    let created = world.post("/v1/nodes", body).await.expect(201).json();
    let node = NodeId(
        created["uuid"]
            .as_str()
            .expect("a text")
            .parse()
            .expect("a UUID"),
    );
    let mut hardware = world.owner.hardware.lock().expect("not poisoned");
    hardware.extend(response.map(|response| (node, response)));
    node
}

/// Returns the lines of a deployment, and the nodes in the order of their first provision requests.
async fn deploy(world: &World, select: &str, mut wanted: Value) -> (String, Vec<NodeId>) {
    (wanted["image"], wanted["ssh_keys"]) = (json!("https://h/one"), json!([KEY]));
    let body = json!({"select": select, "deploy": wanted, "at_once": 2, "failures": 9});
    let (status, lines) = post(world, "deploy", None, body).await;
    assert_eq!(status, 200, "{lines}");
    let api = admin(world);
    let driver = api.drive_rollouts(world.api.clone());
    drop(tokio::time::timeout(Duration::from_secs(30), driver).await);
    let mut begun = Vec::new();
    for (node, _, request) in world.owner.requests.lock().expect("not poisoned").iter() {
        if matches!(request, NodeRequest::Provision { .. }) && !begun.contains(node) {
            begun.push(*node);
        }
    }
    (lines, begun)
}

#[tokio::test(start_paused = true)]
async fn the_first_wave_has_each_model_that_the_bmcs_report() {
    for detach in [false, true] {
        let (world, mut nodes) = (World::new(), Vec::new());
        for (number, model) in ["R650", "R650", "R650", "R760"].into_iter().enumerate() {
            let model = BmcModel {
                model: Some(model.into()),
                ..BmcModel::default()
            };
            nodes.push(
                node(
                    &world,
                    &format!("m{number}"),
                    Some(CallResponse::Model(model)),
                )
                .await,
            );
        }
        let (lines, begun) = deploy(&world, "m*", json!({"detach": detach})).await;
        let wave = begun.get(..2).unwrap_or_default();
        assert!(
            wave.contains(&nodes[0]) && wave.contains(&nodes[3]),
            "{detach}: {lines}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_host_of_a_conductor_is_spared_also_without_a_port() {
    let mac = CONDUCTOR_MAC.map(|byte| format!("{byte:02x}")).join(":");
    let with_card = CallResponse::Inventory(Box::new(Inventory {
        ports: vec![mac.as_str().into()],
        ..Inventory::default()
    }));
    for (select, detach, is_shared, is_spared) in [
        ("m*", false, false, true),
        ("m*", true, false, true),
        ("m0,m1", false, false, true),
        ("m0", false, false, false),
        ("m*", false, true, false),
    ] {
        let world = World::new();
        let host = node(&world, "m0", Some(with_card.clone())).await;
        let other = node(&world, "m1", is_shared.then(|| with_card.clone())).await;
        let (lines, begun) = deploy(&world, select, json!({"detach": detach})).await;
        assert_eq!(begun.contains(&other), select != "m0", "{lines}");
        assert_eq!(!begun.contains(&host), is_spared, "{select}: {lines}");
        assert_eq!(
            lines.contains("host of the conductor c1"),
            !is_shared,
            "{lines}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_spares_the_host_of_a_conductor_also_without_a_port() {
    let mac = CONDUCTOR_MAC.map(|byte| format!("{byte:02x}")).join(":");
    let with_card = CallResponse::Inventory(Box::new(Inventory {
        ports: vec![mac.as_str().into()],
        ..Inventory::default()
    }));
    for (action, select, is_spared) in [
        ("release", "m*", true),
        ("erase", "m*", true),
        ("release", "m0,m1", true),
        ("release", "m0", false),
    ] {
        let world = World::new();
        let host = node(&world, "m0", Some(with_card.clone())).await;
        let other = node(&world, "m1", None).await;
        let body = json!({"select": select, "failures": 9});
        let (_, lines) = post(&world, action, None, body).await;
        let requests = world.owner.requests.lock().expect("not poisoned");
        let has_begun = |wanted| {
            requests.iter().any(|(node, _, request)| {
                *node == wanted && matches!(request, NodeRequest::Provision { .. })
            })
        };
        assert_eq!(has_begun(other), is_spared, "{action}: {lines}");
        assert_eq!(!has_begun(host), is_spared, "{action}: {lines}");
        assert!(lines.contains("host of the conductor c1"), "{lines}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_raid_target_for_another_controller_gets_a_warning() {
    let storage = CallResponse::Storage(vec![Controller {
        id: "RAID.Slot.3".into(),
        ..Controller::default()
    }]);
    for (controller, warns) in [("RAID.Integrated.1-1", true), ("RAID.Slot.3", false)] {
        let world = World::new();
        node(&world, "m0", Some(storage.clone())).await;
        let patch = json!([{"op": "add", "path": "/raid_interface", "value": "redfish"}]);
        world.patch("/v1/nodes/m0", patch).await.expect(200);
        let target = json!({"logical_disks": [{"size_gb": "MAX", "raid_level": "1", "controller": controller}]});
        world
            .put("/v1/nodes/m0/states/raid", target)
            .await
            .expect(204);
        let (lines, _) = deploy(&world, "m0", json!({"raid": true, "dry_run": true})).await;
        assert_eq!(lines.contains("it has RAID.Slot.3"), warns, "{lines}");
        assert!(lines.contains(r#""done":1"#), "{lines}");
    }
}
