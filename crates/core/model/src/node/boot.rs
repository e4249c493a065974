//! Derives the boot device and boot mode of a node from its record. Nothing here contacts a BMC.

use super::capabilities::capability;
use super::edit::Refused;
use super::record::NodeRecord;
use crate::command::NodeChange;
use crate::driver::python::flag;
use crate::hardware::{BootInterface, ManagementInterface, PowerDriver};
use crate::json::Json;
use crate::machine::{BootDevice, BootMode, BootOrder, BootState};
use serde_json::Value;

/// Returns the boot devices that a management interface supports, in Ironic's order; `None` if the
/// interface cannot set a boot device at all.
#[must_use]
pub const fn devices_of(management: &ManagementInterface) -> Option<&'static [BootDevice]> {
    use BootDevice::{Bios, Cdrom, Disk, Pxe, Safe, UefiHttp};
    match management {
        ManagementInterface::Fake => Some(&[Pxe]),
        ManagementInterface::Ipmitool => Some(&[Pxe, Disk, Cdrom, Bios, Safe]),
        ManagementInterface::Redfish => Some(&[Pxe, Disk, Cdrom, Bios, UefiHttp]),
        ManagementInterface::Noop => Some(&[]),
        _ => None,
    }
}

/// Returns the protocol behind the management interface of a node. The BMC is reached through the
/// power interface, so both interfaces must use the same protocol.
///
/// # Errors
/// 400 if the node has no interface that could perform `operation`.
pub fn manager(node: &NodeRecord, operation: &str) -> Result<PowerDriver, Refused> {
    match (&node.interfaces.management, PowerDriver::of(node)) {
        (ManagementInterface::Ipmitool, PowerDriver::Ipmi) => Ok(PowerDriver::Ipmi),
        (ManagementInterface::Redfish, PowerDriver::Redfish) => Ok(PowerDriver::Redfish),
        (ManagementInterface::Ipmitool | ManagementInterface::Redfish, _) => Err(Refused::new(
            400,
            format!(
                "The management interface '{}' of node {} needs a power interface of the same kind, not '{}'.",
                node.interfaces.management, node.id, node.interfaces.power
            ),
        )),
        _ => Err(unsupported(node, operation)),
    }
}

/// Ironic's `UnsupportedDriverExtension`.
#[must_use]
pub fn unsupported(node: &NodeRecord, operation: &str) -> Refused {
    Refused::new(
        400,
        format!(
            "Driver {} does not support {operation} (disabled or not implemented).",
            node.driver
        ),
    )
}

/// Checks that the node supports this boot device.
///
/// # Errors
/// 400 with Ironic's text.
pub fn check_device(node: &NodeRecord, device: BootDevice) -> Result<(), Refused> {
    let devices = devices_of(&node.interfaces.management)
        .ok_or_else(|| unsupported(node, "set_boot_device"))?;
    if devices.contains(&device) {
        return Ok(());
    }
    Err(Refused::new(
        400,
        format!("Invalid boot device {device} specified."),
    ))
}

/// Returns the mode that the node should boot in. In order of precedence: UEFI for secure boot,
/// `properties/capabilities`, `instance_info/capabilities`, `instance_info/deploy_boot_mode`, the
/// mode that the BMC last reported, UEFI (Ironic `boot_mode_utils.sync_boot_mode`,
/// `[deploy]default_boot_mode`).
#[must_use]
pub fn wanted_mode(node: &NodeRecord) -> BootMode {
    requested_mode(node)
        .or_else(|| known_mode(node))
        .unwrap_or(BootMode::Uefi)
}

/// Whether the machine's firmware loads iPXE by UEFI HTTP boot. This matters where baton sets the
/// DHCP options.
#[must_use]
pub fn loads_ipxe_over_http(node: &NodeRecord) -> bool {
    matches!(
        node.interfaces.boot,
        BootInterface::HttpIpxe | BootInterface::Http
    ) && wanted_mode(node) == BootMode::Uefi
}

fn known_mode(node: &NodeRecord) -> Option<BootMode> {
    node.boot_mode.as_deref().and_then(BootMode::parse)
}

/// Returns the mode that the node or its instance explicitly requests.
fn requested_mode(node: &NodeRecord) -> Option<BootMode> {
    // Secure boot exists only in UEFI, and baton can switch it on only over Redfish.
    if node.interfaces.management == ManagementInterface::Redfish && wants_secure_boot(node) {
        return Some(BootMode::Uefi);
    }
    let instance = node.instance_info.summary_map();
    let deploy_mode = instance.get("deploy_boot_mode").and_then(Value::as_str);
    let word = capability(&node.properties.to_map(), "boot_mode")
        .or_else(|| capability(&instance, "boot_mode"))
        .or_else(|| deploy_mode.map(str::to_owned));
    BootMode::parse(&word?)
}

