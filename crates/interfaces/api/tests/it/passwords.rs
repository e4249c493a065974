//! The bulk action `passwords`, while other users edit the same nodes.

use crate::admin::{admin, admin_request};
use crate::bulk::post;
use crate::world::{Cluster, World};
use axum::http::Method;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use baton_model::command::{Command, EditNode, NodeChange};
use baton_model::ids::NodeId;
use baton_model::node::edit::NodeEdit;
use baton_model::node::intent::PasswordWork;
use baton_model::node::logins::{LoginReport, Stage};
use baton_model::node::provision::Verb;
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// Returns two blades, `a` and `b`, of a BMC with the password `old`. `b` sends the new password.
async fn blades() -> (World, [NodeId; 2]) {
    let world = World::new();
    let nodes = [1, 2].map(|number| NodeId(uuid::Uuid::from_u128(number)));
    for (node, (name, slot)) in nodes.into_iter().zip([("a", 0x72), ("b", 0x74)]) {
        let info = json!({
            "ipmi_address": "192.0.2.1", "ipmi_username": "root", "ipmi_password": "old",
            "ipmi_bridging": "single", "ipmi_target_channel": 7, "ipmi_target_address": slot,
        });
        let body = json!({"uuid": node, "name": name, "driver": "ipmi", "driver_info": info});
        world.post("/v1/nodes", body).await.expect(201);
        let step = |verb| NodeChange::Provision { verb, target: None };
        let steps = vec![step(Verb::Manage), step(Verb::Done)];
        world.cluster.act(node, steps);
    }
    (world, nodes)
}

/// Returns the password in `driver_info`, and then the previous one.
fn passwords(cluster: &Cluster, node: NodeId) -> Vec<String> {
    let node = cluster.state.read().node(node).cloned().expect("a node");
    let previous = node.previous_password().map(|one| one.entry.to_map());
    let password = |info: Map<_, _>| info["ipmi_password"].as_str().expect("text").to_owned();
    let all = std::iter::once(node.driver_info.to_map()).chain(previous);
    all.map(password).collect()
}

fn edit(cluster: &Cluster, node: NodeId, key: &str, value: &str) {
    let record = cluster.state.read().node(node).cloned().expect("a node");
    let mut info = record.driver_info.to_map();
    info.insert(key.to_owned(), value.into());
    let (expect, edits) = (None, vec![NodeEdit::DriverInfo(info.into())]);
    cluster.apply(Command::NodeEdit(EditNode {
        node,
        expect,
        edits,
    }));
}

/// Has the conductor log in at a BMC with this password. `meanwhile` runs after each request.
fn connect(
    world: &World,
    password: &str,
    meanwhile: impl Fn(&Cluster, NodeId, PasswordWork) + Send + 'static,
) {
    let (cluster, mut password) = (Arc::clone(&world.cluster), password.to_owned());
    let run = move |node, work| {
        let known = passwords(&cluster, node);
        let record = cluster.state.read().node(node).cloned().expect("a node");
        let change = if known.contains(&password) {
            if matches!(work, PasswordWork::Set(_)) {
                password.clone_from(&known[0]);
            }
            NodeChange::Logins(Box::new(LoginReport {
                stage: (known[0] != password).then_some(Stage::InUse),
                ..LoginReport::of(record.logins.as_deref())
            }))
        } else {
            let error = format!("{}no response", PasswordWork::Check.failure_prefix());
            NodeChange::LastError(Some(error.into()))
        };
        cluster.act(node, vec![NodeChange::LastError(None), change]);
        meanwhile(&cluster, node, work);
    };
    *world.owner.on_password.lock().expect("not poisoned") = Some(Box::new(run));
}

/// Runs the action with a file, and returns the response.
async fn run(world: &World, mut body: Value, file: &str) -> String {
    body["file"] = BASE64_STANDARD.encode(file).into();
    let (status, lines) = post(world, "passwords", None, body).await;
    assert_eq!(status, 200, "{lines}");
    lines
}

async fn rotate(world: &World, password: &str) -> String {
    let file = format!("name,password\na,{password}\nb,{password}\n");
    run(world, json!({"action": "rotate", "select": "*"}), &file).await
}

async fn set(world: &World, file: &str) -> String {
    run(world, json!({"action": "set"}), file).await
}

