//! Reads the addresses and network cards of a conductor's host, so that no deployment takes them.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]

use socket2::{Domain, Socket, Type};
use std::fs;
use std::io::Read as _;
use std::net::IpAddr;
use std::path::Path;

/// How many addresses, and how many cards, a health report names. It has to fit into a small
/// packet.
const COUNT_MAX: usize = 8;

/// Returns the addresses that other hosts can reach.
pub(crate) fn addresses() -> Vec<IpAddr> {
    let mut all = if_addrs::get_if_addrs().unwrap_or_default();
    all.retain(|one| !one.is_loopback() && !one.is_link_local());
    let mut all: Vec<IpAddr> = all.iter().map(if_addrs::Interface::ip).collect();
    all.sort();
    all.truncate(COUNT_MAX);
    all
}

/// Returns the MAC addresses of the physical cards, and then those of other interfaces that have an
/// address. In a container or a network namespace, the conductor may see only the latter.
pub(crate) fn macs() -> Vec<[u8; 6]> {
    let mut all = physical_macs("/sys/class/net".as_ref());
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
    let used = interfaces.filter(|one| !one.is_loopback() && !one.is_link_local());
    for mac in used.take(COUNT_MAX).filter_map(|one| mac_of(one.index?)) {
        if all.len() < COUNT_MAX && !all.contains(&mac) {
            all.push(mac);
        }
    }
    all
}

/// Asks the kernel for the MAC address of an interface (rtnetlink(7)). Unlike `/sys`, that always
/// describes the network namespace of this process.
fn mac_of(index: u32) -> Option<[u8; 6]> {
    const AF_NETLINK: i32 = 16;
    const RTM_GETLINK: u16 = 18;
    const NLM_F_REQUEST: u16 = 1;
    const IFLA_ADDRESS: u16 = 1;
    // `nlmsghdr` and `ifinfomsg`, which also begin the response.
    let mut request = [0; 32];
    request[..4].copy_from_slice(&32_u32.to_ne_bytes());
    request[4..6].copy_from_slice(&RTM_GETLINK.to_ne_bytes());
    request[6..8].copy_from_slice(&NLM_F_REQUEST.to_ne_bytes());
    request[20..24].copy_from_slice(&index.to_ne_bytes());
    let mut socket = Socket::new(Domain::from(AF_NETLINK), Type::DGRAM, None).ok()?;
    // The kernel has responded when `send` returns.
    socket.set_nonblocking(true).ok()?;
    socket.send(&request).ok()?;
    let mut response = [0; 8192];
    let length = socket.read(&mut response).ok()?;
    let mut rest = response.get(request.len()..length)?;
    loop {
        let number = |at| Some(u16::from_ne_bytes(*rest.get(at..)?.first_chunk()?));
        let (length, kind) = (usize::from(number(0)?), number(2)?);
        let value = rest.get(4..length)?;
        if kind == IFLA_ADDRESS {
            return value.try_into().ok();
        }
        rest = rest.get(length.next_multiple_of(4)..)?;
    }
}

/// Returns the MAC addresses of the physical cards in `folder`, which is `/sys/class/net`. Those
/// with a link come first.
fn physical_macs(folder: &Path) -> Vec<[u8; 6]> {
    let cards = fs::read_dir(folder).into_iter().flatten().flatten();
    let cards = cards.map(|entry| entry.path());
    let mac = |card: std::path::PathBuf| {
        let read = |name| fs::read_to_string(card.join(name)).ok();
        // The members of a bond show the address of the bond.
        let text = read("bonding_slave/perm_hwaddr").or_else(|| read("address"))?;
        let bytes = text
            .trim()
            .split(':')
            .map(|byte| u8::from_str_radix(byte, 16).ok());
        let mac: [u8; 6] = bytes.collect::<Option<Vec<_>>>()?.try_into().ok()?;
        Some((read("carrier").is_none_or(|text| text.trim() != "1"), mac))
    };
    let mut all: Vec<_> = cards
        .filter(|card| card.join("device").exists())
        .filter_map(mac)
        .collect();
    all.sort_unstable();
    all.into_iter()
        .map(|(_, mac)| mac)
        .take(COUNT_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_names_the_address_of_an_interface() {
        // The first interface of each network namespace is its loopback.
        assert_eq!((mac_of(1), mac_of(1 << 30)), (Some([0; 6]), None));
    }

    #[test]
    fn only_physical_cards_count_each_with_its_own_address() {
        let folder = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("bond0/address", "00:00:5e:00:53:01\n"),
            ("eno1/address", "00:00:5e:00:53:01\n"),
            ("eno1/device", ""),
            ("eno2/address", "00:00:5e:00:53:01\n"),
            ("eno2/bonding_slave/perm_hwaddr", "00:00:5e:00:53:02\n"),
            ("eno2/carrier", "1\n"),
            ("eno2/device", ""),
        ] {
            let path = folder.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let last: Vec<u8> = physical_macs(folder.path())
            .iter()
            .map(|mac| mac[5])
            .collect();
        assert_eq!(last, [2, 1]);
    }
}
