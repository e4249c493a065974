//! Builds a [`Machine`] from single values, with the same checks for all formats.

use crate::address::{self, Cause};
use crate::machine::{Bmc, Machine, NamedDisk, Protocol, StaticAddress};
use baton_model::hardware::root_device::{check_hints, choice::hint_for_device};
use baton_model::hardware::{Slot, general_interface, known_interface};
use baton_model::secret::Secret;
use baton_model::text::is_printable;
use baton_model::url::Url;
use serde_json::{Map, Value, json};
use std::net::IpAddr;

/// Ironic's limit for names. A list of a dozen MAC addresses fits too.
const VALUE_BYTES_MAX: usize = 255;

/// More than fit into a server. It keeps the search for repeated addresses short.
const PORTS_MAX: usize = 64;

/// The meaning of a column or a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    Name,
    Uuid,
    Rack,
    Serial,
    Bmc,
    BmcPort,
    Protocol,
    SystemId,
    Username,
    Password,
    Mac,
    Address,
    Netmask,
    Gateway,
    Nameservers,
    AddressMac,
    Vlan,
    RootDevice,
    /// Another root device hint of Ironic.
    RootHint(&'static str),
    BootInterface,
    Architecture,
    /// Such a column can also name a generation of processors, which is ignored.
    ArchitectureColumn,
    /// A text field of the node.
    Node(&'static str),
    /// A number in `properties`.
    Size(&'static str),
    /// A key of `driver_info` for IPMI bridging.
    Bridge(&'static str),
}

/// Whether this is a space, or a character without width that came along from a web page.
pub(crate) fn is_blank(character: char) -> bool {
    character.is_whitespace()
        || matches!(character, '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}')
        || matches!(character, '\u{2060}' | '\u{feff}')
}

/// Whether people write this into a cell to say that it has no value.
pub(crate) fn is_placeholder(field: Field, text: &str) -> bool {
    let is_any = |words: &[&str]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    let is_dash = is_any(&["-", "--", "–", "—", "n/a"]);
    match field {
        Field::Username | Field::Password => false,
        Field::Name | Field::Rack => is_dash,
        _ => is_dash || is_any(&["na", "none", "null", "tbd", "?", "dhcp", "auto"]),
    }
}

/// What is known about a machine so far.
#[derive(Default)]
pub(crate) struct Draft {
    machine: Machine,
    /// Becomes [`Machine::fields`].
    pub(crate) fields: Map<String, Value>,
    port: Option<u16>,
    protocol: Option<Protocol>,
    system_id: Option<String>,
    address: Option<(IpAddr, Option<u8>)>,
    netmask: Option<u8>,
    gateway: Option<IpAddr>,
    nameservers: Vec<IpAddr>,
    address_mac: Option<String>,
    vlan: Option<u16>,
}

impl Draft {
    /// Takes a value as it is: the caller has trimmed it, if its format allows that.
    pub(crate) fn set(&mut self, field: Field, text: &str) -> Result<(), Cause> {
        const NO_IP: Cause = "not an IP address";
        const NO_MAC: Cause = "not a MAC address such as 00:00:5e:00:53:01";
        if text.len() > VALUE_BYTES_MAX {
            return Err("longer than 255 bytes");
        }
        let is_free = matches!(field, Field::Password | Field::Mac | Field::Nameservers);
        if !is_free && !text.chars().all(is_printable) {
            return Err("contains a line break or another control character");
        }
        // pandas writes `623.0` in a column that has empty cells.
        let whole = text.strip_suffix(".0").unwrap_or(text);
        match field {
            Field::Name => self.machine.name = Some(name(text)?),
            Field::Uuid => self.insert("uuid", uuid(text)?),
            Field::Rack => self.machine.rack = Some(text.into()),
            Field::Serial => self.machine.serials.push(text.into()),
            Field::Bmc => {
                self.machine.bmc = Some(address::bmc(text)?);
                self.boot_as_in(Url::split(text).prefix);
            }
            Field::BmcPort => self.port = Some(address::port(whole)?),
            Field::Protocol => {
                self.protocol = Some(address::protocol(text).ok_or("neither Redfish nor IPMI")?);
                self.boot_as_in(text);
            }
            Field::SystemId if text.contains('/') => {
                self.system_id = Some(format!("/{}", text.trim_matches('/')));
            }
            Field::SystemId => self.system_id = Some(format!("/redfish/v1/Systems/{text}")),
            Field::Username => self.machine.username = Some(text.into()),
            Field::Password => self.machine.password = Some(Secret::new(text.into())),
            Field::Mac => match address::mac(text) {
                Some(mac) => self.add_port(mac, Map::new())?,
                None => {
                    for item in items(text) {
                        self.add_port(address::mac(item).ok_or(NO_MAC)?, Map::new())?;
                    }
                }
            },
            Field::Address => self.address = Some(address::ip_with_prefix(text).ok_or(NO_IP)?),
            Field::Netmask => {
                let cause = "neither a netmask nor a prefix length";
                self.netmask = Some(address::prefix(text).ok_or(cause)?);
            }
            Field::Gateway => self.gateway = Some(address::ip_with_prefix(text).ok_or(NO_IP)?.0),
            Field::Nameservers => {
                for item in items(text) {
                    self.nameservers.push(address::ip(item).ok_or(NO_IP)?);
                }
            }
            Field::AddressMac => self.address_mac = Some(address::mac(text).ok_or(NO_MAC)?),
            Field::Vlan => {
                let id = whole.parse().ok().filter(|id| *id <= 4094);
                self.vlan = Some(id.ok_or("not a VLAN ID from 1 to 4094")?);
            }
            Field::RootDevice if text.starts_with("/dev/") => {
                let (hint, value) = hint_for_device(text);
                self.add_hint(hint, value.into())?;
            }
            Field::RootDevice => return Err("not a device such as /dev/sda"),
            Field::RootHint("size") => {
                let size = whole.parse::<u64>().map_or(text.into(), Value::from);
                let cause = "not a number of GiB, such as <= 448 or >= 400";
                self.add_hint("size", size).or(Err(cause))?;
            }
            Field::RootHint(hint) => self.add_hint(hint, text.into())?,
            Field::BootInterface => {
                let name = text.to_ascii_lowercase();
                let known = interface(Slot::Boot, &name).or(address::boot_interface(text));
                let cause = "not a boot interface such as ipxe or redfish-virtual-media";
                self.insert("boot_interface", known.ok_or(cause)?);
            }
            Field::Architecture => self.insert_in("properties", "cpu_arch", text),
            Field::ArchitectureColumn => {
                if let Some(known) = baton_model::node::architecture::parse(text) {
                    self.insert_in("properties", "cpu_arch", known);
                }
            }
            Field::Node(key) => self.insert(key, text),
            Field::Size(key) => {
                let size: u64 = whole.parse().ok().ok_or("not a whole number")?;
                self.insert_in("properties", key, size);
            }
            Field::Bridge(key) => {
                self.insert_in("driver_info", key, text);
                // The columns for the target come before those for the transit.
                let is_dual = key.contains("transit");
                let bridging = if is_dual { "dual" } else { "single" };
                self.insert_in("driver_info", "ipmi_bridging", bridging);
            }
        }
        Ok(())
    }

    fn insert(&mut self, key: &str, value: impl Into<Value>) {
        self.fields.insert(key.into(), value.into());
    }

    /// Sets a key in a field such as `properties`.
    pub(crate) fn insert_in(&mut self, field: &str, key: &str, value: impl Into<Value>) {
        let entry = self.fields.entry(field).or_insert_with(|| json!({}));
        if let Some(map) = entry.as_object_mut() {
            map.insert(key.into(), value.into());
        }
    }

    /// Adds a root device hint. The disk must match all of them.
    pub(crate) fn add_hint(&mut self, name: &str, value: Value) -> Result<(), Cause> {
        check_hints(&json!({ name: value })).or(Err("not a root device hint of Ironic"))?;
        let hints = self.fields.get("properties").map(|all| &all["root_device"]);
        let mut hints = hints
            .and_then(Value::as_object)
            .cloned()
            .unwrap_or_default();
        hints.insert(name.into(), value);
        self.insert_in("properties", "root_device", hints);
        Ok(())
    }

    pub(crate) fn set_disk(&mut self, disk: Option<NamedDisk>) {
        self.machine.disk = disk;
    }

    fn boot_as_in(&mut self, scheme: &str) {
        if let Some(name) = address::boot_interface(scheme) {
            self.fields.entry("boot_interface").or_insert(name.into());
        }
    }

    /// A second mention of an address adds nothing: sheets repeat one card as `PXE MAC`.
    pub(crate) fn add_port(
        &mut self,
        mac: String,
        mut port: Map<String, Value>,
    ) -> Result<(), Cause> {
        let (ports, mac) = (&mut self.machine.ports, Value::from(mac));
        if ports.iter().all(|old| old.get("address") != Some(&mac)) {
            port.insert("address".into(), mac);
            ports.push(port);
        }
        if ports.len() > PORTS_MAX {
            return Err("more than 64 MAC addresses");
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<Machine, Cause> {
        self.machine.address = self.static_address()?;
        match self.machine.bmc.take() {
            Some(bmc) => self.machine.bmc = Some(self.completed(bmc)?),
            None if self.machine.name.is_some() => {}
            None => return Err("there is neither a name nor the address of a BMC"),
        }
        self.machine.fields = Secret::new(self.fields);
        Ok(self.machine)
    }

    fn completed(&mut self, bmc: Bmc) -> Result<Bmc, Cause> {
        let cause = "the address of the BMC names another Redfish system";
        let system_id = agreed(bmc.system_id, self.system_id.take(), cause)?;
        let cause = "the address of the BMC is a URL for another protocol";
        let protocol = agreed(bmc.protocol, self.protocol, cause)?;
        let cause = "the address of the BMC has another port";
        Ok(Bmc {
            port: agreed(bmc.port, self.port, cause)?,
            protocol: protocol.or(system_id.as_ref().map(|_| Protocol::Redfish)),
            system_id,
            ..bmc
        })
    }

    fn static_address(&mut self) -> Result<Option<StaticAddress>, Cause> {
        let Some((address, prefix)) = self.address else {
            return Ok(None);
        };
        let (usual, longest) = if address.is_ipv4() {
            (24, 32)
        } else {
            (64, 128)
        };
        let cause = "the netmask differs from the prefix length of the IP address";
        let prefix = agreed(prefix, self.netmask, cause)?;
        let has_prefix = prefix.is_some();
        let prefix = prefix.unwrap_or(usual);
        if prefix > longest {
            return Err("the prefix length of the IP address is above 32");
        }
        if self
            .gateway
            .is_some_and(|gateway| gateway.is_ipv4() != address.is_ipv4())
        {
            return Err("the IP address and the gateway must both be IPv4 or both be IPv6");
        }
        Ok(Some(StaticAddress {
            address,
            prefix,
            gateway: self.gateway,
            nameservers: std::mem::take(&mut self.nameservers),
            mac: self.address_mac.take(),
            vlan: self.vlan.filter(|id| *id != 0),
            has_prefix,
            is_untagged: self.vlan == Some(0),
        }))
    }
}

/// The interface with this name, or else the one that replaces this vendor's interface.
pub(crate) fn interface(slot: Slot, name: &str) -> Option<&'static str> {
    known_interface(slot, name).or_else(|| general_interface(slot, name))
}

/// A value that a file may give in two places.
fn agreed<T: PartialEq>(
    one: Option<T>,
    other: Option<T>,
    cause: Cause,
) -> Result<Option<T>, Cause> {
    match (one, other) {
        (Some(one), Some(other)) if one != other => Err(cause),
        (one, other) => Ok(one.or(other)),
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    let items = list.split(|character| is_blank(character) || ",;|".contains(character));
    items.filter(|item| !item.is_empty())
}

/// Ironic allows the unreserved characters of RFC 3986.
fn name(text: &str) -> Result<String, Cause> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    let name = text.bytes().all(is_allowed).then(|| text.to_owned());
    name.ok_or("a name can have only the letters A to Z, digits and - . _ ~")
}

fn uuid(text: &str) -> Result<String, Cause> {
    let is_hex = text
        .bytes()
        .all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    let is_uuid = is_hex && text.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    is_uuid
        .then(|| text.to_ascii_lowercase())
        .ok_or("not a UUID")
}
