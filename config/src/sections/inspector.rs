//! `[inspector]`: how machines are inspected, and how the results are processed.

use crate::option::choice::choice;
use crate::option::kinds::{Devices, NamedSubnet};
use crate::option::raw::Raw;
use crate::option::section::section;
use baton_model::inspection::options::{AddPorts, Hook, InspectionOptions, KeepPorts};
use std::collections::BTreeMap;

choice! {
    impl Hook {
        RamdiskError = "ramdisk-error",
        CpuCapabilities = "cpu-capabilities",
        PciDevices = "pci-devices",
        Accelerators = "accelerators",
        PhysicalNetwork = "physical-network",
        ExtraHardware = "extra-hardware",
        RaidDevice = "raid-device",
        ParseLldp = "parse-lldp",
        LocalLinkConnection = "local-link-connection",
        ValidateInterfaces = "validate-interfaces",
        Ports = "ports",
        Architecture = "architecture",
        Cpus = "cpus",
        Memory = "memory",
        BootMode = "boot-mode",
        RootDevice = "root-device",
    }
}

choice! {
    impl AddPorts {
        Connected = "connected",
        All = "all",
        Active = "active",
        Pxe = "pxe",
        Disabled = "disabled",
    }
}

choice! {
    impl KeepPorts {
        All = "all",
        Present = "present",
        Added = "added",
    }
}

/// Returns Ironic's default for `cpu_capabilities`.
fn cpu_flags() -> Raw {
    <BTreeMap<String, String> as crate::option::Kind>::from_text(
        "vmx:cpu_vt,svm:cpu_vt,aes:cpu_aes,pse:cpu_hugepages,pdpe1gb:cpu_hugepages_1g,smx:cpu_txt",
    )
}

section! {
    /// Inspection, by the deploy agent and over Redfish.
    pub struct InspectorSection in "inspector";
    fixed because "how machines are inspected is decided when the conductor starts";

    /// Optional hooks that process the results of an inspection. The hooks `validate-interfaces`,
    /// `ports`, `architecture`, `cpus`, `memory`, `boot-mode` and `root-device` always run, even if
    /// they are not listed here.
    hooks: Vec<Hook> = [];
    /// The NICs for which inspection creates a port: those with a link (`connected`), all (`all`),
    /// those with an IP address (`active`), the one that the machine has booted from (`pxe`), or
    /// none (`disabled`). Ironic's default is `pxe`.
    add_ports: AddPorts = "connected";
    /// Which existing ports a node keeps after inspection: all, those whose NIC was found in the
    /// machine, or those whose NIC `add_ports` selects.
    keep_ports: KeepPorts = "all";
    /// Leave `pxe_enabled` set only on the port that the machine has booted from, if that is known.
    /// Ironic's default is true.
    update_pxe_enabled: bool = false;
    /// For the hook `cpu-capabilities`: the capability that each CPU flag sets.
    cpu_capabilities: BTreeMap<String, String> = cpu_flags();
    /// For the hook `pci-devices`: the PCI devices to count. Each count is stored in the node
    /// capability that the entry's `name` specifies.
    pci_device_alias: Devices<true> = [];
    /// For the hook `accelerators`: further devices to recognise as accelerators. NVIDIA's T4,
    /// GV100GL, A10, A40, L20 and L40S are built in.
    accelerators: Devices<false> = [], ours;
    /// For the hook `physical-network`: maps IP subnets to physical networks. The port of a NIC
    /// gets the physical network of the first listed subnet that contains an address of the NIC.
    physical_network_cidr_map: Vec<NamedSubnet> = [];
    /// For the hook `extra-hardware`: discard all of the agent's extra hardware data if one of its
    /// rows does not have four items.
    extra_hardware_strict: bool = false;
    /// Further kernel parameters for inspection and discovery, such as
    /// `ipa-inspection-collectors=default,pci-devices,lldp`. Without that parameter, the agent runs
    /// the first two collectors.
    extra_kernel_params: String = "";
    /// Power off the machine when the agent has inspected it. With `deploy.fast_track` it stays on
    /// in any case.
    power_off: bool = true;
    /// If false, baton also inspects a machine for which it has no ramdisk or no port. Such a
    /// machine must boot the agent from your own PXE servers.
    require_managed_boot: bool = true;
}

impl InspectorSection {
    /// Converts the section to the options type of `model`.
    #[must_use]
    pub fn options(&self) -> InspectionOptions {
        InspectionOptions {
            hooks: self.hooks.clone(),
            add_ports: self.add_ports,
            keep_ports: self.keep_ports,
            update_pxe_enabled: self.update_pxe_enabled,
            cpu_capabilities: self.cpu_capabilities.clone(),
            pci_aliases: self.pci_device_alias.clone(),
            accelerators: self.accelerators.clone(),
            physical_networks: self.physical_network_cidr_map.clone(),
            extra_hardware_strict: self.extra_hardware_strict,
            leaves_on: !self.power_off,
            allows_unmanaged: !self.require_managed_boot,
        }
    }
}
