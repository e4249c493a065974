//! Gives each booting machine without a lease a block of the DHCP pool of its own; see
//! [`baton_model::dhcp_pool`].

use baton_model::dhcp_pool::DhcpPool;
use baton_model::ids::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

/// The leases of dnsmasq.
#[derive(Default)]
pub(super) struct Leases {
    macs: BTreeSet<String>,
    addresses: BTreeSet<Ipv4Addr>,
}

impl Leases {
    /// Reads its file, which has a line `EXPIRY MAC ADDRESS NAME CLIENT-ID` for each lease.
    pub(super) fn parse(text: &str) -> Self {
        let mut leases = Self::default();
        for line in text.lines() {
            let mut words = line.split(' ').skip(1);
            if let (Some(mac), Some(Ok(address))) = (words.next(), words.next().map(str::parse)) {
                leases.macs.insert(mac.to_owned());
                leases.addresses.insert(address);
            }
        }
        leases
    }

    pub(super) fn has(&self, mac: &str) -> bool {
        self.macs.contains(mac)
    }

    /// dnsmasq leases no address of the former class C that ends in 0 or 255.
    fn has_room(&self, mut block: RangeInclusive<Ipv4Addr>) -> bool {
        let is_skipped = |address: Ipv4Addr| matches!(address.octets(), [192..=223, _, _, 0 | 255]);
        block.any(|address| !is_skipped(address) && !self.addresses.contains(&address))
    }
}

/// The number of the block of each node that has one. All ports of a node share it.
pub(super) type Blocks = BTreeMap<NodeId, usize>;

/// Returns the blocks of the nodes that need an address. A node keeps its `former` block while that
/// has a free address, because dnsmasq may have offered it already.
pub(super) fn assign(
    pool: &DhcpPool,
    leases: &Leases,
    nodes: &[NodeId],
    former: &Blocks,
) -> Blocks {
    let with_room = pool
        .blocks()
        .enumerate()
        .filter(|(_, block)| leases.has_room(block.clone()));
    let mut free = BTreeSet::from_iter(with_room.map(|(number, _)| number));
    let mut blocks = Blocks::new();
    for node in nodes {
        if let Some(kept) = former.get(node).and_then(|block| free.take(block)) {
            blocks.insert(*node, kept);
        }
    }
    let others = Vec::from_iter(nodes.iter().filter(|node| !blocks.contains_key(node)));
    blocks.extend(others.into_iter().copied().zip(free));
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use uuid::Uuid;

    #[test]
    fn each_node_gets_a_free_block_and_keeps_it_until_somebody_leases_its_address() {
        let pool = DhcpPool {
            first: [192, 168, 0, 253].into(),
            last: [192, 168, 1, 2].into(),
            leases: "".into(),
        };
        let [a, b, c, d] = [1, 2, 3, 4].map(|id| NodeId(Uuid::from_u128(id)));
        let running = "1800000000 52:54:00:00:00:09 192.168.0.253 web *\n";
        let first = assign(&pool, &Leases::parse(running), &[b, c], &Blocks::new());
        assert_eq!(first, Blocks::from([(b, 1), (c, 4)]));
        let second = assign(&pool, &Leases::parse(running), &[a, b, c, d], &first);
        assert_eq!(second, Blocks::from([(a, 5), (b, 1), (c, 4)]));
        let stranger = format!("{running}1800000000 52:54:00:00:00:0a 192.168.0.254 * *\n");
        let third = assign(&pool, &Leases::parse(&stranger), &[b, c], &second);
        assert_eq!(third, Blocks::from([(b, 5), (c, 4)]));
    }

    proptest! {
        #[test]
        fn a_lease_counts_among_any_other_lines(before in "\\PC*", after in "\\PC*") {
            let leases = Leases::parse(&format!("{before}\n0 52:54:00:00:00:01 10.0.0.7 * *\n{after}"));
            prop_assert!(leases.has("52:54:00:00:00:01") && leases.addresses.contains(&[10, 0, 0, 7].into()));
        }
    }
}
