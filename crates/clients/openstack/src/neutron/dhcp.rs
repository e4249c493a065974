//! The DHCP options that baton sets on a Neutron port for network boot. They tell the machine's
//! firmware where to load iPXE, and tell iPXE where to load baton's boot script. The tags `ipxe`
//! and `!ipxe` distinguish these two DHCP clients; Neutron's dnsmasq and OVN both support the tags
//! (Ironic `common/pxe_utils.py`, `dhcp_options_for_instance`).

use crate::rest::text;
use baton_model::port::network::{Loader, NetworkBoot};
use serde_json::{Value, json};

/// Name and IP version of each DHCP option that baton sets. The boot file (option 67 in IPv4, 59 in
/// IPv6) is the boot script if the client is iPXE, and the iPXE binary for any other client.
/// Options 66, 150 and `server-ip-address` are three ways to name the TFTP server. Option 60 is the
/// vendor class.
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

/// The vendor class (option 60) for UEFI HTTP boot. The firmware ignores a DHCP offer without it.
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
        // The port has no URL of baton's boot script, so its options come from its user and must
        // stay.
        return Vec::new();
    }
    let change = |(name, version): (&str, u8)| {
        let now = has().find(|one| one["opt_name"] == name && one["ip_version"] == version);
        let now = now.map(|one| text(&one["opt_value"]));
        // baton sets option 60 only to `HTTP_CLIENT`. Any other value comes from the port's user,
        // so baton does not remove it.
        let now = now.filter(|now| name != "60" || *now == HTTP_CLIENT);
        let wanted = boot.and_then(|boot| value(boot, name, version));
        (now != wanted.as_deref())
            .then(|| json!({"opt_name": name, "opt_value": wanted, "ip_version": version}))
    };
    OPTIONS.into_iter().filter_map(change).collect()
}
