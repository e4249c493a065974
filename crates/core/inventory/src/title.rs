//! The meaning of the title of a column, or of a key in JSON and YAML.

use crate::draft::Field;

/// Longer text is a sentence.
const TITLE_BYTES_MAX: usize = 64;

/// Names for the BMC. One that contains another comes first.
const BMC_WORDS: &[&str] = &[
    "redfish",
    "ipmi",
    "idrac",
    "drac",
    "ilom",
    "ilo",
    "irmc",
    "ibmc",
    "bmc",
    "imm",
    "xcc",
    "cimc",
    "oob",
    "outofband",
    "pm",
];

/// These mean the BMC too, unless another title has one of [`BMC_WORDS`].
const MANAGEMENT_WORDS: &[&str] = &["management", "mgmt", "mgt", "power"];

/// Names for the installed system.
const SYSTEM_WORDS: &[&str] = &["os", "host", "static", "primary", "server", "node"];

/// What the title of a column of MAC addresses consists of, besides a number.
const MAC_WORDS: &[&str] = &[
    "addresses",
    "address",
    "addr",
    "macs",
    "mac",
    "nic",
    "ethernet",
    "eth",
    "eno",
    "lom",
    "lan",
    "port",
    "pxe",
    "boot",
    "provisioning",
    "provision",
    "primary",
    "host",
    "server",
];

/// How clearly a title names its field. Of several titles for one field, the clearest is used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    Fallback,
    Vague,
    Likely,
    Certain,
}

/// Reduces a title to its letters and digits, in lower case.
pub(crate) fn key(title: &str) -> String {
    let title = if title.len() > TITLE_BYTES_MAX {
        ""
    } else {
        title
    };
    let letters = title
        .chars()
        .filter(|character| character.is_alphanumeric());
    let mut key: String = letters.flat_map(char::to_lowercase).collect();
    for remark in ["optional", "required"] {
        key.truncate(key.strip_suffix(remark).unwrap_or(&key).len());
    }
    key
}

/// The meaning of a [`key`].
pub(crate) fn meaning(key: &str) -> Option<(Field, Rank)> {
    if let Some(found) = of_machine(key) {
        return Some(found);
    }
    if let Some(rest) = without(key, SYSTEM_WORDS).filter(|rest| is_ip(rest)) {
        let is_v6 = rest.contains('6');
        return Some((
            Field::Address,
            if is_v6 { Rank::Likely } else { Rank::Certain },
        ));
    }
    if let Some(mut rest) = without(key, BMC_WORDS) {
        // As in `iLO 5 address` and `BMC/IPMI IP`. `ilo5` alone may be the name of a host.
        let unnumbered = rest.trim_start_matches(|first: char| first.is_ascii_digit());
        rest = if unnumbered.is_empty() {
            rest
        } else {
            unnumbered
        };
        let other = without(rest, BMC_WORDS).or(without(rest, MANAGEMENT_WORDS));
        return of_bmc(other.unwrap_or(rest));
    }
    match without(key, MANAGEMENT_WORDS) {
        Some("" | "port" | "name") => None,
        Some(rest) => of_bmc(rest).map(|(field, _)| (field, Rank::Vague)),
        None => of_login(key).map(|field| (field, Rank::Likely)),
    }
}

/// The key without one of the words at its start or its end.
fn without<'a>(key: &'a str, words: &[&str]) -> Option<&'a str> {
    let start = words.iter().find_map(|word| key.strip_prefix(word));
    start.or_else(|| words.iter().find_map(|word| key.strip_suffix(word)))
}

fn is_ip(key: &str) -> bool {
    let version = key.strip_suffix("address").or(key.strip_suffix("addr"));
    matches!(version.unwrap_or(key), "ip" | "ipv4" | "ipv6") || matches!(key, "address" | "addr")
}

fn of_login(key: &str) -> Option<Field> {
    Some(match key {
        "user" | "username" | "userid" | "login" | "loginname" | "account" => Field::Username,
        "password" | "pass" | "passwd" | "pwd" | "pw" | "newpassword" => Field::Password,
        "protocol" | "driver" => Field::Protocol,
        "systemid" => Field::SystemId,
        _ => return None,
    })
}

