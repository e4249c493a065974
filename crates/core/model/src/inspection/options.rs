//! The options that inspections obey; see `[inspector]` in the configuration.

use std::collections::BTreeMap;

/// Describes a model of PCI device, with the keys of Ironic's configuration, such as `vendor_id`.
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

/// Ironic's inspection hooks: the steps that process inspection data. A hook marked "always runs"
/// need not be listed in the option `hooks`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    /// Fails the inspection if the deploy agent reports an error.
    RamdiskError,
    /// Sets node capabilities according to the CPU flags.
    CpuCapabilities,
    /// Sets node capabilities with the numbers of PCI devices.
    PciDevices,
    /// Sets the node property `accelerators`.
    Accelerators,
    /// Sets `physical_network` of ports.
    PhysicalNetwork,
    /// Converts the data of the agent's `extra-hardware` collector into a tree.
    ExtraHardware,
    /// If exactly one disk was added since the previous inspection, makes it the root device.
    RaidDevice,
    /// Parses LLDP data into `parsed_lldp`.
    ParseLldp,
    /// Sets `local_link_connection` of ports from LLDP data, including the data of the agent's
    /// `lldp` collector.
    LocalLinkConnection,
    /// Lists the NICs in `plugin_data`; always runs.
    ValidateInterfaces,
    /// Creates and updates ports; always runs.
    Ports,
    /// Sets the property `cpu_arch`; always runs.
    Architecture,
    /// Sets the property `cpus`; always runs.
    Cpus,
    /// Sets the property `memory_mb`; always runs.
    Memory,
    /// Sets the capability `boot_mode`; always runs.
    BootMode,
    /// Sets the property `local_gb`; always runs.
    RootDevice,
}

/// Which cards (NICs) get an Ironic port.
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
    /// Ports whose NIC is in the machine.
    Present,
    /// Ports whose NIC is selected by [`AddPorts`].
    Added,
}
