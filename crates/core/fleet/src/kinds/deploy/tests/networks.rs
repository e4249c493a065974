//! The port and the address of a plan, against what cloud-init configures.

use super::*;
use baton_model::node::kept::Kept;
use proptest::collection::vec;
use proptest::option;
use proptest::sample::select;

const MACS: [&str; 3] = [
    "00:00:5e:00:53:01",
    "00:00:5e:00:53:02",
    "00:00:5e:00:53:03",
];

fn static_address() -> impl Strategy<Value = Value> {
    let addresses = select(vec![
        ("192.0.2.7/24", "192.0.2.1"),
        ("2001:DB8::7/64", "fe80::1"),
    ]);
    let parts = (
        addresses,
        option::of(select(vec![12, 300])),
        option::of(select(&MACS[..])),
    );
    parts.prop_map(|((address, gateway), vlan, mac)| {
        json!({"address": address, "gateway": gateway, "vlan": vlan, "mac": mac})
    })
}

fn network_data() -> impl Strategy<Value = Value> {
    let card = |id, mac: &str| json!({"id": id, "type": "phy", "ethernet_mac_address": mac.to_uppercase()});
    let bond = |member| json!({"id": "b", "type": "bond", "bond_mode": "802.3ad", "bond_links": ["x", member], "ethernet_mac_address": MACS[0]});
    let vlan = |(id, base): (u16, &str)| json!({"id": format!("v{id}"), "type": "vlan", "vlan_id": id, "vlan_link": base, "vlan_mac_address": MACS[0]});
    let network = |(link, mut network): (&str, Value)| {
        (network["id"], network["link"]) = (link.into(), link.into());
        network
    };
    let fixed =
        |ip| json!({"type": "ipv4", "ip_address": ip, "netmask": "255.255.255.0", "routes": []});
    let kinds = select(vec![
        json!({"type": "ipv4_dhcp"}),
        fixed("192.0.2.7"),
        fixed("198.51.100.7"),
    ]);
    let bases = || select(vec!["b", "b", "x"]);
    let parts = (
        option::weighted(0.7, select(vec!["y", "y", "y", "typo"]).prop_map(bond)),
        option::weighted(0.4, (Just(12), bases()).prop_map(vlan)),
        option::weighted(0.2, (Just(300), bases()).prop_map(vlan)),
        vec(
            (select(vec!["b", "x", "v12", "v300"]), kinds).prop_map(network),
            0..3,
        ),
    );
    parts.prop_map(move |(bond, first, second, networks)| {
        let cards = [card("x", MACS[0]), card("y", MACS[1])].into_iter();
        let links: Value = cards.chain(bond).chain(first).chain(second).collect();
        json!({"links": links, "networks": networks, "services": []})
    })
}

