//! Completes `network_data.json`, so that it works in the programs behind cloud-init, and finds
//! what they would still refuse. netplan refuses the whole network for one value.
//!
//! Sources: cloud-init's `sources/helpers/openstack.py` and `net/netplan.py`, and the bonding
//! driver's manual in the Linux kernel.

use serde_json::{Map, Value};

/// How often Linux checks the links of a bond, in milliseconds. Without such checks, a bond does
/// not fail over. The kernel's manual recommends this value.
pub const LINK_CHECK_MS: u32 = 100;

/// The maximum length of an interface's name in Linux.
const NAME_CHARS_MAX: usize = 15;

/// The most name servers that are copied into each network; `services` keeps all. The resolver of
/// glibc asks only three.
const NETWORK_SERVERS_MAX: usize = 8;

/// The longest IPv6 address, with `%` and an interface's name. A longer text is not copied.
const ADDRESS_CHARS_MAX: usize = 45 + 1 + NAME_CHARS_MAX;

/// The options of a bond whose values Linux also takes as numbers, from 0 on. netplan and networkd
/// know only the names.
const NAMED_VALUES: [(&str, &str); 7] = [
    ("bond_ad_select", "stable bandwidth count"),
    ("bond_arp_validate", "none active backup all"),
    ("bond_fail_over_mac", "none active follow"),
    ("bond_lacp_rate", "slow fast"),
    (
        "bond_mode",
        "balance-rr active-backup balance-xor broadcast 802.3ad balance-tlb balance-alb",
    ),
    ("bond_primary_reselect", "always better failure"),
    (
        "bond_xmit_hash_policy",
        "layer2 layer3+4 layer2+3 encap2+3 encap3+4",
    ),
];

/// Returns the first link of `data` that is wanted.
pub fn link(data: &Value, is_wanted: impl Fn(&Value) -> bool) -> Option<&Value> {
    data["links"].as_array()?.iter().find(|one| is_wanted(one))
}

/// Gives the links of `data` what they lack. `inventory` is that of the machine, or null.
pub fn complete(data: &mut Value, inventory: &Value) {
    let given = data.clone();
    let links = data.get_mut("links").and_then(Value::as_array_mut);
    for (number, one) in links.into_iter().flatten().enumerate() {
        // A name that works stays, because user data can depend on it.
        let name = inspected_name(inventory, one).filter(|_| one["name"].is_null());
        if name.is_some_and(|name| has_long_vlan(&given, one, name)) {
            one["name"] = format!("uplink{number}").into();
        }
        let base = link(&given, |base| base["id"] == one["vlan_link"]);
        if let Some(base) =
            base.filter(|_| one["type"] == "vlan" && one["vlan_mac_address"].is_null())
        {
            let mac = base["ethernet_mac_address"].as_str();
            one["vlan_mac_address"] = mac.filter(|mac| mac.len() <= ADDRESS_CHARS_MAX).into();
        }
        if let Some(bond) = one
            .as_object_mut()
            .filter(|one| one.get("type").is_some_and(|kind| kind == "bond"))
        {
            name_values(bond);
        }
    }
    // With NetworkManager, cloud-init before 24 writes only the name servers of a network.
    let services = given["services"].as_array().into_iter().flatten();
    let servers = services.filter(|one| one["type"] == "dns");
    let servers = servers.filter_map(|one| one["address"].as_str());
    let servers = servers.filter(|address| address.len() <= ADDRESS_CHARS_MAX);
    let servers = Vec::from_iter(servers);
    let networks = data.get_mut("networks").and_then(Value::as_array_mut);
    for one in networks.into_iter().flatten() {
        // NetworkManager refuses a profile with a name server for an IP version that is disabled.
        let is_ipv6 = one["ip_address"]
            .as_str()
            .map(|address| address.contains(':'));
        let own = servers
            .iter()
            .filter(|server| Some(server.contains(':')) == is_ipv6);
        let own = Vec::from_iter(own.copied().take(NETWORK_SERVERS_MAX));
        if !own.is_empty() && one["dns_nameservers"].is_null() {
            one["dns_nameservers"] = own.into();
        }
    }
}

fn name_values(bond: &mut Map<String, Value>) {
    for (key, names) in NAMED_VALUES {
        let Some(value) = bond.get_mut(key) else {
            continue;
        };
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), |text| text.trim().to_lowercase());
        let text = if text == "lacp" { "802.3ad" } else { &text };
        let mut all = names.split(' ').enumerate();
        if let Some((_, name)) =
            all.find(|(number, name)| text == *name || text == number.to_string())
        {
            *value = name.into();
        }
    }
}

