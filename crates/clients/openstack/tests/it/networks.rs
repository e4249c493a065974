//! Tests of how `NeutronClient` connects machines to networks, against the simulated Neutron.

use super::simulator;
use baton_config::sections::NeutronSection;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::machine::{ProvisionError, Tenant};
use baton_model::port::network::{
    Bond, Card, Connection, Loader, NetworkBoot, Networks as _, RamdiskNetwork, Vif,
};
use baton_model::secret::Secret;
use baton_openstack::{ComputeOptions, NeutronClient, ServiceLogin};
use baton_openstack_sim::{PASSWORD, Simulator, USER};
use serde_json::{Value, json};
use uuid::Uuid;

const MAC: &str = "52:54:00:00:00:01";

/// The only other node that exists.
const NEIGHBOUR: NodeId = NodeId(Uuid::from_u128(8));

struct Client(NeutronClient);

impl Client {
    async fn connect(&self, request: Connection) -> Result<(), ProvisionError> {
        let node = request.node;
        self.0
            .connect(request, &|id| [node, NEIGHBOUR].contains(&id))
            .await
    }
}

fn client(simulator: &Simulator) -> Client {
    let section = NeutronSection {
        auth_type: Some("password".into()),
        auth_url: Some(simulator.auth_url()),
        username: Some(USER.into()),
        password: Some(Secret::new(PASSWORD.to_owned())),
        project_name: Some("service".into()),
        ..NeutronSection::default()
    };
    let options = ComputeOptions::from_login(&section.login()).expect("sound");
    Client(NeutronClient::new(
        ServiceLogin::new(options).expect("no files"),
    ))
}

fn card() -> Card {
    Card {
        address: Some(MAC.into()),
        ..Card::default()
    }
}

fn connection(ramdisk: Option<&str>, vif: Option<&str>, has_instance: bool) -> Connection {
    Connection {
        node: NodeId(Uuid::from_u128(7)),
        ramdisk: ramdisk.map(|network| RamdiskNetwork {
            network: network.into(),
            tenant: Tenant::default(),
            security_groups: Vec::new(),
            cards: vec![card()],
            extra_cards: Vec::new(),
            dhcpv6_addresses: 4,
        }),
        vifs: Vec::from_iter(vif.map(|id| Vif {
            id: id.into(),
            card: card(),
            bond: None,
            is_wanted: has_instance,
        })),
        checks_vifs: false,
        leaves_all: ramdisk.is_none() && !has_instance,
        boot: None,
        awaits_switch: false,
    }
}

/// Returns the `device_owner`, network and host of each Neutron port that has the machine's MAC
/// address.
fn of_machine(simulator: &Simulator) -> Vec<(Value, Value, Value)> {
    let ports = simulator.ports().into_iter();
    let own = ports.filter(|port| port["mac_address"] == MAC);
    own.map(|port| {
        let [owner, network, host] = ["device_owner", "network_id", "binding:host_id"];
        (
            port[owner].clone(),
            port[network].clone(),
            port[host].clone(),
        )
    })
    .collect()
}

#[tokio::test]
async fn a_machine_goes_from_network_to_network_and_leaves_nothing_behind() {
    let simulator = simulator().await;
    let [racks, cleaning] = ["racks", "cleaning"].map(|name| simulator.network(name).to_string());
    let client = client(&simulator);
    let user = simulator.user_port(&racks);
    let node = NodeId(Uuid::from_u128(7)).to_string();
    // Ramdisk and instance use the same network, in which a MAC address must be unique. Each
    // request is sent twice, as happens when another conductor takes over the node and repeats the
    // step.
    for _ in 0..2 {
        client
            .connect(connection(Some("racks"), Some(&user), false))
            .await
            .expect("the ramdisk");
        assert_eq!(
            of_machine(&simulator),
            [(
                "baremetal:none".into(),
                racks.clone().into(),
                node.clone().into()
            )]
        );
    }
    for _ in 0..2 {
        client
            .connect(connection(None, Some(&user), true))
            .await
            .expect("the instance");
        assert_eq!(
            of_machine(&simulator),
            [(
                "compute:nova".into(),
                racks.clone().into(),
                node.clone().into()
            )]
        );
    }
    client
        .connect(connection(Some(&cleaning), Some(&user), false))
        .await
        .expect("cleaning");
    assert_eq!(of_machine(&simulator).len(), 1);
    client
        .connect(connection(None, None, false))
        .await
        .expect("none");
    assert_eq!(of_machine(&simulator), []);
    assert_eq!(simulator.ports().len(), 1, "the port of the user stays");
}

