//! The calls of deploy agents.

use crate::bulk::baton;
use crate::policies::{ADMIN, request_as, world_with_policy_and_options};
use crate::world::World;
use axum::http::Method;
use baton_api::DeployListener;
use baton_model::authority::authors::record_inspection_author;
use baton_model::command::NodeChange;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::node::edit::NodeEdit;
use baton_model::node::provision::Verb;
use baton_model::object::Kind;
use baton_model::port::node::NodeRequest;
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
async fn agents_can_call_the_port_of_the_api_until_a_project_has_a_user() {
    let change = |options: &mut baton_api::ApiOptions| {
        options.restrict_lookup = false;
        options.discovery_driver = Some("ipmi".into());
    };
    let world = World::with(change);
    let data = json!({"inventory": {"interfaces": [{"name": "eth0", "mac_address": "52:54:00:00:00:01"}], "memory": {"physical_mb": 4096}}});
    world
        .post("/v1/continue_inspection", data.clone())
        .await
        .expect(200);

    let node = json!({"driver": "ipmi", "boot_interface": "ipxe"});
    let made = request_as(&world, ADMIN, Method::POST, "/v1/nodes", node).await;
    let made = made.expect(201).json();
    let id = made["uuid"].as_str().expect("a text");
    let boot = r#"{"agent_secret_token": "of-the-agent", "agent_boot": {}}"#;
    for (options, is_open) in [
        ("--role reader", true),
        ("--role admin --project red --replace", false),
    ] {
        let token = baton(&world, &format!("user add pat {options}")).await;
        assert!(token.starts_with("baton_"), "{token}");
        let boot = NodeChange::InternalInfo(Json::parse(boot).expect("an object"));
        world
            .cluster
            .act(NodeId(id.parse().expect("a uuid")), vec![boot]);
        let found = world.get(&format!("/v1/lookup?node_uuid={id}")).await;
        let token = found.expect(200).json()["config"]["agent_token"].take();
        assert_eq!(token == "of-the-agent", is_open, "{options}");
    }
    let mut data = data;
    data["inventory"]["interfaces"][0]["mac_address"] = "52:54:00:00:00:02".into();
    world
        .post("/v1/continue_inspection", data)
        .await
        .expect(404);
}

const MAC: &str = "52:54:00:00:00:01";

