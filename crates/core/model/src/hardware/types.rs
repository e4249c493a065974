//! Tables of every hardware type with the interfaces it supports in each *slot* (kind of interface,
//! such as `boot`), and of the `driver_info` keys of each interface. The tables hold strings and
//! not enum variants, because they include vendor aliases such as `idrac-redfish`. A test checks
//! the strings against the enums in `interfaces.rs`.

use super::{BootInterface, ConsoleInterface, FAKE, IPMITOOL, REDFISH, RescueInterface, Slot};
use crate::driver::{console, ipmi, redfish};

/// A hardware type: what `driver` of a node names.
#[derive(Debug)]
pub struct HardwareType {
    /// The name in `driver`.
    pub name: &'static str,
    /// The class name that Ironic's error texts show.
    pub class: &'static str,
    own: fn(Slot) -> &'static [&'static str],
}

/// The hardware type that needs no real machine.
const FAKE_HARDWARE: &str = "fake-hardware";

/// All hardware types. A new type needs an item here and a function that lists its interfaces.
pub const HARDWARE_TYPES: &[HardwareType] = &[
    HardwareType {
        name: FAKE_HARDWARE,
        class: "FakeHardware",
        own: fake_hardware,
    },
    HardwareType {
        name: "idrac",
        class: "IDRACHardware",
        own: idrac_hardware,
    },
    HardwareType {
        name: "intel-ipmi",
        class: "IntelIPMIHardware",
        own: intel_hardware,
    },
    HardwareType {
        name: "ipmi",
        class: "IPMIHardware",
        own: ipmi_hardware,
    },
    HardwareType {
        name: "manual-management",
        class: "ManualManagementHardware",
        own: manual_management,
    },
    HardwareType {
        name: "redfish",
        class: "RedfishHardware",
        own: redfish_hardware,
    },
];

impl HardwareType {
    /// The type of this name.
    #[must_use]
    pub fn find(name: &str) -> Option<&'static Self> {
        HARDWARE_TYPES.iter().find(|kind| kind.name == name)
    }

    /// The interfaces it supports in a slot, preferred ones first.
    #[must_use]
    pub fn supported(&self, slot: Slot) -> &'static [&'static str] {
        (self.own)(slot)
    }

    /// Whether a node of this type may use an interface. `fake-hardware` accepts every interface
    /// that any type supports, so that real interfaces can be tried beside fake ones. For
    /// `fake-hardware`, the list from `supported` only decides the defaults (Ironic
    /// `drivers/fake_hardware.py`).
    #[must_use]
    pub fn accepts(&self, slot: Slot, name: &str) -> bool {
        self.supported(slot).contains(&name)
            || (self.name == FAKE_HARDWARE
                && HARDWARE_TYPES
                    .iter()
                    .any(|kind| kind.supported(slot).contains(&name)))
    }
}

/// The interfaces that every type inherits from Ironic's `GenericHardware`.
const fn generic(slot: Slot) -> &'static [&'static str] {
    match slot {
        Slot::Bios => &["no-bios"],
        Slot::Boot => &["ipxe", "pxe", "http-ipxe", "http"],
        Slot::Console => &["no-console"],
        Slot::Deploy => &[
            "autodetect",
            "direct",
            "ansible",
            "ramdisk",
            "anaconda",
            "bootc",
            "custom-agent",
        ],
        Slot::Firmware => &["no-firmware"],
        Slot::Inspect => &["agent", "no-inspect"],
        Slot::Management | Slot::Power => &[],
        Slot::Network => &["flat", "neutron", "ironic-networking", "noop"],
        Slot::Raid => &["no-raid", "agent"],
        Slot::Rescue => &["no-rescue", "agent"],
        Slot::Storage => &["noop", "cinder", "external"],
        Slot::Vendor => &["no-vendor"],
    }
}

const fn ipmi_hardware(slot: Slot) -> &'static [&'static str] {
    match slot {
        Slot::Console => &["ipmitool-socat", "no-console"],
        Slot::Management => &["ipmitool", "noop"],
        Slot::Power => &["ipmitool"],
        Slot::Vendor => &["ipmitool", "no-vendor"],
        Slot::Bios
        | Slot::Boot
        | Slot::Deploy
        | Slot::Firmware
        | Slot::Inspect
        | Slot::Network
        | Slot::Raid
        | Slot::Rescue
        | Slot::Storage => generic(slot),
    }
}