#[test]
#[ignore = "needs programs"]
fn cloud_init_configures_the_port_and_the_address_of_the_plan() {
    let inputs = (
        option::of(static_address()),
        option::of(network_data()),
        any::<[bool; 3]>(),
    );
    let plans = cases(inputs)
        .into_iter()
        .map(|(address, data, is_grouped)| {
            let mut node = node();
            node.kept
                .update(Kept::field("extra", &json!({"static_address": address})));
            node.kept.update(Kept::field("network_data", &json!(data)));
            let group = Uuid::from_u128(9);
            let body = json!({"mode": "802.3ad", "properties": {"xmit_hash_policy": "layer3+4"}});
            let mut objects = vec![object(Kind::Portgroup, group, &body)];
            for (id, (mac, is_grouped)) in (1..).zip(MACS.iter().zip(is_grouped)) {
                let body = json!({"address": mac, "portgroup_uuid": is_grouped.then_some(group)});
                objects.push(object(Kind::Port, Uuid::from_u128(id), &body));
            }
            let (state, plan) = plan(&node, objects, &Deployment::default());
            let (port, address) = plan.network.as_ref().unwrap().describe(&state, &node);
            let has_bond = |link: &Value| link["type"] == "bond";
            let data = plan.arguments["configdrive"]["network_data"].clone();
            let mentions_group = plan
                .findings
                .iter()
                .any(|one| one.cause.contains("port group"));
            let is_bonded = data["links"]
                .as_array()
                .is_some_and(|links| links.iter().any(has_bond));
            assert!(
                !is_grouped.contains(&true) || is_bonded != mentions_group,
                "{data}"
            );
            assert_eq!(plan.refusal(), None, "{data}");
            let mut findings = plan.findings.iter();
            let warns = findings.any(|one| one.cause.contains("the system no address"));
            (data, port, address, warns)
        });
    // Without `network_data`, the conductor adds the port when the agent runs.
    let plans: Vec<_> = plans.filter(|(data, ..)| !data.is_null()).collect();
    let inputs = plans
        .iter()
        .map(|(data, ..)| json!({"macs": MACS, "network_data": data}));
    for ((data, port, address, warns), found) in plans.iter().zip(judge("networks", inputs)) {
        let found: Vec<(String, String)> = serde_json::from_value(found).unwrap();
        assert_eq!(found.is_empty(), *warns, "{found:?}: {data}");
        let first = address.split(',').next().unwrap();
        let port = port.split(", a guess").next().unwrap();
        let is_planned = |(own, address): &(String, String)| {
            address == first && (own == port || port == "the ramdisk finds it" && own != "the bond")
        };
        assert!(
            *warns || found.iter().any(is_planned),
            "{port}, {address}: {found:?}: {data}"
        );
    }
}

#[test]
fn an_address_that_passes_over_a_vlan_without_its_ip_version_gets_a_warning() {
    let links = json!([
        {"id": "x", "type": "phy", "ethernet_mac_address": MACS[0]},
        {"id": "bond", "type": "bond", "bond_links": ["x"], "ethernet_mac_address": MACS[0]},
        {"id": "tagged", "type": "vlan", "vlan_id": 12, "vlan_link": "bond"},
    ]);
    for (of_vlan, vlan, link, warns) in [
        (Some("ipv6_slaac"), None, "bond", true),
        (Some("ipv6_slaac"), Some(12), "tagged", false),
        (Some("ipv4_dhcp"), None, "bond", false),
        (None, None, "tagged", false),
    ] {
        let network = of_vlan.map(|kind| json!({"id": "n", "type": kind, "link": "tagged"}));
        let data = json!({"links": links, "networks": Vec::from_iter(network)});
        let address = json!({"address": "192.0.2.7/24", "gateway": "192.0.2.1", "vlan": vlan});
        let mut node = node();
        node.kept.update(Kept::field("network_data", &data));
        node.kept
            .update(Kept::field("extra", &json!({"static_address": address})));
        let plan = plan(&node, Vec::new(), &Deployment::default()).1;
        let networks = &plan.arguments["configdrive"]["network_data"]["networks"];
        assert_eq!(networks[usize::from(of_vlan.is_some())]["link"], link);
        let mut findings = plan.findings.iter();
        let found = findings.any(|one| one.cause.contains("untagged bond"));
        assert_eq!(
            (found, plan.refusal()),
            (warns, None),
            "{of_vlan:?} {vlan:?}"
        );
    }
}

