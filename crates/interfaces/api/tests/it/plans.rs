//! What the plan of a deployment refuses, and what only gets a warning.

use crate::admin::{CONDUCTOR_ADDRESS, CONDUCTOR_MAC, admin, get};
use crate::bulk::{names, post};
use crate::deploy::{KEY, deploy, verbs};
use crate::world::World;
use baton_model::command::NodeChange;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::node::power::PowerState;
use baton_model::node::provision::Verb;
use baton_model::object::Kind;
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
async fn a_static_address_that_is_in_use_gets_a_warning_in_any_notation() {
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
    let of_conductor = format!("{CONDUCTOR_ADDRESS}/24");
    for (address, vlan, warning) in [
        ("192.0.2.20/24", None, ""),
        ("192.0.2.7/25", None, "has its static address: runs"),
        ("2001:DB8:0::0007/64", None, "has its static address: runs6"),
        (&of_conductor, None, "of a conductor: c1"),
        ("192.0.2.9/24", None, "BMC of a node: bmc"),
        ("192.0.2.7/24", Some(12), "has its static address: runs"),
        ("192.0.2.8/24", None, "has its static address: dead"),
        ("198.51.100.7/24", None, "gateway is outside"),
        ("192.0.2.255/24", None, "first or last"),
    ] {
        set_address(&world, "new", address, vlan).await;
        let (warned, refused) = findings(&world, "new").await;
        assert!(
            warned.contains(warning) && warned.is_empty() == warning.is_empty(),
            "{address}: {warned}"
        );
        assert_eq!(refused, "", "{address}");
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
    let (warned, refused) = findings(&world, "new,second").await;
    assert!(
        warned.contains("static address: second") && refused.is_empty(),
        "{warned} {refused}"
    );
}

#[tokio::test]
async fn an_edit_that_erases_reaches_the_host_of_a_conductor_only_by_its_name() {
    use Verb::{Adopt, Clean, Delete, Done, Manage};
    let world = World::new();
    for name in ["web-1", "web-2"] {
        let body = json!({"name": name, "driver": "ipmi", "deploy_interface": "direct"});
        let created = world.post("/v1/nodes", body).await.expect(201).json();
        let node = NodeId(serde_json::from_value(created["uuid"].clone()).expect("a UUID"));
        for verb in [Manage, Done, Adopt, Done, Delete, Clean, Done] {
            let change = NodeChange::Provision { verb, target: None };
            world.cluster.act(node, vec![change]);
        }
    }
    let mac = CONDUCTOR_MAC.map(|byte| format!("{byte:02X}")).join(":");
    let host = world.get("/v1/nodes/web-2").await.json();
    let port = json!({"node_uuid": host["uuid"], "address": mac});
    world.post("/v1/ports", port).await.expect(201);
    let harmless = json!({"patch": [{"op": "add", "path": "/lessee", "value": null}]});
    let body = json!({"select": "web-*", "edit": harmless});
    let (_, lines) = post(&world, "edit", None, body).await;
    assert!(lines.contains(r#""done":2"#), "{lines}");
    let edit = json!({"patch": [{"op": "add", "path": "/lessee", "value": "red"}]});
    for (select, lent) in [("web-*", "web-1"), ("web-2", "web-1 web-2")] {
        let body = json!({"select": select, "edit": edit});
        let (_, lines) = post(&world, "edit", None, body).await;
        assert_eq!(names(&world, "lessee=red").await, lent, "{lines}");
    }
}

#[tokio::test]
async fn the_host_of_a_conductor_is_erased_only_by_its_name() {
    let world = World::new();
    world.enroll("web-1").await;
    let host = world.enroll("web-2").await;
    let mac = CONDUCTOR_MAC.map(|byte| format!("{byte:02X}")).join(":");
    world
        .post("/v1/ports", json!({"node_uuid": host, "address": mac}))
        .await
        .expect(201);
    for action in ["deploy", "erase"] {
        let path = format!("/admin/v1/bulk/{action}?select=");
        let preview = get(&admin(&world), &format!("{path}web-*")).await;
        assert_eq!(preview["names"], json!(["web-1"]), "{action}");
        let warning = preview["warning"].to_string();
        assert!(warning.contains("web-2 is the host of the conductor c1"));
        for (select, names) in [("web-1,web-2", ["web-1"]), ("web-2", ["web-2"])] {
            let named = get(&admin(&world), &format!("{path}{select}")).await;
            assert_eq!(named["names"], json!(names), "{action}");
        }
    }
    let body = json!({"select": "web-*", "dry_run": true});
    let (_, lines) = post(&world, "release", None, body).await;
    assert!(
        lines.contains("web-1") && !lines.contains("web-2"),
        "{lines}"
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

fn set_inventory(world: &World, node: NodeId, inventory: &Value) {
    let body = Json::parse(&json!({"inventory": inventory}).to_string()).expect("JSON");
    let kind = Kind::Inventory;
    world
        .cluster
        .act(node, vec![NodeChange::Findings { kind, body }]);
}

/// Deploys, and asserts that the machines are installed. Returns the warnings of the preview and
/// the lines of the deployment.
async fn assert_deployed(world: &World, select: &str, mut wanted: Value) -> String {
    let warned = findings(world, select).await.0;
    verbs(world);
    wanted["ssh_keys"] = json!([KEY]);
    let body = json!({"select": select, "deploy": wanted});
    let (_, lines) = crate::bulk::post(world, "deploy", None, body).await;
    let deployed = verbs(world)
        .into_iter()
        .filter(|verb| *verb == Verb::Deploy);
    assert_eq!(deployed.count(), select.split(',').count(), "{lines}");
    let active = names(world, &format!("{select}+state=active")).await;
    assert_eq!(active, select.replace(',', " "), "{lines}");
    warned + &lines
}

/// Returns a site with the node `one`, and the request for its deployment. `case` has the fields of
/// the node, and these keys: `inventory`, `volume` (RAID), `port`, `other` (a node), `request`.
async fn site_of(mut case: Value) -> (World, Value) {
    let world = World::new();
    let fields = case.as_object_mut().expect("an object");
    let [inventory, volume, port, other, request, raid_interface] = [
        "inventory",
        "volume",
        "port",
        "other",
        "request",
        "raid_interface",
    ]
    .map(|key| fields.remove(key));
    fields.entry("driver").or_insert("fake-hardware".into());
    fields.insert("name".into(), "one".into());
    if let Some(other) = other {
        world.post("/v1/nodes", other).await.expect(201);
    }
    let created = world.post("/v1/nodes", case).await.expect(201).json();
    let node = serde_json::from_value(created["uuid"].clone()).expect("a UUID");
    if let Some(inventory) = inventory {
        set_inventory(&world, node, &inventory);
    }
    if let Some(volume) = volume {
        let config = json!({"logical_disks": [volume]});
        let stored = world.put("/v1/nodes/one/states/raid", config).await;
        stored.expect(204);
    }
    if let Some(name) = raid_interface {
        set(&world, "one", "/raid_interface", name).await;
    }
    if let Some(mac) = port {
        let port = json!({"node_uuid": node, "address": mac});
        world.post("/v1/ports", port).await.expect(201);
    }
    let mut wanted = json!({"image": "https://h/uefi", "raid": true});
    replace_keys(&mut wanted, &request.unwrap_or_default());
    (world, wanted)
}

fn replace_keys(object: &mut Value, changes: &Value) {
    for (key, value) in changes.as_object().into_iter().flatten() {
        object[key] = value.clone();
    }
}

const MAC: &str = "00:00:5e:00:53:01";

fn bond(networks: &Value) -> Value {
    let card = json!({"id": "a", "type": "phy", "ethernet_mac_address": MAC});
    let bond = json!({"id": "b", "type": "bond", "bond_mode": "802.3ad", "bond_links": ["a"], "ethernet_mac_address": MAC});
    json!({"links": [card, bond], "networks": networks, "services": []})
}

/// Returns each refusal of a plan: its cause, a case for [`site_of`], and the least change that
/// makes the work sound.
fn refusals() -> Vec<(&'static str, Value, Value)> {
    let hint = |key: &str, value: &str| json!({"properties": {"root_device": {key: value}}});
    let volume = |gib: u64, controller: &str| json!({"volume": {"raid_level": "1", "size_gb": gib, "controller": controller, "is_root_volume": true}, "deploy_interface": "direct", "raid_interface": "agent"});
    let cpu = |name: &str| json!({"inventory": {"cpu": {"architecture": name}}});
    let image =
        |name: &str| json!({"request": {"image": format!("https://h/{name}"), "raid": true}});
    let mode = |name: &str| json!({"properties": {"capabilities": format!("boot_mode:{name}")}, "inventory": {"boot": {"current_boot_mode": name}}});
    let address = |address: &str, mac: &str| json!({"port": MAC, "extra": {"static_address": {"address": address, "mac": mac}}});
    let both = |mut one: Value, other: Value| {
        replace_keys(&mut one, &other);
        one
    };
    let ipmi = |host: &str| {
        let (file, uuid) = ("https://h/agent", "8f5c1e00-7b1d-11e8-8000-ac1f6b0a9d24");
        let info = json!({"ipmi_address": host, "ipmi_system_uuid": uuid, "deploy_kernel": file, "deploy_ramdisk": file});
        json!({"driver": "ipmi", "driver_info": info})
    };
    let dhcp = json!([{"id": "n", "network_id": "n", "type": "ipv4_dhcp", "link": "b"}]);
    let ignition =
        json!({"first_boot": "ignition", "user_data": r#"{"ignition": {"version": "3.3.0"}}"#});
    vec![
        (
            "is a partition",
            hint("name", "/dev/sda1"),
            hint("name", "/dev/sda"),
        ),
        (
            "such as /dev/sda",
            hint("name", "sda"),
            hint("name", "<in> sda"),
        ),
        (
            "must begin with",
            hint("by_path", "pci-1"),
            hint("by_path", "/dev/disk/by-path/pci-1"),
        ),
        (
            "cannot match",
            hint("size", "<or> 4 <or> 5"),
            hint("size", ">= 4"),
        ),
        (
            "do not fit the root volume",
            volume(8, "c0"),
            volume(9, "c0"),
        ),
        ("the machine is aarch64", cpu("aarch64"), cpu("x86_64")),
        ("no boot code", mode("bios"), image("bios")),
        (
            "no EFI system partition",
            both(mode("uefi"), image("bios")),
            mode("bios"),
        ),
        (
            "must look like",
            address("192.0.2.7", MAC),
            address("192.0.2.7/32", MAC),
        ),
        (
            "is no port",
            address("192.0.2.7/24", "00:00:5e:00:53:02"),
            address("192.0.2.7/24", MAC),
        ),
        (
            "`no-raid`",
            both(volume(9, "c0"), json!({"raid_interface": "no-raid"})),
            volume(9, "c0"),
        ),
        (
            "only with UEFI",
            both(both(mode("bios"), image("bios")), volume(9, "software")),
            volume(9, "c0"),
        ),
        (
            "Ignition does not read the bond",
            json!({"network_data": bond(&dhcp), "request": {"first_boot": "ignition"}}),
            json!({"request": ignition}),
        ),
        (
            "the system UUID of another node",
            both(ipmi("bmc.example"), json!({"other": ipmi("192.0.2.1")})),
            json!({"port": MAC}),
        ),
        ("no port", ipmi("192.0.2.1"), json!({"port": MAC})),
    ]
}

#[tokio::test]
async fn each_refusal_of_a_plan_erases_nothing_and_its_nearest_sound_work_succeeds() {
    for (cause, mut case, correction) in refusals() {
        let (world, wanted) = site_of(case.clone()).await;
        let causes = deploy(&world, "one", wanted).await["causes"].to_string();
        assert!(causes.contains(cause), "{cause}: {causes}");
        let erases = |verb: &Verb| !matches!(verb, Verb::Manage | Verb::Inspect);
        assert!(!verbs(&world).iter().any(erases), "{cause}");

        replace_keys(&mut case, &correction);
        let (world, wanted) = site_of(case).await;
        assert_deployed(&world, "one", wanted).await;
    }
}

#[tokio::test]
async fn a_network_without_an_address_and_a_conductors_address_are_deployed() {
    // The conductor can have the address on a bridge that leads nowhere.
    let of_bridge = json!({"address": format!("{CONDUCTOR_ADDRESS}/24"), "vlan": 12});
    for (case, warning) in [
        (
            json!({"network_data": bond(&json!([]))}),
            "the system no address",
        ),
        (
            json!({"extra": {"static_address": of_bridge}}),
            "that of a conductor",
        ),
    ] {
        let (world, wanted) = site_of(case).await;
        let printed = assert_deployed(&world, "one", wanted).await;
        assert!(printed.contains(warning), "{printed}");
    }
}

#[tokio::test]
async fn a_machine_whose_disk_was_replaced_is_overwritten_with_a_warning() {
    let old = json!({"name": "/dev/sda", "serial": "old", "size": 5_u64 << 30});
    for (hints, warning) in [
        (json!({"serial": "new"}), "no inspected disk matches"),
        (
            json!({"name": "/dev/sda"}),
            "do not fit the inspected root disk",
        ),
    ] {
        let world = World::new();
        let node = world.node_after("one", &["manage", "adopt"]).await;
        set_inventory(&world, node, &json!({"disks": [old]}));
        set(&world, "one", "/properties/root_device", hints).await;
        let wanted = json!({"image": "https://h/uefi", "overwrite": true});
        let printed = assert_deployed(&world, "one", wanted).await;
        assert!(printed.contains(warning), "{printed}");
    }
}

#[tokio::test]
async fn a_spare_takes_the_address_of_an_unplugged_machine_that_last_ran() {
    let world = World::new();
    let dead = world.node_after("dead", &["manage", "adopt"]).await;
    world.power(dead, PowerState::On);
    let maintenance = world.put("/v1/nodes/dead/maintenance", json!({})).await;
    maintenance.expect(202);
    world.enroll("spare").await;
    for name in ["dead", "spare"] {
        set_address(&world, name, "192.0.2.7/24", None).await;
    }
    let printed = assert_deployed(&world, "spare", json!({"image": "https://h/one"})).await;
    assert!(printed.contains("static address: dead"), "{printed}");
}

#[tokio::test]
async fn two_pairs_with_direct_cables_are_deployed_with_equal_addresses() {
    let world = World::new();
    for (name, host) in [("a1", 2), ("a2", 3), ("b1", 2), ("b2", 3)] {
        world.enroll(name).await;
        set_address(&world, name, &format!("192.0.2.{host}/29"), None).await;
    }
    let wanted = json!({"image": "https://h/one"});
    let printed = assert_deployed(&world, "a1,a2,b1,b2", wanted).await;
    assert!(
        printed.contains("another node has its static address"),
        "{printed}"
    );
}

#[tokio::test]
async fn an_iso_file_is_deployed_with_one_warning_from_each_state() {
    use Verb::{Deploy, Done, Fail, Manage, Provide};
    for (steps, port) in [
        (&[][..], json!({})),
        (&[Manage, Done], json!({})),
        (&[Manage, Done, Provide, Fail], json!({})),
        (&[Manage, Done, Provide, Done], json!({})),
        (&[Manage, Done, Provide, Done], json!({"port": MAC})),
        (&[Manage, Done, Provide, Done, Deploy, Fail], json!({})),
    ] {
        let world = site_of(port).await.0;
        let node = world.cluster.state.read().nodes().next().expect("one").id;
        for &verb in steps {
            let step = NodeChange::Provision { verb, target: None };
            world.cluster.act(node, vec![step]);
        }
        let wanted = json!({"image": "https://h/iso", "overwrite": true});
        let printed = assert_deployed(&world, "one", wanted).await;
        let warnings = printed.matches("is an ISO file").count();
        assert_eq!(warnings, 1, "{steps:?}: {printed}");
    }
}
