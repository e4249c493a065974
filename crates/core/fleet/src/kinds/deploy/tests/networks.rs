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
