//! The addresses that a conductor's dnsmasq leases, cut into *blocks* (ADR 47).
//!
//! dnsmasq offers a free address to several machines at once, and UEFI firmware ends its network
//! boot if another machine is quicker. So each block is also a range with a tag, and the conductor
//! gives each booting machine without a lease the tag of another block. Unlike a fixed address, a
//! tag is only a preference: it ends no lease, and keeps the address from nobody.

use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// The file in which `baton setup` describes the pool, beside `[deploy] dhcp_hosts_directory`.
pub const FILE: &str = "dhcp-pool.json";

/// How many machines can have a block at once. dnsmasq logs each range at its start, and searches
/// all of them for each request.
const BLOCKS_MAX: u32 = 512;

/// The addresses of one dnsmasq in its own network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhcpPool {
    /// The first address.
    pub first: Ipv4Addr,
    /// The last address.
    pub last: Ipv4Addr,
    /// The file in which dnsmasq lists its leases.
    pub leases: PathBuf,
}

impl DhcpPool {
    /// Returns the blocks, of which no two share an address.
    pub fn blocks(&self) -> impl Iterator<Item = RangeInclusive<Ipv4Addr>> + use<> {
        let first = self.first.to_bits();
        let size = self.last.to_bits().saturating_sub(first).saturating_add(1);
        let count = size.min(BLOCKS_MAX);
        let start = move |number: u32| number * (size / count) + number.min(size % count);
        (0..count).map(move |number| {
            Ipv4Addr::from(first + start(number))..=Ipv4Addr::from(first + (start(number + 1) - 1))
        })
    }
}

/// Returns the tag of the block with this number.
#[must_use]
pub fn tag(block: usize) -> String {
    format!("block{block}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_blocks_cover_the_pool_without_overlaps(first in 0..u32::MAX - 70_000, size in 1..70_000_u32) {
            let pool = DhcpPool { first: first.into(), last: (first + size - 1).into(), leases: PathBuf::new() };
            let mut next = first;
            for block in pool.blocks() {
                prop_assert!(block.start().to_bits() == next && !block.is_empty());
                next = block.end().to_bits() + 1;
            }
            prop_assert_eq!(next, first + size);
            prop_assert_eq!(pool.blocks().count(), size.min(BLOCKS_MAX) as usize);
        }
    }
}