const fn redfish_hardware(slot: Slot) -> &'static [&'static str] {
    match slot {
        Slot::Bios => &["redfish", "no-bios"],
        Slot::Boot => &[
            "ipxe",
            "pxe",
            "http-ipxe",
            "http",
            "redfish-virtual-media",
            "redfish-https",
        ],
        Slot::Firmware => &["redfish", "no-firmware"],
        Slot::Inspect => &["redfish", "agent", "no-inspect"],
        Slot::Management => &["redfish", "noop"],
        Slot::Power => &["redfish"],
        Slot::Raid => &["redfish", "no-raid", "agent"],
        Slot::Vendor => &["redfish", "no-vendor"],
        // Ironic's `redfish` type has no serial consoles; baton adds them. `no-console` comes first
        // and is thus the default: a node has only one console interface, which the operator has to
        // choose.
        Slot::Console => &[
            "no-console",
            "ipmitool-socat",
            "redfish-ssh",
            "redfish-graphical",
        ],
        Slot::Deploy | Slot::Network | Slot::Rescue | Slot::Storage => generic(slot),
    }
}

/// The interfaces that Ironic lists for `idrac`. Each vendor-specific name, such as
/// `idrac-redfish`, is followed by the generic interface that implements it in baton.
const fn idrac_hardware(slot: Slot) -> &'static [&'static str] {
    match slot {
        Slot::Bios => &["idrac-redfish", "redfish", "no-bios"],
        Slot::Boot => &[
            "ipxe",
            "pxe",
            "http-ipxe",
            "http",
            "idrac-redfish-virtual-media",
            "redfish-virtual-media",
            "redfish-https",
        ],
        Slot::Inspect => &["idrac-redfish", "redfish", "agent", "no-inspect"],
        Slot::Management | Slot::Power => &["idrac-redfish", "redfish"],
        Slot::Raid => &["idrac-redfish", "redfish", "no-raid", "agent"],
        Slot::Vendor => &["idrac-redfish", "redfish", "no-vendor"],
        _ => redfish_hardware(slot),
    }
}

const fn intel_hardware(slot: Slot) -> &'static [&'static str] {
    match slot {
        Slot::Management => &["intel-ipmitool", "ipmitool"],
        _ => ipmi_hardware(slot),
    }
}

const fn manual_management(slot: Slot) -> &'static [&'static str] {
    match slot {
        Slot::Deploy => &[
            "autodetect",
            "direct",
            "ansible",
            "ramdisk",
            "anaconda",
            "bootc",
            "custom-agent",
            "noop",
        ],
        Slot::Management => &["noop", "fake"],
        Slot::Power => &["agent", "fake"],
        Slot::Bios
        | Slot::Boot
        | Slot::Console
        | Slot::Firmware
        | Slot::Inspect
        | Slot::Network
        | Slot::Raid
        | Slot::Rescue
        | Slot::Storage
        | Slot::Vendor => generic(slot),
    }
}

const fn fake_hardware(slot: Slot) -> &'static [&'static str] {
    match slot {
        Slot::Bios => &["fake", "no-bios"],
        Slot::Boot => &["fake", "ipxe", "pxe", "http-ipxe", "http"],
        Slot::Console => &["fake", "no-console"],
        Slot::Deploy => &[
            "fake",
            "autodetect",
            "direct",
            "ansible",
            "ramdisk",
            "anaconda",
            "bootc",
            "custom-agent",
        ],
        Slot::Firmware => &["fake", "no-firmware"],
        Slot::Inspect => &["fake", "agent", "no-inspect"],
        Slot::Management => &["fake", "noop"],
        Slot::Network => generic(slot),
        Slot::Power => &["fake"],
        Slot::Raid => &["fake", "no-raid", "agent"],
        Slot::Rescue => &["fake", "no-rescue", "agent"],
        Slot::Storage => &["fake", "noop", "cinder", "external"],
        Slot::Vendor => &["fake", "no-vendor"],
    }
}

