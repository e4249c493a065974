//! Keys that identify a node's BMC and the address block that it is in.

use crate::driver::BmcTarget;
use crate::ids::NodeId;
use crate::inspection::subnet::with_prefix;
use std::net::IpAddr;

/// Identifies one BMC by a hash of its address and port. Calls for two nodes with the same key are
/// made one after the other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct BmcKey(pub u64);

/// Identifies an address block (an IP prefix). The BMCs in one block probably share a switch or a
/// gateway.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct BlockKey(pub u64);

/// The protocol of a BMC, which affects how often the BMC may be called.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Protocol {
    /// IPMI over LAN. `[ipmi]min_command_interval` applies.
    Ipmi,
    /// Redfish.
    Redfish,
    /// No BMC at all.
    Fake,
}

/// Length of the address prefix that makes a block, in bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BlockPrefix {
    /// For IPv4; a rack's management switch usually carries a /24.
    pub v4: u8,
    /// For IPv6; a segment is a /64 (RFC 4291 §2.5.4).
    pub v6: u8,
}

impl Default for BlockPrefix {
    fn default() -> Self {
        Self { v4: 24, v6: 64 }
    }
}

/// Identifies one machine behind a BMC. Two nodes with the same key would both control that
/// machine's power.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct MachineKey(pub u64);

impl MachineKey {
    /// Returns the key of the machine at `target`; `None` for a fake machine.
    #[must_use]
    pub fn of(node: NodeId, target: &BmcTarget) -> Option<Self> {
        let BmcKey(bmc) = Endpoint::of(node, target, BlockPrefix::default()).bmc;
        match target {
            BmcTarget::Ipmi(ipmi) => {
                let hops = ipmi.bridge.iter().flat_map(|bridge| bridge.hops());
                Some(Self(
                    hops.fold(bmc, |key, hop| fnv(key, &[hop.channel, hop.address])),
                ))
            }
            BmcTarget::Redfish(redfish) => {
                // One Redfish service can manage many machines. They differ in the path of the
                // service root or of the system.
                let service = fnv(bmc, redfish.root.trim_end_matches('/').as_bytes());
                let system = redfish.system_id.as_deref().unwrap_or_default();
                let system = system.trim_end_matches('/').as_bytes();
                Some(Self(fnv(service.rotate_left(1), system)))
            }
            BmcTarget::Fake => None,
        }
    }
}

/// The destination of a BMC call, as the scheduler of these calls sees it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Endpoint {
    /// The BMC.
    pub bmc: BmcKey,
    /// The address block that the BMC is in.
    pub block: BlockKey,
    /// The protocol of the BMC.
    pub protocol: Protocol,
}

impl Endpoint {
    /// Returns the endpoint of a node's BMC. A BMC with a host name is a block of its own, because
    /// a name does not reveal its network. Each fake machine has its own endpoint.
    #[must_use]
    pub fn of(node: NodeId, target: &BmcTarget, prefix: BlockPrefix) -> Self {
        match target {
            BmcTarget::Ipmi(ipmi) => {
                Self::at(Protocol::Ipmi, ipmi.address.as_bytes(), ipmi.port, prefix)
            }
            BmcTarget::Redfish(redfish) => {
                let (host, port) = redfish.host_and_port();
                Self::at(Protocol::Redfish, host.as_bytes(), port, prefix)
            }
            BmcTarget::Fake => {
                let own = fnv(FNV_START, node.0.as_bytes());
                Self {
                    bmc: BmcKey(own),
                    block: BlockKey(own),
                    protocol: Protocol::Fake,
                }
            }
        }
    }

    fn at(protocol: Protocol, host: &[u8], port: u16, prefix: BlockPrefix) -> Self {
        let address = std::str::from_utf8(host)
            .ok()
            .and_then(|host| host.parse::<IpAddr>().ok())
            // `::ffff:10.0.0.1` is the same address as 10.0.0.1 (RFC 4291 §2.5.5.2), so both must
            // get the same key.
            .map(|address| address.to_canonical());
        let (name, block) = match address {
            Some(address @ IpAddr::V4(v4)) => {
                (fnv(FNV_START, &v4.octets()), block_of(address, prefix.v4))
            }
            Some(address @ IpAddr::V6(v6)) => {
                (fnv(FNV_START, &v6.octets()), block_of(address, prefix.v6))
            }
            None => {
                let name = fnv(FNV_START, &host.to_ascii_lowercase());
                (name, name)
            }
        };
        Self {
            bmc: BmcKey(fnv(name, &port.to_be_bytes())),
            block: BlockKey(block),
            protocol,
        }
    }
}

