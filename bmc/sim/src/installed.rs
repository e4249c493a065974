//! How an installed system configures its network from the config drive.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

/// Returns the address of the port `mac`, or `dhcp`; `None` if the system leaves the port down.
/// `drive` has the files of the config drive.
pub(crate) fn address(drive: &Value, mac: &str, is_first_port: bool) -> Option<String> {
    if drive["user_data"]["ignition"].is_object() {
        // NetworkManager uses DHCP on each port that has no profile.
        return in_profile(&drive["user_data"], mac).or_else(|| Some("dhcp".to_owned()));
    }
    let data = &drive["network_data.json"];
    let Some(links) = data["links"].as_array() else {
        // cloud-init chooses a port before any has a link, and so takes the first.
        return is_first_port.then(|| "dhcp".to_owned());
    };
    let is_on_port = |network: &&Value| {
        let mut own = links.iter().filter(|link| link["id"] == network["link"]);
        own.any(|link| link["ethernet_mac_address"] == mac || link["vlan_mac_address"] == mac)
    };
    let network = data["networks"].as_array()?.iter().find(is_on_port)?;
    Some(network["ip_address"].as_str().unwrap_or("dhcp").to_owned())
}

fn in_profile(ignition: &Value, mac: &str) -> Option<String> {
    let mut files = ignition["storage"]["files"].as_array()?.iter();
    files.find_map(|file| {
        let (_, encoded) = file["contents"]["source"]
            .as_str()?
            .split_once(";base64,")?;
        let text = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        let (address, _) = value("address1=")?.split_once('/')?;
        (value("mac-address=")? == mac).then(|| address.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_later_port_comes_up_only_if_the_drive_names_it() {
        assert_eq!(address(&Value::Null, "a", true).as_deref(), Some("dhcp"));
        assert_eq!(address(&Value::Null, "b", false), None);
        let drive = json!({"network_data.json": {
            "links": [{"id": "x", "ethernet_mac_address": "b"}],
            "networks": [{"link": "x", "ip_address": "192.0.2.7"}],
        }});
        assert_eq!(address(&drive, "a", true), None);
        assert_eq!(address(&drive, "b", false).as_deref(), Some("192.0.2.7"));
    }
}
