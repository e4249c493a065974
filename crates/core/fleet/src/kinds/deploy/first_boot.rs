//! The config drive of `baton deploy`: SSH keys, host name, network and user data, for the program
//! that configures an image at its first boot. The conductor completes it when the agent runs.
//!
//! Source of Ignition's format: its configuration specification 3.3.

use super::finding::Finding;
use super::network::{Address, Network};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_admin_types::FirstBoot;
use baton_inventory::distribution::{self, Distribution, Program};
use baton_model::node::record::NodeRecord;
use baton_model::node::system::{CARDS, MARKER, PLACEHOLDER};
use baton_model::rollout::Deployment;
use baton_model::url::data_url;
use serde_json::{Map, Value, json};

/// Chooses by the name of the image's file. Only Ignition gets another config drive.
pub(super) fn of_image(url: &str) -> FirstBoot {
    match distribution::program(url) {
        Program::Ignition => FirstBoot::Ignition,
        Program::CloudInit | Program::Talos | Program::CloudbaseInit => FirstBoot::CloudInit,
    }
}

/// Warns of user data with a specification of Ignition before 3.0, which only Flatcar still reads.
/// The name of a file is no proof of its content, so this is no refusal.
pub(super) fn old_ignition(wanted: &Deployment) -> Option<Finding> {
    if !wanted.has_ignition || !Distribution::of(&wanted.image)?.refuses_old_ignition {
        return None;
    }
    let config: Value = serde_json::from_str(wanted.user_data.as_deref()?).ok()?;
    let major = config["ignition"]["version"].as_str()?.split('.').next()?;
    (major.parse::<u32>().ok()? < 3).then(|| {
        Finding::doubt(
            "the user data is for Ignition 2.x, with which Fedora CoreOS and RHCOS stop in their emergency shell; convert it to the specification 3.0 or later",
        )
    })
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
        if !baton_inventory::ssh_key::is_complete(line) {
            return Err(format!(
                "SSH key {} is not a complete public key on one line, such as `ssh-ed25519 AAAA...` in a file `.pub`.",
                keys.len() + 1
            ));
        }
        if !keys.iter().any(|known| known == line) {
            keys.push(line.to_owned());
        }
    }
    if keys.is_empty() && !texts.is_empty() {
        return Err("There is no SSH key in what you have given.".to_owned());
    }
    Ok(keys)
}

