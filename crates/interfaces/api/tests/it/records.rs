//! Ironic's constraints on records and on the values of their fields.

use crate::world::World;
use baton_model::command::NodeChange;
use baton_model::ids::NodeId;
use baton_model::node::provision::{ProvisionState, Verb};
use serde_json::{Value, json};

async fn made(world: &World, path: &str, body: Value) -> String {
    let made = world.post(path, body).await.expect(201).json();
    made["uuid"].as_str().expect("a uuid").to_owned()
}

fn set(path: &str, value: impl Into<Value>) -> Value {
    json!([{"op": "add", "path": path, "value": value.into()}])
}

/// Creates a node with the network interface `flat`, which stores attached VIFs.
async fn flat(world: &World, name: &str) -> String {
    let body = json!({"name": name, "driver": "fake-hardware", "network_interface": "flat"});
    made(world, "/v1/nodes", body).await
}

#[tokio::test]
async fn a_port_group_moves_only_when_it_is_empty() {
    let world = World::new();
    let nodes = [flat(&world, "a").await, flat(&world, "b").await];
    let group = made(&world, "/v1/portgroups", json!({"node_uuid": nodes[0]})).await;
    let port =
        json!({"node_uuid": nodes[0], "address": "52:54:00:00:00:01", "portgroup_uuid": group});
    let port = made(&world, "/v1/ports", port).await;
    let path = format!("/v1/portgroups/{group}");
    let refused = world.patch(&path, set("/node_uuid", &*nodes[1])).await;
    assert!(refused.expect(400).fault().contains("there are ports"));
    let leave = json!([{"op": "remove", "path": "/portgroup_uuid"}]);
    world
        .patch(&format!("/v1/ports/{port}"), leave)
        .await
        .expect(200);
    world.node_after("c", &["manage", "adopt"]).await;
    let active = world.get("/v1/nodes/c").await.json()["uuid"].clone();
    world
        .patch(&path, set("/node_uuid", active))
        .await
        .expect(409);
    world
        .patch(&path, set("/node_uuid", &*nodes[1]))
        .await
        .expect(200);
}

#[tokio::test]
async fn the_first_port_of_a_group_is_on_its_network() {
    let world = World::new();
    let node = flat(&world, "a").await;
    let body = json!({"node_uuid": node, "physical_network": "net-a"});
    let group = made(&world, "/v1/portgroups", body).await;
    let port = |mac: u8, network: &str, group: Value| {
        json!({
            "node_uuid": node, "address": format!("52:54:00:00:00:{mac:02x}"), "physical_network": network,
            "portgroup_uuid": group,
        })
    };
    let other = port(1, "net-b", Value::from(&*group));
    world.post("/v1/ports", other).await.expect(409);
    let alone = made(&world, "/v1/ports", port(2, "net-b", Value::Null)).await;
    let path = format!("/v1/ports/{alone}");
    world
        .patch(&path, set("/portgroup_uuid", &*group))
        .await
        .expect(409);
    let same = port(3, "net-a", Value::from(&*group));
    world.post("/v1/ports", same).await.expect(201);
    // An empty network name is refused.
    world
        .post("/v1/ports", port(4, "", Value::Null))
        .await
        .expect(400);
    world
        .patch(&path, set("/physical_network", ""))
        .await
        .expect(400);
    world
        .patch(
            &format!("/v1/portgroups/{group}"),
            set("/physical_network", ""),
        )
        .await
        .expect(400);
}

#[tokio::test(start_paused = true)]
async fn a_vif_is_detached_while_neutron_is_down_unless_its_node_is_deployed() {
    use baton_model::node::edit::Refused;
    use baton_model::node::provision::Verb::{Deploy, Done, Manage, Provide};
    for (verbs, status, left) in [
        (&[Manage, Done, Provide, Done][..], 204, json!([])),
        (
            &[Manage, Done, Provide, Done, Deploy, Done],
            503,
            json!([{"id": "v1"}]),
        ),
    ] {
        let world = World::with(|options| options.provided.networks = true);
        let node = flat(&world, "one").await;
        let port = json!({"node_uuid": node, "address": "52:54:00:00:00:01"});
        made(&world, "/v1/ports", port).await;
        let step = |&verb| NodeChange::Provision { verb, target: None };
        let id = serde_json::from_value(json!(node)).expect("a UUID");
        world.cluster.act(id, verbs.iter().map(step).collect());
        let vifs = "/v1/nodes/one/vifs";
        world.post(vifs, json!({"id": "v1"})).await.expect(204);

        let error = Refused::new(503, "Neutron does not respond");
        *world.owner.injected_error.lock().expect("not poisoned") = Some(error.into());
        world.delete("/v1/nodes/one/vifs/v1").await.expect(status);
        assert_eq!(world.get(vifs).await.json()["vifs"], left);
    }
}

