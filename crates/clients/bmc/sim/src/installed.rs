//! What an installed system does with its config drive: it configures its network, and runs the
//! script that reports its start.

use percent_encoding::percent_decode_str;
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

fn files(ignition: &Value) -> impl Iterator<Item = String> {
    let files = ignition["storage"]["files"]
        .as_array()
        .into_iter()
        .flatten();
    let sources =
        files.filter_map(|file| file["contents"]["source"].as_str()?.strip_prefix("data:,"));
    sources.map(|text| percent_decode_str(text).decode_utf8_lossy().into_owned())
}

fn in_profile(ignition: &Value, mac: &str) -> Option<String> {
    files(ignition).find_map(|text| {
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        let (address, _) = value("address1=")?.split_once('/')?;
        (value("mac-address=")? == mac).then(|| address.to_owned())
    })
}

/// Returns the first URL in a script that the system runs at its first boot. The simulator has no
/// shell, so it only requests that URL.
pub(crate) fn report_url(drive: &Value) -> Option<String> {
    let of_vendor = drive["vendor_data2.json"]["cloud-init"].as_str();
    let mut scripts = files(&drive["user_data"]).chain(of_vendor.map(str::to_owned));
    let script = scripts.find(|text| text.starts_with("#!"))?;
    let url = script.split('\'').find(|text| text.starts_with("http"));
    url.map(str::to_owned)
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