/// Returns the user data for the config drive. An error never quotes the text, which can have
/// passwords.
pub(super) fn user_data(text: &str, tool: FirstBoot) -> Result<Box<str>, String> {
    let text = baton_inventory::user_data::normalized(text);
    let has_version = |config: Value| config["ignition"]["version"].is_string();
    let is_ignition = serde_json::from_str(&text).is_ok_and(has_version);
    let error = match tool {
        _ if text.trim().is_empty() => "The user data is empty.",
        FirstBoot::Ignition if !is_ignition => {
            "The image has Ignition, so the user data must be JSON with `ignition.version`; convert Butane's YAML first."
        }
        FirstBoot::CloudInit if is_ignition => {
            "The user data is for Ignition; if the image has that, add `--first-boot ignition`."
        }
        _ => return Ok(text.into()),
    };
    Err(error.to_owned())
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

pub(super) fn host_name_of(node: &NodeRecord) -> String {
    let name = node.name.as_deref().map(host_name);
    let name = name.filter(|name| !name.is_empty());
    name.unwrap_or_else(|| format!("node-{}", node.id))
}

/// Returns `configdrive` for the provision request.
pub(super) fn config_drive(
    node: &NodeRecord,
    network: &Network,
    wanted: &Deployment,
) -> Result<Value, String> {
    let name = host_name_of(node);
    let labelled = wanted.ssh_keys.iter().enumerate();
    let labelled = labelled.map(|(number, key)| (number.to_string(), key.as_str().into()));
    let (address, marker) = match network {
        Network::Static(address) => (Some(address), json!({PLACEHOLDER: address.mac})),
        Network::File(file) => (None, json!({CARDS: file.wanted})),
        _ => (None, json!({})),
    };
    let keys: Map<_, _> = labelled.collect();
    let mut drive = json!({"meta_data": {"hostname": name, "public_keys": keys, MARKER: marker}});
    if !wanted.has_ignition {
        drive["network_data"] = network.for_cloud_init();
        drive["user_data"] = json!(wanted.user_data);
    } else if matches!(network, Network::Bond(..)) && wanted.user_data.is_none() {
        return Err(
            "Ignition does not read the bond in its network_data; configure it with --user-data"
                .to_owned(),
        );
    } else {
        drive["user_data"] = ignition(&name, address, wanted);
    }
    if let Some(files) = drive.as_object_mut() {
        files.retain(|_, content| !content.is_null());
    }
    Ok(drive)
}

fn ignition(name: &str, address: Option<&Address>, wanted: &Deployment) -> Value {
    let file = |path: &str, mode: u32, text: &str| json!({"path": path, "mode": mode, "overwrite": true, "contents": {"source": data_url(text)}});
    let mut files = vec![file("/etc/hostname", 0o644, &format!("{name}\n"))];
    if let Some(address) = address {
        // NetworkManager ignores a profile that others can read.
        let profile = "/etc/NetworkManager/system-connections/baton.nmconnection";
        files.push(file(profile, 0o600, &address.for_network_manager()));
        for (name, text) in address.for_networkd() {
            files.push(file(&format!("/etc/systemd/network/{name}"), 0o644, &text));
        }
    }
    let mut config = json!({
        "ignition": {"version": "3.3.0"},
        "passwd": {"users": [{"name": "core", "sshAuthorizedKeys": wanted.ssh_keys}]},
        "storage": {"files": files},
        "systemd": {"units": []},
    });
    if let Some(text) = &wanted.user_data {
        // In base64, a MAC address of the user is not taken for the placeholder.
        let source = format!("data:;base64,{}", STANDARD.encode(&**text));
        config["ignition"]["config"] = json!({"merge": [{"source": source}]});
    }
    config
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
        drive_with(address, &Value::Null, None, tool)
    }

    fn drive_with(
        address: &Value,
        network_data: &Value,
        user_data: Option<&str>,
        tool: FirstBoot,
    ) -> Result<Value, String> {
        let mut node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
        node.name = Some("Web_01".into());
        let extra = json!({"static_address": address});
        node.kept.update(Kept::field("extra", &extra));
        node.kept.update(Kept::field("network_data", network_data));
        let wanted = Deployment {
            ssh_keys: vec![KEY.to_owned()],
            has_ignition: tool == FirstBoot::Ignition,
            user_data: user_data.map(Into::into),
            ..Deployment::default()
        };
        let network = Network::read(&node, &[MAC.to_owned()], Some(MAC.to_owned()), None)?;
        config_drive(&node, &network, &wanted)
    }

    #[test]
    fn a_static_address_goes_to_the_vlan_of_a_bond() {
        let bond = json!({"id": "b", "type": "bond", "bond_links": ["x", "y"], "ethernet_mac_address": MAC});
        let tag = json!({"id": "v", "type": "vlan", "vlan_link": "b", "vlan_id": 12});
        for (links, vlan, link, count) in [
            (json!([bond]), None, "b", 1),
            (json!([bond]), Some(7), "tagged", 2),
            (json!([bond, tag]), None, "v", 2),
            (json!([bond, tag]), Some(12), "v", 2),
        ] {
            let address = json!({"address": "192.0.2.7/24", "vlan": vlan});
            let given = json!({"links": links});
            let drive = drive_with(&address, &given, None, FirstBoot::CloudInit).unwrap();
            let data = &drive["network_data"];
            assert_eq!(data["networks"][0]["link"], link);
            assert_eq!(data["links"].as_array().unwrap().len(), count);
            assert_eq!(drive["meta_data"][MARKER], json!({}));
            let again = drive_with(&address, data, None, FirstBoot::CloudInit);
            assert_eq!(again.unwrap()["network_data"], *data);
            let refused = drive_with(&address, &given, None, FirstBoot::Ignition);
            assert!(refused.unwrap_err().contains("bond"));
        }
    }

    #[test]
    fn user_data_is_used_or_refused() {
        use FirstBoot::{CloudInit, Ignition};
        let config = r#"{"ignition": {"version": "3.4.0"}}"#;
        let saved = user_data("\u{feff}#!/bin/sh\r\ntrue\r\n", CloudInit).unwrap();
        let drive = drive_with(&Value::Null, &Value::Null, Some(&saved), CloudInit);
        assert_eq!(drive.unwrap()["user_data"], "#!/bin/sh\ntrue\n");
        let drive = drive_with(&Value::Null, &Value::Null, Some(config), Ignition).unwrap();
        let source = &drive["user_data"]["ignition"]["config"]["merge"][0]["source"];
        assert_eq!(*source, format!("data:;base64,{}", STANDARD.encode(config)));
        for (text, tool, expected) in [
            (" \n", CloudInit, "empty"),
            (config, CloudInit, "--first-boot ignition"),
            ("variant: fcos\n", Ignition, "Butane"),
        ] {
            assert!(user_data(text, tool).unwrap_err().contains(expected));
        }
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
            "meta_data": {"hostname": "web-01", "public_keys": {"0": KEY}, MARKER: {PLACEHOLDER: MAC}},
            "network_data": {
                "links": [{"id": "card", "type": "phy", "ethernet_mac_address": MAC}],
                "networks": [{
                    "id": "static", "type": "ipv4", "link": "card", "ip_address": "192.0.2.101",
                    "netmask": "255.255.254.0", "routes": [route], "dns_nameservers": ["192.0.2.2"],
                }],
                "services": [{"type": "dns", "address": "192.0.2.2"}],
            },
        });
        assert_eq!(drive(&address, FirstBoot::CloudInit), Ok(expected));
        let without = drive(&Value::Null, FirstBoot::CloudInit).unwrap();
        assert_eq!(without.get("network_data"), None);
        let tagged = json!({"address": "192.0.2.101/23", "vlan": 4000});
        let tagged = drive(&tagged, FirstBoot::CloudInit).unwrap();
        assert_eq!(tagged["network_data"]["links"][0]["name"], "uplink");
    }

    #[test]
    fn ignition_gets_name_key_and_address() {
        let address = json!({"address": "2001:db8::7/64", "gateway": "2001:db8::1", "vlan": 12});
        let config = drive(&address, FirstBoot::Ignition).unwrap()["user_data"].take();
        assert_eq!(config["passwd"]["users"][0]["sshAuthorizedKeys"][0], KEY);
        let has = |number: usize, text: &str| {
            let source = &config["storage"]["files"][number]["contents"]["source"];
            let encoded = data_url(text).replace("data:,", "");
            source.as_str().unwrap().contains(&encoded)
        };
        assert!(has(0, "web-01\n"));
        assert!(has(
            1,
            "[ipv6]\nmethod=manual\naddress1=2001:db8::7/64,2001:db8::1\n"
        ));
        assert!(has(2, "VLAN=vlan12\n"));
        assert!(has(4, "Address=2001:db8::7/64\nGateway=2001:db8::1\n"));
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

    #[test]
    fn only_coreos_gets_a_warning_about_ignition_2() {
        for (file, version, expected) in [
            ("fedora-coreos-43.raw", "2.3.0", true),
            ("rhcos-4.18.qcow2", "2.2.0", true),
            ("fedora-coreos-43.raw", "3.0.0", false),
            ("flatcar_production.img", "2.3.0", false),
        ] {
            let wanted = Deployment {
                image: format!("https://example.com/{file}").into(),
                has_ignition: true,
                user_data: Some(json!({"ignition": {"version": version}}).to_string().into()),
                ..Deployment::default()
            };
            assert_eq!(
                old_ignition(&wanted).is_some(),
                expected,
                "{file} {version}"
            );
        }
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