#[tokio::test]
async fn a_rotation_stops_if_another_has_replaced_its_password() {
    let (world, [a, b]) = blades().await;
    connect(&world, "old", move |cluster, _, _| {
        if passwords(cluster, a)[0] == "new" {
            edit(cluster, a, "ipmi_password", "other");
        }
    });
    let lines = rotate(&world, "new").await;
    assert!(lines.contains("somebody else"), "{lines}");
    assert_eq!(passwords(&world.cluster, b), ["old"]);
}

#[tokio::test]
async fn a_node_gets_the_password_again_if_it_was_replaced_during_the_command() {
    let (world, [a, _]) = blades().await;
    connect(&world, "old", move |cluster, _, work| {
        if matches!(work, PasswordWork::Set(_)) {
            edit(cluster, a, "ipmi_password", "other");
        }
    });
    let lines = rotate(&world, "new").await;
    assert!(lines.contains(r#""done":2"#), "{lines}");
    assert_eq!(passwords(&world.cluster, a), ["new"]);
}

#[tokio::test]
async fn set_does_not_drop_a_password_that_the_bmc_may_have() {
    let (world, [a, _]) = blades().await;
    edit(&world.cluster, a, "ipmi_password", "new");
    connect(&world, "unreachable", |_, _, _| {});
    let lines = set(&world, "name,password\na,old\n").await;
    assert!(lines.contains("not stored"), "{lines}");
    assert_eq!(passwords(&world.cluster, a), ["new", "old"]);

    connect(&world, "new", |_, _, _| {});
    set(&world, "name,password\na,old\n").await;
    assert_eq!(passwords(&world.cluster, a), ["old", "new"]);
}

#[tokio::test]
async fn the_password_does_not_follow_a_node_to_another_address() {
    let (world, [a, b]) = blades().await;
    connect(&world, "old", move |cluster, _, _| {
        edit(cluster, b, "ipmi_address", "192.0.2.2");
    });
    let lines = rotate(&world, "new").await;
    assert!(lines.contains("has changed the BMC"), "{lines}");
    assert_eq!(passwords(&world.cluster, b), ["old"]);
    assert!(passwords(&world.cluster, a).contains(&"old".to_owned()));
}

#[tokio::test]
async fn a_row_without_a_name_is_not_for_the_nodes_of_several_owners() {
    let (world, [_, b]) = blades().await;
    let file = "bmc,password\n192.0.2.1,new\n";
    let owner = |name| json!([{"op": "add", "path": "/owner", "value": name}]);
    world.patch("/v1/nodes/b", owner("x")).await.expect(200);
    let lines = set(&world, file).await;
    assert!(lines.contains("several owners"), "{lines}");
    assert_eq!(passwords(&world.cluster, b), ["old"]);

    world.patch("/v1/nodes/a", owner("x")).await.expect(200);
    set(&world, file).await;
    assert_eq!(passwords(&world.cluster, b), ["new", "old"]);
}

#[tokio::test]
async fn a_rotation_over_ipmi_takes_at_most_16_bytes() {
    let (world, [a, _]) = blades().await;
    connect(&world, "old", |_, _, _| {});
    let lines = rotate(&world, "Seventeen-bytes-7").await;
    assert!(lines.contains("more than 16 bytes"), "{lines}");
    assert_eq!(passwords(&world.cluster, a), ["old"]);
    rotate(&world, "Sixteen-bytes-16").await;
    assert_eq!(passwords(&world.cluster, a), ["Sixteen-bytes-16"]);
}

#[tokio::test]
async fn a_rotation_takes_no_node_that_its_preview_has_not_shown() {
    let (world, _) = blades().await;
    let body = json!({"action": "rotate", "select": "a"});
    let path = "/admin/v1/bulk/passwords/preview";
    let (_, preview) = admin_request(&admin(&world), Method::POST, path, Some(body)).await;
    let preview: Value = serde_json::from_slice(&preview).expect("JSON");
    let file = BASE64_STANDARD.encode("name,password\nb,new\n");
    let body =
        json!({"action": "rotate", "select": "b", "file": file, "digest": preview["digest"]});
    assert_eq!(post(&world, "passwords", None, body).await.0, 409);
}