/// The `driver_info` keys that an interface reads.
pub(super) fn properties_of(
    slot: Slot,
    interface: &str,
) -> impl Iterator<Item = (&'static str, &'static str)> {
    use BootInterface::{Http, HttpIpxe, Ipxe, Pxe, RedfishHttps, RedfishVirtualMedia};
    let boot_interface = (slot == Slot::Boot).then(|| BootInterface::from(interface));
    let boots_iso = matches!(boot_interface, Some(RedfishVirtualMedia | RedfishHttps));
    let boot = match (slot, interface) {
        _ if boots_iso => ISO,
        (Slot::Management, IPMITOOL | REDFISH) => BOOT_DEVICE,
        _ => &[],
    };
    let own = match (slot, interface) {
        (_, IPMITOOL) => ipmi::properties(),
        (_, REDFISH) => redfish::properties(),
        _ if boots_iso => redfish::properties(),
        _ if matches!(boot_interface, Some(Ipxe | Pxe | HttpIpxe | Http)) => RAMDISK,
        (Slot::Console, _) => match ConsoleInterface::from(interface) {
            ConsoleInterface::Ipmi => ipmi::properties(),
            ConsoleInterface::Ssh => console::SSH_PROPERTIES,
            ConsoleInterface::Graphical => console::GRAPHICAL_PROPERTIES,
            _ => &[],
        },
        (Slot::Rescue, _) if RescueInterface::from(interface) == RescueInterface::Agent => RESCUE,
        (Slot::Vendor, FAKE) => FAKE_VENDOR,
        (Slot::Deploy | Slot::Inspect | Slot::Power | Slot::Rescue, FAKE) => FAKE_ANY,
        (Slot::Deploy, _) => IMAGE,
        _ => &[],
    };
    own.iter().chain(boot).copied()
}

const BOOT_DEVICE: &[(&str, &str)] = &[(
    "force_persistent_boot_device",
    "Which boot devices baton sets persistently: all (Always), none (Never), or that of the instance (Default). Optional.",
)];

const ISO: &[(&str, &str)] = &[
    (
        "deploy_iso",
        "URL of an ISO image with the deploy agent, in place of deploy_kernel and deploy_ramdisk. Optional.",
    ),
    (
        "rescue_iso",
        "URL of an ISO image with the deploy agent for rescue. Optional.",
    ),
    (
        "external_http_url",
        "URL at which this BMC reaches the conductors to fetch ISO images and firmware. Optional.",
    ),
];

const RAMDISK: &[(&str, &str)] = &[
    (
        "deploy_kernel",
        "URL or image reference of the kernel that the machine boots for deployment and cleaning. Required to deploy.",
    ),
    (
        "deploy_ramdisk",
        "URL or image reference of the ramdisk that goes with deploy_kernel. Required to deploy.",
    ),
    (
        "kernel_append_params",
        "Further kernel parameters for the ramdisk. Optional.",
    ),
];

/// Horizon's dialog removes each key of `driver_info` that is not a property of the driver.
const IMAGE: &[(&str, &str)] = &[
    (
        "image_download_source",
        "From where the machine downloads its image: local, http or swift, unless instance_info has this key. Optional.",
    ),
    (
        "image_pull_secret",
        "Credentials for the registry of an oci:// image, unless instance_info has this key. Optional.",
    ),
];

const RESCUE: &[(&str, &str)] = &[
    (
        "rescue_kernel",
        "URL or image reference of the kernel that the machine boots for rescue. Required for rescue.",
    ),
    (
        "rescue_ramdisk",
        "URL or image reference of the ramdisk that goes with rescue_kernel. Required for rescue.",
    ),
];

const FAKE_VENDOR: &[(&str, &str)] = &[
    ("B1", "B1 description. Required."),
    ("B2", "B2 description. Required."),
];

const FAKE_ANY: &[(&str, &str)] = &[(
    super::fake::FAILURES,
    "Operations that the fake interfaces fail, such as power, inspect, tear_down, rescue, deploy.deploy. Optional.",
)];
