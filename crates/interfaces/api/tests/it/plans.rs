//! A deployment compares its machines with the whole site.

use crate::admin::{CONDUCTOR_ADDRESS, CONDUCTOR_MAC, admin, get};
use crate::bulk::names;
use crate::deploy::deploy;
use crate::world::World;
use baton_model::node::power::PowerState;
use serde_json::{Value, json};

async fn set(world: &World, name: &str, path: &str, value: Value) {
    let patch = json!([{"op": "add", "path": path, "value": value}]);
    world
        .patch(&format!("/v1/nodes/{name}"), patch)
        .await
        .expect(200);
}

async fn set_address(world: &World, name: &str, address: &str, vlan: Option<u16>) {
    let gateway = if address.contains(':') {
        "fe80::1"
    } else {
        "192.0.2.1"
    };
    let value = json!({"address": address, "gateway": gateway, "vlan": vlan});
    set(world, name, "/extra/static_address", value).await;
}

/// Returns the warnings of the preview, and the causes of the machines that a dry run refuses.
async fn findings(world: &World, select: &str) -> (String, String) {
    let preview = get(
        &admin(world),
        &format!("/admin/v1/bulk/deploy?select={select}"),
    )
    .await;
    let causes = |all: &Value| {
        let causes = all.as_array().expect("a list").iter();
        causes.filter_map(|one| one["cause"].as_str()).collect()
    };
    let summary = deploy(
        world,
        select,
        json!({"image": "https://h/one", "dry_run": true}),
    )
    .await;
    (
        causes(&preview["deploy"]["warnings"]),
        causes(&summary["causes"]),
    )
}

#[tokio::test]
async fn a_static_address_that_is_in_use_is_refused_in_any_notation() {
    let world = World::new();
    for (name, address, power) in [
        ("runs", "192.0.2.7/24", PowerState::On),
        ("runs6", "2001:db8::7/64", PowerState::On),
        ("dead", "192.0.2.8/24", PowerState::Off),
    ] {
        world.power(world.node_after(name, &["manage", "adopt"]).await, power);
        set_address(&world, name, address, None).await;
    }
    let with_bmc =
        json!({"name": "bmc", "driver": "ipmi", "driver_info": {"ipmi_address": "192.0.2.9"}});
    world.post("/v1/nodes", with_bmc).await.expect(201);
    world.enroll("new").await;
    for (address, vlan, warning, is_refused) in [
        ("192.0.2.20/24", None, "", false),
        ("192.0.2.7/25", None, "runs or is deployed too: runs", true),
        (
            "2001:DB8:0::0007/64",
            None,
            "runs or is deployed too: runs6",
            true,
        ),
        (
            &format!("{CONDUCTOR_ADDRESS}/24"),
            None,
            "of a conductor: c1",
            true,
        ),
        ("192.0.2.9/24", None, "BMC of a node: bmc", true),
        (
            "192.0.2.7/24",
            Some(12),
            "another node has its static address: runs",
            false,
        ),
        (
            "192.0.2.8/24",
            None,
            "another node has its static address: dead",
            false,
        ),
        ("198.51.100.7/24", None, "gateway is outside", false),
        ("192.0.2.255/24", None, "first or last", false),
    ] {
        set_address(&world, "new", address, vlan).await;
        let (warned, refused) = findings(&world, "new").await;
        assert!(
            warned.contains(warning) && warned.is_empty() == warning.is_empty(),
            "{address}: {warned}"
        );
        assert_eq!(refused, if is_refused { &warned } else { "" }, "{address}");
    }

    // The other node has the address in its `network_data`, and is part of the same deployment.
    world.enroll("second").await;
    set_address(&world, "new", "192.0.2.20/24", None).await;
    let link = json!({"id": "a", "type": "phy", "ethernet_mac_address": "00:00:5e:00:53:01"});
    let network = json!({
        "id": "n", "type": "ipv4", "link": "a", "ip_address": "192.0.2.20", "netmask": "255.255.255.0",
        "network_id": "n", "routes": [],
    });
    set(
        &world,
        "second",
        "/network_data",
        json!({"links": [link], "networks": [network], "services": []}),
    )
    .await;
    assert_eq!(findings(&world, "new").await.1, "");
    assert!(
        findings(&world, "new,second")
            .await
            .1
            .contains("too: second")
    );
}

