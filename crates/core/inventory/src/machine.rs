//! What a file says about one machine, in the same form for all formats.

use baton_model::secret::Secret;
use serde_json::{Map, Value};
use std::fmt;
use std::net::IpAddr;

/// Where a machine is in its file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// The line of a text file or the row of a sheet, as an editor numbers it.
    Line(usize),
    /// The position in a list of a JSON or YAML file, counted from 1.
    Entry(usize),
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(number) => write!(f, "line {number}"),
            Self::Entry(number) => write!(f, "entry {number}"),
        }
    }
}

/// A machine of a file, or why it cannot be used.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The position in the file, for messages.
    pub place: Place,
    /// The error names the column and the cause, and never contains a password.
    pub machine: Result<Machine, String>,
}

/// A protocol of BMCs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// IPMI 2.0 over LAN.
    Ipmi,
    /// Redfish.
    Redfish,
}

/// The address of a BMC.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Bmc {
    /// A host name in lower case, or an IP address without brackets and prefix length.
    pub host: String,
    /// `None` for the default port of the protocol.
    pub port: Option<u16>,
    /// From a column, a driver or the scheme of the address. `None` if baton must detect it.
    pub protocol: Option<Protocol>,
    /// Whether the file asks for Redfish without TLS, with `http://`.
    pub is_plain_http: bool,
    /// The path of the Redfish system, such as `/redfish/v1/Systems/1`.
    pub system_id: Option<String>,
}

/// The fixed address of the operating system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StaticAddress {
    /// Without the prefix length.
    pub address: IpAddr,
    /// The length of the network's prefix.
    pub prefix: u8,
    /// The default gateway.
    pub gateway: Option<IpAddr>,
    /// The DNS servers.
    pub nameservers: Vec<IpAddr>,
    /// The card that gets the address. Default: the first one.
    pub mac: Option<String>,
    /// The VLAN, if the network is tagged.
    pub vlan: Option<u16>,
    /// Whether `prefix` comes from the file, and is not the default.
    pub has_prefix: bool,
    /// Whether the file has the VLAN 0, which removes the VLAN of a node.
    pub is_untagged: bool,
}

/// The disk of the system, as a key of another tool names it, such as `install_disk`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedDisk {
    /// The key, or the title of the column.
    pub key: String,
    /// The root device hints for that disk. `None` if the key or its value is not clear enough.
    pub hints: Option<Map<String, Value>>,
}

/// A machine. A row has at least a name or the address of a BMC.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Machine {
    /// The name of the node, and the host name of its operating system.
    pub name: Option<String>,
    /// `None` if the file names no BMC for the machine.
    pub bmc: Option<Bmc>,
    /// The user of the BMC.
    pub username: Option<String>,
    /// The password of that user.
    pub password: Option<Secret<String>>,
    /// Its rack, as the file writes it.
    pub rack: Option<String>,
    /// Its serial numbers. A list can have several, such as that of the board and a service tag.
    pub serials: Vec<String>,
    /// Its network cards, as bodies for `POST /v1/ports` without `node_uuid`. `address` is in lower
    /// case with colons.
    pub ports: Vec<Map<String, Value>>,
    /// The address of its operating system.
    pub address: Option<StaticAddress>,
    /// The disk of its operating system. Root device hints under their own names are in `fields`.
    pub disk: Option<NamedDisk>,
    /// Further fields for `POST /v1/nodes`, such as `uuid`, `driver`, `properties`,
    /// `resource_class`, `boot_interface` and `traits`. `driver_info` lacks what the fields above
    /// have. It can contain other secrets.
    pub fields: Secret<Map<String, Value>>,
}