/// Creates a node without ports that waits for the agent of an inspection, with the token `right`.
async fn inspected(world: &World, bmc: &str, port: u16) -> NodeId {
    let info = json!({"ipmi_address": bmc, "ipmi_port": port});
    let node = json!({"driver": "ipmi", "boot_interface": "ipxe", "driver_info": info});
    let made = world.post("/v1/nodes", node).await.expect(201).json();
    let id = made["uuid"].as_str().expect("a text");
    let id = NodeId(id.parse().expect("a uuid"));
    let verbs = [Verb::Manage, Verb::Done, Verb::Inspect, Verb::Wait];
    let mut changes = Vec::from(verbs.map(|verb| NodeChange::Provision { verb, target: None }));
    let boot = Json::parse(r#"{"agent_secret_token": "right", "agent_boot": {}}"#);
    changes.push(NodeChange::InternalInfo(boot.expect("an object")));
    world.cluster.act(id, changes);
    id
}

fn inventory(bmc: &str) -> Value {
    json!({"inventory": {"interfaces": [{"mac_address": MAC}], "bmc_address": bmc}})
}

/// Takes the reports that the conductor of the node has received.
async fn reports(world: &World, node: NodeId) -> Vec<String> {
    // The reports are sent by tasks of this thread.
    tokio::task::yield_now().await;
    let mut requests = world.owner.requests.lock().expect("not poisoned");
    let own = requests.extract_if(.., |(to, ..)| *to == node);
    own.filter_map(|(.., request)| match request {
        NodeRequest::Observed(entry) => Some(entry.text().into()),
        _ => None,
    })
    .collect()
}

async fn assert_reported(world: &World, node: NodeId, cause: &str) {
    let all = reports(world, node).await;
    assert!(
        matches!(&all[..], [one] if one.contains(cause)),
        "{cause}: {all:?}"
    );
}

#[tokio::test]
async fn a_machine_without_ports_is_found_by_the_address_or_name_of_its_bmc() {
    let world = World::new();
    let path = "/v1/continue_inspection";
    let by_address = inspected(&world, "192.0.2.1", 623).await;
    let by_name = inspected(&world, "localhost", 623).await;

    // A foreign machine gets neither a node nor a token.
    world.post(path, inventory("192.0.2.99")).await.expect(404);
    let lookup = format!("/v1/lookup?addresses={MAC}");
    world.get(&lookup).await.expect(404);
    assert_eq!(world.cluster.state.read().node_count(), 2);
    assert_reported(&world, by_address, "the BMC address 192.0.2.99").await;

    for (bmc, node) in [("192.0.2.1", by_address), ("127.0.0.1", by_name)] {
        let found = world.post(path, inventory(bmc)).await.expect(200).json();
        assert_eq!(found["uuid"], json!(node));
    }
}

#[tokio::test]
async fn a_bmc_address_of_several_nodes_without_ports_identifies_none() {
    let world = World::new();
    let path = "/v1/continue_inspection";
    let node = inspected(&world, "192.0.2.1", 6230).await;
    let info = json!({"ipmi_address": "192.0.2.1", "ipmi_port": 6231});
    let idle = json!({"driver": "ipmi", "driver_info": info});
    let idle = world.post("/v1/nodes", idle).await.expect(201).json();
    world.post(path, inventory("192.0.2.1")).await.expect(404);
    assert_reported(&world, node, "which several nodes share").await;

    let port = json!({"node_uuid": idle["uuid"], "address": "52:54:00:00:00:02"});
    world.post("/v1/ports", port).await.expect(201);
    world.post(path, inventory("192.0.2.1")).await.expect(200);
}

#[tokio::test]
async fn each_refusal_is_reported_once_and_changes_no_record() {
    let mut world = World::with(|options| options.require_tls = true);
    let node = inspected(&world, "192.0.2.1", 623).await;
    let port = json!({"node_uuid": node, "address": MAC});
    world.post("/v1/ports", port).await.expect(201);
    let lookup = format!("/v1/lookup?addresses={MAC}");
    world.get(&lookup).await.expect(200);
    assert_eq!(reports(&world, node).await, [""; 0]);

    let before = world.cluster.state.read().clone();
    world.get(&lookup).await.expect(200);
    assert_reported(&world, node, "an earlier lookup took it").await;
    let unknown = "/v1/lookup?addresses=52:54:00:00:00:99,forged%0Aline-17-xyz";
    world.get(unknown).await.expect(404);
    assert_reported(&world, node, "has MAC 52:54:00:00:00:99, of no port").await;
    let heartbeat = |url: &str, token: &str| json!({"callback_url": url, "agent_token": token});
    for (body, cause) in [
        (heartbeat("http://a", "wrong"), "sent a wrong token"),
        (heartbeat("http://a", "right"), "TLS is required"),
        (heartbeat("https://a", "right"), "is too old"),
        (heartbeat("ftp://a", "right"), "must be an http or https"),
        (json!({"forged": 1}), "is malformed"),
    ] {
        for _ in 0..3 {
            let path = format!("/v1/heartbeat/{node}");
            world.post(&path, body.clone()).await.expect(400);
        }
        assert_reported(&world, node, cause).await;
    }
    assert!(*world.cluster.state.read() == before);

    let other = inspected(&world, "192.0.2.2", 623).await;
    let idle = world.enroll("idle").await;
    world.at("1.61");
    for (node, status, cause) in [
        (other, 200, "is too old"),
        (idle, 404, "in the state enroll"),
    ] {
        let lookup = format!("/v1/lookup?node_uuid={node}");
        world.get(&lookup).await.expect(status);
        assert_reported(&world, node, cause).await;
    }
}

#[tokio::test]
async fn no_agent_gets_the_token_before_the_machine_is_restarted() {
    use Verb::{Clean, Deploy, Done, Inspect, Manage, Provide, Rescue, Resume, Wait};
    let change = |&verb: &Verb| NodeChange::Provision { verb, target: None };
    for verbs in [
        &[Inspect][..],
        &[Clean],
        &[Provide, Done, Deploy],
        &[Provide, Done, Deploy, Done, Rescue],
        // A second boot.
        &[Inspect, Wait, Resume],
    ] {
        let world = World::new();
        let node = world.enroll("one").await;
        let boot = Json::parse(r#"{"agent_secret_token": "right", "agent_boot": {}}"#);
        let mut changes = Vec::from_iter([Manage, Done].iter().chain(verbs).map(change));
        changes.push(NodeChange::InternalInfo(boot.expect("an object")));
        world.cluster.act(node, changes);
        let lookup = format!("/v1/lookup?node_uuid={node}");
        world.get(&lookup).await.expect(404);
        assert_eq!(reports(&world, node).await, [""; 0], "{verbs:?}");

        world.cluster.act(node, vec![change(&Wait)]);
        let found = world.get(&lookup).await.expect(200).json();
        assert_eq!(found["config"]["agent_token"], "right", "{verbs:?}");
    }
}

#[tokio::test]
async fn an_agent_outside_the_networks_of_agents_is_reported() {
    let world = World::with(|options| options.agent_networks = vec!["192.0.2.0/24".to_owned()]);
    for (bmc, is_lookup) in [("192.0.2.1", true), ("192.0.2.2", false)] {
        let node = inspected(&world, bmc, 623).await;
        if is_lookup {
            let lookup = format!("/v1/lookup?node_uuid={node}");
            world.get(&lookup).await.expect(200);
        } else {
            let path = "/v1/continue_inspection";
            world.post(path, inventory(bmc)).await.expect(404);
        }
        assert_reported(&world, node, "agent_networks").await;
    }
}

#[tokio::test]
async fn a_project_neither_captures_unknown_machines_nor_learns_of_them() {
    let world = World::new();
    let node = inspected(&world, "192.0.2.1", 623).await;
    let record = world.cluster.state.read().node(node).cloned();
    let by_project = record_inspection_author(&record.expect("exists"), true);
    let edits = [by_project.expect("new"), NodeEdit::Owner(Some("p1".into()))];
    world.cluster.act(node, edits.map(NodeChange::Edit).into());
    for bmc in ["192.0.2.1", "192.0.2.99"] {
        let path = "/v1/continue_inspection";
        world.post(path, inventory(bmc)).await.expect(404);
    }
    assert_eq!(reports(&world, node).await, [""; 0]);
}

#[tokio::test]
async fn a_stored_port_of_a_link_to_the_bmc_identifies_no_machine() {
    let world = World::with(|options| options.restrict_lookup = false);
    for (name, mac, driver, status) in [
        ("usb0", "be:3a:f2:b6:05:9f", "", 404),
        ("ToManager", "02:00:5e:00:53:01", "", 404),
        ("usb1", "02:00:5e:00:53:02", "rndis_host", 404),
        ("adapter", "00:00:5e:00:53:03", "cdc_ncm", 200),
    ] {
        let id = world.enroll(name).await;
        let card = json!({"name": name, "mac_address": mac, "driver": driver});
        let body = json!({"inventory": {"interfaces": [card]}}).to_string();
        let (kind, body) = (Kind::Inventory, Json::parse(&body).expect("JSON"));
        let ports = NodeChange::Ports(vec![mac.into()]);
        let changes = vec![NodeChange::Findings { kind, body }, ports];
        world.cluster.act(id, changes);
        let lookup = format!("/v1/lookup?addresses={MAC},{mac}");
        world.get(&lookup).await.expect(status);
    }
}