/// Returns the requested boot mode if the machine's current mode is known and differs from it. With
/// IPMI, the mode is not set separately: it is part of each command that sets the boot device.
#[must_use]
pub fn mode_to_set(node: &NodeRecord) -> Option<BootMode> {
    let known = known_mode(node)?;
    requested_mode(node).filter(|mode| *mode != known)
}

/// Whether the instance is to run with secure boot (Ironic
/// `boot_mode_utils.is_secure_boot_requested`).
#[must_use]
pub fn wants_secure_boot(node: &NodeRecord) -> bool {
    // Search the raw JSON text first. Most nodes do not request secure boot, and this avoids
    // parsing their `instance_info`.
    node.instance_info.summary().text().contains("secure_boot")
        && capability(&node.instance_info.summary_map(), "secure_boot")
            .is_some_and(|word| word.eq_ignore_ascii_case("true"))
}

/// The key in `driver_internal_info` for a boot device that should be persistent, but that the
/// Redfish BMC keeps for one boot only (Ironic `redfish/management.py`).
pub(super) const REDFISH: &str = "redfish_boot_device";
/// The key in `driver_internal_info` for such a persistent boot device with IPMI. While the key
/// `IPMI_NEXT` is false, baton does not set the stored device again, which allows one boot from
/// another device (Ironic `drivers/utils.py`).
pub(super) const IPMI: &str = "persistent_boot_device";
pub(super) const IPMI_NEXT: &str = "is_next_boot_persistent";

/// Returns the device that must be set again before each boot, because the BMC keeps it for one
/// boot only.
#[must_use]
pub fn remembered(node: &NodeRecord) -> Option<BootDevice> {
    if node.driver_internal_info.is_empty() {
        return None;
    }
    let info = node.driver_internal_info.to_map();
    let device = |key: &str| BootDevice::parse(info.get(key)?.as_str()?);
    match manager(node, "set_boot_device").ok()? {
        PowerDriver::Redfish => device(REDFISH),
        PowerDriver::Ipmi if is_forced(node) => {
            device(IPMI).filter(|_| info.get(IPMI_NEXT) != Some(&Value::Bool(false)))
        }
        PowerDriver::Ipmi | PowerDriver::Fake | PowerDriver::None => None,
    }
}

/// Returns the override in `driver_info/force_persistent_boot_device`: whether the boot devices
/// that baton sets are always (`true`) or never (`false`) persistent. `None` means no override. The
/// key also accepts a legacy boolean: true means `Always`, and false means no override.
pub fn forced_persistence(node: &NodeRecord) -> Option<bool> {
    const KEY: &str = "force_persistent_boot_device";
    let info = node.driver_info.to_map();
    match info.get(KEY)?.as_str() {
        Some("Always") => Some(true),
        Some("Never") => Some(false),
        _ => flag(&info, KEY).filter(|is_on| *is_on),
    }
}

/// `ipmi_force_boot_device`.
fn is_forced(node: &NodeRecord) -> bool {
    flag(&node.driver_info.to_map(), "ipmi_force_boot_device") == Some(true)
}

/// Returns `driver_internal_info` after the boot device was set, or `None` if nothing changes.
/// `by_us` means that baton has to set the persistent device again before each boot.
#[must_use]
pub fn after_setting(node: &NodeRecord, order: BootOrder, by_us: bool) -> Option<Json> {
    let mut info = node.driver_internal_info.to_map();
    match manager(node, "set_boot_device").ok()? {
        PowerDriver::Redfish if by_us => {
            info.insert(REDFISH.to_owned(), order.device.as_str().into());
        }
        PowerDriver::Redfish => {
            info.remove(REDFISH);
        }
        PowerDriver::Ipmi if is_forced(node) => {
            if order.persistent {
                info.insert(IPMI.to_owned(), order.device.as_str().into());
                info.remove(IPMI_NEXT);
            } else {
                info.insert(IPMI_NEXT.to_owned(), Value::Bool(false));
            }
        }
        PowerDriver::Ipmi | PowerDriver::Fake | PowerDriver::None => return None,
    }
    let info = Json::from_map(&info);
    (info != node.driver_internal_info).then_some(info)
}

/// Returns the change that records the boot mode and secure boot state; `None` if they are
/// unchanged. Values that the BMC does not report are kept.
pub fn change(node: &NodeRecord, state: BootState) -> Option<NodeChange> {
    let known = known_mode(node);
    let mode = state.mode.or(known);
    let secure = state.secure_boot.or(node.secure_boot);
    let is_changed = mode != known || secure != node.secure_boot;
    is_changed.then_some(NodeChange::Boots { mode, secure })
}

