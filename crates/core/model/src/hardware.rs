//! Hardware types and their interfaces: what a driver name stands for, which interfaces a node
//! gets, what each interface needs in `driver_info`, and how a node's BMC is reached. A *slot* is a
//! kind of interface, such as `boot` or `power`. An *alias* is a vendor's name for a generic
//! interface, such as `idrac-redfish` for `redfish`.
//!
//! The module has only tables and pure functions, and never contacts a BMC. The order inside a
//! table is Ironic's order of preference (its `drivers/*.py`): the first interface that is enabled
//! is the default. A node with an interface that is not enabled can still be shown and edited, and
//! takes part in power sync. Only operations that need the interface are refused.

pub mod fake;
mod interfaces;
mod power_driver;
pub mod root_device;
mod types;
mod validate;
mod vendors;

pub use interfaces::{
    AGENT, BiosInterface, BootInterface, ConsoleInterface, DeployInterface, FAKE,
    FirmwareInterface, IPMITOOL, InspectInterface, Interfaces, ManagementInterface,
    NetworkInterface, PowerInterface, REDFISH, RaidInterface, RescueInterface, Slot,
    StorageInterface, UnknownName, VendorInterface,
};
pub use power_driver::PowerDriver;
pub use types::{HARDWARE_TYPES, HardwareType};
pub use validate::{Provided, Validation, check_instance_traits, validate};
pub use vendors::{general_interface, general_type, known_interface};

use crate::driver::{BmcTarget, DriverInfoError, ipmi, redfish};
use crate::ids::NodeId;
use crate::node::edit::Refused;
use crate::node::power::PowerRequest;
use crate::node::record::NodeRecord;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Slot {
    /// Returns the name of a node's interface in this slot as the user wrote it, which can be an
    /// alias. Empty if the slot has no interface.
    #[must_use]
    pub fn of(self, interfaces: &Interfaces) -> &str {
        match interfaces.aliases.get(self.as_str()) {
            Some(alias) => alias,
            None => self.implementation(interfaces),
        }
    }

    /// Sets the interface of this slot. An alias is resolved first, so that no other code has to
    /// handle aliases.
    pub fn set(self, interfaces: &mut Interfaces, name: Box<str>) {
        let resolved = vendors::resolve(&name);
        self.set_implementation(interfaces, resolved);
        if *resolved == *name {
            interfaces.aliases.remove(self.as_str());
        } else {
            interfaces.aliases.insert(self.as_str().into(), name);
        }
    }
}

/// The values of `[DEFAULT]enabled_hardware_types`, `enabled_*_interfaces` and
/// `default_*_interface`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Enabled {
    /// Enabled hardware types.
    pub types: Vec<Box<str>>,
    /// The enabled interfaces of each slot. For a slot that is not in the map, the first supported
    /// interface of each enabled hardware type is enabled.
    pub interfaces: BTreeMap<Slot, Vec<Box<str>>>,
    /// Configured defaults, which take precedence over the computed ones.
    pub defaults: BTreeMap<Slot, Box<str>>,
}

impl Default for Enabled {
    /// Returns Ironic's defaults. They do not enable `fake-hardware` and `manual-management`, which
    /// an operator can add.
    fn default() -> Self {
        let list = |names: &[&str]| names.iter().map(|name| Box::from(*name)).collect();
        Self {
            types: list(&["ipmi", "redfish"]),
            interfaces: [
                (Slot::Bios, list(&["no-bios", "redfish"])),
                (Slot::Boot, list(&["ipxe", "pxe", "redfish-virtual-media"])),
                (Slot::Console, list(&["no-console"])),
                (
                    Slot::Deploy,
                    list(&["autodetect", "direct", "ramdisk", "bootc"]),
                ),
                (Slot::Firmware, list(&["no-firmware"])),
                (Slot::Inspect, list(&["no-inspect", "redfish"])),
                (Slot::Network, list(&["flat", "noop"])),
                (Slot::Raid, list(&["agent", "no-raid", "redfish"])),
                (Slot::Rescue, list(&["no-rescue"])),
                (Slot::Storage, list(&["cinder", "noop"])),
                (Slot::Vendor, list(&["ipmitool", "redfish", "no-vendor"])),
            ]
            .into(),
            defaults: [(Slot::Storage, Box::from("noop"))].into(),
        }
    }
}

impl Enabled {
    /// Enables all hardware types and interfaces, with the `fake` and `no-*` interfaces listed
    /// first. Used by development clusters and tests.
    #[must_use]
    pub fn everything() -> Self {
        let mut interfaces = BTreeMap::<Slot, Vec<Box<str>>>::new();
        for slot in Slot::ALL {
            let names = interfaces.entry(slot).or_default();
            for kind in HARDWARE_TYPES {
                for name in kind.supported(slot) {
                    if !names.iter().any(|known| **known == **name) {
                        names.push((*name).into());
                    }
                }
            }
        }
        Self {
            types: HARDWARE_TYPES.iter().map(|kind| kind.name.into()).collect(),
            interfaces,
            defaults: [
                (Slot::Storage, Box::from("noop")),
                (Slot::Network, Box::from("noop")),
            ]
            .into(),
        }
    }