#[tokio::test]
async fn missing_resources_are_final_errors_and_outages_are_not() {
    let simulator = simulator().await;
    let _ = (simulator.network("twice"), simulator.network("twice"));
    let client = client(&simulator);
    let gone = Uuid::from_u128(1).to_string();
    for (request, expected) in [
        (
            connection(Some("nowhere"), None, false),
            "no network nowhere",
        ),
        (
            connection(Some("twice"), None, false),
            "2 networks of the name twice",
        ),
        (connection(None, Some(&gone), true), "no port 00000000"),
    ] {
        let error = client.connect(request).await.expect_err(expected);
        assert!(
            error.is_final && error.text.contains(expected),
            "{}",
            error.text
        );
    }
    assert_eq!(
        client.connect(connection(None, Some(&gone), false)).await,
        Ok(())
    );
    simulator.revoke_tokens();
    assert_eq!(client.connect(connection(None, None, false)).await, Ok(()));
    simulator.fault(|faults| faults.down = true);
    let error = client
        .connect(connection(None, None, false))
        .await
        .expect_err("down");
    assert!(!error.is_final, "{}", error.text);
}

#[tokio::test]
async fn an_unlisted_port_is_freed_and_a_truncated_response_is_an_error() {
    let simulator = simulator().await;
    let user = simulator.user_port(&simulator.network("racks").to_string());
    let client = client(&simulator);
    assert_eq!(
        client.connect(connection(None, Some(&user), true)).await,
        Ok(())
    );
    simulator.fault(|faults| faults.half_answers = true);
    let error = client
        .connect(connection(None, None, false))
        .await
        .expect_err("half");
    assert!(
        !error.is_final && error.text.contains("incomplete"),
        "{error}"
    );
    simulator.fault(|faults| faults.half_answers = false);
    assert_eq!(client.connect(connection(None, None, false)).await, Ok(()));
    assert_eq!(of_machine(&simulator), []);
    assert_eq!(simulator.ports()[0]["binding:host_id"], "");
}