/// The meaning of what a title has besides a name for the BMC.
fn of_bmc(rest: &str) -> Option<(Field, Rank)> {
    Some(match rest {
        "" | "host" | "hostname" | "fqdn" | "dnsname" | "url" | "endpoint" | "ipv6"
        | "ipv6address" => (Field::Bmc, Rank::Likely),
        _ if is_ip(rest) => (Field::Bmc, Rank::Certain),
        "port" => (Field::BmcPort, Rank::Certain),
        "rootpassword" | "adminpassword" => (Field::Password, Rank::Certain),
        _ => (of_login(rest)?, Rank::Certain),
    })
}

fn of_machine(key: &str) -> Option<(Field, Rank)> {
    let unnumbered = key.replace(|character: char| character.is_ascii_digit(), "");
    let mut rest = unnumbered.as_str();
    while let Some(shorter) = MAC_WORDS.iter().find_map(|word| rest.strip_prefix(word)) {
        rest = shorter;
    }
    let field = match key {
        "fqdn" => return Some((Field::Name, Rank::Fallback)),
        "arch" => return Some((Field::ArchitectureColumn, Rank::Fallback)),
        "architecture" => return Some((Field::ArchitectureColumn, Rank::Vague)),
        "cpuarchitecture" => return Some((Field::ArchitectureColumn, Rank::Likely)),
        "cpuarch" => Field::ArchitectureColumn,
        "host" | "node" | "server" | "machine" | "device" => {
            return Some((Field::Name, Rank::Vague));
        }
        "name" | "servername" | "machinename" | "devicename" => {
            return Some((Field::Name, Rank::Likely));
        }
        "ipv4" | "ipv4address" => return Some((Field::Address, Rank::Likely)),
        "ip" | "ipaddress" => return Some((Field::Address, Rank::Vague)),
        _ if is_ip(key) => return Some((Field::Address, Rank::Fallback)),
        _ if rest.is_empty() && key.contains("mac") => Field::Mac,
        "hostname" | "nodename" => Field::Name,
        "uuid" | "nodeuuid" => Field::Uuid,
        "rack" | "rackname" | "rackid" | "rackno" | "racknumber" | "cabinet" => Field::Rack,
        "serial" | "serialnumber" | "serialno" | "sn" | "servicetag" => Field::Serial,
        "pmtype" | "powertype" => Field::Protocol,
        "netmask" | "mask" | "subnetmask" | "ipv4subnetmask" | "prefixlength" => Field::Netmask,
        "gateway" | "gw" | "defaultgateway" | "ipv4gateway" => Field::Gateway,
        "ipv4interfacemac" => Field::AddressMac,
        "vlan" | "vlanid" => Field::Vlan,
        "rootdevice" | "rootdisk" => Field::RootDevice,
        "rootdeviceserial" | "rootdiskserial" => Field::RootHint("serial"),
        "rootdevicewwn" | "rootdiskwwn" => Field::RootHint("wwn"),
        "rootdevicesize" | "rootdisksize" => Field::RootHint("size"),
        "rootdevicemodel" | "rootdiskmodel" => Field::RootHint("model"),
        "bootinterface" => Field::BootInterface,
        "resourceclass" => Field::Node("resource_class"),
        "conductorgroup" => Field::Node("conductor_group"),
        _ => match unnumbered.strip_suffix('s').unwrap_or(&unnumbered) {
            "dn" | "dnsserver" | "nameserver" | "ipvnameserver" => Field::Nameservers,
            _ => return None,
        },
    };
    Some((field, Rank::Certain))
}

/// Of several titles for one field, keeps only the clearest. Lists may have several titles.
///
/// # Errors
/// The positions of two titles that are equally clear.
pub(crate) fn choose(meanings: &mut [Option<(Field, Rank)>]) -> Result<(), (usize, usize)> {
    let mut known: Vec<_> = meanings
        .iter()
        .enumerate()
        .filter_map(|(at, meaning)| Some((at, (*meaning)?)))
        .collect();
    known.retain(|(_, (field, _))| {
        !matches!(field, Field::Mac | Field::Nameservers | Field::Serial)
    });
    known.sort_by_key(|(_, (_, rank))| std::cmp::Reverse(*rank));
    let mut chosen: Vec<(usize, Field, Rank)> = Vec::new();
    for (at, (field, rank)) in known {
        match chosen.iter().find(|(_, other, _)| *other == field) {
            Some((first, _, best)) if *best == rank => return Err((*first, at)),
            Some(_) => meanings[at] = None,
            None => chosen.push((at, field, rank)),
        }
    }
    Ok(())
}
