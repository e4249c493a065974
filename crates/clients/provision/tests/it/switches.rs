//! Tests setting the VLANs of switch ports, against a RESTCONF server that validates all data with
//! the OpenConfig models.

#[path = "../switch/peer.rs"]
mod peer;

use baton_config::sections::NetworkingSection;
use baton_model::machine::Network::{Instance, Nothing, Ramdisk};
use baton_model::machine::ProvisionError;
use baton_model::node::provision::ProvisionState;
use baton_provision::switch::{Machine, Switches};
use peer::{Peer, access, port};
use serde_json::{Value, json};
use std::time::Duration;

fn options(peer: &Peer, more: &str) -> NetworkingSection {
    NetworkingSection {
        switch_config_file: Some(peer.file(more)),
        allowed_vlans: "10-19,100-199".parse().unwrap(),
        provisioning_network: "access/native_vlan=10".parse().ok(),
        cleaning_network: "access/native_vlan=11".parse().ok(),
        ..NetworkingSection::default()
    }
}

fn open(peer: &Peer, more: &str) -> Switches {
    Switches::open(&options(peer, more)).unwrap()
}

fn tenant(vlan: u16) -> Value {
    json!({"mode": "access", "native_vlan": vlan})
}

/// Returns a machine that is cabled to these switch ports, with an instance in VLAN 100.
fn machine(numbers: &[u8]) -> Machine {
    Machine {
        state: ProvisionState::Deploying,
        driver_info: json!({}),
        ports: numbers.iter().map(|n| port(*n, &tenant(100))).collect(),
    }
}

#[track_caller]
fn fails(result: Result<(), ProvisionError>, expected: &str) {
    let failure = result.unwrap_err();
    assert!(
        failure.is_final && failure.text.contains(expected),
        "{failure:?}"
    );
}

#[track_caller]
fn waits(result: Result<(), ProvisionError>, expected: &str) {
    let failure = result.unwrap_err();
    assert!(
        !failure.is_final && failure.text.contains(expected),
        "{failure:?}"
    );
}