    /// Returns the interfaces that are enabled in a slot, sorted as in Ironic's error message.
    #[must_use]
    pub fn in_slot(&self, slot: Slot) -> Vec<Box<str>> {
        let mut names: Vec<Box<str>> = self.interfaces.get(&slot).cloned().unwrap_or_else(|| {
            self.types
                .iter()
                .filter_map(|name| HardwareType::find(name))
                .filter_map(|kind| kind.supported(slot).first())
                .map(|name| Box::from(*name))
                .collect()
        });
        names.sort();
        names.dedup();
        names
    }

    /// Whether an interface may be used in a slot.
    #[must_use]
    pub fn allows(&self, slot: Slot, name: &str) -> bool {
        match self.interfaces.get(&slot) {
            Some(names) => names.iter().any(|known| **known == *name),
            None => self.in_slot(slot).iter().any(|known| **known == *name),
        }
    }

    /// The enabled interfaces of a slot that a hardware type supports, in the type's order.
    #[must_use]
    pub fn for_type(&self, kind: &HardwareType, slot: Slot) -> Vec<&'static str> {
        kind.supported(slot)
            .iter()
            .copied()
            .filter(|name| self.allows(slot, name))
            .collect()
    }

    /// The enabled hardware type of this name.
    #[must_use]
    pub fn hardware_type(&self, driver: &str) -> Option<&'static HardwareType> {
        self.types
            .iter()
            .any(|name| **name == *driver)
            .then(|| HardwareType::find(driver))
            .flatten()
    }

    /// Validates the enabled types, the enabled interfaces and the defaults. For each error,
    /// returns the name of the `[DEFAULT]` option and a message.
    #[must_use]
    pub fn mistakes(&self) -> Vec<(String, String)> {
        let instead = |general: Option<&str>| match general {
            Some(general) => format!("; `{general}` serves the same machines"),
            None => String::new(),
        };
        let (known, unknown): (Vec<_>, Vec<_>) = self
            .types
            .iter()
            .partition(|name| HardwareType::find(name).is_some());
        let mut found = Vec::new();
        for name in unknown {
            let types: Vec<&str> = HARDWARE_TYPES.iter().map(|kind| kind.name).collect();
            let text = format!(
                "names \"{name}\", which is not a hardware type{}; there are {}",
                instead(general_type(name)),
                types.join(", ")
            );
            found.push(("enabled_hardware_types".to_owned(), text));
        }
        for (slot, names) in &self.interfaces {
            let is_supported = |name: &str| {
                HARDWARE_TYPES
                    .iter()
                    .any(|kind| kind.supported(*slot).contains(&name))
            };
            for name in names.iter().filter(|name| !is_supported(name)) {
                let slot_name = slot.as_str();
                let text = format!(
                    "names \"{name}\", which is not a {slot_name} interface{}",
                    instead(general_interface(*slot, name))
                );
                found.push((format!("enabled_{slot_name}_interfaces"), text));
            }
        }
        if !found.is_empty() {
            return found;
        }
        let kinds = known
            .into_iter()
            .filter_map(|name| HardwareType::find(name));
        for (kind, slot) in kinds.flat_map(|kind| Slot::ALL.map(|slot| (kind, slot))) {
            if let Err(refused) = default_for(kind, slot, None, self) {
                let text = format!(
                    "has nothing for \"{}\" of enabled_hardware_types: {}",
                    kind.name, refused.text
                );
                found.push((format!("enabled_{}_interfaces", slot.as_str()), text));
            }
        }
        found
    }
}

/// Returns the interfaces of a node with this driver. Each slot gets the interface named in
/// `wanted`, or else its default.
///
/// # Errors
/// 400 with Ironic's text if the driver or an interface is not enabled, the hardware type does not
/// support an interface, or a slot has no default.
pub fn compose(
    driver: &str,
    node: Option<NodeId>,
    wanted: &Interfaces,
    enabled: &Enabled,
) -> Result<Interfaces, Refused> {
    let kind = enabled.hardware_type(driver).ok_or_else(|| {
        Refused::new(
            400,
            format!("Could not find the following driver(s) or hardware type(s): {driver}."),
        )
    })?;
    let mut composed = Interfaces::default();
    for slot in Slot::ALL {
        let name = slot.of(wanted);
        let name = if name.is_empty() {
            default_for(kind, slot, node, enabled)?
        } else {
            check(kind, slot, name, enabled)?;
            name.into()
        };
        slot.set(&mut composed, name);
    }
    Ok(composed)
}

