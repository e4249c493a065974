//! The config drive of `baton deploy`: SSH keys, host name and static address, for the program that
//! configures an image at its first boot.
//!
//! Sources of the formats: cloud-init's `sources/helpers/openstack.py`, Ignition's configuration
//! 3.3, nm-settings-keyfile(5) and systemd.network(5).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_admin_types::FirstBoot;
use baton_model::node::record::NodeRecord;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Chooses by the names that the distributions with Ignition give their files.
pub(super) fn of_image(url: &str) -> FirstBoot {
    let path = url.split('?').next().unwrap_or_default().to_lowercase();
    let file = path.rsplit('/').next().unwrap_or_default();
    let names = ["coreos", "fcos", "rhcos", "scos-", "flatcar"];
    if names.iter().any(|name| file.contains(name)) {
        FirstBoot::Ignition
    } else {
        FirstBoot::CloudInit
    }
}

/// Returns the keys in texts that are written like `authorized_keys`. An error never quotes the
/// text, which can be a private key.
pub(super) fn ssh_keys(texts: &[String]) -> Result<Vec<String>, String> {
    let lines = texts.iter().flat_map(|text| text.split(['\n', '\r']));
    let lines = lines.map(|line| line.trim_start_matches('\u{feff}').trim());
    let mut keys = Vec::new();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if line.contains("BEGIN SSH2 PUBLIC KEY") {
            return Err(
                "The SSH key has the format of RFC 4716; convert it with `ssh-keygen -i -f FILE`."
                    .to_owned(),
            );
        }
        // Options can come first. The encoded key repeats its type (RFC 4253 §6.6).
        let words: Vec<&str> = line.split_whitespace().collect();
        if !words.windows(2).any(|pair| is_key(pair[0], pair[1])) {
            return Err(format!(
                "SSH key {} is not a complete public key on one line, such as `ssh-ed25519 AAAA...` in a file `.pub`.",
                keys.len() + 1
            ));
        }
        if !keys.iter().any(|known| known == line) {
            keys.push(line.to_owned());
        }
    }
    if keys.is_empty() {
        return Err("There is no SSH key, so nobody could log in to the machines.".to_owned());
    }
    Ok(keys)
}

/// Whether `encoded` starts with the type `kind`, and consists of whole strings. Certificates also
/// have numbers, so only their type is checked.
fn is_key(kind: &str, encoded: &str) -> bool {
    fn string(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let (length, rest) = bytes.split_first_chunk()?;
        rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)
    }
    let bytes = STANDARD.decode(encoded).unwrap_or_default();
    let Some((first, mut rest)) = string(&bytes).filter(|(_, rest)| !rest.is_empty()) else {
        return false;
    };
    while let Some((_, after)) = string(rest) {
        rest = after;
    }
    first == kind.as_bytes() && (rest.is_empty() || kind.contains("-cert-"))
}

/// `extra.static_address` of a node.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StaticAddress {
    /// With the length of the prefix.
    address: String,
    gateway: Option<IpAddr>,
    #[serde(default)]
    nameservers: Vec<IpAddr>,
    mac: Option<String>,
    vlan: Option<u16>,
}

/// A checked static address.
struct Network {
    ip: IpAddr,
    prefix: u32,
    gateway: Option<IpAddr>,
    nameservers: Vec<IpAddr>,
    mac: String,
    vlan: Option<u16>,
}

