//! Vendor information derived from the response to Get Device ID.

use super::wire::command::DeviceId;
use crate::vendor::Vendor;
use baton_model::machine::BmcModel;

/// Returns the vendor-specific boot device selector for a UEFI disk, if the vendor has one.
pub(super) fn uefi_disk(device: &DeviceId) -> Option<u8> {
    Vendor::for_number(device.manufacturer)?.0.uefi_disk
}

/// Converts the response into a `BmcModel`: the vendor, model and firmware version of the BMC.
pub(super) fn identity(device: &DeviceId) -> BmcModel {
    BmcModel {
        vendor: Vendor::for_number(device.manufacturer).map(|(_, name)| name.into()),
        model: Some(format!("product {} device {}", device.product, device.device).into()),
        firmware: Some(format!("{}.{:02x}", device.firmware_major, device.firmware_minor).into()),
    }
}