#[tokio::test]
async fn the_host_of_a_conductor_is_deployed_only_by_its_name() {
    let world = World::new();
    world.enroll("web-1").await;
    let host = world.enroll("web-2").await;
    let mac = CONDUCTOR_MAC.map(|byte| format!("{byte:02X}")).join(":");
    world
        .post("/v1/ports", json!({"node_uuid": host, "address": mac}))
        .await
        .expect(201);
    let preview = get(&admin(&world), "/admin/v1/bulk/deploy?select=web-*").await;
    assert_eq!(preview["names"], json!(["web-1"]));
    assert!(
        preview["warning"]
            .to_string()
            .contains("web-2 is the host of the conductor c1")
    );
    assert_eq!(
        deploy(&world, "web-*", json!({"image": "https://h/one"})).await["done"],
        1
    );

    set_address(&world, "web-2", &format!("{CONDUCTOR_ADDRESS}/24"), None).await;
    let (warned, refused) = findings(&world, "web-2").await;
    assert!(
        warned.contains("host of a conductor") && refused.is_empty(),
        "{warned} {refused}"
    );
}

#[tokio::test]
async fn a_name_reaches_no_node_whose_name_differs_in_letter_case() {
    let world = World::new();
    for name in ["web-1", "WEB-1", "Db-1"] {
        world.enroll(name).await;
    }
    for (select, expected) in [("web-1", "web-1"), ("WEB-1", "WEB-1"), ("db-1", "Db-1")] {
        assert_eq!(names(&world, select).await, expected);
    }
    assert!(
        findings(&world, "web-1")
            .await
            .0
            .contains("same host name as another node: WEB-1")
    );
    for select in ["Web-1", "web-[1-2]"] {
        let body = json!({"select": select, "deploy": {"image": "https://h/one", "ssh_keys": []}});
        let (status, text) = crate::bulk::post(&world, "deploy", None, body).await;
        assert!(
            status == 400 && text.contains("different letter case"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn likely_mistakes_get_a_warning_and_refuse_nothing() {
    let world = World::new();
    let mac = "00:00:5e:00:53:01";
    let links = json!([
        {"id": "a", "type": "phy", "ethernet_mac_address": mac, "mtu": 1500},
        {"id": "v", "type": "vlan", "vlan_link": "a", "vlan_id": 12, "vlan_mac_address": mac, "mtu": 9000},
    ]);
    let network = json!({"id": "n", "type": "ipv4_dhcp", "link": "v", "network_id": "n"});
    for (name, path, value, warning) in [
        (
            "mtu",
            "/network_data",
            json!({"links": links, "networks": [network], "services": []}),
            "larger MTU",
        ),
        (
            "resolver",
            "/extra/static_address",
            json!({"address": "192.0.2.7/24", "gateway": "192.0.2.1", "nameservers": ["127.0.0.53"]}),
            "loopback",
        ),
        (
            "wwn",
            "/properties/root_device",
            json!({"wwn": "0x5000c500a1b2c3d"}),
            "neither 16 nor 32 digits",
        ),
    ] {
        world.enroll(name).await;
        set(&world, name, path, value).await;
        let (warned, refused) = findings(&world, name).await;
        assert!(
            warned.contains(warning) && refused.is_empty(),
            "{name}: {warned}{refused}"
        );
    }
    let node = world.enroll("empty").await;
    let group = json!({"node_uuid": node.to_string(), "mode": "802.3ad"});
    world.post("/v1/portgroups", group).await.expect(201);
    assert!(findings(&world, "empty").await.0.contains("no bond"));
}
