//! The second run of a command finishes its job, or fails and names the way on.

use crate::admin::{admin, get};
use crate::bulk::{baton, fleet, names, post};
use crate::deploy::{KEY, deploy, fail, verbs};
use crate::world::World;
use baton_model::command::NodeChange;
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::node::edit::NodeEdit;
use baton_model::node::provision::Verb;
use baton_model::node::system::{InstalledSystem, Started};
use baton_model::object::Kind;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;

const ROLLOUT: &str = "n[1-3] state=active,deploy-failed image!=new";

fn install(world: &World, node: NodeId, has_reported: bool) {
    report(world, node, has_reported.then_some(WallMs(1)));
}

fn report(world: &World, node: NodeId, at: Option<WallMs>) {
    let started = at.map(|at| Started {
        at,
        address: [192, 0, 2, 1].into(),
    });
    let system = InstalledSystem {
        network: baton_model::nic::cards::FromFile::default(),
        token: "token".into(),
        port: None,
        started,
    };
    let edit = NodeEdit::System(Some(Box::new(system)));
    world.cluster.act(node, vec![NodeChange::Edit(edit)]);
}

/// Returns a fleet in which `n3` has the image `new`, and `n1` and `n2` have the image `old`.
async fn interrupted_rollout(has_reported: bool) -> (World, Vec<NodeId>) {
    let (world, nodes) = fleet().await;
    deploy(&world, "n[1-2]", json!({"image": "https://h/old"})).await;
    deploy(&world, "n3", json!({"image": "https://h/new"})).await;
    install(&world, nodes[2], has_reported);
    verbs(&world);
    (world, nodes)
}

fn overwrite(wait_minutes: Option<u16>) -> Value {
    json!({"image": "https://h/new", "overwrite": true, "wait_minutes": wait_minutes})
}

async fn drive(world: &World) -> Value {
    let api = admin(world);
    let driver = api.drive_rollouts(world.api.clone());
    drop(timeout(Duration::from_secs(30), driver).await);
    get(&api, "/admin/v1/rollouts/1?machines=all").await
}

#[tokio::test(start_paused = true)]
async fn a_silent_system_stops_the_second_run_although_the_filter_leaves_it_out() {
    let (world, _) = interrupted_rollout(false).await;
    let summary = deploy(&world, ROLLOUT, overwrite(Some(1))).await;
    assert_eq!(summary["causes"][0]["nodes"], json!(["n3"]), "{summary}");
    assert_eq!(verbs(&world), []);

    let mut corrected = overwrite(Some(1));
    corrected["user_data"] = "#cloud-config\ntimezone: UTC\n".into();
    let summary = deploy(&world, ROLLOUT, corrected).await;
    assert_eq!(summary["causes"][0]["nodes"], json!(["n3"]), "{summary}");
    assert_eq!(verbs(&world), []);

    let mut wanted = overwrite(Some(1));
    wanted["detach"] = true.into();
    deploy(&world, ROLLOUT, wanted).await;
    let rollout = drive(&world).await;
    assert_eq!(rollout["machines"][0]["stage"], "booting", "{rollout}");
    assert_eq!(verbs(&world), []);
}