impl Network {
    fn read(value: Value, macs: &[String]) -> Result<Self, String> {
        let given: StaticAddress =
            serde_json::from_value(value).map_err(|error| error.to_string())?;
        let parsed = given.address.split_once('/').and_then(|(ip, prefix)| {
            let (ip, prefix): (IpAddr, u32) = (ip.parse().ok()?, prefix.parse().ok()?);
            let bits = if ip.is_ipv4() { 32 } else { 128 };
            (1..=bits).contains(&prefix).then_some((ip, prefix))
        });
        let (ip, prefix) = parsed.ok_or("`address` must look like 192.0.2.101/24")?;
        if given.gateway.is_some_and(|to| to.is_ipv4() != ip.is_ipv4()) {
            return Err("`gateway` and `address` are of different IP versions".to_owned());
        }
        // Before the inspection, a node has no ports yet.
        let mac = given.mac.map(|mac| mac.to_lowercase());
        if !macs.is_empty() && mac.as_ref().is_some_and(|mac| !macs.contains(mac)) {
            return Err("`mac` is no port of the node".to_owned());
        }
        Ok(Self {
            ip,
            prefix,
            gateway: given.gateway,
            nameservers: given.nameservers,
            mac: mac.or_else(|| macs.first().cloned()).unwrap_or_default(),
            vlan: given.vlan,
        })
    }

    fn family(&self) -> &'static str {
        if self.ip.is_ipv4() { "ipv4" } else { "ipv6" }
    }

    /// Returns OpenStack's `network_data.json`.
    fn for_cloud_init(&self) -> Value {
        let (netmask, any): (IpAddr, &str) = if self.ip.is_ipv4() {
            let mask = Ipv4Addr::from_bits(u32::MAX << (32 - self.prefix));
            (mask.into(), "0.0.0.0")
        } else {
            let mask = Ipv6Addr::from_bits(u128::MAX << (128 - self.prefix));
            (mask.into(), "::")
        };
        let mut links =
            vec![json!({"id": "card", "type": "phy", "ethernet_mac_address": self.mac})];
        links.extend(self.vlan.map(|id| {
            json!({"id": "tagged", "type": "vlan", "vlan_link": "card", "vlan_id": id, "vlan_mac_address": self.mac})
        }));
        let route = |gateway| json!({"network": any, "netmask": any, "gateway": gateway});
        let service = |address| json!({"type": "dns", "address": address});
        json!({
            "links": links,
            "networks": [{
                "id": "static", "type": self.family(), "link": self.vlan.map_or("card", |_| "tagged"),
                "ip_address": self.ip, "netmask": netmask, "routes": Vec::from_iter(self.gateway.map(route)),
            }],
            "services": self.nameservers.iter().map(service).collect::<Value>(),
        })
    }

    /// Returns the profile for NetworkManager, which Fedora CoreOS uses.
    fn for_network_manager(&self) -> String {
        let Self {
            ip, prefix, mac, ..
        } = self;
        let kind = match self.vlan {
            Some(id) => format!("type=vlan\ninterface-name=vlan{id}\n[vlan]\nid={id}"),
            None => "type=ethernet".to_owned(),
        };
        let gateway = self.gateway.map(|to| format!(",{to}")).unwrap_or_default();
        let servers = self.nameservers.iter();
        let servers = servers.filter(|server| server.is_ipv4() == ip.is_ipv4());
        let servers: String = servers.map(|server| format!("{server};")).collect();
        format!(
            "[connection]\nid=baton\n{kind}\n[ethernet]\nmac-address={mac}\n\
             [{}]\nmethod=manual\naddress1={ip}/{prefix}{gateway}\ndns={servers}\n",
            self.family()
        )
    }

    /// Returns the names and contents of the files for systemd-networkd, which Flatcar uses.
    fn for_networkd(&self) -> Vec<(&'static str, String)> {
        let card = format!("[Match]\nMACAddress={}\nType=ether\n[Network]\n", self.mac);
        let mut addresses = format!("Address={}/{}\n", self.ip, self.prefix);
        addresses.extend(self.gateway.map(|to| format!("Gateway={to}\n")));
        addresses.extend(self.nameservers.iter().map(|ip| format!("DNS={ip}\n")));
        let Some(id) = self.vlan else {
            return vec![("10-baton.network", card + &addresses)];
        };
        let device = format!("[NetDev]\nName=vlan{id}\nKind=vlan\n[VLAN]\nId={id}\n");
        let tagged = format!("[Match]\nName=vlan{id}\n[Network]\n{addresses}");
        vec![
            ("10-baton.network", format!("{card}VLAN=vlan{id}\n")),
            ("10-baton-vlan.netdev", device),
            ("10-baton-vlan.network", tagged),
        ]
    }
}

