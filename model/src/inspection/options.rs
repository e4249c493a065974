//! The options that inspections obey; see `[inspector]` in the configuration.

use std::collections::BTreeMap;

/// A kind of PCI device, with the keys that Ironic has for it.
pub type Device = BTreeMap<String, String>;

/// The options of the `[inspector]` section.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct InspectionOptions {
    /// `hooks`
    pub hooks: Vec<Hook>,
    /// `add_ports`
    pub add_ports: AddPorts,
    /// `keep_ports`
    pub keep_ports: KeepPorts,
    /// `update_pxe_enabled`
    pub update_pxe_enabled: bool,
    /// `cpu_capabilities`, by CPU flag.
    pub cpu_capabilities: BTreeMap<String, String>,
    /// `pci_device_alias`
    pub pci_aliases: Vec<Device>,
    /// `accelerators`
    pub accelerators: Vec<Device>,
    /// `physical_network_cidr_map`: each IP network with its physical network.
    pub physical_networks: Vec<(String, String)>,
    /// `extra_hardware_strict`
    pub extra_hardware_strict: bool,
    /// The negation of the option `power_off`.
    pub leaves_on: bool,
    /// The negation of the option `require_managed_boot`.
    pub allows_unmanaged: bool,
}

/// Ironic's inspection hooks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    /// Fails if the agent reports an error.
    RamdiskError,
    /// Capabilities for CPU flags.
    CpuCapabilities,
    /// Capabilities that count PCI devices.
    PciDevices,
    /// The property `accelerators`.
    Accelerators,
    /// `physical_network` of ports.
    PhysicalNetwork,
    /// The data of the collector `extra-hardware` as a tree.
    ExtraHardware,
    /// If exactly one disk was added since the previous inspection, makes it the root device.
    RaidDevice,
    /// Parses LLDP data into `parsed_lldp`.
    ParseLldp,
    /// Sets `local_link_connection` of ports from LLDP data, including the data of the agent's
    /// `lldp` collector.
    LocalLinkConnection,
    /// The lists of network cards; always done.
    ValidateInterfaces,
    /// Ports; always done.
    Ports,
    /// `cpu_arch`; always done.
    Architecture,
    /// `cpus`; always done.
    Cpus,
    /// `memory_mb`; always done.
    Memory,
    /// The capability `boot_mode`; always done.
    BootMode,
    /// `local_gb`; always done.
    RootDevice,
}

/// Which network cards get a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum AddPorts {
    /// Cards with a cable; all cards if none has one.
    #[default]
    Connected,
    /// All cards.
    All,
    /// Cards with an IP address.
    Active,
    /// The card that the machine has booted from; all cards if that is not known.
    Pxe,
    /// No card.
    Disabled,
}

/// Which ports a node keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum KeepPorts {
    /// All ports.
    #[default]
    All,
    /// Ports whose card is in the machine.
    Present,
    /// Ports whose card [`AddPorts`] selects.
    Added,
}
