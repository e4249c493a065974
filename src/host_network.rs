//! Reads the addresses and network cards of a conductor's host, so that no deployment takes them.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]

use std::fs;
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

/// Returns the MAC addresses of the physical cards in `folder`, which is `/sys/class/net`. Those
/// with a link come first.
pub(crate) fn macs(folder: &Path) -> Vec<[u8; 6]> {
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
        let last: Vec<u8> = macs(folder.path()).iter().map(|mac| mac[5]).collect();
        assert_eq!(last, [2, 1]);
    }
}
