//! The attributes of a Dell iDRAC's Redfish `Manager` resource that select the boot device. Source:
//! the attribute registry of iDRAC 9, group `ServerBoot`.

use super::ROOT;
use super::message::{RedfishResponse, Request};
use crate::core::Core;
use hyper::Method;
use serde_json::json;

const DEVICE: &str = "ServerBoot.1.FirstBootDevice";
const ONCE: &str = "ServerBoot.1.BootOnce";
const VIRTUAL: &str = "VCD-DVD";

/// The first boot device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FirstDevice {
    /// Whether the first device is the virtual CD drive, instead of the firmware's normal boot
    /// order.
    pub is_virtual: bool,
    /// Whether the setting applies to every boot, instead of only the next one.
    pub is_persistent: bool,
}

/// Returns the path of the `DellAttributes` resource.
pub(super) fn path(core: &Core, prefix: &str) -> String {
    let manager = core.personality.manager;
    format!("{prefix}{ROOT}/Managers/{manager}/Oem/Dell/DellAttributes/{manager}")
}

impl FirstDevice {
    pub(super) fn handle(&mut self, core: &Core, request: &Request<'_>) -> RedfishResponse {
        match *request.method {
            Method::GET | Method::HEAD => {
                let body = json!({
                    "@odata.id": path(core, request.prefix),
                    "@odata.type": "#DellAttributes.v1_0_0.DellAttributes",
                    "Id": core.personality.manager, "Name": "OEMAttributeRegistry",
                    "Attributes": {
                        DEVICE: if self.is_virtual { VIRTUAL } else { "Normal" },
                        ONCE: if self.is_persistent { "Disabled" } else { "Enabled" },
                    },
                });
                RedfishResponse::json(&body)
            }
            Method::PATCH => {
                let body = request.json();
                let text = |key: &str| body.get("Attributes")?.get(key)?.as_str();
                if let Some(device) = text(DEVICE) {
                    self.is_virtual = device == VIRTUAL;
                }
                if let Some(once) = text(ONCE) {
                    self.is_persistent = once == "Disabled";
                }
                RedfishResponse::empty(200)
            }
            _ => RedfishResponse::method_not_allowed("GET, HEAD, PATCH"),
        }
    }
}
