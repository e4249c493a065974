//! What operators are shown of problems with BMCs that are no fault of the node.

use crate::admin::{HANGS_REPORTS, admin, get};
use crate::world::World;
use baton_api::AdminApi;
use baton_model::command::{Command, NodeChange};
use baton_model::ids::{NodeId, WallMs};
use baton_model::node::detour::Detour;
use baton_model::node::logins::{LoginReport, Stage};
use baton_model::node::provision::Verb;
use serde_json::{Value, json};
use std::time::Duration;

fn entry<'a>(attention: &'a Value, text: &str) -> Option<&'a Value> {
    let mut entries = attention.as_array().expect("a list").iter();
    entries.find(|entry| entry["what"].as_str().expect("a text").contains(text))
}

/// Whether the selector in an entry of the `attention` list matches the node named `one`, and the
/// details of that node have the same problem.
async fn selects_one(api: &AdminApi, entry: &Value) -> bool {
    let selector = entry["select"].as_str().expect("a selector");
    let path = format!("/admin/v1/fleet?select={}", selector.replace('=', "%3D"));
    let details = get(api, "/admin/v1/fleet/details?nodes=one").await;
    let problems = details["nodes"][0]["problems"].as_array().expect("a list");
    problems.contains(&entry["what"]) && get(api, &path).await.to_string().contains("\"one\"")
}

#[tokio::test]
async fn the_use_of_the_previous_password_is_shown_and_the_password_is_not() {
    let world = World::new();
    let info = json!({"ipmi_address": "192.0.2.1", "ipmi_password": "first-secret"});
    let node = json!({"driver": "ipmi", "name": "one", "driver_info": info});
    let node = world.post("/v1/nodes", node).await.expect(201).json();
    let id = NodeId(
        node["uuid"]
            .as_str()
            .expect("a uuid")
            .parse()
            .expect("a uuid"),
    );
    let verb = |verb| NodeChange::Provision { verb, target: None };
    world
        .cluster
        .act(id, vec![verb(Verb::Manage), verb(Verb::Done)]);
    let patch =
        json!([{"op": "add", "path": "/driver_info/ipmi_password", "value": "second-secret"}]);
    world.patch("/v1/nodes/one", patch).await.expect(200);

    let api = admin(&world);
    let attention = get(&api, "/admin/v1/attention").await;
    assert_eq!(
        entry(&attention, "previous password"),
        None,
        "it is not used yet"
    );
    let record = world.cluster.state.read().node(id).cloned().expect("there");
    let report = LoginReport {
        stage: Some(Stage::InUse),
        ..LoginReport::of(record.logins.as_deref())
    };
    world
        .cluster
        .act(id, vec![NodeChange::Logins(Box::new(report))]);
    let attention = get(&api, "/admin/v1/attention").await;
    let listed = entry(&attention, "previous password").expect("listed");
    assert_eq!(listed["names"], json!(["one"]));
    assert!(selects_one(&api, listed).await);
    let shown = get(&api, "/admin/v1/nodes/one").await;
    assert_eq!(shown["previous_password"]["in_use"], true);
    for document in [attention, shown, world.get("/v1/nodes/one").await.json()] {
        assert!(!document.to_string().contains("-secret"), "{document}");
    }
}

#[tokio::test]
async fn the_conductor_that_cannot_reach_a_bmc_is_named_while_it_is_up() {
    let world = World::new();
    let id = world.enroll("one").await;
    let detour = Detour::default().after_move("c2", "rack-1", WallMs(0));
    world
        .cluster
        .act(id, vec![NodeChange::Detour(Box::new(detour))]);
    let session = world.join("c2");
    let api = admin(&world);
    let attention = get(&api, "/admin/v1/attention").await;
    let listed = entry(&attention, "from conductor c2").expect("listed");
    assert_eq!(listed["names"], json!(["one"]));
    assert!(selects_one(&api, listed).await);
    let shown = get(&api, "/admin/v1/nodes/one").await;
    assert_eq!(
        (&shown["conductor"], &shown["unreachable_from"]),
        (&json!("rack-1"), &json!(["c2"]))
    );
    world.cluster.apply(Command::ConductorDown(session));
    let attention = get(&api, "/admin/v1/attention").await;
    assert_eq!(entry(&attention, "from conductor"), None);
}

#[tokio::test(start_paused = true)]
async fn a_list_of_nodes_has_the_last_known_problems_while_a_conductor_hangs() {
    let world = World::new();
    world.enroll("one").await;
    let api = admin(&world);
    // The fake reports every power state as stale.
    assert_eq!(
        get(&api, "/admin/v1/racks").await["racks"][0]["attention"],
        1
    );
    world.enroll(HANGS_REPORTS).await;
    tokio::time::advance(Duration::from_secs(10)).await;
    for (name, care) in [("one", 3), (HANGS_REPORTS, 0)] {
        let path = format!("/admin/v1/fleet?select={name}");
        let fleet = tokio::time::timeout(Duration::from_secs(1), get(&api, &path)).await;
        assert_eq!(fleet.expect("in time")["care"], json!([care]));
    }
}