#[tokio::test]
async fn vifs_use_whole_groups_and_keep_their_ports() {
    let world = World::new();
    let node = flat(&world, "one").await;
    let group = made(&world, "/v1/portgroups", json!({"node_uuid": node})).await;
    let vifs = "/v1/nodes/one/vifs";
    let chosen = json!({"id": "v1", "portgroup_uuid": group});
    world.post(vifs, chosen.clone()).await.expect(400);
    let mut ports = Vec::new();
    for (mac, group) in [(1, Some(&*group)), (2, Some(&*group)), (3, None)] {
        let mac = format!("52:54:00:00:00:0{mac}");
        let body = json!({"node_uuid": node, "address": mac, "portgroup_uuid": group});
        ports.push(made(&world, "/v1/ports", body).await);
    }
    world.post(vifs, chosen.clone()).await.expect(204);
    world.post(vifs, chosen).await.expect(409);
    let path = format!("/v1/portgroups/{group}");
    let shown = world.get(&path).await.json();
    assert_eq!(shown["internal_info"]["tenant_vif_port_id"], "v1");
    // The ports of a group count as in use while the group has a VIF.
    let in_group = json!({"id": "v2", "port_uuid": ports[0]});
    world.post(vifs, in_group).await.expect(400);
    world.post(vifs, json!({"id": "v2"})).await.expect(204);
    world.post(vifs, json!({"id": "v3"})).await.expect(400);
    let listed = world.get(vifs).await.json();
    assert_eq!(listed, json!({"vifs": [{"id": "v2"}, {"id": "v1"}]}));
    let port = format!("/v1/ports/{}", ports[2]);
    let refused = world.delete(&port).await.expect(409);
    assert!(refused.fault().contains("VIF v2"), "{refused:?}");
    world.delete("/v1/nodes/one/vifs/v1").await.expect(204);
    world.delete("/v1/nodes/one/vifs/v2").await.expect(204);
    world.delete(&port).await.expect(204);
    // If no port is requested, the group is preferred.
    world.post(vifs, json!({"id": "v4"})).await.expect(204);
    let shown = world.get(&path).await.json();
    assert_eq!(shown["internal_info"]["tenant_vif_port_id"], "v4");
    // In maintenance, an operator may delete a port that has a VIF.
    let on = json!({"reason": "repair"});
    world.delete("/v1/nodes/one/vifs/v4").await.expect(204);
    let single = json!({"id": "v5", "port_uuid": ports[0]});
    world.post(vifs, single).await.expect(204);
    world.put("/v1/nodes/one/maintenance", on).await.expect(202);
    world
        .delete(&format!("/v1/ports/{}", ports[0]))
        .await
        .expect(204);
}

#[tokio::test]
async fn an_allocated_node_keeps_its_owner() {
    let world = World::new();
    let node = world.node_after("one", &["manage", "provide"]).await;
    world.power(node, baton_model::node::power::PowerState::Off);
    let all = json!([
        {"op": "add", "path": "/resource_class", "value": "gold"},
        {"op": "add", "path": "/owner", "value": "p1"},
    ]);
    world.patch("/v1/nodes/one", all).await.expect(200);
    let body = json!({"name": "mine", "resource_class": "gold", "owner": "p1"});
    world.post("/v1/allocations", body).await.expect(201);
    let mine = world.get("/v1/allocations/mine").await.json();
    assert_eq!(mine["state"], "active", "{mine}");
    let refused = world.patch("/v1/nodes/one", set("/owner", "p2")).await;
    assert!(refused.expect(409).fault().contains("allocation"));
    world.delete("/v1/allocations/mine").await.expect(204);
    world
        .patch("/v1/nodes/one", set("/owner", "p2"))
        .await
        .expect(200);
}

#[tokio::test]
async fn an_instance_has_only_traits_of_its_node() {
    let world = World::new();
    world.node_after("one", &["manage", "provide"]).await;
    let put = "/v1/nodes/one/states/provision";
    for traits in [json!(["CUSTOM_A"]), json!("CUSTOM_A"), json!({"a": 1})] {
        let patch = set("/instance_info/traits", traits.clone());
        world.patch("/v1/nodes/one", patch).await.expect(200);
        let refused = world.put(put, json!({"target": "active"})).await;
        assert!(refused.expect(400).fault().contains("traits"), "{traits}");
        let validation = world.get("/v1/nodes/one/validate").await.json();
        assert_eq!(validation["deploy"]["result"], false, "{validation}");
    }
    world
        .put("/v1/nodes/one/traits/CUSTOM_A", json!({}))
        .await
        .expect(204);
    let patch = set("/instance_info/traits", json!(["CUSTOM_A"]));
    world.patch("/v1/nodes/one", patch).await.expect(200);
    // An invalid config drive is refused before the machine is touched.
    for drive in [json!("{\"meta_data\": {"), json!({"meta_data": "x"})] {
        let body = json!({"target": "active", "configdrive": drive});
        let refused = world.put(put, body).await.expect(400);
        assert!(refused.fault().contains("configdrive format"), "{drive}");
    }
    let body = json!({"target": "active", "configdrive": "H4sIAAAA\n+/=="});
    world.put(put, body).await.expect(202);
}

