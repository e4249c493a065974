//! The trait for moving a machine between networks. Implemented for OpenStack's network service
//! (Neutron), which changes the switch ports.

use super::BoxFuture;
use crate::ids::NodeId;
use crate::json::Json;
use crate::machine::{ProvisionError, Tenant};
use serde_json::Value;

/// A NIC of a machine, or a group of NICs that work as one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Card {
    /// The MAC address. A group of NICs can lack one, and then uses the address of its VIF.
    pub address: Option<Box<str>>,
    /// The switch ports that it is connected to (`local_link_connection`).
    pub links: Vec<Json>,
    /// How the NICs of a group work together (`local_group_information`).
    pub group: Option<Json>,
    /// `physical_network`
    pub physical_network: Option<Box<str>>,
}

/// A network for the ramdisk of the deploy agent, and the NICs that the ramdisk can use in that
/// network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RamdiskNetwork {
    /// Name or id.
    pub network: Box<str>,
    /// The projects whose networks baton is allowed to use here.
    pub tenant: Tenant,
    /// Ids of its security groups.
    pub security_groups: Vec<Box<str>>,
    /// The NICs that get an IP address. At least one of them has to work.
    pub cards: Vec<Card>,
    /// Further NICs, which are connected without an IP address if that is possible.
    pub extra_cards: Vec<Card>,
    /// How many addresses a NIC gets in a subnet with stateful DHCPv6.
    pub dhcpv6_addresses: usize,
}

/// A virtual interface of an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vif {
    /// Its id in the network service.
    pub id: Box<str>,
    /// The NIC that the VIF uses.
    pub card: Card,
    /// Set if that is a group of NICs.
    pub bond: Option<Bond>,
    /// Whether the machine should be connected to the VIF's network now.
    pub is_wanted: bool,
}

/// What an instance needs to know to make a bond.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bond {
    /// The MAC addresses of its NICs.
    pub members: Vec<Box<str>>,
    /// `bond_mode`, `bond_miimon` and the like.
    pub options: Json,
}

/// The DHCP options for a machine that boots from the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkBoot {
    /// The URL of the first iPXE script.
    pub script: Box<str>,
    /// The server from which firmware without iPXE loads iPXE: a host without brackets.
    pub server: Box<str>,
    /// The iPXE binary to load from `server`.
    pub loader: Loader,
}

/// How firmware gets iPXE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loader {
    /// The name of a file on a TFTP server.
    Tftp(Box<str>),
    /// A URL for UEFI HTTP boot.
    Http(Box<str>),
}

/// The desired network connections of a machine, regardless of its current ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connection {
    /// The machine.
    pub node: NodeId,
    /// The network of its ramdisk.
    pub ramdisk: Option<RamdiskNetwork>,
    /// The virtual interfaces of its instance.
    pub vifs: Vec<Vif>,
    /// Whether to check now that the VIFs can be bound, even those that are not `is_wanted` yet.
    pub checks_vifs: bool,
    /// Whether the machine is also disconnected from networks that baton's records do not name, or
    /// no longer name.
    pub leaves_all: bool,
    /// The DHCP options in the ramdisk's network, if the machine boots from the network.
    pub boot: Option<NetworkBoot>,
    /// Whether to wait until the network service reports that the switch port is configured.
    pub awaits_switch: bool,
}

/// Whether a node has this UUID, and may need ports of the network service.
pub type IsNode<'a> = &'a (dyn Fn(NodeId) -> bool + Send + Sync);

/// A service that connects machines. Each call ends within a bounded time.
pub trait Networks: Send + Sync {
    /// Establishes the desired connections. It is idempotent, and does not change anything that
    /// another node uses.
    fn connect<'a>(
        &'a self,
        connection: Connection,
        is_node: IsNode<'a>,
    ) -> BoxFuture<'a, Result<(), ProvisionError>>;

    /// Gives each VIF the MAC address and the host that it is going to have, and changes no switch.
    /// In a routed network, a VIF gets its IP address only then.
    fn reserve<'a>(
        &'a self,
        connection: Connection,
        is_node: IsNode<'a>,
    ) -> BoxFuture<'a, Result<(), ProvisionError>>;

    /// Returns `network_data.json` for an instance with these VIFs; `None` if none has an address.
    fn network_data(&self, vifs: Vec<Vif>) -> BoxFuture<'_, Result<Option<Value>, ProvisionError>>;

    /// Returns `network_data.json` for the ramdisk of a node; `None` if it can use DHCP. Without
    /// ports of its own, the ramdisk uses these VIFs.
    fn ramdisk_network_data(
        &self,
        node: NodeId,
        vifs: Vec<Vif>,
    ) -> BoxFuture<'_, Result<Option<Value>, ProvisionError>>;

    /// Returns the physical networks in which a VIF can be used; an empty list if any will do.
    /// Fails if `tenant` may not use the VIF.
    fn find_vif(
        &self,
        vif: Box<str>,
        tenant: Tenant,
    ) -> BoxFuture<'_, Result<Vec<Box<str>>, ProvisionError>>;
}