/// Converts the name of a node to a host name (RFC 1123), within the 64 bytes that Linux allows.
fn host_name(name: &str) -> String {
    let allowed = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let label = |label: &str| {
        let label: String = label.chars().map(allowed).take(63).collect();
        label.trim_matches('-').to_ascii_lowercase()
    };
    let labels = name.split('.').map(label);
    let labels: Vec<String> = labels.filter(|label| !label.is_empty()).collect();
    match labels.join(".") {
        whole if whole.len() <= 64 => whole,
        _ => labels[0].clone(),
    }
}

/// Returns `configdrive` for the provision request. `macs` are the ports of the node; a static
/// address goes to the first one unless it names another.
pub(super) fn config_drive(
    node: &NodeRecord,
    macs: &[String],
    keys: &[String],
    tool: FirstBoot,
) -> Result<Value, String> {
    let field = |name| serde_json::from_str::<Value>(node.kept.get(name)?).ok();
    let mut extra = field("extra").unwrap_or_default();
    let address = extra.get_mut("static_address").map(Value::take);
    let address = address.filter(|address| !address.is_null());
    let network = address.map(|address| Network::read(address, macs));
    let network = network.transpose();
    let network = network.map_err(|reason| format!("extra.static_address is invalid: {reason}"))?;
    let name = node.name.as_deref().map(host_name);
    let name = name.filter(|name| !name.is_empty());
    let name = name.unwrap_or_else(|| format!("node-{}", node.id));
    let labelled = keys.iter().enumerate();
    let labelled = labelled.map(|(number, key)| (number.to_string(), key.as_str().into()));
    let mut drive =
        json!({"meta_data": {"hostname": name, "public_keys": labelled.collect::<Map<_, _>>()}});
    match tool {
        FirstBoot::CloudInit => {
            let data = network.map(|network| network.for_cloud_init());
            if let Some(data) = data.or_else(|| field("network_data")) {
                drive["network_data"] = data;
            }
        }
        FirstBoot::Ignition => drive["user_data"] = ignition(&name, keys, network.as_ref()),
    }
    Ok(drive)
}