#[tokio::test(start_paused = true)]
async fn a_system_that_has_reported_or_is_in_maintenance_or_is_not_awaited_stops_nothing() {
    for (has_reported, is_in_maintenance, wait) in [
        (true, false, Some(1)),
        (false, true, Some(1)),
        (false, false, None),
    ] {
        let (world, nodes) = interrupted_rollout(has_reported).await;
        // The silent system of another image does not count either.
        install(&world, nodes[1], false);
        let select = ROLLOUT.replace("n[1-3]", "n1 n3");
        if is_in_maintenance {
            baton(&world, "maintenance on n3").await;
        }
        let summary = deploy(&world, &select, overwrite(wait)).await;
        assert_eq!(
            (&summary["total"], &summary["done"]),
            (&json!(1), &json!(1))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_is_still_being_deployed_keeps_its_place() {
    let (world, nodes) = interrupted_rollout(true).await;
    let steps =
        [Verb::Rebuild, Verb::Wait].map(|verb| NodeChange::Provision { verb, target: None });
    world.cluster.act(nodes[2], steps.into());
    let failure = async {
        tokio::time::sleep(Duration::from_secs(30)).await;
        let verb = Verb::Fail;
        world
            .cluster
            .act(nodes[2], vec![NodeChange::Provision { verb, target: None }]);
    };
    let (summary, ()) = tokio::join!(deploy(&world, ROLLOUT, overwrite(None)), failure);
    assert_eq!(summary["causes"][0]["nodes"], json!(["n3"]), "{summary}");
    assert_eq!(verbs(&world), []);
}

#[tokio::test(start_paused = true)]
async fn only_the_filter_on_the_image_may_empty_the_selection() {
    for has_reported in [true, false] {
        let (world, _) = interrupted_rollout(has_reported).await;
        let summary = deploy(&world, "n3 image!=new", overwrite(Some(1))).await;
        assert_eq!(summary["failed"], u8::from(!has_reported), "{summary}");
        let wanted = json!({"image": "https://h/new", "ssh_keys": [KEY]});
        let body = json!({"select": "n3 state=available image!=new", "deploy": wanted});
        assert_eq!(post(&world, "deploy", None, body).await.0, 400);
        assert_eq!(verbs(&world), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_machine_that_the_selector_leaves_out_is_no_finished_job() {
    let (world, nodes) = interrupted_rollout(true).await;
    fail(&world, nodes[0], Verb::Rebuild);
    let wanted = json!({"image": "https://h/new", "ssh_keys": [KEY], "overwrite": true});
    let body = json!({"select": "n1 n3 state=active image!=new", "deploy": wanted});
    let (status, text) = post(&world, "deploy", None, body.clone()).await;
    assert!(status == 409 && text.contains("n1 has failed"), "{text}");
    baton(&world, "maintenance on n1").await;
    assert_eq!(post(&world, "deploy", None, body).await.0, 200);
}

#[tokio::test]
async fn the_status_advises_no_erasure_after_a_failed_reinstallation() {
    let (world, nodes) = interrupted_rollout(true).await;
    let keeps = json!([{"op": "add", "path": "/instance_info/baton_keeps_data", "value": true}]);
    world.patch("/v1/nodes/n1", keeps).await.expect(200);
    fail(&world, nodes[0], Verb::Rebuild);
    let problems = get(&admin(&world), "/admin/v1/attention").await;
    let mut problems = problems.as_array().expect("a list").iter();
    let problem = problems.find(|problem| problem.to_string().contains("deploy NAME --keep-data"));
    assert_eq!(problem.expect("the advice")["actions"], json!(["deploy"]));
}

#[tokio::test]
async fn a_baseline_fails_for_a_machine_whose_service_has_failed() {
    let world = World::new();
    let args = json!({"settings": [{"name": "Turbo", "value": "Off"}]});
    let step =
        json!({"interface": "bios", "step": "apply_configuration", "order": 1, "args": args});
    let runbook = json!({"name": "CUSTOM_A", "steps": [step], "extra": {"baseline": true}});
    world.post("/v1/runbooks", runbook).await.expect(201);
    let node = world.node_after("n1", &["manage", "adopt"]).await;
    let traits = json!({"traits": ["CUSTOM_A"]});
    world.put("/v1/nodes/n1/traits", traits).await.expect(204);
    let body = Json::parse(r#"{"Turbo": {"value": "On"}}"#).expect("JSON");
    let kind = Kind::Bios;
    world
        .cluster
        .act(node, vec![NodeChange::Findings { kind, body }]);
    let apply = "baseline --apply CUSTOM_A n* --yes";
    let skipped = baton(&world, apply).await;
    assert!(skipped.contains("no machine needs a change"), "{skipped}");

    fail(&world, node, Verb::Service);
    let failed = baton(&world, apply).await;
    assert!(
        failed.contains("error: these machines are not finished"),
        "{failed}"
    );
    assert!(failed.contains("baton abort") && !failed.contains("no machine needs"));
}

#[tokio::test(start_paused = true)]
async fn a_detached_erasure_goes_on_without_its_client() {
    let world = World::new();
    for (name, verb) in [("a", Verb::Adopt), ("b", Verb::Provide)] {
        let node = world.node_after(name, &["manage"]).await;
        let direct = json!([{"op": "add", "path": "/deploy_interface", "value": "direct"}]);
        let path = format!("/v1/nodes/{name}");
        world.patch(&path, direct).await.expect(200);
        let steps = [verb, Verb::Done].map(|verb| NodeChange::Provision { verb, target: None });
        world.cluster.act(node, steps.into());
    }
    verbs(&world);
    let body = json!({"select": "a b", "detach": true, "at_once": 1});
    assert_eq!(post(&world, "release", None, body.clone()).await.0, 400);
    let (_, line) = post(&world, "erase", None, body).await;
    assert!(line.contains(r#""rollout":1"#), "{line}");
    assert_eq!(verbs(&world), []);

    let rollout = drive(&world).await;
    assert_eq!(rollout["erases"], true);
    let erasures = verbs(&world)
        .into_iter()
        .filter(|verb| *verb == Verb::Clean);
    assert_eq!(erasures.count(), 2, "{rollout}");
    assert_eq!(names(&world, "state=active").await, "");
}

#[tokio::test]
async fn a_list_leaves_out_an_address_that_another_machine_has_reported_since() {
    let (world, nodes) = fleet().await;
    baton(
        &world,
        "edit n2 --set extra/static_address:={\"address\":\"192.0.2.1/24\"}",
    )
    .await;
    deploy(&world, "n[1-3]", json!({"image": "https://h/new"})).await;
    for (at, node) in (1..).zip(&nodes[..3]) {
        report(&world, *node, Some(WallMs(at)));
    }
    let inventory = baton(&world, "nodes n[1-3] --format ansible").await;
    assert!(inventory.contains("n1 with 192.0.2.1"), "{inventory}");
    assert_eq!(inventory.matches("ansible_host").count(), 2, "{inventory}");
    let fleet = get(&admin(&world), "/admin/v1/fleet?select=n1,n2,n3").await;
    let rows = fleet["name"]
        .as_array()
        .unwrap()
        .iter()
        .zip(fleet["address"].as_array().unwrap());
    let without = rows
        .filter(|(_, address)| address.is_null())
        .map(|(name, _)| name.clone());
    assert_eq!(Value::from_iter(without), json!(["n1"]));
}

#[tokio::test]
async fn a_finished_machine_with_an_earlier_file_of_the_url_is_named_and_left_alone() {
    let (world, _) = fleet().await;
    let body = json!({"select": "n1", "deploy": {"image": "https://h/latest", "ssh_keys": [KEY]}});
    // The fake image has the checksum `abab...`.
    for (digits, is_earlier) in [
        ("ab".repeat(32), false),
        ("cd".repeat(32), true),
        ("cd".repeat(64), false),
    ] {
        post(&world, "deploy", None, body.clone()).await;
        baton(
            &world,
            &format!("edit n1 --set instance_info/image_checksum={digits}"),
        )
        .await;
        let node = world.cluster.state.read().node_by_name("n1").unwrap().id;
        for verb in [Verb::Rebuild, Verb::Done] {
            world
                .cluster
                .act(node, vec![NodeChange::Provision { verb, target: None }]);
        }
        verbs(&world);
        let (_, lines) = post(&world, "deploy", None, body.clone()).await;
        assert!(lines.contains("already deployed"), "{lines}");
        assert_eq!(lines.contains("an earlier file"), is_earlier, "{lines}");
        assert_eq!(verbs(&world), []);
    }
}