/// Returns the name that systemd has given a card in the ramdisk, and will give it in the system.
fn inspected_name<'a>(inventory: &'a Value, card: &Value) -> Option<&'a str> {
    let mac = card["ethernet_mac_address"]
        .as_str()
        .filter(|_| is_card(card))?;
    let is_same = |one: &&Value| {
        one["mac_address"]
            .as_str()
            .is_some_and(|own| own.eq_ignore_ascii_case(mac))
    };
    let found = inventory["interfaces"].as_array()?.iter().find(is_same)?;
    found["name"].as_str().filter(|name| name.starts_with("en"))
}

fn is_card(link: &Value) -> bool {
    link["type"] != "bond" && link["type"] != "vlan"
}

fn is_vlan_on(vlan: &Value, base: &Value) -> bool {
    vlan["type"] == "vlan" && vlan["vlan_link"] == base["id"]
}

/// Whether a card with this name has a VLAN whose name is too long. cloud-init appends the id.
fn has_long_vlan(data: &Value, card: &Value, name: &str) -> bool {
    let is_long = |vlan: &Value| format!("{name}.{}", vlan["vlan_id"]).len() > NAME_CHARS_MAX;
    link(data, |vlan| is_vlan_on(vlan, card) && is_long(vlan)).is_some()
}

/// Returns what can keep completed `data` from working.
pub fn doubts(data: &Value, inventory: &Value) -> impl Iterator<Item = &'static str> {
    let may_be_long = |card: &Value| match card["name"].as_str().or(inspected_name(inventory, card))
    {
        Some(name) => has_long_vlan(data, card, name),
        // A card without an address gets its name when the agent has found it.
        None => {
            !card["ethernet_mac_address"].is_null()
                && link(data, |vlan| is_vlan_on(vlan, card)).is_some()
        }
    };
    let has_unknown_value = |bond: &Value| {
        NAMED_VALUES.iter().any(|(key, names)| {
            !bond[key].is_null() && names.split(' ').all(|name| bond[key] != name)
        })
    };
    let has = |key: &str| link(data, |one| one["type"] == "bond" && !one[key].is_null()).is_some();
    let is_renamed = |card: &Value| {
        card["name"]
            .as_str()
            .is_some_and(|name| name.starts_with("uplink"))
            && inspected_name(inventory, card).is_some_and(|name| has_long_vlan(data, card, name))
    };
    let all = [
        (
            link(data, is_renamed).is_some(),
            "its card is named uplink and a number, because the name of its VLAN would be too long; user data must use that name",
        ),
        (
            link(data, |one| is_card(one) && may_be_long(one)).is_some(),
            "cloud-init names a VLAN after its card, and Linux refuses more than 15 characters, as in enp130s0f0np0.103; give the card's link in network_data a short `name`",
        ),
        (
            link(data, |one| one["type"] == "bond" && has_unknown_value(one)).is_some(),
            "the mode or another option of the bond has a value that netplan does not know; use the names of the Linux bonding driver, such as 802.3ad",
        ),
        (
            has("bond_arp_ip_target"),
            "cloud-init writes the bond's option arp_ip_target in a form for which netplan refuses the whole network; use miimon",
        ),
        (
            has("bond_primary"),
            "netplan refuses the whole network unless the bond's option primary is the name that a member has in the system",
        ),
    ];
    all.into_iter()
        .filter_map(|(holds, text)| holds.then_some(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_static_network_gets_only_the_name_servers_of_its_ip_version() {
        let mut data = json!({
            "services": (["192.0.2.53", "2001:db8::53"].map(|address| json!({"type": "dns", "address": address}))),
            "networks": [{"ip_address": "192.0.2.7"}, {"ip_address": "2001:db8::7"}, {"type": "ipv4_dhcp"}],
        });
        complete(&mut data, &Value::Null);
        let servers = [0, 1, 2].map(|at| data["networks"][at]["dns_nameservers"].clone());
        assert_eq!(
            servers,
            [json!(["192.0.2.53"]), json!(["2001:db8::53"]), Value::Null]
        );
    }

    #[test]
    fn completed_data_grows_with_the_number_of_its_parts_and_not_with_their_product() {
        let long = "1".repeat(20_000);
        let short = (0..200).map(|number| format!("192.0.2.{number}"));
        let servers = [long.clone()].into_iter().chain(short);
        let servers = servers.map(|address| json!({"type": "dns", "address": address}));
        let mut links = vec![json!({"type": "vlan", "vlan_link": "card"}); 200];
        links.push(json!({"id": "card", "type": "phy", "ethernet_mac_address": long}));
        let mut data = json!({
            "links": links, "services": Vec::from_iter(servers),
            "networks": vec![json!({"ip_address": "192.0.2.7"}); 200],
        });
        let given = data.to_string().len();
        complete(&mut data, &Value::Null);
        assert!(data.to_string().len() < 2 * given);
        assert_eq!(data["networks"][199]["dns_nameservers"][0], "192.0.2.0");
        assert_eq!(data["services"][200]["address"], "192.0.2.199");
    }
}