#[tokio::test]
async fn fields_are_taken_and_refused_as_in_ironic() {
    let world = World::new();
    let parent = flat(&world, "chassis-1").await;
    for wrong in [json!(-1), json!("-5"), json!("many"), json!([1])] {
        for key in ["local_gb", "memory_mb"] {
            let body = json!({"driver": "fake-hardware", "properties": {key: wrong}});
            let refused = world.post("/v1/nodes", body).await.expect(400);
            assert!(refused.fault().contains(key), "{refused:?}");
        }
    }
    let body = json!({
        "driver": "fake-hardware", "name": "child", "parent_node": "chassis-1",
        "properties": {"local_gb": 0, "memory_mb": "1024"}, "description": "Rack Seven",
    });
    world.post("/v1/nodes", body).await.expect(201);
    let child = world.get("/v1/nodes/child").await.json();
    assert_eq!(child["parent_node"], parent);
    let path = "/v1/nodes/child";
    world
        .patch(path, set("/properties/memory_mb", -2))
        .await
        .expect(400);
    let named = world.patch(path, set("/parent_node", "chassis-1")).await;
    assert_eq!(named.expect(200).json()["parent_node"], parent);
    let unknown = world.patch(path, set("/parent_node", "nobody")).await;
    assert!(unknown.expect(400).fault().contains("nobody"));
    let found = "/v1/nodes?description_contains=rack%20seven&include_children=true";
    let found = world.get(found).await.expect(200).json();
    assert_eq!(found["nodes"].as_array().map(Vec::len), Some(1), "{found}");
}

#[tokio::test]
async fn lists_are_given_at_once_or_one_by_one() {
    let world = World::new();
    for n in 1..=2 {
        let body =
            json!({"driver": "fake-hardware", "name": format!("n-{n}"), "shard": format!("s-{n}")});
        let node = made(&world, "/v1/nodes", body).await;
        let port = json!({"node_uuid": node, "address": format!("52:54:00:00:00:0{n}")});
        made(&world, "/v1/ports", port).await;
        made(&world, "/v1/portgroups", json!({"node_uuid": node})).await;
    }
    for (path, count) in [
        ("/v1/nodes?shard=s-1,s-2", 2),
        ("/v1/nodes?shard=s-1&shard=s-2", 2),
        ("/v1/nodes?shard=s-1&shard=s-3", 1),
        ("/v1/ports?shard=s-1&shard=s-2", 2),
        ("/v1/portgroups?shard=s-2,%20s-1", 2),
    ] {
        let found = world.get(path).await.expect(200).json();
        let list = ["nodes", "ports", "portgroups"].map(|key| found[key].as_array().map(Vec::len));
        assert_eq!(list.into_iter().flatten().next(), Some(count), "{path}");
    }
}

/// If Nova deletes a server while its node is being deployed, the `deleted` request waits. It
/// succeeds as soon as the deployment pauses to wait for the machine.
#[tokio::test]
async fn deletion_waits_for_the_moment_when_work_can_be_ended() {
    let world = World::new();
    let id: NodeId = world.node_after("one", &["manage", "provide"]).await;
    let step = |verb| NodeChange::Provision { verb, target: None };
    world.cluster.act(id, vec![step(Verb::Deploy)]);
    world.cluster.lock(id);
    let deleted = world.put(
        "/v1/nodes/one/states/provision",
        json!({"target": "deleted"}),
    );
    // `join!` polls the request first, so the request is already waiting when the deployment
    // pauses.
    let (deleted, ()) = tokio::join!(deleted, async {
        world.cluster.act(id, vec![step(Verb::Wait)]);
    });
    deleted.expect(202);
    let state = world.cluster.state.read();
    let node = state.node(id).expect("it is there");
    assert_ne!(node.provision_state, ProvisionState::WaitCallBack);
}

/// The VIFs are removed together with the instance, so Nova can use the machine again.
#[tokio::test]
async fn a_machine_is_free_of_vifs_after_its_instance() {
    let world = World::new();
    let node = flat(&world, "one").await;
    let port = json!({"node_uuid": node, "address": "52:54:00:00:00:01"});
    made(&world, "/v1/ports", port).await;
    let vifs = "/v1/nodes/one/vifs";
    for vif in ["a", "b"] {
        world.post(vifs, json!({"id": vif})).await.expect(204);
        let id = NodeId(node.parse().expect("a uuid"));
        world.cluster.act(id, vec![NodeChange::ForgetInstance]);
        assert_eq!(world.get(vifs).await.json(), json!({"vifs": []}));
    }
}

#[tokio::test]
async fn a_serial_console_is_enabled_only_with_the_address_of_the_bmc() {
    let world = World::new();
    let node = |driver: &str| json!({"driver": driver, "name": driver, "console_interface": "ipmitool-socat"});
    for driver in ["ipmi", "redfish"] {
        world.post("/v1/nodes", node(driver)).await.expect(201);
    }
    let path = "/v1/nodes/ipmi/states/console";
    let refused = world.put(path, json!({"enabled": true})).await;
    assert!(refused.expect(400).fault().contains("ipmi_address"));
}
