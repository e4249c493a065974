//! Converts the names of hardware types and interfaces.

use super::values::Value;
use crate::option::raw::Raw;
use crate::option::spec::Spec;
use baton_model::hardware::{HardwareType, Slot, general_interface, general_type, known_interface};

/// Replaces vendor-specific hardware types and interfaces in an option's value with their generic
/// equivalents, such as `redfish` for `idrac`. Nodes that are imported from Ironic are converted in
/// the same way, so they need the generic names.
///
/// In a list, a vendor-specific name that baton supports also stays, because clients enrol new
/// nodes with that name.
pub(super) fn general(spec: &Spec, value: &Value, raw: Raw, notes: &mut Vec<String>) -> Raw {
    let slot = Slot::ALL.into_iter().find(|slot| {
        let name = slot.as_str();
        spec.key == format!("enabled_{name}_interfaces")
            || spec.key == format!("default_{name}_interface")
    });
    let is_type = spec.key == "enabled_hardware_types";
    if spec.section != "DEFAULT" || !(is_type || slot.is_some()) {
        return raw;
    }
    let mut find = |name: &str, may_stay: bool| {
        let (own, found) = match slot {
            Some(slot) => (known_interface(slot, name), general_interface(slot, name)),
            None => (
                HardwareType::find(name).map(|kind| kind.name),
                general_type(name),
            ),
        };
        let own = own.filter(|_| may_stay);
        match own.or(found) {
            Some(found) if found == name => {}
            Some(found) => notes.push(format!("`{found}` instead of `{name}`")),
            None => notes.push(format!("baton does not have {}", value.shown(name))),
        }
        own.into_iter().chain(found).map(Raw::from)
    };
    match raw {
        // A single name is the value of a `default_*_interface` option. A default must also work
        // with the generic hardware types, so a vendor-specific name is always replaced here. The
        // only exception is `redfish-https`.
        Raw::Text(name) => find(&name, name == "redfish-https")
            .next()
            .unwrap_or(Raw::Unset),
        Raw::List(items) => {
            let mut names: Vec<Raw> = Vec::new();
            for item in &items {
                let Raw::Text(name) = item else { continue };
                for found in find(name, true) {
                    if !names.contains(&found) {
                        names.push(found);
                    }
                }
            }
            if names.is_empty() {
                Raw::Unset
            } else {
                Raw::List(names)
            }
        }
        other => other,
    }
}