#[tokio::test]
async fn a_ramdisk_needs_one_card_that_can_be_bound() {
    let simulator = simulator().await;
    let racks = simulator.network("racks").to_string();
    let client = client(&simulator);
    let mut request = Connection {
        awaits_switch: true,
        ..connection(Some(&racks), None, false)
    };
    let error = client
        .connect(request.clone())
        .await
        .expect_err("no switch");
    assert!(
        error.is_final && error.text.contains("local_link_connection"),
        "{error}"
    );
    request.ramdisk.as_mut().expect("it has").cards.push(Card {
        address: Some("52:54:00:00:00:02".into()),
        links: vec![Json::parse(r#"{"port_id": "7"}"#).expect("JSON")],
        ..Card::default()
    });
    assert_eq!(client.connect(request).await, Ok(()));
}

#[tokio::test]
async fn a_node_of_a_project_gets_no_port_of_another_one() {
    let simulator = simulator().await;
    let user = simulator.user_port(&simulator.network("racks").to_string());
    let client = client(&simulator);
    let find =
        |vif: &str, project: &str| client.0.find_vif(vif.into(), Tenant(vec![project.into()]));
    assert_eq!(find(&user, "tenant").await, Ok(vec!["racks".into()]));
    for (vif, project) in [(&*user, "other"), (&format!("{user}?a b"), "tenant")] {
        let error = find(vif, project).await.expect_err(vif);
        assert!(
            error.is_final && error.text.contains("has no port"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_ramdisk_gets_no_port_in_a_network_of_another_project() {
    let simulator = simulator().await;
    let id = simulator.network("private").to_string();
    let client = client(&simulator);
    let connect = |network: &str, project: &str| {
        let mut request = connection(Some(network), None, false);
        request.ramdisk.as_mut().expect("it has").tenant = Tenant(vec![project.into()]);
        client.connect(request)
    };
    for network in ["private", &id] {
        let error = connect(network, "other").await.expect_err(network);
        assert!(
            error.is_final && error.text.contains("has no network"),
            "{error}"
        );
        assert!(of_machine(&simulator).is_empty());
    }
    assert_eq!(connect("private", "tenant").await, Ok(()));
    assert_eq!(of_machine(&simulator).len(), 1);
}

/// Creates a resource in the network service, and returns its id.
fn create(simulator: &Simulator, kind: &str, fields: &Value) -> String {
    let created = simulator.neutron("POST", &format!("{kind}s"), &json!({kind: fields}));
    created[kind]["id"].as_str().expect("an id").to_owned()
}

/// A port that is active on a host.
fn bound(network: &str, owner: &str, host: &str, kind: &str) -> Value {
    json!({
        "network_id": network, "device_owner": owner, "device_id": "an instance", "binding:host_id": host,
        "binding:vnic_type": kind, "binding:profile": {"local_link_information": [{}]},
    })
}

fn deleted_node() -> String {
    Uuid::from_u128(9).to_string()
}

#[tokio::test]
async fn ramdisk_ports_of_ironic_or_of_a_deleted_node_are_not_in_the_way() {
    for has_instance in [false, true] {
        let simulator = simulator().await;
        let networks = ["racks", "cleaning"].map(|name| simulator.network(name).to_string());
        for network in &networks {
            let mut port = bound(network, "baremetal:none", &deleted_node(), "baremetal");
            port["mac_address"] = MAC.into();
            create(&simulator, "port", &port);
        }
        let user = simulator.user_port(&networks[0]);
        let request = connection(
            (!has_instance).then_some("racks"),
            Some(&user),
            has_instance,
        );
        let node = request.node.to_string();
        assert_eq!(client(&simulator).connect(request).await, Ok(()));
        let ports = of_machine(&simulator);
        assert!(ports.len() == 1 && ports[0].2 == node, "{ports:?}");
    }
}

#[tokio::test]
async fn an_address_that_another_port_needs_is_a_final_refusal_that_names_the_port() {
    for (owner, host, has_instance) in [
        ("compute:nova", deleted_node(), false),
        ("compute:nova", deleted_node(), true),
        ("baremetal:none", NEIGHBOUR.to_string(), false),
    ] {
        let simulator = simulator().await;
        let racks = simulator.network("racks").to_string();
        let mut port = bound(&racks, owner, &host, "baremetal");
        port["mac_address"] = MAC.into();
        let (other, user) = (
            create(&simulator, "port", &port),
            simulator.user_port(&racks),
        );
        let request = connection(
            (!has_instance).then_some("racks"),
            Some(&user),
            has_instance,
        );
        let error = client(&simulator).connect(request).await.expect_err(owner);
        let names_both =
            error.text.contains("mac address is in use") && error.text.contains(&other);
        assert!(error.is_final && names_both, "{error:?}");
        let of_ironic = format!("Failed to update MAC address on Neutron port {user}");
        assert_eq!(error.text.contains(&of_ironic), has_instance, "{error}");
        assert_eq!(
            of_machine(&simulator),
            [(owner.into(), racks.into(), host.into())]
        );
    }
}

#[tokio::test]
async fn a_vif_is_taken_from_a_deleted_node_and_one_in_use_is_refused_before_the_ramdisk_boots() {
    for (host, kind, is_free) in [
        (deleted_node(), "baremetal", true),
        (NEIGHBOUR.to_string(), "baremetal", false),
        ("hypervisor".to_owned(), "normal", false),
    ] {
        let simulator = simulator().await;
        let racks = simulator.network("racks").to_string();
        let vif = create(
            &simulator,
            "port",
            &bound(&racks, "compute:nova", &host, kind),
        );
        let deployment = Connection {
            checks_vifs: true,
            ..connection(Some("racks"), Some(&vif), false)
        };
        for request in [deployment, connection(None, Some(&vif), true)] {
            match client(&simulator).connect(request).await {
                Ok(()) => assert!(is_free, "{host}"),
                Err(error) => assert!(
                    !is_free && error.is_final && error.text.contains("another host"),
                    "{error:?}"
                ),
            }
        }
        assert_eq!(simulator.ports()[0]["binding:host_id"] != host, is_free);
        assert_eq!(of_machine(&simulator).len(), usize::from(is_free));
    }
}

#[tokio::test]
async fn a_vif_in_a_routed_network_fits_the_segment_of_its_address_only() {
    let simulator = simulator().await;
    let network = simulator.network("routed").to_string();
    let segment = create(
        &simulator,
        "segment",
        &json!({"network_id": network, "physical_network": "right"}),
    );
    let without_address = simulator.user_port(&network);
    let subnet = json!({"network_id": network, "segment_id": segment, "ip_version": 4});
    let ips = json!([{"subnet_id": create(&simulator, "subnet", &subnet)}]);
    let with_address = json!({"network_id": network, "fixed_ips": ips});
    let with_address = create(&simulator, "port", &with_address);
    let client = client(&simulator);
    let find = |vif: String| client.0.find_vif(vif.into(), Tenant::default());
    assert_eq!(find(with_address).await, Ok(vec!["right".into()]));
    assert_eq!(
        find(without_address).await,
        Ok(vec!["racks".into(), "right".into()])
    );
}

#[tokio::test]
async fn a_card_gets_an_address_for_each_stage_with_stateful_dhcpv6_and_an_extra_card_gets_none() {
    for (version, mode, count) in [
        (6, Some("dhcpv6-stateful"), 4),
        (6, Some("slaac"), 1),
        (4, None, 1),
    ] {
        let simulator = simulator().await;
        let network = simulator.network("racks").to_string();
        create(
            &simulator,
            "subnet",
            &json!({"network_id": network, "ip_version": version, "ipv6_address_mode": mode}),
        );
        let mut request = connection(Some("racks"), None, false);
        request
            .ramdisk
            .as_mut()
            .expect("it has")
            .extra_cards
            .push(Card {
                address: Some("52:54:00:00:00:02".into()),
                ..Card::default()
            });
        let client = client(&simulator);
        assert_eq!(client.connect(request.clone()).await, Ok(()));
        let ports = simulator.ports();
        let counts = ports
            .iter()
            .map(|port| port["fixed_ips"].as_array().map(Vec::len));
        assert_eq!(Vec::from_iter(counts), [Some(count), Some(0)], "{mode:?}");
        assert_eq!(client.connect(request).await, Ok(()));
        assert_eq!(simulator.ports(), ports);
    }
}

#[tokio::test]
async fn http_boot_gets_a_url_and_its_vendor_class_and_nothing_of_tftp() {
    let simulator = simulator().await;
    let user = simulator.user_port(&simulator.network("racks").to_string());
    let (script, url) = ("http://baton/boot.ipxe", "http://baton/ipxe.efi");
    let tftp = json!({
        "tag:ipxe,67": script, "tag:!ipxe,67": "ipxe.efi", "66": "baton", "150": "baton", "server-ip-address": "baton",
    });
    let http = json!({"tag:ipxe,67": script, "tag:!ipxe,67": url, "60": "HTTPClient"});
    for (loader, expected) in [
        (Some(Loader::Tftp("ipxe.efi".into())), tftp),
        (Some(Loader::Http(url.into())), http),
        (None, json!({})),
    ] {
        let boot = loader.map(|loader| NetworkBoot {
            script: script.into(),
            server: "baton".into(),
            loader,
        });
        let request = Connection {
            boot,
            ..connection(None, Some(&user), true)
        };
        assert_eq!(client(&simulator).connect(request).await, Ok(()));
        let options = simulator.ports()[0]["extra_dhcp_opts"].take();
        let pair = |one: &Value| {
            (
                one["opt_name"].as_str().unwrap().to_owned(),
                one["opt_value"].clone(),
            )
        };
        assert_eq!(
            options
                .as_array()
                .unwrap()
                .iter()
                .map(pair)
                .collect::<Value>(),
            expected
        );
    }
}

fn linked(mut request: Connection) -> Connection {
    request.vifs[0].card.links = vec![Json::parse(r#"{"port_id": "7"}"#).expect("JSON")];
    request
}

#[tokio::test]
async fn a_bond_without_an_address_keeps_that_of_its_vif_through_a_rebuild() {
    let simulator = simulator().await;
    let user = simulator.user_port(&simulator.network("racks").to_string());
    let (client, before) = (client(&simulator), simulator.ports().remove(0));
    for has_instance in [true, false, true] {
        let ramdisk = (!has_instance).then_some("racks");
        let mut request = linked(connection(ramdisk, Some(&user), has_instance));
        request.vifs[0].card.address = None;
        assert_eq!(client.connect(request).await, Ok(()));
        let now = simulator.ports().remove(0);
        assert_eq!(now["mac_address"], before["mac_address"]);
        assert_eq!(now["status"] == "ACTIVE", has_instance);
    }
}

#[tokio::test]
async fn a_ramdisk_gets_network_data_only_in_a_subnet_without_dhcp() {
    let simulator = simulator().await;
    let client = client(&simulator);
    for (name, has_dhcp) in [("racks", true), ("cleaning", false)] {
        let network = simulator.network(name).to_string();
        let subnet = json!({"network_id": network, "ip_version": 4, "cidr": "192.0.2.0/25", "enable_dhcp": has_dhcp});
        create(&simulator, "subnet", &subnet);
        let request = connection(Some(name), None, false);
        assert_eq!(client.connect(request.clone()).await, Ok(()));
        let data = client.0.ramdisk_network_data(request.node, Vec::new());
        let found = data.await.expect("a response").map(|data| {
            let (link, network) = (&data["links"][0], &data["networks"][0]);
            json!([link["ethernet_mac_address"], network["ip_address"]])
        });
        let port = simulator.ports().remove(0);
        let expected = json!([MAC, port["fixed_ips"][0]["ip_address"]]);
        assert_eq!(found, (!has_dhcp).then_some(expected));
    }
}

#[tokio::test]
async fn a_reserved_vif_has_its_addresses_for_the_config_drive_and_no_switch_port_yet() {
    let simulator = simulator().await;
    let network = simulator.network("routed").to_string();
    let subnet = json!({
        "network_id": network, "segment_id": "right", "ip_version": 4, "cidr": "192.0.2.0/25", "enable_dhcp": false,
        "gateway_ip": "192.0.2.126", "dns_nameservers": ["198.51.100.53"],
    });
    create(&simulator, "subnet", &subnet);
    let user = simulator.user_port(&network);
    let (client, mut request) = (
        client(&simulator),
        linked(connection(None, Some(&user), true)),
    );
    assert_eq!(client.0.network_data(request.vifs.clone()).await, Ok(None));
    for _ in 0..2 {
        assert_eq!(client.0.reserve(request.clone(), &|_| true).await, Ok(()));
        let port = simulator.ports().remove(0);
        assert_eq!(
            (&port["mac_address"], &port["binding:profile"]),
            (&json!(MAC), &json!({}))
        );
    }
    request.vifs[0].bond = Some(Bond {
        members: vec![MAC.into(), "52:54:00:00:00:02".into()],
        options: Json::parse(r#"{"bond_mode": "802.3ad"}"#).expect("JSON"),
    });
    let data = client.0.network_data(request.vifs.clone()).await;
    let data = data.expect("a response").expect("an address");
    let bond = json!({
        "id": "iface0", "type": "bond", "vif_id": user, "ethernet_mac_address": MAC, "mtu": 1500,
        "bond_mode": "802.3ad", "bond_links": ["iface0p0", "iface0p1"],
    });
    assert_eq!(data["links"][2], bond);
    let expected = json!([{
        "id": "network0", "link": "iface0", "network_id": network, "type": "ipv4", "netmask": "255.255.255.128",
        "ip_address": simulator.ports()[0]["fixed_ips"][0]["ip_address"],
        "routes": [{"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": "192.0.2.126"}],
    }]);
    assert_eq!(data["networks"], expected);
    assert_eq!(
        data["services"],
        json!([{"type": "dns", "address": "198.51.100.53"}])
    );
    // A live instance is connected without a ramdisk before it.
    assert_eq!(client.connect(request).await, Ok(()));
    assert_eq!(simulator.ports()[0]["status"], "ACTIVE");
}

#[tokio::test]
async fn a_vif_that_was_detached_while_neutron_was_down_gives_its_mac_address_to_the_next() {
    for (is_reserved, has_ramdisk) in [(true, false), (false, true), (false, false)] {
        let simulator = simulator().await;
        let network = simulator.network("racks").to_string();
        let (former, next) = (simulator.user_port(&network), simulator.user_port(&network));
        let client = client(&simulator);
        let with = |vif: &str| linked(connection(None, Some(vif), true));
        assert_eq!(client.0.reserve(with(&former), &|_| true).await, Ok(()));
        if is_reserved {
            assert_eq!(client.0.reserve(with(&next), &|_| true).await, Ok(()));
        }
        if has_ramdisk {
            let ramdisk = connection(Some("racks"), Some(&next), false);
            assert_eq!(client.connect(ramdisk).await, Ok(()));
        }
        assert_eq!(client.connect(with(&next)).await, Ok(()));
        let port = |id: &str| {
            let mut all = simulator.ports().into_iter();
            all.find(|port| port["id"] == id).expect("it stays")
        };
        let (former, next) = (port(&former), port(&next));
        assert!(
            next["mac_address"] == MAC && next["status"] == "ACTIVE",
            "{next}"
        );
        assert_ne!(former["binding:host_id"], next["binding:host_id"]);
    }
}

#[tokio::test]
async fn an_operators_port_of_the_machine_in_another_network_stays() {
    let simulator = simulator().await;
    let [own, vif] =
        ["storage", "racks"].map(|name| simulator.user_port(&simulator.network(name).to_string()));
    let client = client(&simulator);
    let with = |vif: &str| linked(connection(None, Some(vif), true));
    let find = || simulator.ports().into_iter().find(|port| port["id"] == own);
    assert_eq!(client.0.reserve(with(&own), &|_| true).await, Ok(()));
    let before = find();
    assert_eq!(client.0.reserve(with(&vif), &|_| true).await, Ok(()));
    let ramdisk = connection(Some("racks"), Some(&vif), false);
    assert_eq!(client.connect(ramdisk).await, Ok(()));
    assert_eq!(find(), before);
}

#[tokio::test]
async fn a_refusal_by_the_policy_names_the_roles() {
    let simulator = simulator().await;
    let user = simulator.user_port(&simulator.network("racks").to_string());
    simulator.fault(|faults| faults.lacks_service_role = true);
    let request = linked(connection(None, Some(&user), true));
    let error = client(&simulator).connect(request).await.expect_err("403");
    assert!(
        error.is_final && error.text.contains("the roles `service` and `admin`"),
        "{error}"
    );
}