/// Returns the fields of a port group, the lines that networkd must get for it, and whether its
/// meaning is clear.
fn port_group() -> impl Strategy<Value = (Value, [&'static str; 2], bool)> {
    let modes = select(vec![
        (json!("802.3ad"), "Mode=802.3ad"),
        (json!("4"), "Mode=802.3ad"),
        (json!("LACP"), "Mode=802.3ad"),
        (json!("1"), "Mode=active-backup"),
        (json!("Balance-ALB"), "Mode=balance-alb"),
        (Value::Null, "Mode=active-backup"),
        (json!("failover"), ""),
    ]);
    let properties = select(vec![
        (json!({}), "MIIMonitorSec=100ms"),
        (json!({"miimon": "50"}), "MIIMonitorSec=50ms"),
        (json!({"bond-miimon": 50}), "MIIMonitorSec=50ms"),
        (
            json!({"bond-miimon": "0", "bond-arp-interval": 100}),
            "MIIMonitorSec=100ms",
        ),
        (json!({"lacp_rate": 1}), "LACPTransmitRate=fast"),
        (json!({"bond_lacp_rate": "slow"}), "LACPTransmitRate=slow"),
        (
            json!({"xmit_hash_policy": "1"}),
            "TransmitHashPolicy=layer3+4",
        ),
        (
            json!({"xmit-hash-policy": "layer2+3"}),
            "TransmitHashPolicy=layer2+3",
        ),
        (
            json!({"ad_select": 1, "updelay": 200}),
            "AdSelect=bandwidth",
        ),
        (json!({"arp_ip_target": "192.0.2.1"}), ""),
        (json!({"primary": "eth0"}), ""),
        (
            json!({"bond-primary": "eth0", "bond-mode": "broadcast"}),
            "MIIMonitorSec=100ms",
        ),
        // Would be refused if it were written.
        (
            json!({"bond-arp-interval": "never", "bond-arp-ip-target": "192.0.2.1"}),
            "MIIMonitorSec=100ms",
        ),
    ]);
    (modes, properties).prop_map(|((mode, of_mode), (properties, of_properties))| {
        let lines = [of_mode, of_properties];
        (
            json!({"mode": mode, "properties": properties}),
            lines,
            !lines.contains(&""),
        )
    })
}

#[test]
#[ignore = "needs programs"]
fn netplan_takes_the_network_of_a_plan_unless_that_has_a_warning() {
    let names = select(vec![
        ["eno1", "eno2", "eno3"],
        ["ens1f0np0", "ens1f1np1", "ens2f0np0"],
        ["enp130s0f0np0", "enp130s0f1np1", "enx00005e005303"],
    ]);
    let inputs = (
        option::of(static_address()),
        option::of(network_data()),
        port_group(),
        names,
        any::<bool>(),
    );
    let mut plans = Vec::new();
    for (mut address, data, (group, lines, is_clear), names, is_inspected) in
        cases(inputs).into_iter().step_by(3)
    {
        if let Some(address) = &mut address {
            address["nameservers"] = json!(["192.0.2.53", "2001:db8::53"]);
        }
        let (mut node, id) = (node(), Uuid::from_u128(9));
        node.kept
            .update(Kept::field("extra", &json!({"static_address": address})));
        node.kept.update(Kept::field("network_data", &json!(data)));
        let mut objects = vec![object(Kind::Portgroup, id, &group)];
        for (number, mac) in (1..).zip(MACS) {
            let body = json!({"address": mac, "portgroup_uuid": (number < 3).then_some(id)});
            objects.push(object(Kind::Port, Uuid::from_u128(number), &body));
        }
        let cards = MACS.iter().zip(names);
        let interfaces: Value = cards
            .clone()
            .map(|(mac, name)| json!({"name": name, "mac_address": mac}))
            .collect();
        let inventory = json!({"inventory": {"interfaces": interfaces}});
        objects.extend(is_inspected.then(|| object(Kind::Inventory, NODE.0, &inventory)));
        let plan = plan(&node, objects, &Deployment::default()).1;
        let warns = |words| plan.findings.iter().any(|one| one.cause.contains(words));
        let data = plan.arguments["configdrive"]["network_data"].clone();
        if data.is_null() || warns("the system no address") {
            continue;
        }
        let has_group = baton_model::nic::links::link(&data, |one| one["id"] == "bond").is_some();
        assert_eq!(warns("netplan"), has_group && !is_clear, "{data}");
        assert!(!(is_inspected && warns("15 characters")), "{data}");
        let mut lines = Vec::from_iter(lines.into_iter().filter(|_| has_group));
        let mut networks = data["networks"].as_array().unwrap().iter();
        if let Some(network) = networks.find(|one| one["id"] == "static") {
            let (server, line) = match network["ip_address"].as_str().unwrap().contains(':') {
                true => ("2001:db8::53", "DNS=2001:db8::53"),
                false => ("192.0.2.53", "DNS=192.0.2.53"),
            };
            assert_eq!(network["dns_nameservers"], json!([server]));
            lines.push(line);
        }
        let names: Value = cards.map(|(mac, name)| (*mac, name)).collect();
        let case = json!({"names": names, "network_data": data});
        plans.push((case, lines, warns("netplan"), warns("15 characters")));
    }
    let results = judge("netplan", plans.iter().map(|(case, ..)| case.clone()));
    for ((case, lines, may_fail, may_be_long), result) in plans.iter().zip(results) {
        assert_eq!(result["error"].is_string(), *may_fail, "{result}: {case}");
        let files = Vec::from_iter(result["files"].as_str().unwrap_or_default().lines());
        let mut names = files.iter().filter_map(|line| line.strip_prefix("Name="));
        assert!(
            *may_be_long || names.all(|name| name.len() <= 15),
            "{result}: {case}"
        );
        assert!(
            *may_fail || lines.iter().all(|line| files.contains(line)),
            "{lines:?}, {result}: {case}"
        );
    }
}

/// Returns the port in the preview and the findings for a node with this field and these cards.
fn preview(field: &str, value: &Value, macs: &[&str]) -> (String, String) {
    let mut node = node();
    node.kept.update(Kept::field(field, value));
    let port = |(id, mac)| object(Kind::Port, Uuid::from_u128(id), &json!({"address": mac}));
    let (state, plan) = plan(
        &node,
        (1..).zip(macs).map(port).collect(),
        &Deployment::default(),
    );
    let (port, _) = plan.network.as_ref().unwrap().describe(&state, &node);
    (port, format!("{:?}", plan.findings))
}

#[test]
fn the_preview_names_a_port_that_only_its_mac_address_speaks_for() {
    let mut extra = json!({"static_address": {"address": "192.0.2.7/24", "gateway": "192.0.2.1"}});
    let is_guess = |extra: &Value, macs| preview("extra", extra, macs).0.contains("a guess");
    assert!(is_guess(&extra, &MACS) && !is_guess(&extra, &MACS[..1]));
    extra["primary_mac"] = MACS[1].into();
    assert!(!is_guess(&extra, &MACS));
}

#[test]
fn an_address_gets_the_same_checks_in_each_field() {
    for (ip, gateway, doubt) in [
        ("192.0.2.7", "198.51.100.1", Some("outside the subnet")),
        ("192.0.2.7", "192.0.2.7", Some("that of its gateway")),
        ("192.0.2.255", "192.0.2.1", Some("first or last")),
        ("192.0.2.7", "192.0.2.1", None),
    ] {
        let extra = json!({"static_address": {"address": format!("{ip}/24"), "gateway": gateway}});
        let route = json!({"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": gateway});
        let data = json!({
            "links": [{"id": "x", "type": "phy", "ethernet_mac_address": MACS[0]}],
            "networks": [{"id": "n", "link": "x", "type": "ipv4", "ip_address": ip, "netmask": "255.255.255.0", "routes": [route]}],
        });
        for (field, value) in [("extra", extra), ("network_data", data)] {
            let (_, findings) = preview(field, &value, &MACS[..1]);
            let found = ["outside the subnet", "that of its gateway", "first or last"];
            let found = found.into_iter().find(|text| findings.contains(text));
            assert_eq!(found, doubt, "{field}: {findings}");
        }
    }
}

#[test]
#[ignore = "needs programs"]
fn netplan_gets_back_what_a_network_file_says() {
    use baton_model::nic::cards::{self, CardMatch};
    const FRONT: &str = r#"ethernets: {front: {match: {name: "enp130s0f?np?"}}}"#;
    let files: [(String, &[&str]); 3] = [
        (
            format!(
                r#"{FRONT}, vlans: {{storage: {{id: 120, link: up, mtu: 1400, addresses: ["2001:db8::{{extra/host}}/64"]}}}},
                bonds: {{up: {{interfaces: [front], mtu: 9000, addresses: ["{{extra/address}}"],
                  parameters: {{mode: 802.3ad, lacp-rate: fast, transmit-hash-policy: layer3+4, min-links: 1, up-delay: 200}},
                  routes: [{{to: default, via: 192.0.2.1}}, {{to: 198.51.100.0/24, via: 192.0.2.3, metric: 50}}],
                  nameservers: {{addresses: [192.0.2.2], search: [example.org]}}}}}}"#
            ),
            &[
                "Name=bond0.120", "Id=120", "Address=2001:db8::7/64", "MTUBytes=1400", "MTUBytes=9000",
                "Address=192.0.2.7/24", "Mode=802.3ad", "LACPTransmitRate=fast", "TransmitHashPolicy=layer3+4",
                "MinLinks=1", "UpDelaySec=200ms", "MIIMonitorSec=100ms", "Gateway=192.0.2.1", "Metric=50",
                "Destination=198.51.100.0/24", "DNS=192.0.2.2", "Domains=example.org", "Bond=bond0",
            ],
        ),
        (
            "ethernets: {enp130s0f1np1: {}}, vlans: {a: {id: 4000, link: enp130s0f1np1, dhcp4: true}}".to_owned(),
            &["Id=4000", "DHCP=ipv4", "PermanentMACAddress=00:00:5e:00:53:02"],
        ),
        (
            "ethernets: {a: {match: {driver: tg3}, dhcp4: true, dhcp6: true}}".to_owned(),
            &["DHCP=yes", "PermanentMACAddress=00:00:5e:00:53:03"],
        ),
    ];
    let all = MACS.into_iter().zip([
        ("enp130s0f0np0", "ice"),
        ("enp130s0f1np1", "ice"),
        ("eno1", "tg3"),
    ]);
    let interface =
        |(mac, (name, driver))| json!({"mac_address": mac, "name": name, "driver": driver});
    let inventory = json!({"interfaces": Value::from_iter(all.clone().map(interface))});
    let names = Value::from_iter(all.map(|(mac, (name, _))| (mac, name)));
    let mut node = node();
    node.kept.update(Kept::field(
        "extra",
        &json!({"address": "192.0.2.7/24", "host": 7}),
    ));
    let case = |(file, _): &(String, _)| {
        let file = baton_inventory::netplan::check(&format!("{{network: {{{file}}}}}")).unwrap();
        let wanted = Deployment {
            network: Some(file.into()),
            ..Deployment::default()
        };
        let mut drive = plan(&node, Vec::new(), &wanted).1.arguments["configdrive"].take();
        let wanted = drive["meta_data"][baton_model::node::system::MARKER]
            [baton_model::node::system::CARDS]
            .take();
        let wanted: Vec<CardMatch> = serde_json::from_value(wanted).unwrap();
        cards::insert(
            &mut drive["network_data"],
            &cards::find(&wanted, &inventory).unwrap(),
        );
        json!({"names": names, "network_data": drive["network_data"]})
    };
    for ((_, lines), result) in files.iter().zip(judge("netplan", files.iter().map(case))) {
        let written = Vec::from_iter(result["files"].as_str().unwrap_or_default().lines());
        let missing = Vec::from_iter(lines.iter().filter(|line| !written.contains(line)));
        assert!(missing.is_empty(), "{missing:?}: {result}");
        let mut names = written.iter().filter_map(|line| line.strip_prefix("Name="));
        assert!(names.all(|name| name.len() <= 15), "{result}");
    }
}