/// Whether a node of this type may use the interface.
fn check(kind: &HardwareType, slot: Slot, name: &str, enabled: &Enabled) -> Result<(), Refused> {
    if !enabled.allows(slot, name) {
        let word = slot.as_str();
        return Err(Refused::new(
            400,
            format!(
                "Could not find the following interface in the 'ironic.hardware.interfaces.{word}' entrypoint: {name}. \
                 Valid interfaces are [{}].",
                enabled
                    .in_slot(slot)
                    .iter()
                    .map(|name| format!("'{name}'"))
                    .collect::<Vec<_>>()
                    .join(", ")
            ),
        ));
    }
    if !kind.accepts(slot, name) {
        return Err(Refused::new(
            400,
            format!(
                "{} interface implementation '{name}' is not supported by hardware type {}.",
                slot.as_str(),
                kind.class
            ),
        ));
    }
    Ok(())
}

/// Checks that the driver and all interfaces of a node are enabled, which is required to start an
/// operation such as a deployment. A node that fails this check can still be shown, listed, edited
/// and deleted, and takes part in power sync.
///
/// # Errors
/// 400 with Ironic's text for the first driver or interface that is not enabled.
pub fn check_enabled(node: &NodeRecord, enabled: &Enabled) -> Result<(), Refused> {
    let Some(kind) = enabled.hardware_type(&node.driver) else {
        return Err(Refused::new(
            400,
            format!(
                "Could not find the following driver(s) or hardware type(s): {}.",
                node.driver
            ),
        ));
    };
    for slot in Slot::ALL {
        let name = slot.of(&node.interfaces);
        if !name.is_empty() {
            check(kind, slot, name, enabled)?;
        }
    }
    Ok(())
}

/// The default interface of a slot (Ironic `common/driver_factory.py:default_interface`).
///
/// # Errors
/// 400 with Ironic's text when nothing is enabled that the type supports.
pub fn default_for(
    kind: &HardwareType,
    slot: Slot,
    node: Option<NodeId>,
    enabled: &Enabled,
) -> Result<Box<str>, Refused> {
    let none = || {
        let node = node.map_or_else(String::new, |node| format!(" node {node} with"));
        Refused::new(
            400,
            format!(
                "For{node} hardware type '{}', no default value found for {} interface could be determined. Please \
                 ensure the interfaces are enabled.",
                kind.name,
                slot.as_str()
            ),
        )
    };
    if let Some(name) = enabled.defaults.get(&slot) {
        return check(kind, slot, name, enabled)
            .map(|()| name.clone())
            .map_err(|refused| {
                if enabled.allows(slot, name) {
                    none()
                } else {
                    refused
                }
            });
    }
    enabled
        .for_type(kind, slot)
        .first()
        .map(|name| Box::from(*name))
        .ok_or_else(none)
}

/// The power requests that a power interface takes (Ironic `get_supported_power_states`).
#[must_use]
pub const fn supported_power_requests(power: &PowerInterface) -> &'static [PowerRequest] {
    match power {
        PowerInterface::Agent => &[PowerRequest::Reboot, PowerRequest::SoftReboot],
        _ => &PowerRequest::ALL,
    }
}

/// Returns how to reach the BMC of a node, according to its power interface.
///
/// # Errors
/// The `driver_info` is invalid (with Ironic's text), or the power interface has no BMC.
pub fn bmc_target(node: &NodeRecord) -> Result<BmcTarget, DriverInfoError> {
    match &node.interfaces.power {
        PowerInterface::Fake => Ok(BmcTarget::Fake),
        PowerInterface::Ipmitool => ipmi::parse(node.id, &node.driver_info.to_map())
            .map(|target| BmcTarget::Ipmi(Arc::new(target))),
        PowerInterface::Redfish => {
            redfish::parse(node.id, &node.driver_info.to_map()).map(|mut target| {
                target.layout.0.clone_from(&node.layout);
                BmcTarget::Redfish(Arc::new(target))
            })
        }
        other => Err(DriverInfoError::Unsupported(format!(
            "The power interface '{other}' of node {} has no BMC. Set power_interface to one of \
             ipmitool, redfish or fake.",
            node.id
        ))),
    }
}

/// The `driver_info` keys of a hardware type with their descriptions: the union over its enabled
/// interfaces.
#[must_use]
pub fn properties(kind: &HardwareType, enabled: &Enabled) -> BTreeMap<&'static str, &'static str> {
    let mut all = BTreeMap::new();
    for slot in Slot::ALL {
        for name in enabled.for_type(kind, slot) {
            all.extend(types::properties_of(slot, vendors::resolve(name)));
        }
    }
    all
}

#[cfg(test)]
mod tests;
