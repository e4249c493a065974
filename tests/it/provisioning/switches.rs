//! Networks without Neutron: baton changes the VLAN of a switch port when the provision state of a
//! simulated machine changes.

#[path = "../../../crates/clients/provision/tests/switch/peer.rs"]
mod peer;

use crate::support::{Client, Dev, eventually, exchange, get, machine, reaches};
use peer::{Peer, access, port};
use serde_json::json;
use std::path::Path;

#[test]
#[ignore = "needs programs"]
fn the_vlan_follows_a_deployment_and_the_node_waits_for_its_switch() {
    let mut switch = Peer::start();
    let data = tempfile::tempdir().expect("a directory");
    let arguments = ["--conductors", "1", "--step-delay", "200"];
    let mut dev = Dev::start_with(2, data.path(), &arguments);
    let mut client = Client::start(&dev, 1);
    let name = machine(&dev, "redfish");
    let (command, file) = (dev.terminate(1), switch.file(""));
    let variables = [
        (
            "BATON__DEFAULT__ENABLED_NETWORK_INTERFACES",
            Path::new("noop,flat,ironic-networking"),
        ),
        (
            "BATON__IRONIC_NETWORKING__PROVISIONING_NETWORK",
            Path::new("access/native_vlan=10"),
        ),
        ("BATON__IRONIC_NETWORKING__SWITCH_CONFIG_FILE", &file),
    ];
    dev.restart_with(&command, &variables);
    let live = || get(dev.admin(1), &format!("/admin/v1/nodes/{name}"));
    eventually("the conductor", || {
        live().filter(|node| node["live"].is_object())
    });
    client.run(&[
        "node",
        "set",
        &name,
        "--network-interface",
        "ironic-networking",
    ]);
    let mut port = port(1, &json!({"mode": "access", "native_vlan": 100}));
    port["node_uuid"] = dev.nodes(1)[&name]["uuid"].clone();
    exchange(dev.api(1), "POST", "/v1/ports", &port.to_string()).expect("it is created");

    switch.inject("locked");
    client.run(&["node", "deploy", &name]);
    let reason = "port Eth1/1 of switch leaf1: the switch answered 409";
    eventually("the reason", || {
        live().filter(|node| node.to_string().contains(reason))
    });
    assert_eq!(dev.machine(&name)["power"], "off");
    switch.inject("none");
    reaches(&dev, 1, &name, "active");
    assert_eq!(switch.report()["Eth1/1"], access(100));

    client.run(&["node", "set", &name, "--automated-clean"]);
    client.run(&["node", "undeploy", &name]);
    reaches(&dev, 1, &name, "available");
    let vlans = [10, 100, 999, 10, 999].map(access);
    assert_eq!(switch.report()["writes"], json!(vlans));
    dev.stop();
}
