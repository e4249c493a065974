//! The *slots* of a node, which are its kinds of interface, such as `boot` or `power`. Each slot
//! has an enum of the interfaces that it can hold.
//!
//! An interface is stored and shown as its name. A name that this version does not know is kept as
//! it is, so a record of any version can be read and written back unchanged.

use crate::level::Since;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt;

/// The hardware interfaces of a node (Ironic's `*_interface` fields), each stored as its name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each field is Ironic's `<name>_interface`")]
pub struct Interfaces {
    pub bios: BiosInterface,
    pub boot: BootInterface,
    pub console: ConsoleInterface,
    pub deploy: DeployInterface,
    pub firmware: FirmwareInterface,
    pub inspect: InspectInterface,
    pub management: ManagementInterface,
    pub network: NetworkInterface,
    pub power: PowerInterface,
    pub raid: RaidInterface,
    pub rescue: RescueInterface,
    pub storage: StorageInterface,
    pub vendor: VendorInterface,
    /// Vendor-specific interface names, by kind of interface, such as `power` → `idrac-redfish`.
    /// The API shows them in place of the generic names above.
    #[serde(default, with = "Since::<2>")]
    pub aliases: BTreeMap<Box<str>, Box<str>>,
}

impl Interfaces {
    /// Whether the node's storage interface makes the volume targets available to the instance.
    #[must_use]
    pub const fn has_volumes(&self) -> bool {
        matches!(
            self.storage,
            StorageInterface::Cinder | StorageInterface::External
        )
    }
}

/// The name of the interface without hardware, for code that handles several slots alike.
pub const FAKE: &str = PowerInterface::Fake.as_str();
/// The name of the interface that uses the deploy agent, in each slot that has one.
pub const AGENT: &str = RaidInterface::Agent.as_str();
/// The name of the IPMI interface, in each slot that has one.
pub const IPMITOOL: &str = PowerInterface::Ipmitool.as_str();
/// The name of the Redfish interface, in each slot that has one.
pub const REDFISH: &str = PowerInterface::Redfish.as_str();

/// An interface name for which the enum has no variant. The field is private, so that a known name
/// cannot be stored this way too. The name is boxed twice to get a thin pointer, so that the enum
/// is no larger than a `Box<str>`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnknownName(Box<Box<str>>);

/// Defines [`Slot`] and the enums, from rows of `Slot, field: Enum { Variant = "name", ... }`.
macro_rules! slots {
    ($($slot:ident, $field:ident: $kind:ident { $($variant:ident = $name:literal),+ $(,)? })+) => {
        /// A slot for an interface of a node.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Slot {
            $(#[doc = concat!("`", stringify!($field), "_interface`")] $slot,)+
        }

        impl Slot {
            /// Every slot, in alphabetical order.
            pub const ALL: [Self; 13] = [$(Self::$slot),+];

            /// Returns Ironic's name of the slot.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$slot => stringify!($field),)+ }
            }

            /// Returns the name of the interface in this slot, with aliases resolved.
            #[must_use]
            pub const fn implementation(self, interfaces: &Interfaces) -> &str {
                match self { $(Self::$slot => interfaces.$field.as_str(),)+ }
            }

            pub(super) fn set_implementation(self, interfaces: &mut Interfaces, name: &str) {
                match self { $(Self::$slot => interfaces.$field = name.into(),)+ }
            }

            #[cfg(test)]
            pub(super) const fn variant_names(self) -> &'static [&'static str] {
                match self { $(Self::$slot => &[$($name),+],)+ }
            }
        }

        $(
            #[doc = concat!("The `", stringify!($field), "_interface` of a node.")]
            #[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
            #[serde(from = "Box<str>")]
            pub enum $kind {
                /// The empty name: the driver has no such interface.
                #[default]
                Unset,
                $(#[doc = concat!("`", $name, "`")] $variant,)+
                /// Any other name.
                Unknown(UnknownName),
            }

            impl $kind {
                /// Returns the name, as it is stored and shown.
                #[must_use]
                pub const fn as_str(&self) -> &str {
                    match self {
                        Self::Unset => "",
                        $(Self::$variant => $name,)+
                        Self::Unknown(name) => &name.0,
                    }
                }
            }

            impl<T: AsRef<str>> From<T> for $kind {
                fn from(name: T) -> Self {
                    match name.as_ref() {
                        "" => Self::Unset,
                        $($name => Self::$variant,)+
                        other => Self::Unknown(UnknownName(Box::new(other.into()))),
                    }
                }
            }

            impl fmt::Display for $kind {
                fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                    f.pad(self.as_str())
                }
            }

            impl Serialize for $kind {
                fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                    serializer.serialize_str(self.as_str())
                }
            }
        )+
    };
}

slots! {
    Bios, bios: BiosInterface { Fake = "fake", NoBios = "no-bios", Redfish = "redfish" }
    Boot, boot: BootInterface {
        Fake = "fake", Http = "http", HttpIpxe = "http-ipxe", Ipxe = "ipxe", Pxe = "pxe",
        RedfishHttps = "redfish-https", RedfishVirtualMedia = "redfish-virtual-media",
    }
    // The interface for serial over LAN keeps Ironic's name `ipmitool-socat`, although baton runs
    // neither ipmitool nor socat.
    Console, console: ConsoleInterface {
        Fake = "fake", Graphical = "redfish-graphical", Ipmi = "ipmitool-socat",
        NoConsole = "no-console", Ssh = "redfish-ssh",
    }
    Deploy, deploy: DeployInterface {
        Anaconda = "anaconda", Ansible = "ansible", Autodetect = "autodetect", Bootc = "bootc",
        CustomAgent = "custom-agent", Direct = "direct", Fake = "fake", Noop = "noop",
        Ramdisk = "ramdisk",
    }
    Firmware, firmware: FirmwareInterface {
        Fake = "fake", NoFirmware = "no-firmware", Redfish = "redfish",
    }
    Inspect, inspect: InspectInterface {
        Agent = "agent", Fake = "fake", NoInspect = "no-inspect", Redfish = "redfish",
    }
    Management, management: ManagementInterface {
        Fake = "fake", Ipmitool = "ipmitool", Noop = "noop", Redfish = "redfish",
    }
    Network, network: NetworkInterface {
        Flat = "flat", IronicNetworking = "ironic-networking", Neutron = "neutron", Noop = "noop",
    }
    Power, power: PowerInterface {
        Agent = "agent", Fake = "fake", Ipmitool = "ipmitool", Redfish = "redfish",
    }
    Raid, raid: RaidInterface {
        Agent = "agent", Fake = "fake", NoRaid = "no-raid", Redfish = "redfish",
    }
    Rescue, rescue: RescueInterface { Agent = "agent", Fake = "fake", NoRescue = "no-rescue" }
    Storage, storage: StorageInterface {
        Cinder = "cinder", External = "external", Fake = "fake", Noop = "noop",
    }
    Vendor, vendor: VendorInterface {
        Fake = "fake", Ipmitool = "ipmitool", NoVendor = "no-vendor", Redfish = "redfish",
    }
}

impl ConsoleInterface {
    /// Whether baton serves this kind of console.
    #[must_use]
    pub const fn is_served(&self) -> bool {
        matches!(self, Self::Ipmi | Self::Ssh | Self::Graphical)
    }
}