fn ignition(name: &str, keys: &[String], network: Option<&Network>) -> Value {
    let file = |path: &str, mode: u32, text: &str| {
        let source = format!("data:;base64,{}", STANDARD.encode(text));
        json!({"path": path, "mode": mode, "overwrite": true, "contents": {"source": source}})
    };
    let mut files = vec![file("/etc/hostname", 0o644, &format!("{name}\n"))];
    if let Some(network) = network {
        // NetworkManager ignores a profile that others can read.
        let profile = "/etc/NetworkManager/system-connections/baton.nmconnection";
        files.push(file(profile, 0o600, &network.for_network_manager()));
        for (name, text) in network.for_networkd() {
            files.push(file(&format!("/etc/systemd/network/{name}"), 0o644, &text));
        }
    }
    json!({
        "ignition": {"version": "3.3.0"},
        "passwd": {"users": [{"name": "core", "sshAuthorizedKeys": keys}]},
        "storage": {"files": files},
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::{NodeId, WallMs};
    use baton_model::node::kept::Kept;
    use proptest::prelude::*;

    const KEY: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIH8fdzXMIXm2CKsgpwcdHQoxTj1TpmKBNI8yQYsmyQkE test";
    const MAC: &str = "00:00:5e:00:53:01";

    fn drive(address: &Value, tool: FirstBoot) -> Result<Value, String> {
        let mut node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
        node.name = Some("Web_01".into());
        let extra = json!({"static_address": address});
        node.kept.update(Kept::field("extra", &extra));
        config_drive(&node, &[MAC.to_owned()], &[KEY.to_owned()], tool)
    }

    #[test]
    fn keys_are_read_as_people_save_them() {
        let read = |text: &str| ssh_keys(&[text.to_owned()]);
        let saved = format!("\u{feff}# mine\r\n\r\n {KEY} \r\n{KEY}\r\nno-pty {KEY}");
        assert_eq!(read(&saved), Ok(vec![KEY.into(), format!("no-pty {KEY}")]));
        for (text, expected) in [
            (&KEY[..60], "key 1 is not a complete public key"),
            (&KEY.replace("ssh-ed25519", "ssh-rsa"), "not a complete"),
            ("---- BEGIN SSH2 PUBLIC KEY ----", "ssh-keygen -i"),
            ("# nothing\n", "no SSH key"),
        ] {
            assert!(read(text).unwrap_err().contains(expected), "{text}");
        }
    }

    #[test]
    fn cloud_init_gets_name_key_and_address() {
        let address = json!({"address": "192.0.2.101/23", "gateway": "192.0.2.1", "nameservers": ["192.0.2.2"]});
        let route = json!({"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": "192.0.2.1"});
        let expected = json!({
            "meta_data": {"hostname": "web-01", "public_keys": {"0": KEY}},
            "network_data": {
                "links": [{"id": "card", "type": "phy", "ethernet_mac_address": MAC}],
                "networks": [{
                    "id": "static", "type": "ipv4", "link": "card", "ip_address": "192.0.2.101",
                    "netmask": "255.255.254.0", "routes": [route],
                }],
                "services": [{"type": "dns", "address": "192.0.2.2"}],
            },
        });
        assert_eq!(drive(&address, FirstBoot::CloudInit), Ok(expected));
        let without = drive(&Value::Null, FirstBoot::CloudInit).unwrap();
        assert_eq!(without.get("network_data"), None);
    }

    #[test]
    fn ignition_gets_name_key_and_address() {
        let address = json!({"address": "2001:db8::7/64", "gateway": "2001:db8::1", "vlan": 12});
        let config = drive(&address, FirstBoot::Ignition).unwrap()["user_data"].take();
        assert_eq!(config["passwd"]["users"][0]["sshAuthorizedKeys"][0], KEY);
        let text = |number: usize| {
            let source = &config["storage"]["files"][number]["contents"]["source"];
            let (_, encoded) = source.as_str().unwrap().split_once(',').unwrap();
            String::from_utf8(STANDARD.decode(encoded).unwrap()).unwrap()
        };
        assert_eq!(text(0), "web-01\n");
        assert!(text(1).contains("[ipv6]\nmethod=manual\naddress1=2001:db8::7/64,2001:db8::1\n"));
        assert!(text(2).ends_with("VLAN=vlan12\n"));
        assert!(text(4).ends_with("Address=2001:db8::7/64\nGateway=2001:db8::1\n"));
    }

    #[test]
    fn a_wrong_static_address_is_refused() {
        for (address, expected) in [
            (json!({"address": "192.0.2.1"}), "must look like"),
            (json!({"address": "192.0.2.1/0"}), "must look like"),
            (
                json!({"address": "192.0.2.1/8", "gateway": "::1"}),
                "IP versions",
            ),
            (json!({"address": "192.0.2.1/8", "mac": "\n[x]"}), "no port"),
            (json!("192.0.2.1/8"), "invalid type"),
        ] {
            let error = drive(&address, FirstBoot::CloudInit).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn the_name_of_the_file_chooses_the_tool() {
        let coreos = "https://h/fedora-coreos-43-openstack.x86_64.qcow2.xz?sig=a/b";
        assert_eq!(of_image(coreos), FirstBoot::Ignition);
        assert_eq!(of_image("https://coreos/debian.raw"), FirstBoot::CloudInit);
    }

    proptest! {
        #[test]
        fn every_name_gives_a_host_name(name in "[a-zA-Z0-9._~-]{0,255}") {
            let host = host_name(&name);
            prop_assert!(host.len() <= 64);
            prop_assert_eq!(host_name(&host), host);
        }

        #[test]
        fn other_text_is_no_key(kind in "[a-z-]{0,12}", bytes in any::<Vec<u8>>()) {
            let line = format!("{kind} {}", STANDARD.encode(bytes));
            prop_assert!(ssh_keys(&[line]).is_err());
        }
    }
}
