//! Parses IP addresses, MAC addresses and the addresses of BMCs, as people write them.

use crate::machine::{Bmc, Protocol};
use baton_model::url::Url;
use std::net::{IpAddr, Ipv4Addr};

/// Why a value cannot be used. It never quotes the value, which may be a password in the wrong
/// column.
pub(crate) type Cause = &'static str;

const NO_BMC: Cause = "not an IP address, host name or URL";

/// Leading zeros are decimal, as on the displays of servers: `192.000.002.010`.
pub(crate) fn ip(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        let bare = text
            .strip_prefix('[')
            .and_then(|text| text.strip_suffix(']'));
        return bare.unwrap_or(text).parse().ok().map(IpAddr::V6);
    }
    let mut parts = text.split('.');
    let mut next = || {
        let part = parts
            .next()
            .filter(|part| part.len() <= 3 && is_digits(part));
        part?.parse().ok()
    };
    let address = Ipv4Addr::new(next()?, next()?, next()?, next()?);
    parts.next().is_none().then_some(address.into())
}

pub(crate) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Parses `24`, `/24` or `255.255.255.0`.
pub(crate) fn prefix(text: &str) -> Option<u8> {
    let text = text.trim_start_matches('/').trim();
    let length = match ip(text) {
        Some(IpAddr::V4(mask)) => ipnet::ipv4_mask_to_prefix(mask).ok(),
        _ => text.parse().ok(),
    };
    length.filter(|length| (1..=128).contains(length))
}

/// Parses an IP address that may have a prefix length.
pub(crate) fn ip_with_prefix(text: &str) -> Option<(IpAddr, Option<u8>)> {
    match text.split_once('/') {
        Some((address, length)) => Some((ip(address.trim())?, Some(prefix(length)?))),
        None => Some((ip(text)?, None)),
    }
}

/// Returns the address in lower case with colons.
pub(crate) fn mac(text: &str) -> Option<String> {
    let groups = text.split([':', '-', '.', ' ']);
    let count = groups.clone().take(7).count();
    let mut digits = String::new();
    for group in groups.filter(|_| matches!(count, 1 | 2 | 3 | 6)) {
        // macOS and Solaris print `0:0:5e:0:53:1`.
        let is_short = count == 6 && group.len() == 1;
        if !is_short && group.len() != 12 / count {
            return None;
        }
        digits.extend(is_short.then_some('0').into_iter().chain(group.chars()));
    }
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    digits.make_ascii_lowercase();
    Some([0, 2, 4, 6, 8, 10].map(|at| &digits[at..at + 2]).join(":"))
}

pub(crate) fn port(text: &str) -> Result<u16, Cause> {
    let port = text.parse().ok().filter(|port| *port != 0);
    port.ok_or("the port is not a number from 1 to 65535")
}

/// The protocol of a driver of Ironic (also of an old one such as `pxe_ipmitool`), or of a URL
/// scheme of Metal3.
pub(crate) fn protocol(name: &str) -> Option<Protocol> {
    let name = name.to_ascii_lowercase();
    let words = name.split(|character: char| !character.is_ascii_alphabetic());
    let mut named = words.filter_map(|word| match word {
        "ipmi" | "ipmitool" | "ipmiv" | "lanplus" => Some(Protocol::Ipmi),
        "redfish" | "idrac" | "drac" | "ilo" | "irmc" | "ibmc" | "xclarity" => {
            Some(Protocol::Redfish)
        }
        _ => None,
    });
    let first = named.next()?;
    named.all(|other| other == first).then_some(first)
}

/// The boot interface that a scheme of Metal3 asks for, such as `redfish-virtualmedia`.
pub(crate) fn boot_interface(scheme: &str) -> Option<&'static str> {
    let scheme = scheme.to_ascii_lowercase().replace(['-', '_', ' '], "");
    let media = scheme
        .contains("virtualmedia")
        .then_some("redfish-virtual-media");
    media.or(scheme.contains("uefihttp").then_some("redfish-https"))
}

/// Parses a host, `host:port`, an address with a prefix length, or a URL.
pub(crate) fn bmc(text: &str) -> Result<Bmc, Cause> {
    if let Some((address, _)) = ip_with_prefix(text) {
        let host = address.to_string();
        return Ok(Bmc {
            host,
            ..Bmc::default()
        });
    }
    if text.contains('@') {
        return Err("an address must not contain a login: give user and password separately");
    }
    let url = Url::split(text);
    let scheme = url.scheme().map(str::to_ascii_lowercase);
    let protocol = match scheme.as_deref() {
        None => None,
        Some("http" | "https") => Some(Protocol::Redfish),
        Some(other) => Some(protocol(other).ok_or("the URL is neither for Redfish nor for IPMI")?),
    };
    let (name, number) = match ip(url.host) {
        Some(_) => (url.host, None),
        None => url.host_and_port(),
    };
    if url.query.is_some() || number.is_none() && url.host.len() > name.len() + "[]".len() {
        return Err(NO_BMC);
    }
    let host = host(name)?;
    let path = url.path.trim_end_matches('/');
    let lower = path.to_ascii_lowercase();
    let system_id = match lower.as_str() {
        "" | "/redfish" | "/redfish/v1" | "/redfish/v1/systems" => None,
        _ if lower.starts_with("/redfish/v1/systems/") => Some(path.to_owned()),
        _ => return Err("only a path such as /redfish/v1/Systems/1 may follow the address"),
    };
    let is_redfish = lower.starts_with("/redfish");
    Ok(Bmc {
        host,
        port: number.map(port).transpose()?,
        protocol: protocol.or(is_redfish.then_some(Protocol::Redfish)),
        is_plain_http: scheme.is_some_and(|scheme| scheme == "http" || scheme.ends_with("+http")),
        system_id,
    })
}

fn host(text: &str) -> Result<String, Cause> {
    if let Some(address) = ip(text) {
        return Ok(address.to_string());
    }
    if is_digits(text) {
        return Err("a number, not an address: format the column as text and enter it again");
    }
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        (1..=63).contains(&label.len()) && label.bytes().all(is_allowed)
    };
    // Catches ranges and slips such as `192.0.2.1-40` and `192.0.2.1O`.
    let last = name.rsplit_once('.').map_or("", |(_, last)| last);
    let is_like_ip = last.starts_with(|first: char| first.is_ascii_digit())
        || name.splitn(4, '.').take(3).all(is_digits);
    if is_like_ip || !name.split('.').all(is_label) {
        return Err(NO_BMC);
    }
    Ok(name.to_ascii_lowercase())
}
