//! Completes the config drive of `baton deploy` with what is known only when the agent runs: the
//! network port, and the script with which the system reports its start.
//!
//! Sources of the formats: cloud-init's `sources/helpers/openstack.py`, and Ignition's
//! configuration 3.3.

use baton_model::ids::NodeId;
use baton_model::machine::SystemPort;
use baton_model::nic::cards;
use baton_model::node::system::{InstalledSystem, MARKER, PLACEHOLDER, REPORT_PATH};
use baton_model::url::data_url;
use serde_json::{Value, json};

const SCRIPT: &str = include_str!("report-start.sh");

const SCRIPT_PATH: &str = "/etc/baton-report-start";

/// `KillMode` lets the script go on in the background.
const UNIT: &str = "[Unit]\nDescription=Report the first start to baton\nConditionFirstBoot=yes\n\
    After=sshd.service\n[Service]\nType=oneshot\nKillMode=process\n\
    ExecStart=/bin/sh /etc/baton-report-start\n[Install]\nWantedBy=multi-user.target\n";

/// Completes a drive that has the marker. The machine reaches this conductor at `base_url`.
pub(super) fn complete(drive: &mut Value, node: NodeId, system: &InstalledSystem, base_url: &str) {
    let url = format!("{base_url}{REPORT_PATH}{node}/{}", system.token);
    let script = SCRIPT.replace("@URL@", &url.replace('\'', "%27"));
    let placeholder = drive["meta_data"][MARKER][PLACEHOLDER].clone();
    let has_ignition = drive["user_data"].is_object();
    let network_key = if has_ignition {
        "user_data"
    } else {
        "network_data"
    };
    match (&system.port, placeholder.as_str()) {
        _ if !system.network.cards.is_empty() => {
            cards::insert(&mut drive[network_key], &system.network.cards)
        }
        (Some(port), Some(mac)) => replace(&mut drive[network_key], mac, &port.mac),
        // Without a profile, images with Ignition use DHCP on all ports.
        (Some(port), None) if drive[network_key].is_null() => drive[network_key] = dhcp(port),
        _ => {}
    }
    if !has_ignition {
        // Vendor data leaves the user data to the user.
        drive["vendor_data"] = json!({"cloud-init": script});
        return;
    }
    let file =
        json!({"path": SCRIPT_PATH, "mode": 0o600, "contents": {"source": data_url(&script)}});
    let unit = json!({"name": "baton-report-start.service", "enabled": true, "contents": UNIT});
    for (list, item) in [("/storage/files", file), ("/systemd/units", unit)] {
        if let Some(Value::Array(list)) = drive["user_data"].pointer_mut(list) {
            list.push(item);
        }
    }
}

/// Replaces a MAC address in all texts.
fn replace(value: &mut Value, old: &str, new: &str) {
    match value {
        // The length keeps a drive from growing.
        Value::String(text) if old.len() == new.len() => *text = text.replace(old, new),
        Value::Array(items) => items.iter_mut().for_each(|one| replace(one, old, new)),
        Value::Object(map) => map.values_mut().for_each(|one| replace(one, old, new)),
        _ => {}
    }
}

/// Returns `network_data.json` for DHCP on one port. Without it, cloud-init takes the first port.
/// It names only the IP versions that the network has, because some images wait for each.
fn dhcp(port: &SystemPort) -> Value {
    let kinds = [("ipv4_dhcp", port.has_ipv4), ("ipv6_dhcp", port.has_ipv6)];
    let kinds = kinds.into_iter().filter(|(_, is_used)| *is_used);
    let networks = kinds.map(|(kind, _)| json!({"id": kind, "type": kind, "link": "card"}));
    json!({
        "links": [{"id": "card", "type": "phy", "ethernet_mac_address": port.mac}],
        "networks": networks.collect::<Value>(),
        "services": [],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUESS: &str = "00:00:5e:00:53:01";
    const MAC: &str = "00:00:5e:00:53:04";

    fn completed(mut drive: Value, marker: &Value, has_ipv4: bool) -> Value {
        drive["meta_data"] = json!({MARKER: marker});
        let port = SystemPort {
            mac: MAC.into(),
            has_ipv4,
            has_ipv6: !has_ipv4,
        };
        let system = InstalledSystem {
            network: baton_model::nic::cards::FromFile::default(),
            token: "7".repeat(32).into(),
            port: Some(port),
            started: None,
        };
        complete(&mut drive, NodeId::default(), &system, "http://c'1");
        drive
    }

    #[test]
    fn dhcp_gets_the_port_and_only_the_ip_version_of_its_network() {
        for (has_ipv4, kind) in [(true, "ipv4_dhcp"), (false, "ipv6_dhcp")] {
            let drive = completed(json!({}), &json!({}), has_ipv4);
            let data = &drive["network_data"];
            assert_eq!(data["links"][0]["ethernet_mac_address"], MAC);
            let network = json!({"id": kind, "type": kind, "link": "card"});
            assert_eq!(data["networks"], json!([network]));
            let script = drive["vendor_data"]["cloud-init"].as_str().unwrap();
            assert!(script.contains("'http://c%271/started/0000"), "{script}");
        }
    }

    #[test]
    fn only_the_placeholder_of_baton_is_replaced() {
        let given = json!({"network_data": {"links": [GUESS]}, "user_data": GUESS});
        let drive = completed(given.clone(), &json!({PLACEHOLDER: GUESS}), true);
        assert_eq!(drive["network_data"]["links"][0], MAC);
        assert_eq!(drive["user_data"], GUESS);
        let own = completed(given.clone(), &json!({}), true);
        assert_eq!(own["network_data"], given["network_data"]);
    }

    #[test]
    fn ignition_gets_the_port_and_a_unit() {
        let files = [data_url(&format!("mac-address={GUESS}\n"))];
        let config = json!({"storage": {"files": files}, "systemd": {"units": []}});
        let marker = json!({PLACEHOLDER: GUESS});
        let drive = completed(json!({"user_data": config}), &marker, true);
        let files = &drive["user_data"]["storage"]["files"];
        assert_eq!(files[0], data_url(&format!("mac-address={MAC}\n")));
        assert!(UNIT.contains(files[1]["path"].as_str().unwrap()));
        assert_eq!(drive["user_data"]["systemd"]["units"][0]["contents"], UNIT);
        assert!(drive["vendor_data"].is_null() && drive["network_data"].is_null());
    }
}
