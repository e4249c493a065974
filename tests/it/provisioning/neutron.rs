//! The lifecycle of a server in the networks of the simulated Neutron, driven by the real
//! `baremetal` client. `nova.rs` tests against the real OpenStack services.

use crate::support::{BATON, Client, Dev, eventually, exchange, get, machine, reaches};
use baton_openstack_sim::{PASSWORD, Simulator, USER};
use serde_json::{Value, json};

fn sections(cloud: &Simulator) -> String {
    format!(
        "[neutron]\nprovisioning_network = \"deploy\"\nprovisioning_network_security_groups = [\"agents\"]\n\
         [nova]\nauth_type = \"password\"\nauth_url = \"{}\"\nusername = \"{USER}\"\npassword = \"{PASSWORD}\"\nproject_name = \"service\"\n",
        cloud.auth_url()
    )
}

#[test]
#[ignore = "needs programs"]
fn a_machine_is_in_the_networks_of_its_tenant_and_in_no_others() {
    let runtime = tokio::runtime::Runtime::new().expect("threads");
    let cloud = runtime.block_on(Simulator::start(([127, 0, 0, 1], 0).into()));
    let cloud = cloud.expect("it listens");
    let [deploy, home, second] =
        ["deploy", "home", "second"].map(|name| cloud.network(name).to_string());
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start_with(2, data.path(), &["--step-delay", "200"]);
    dev.join_cloud("", &sections(&cloud));
    let mut client = Client::start(&dev, 1);
    let name = machine(&dev, "redfish");
    client.run(&[
        "node",
        "set",
        &name,
        "--network-interface",
        "neutron",
        "--boot-interface",
        "ipxe",
    ]);
    let send = |method: &str, path: &str, body: Value| {
        exchange(dev.api(1), method, path, &body.to_string()).expect(path)
    };
    let uuid = dev.nodes(1)[&name]["uuid"].clone();
    let link = json!({"switch_id": "02:00:00:00:00:aa", "port_id": "7"});
    let card =
        get(dev.api(1), &format!("/v1/ports?node={name}")).expect("ports")["ports"][0].take();
    let path = format!("/v1/ports/{}", card["uuid"].as_str().expect("a port"));
    client.run(&["node", "maintenance", "set", &name]);
    send(
        "PATCH",
        &path,
        json!([{"op": "add", "path": "/local_link_connection", "value": link}]),
    );
    client.run(&["node", "maintenance", "unset", &name]);
    let bound = || {
        Vec::from_iter(
            cloud
                .ports()
                .into_iter()
                .filter(|port| port["binding:host_id"] == uuid),
        )
    };
    let networks = || Vec::from_iter(bound().iter().map(|port| port["network_id"].clone()));
    let live = || {
        get(dev.admin(1), &format!("/admin/v1/nodes/{name}")).unwrap_or_default()["live"]
            .to_string()
    };

    let error = client.refused(&["node", "vif", "attach", &name, "mistyped"]);
    assert!(error.contains("Neutron has no port mistyped"), "{error}");
    // Nova attaches a VIF, and detaches it again if it takes another machine.
    let first = cloud.user_port(&home);
    for (verb, count) in [("attach", 1), ("detach", 0), ("attach", 1)] {
        client.run(&["node", "vif", verb, &name, &first]);
        let has_address = cloud.ports()[0]["mac_address"] == card["address"];
        assert_eq!((bound().len(), has_address), (count, count == 1), "{verb}");
        assert_eq!(cloud.ports()[0]["binding:profile"], json!({}));
    }

    // The machine is not started before its switch port is configured.
    cloud.fault(|faults| faults.switches_wait = true);
    client.run(&["node", "deploy", &name]);
    eventually("the reason", || {
        live()
            .contains("Neutron has not set the switch")
            .then_some(())
    });
    assert_eq!(dev.machine(&name)["power"], "off");
    assert_eq!(networks(), [&*deploy]);
    let port = bound().remove(0);
    assert_eq!(port["security_groups"], json!(["agents"]));
    let options = port["extra_dhcp_opts"].to_string();
    assert!(
        options.contains("/boot.ipxe") && options.contains("snponly.efi"),
        "{options}"
    );
    cloud.revoke_tokens();
    cloud.fault(|faults| faults.switches_wait = false);
    let event = json!({"event": "network.bind_port", "port_id": port["id"], "mac_address": card["address"], "status": "ACTIVE"});
    send("POST", "/v1/events", json!({"events": [event]}));
    assert!(live().contains("Neutron reports its port"), "{}", live());
    reaches(&dev, 1, &name, "active");
    assert_eq!(networks(), [&*home]);

    // Attach a second network to the running instance. This is refused while the only free NIC is
    // in another physical network. It succeeds with a port group (bond) that has no MAC address of
    // its own.
    let add = |number: u8, network: &str, group: &Value| {
        let port = json!({
            "node_uuid": uuid, "address": format!("02:00:00:00:01:0{number}"), "local_link_connection": link,
            "physical_network": network, "portgroup_uuid": group, "pxe_enabled": false,
        });
        send("POST", "/v1/ports", port);
    };
    let vif = cloud.user_port(&second);
    add(1, "storage", &Value::Null);
    let error = client.refused(&["node", "vif", "attach", &name, &vif]);
    assert!(error.contains("in the physical network racks"), "{error}");
    let group = json!({"node_uuid": uuid, "mode": "802.3ad", "properties": {"miimon": 100}});
    let group = send("POST", "/v1/portgroups", group);
    client.run(&["node", "maintenance", "set", &name]);
    add(2, "racks", &group["uuid"]);
    add(3, "racks", &group["uuid"]);
    client.run(&["node", "maintenance", "unset", &name]);
    client.run(&["node", "vif", "attach", &name, &vif]);
    assert_eq!(networks(), [&*home, &*second]);
    let profile = bound()[1]["binding:profile"].take();
    assert_eq!(profile["local_link_information"], json!([link, link]));
    assert_eq!(profile["local_group_information"]["bond_mode"], "802.3ad");
    assert_eq!(
        profile["local_group_information"]["bond_properties"],
        json!({"bond_miimon": 100})
    );
    client.run(&["node", "vif", "detach", &name, &vif]);
    assert_eq!(networks(), [&*home]);

    for (verb, state) in [
        (&["rebuild"][..], "active"),
        (&["rescue", "--rescue-password", "let me in"], "rescue"),
        (&["unrescue"], "active"),
    ] {
        client.run(&[&["node"], verb, &[&name]].concat());
        reaches(&dev, 1, &name, state);
        assert_eq!(networks(), [&*home], "{verb:?}");
    }
    let steps = r#"[{"interface": "deploy", "step": "unheard_of", "args": {}, "priority": 70}]"#;
    client.run(&["node", "rebuild", &name, "--deploy-steps", steps]);
    reaches(&dev, 1, &name, "deploy failed");
    eventually("the clean-up", || bound().is_empty().then_some(()));
    client.run(&["node", "undeploy", &name]);
    reaches(&dev, 1, &name, "available");
    assert_eq!(cloud.ports().len(), 2, "the ports of the user stay");
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn refusals_of_neutron_end_the_work_and_its_ports_follow_the_records() {
    let runtime = tokio::runtime::Runtime::new().expect("threads");
    let cloud = runtime.block_on(Simulator::start(([127, 0, 0, 1], 0).into()));
    let cloud = cloud.expect("it listens");
    let [deploy, home] = ["deploy", "home"].map(|name| cloud.network(name).to_string());
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start_with(
        2,
        data.path(),
        &["--step-delay", "200", "--conductors", "1"],
    );
    dev.join_cloud("", &sections(&cloud));
    let name = machine(&dev, "redfish");
    let node = format!("/v1/nodes/{name}");
    let send = |method: &str, path: &str, body: Value| {
        let response = exchange(dev.api(1), method, path, &body.to_string());
        response.unwrap_or_else(|| panic!("{method} {path} {body} was refused"))
    };
    let set = |path: &str, field: &str, value: Value| {
        send(
            "PATCH",
            path,
            json!([{"op": "add", "path": field, "value": value}]),
        );
    };
    let provision = |body: Value| send("PUT", &format!("{node}/states/provision"), body);
    let fails = |expected: &str| {
        provision(json!({"target": "active"}));
        let error = reaches(&dev, 1, &name, "deploy failed")["last_error"].to_string();
        assert!(
            error.contains(expected) && dev.logs().contains(expected),
            "{error}"
        );
    };
    let card = get(dev.api(1), &format!("{node}/ports")).expect("ports")["ports"][0].take();
    let port = format!("/v1/ports/{}", card["uuid"].as_str().expect("a port"));
    set(&node, "/maintenance", true.into());
    set(&node, "/network_interface", "neutron".into());
    set(&node, "/boot_interface", "redfish-virtual-media".into());
    set(
        &port,
        "/local_link_connection",
        json!({"switch_id": "02:00:00:00:00:aa", "port_id": "7"}),
    );
    // A boot from virtual media needs no port with `pxe_enabled`.
    set(&port, "/pxe_enabled", false.into());
    set(&node, "/maintenance", false.into());

    let rival = json!({"port": {"network_id": deploy, "mac_address": card["address"]}});
    let occupy_address = || cloud.neutron("POST", "ports", &rival)["port"]["id"].take();
    let rival = occupy_address();
    fails("The mac address is in use");
    // Make the conflicting port look like one that a deleted node has left behind.
    let rival = format!("ports/{}", rival.as_str().expect("an id"));
    drop(cloud.neutron(
        "PUT",
        &rival,
        &json!({"port": {"device_owner": "baremetal:none"}}),
    ));
    fails("the node has no VIF");

    let vif = cloud.user_port(&home);
    let vif_now = || cloud.neutron("GET", &format!("ports/{vif}"), &Value::Null)["port"].take();
    set(&node, "/maintenance", true.into());
    set(&node, "/network_interface", "flat".into());
    set(&node, "/maintenance", false.into());
    send("POST", &format!("{node}/vifs"), json!({"id": vif}));
    provision(json!({"target": "active"}));
    reaches(&dev, 1, &name, "active");
    // During a service, the machine keeps the Neutron port of its instance and needs no port in the
    // provisioning network. So it does not matter that another port there has the machine's MAC
    // address.
    occupy_address();
    let steps = json!([{"interface": "deploy", "step": "burnin_cpu"}]);
    provision(json!({"target": "service", "service_steps": steps}));
    reaches(&dev, 1, &name, "active");

    set(&node, "/maintenance", true.into());
    set(&port, "/address", "02:00:00:00:ff:ff".into());
    assert_eq!(vif_now()["mac_address"], "02:00:00:00:ff:ff");
    assert_eq!(vif_now()["binding:host_id"], dev.nodes(1)[&name]["uuid"]);
    // With a profile, a driver of Neutron would change the switch.
    assert_eq!(vif_now()["binding:profile"], json!({}));
    dev.stop();
}

/// The nodes are imported from a second baton instead of Ironic, because Ironic cannot attach a VIF
/// without a Neutron.
#[test]
fn a_node_that_is_imported_keeps_its_vifs() {
    let data = tempfile::tempdir().expect("a directory");
    let [old, new] = ["old", "new"]
        .map(|name| Dev::start_with(1, &data.path().join(name), &["--conductors", "1"]));
    let post = |path: &str, body: Value| {
        exchange(old.api(1), "POST", path, &body.to_string()).expect(path)
    };
    let node = post(
        "/v1/nodes",
        json!({"name": "moved", "driver": "ipmi", "network_interface": "flat"}),
    );
    let [_, second] = [1, 2].map(|number| {
        post(
            "/v1/ports",
            json!({"node_uuid": node["uuid"], "address": format!("02:00:00:00:01:0{number}")}),
        )
    });
    post(
        "/v1/nodes/moved/vifs",
        json!({"id": "its-vif", "port_uuid": second["uuid"]}),
    );
    let line = format!(
        "import http://127.0.0.1:{} --admin 127.0.0.1:{} --move moved",
        old.api(1),
        new.admin(1)
    );
    let ended = std::process::Command::new(BATON)
        .args(line.split(' '))
        .status();
    assert!(ended.expect("it runs").success());
    let port = get(
        new.api(1),
        &format!("/v1/ports/{}", second["uuid"].as_str().expect("a UUID")),
    );
    assert_eq!(
        port.expect("it came along")["internal_info"]["tenant_vif_port_id"],
        "its-vif"
    );
}
