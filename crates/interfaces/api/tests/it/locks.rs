//! `baton lock` names the running step, and warns about jobs that continue in the BMC.

use crate::admin::admin;
use crate::world::World;
use baton_api::{ServeOptions, serve};
use baton_cli::FleetCommand;
use baton_model::command::NodeChange;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::node::provision::Verb;
use clap::Parser;
use serde_json::{Value, json};
use std::cell::RefCell;
use tokio::net::TcpListener;

#[derive(Parser)]
struct Line {
    #[command(subcommand)]
    command: FleetCommand,
}

/// Lists and then forcibly releases ("breaks") the lock of a node that runs the clean step `step`.
/// Returns the output and the warnings.
async fn list_and_break(step: Value) -> (String, String) {
    let world = World::new();
    let id = world.enroll("one").await;
    let info = json!({"clean_steps": [step], "clean_step_index": 0});
    let mut changes = Vec::from(
        [Verb::Manage, Verb::Done, Verb::Clean]
            .map(|verb| NodeChange::Provision { verb, target: None }),
    );
    changes.push(NodeChange::InternalInfo(
        Json::parse(&info.to_string()).expect("an object"),
    ));
    world.cluster.lock(id);
    world.cluster.act(id, changes);

    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let api = admin(&world);
    let respond = move |request| {
        let api = api.clone();
        async move { api.handle(request).await }
    };
    let options = ServeOptions::default();
    let server = tokio::spawn(serve(listener, respond, options, std::future::pending()));
    let (output, warnings) = (RefCell::new(String::new()), RefCell::new(String::new()));
    for line in ["baton lock list", "baton lock break one --reason stuck"] {
        let command = Line::parse_from(line.split(' ').chain(["--admin", &address])).command;
        let print = |text: &str| output.borrow_mut().push_str(text);
        let warn = |text: &str| warnings.borrow_mut().push_str(text);
        command
            .run(&print, &warn, |_| Ok(()), |_| unreachable!())
            .await
            .expect(line);
    }
    server.abort();
    let node = world.get("/v1/nodes/one").await.json();
    assert_eq!(node["reservation"], Value::Null);
    (output.into_inner(), warnings.into_inner())
}

fn job(interface: &str, step: &str) -> Value {
    json!({"interface": interface, "step": step, "bmc_jobs": {}})
}

#[tokio::test]
async fn breaking_the_lock_of_a_firmware_or_raid_job_warns() {
    for (interface, step) in [
        ("firmware", "update"),
        ("management", "update_firmware"),
        ("raid", "create_configuration"),
    ] {
        let (output, warnings) = list_and_break(job(interface, step)).await;
        let name = format!("step {interface}.{step}");
        assert!(output.contains(&name), "{output}");
        assert!(output.contains("the BMC may be writing"), "{output}");
        assert!(warnings.contains(&name), "{warnings}");
        assert!(
            warnings.contains("sets the node to maintenance"),
            "{warnings}"
        );
    }
}

#[tokio::test]
async fn a_step_of_the_deploy_agent_is_named_without_a_warning() {
    let software_raid = json!({"interface": "raid", "step": "create_configuration"});
    let (output, warnings) = list_and_break(software_raid).await;
    assert!(
        output.contains("step raid.create_configuration"),
        "{output}"
    );
    assert!(!output.contains("BMC"), "{output}");
    assert_eq!(warnings, "");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_waits_for_its_agent_refuses_an_illegal_verb_at_once() {
    let world = World::new();
    let id = world.enroll("one").await;
    world.cluster.lock(id);
    let verbs = [Verb::Manage, Verb::Done, Verb::Clean, Verb::Wait];
    let moves = verbs.map(|verb| NodeChange::Provision { verb, target: None });
    world.cluster.act(id, moves.into());
    let node = world.get("/v1/nodes/one").await.json();
    assert_eq!(node["provision_state"], "clean wait");
    assert_eq!(node["reservation"], Value::Null);
    let provide = json!({"target": "provide"});
    world
        .put("/v1/nodes/one/states/provision", provide)
        .await
        .expect(400);
}

#[tokio::test(start_paused = true)]
async fn a_vif_that_is_gone_is_refused_without_the_lock_of_a_cleaning() {
    let world = World::with(|options| options.provided.networks = true);
    let node = json!({"name": "one", "driver": "ipmi", "network_interface": "flat"});
    let node = world.post("/v1/nodes", node).await.expect(201).json();
    let id = NodeId(
        node["uuid"]
            .as_str()
            .expect("a text")
            .parse()
            .expect("a UUID"),
    );
    world.cluster.lock(id);
    let verbs = [Verb::Manage, Verb::Done, Verb::Clean];
    let moves = verbs.map(|verb| NodeChange::Provision { verb, target: None });
    world.cluster.act(id, moves.into());
    world.delete("/v1/nodes/one/vifs/gone").await.expect(400);
    assert_eq!(*world.owner.requests.lock().expect("not poisoned"), []);
}