#[tokio::test]
#[ignore = "needs programs"]
async fn ports_have_the_vlans_that_are_wanted_and_no_others() {
    let mut peer = Peer::start();
    let switches = open(&peer, "");
    let trunk = json!({"mode": "trunk", "native_vlan": 100, "allowed_vlans": [102, 101]});
    let mut machine = machine(&[1]);
    machine.ports[0]["local_link_connection"]["network_type"] = "unmanaged".into();
    machine
        .ports
        .extend([port(2, &trunk), port(3, &Value::Null), json!({})]);
    let trunk =
        json!({"interface-mode": "TRUNK", "native-vlan": 100, "trunk-vlans": [100, 101, 102]});
    for dialect in ["none", "bare"] {
        peer.inject(dialect);
        for (wanted, second, third) in [
            (Ramdisk, access(10), 10),
            (Instance, trunk.clone(), 999),
            (Nothing, access(999), 999),
        ] {
            switches.connect(&machine, wanted).await.unwrap();
            let report = peer.report();
            assert_eq!(report["Eth1/1"], access(1));
            assert_eq!(report["Eth1/2"], second);
            assert_eq!(report["Eth1/3"], access(third));
            switches.connect(&machine, wanted).await.unwrap();
            assert_eq!(peer.report()["writes"], report["writes"]);
        }
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_root_of_the_api_is_the_one_that_the_switch_names_or_the_usual_one() {
    let mut peer = Peer::start();
    for (dialect, wanted, vlan) in [("moved", Instance, 100), ("bare", Nothing, 999)] {
        peer.inject(dialect);
        let switches = open(&peer, "");
        switches.connect(&machine(&[1]), wanted).await.unwrap();
        assert_eq!(peer.report()["Eth1/1"], access(vlan));
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn sonic_gets_the_untagged_vlan_of_a_trunk_as_access_vlan() {
    let mut peer = Peer::start();
    peer.inject("sonic");
    let trunk = |allowed: &[u16]| Machine {
        ports: vec![port(
            1,
            &json!({"mode": "trunk", "native_vlan": 100, "allowed_vlans": allowed}),
        )],
        ..machine(&[])
    };
    fails(
        open(&peer, "").connect(&trunk(&[101]), Instance).await,
        "but the port now has",
    );
    let switches = open(&peer, "trunk_uses_access_vlan = true");
    for allowed in [&[100, 101][..], &[101], &[100]] {
        switches.connect(&trunk(allowed), Instance).await.unwrap();
    }
    let tagged = json!({"interface-mode": "TRUNK", "access-vlan": 100, "trunk-vlans": [101]});
    assert_eq!(
        peer.report()["writes"].as_array().unwrap()[1..],
        [tagged, access(100)]
    );
}

#[tokio::test]
#[ignore = "needs programs"]
async fn work_has_its_network_and_a_node_may_name_its_own() {
    use ProvisionState::{Cleaning, Rescuing};
    let mut peer = Peer::start();
    // The configuration gives no MAC address for the switch, so baton finds the switch by its name
    // in `switch_info`.
    let switches = open(&peer, "mac_address =");
    let mut machine = machine(&[1]);
    machine.ports[0]["local_link_connection"]["switch_info"] = "leaf1".into();
    for (state, wanted, key, own, vlan) in [
        (Cleaning, Ramdisk, "rescuing_network", 12, 11),
        (Cleaning, Ramdisk, "cleaning_network", 12, 12),
        (Rescuing, Ramdisk, "cleaning_network", 12, 10),
        (Cleaning, Nothing, "idle_network", 13, 13),
        // VLAN 5 is not in `allowed_vlans`, but the machine must leave its network regardless. It
        // goes to the switch's `native_vlan`, 999.
        (Cleaning, Nothing, "idle_network", 5, 999),
    ] {
        machine.state = state;
        machine.driver_info = json!({key: format!("access/native_vlan={own}")});
        switches.connect(&machine, wanted).await.unwrap();
        assert_eq!(peer.report()["Eth1/1"], access(vlan));
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_port_group_sets_its_link_aggregation() {
    let mut peer = Peer::start();
    let (switches, mut machine) = (open(&peer, ""), machine(&[7, 8]));
    fails(
        switches.connect(&machine, Instance).await,
        "in no port group",
    );
    for port in &mut machine.ports {
        port["portgroup_uuid"] = "one".into();
    }
    switches.connect(&machine, Instance).await.unwrap();
    machine.ports[1]["extra"]["switchport"] = tenant(101);
    fails(switches.connect(&machine, Instance).await, "need the same");
    assert_eq!(peer.report()["Po1"], access(100));
    assert_eq!(peer.report()["writes"], json!([access(100)]));
}

#[tokio::test]
#[ignore = "needs programs"]
async fn wrong_records_are_refused_before_the_switch_is_asked() {
    let mut peer = Peer::start();
    let switches = open(&peer, "");
    let own = "/extra/switchport";
    for (place, value, expected) in [
        (own, tenant(200), "VLAN 200 is not in allowed_vlans"),
        (
            own,
            json!({"mode": "trunk", "allowed_vlans": [100, 5]}),
            "VLAN 5 is not",
        ),
        (own, json!({"mode": "trunk"}), "needs allowed_vlans"),
        (own, tenant(5000), "from 1 to 4094"),
        (own, json!({"vlan": 100}), "no other keys"),
        ("/local_link_connection", json!({}), "needs switch_id"),
        (
            "/local_link_connection/switch_id",
            json!("00:53:00:00:00:01"),
            "no switch in",
        ),
        (
            "/local_link_connection/port_id",
            json!("x".repeat(256)),
            "1 to 255",
        ),
    ] {
        let mut machine = machine(&[1, 2]);
        *machine.ports[1].pointer_mut(place).unwrap() = value;
        fails(switches.connect(&machine, Ramdisk).await, expected);
    }
    let mut machine = machine(&[1]);
    for list in ["allowed_vlans = 10", "allowed_vlans ="] {
        fails(
            open(&peer, list).connect(&machine, Instance).await,
            "VLAN 100",
        );
    }
    for key in ["provisioning_network", "idle_network"] {
        machine.driver_info = json!({key: "access/native_vlan=5"});
        fails(switches.connect(&machine, Ramdisk).await, "VLAN 5");
    }
    assert_eq!(peer.report()["requests"], 0);
}

#[tokio::test]
#[ignore = "needs programs"]
async fn unknown_ports_keep_no_other_port_in_its_network() {
    let mut peer = Peer::start();
    let mut machine = machine(&[1, 42, 2]);
    machine.ports[0]["local_link_connection"]["switch_id"] = "00:53:00:00:00:01".into();
    let expected = "port Eth1/42 of switch leaf1: the switch has no such";
    fails(open(&peer, "").connect(&machine, Nothing).await, expected);
    assert_eq!(peer.report()["Eth1/2"], access(999));
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_login_is_tried_once_and_only_at_a_trusted_switch() {
    let mut peer = Peer::start();
    let machine = machine(&[1, 2, 3]);
    fails(
        open(&peer, "cafile =").connect(&machine, Instance).await,
        "cafile",
    );
    let switches = open(&peer, "cafile =\ninsecure = true\npassword = wrong");
    for _ in 0..2 {
        fails(
            switches.connect(&machine, Instance).await,
            "refused the login",
        );
    }
    assert_eq!(peer.report()["requests"], 1);
}

#[tokio::test]
#[ignore = "needs programs"]
async fn work_waits_for_what_may_pass_and_fails_at_the_rest() {
    let mut peer = Peer::start();
    let (switches, machine) = (open(&peer, ""), machine(&[1]));
    let connect = || switches.connect(&machine, Instance);
    peer.inject("locked");
    waits(connect().await, "locked, try again with Basic ***");
    peer.inject("lock-denied");
    waits(connect().await, "it is lock-denied");
    peer.inject("data-missing");
    fails(connect().await, "it is data-missing");
    peer.inject("half");
    waits(connect().await, "not valid JSON");
    peer.inject("huge");
    fails(connect().await, "more than");
    peer.inject("forgets");
    fails(connect().await, "accepted access/native_vlan=100, but");
    peer.inject("none");
    connect().await.unwrap();
    drop(peer);
    waits(connect().await, "no answer from 127.0.0.1");
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_silent_switch_gets_one_connection_and_is_tried_again() {
    let mut peer = Peer::start();
    let mut options = options(&peer, "");
    options.timeout = Duration::from_secs(3);
    let (switches, machine) = (Switches::open(&options).unwrap(), machine(&[1, 2, 3]));
    peer.inject("silent");
    waits(switches.connect(&machine, Instance).await, "within 3 s");
    assert_eq!(peer.inject("none")["requests"], 1);
    while let Err(failure) = switches.connect(&machine, Instance).await {
        assert!(!failure.is_final, "{failure:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(peer.report()["Eth1/3"], access(100));
}

#[test]
#[ignore = "needs programs"]
fn a_wrong_file_is_refused_with_the_cause() {
    let peer = Peer::start();
    for (line, expected) in [
        ("device_type = netmiko_cisco_ios", "enable RESTCONF"),
        ("pasword = s3cr$t", "[switch:leaf1] pasword is unknown"),
        ("s3cr$t", "expected `option = value`"),
        ("password =", "needs username and password"),
        ("address = https://leaf1", "needs an address"),
        ("native_vlan =", "needs native_vlan"),
        ("native_vlan = 4095", "out of range"),
        ("persist = true", "not supported"),
        ("[leaf2]\nport = 1", "[switch:NAME]"),
        (
            "[switch:leaf2]\nmac_address = 00-53-00-0a-0a-0a",
            "as leaf1",
        ),
    ] {
        let error = Switches::open(&options(&peer, line)).err().expect(line);
        assert!(
            error.contains(expected) && !error.contains("s3cr"),
            "{error}"
        );
    }
}
