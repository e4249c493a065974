//! The IPv4 networks that this host is directly connected to, from the kernel's routing table.

use anyhow::{Context as _, bail};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

/// A network on one of the interfaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Network {
    pub(super) interface: String,
    pub(super) base: Ipv4Addr,
    pub(super) mask: Ipv4Addr,
    /// The default router of this host, if it is in this network.
    pub(super) gateway: Option<Ipv4Addr>,
}

impl Network {
    /// Whether a host in this network can have the address.
    pub(super) fn has_host(&self, address: Ipv4Addr) -> bool {
        address & self.mask == self.base
            && address != self.base
            && address != self.base | !self.mask
    }

    /// Returns this host's address in the network. Connecting a UDP socket sends nothing.
    fn own_address(&self) -> Option<Ipv4Addr> {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        socket.connect((self.base | Ipv4Addr::from(1), 9)).ok()?;
        match socket.local_addr().ok()?.ip() {
            IpAddr::V4(address) => Some(address).filter(|address| self.has_host(*address)),
            IpAddr::V6(_) => None,
        }
    }
}

/// Parses `/proc/net/route`, whose addresses are hexadecimal numbers in the host's byte order.
fn parse(table: &str) -> Vec<Network> {
    let address = |text: &str| {
        Some(Ipv4Addr::from(
            u32::from_str_radix(text, 16).ok()?.to_ne_bytes(),
        ))
    };
    let routes = table.lines().filter_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [interface, base, gateway, _, _, _, _, mask, ..] = words[..] else {
            return None;
        };
        Some(Network {
            interface: interface.to_owned(),
            base: address(base)?,
            mask: address(mask)?,
            gateway: Some(address(gateway)?).filter(|gateway| !gateway.is_unspecified()),
        })
    });
    let (defaults, others): (Vec<_>, Vec<_>) =
        routes.partition(|route| route.mask.is_unspecified());
    let direct = others.into_iter().filter(|route| route.gateway.is_none());
    let networks = direct.map(|network| {
        let mut gateways = defaults.iter().filter_map(|route| route.gateway);
        let gateway = gateways.find(|gateway| network.has_host(*gateway));
        Network { gateway, ..network }
    });
    networks.collect()
}

fn all() -> anyhow::Result<Vec<Network>> {
    let table = std::fs::read_to_string("/proc/net/route");
    Ok(parse(&table.context("could not read /proc/net/route")?))
}

/// Returns the network of one of this host's addresses.
pub(super) fn of(address: Ipv4Addr) -> anyhow::Result<Network> {
    let networks = all()?
        .into_iter()
        .filter(|network| network.has_host(address));
    networks.max_by_key(|network| network.mask).with_context(|| {
        format!("{address} is in no network in which dnsmasq could respond; is its interface up? Otherwise use --dhcp off")
    })
}

/// Returns the address of a host that has one network. With several, baton does not guess: a DHCP
/// service in the wrong one would disturb others.
pub(super) fn only_address() -> anyhow::Result<Ipv4Addr> {
    let networks = all()?
        .into_iter()
        .filter(|network| !network.base.is_link_local());
    let found = networks.filter_map(|network| Some((network.own_address()?, network.interface)));
    let found: std::collections::BTreeMap<_, _> = found.collect();
    if let (Some((address, _)), 1) = (found.first_key_value(), found.len()) {
        return Ok(*address);
    }
    let choices = found
        .iter()
        .map(|(address, interface)| format!("\n  --address {address}  ({interface})"));
    bail!(
        "give the address of this host in the network of the machines, with --address IP{}",
        choices.collect::<String>()
    )
}

/// Checks that the address belongs to this host.
pub(super) fn check_own(address: Ipv4Addr) -> anyhow::Result<()> {
    let socket = UdpSocket::bind((address, 0));
    socket
        .map(drop)
        .with_context(|| format!("{address} is not an address of this host"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routing_table_yields_direct_networks_with_their_router() {
        let hex = |text: &str| {
            let address: Ipv4Addr = text.parse().unwrap();
            format!("{:08X}", u32::from_ne_bytes(address.octets()))
        };
        let mut table =
            "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\n".to_owned();
        for (interface, base, gateway, mask) in [
            ("eth0", "0.0.0.0", "192.0.2.1", "0.0.0.0"),
            ("eth0", "192.0.2.0", "0.0.0.0", "255.255.255.0"),
            ("eth1.7", "10.4.0.0", "0.0.0.0", "255.255.252.0"),
            ("eth1.7", "10.8.0.0", "10.4.0.1", "255.255.0.0"),
        ] {
            let [base, gateway, mask] = [base, gateway, mask].map(hex);
            table += &format!("{interface}\t{base}\t{gateway}\t0001\t0\t0\t0\t{mask}\t0\t0\t0\n");
        }
        let [public, machines] = &parse(&table)[..] else {
            panic!("{table}");
        };
        assert_eq!(public.gateway, Some([192, 0, 2, 1].into()));
        assert_eq!((&*machines.interface, machines.gateway), ("eth1.7", None));
        let hosts = [
            [10, 4, 0, 0],
            [10, 4, 1, 255],
            [10, 4, 3, 255],
            [10, 4, 4, 1],
        ];
        assert_eq!(
            hosts.map(|host| machines.has_host(host.into())),
            [false, true, false, false]
        );
    }
}
