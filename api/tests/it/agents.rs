//! The calls of deploy agents.

use crate::policies::{ADMIN, request_as, world_with_policy_and_options};
use crate::world::World;
use axum::http::Method;
use baton_api::DeployListener;
use baton_model::command::{Command, NodeChange};
use baton_model::ids::NodeId;
use baton_model::json::Json;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use serde_json::{Value, json};

#[tokio::test]
async fn a_lookup_returns_only_the_settings_that_baton_decides() {
    let world = World::with(|options| {
        options.restrict_lookup = false;
        options.bios_bootloader = true;
    });
    let id = world.enroll("one").await;
    let found = world.get(&format!("/v1/lookup?node_uuid={id}")).await;
    let config = found.expect(200).json()["config"].clone();
    // `agent_containers` would override the ramdisk's settings, even with empty values (`agent.py`,
    // `process_lookup_data`).
    assert_eq!(config.get("agent_containers"), None);
    assert_eq!(config["enable_bios_bootloader_install"], true);
}

#[tokio::test]
async fn a_lookup_shows_no_secret_and_gives_the_token_once_at_the_listener_for_machines() {
    let world =
        world_with_policy_and_options("{}", |options| options.restrict_lookup = false).await;
    world.cluster.apply(Command::RaiseLevel(3));
    let node = json!({
        "driver": "ipmi", "boot_interface": "ipxe",
        "properties": {"root_device": {"name": "/dev/sdb"}, "inject_files": ["of-blue"]},
        "instance_info": {"image_source": "http://h/of-blue", "image_checksum": "of-blue", "capabilities": {"disk_label": "gpt"}},
    });
    let made = request_as(&world, ADMIN, Method::POST, "/v1/nodes", node).await;
    let made = made.expect(201).json();
    let id = made["uuid"].as_str().expect("a text");
    let boot = r#"{"agent_secret_token": "of-the-agent", "agent_boot": {}, "clean_steps": [{"args": {"value": "of-blue"}}]}"#;
    let boot = NodeChange::InternalInfo(Json::parse(boot).expect("an object"));
    world
        .cluster
        .act(NodeId(id.parse().expect("a uuid")), vec![boot]);

    let path = format!("/v1/lookup?node_uuid={id}");
    let found = world.get(&path).await.expect(200).json();
    assert_eq!(found["config"]["agent_token"], "******");
    assert!(!found.to_string().contains("of-"), "{found}");
    assert_eq!(
        found["node"]["properties"]["root_device"]["name"],
        "/dev/sdb"
    );
    assert_eq!(
        found["node"]["instance_info"]["capabilities"]["disk_label"],
        "gpt"
    );
    for token in ["of-the-agent", "******"] {
        let request = Request::get(&path)
            .header("x-openstack-ironic-api-version", "1.62")
            .extension(DeployListener)
            .body(Full::new(Bytes::new()));
        let response = world.api.handle(request.expect("a valid request")).await;
        let body = response.into_body().collect().await.expect("in memory");
        let found: Value = serde_json::from_slice(&body.to_bytes()).expect("JSON");
        assert_eq!(found["config"]["agent_token"], token);
    }
}

#[tokio::test]
async fn the_port_of_the_api_takes_no_inspection_data_where_projects_reach_it() {
    let world = world_with_policy_and_options("{}", |options| {
        options.discovery_driver = Some("ipmi".into())
    })
    .await;
    world.cluster.apply(Command::RaiseLevel(3));
    let data = json!({"inventory": {"interfaces": [{"name": "eth0", "mac_address": "52:54:00:00:00:01"}], "memory": {"physical_mb": 4096}}});
    let path = "/v1/continue_inspection";
    world.post(path, data.clone()).await.expect(404);
    let request = Request::post(path)
        .extension(DeployListener)
        .body(Full::new(Bytes::from(data.to_string())));
    let response = world.api.handle(request.expect("a valid request")).await;
    assert_eq!(response.status(), 200);
}

#[tokio::test]
async fn agents_can_call_the_port_of_the_api_without_keystone_and_during_an_upgrade() {
    let change = |options: &mut baton_api::ApiOptions| {
        options.restrict_lookup = false;
        options.discovery_driver = Some("ipmi".into());
    };
    for (world, level) in [
        (World::with(change), 3),
        (world_with_policy_and_options("{}", change).await, 2),
    ] {
        world.cluster.apply(Command::RaiseLevel(level));
        let data = json!({"inventory": {"interfaces": [{"name": "eth0", "mac_address": "52:54:00:00:00:01"}], "memory": {"physical_mb": 4096}}});
        world
            .post("/v1/continue_inspection", data)
            .await
            .expect(200);

        let node = json!({"driver": "ipmi", "boot_interface": "ipxe"});
        let made = request_as(&world, ADMIN, Method::POST, "/v1/nodes", node).await;
        let made = made.expect(201).json();
        let id = made["uuid"].as_str().expect("a text");
        let boot = r#"{"agent_secret_token": "of-the-agent", "agent_boot": {}}"#;
        let boot = NodeChange::InternalInfo(Json::parse(boot).expect("an object"));
        world
            .cluster
            .act(NodeId(id.parse().expect("a uuid")), vec![boot]);
        let found = world.get(&format!("/v1/lookup?node_uuid={id}")).await;
        assert_eq!(
            found.expect(200).json()["config"]["agent_token"],
            "of-the-agent"
        );
    }
}
