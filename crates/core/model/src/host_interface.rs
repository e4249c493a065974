//! Recognizes the USB network link between a server and its BMC, which Redfish calls the *host
//! interface* (DSP0270). It reaches no network, and can have one MAC address on all machines.

use serde_json::Value;

/// The key that marks a host interface in an inventory.
pub const HOST_INTERFACE: &str = "bmc_host_interface";
/// The address of the host interface on all Supermicro servers.
pub(crate) const SHARED_MAC: &str = "be:3a:f2:b6:05:9f";
/// Its Redfish id at Lenovo and Supermicro. Inventories of earlier versions have no other sign.
pub(crate) const REDFISH_ID: &str = "ToManager";
/// Linux's drivers for the USB device classes that BMCs emulate.
pub(crate) const USB_DRIVERS: [&str; 4] = ["cdc_ether", "cdc_eem", "cdc_ncm", "rndis_host"];

/// Whether an entry of an inventory's `interfaces` is a link to the BMC.
#[must_use]
pub fn is_host_interface(interface: &Value) -> bool {
    let mac = interface["mac_address"].as_str().unwrap_or_default();
    let mac = mac.to_ascii_lowercase();
    // A real USB adapter can have the same driver, but has an address from its manufacturer.
    let is_local = matches!(mac.get(1..2), Some("2" | "6" | "a" | "e"));
    interface[HOST_INTERFACE] == true
        || interface["name"] == REDFISH_ID
        || mac == SHARED_MAC
        || is_local && USB_DRIVERS.iter().any(|name| interface["driver"] == *name)
}