/// Returns the hash of the first address of the block that `address` is in.
fn block_of(address: IpAddr, prefix: u8) -> u64 {
    let first = match with_prefix(address, prefix.into()).network() {
        IpAddr::V4(v4) => v4.to_bits().into(),
        IpAddr::V6(v6) => v6.to_bits(),
    };
    fnv(FNV_START, &first.to_be_bytes())
}

/// The offset basis of 64-bit FNV-1a (Fowler, Noll, Vo; RFC 9923). The hash is stable across
/// processes and versions. It need not resist attacks: anyone who may set `driver_info` can point
/// two nodes at one BMC anyway. Among 100,000 BMCs, the probability of any collision is 3 in 10^10.
/// A collision only means that the two BMCs are not called at the same time.
const FNV_START: u64 = 0xcbf2_9ce4_8422_2325;

fn fnv(start: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(start, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::ipmi::IPMI_PORT;
    use uuid::Uuid;

    fn at(host: &str, port: u16) -> Endpoint {
        Endpoint::at(
            Protocol::Ipmi,
            host.as_bytes(),
            port,
            BlockPrefix::default(),
        )
    }

    #[test]
    fn one_bmc_written_in_two_ways_is_one_bmc() {
        assert_eq!(
            at("fd00::1", IPMI_PORT).bmc,
            at("fd00:0:0::1", IPMI_PORT).bmc
        );
        assert_eq!(at("::ffff:10.0.0.1", 623), at("10.0.0.1", 623));
        assert_eq!(at("BMC7.example", 443).bmc, at("bmc7.example", 443).bmc);
        assert_ne!(at("10.0.0.1", 623).bmc, at("10.0.0.1", 624).bmc);
        assert_ne!(at("10.0.0.1", 623).bmc, at("10.0.0.2", 623).bmc);
    }

    #[test]
    fn a_block_is_a_prefix() {
        assert_eq!(at("10.0.0.1", 623).block, at("10.0.0.254", 623).block);
        assert_ne!(at("10.0.0.1", 623).block, at("10.0.1.1", 623).block);
        assert_eq!(at("fd00::1", 623).block, at("fd00::ffff:1", 623).block);
        assert_ne!(at("fd00:0:0:1::1", 623).block, at("fd00::1", 623).block);
        assert_ne!(at("a.example", 623).block, at("b.example", 623).block);
        let all = BlockPrefix { v4: 0, v6: 0 };
        let one = Endpoint::at(Protocol::Ipmi, b"10.0.0.1", 623, all).block;
        assert_eq!(
            one,
            Endpoint::at(Protocol::Ipmi, b"192.168.0.1", 623, all).block
        );
    }

    #[test]
    fn origins_are_split() {
        for (address, host, port) in [
            ("https://10.0.0.1", "10.0.0.1", 443),
            ("HTTP://bmc", "bmc", 80),
            ("http://bmc:8000", "bmc", 8000),
            ("https://[fd00::1]:8443", "fd00::1", 8443),
            ("https://[fd00::1]", "fd00::1", 443),
        ] {
            let info = serde_json::json!({"redfish_address": address});
            let node = NodeId(Uuid::nil());
            let target = crate::driver::redfish::parse(node, info.as_object().unwrap()).unwrap();
            assert_eq!(target.host_and_port(), (host, port));
        }
    }

    #[test]
    fn fake_machines_do_not_wait_for_each_other() {
        let node = |n| NodeId(Uuid::from_u128(n));
        let of = |n| Endpoint::of(node(n), &BmcTarget::Fake, BlockPrefix::default());
        assert_ne!(of(1).bmc, of(2).bmc);
        assert_ne!(of(1).block, of(2).block);
    }
}
