//! The DHCP options of a port by which its machine finds iPXE, and iPXE finds baton. Neutron's
//! dnsmasq and OVN both support these tags (Ironic `common/pxe_utils.py`,
//! `dhcp_options_for_instance`).

use crate::rest::text;
use baton_model::port::network::{Loader, NetworkBoot};
use serde_json::{Value, json};

/// Name and IP version of each option that baton sets: the script, the loader, and for IPv4 three
/// ways to name the TFTP server and the vendor class.
const OPTIONS: [(&str, u8); 8] = [
    ("tag:ipxe,67", 4),
    ("tag:!ipxe,67", 4),
    ("66", 4),
    ("150", 4),
    ("server-ip-address", 4),
    ("60", 4),
    ("tag:ipxe6,59", 6),
    ("tag:!ipxe6,59", 6),
];

/// The vendor class without which UEFI HTTP boot ignores an offer.
const HTTP_CLIENT: &str = "HTTPClient";

fn value(boot: &NetworkBoot, name: &str, version: u8) -> Option<String> {
    let NetworkBoot {
        script,
        server,
        loader,
    } = boot;
    if server.contains(':') != (version == 6) {
        return None;
    }
    match (name, loader) {
        ("tag:ipxe,67" | "tag:ipxe6,59", _) => Some(script.to_string()),
        ("tag:!ipxe,67" | "tag:!ipxe6,59", Loader::Http(url)) => Some(url.to_string()),
        ("60", Loader::Http(_)) => Some(HTTP_CLIENT.to_owned()),
        ("60", Loader::Tftp(_)) | (_, Loader::Http(_)) => None,
        ("tag:!ipxe,67", Loader::Tftp(file)) => Some(file.to_string()),
        ("tag:!ipxe6,59", Loader::Tftp(file)) => Some(format!("tftp://[{server}]/{file}")),
        (_, Loader::Tftp(_)) => Some(server.to_string()),
    }
}

/// Returns the `extra_dhcp_opts` to send for a port; a null value removes an option.
pub(super) fn changes(port: &Value, boot: Option<&NetworkBoot>) -> Vec<Value> {
    let has = || port["extra_dhcp_opts"].as_array().into_iter().flatten();
    if boot.is_none() && !has().any(|one| text(&one["opt_value"]).ends_with("/boot.ipxe")) {
        // baton did not set the port's options, so they belong to its user.
        return Vec::new();
    }
    let change = |(name, version): (&str, u8)| {
        let now = has().find(|one| one["opt_name"] == name && one["ip_version"] == version);
        let now = now.map(|one| text(&one["opt_value"]));
        // Any other vendor class was set by the port's user.
        let now = now.filter(|now| name != "60" || *now == HTTP_CLIENT);
        let wanted = boot.and_then(|boot| value(boot, name, version));
        (now != wanted.as_deref())
            .then(|| json!({"opt_name": name, "opt_value": wanted, "ip_version": version}))
    };
    OPTIONS.into_iter().filter_map(change).collect()
}
