//! Maps Ironic's vendor-specific hardware types and interfaces to their generic equivalents in
//! baton.

use super::{HardwareType, Slot};

/// Returns the generic interface for a vendor's alias, such as `redfish` for `idrac-redfish`. Any
/// other name is returned unchanged.
pub(super) fn resolve(name: &str) -> &str {
    match name {
        "idrac-redfish" => "redfish",
        "idrac-redfish-virtual-media" => "redfish-virtual-media",
        "intel-ipmitool" => "ipmitool",
        own => own,
    }
}

/// Returns the generic hardware type that serves machines of type `name`.
#[must_use]
pub fn general_type(name: &str) -> Option<&'static str> {
    match name {
        "idrac" | "ilo" | "ilo5" | "irmc" | "ibmc" | "xclarity" => Some("redfish"),
        "intel-ipmi" => Some("ipmi"),
        _ => HardwareType::find(name).map(|kind| kind.name),
    }
}

/// Returns the generic interface equivalent to `name`, or its successor, if there is one.
#[must_use]
pub fn general_interface(slot: Slot, name: &str) -> Option<&'static str> {
    let general = match resolve(name) {
        "inspector" if slot == Slot::Inspect => "agent",
        // Both were shellinabox in front of IPMI's serial console.
        "ilo" | "ipmitool-shellinabox" if slot == Slot::Console => "ipmitool-socat",
        "idrac" | "idrac-wsman" | "ilo" | "ilo5" | "irmc" | "ibmc" | "xclarity" => "redfish",
        "ilo-virtual-media" | "ilo-uefi-https" | "irmc-virtual-media" | "redfish-https" => {
            "redfish-virtual-media"
        }
        "ilo-ipxe" => "ipxe",
        "ilo-pxe" | "irmc-pxe" => "pxe",
        own => own,
    };
    known_interface(slot, general)
}

/// Returns the interface with exactly this name, if there is one.
#[must_use]
pub fn known_interface(slot: Slot, name: &str) -> Option<&'static str> {
    let known = super::HARDWARE_TYPES.iter();
    let mut known = known.flat_map(|kind| kind.supported(slot));
    known.find(|known| **known == name).copied()
}
