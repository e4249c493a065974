//! Boot options: the device to boot from, whether for the next boot or for all boots, and whether
//! in UEFI or legacy mode (IPMI 2.0 §28.12 Set System Boot Options, §28.13 Get System Boot Options,
//! table 28-14).

use super::WireError;
use super::reader::Reader;
use baton_model::machine::{BootDevice, BootMode, BootOrder, BootState};

/// Parameter 3: which events make the BMC clear the boot flags.
const VALID_BIT_CLEARING: u8 = 3;
/// Parameter 4: which programs have yet to handle the boot flags.
const BOOT_INFO_ACKNOWLEDGE: u8 = 4;
/// Parameter 4, bit 0 of both the mask and the data: the BIOS.
const BIOS: u8 = 0x01;
/// Parameter 5: the boot flags.
pub const BOOT_FLAGS: u8 = 5;
/// Parameter 3, bit 3: the BMC keeps the boot flags even if no power command arrives within 60 s.
const KEEP_WITHOUT_COMMAND: u8 = 0x08;

/// Parameter 5, data byte 1: the flags are valid.
const VALID: u8 = 0x80;
/// Parameter 5, data byte 1: the flags apply to all future boots, not only to the next one.
const PERSISTENT: u8 = 0x40;
/// Parameter 5, data byte 1: UEFI rather than legacy BIOS boot.
const EFI: u8 = 0x20;

/// The number ("selector") that stands for each device in parameter 5, data byte 2, bits 5 to 2.
const SELECTORS: [(BootDevice, u8); 5] = [
    (BootDevice::Pxe, 1),
    (BootDevice::Disk, 2),
    (BootDevice::Safe, 3),
    (BootDevice::Cdrom, 5),
    (BootDevice::Bios, 6),
];

/// A boot option that baton sets with Set System Boot Options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum BootOption {
    /// Disables the timeout that clears the boot flags after a minute.
    Keep,
    /// Marks the boot flags as not yet handled by the BIOS, as ipmitool does. Some of Supermicro's
    /// ignore the flags otherwise (Ironic's bug 2175821).
    Unhandled,
    /// The boot flags: data bytes 1 and 2 of parameter 5. The parameter's other three data bytes
    /// are sent as zero, which leaves the firmware's settings as they are.
    Flags([u8; 2]),
}

impl BootOption {
    /// Returns the boot flags for `order`, or `None` for a device that IPMI has no selector for.
    /// `uefi_disk` is the vendor-specific selector for booting from disk with UEFI, if the vendor
    /// has one.
    #[must_use]
    pub fn flags(order: BootOrder, uefi_disk: Option<u8>) -> Option<Self> {
        let own =
            uefi_disk.filter(|_| order.mode == BootMode::Uefi && order.device == BootDevice::Disk);
        let selector = match own {
            Some(selector) => selector,
            None => {
                let known = SELECTORS.iter().find(|(device, _)| *device == order.device);
                known.map(|(_, selector)| *selector)?
            }
        };
        let mut first = VALID;
        if order.persistent {
            first |= PERSISTENT;
        }
        if order.mode == BootMode::Uefi {
            first |= EFI;
        }
        Some(Self::Flags([first, selector << 2]))
    }

    /// Returns a buffer with the request data, and the length of the data.
    #[must_use]
    pub const fn data(self) -> ([u8; 6], usize) {
        match self {
            Self::Keep => ([VALID_BIT_CLEARING, KEEP_WITHOUT_COMMAND, 0, 0, 0, 0], 2),
            Self::Unhandled => ([BOOT_INFO_ACKNOWLEDGE, BIOS, BIOS, 0, 0, 0], 3),
            Self::Flags([first, second]) => ([BOOT_FLAGS, first, second, 0, 0, 0], 6),
        }
    }

    /// Reads request data; `None` for a parameter that baton never sets.
    #[must_use]
    pub fn decode(data: &[u8]) -> Option<Self> {
        match data {
            [VALID_BIT_CLEARING, KEEP_WITHOUT_COMMAND] => Some(Self::Keep),
            [BOOT_INFO_ACKNOWLEDGE, BIOS, BIOS] => Some(Self::Unhandled),
            [parameter, first, second, ..] if parameter & 0x7F == BOOT_FLAGS => {
                Some(Self::Flags([*first, *second]))
            }
            _ => None,
        }
    }
}

/// Reads the response to Get System Boot Options for the boot flags.
///
/// # Errors
/// Too short, or about another parameter.
pub fn decode_flags(data: &[u8]) -> Result<BootState, WireError> {
    let mut reader = Reader::new(data, "Get System Boot Options response");
    let [_version, parameter, first, second] = reader.array()?;
    if parameter & 0x7F != BOOT_FLAGS {
        return Err(WireError::Malformed("boot option parameter"));
    }
    if first & VALID == 0 {
        return Ok(BootState::default());
    }
    let selector = (second >> 2) & 0x0F;
    let device = SELECTORS.iter().find(|(_, known)| *known == selector);
    Ok(BootState {
        device: device.map(|(device, _)| *device),
        persistent: device.map(|_| first & PERSISTENT != 0),
        mode: device.map(|_| {
            if first & EFI == 0 {
                BootMode::Bios
            } else {
                BootMode::Uefi
            }
        }),
        secure_boot: None,
        has_unknown_device: selector != 0 && device.is_none(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(device: BootDevice, persistent: bool, mode: BootMode) -> BootOrder {
        BootOrder {
            device,
            persistent,
            mode,
        }
    }

    /// The bytes are those that Ironic's `ipmitool` interface sends.
    #[test]
    fn flags_are_the_bytes_of_ironic() {
        use BootDevice::{Bios, Cdrom, Disk, Pxe, Safe, UefiHttp};
        use BootMode::{Bios as Pc, Uefi};
        for (order, bytes) in [
            (order(Pxe, false, Pc), [0x80, 0x04]),
            (order(Pxe, true, Uefi), [0xE0, 0x04]),
            (order(Disk, true, Pc), [0xC0, 0x08]),
            (order(Safe, false, Pc), [0x80, 0x0C]),
            (order(Cdrom, false, Uefi), [0xA0, 0x14]),
            (order(Bios, false, Uefi), [0xA0, 0x18]),
        ] {
            assert_eq!(
                BootOption::flags(order, None),
                Some(BootOption::Flags(bytes))
            );
            let [first, second] = bytes;
            let state = decode_flags(&[1, 5, first, second, 0, 0, 0]).expect("flags");
            assert_eq!(state.device, Some(order.device));
            assert_eq!(state.persistent, Some(order.persistent));
            assert_eq!(state.mode, Some(order.mode));
        }
        assert_eq!(BootOption::flags(order(UefiHttp, false, Uefi), None), None);
        let own = BootOption::flags(order(Disk, true, Uefi), Some(9));
        assert_eq!(own, Some(BootOption::Flags([0xE0, 0x24])));
    }

    #[test]
    fn flags_that_are_not_valid_tell_nothing() {
        let state = decode_flags(&[1, 5, 0x40, 0x04, 0, 0, 0]).expect("flags");
        assert_eq!(state, BootState::default());
        assert!(decode_flags(&[1, 5, 0x80]).is_err());
        assert!(decode_flags(&[1, 4, 0x80, 4]).is_err());
    }
}
