//! A request with the digest of a preview changes nothing that the preview has not shown.

use crate::admin::{admin, admin_request, get};
use crate::bulk::{baton, fleet, held_fleet, names, post};
use crate::world::World;
use axum::http::Method;
use baton_model::command::{Command, NodeChange, UserAction};
use baton_model::corrections::CorrectionsCommand;
use baton_model::ids::{NodeId, WallMs};
use baton_model::node::held::{Held, HoldReason};
use baton_model::node::power::PowerState;
use serde_json::{Value, json};

async fn call(world: &World, path: &str, body: Value) -> Value {
    let path = format!("/admin/v1/{path}");
    let (status, body) = admin_request(&admin(world), Method::POST, &path, Some(body)).await;
    let body = serde_json::from_slice(&body).expect("JSON");
    assert_eq!(status, 200, "{body}");
    body
}

fn id(world: &World, name: &str) -> NodeId {
    let state = world.cluster.state.read();
    state.node_by_name(name).expect("the node exists").id
}

#[tokio::test]
async fn an_action_takes_the_nodes_of_its_preview_that_still_match() {
    let (world, _) = fleet().await;
    let preview = get(&admin(&world), "/admin/v1/bulk/on?select=n*").await;
    world.enroll("new").await;
    baton(&world, "edit n9 --name other").await;
    let body = json!({"select": "n*", "digest": preview["digest"]});
    assert_eq!(post(&world, "on", None, body).await.0, 200);
    assert_eq!(names(&world, "power!=on").await, "new other");

    for digest in [&preview["digest"], &json!("no digest")] {
        let body = json!({"select": "new", "digest": digest});
        assert_eq!(post(&world, "on", None, body).await.0, 409);
    }
    let body = json!({"select": " "});
    assert_eq!(post(&world, "on", None, body).await.0, 400);
    assert_eq!(names(&world, "power!=on").await, "new other");
}

#[tokio::test]
async fn a_rack_gets_only_the_nodes_of_the_preview() {
    let (world, _) = fleet().await;
    let preview = get(&admin(&world), "/admin/v1/bulk/edit?select=n*").await;
    world.enroll("new").await;
    let body = json!({"select": "n*", "rack": "r1", "digest": preview["digest"]});
    assert_eq!(call(&world, "racks/assign", body).await["nodes"], 9);
    assert_eq!(names(&world, "rack!=r1").await, "new");
}

#[tokio::test]
async fn a_decision_takes_no_later_machine_and_ends_no_later_hold() {
    for verb in ["resume", "accept"] {
        let world = held_fleet().await;
        let path = format!("corrections/{verb}");
        let shown = call(&world, &path, json!({"dry_run": true})).await;
        baton(&world, "corrections hold --reason electrician").await;
        let later = id(&world, "n6");
        world.power(later, PowerState::Off);
        let held = Held {
            allows_tenant: false,
            expected: PowerState::On,
            reason: HoldReason::Hold,
            since: WallMs(1_700_000_000_000),
            fault: None,
        };
        world
            .cluster
            .act(later, vec![NodeChange::Hold(Box::new(held))]);

        let result = call(&world, &path, json!({"digest": shown["digest"]})).await;
        assert_eq!(result["names"], shown["names"]);
        assert_eq!(result["hold"]["reason"], "electrician");
        assert_eq!(names(&world, "held=hold").await, "n6");

        let shown = call(&world, &path, json!({"dry_run": true})).await;
        let result = call(&world, &path, json!({"digest": shown["digest"]})).await;
        assert_eq!(result["names"], json!(["n6"]));
        assert_eq!(result["hold"].is_null(), verb == "resume");
    }
}

#[tokio::test]
async fn the_history_of_each_node_says_who_has_decided() {
    let world = held_fleet().await;
    let resume = CorrectionsCommand::Resume(vec![id(&world, "n1"), id(&world, "n2")]);
    let accept = CorrectionsCommand::Accept(vec![id(&world, "n3"), id(&world, "n9")]);
    for command in [resume, accept] {
        let action = UserAction {
            node: NodeId::default(),
            user: "ann".into(),
            event: "".into(),
        };
        let command = Box::new(Command::Corrections(command));
        world.cluster.apply(Command::Attributed((action, command)));
    }
    for (name, text, count) in [
        ("n1", "ann resumed", 1),
        ("n2", "ann resumed", 1),
        ("n3", "ann accepted", 1),
        ("n9", "ann", 0),
    ] {
        let history = world.get(&format!("/v1/nodes/{name}/history")).await;
        assert_eq!(history.json().to_string().matches(text).count(), count);
    }
}
