//! Boot devices and boot modes, with Ironic's names (`common/boot_devices.py`,
//! `common/boot_modes.py`).

use serde::{Deserialize, Serialize};
use std::fmt;

/// A device that a machine can boot from.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum BootDevice {
    /// The network.
    Pxe,
    /// The default disk.
    Disk,
    /// CD or DVD, also a virtual one.
    Cdrom,
    /// The firmware's setup.
    Bios,
    /// The default disk in safe mode.
    Safe,
    /// UEFI HTTP boot.
    UefiHttp,
}

impl BootDevice {
    /// Every device.
    pub const ALL: [Self; 6] = [
        Self::Pxe,
        Self::Disk,
        Self::Cdrom,
        Self::Bios,
        Self::Safe,
        Self::UefiHttp,
    ];

    /// Returns Ironic's name of the device.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pxe => "pxe",
            Self::Disk => "disk",
            Self::Cdrom => "cdrom",
            Self::Bios => "bios",
            Self::Safe => "safe",
            Self::UefiHttp => "uefihttp",
        }
    }

    /// The device of this name.
    #[must_use]
    pub fn parse(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|device| device.as_str() == word)
    }
}

impl fmt::Display for BootDevice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// How the firmware boots.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum BootMode {
    /// Legacy BIOS.
    Bios,
    /// UEFI.
    Uefi,
}

impl BootMode {
    /// Returns Ironic's name of the mode.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Bios => "bios",
            Self::Uefi => "uefi",
        }
    }

    /// The mode of this name.
    #[must_use]
    pub fn parse(word: &str) -> Option<Self> {
        [Self::Bios, Self::Uefi]
            .into_iter()
            .find(|mode| mode.as_str() == word)
    }
}

impl fmt::Display for BootMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A boot device override.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct BootOrder {
    /// The device.
    pub device: BootDevice,
    /// Whether the override applies to all boots, or only to the next.
    pub persistent: bool,
    /// The boot mode, which IPMI sets together with the device.
    pub mode: BootMode,
}

/// The settings for the next boot. A field is `None` if the BMC does not report it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BootState {
    /// The device that overrides the firmware's own order.
    pub device: Option<BootDevice>,
    /// Whether the override applies to all boots, and not only to the next.
    pub persistent: Option<bool>,
    /// The mode.
    pub mode: Option<BootMode>,
    /// Whether only signed code boots.
    pub secure_boot: Option<bool>,
    /// Whether the BMC has an override to a device that baton cannot set, such as USB. Only the
    /// conductor that has read the BMC knows this.
    #[serde(skip)]
    pub has_unknown_device: bool,
}