/// Returns `driver_internal_info` without the marker for a one-time boot device, to be stored after
/// that boot. Returns `None` if there is no marker.
#[must_use]
pub fn after_boot(node: &NodeRecord) -> Option<Json> {
    if !node.driver_internal_info.text().contains(IPMI_NEXT) {
        return None;
    }
    let mut info = node.driver_internal_info.to_map();
    info.remove(IPMI_NEXT);
    Some(Json::from_map(&info))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NodeId, WallMs};
    use serde_json::json;
    use uuid::Uuid;

    fn json(value: Value) -> Json {
        Json::from_map(value.as_object().expect("an object"))
    }

    fn node(power: &str, management: &str) -> NodeRecord {
        let mut node = NodeRecord::new(NodeId(Uuid::nil()), "redfish".into(), WallMs(0));
        node.interfaces.power = power.into();
        node.interfaces.management = management.into();
        node
    }

    #[test]
    fn management_and_power_must_reach_the_same_bmc() {
        assert!(manager(&node("redfish", "redfish"), "x").is_ok());
        assert!(manager(&node("ipmitool", "ipmitool"), "x").is_ok());
        let odd = manager(&node("fake", "redfish"), "x").expect_err("it has no BMC");
        assert!(odd.text.contains("same kind"), "{}", odd.text);
        assert!(manager(&node("redfish", "noop"), "x").is_err());
    }

    #[test]
    fn the_wanted_mode_comes_from_the_first_that_names_one() {
        let mut node = node("redfish", "redfish");
        assert_eq!(wanted_mode(&node), BootMode::Uefi);
        node.boot_mode = Some("bios".into());
        assert_eq!(wanted_mode(&node), BootMode::Bios, "as it boots now");
        node.boot_mode = Some("uefi".into());
        node.instance_info = json(json!({"deploy_boot_mode": "bios"})).into();
        assert_eq!(wanted_mode(&node), BootMode::Bios);
        node.instance_info = json(json!({"capabilities": {"boot_mode": "bios"}})).into();
        assert_eq!(wanted_mode(&node), BootMode::Bios);
        node.properties = json(json!({"capabilities": "secure_boot:true, boot_mode:uefi"}));
        assert_eq!(wanted_mode(&node), BootMode::Uefi);
    }

    #[test]
    fn the_capabilities_that_nova_writes_count() {
        let mut node = node("redfish", "redfish");
        node.instance_info = json(json!({"capabilities": r#"{"boot_mode": "bios"}"#})).into();
        assert_eq!(wanted_mode(&node), BootMode::Bios);
        node.boot_mode = Some("bios".into());
        node.instance_info = json(json!({"capabilities": r#"{"secure_boot": "true"}"#})).into();
        assert!(wants_secure_boot(&node));
        assert_eq!(mode_to_set(&node), Some(BootMode::Uefi));
    }

    #[test]
    fn what_a_bmc_forgets_is_remembered_for_it() {
        let mut node = node("redfish", "redfish");
        let order = BootOrder {
            device: BootDevice::Disk,
            persistent: true,
            mode: BootMode::Uefi,
        };
        assert_eq!(after_setting(&node, order, false), None, "the BMC keeps it");
        node.driver_internal_info = after_setting(&node, order, true).expect("a note");
        assert_eq!(remembered(&node), Some(BootDevice::Disk));
        node.driver_internal_info = after_setting(&node, order, false).expect("the note goes");
        assert_eq!(remembered(&node), None);
    }

    #[test]
    fn a_forced_ipmi_device_lets_one_other_boot_pass() {
        let mut node = node("ipmitool", "ipmitool");
        let order = |persistent| BootOrder {
            device: BootDevice::Disk,
            persistent,
            mode: BootMode::Uefi,
        };
        assert_eq!(after_setting(&node, order(true), false), None);
        for no in [json!("No"), json!("off"), json!("FALSE"), json!(null)] {
            node.driver_info = json(json!({"ipmi_force_boot_device": no}));
            assert_eq!(after_setting(&node, order(true), false), None);
        }
        node.driver_info = json(json!({"ipmi_force_boot_device": "true"}));
        node.driver_internal_info = after_setting(&node, order(true), false).expect("a note");
        assert_eq!(remembered(&node), Some(BootDevice::Disk));
        node.driver_internal_info = after_setting(&node, order(false), false).expect("a note");
        assert_eq!(remembered(&node), None);
        node.driver_internal_info = after_boot(&node).expect("the boot is over");
        assert_eq!(remembered(&node), Some(BootDevice::Disk));
    }
}
