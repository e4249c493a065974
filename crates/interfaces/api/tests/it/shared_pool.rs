//! Two pipelines share machines: through allocations, and through maintenance.

use crate::admin::{admin, get};
use crate::bulk::baton;
use crate::deploy::{deploy, fail, verbs};
use crate::world::World;
use baton_model::command::NodeChange;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::node::power::PowerState;
use baton_model::node::provision::Verb;
use serde_json::json;

/// Returns a cluster whose node `n1` has the allocation `job`.
async fn allocated() -> (World, NodeId) {
    let world = World::new();
    let node = world.node_after("n1", &["manage", "provide"]).await;
    world.power(node, PowerState::Off);
    let class = json!([{"op": "add", "path": "/resource_class", "value": "gpu"}]);
    world.patch("/v1/nodes/n1", class).await.expect(200);
    let wanted = json!({"name": "job", "resource_class": "gpu"});
    world.post("/v1/allocations", wanted).await.expect(201);
    verbs(&world);
    (world, node)
}

#[tokio::test]
async fn only_its_exact_name_deploys_an_allocated_machine_also_after_a_failure() {
    let (world, node) = allocated().await;
    for (select, overwrite) in [
        ("n*", false),
        ("n[1-2]", true),
        ("class=gpu", true),
        ("n1 n*", false),
    ] {
        let wanted = json!({"image": "https://h/one", "overwrite": overwrite});
        assert_eq!(deploy(&world, select, wanted).await["failed"], 1);
    }
    assert_eq!(verbs(&world), []);

    let preview = get(&admin(&world), "/admin/v1/bulk/deploy?select=n1").await;
    assert!(preview["effects"].to_string().contains("allocation job"));
    assert_eq!(preview["active"], 0);
    for _ in 0..2 {
        let summary = deploy(&world, "n1", json!({"image": "https://h/one"})).await;
        assert_eq!(summary["done"], 1, "{summary}");
        assert!(!verbs(&world).contains(&Verb::Delete));
        fail(&world, node, Verb::Rebuild);
    }
    world.get("/v1/allocations/job").await.expect(200);
}

#[tokio::test]
async fn a_pattern_continues_only_the_interrupted_reinstallation_of_an_allocated_machine() {
    for (info, result) in [
        (json!({"baton_next_image": false}), "done"),
        (json!({}), "failed"),
    ] {
        let (world, node) = allocated().await;
        let info = info.as_object().map(Json::from_map).expect("an object");
        let cleaning = [Verb::Manage, Verb::Provide, Verb::Done];
        let mut changes =
            Vec::from(cleaning.map(|verb| NodeChange::Provision { verb, target: None }));
        changes.push(NodeChange::InternalInfo(info));
        world.cluster.act(node, changes);
        let wanted = json!({"image": "https://h/one", "overwrite": true});
        let summary = deploy(&world, "n*", wanted).await;
        assert_eq!(summary[result], 1, "{summary}");
    }
}

#[tokio::test]
async fn a_machine_that_nova_has_claimed_is_refused_also_by_its_name() {
    let world = World::new();
    world.node_after("n1", &["manage", "provide"]).await;
    let instance = "2d0ab8d9-0000-4000-8000-000000000001";
    let claim = json!([{"op": "add", "path": "/instance_uuid", "value": instance}]);
    world.patch("/v1/nodes/n1", claim).await.expect(200);
    verbs(&world);
    for overwrite in [false, true] {
        let wanted = json!({"image": "https://h/one", "overwrite": overwrite});
        assert_eq!(deploy(&world, "n1", wanted).await["failed"], 1);
    }
    assert_eq!(verbs(&world), []);
}

#[tokio::test]
async fn an_allocation_outlasts_only_the_undeployment_of_a_reinstallation() {
    for (info, status) in [(json!({"baton_next_image": false}), 200), (json!({}), 404)] {
        let (world, node) = allocated().await;
        let info = info.as_object().map(Json::from_map).expect("an object");
        let changes = vec![NodeChange::InternalInfo(info), NodeChange::ForgetInstance];
        world.cluster.act(node, changes);
        world.get("/v1/allocations/job").await.expect(status);
    }
}

#[tokio::test]
async fn a_second_maintenance_shows_the_reason_that_it_has_replaced() {
    let world = World::new();
    world.enroll("n1").await;
    for (reason, is_replaced) in [("RMA", false), ("RMA", false), ("ping", true)] {
        let printed = baton(&world, &format!("maintenance on n1 --reason {reason}")).await;
        let history = world.get("/v1/nodes/n1/history").await.json();
        assert_eq!(printed.contains("RMA"), is_replaced, "{printed}");
        assert_eq!(history.to_string().contains("RMA"), is_replaced);
    }
}
