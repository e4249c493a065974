//! Converts a node of Ironic for baton. Vendor-specific hardware types and interfaces become the
//! generic ones.

use super::picked;
use crate::list;
use baton_model::driver::passwords;
use baton_model::hardware::{Slot, general_interface, general_type};
use baton_model::mask::MASK;
use serde_json::{Map, Value};

/// The network interfaces that reconfigure the switch ports of a machine.
pub(super) const SWITCHED: [&str; 2] = ["neutron", "ironic-networking"];

/// The fields of a node that an operator or user can set, apart from the `*_interface` fields.
const NODE: &[&str] = &[
    "uuid",
    "name",
    "driver_info",
    "properties",
    "extra",
    "description",
    "resource_class",
    "conductor_group",
    "owner",
    "lessee",
    "automated_clean",
    "instance_info",
    "instance_uuid",
    "network_data",
    "shard",
    "parent_node",
    "chassis_uuid",
    "retired",
    "retired_reason",
    "disable_power_off",
];

/// Prefixes of the vendor-specific keys in `driver_info`. The BMCs of all these vendors also
/// support Redfish.
const VENDOR_PREFIXES: [&str; 3] = ["drac", "ilo", "irmc"];

/// The converted node, with notes for the operator about what was changed.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) node: Map<String, Value>,
    pub(super) notes: Vec<String>,
}

impl Draft {
    /// Converts `node`. `secrets` is its `driver_info` with unmasked passwords, if available.
    pub(super) fn of(node: &Value, secrets: Option<&Value>) -> Result<Self, String> {
        let state = node["provision_state"].as_str().unwrap_or_default();
        if !["enroll", "manageable", "available", "active"].contains(&state) {
            return Err(format!(
                "it is in state `{state}`; bring it to a stable state first"
            ));
        }
        let mut draft = picked(node, NODE);
        let is_masked = |value: &Value| value == MASK;
        if let Some(Value::Object(info)) = draft.get_mut("instance_info") {
            info.retain(|_, value| !is_masked(value));
        }
        let info = secrets.unwrap_or(&node["driver_info"]);
        let mut info = info.as_object().cloned().unwrap_or_default();
        if info.values().any(is_masked) {
            return Err("Ironic masks its passwords; use --driver-info".to_owned());
        }
        let named = node["driver"].as_str().unwrap_or_default();
        let driver = general_driver(named, &mut info)?;
        let notes = (driver != named).then(|| format!("driver: {driver} instead of {named}"));
        draft.insert("driver".to_owned(), driver.into());
        draft.insert("driver_info".to_owned(), info.into());
        Ok(Self {
            node: draft,
            notes: notes.into_iter().collect(),
        })
    }

    pub(super) fn driver(&self) -> &str {
        self.node["driver"].as_str().unwrap_or_default()
    }

    /// Copies each hardware interface of Ironic's `node` that is enabled in baton, and adds a note
    /// for each interface that is not. `driver` is baton's description of the hardware type.
    pub(super) fn compose(&mut self, node: &Value, driver: &Value) {
        for slot in Slot::ALL {
            let key = format!("{}_interface", slot.as_str());
            let Some(name) = node[&key].as_str() else {
                continue;
            };
            let general = general_interface(slot, name).unwrap_or(name);
            let enabled = list(&driver[format!("enabled_{key}s")]);
            let mut choices = [name, general].into_iter().map(Value::from);
            if let Some(found) = choices.find(|one| enabled.contains(one)) {
                self.node.insert(key, found);
                continue;
            }
            let own = driver[format!("default_{key}")].as_str().unwrap_or("none");
            self.notes.push(format!("{key}: {own} instead of {name}"));
            if slot == Slot::Network && SWITCHED.contains(&name) {
                let text = "the VLANs of this machine will no longer be managed";
                self.notes.push(text.to_owned());
            }
        }
    }
}

/// Checks that the machine would still boot with the volume targets in Ironic's `response`.
pub(super) fn check_volumes(node: &Value, response: &Value) -> Result<(), &'static str> {
    let is_hidden = |target: &Value| {
        let properties = &target["properties"];
        properties["auth_password"] == MASK || properties["redacted_contents"].is_string()
    };
    if node["instance_info"]["image_source"].is_null()
        && list(&response["targets"]).iter().any(is_hidden)
    {
        return Err("it boots from a volume whose password Ironic masks; undeploy it first");
    }
    Ok(())
}

/// Returns baton's hardware type for Ironic's type `named`, and renames the vendor's keys in `info`
/// to those of Redfish.
fn general_driver(named: &str, info: &mut Map<String, Value>) -> Result<&'static str, String> {
    let general = general_type(named);
    let general = general.ok_or_else(|| format!("baton has no hardware type `{named}`"))?;
    if general == named || general != "redfish" || info.contains_key("redfish_address") {
        return Ok(general);
    }
    let maker = VENDOR_PREFIXES
        .into_iter()
        .find(|maker| info.contains_key(&format!("{maker}_address")));
    if let Some(maker) = maker {
        let stored = info.clone();
        for key in ["address", "username", "password", "verify_ca"] {
            if let Some(value) = info.remove(&format!("{maker}_{key}")) {
                info.insert(format!("redfish_{key}"), value);
            }
        }
        passwords::edit(&stored, info, |key| {
            stored.contains_key(&key.replacen("redfish", maker, 1))
        });
        return Ok(general);
    }
    if info.contains_key("ipmi_address") {
        return Ok("ipmi");
    }
    Err(format!(
        "`{named}` becomes `redfish`, and its driver_info has no `redfish_address`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node(driver: &str, info: &Value) -> Value {
        json!({
            "uuid": "1", "provision_state": "active", "driver": driver, "driver_info": info,
            "bios_interface": "idrac-redfish", "network_interface": "neutron", "boot_interface": "ilo-virtual-media",
        })
    }

    #[test]
    fn machines_of_all_makers_are_reached_by_redfish_or_ipmi() {
        let redfish = json!({"redfish_address": "https://a", "redfish_password": "p"});
        for (driver, info, expected) in [
            ("idrac", redfish.clone(), ("redfish", redfish.clone())),
            (
                "ilo5",
                json!({"ilo_address": "https://a", "ilo_password": "p"}),
                ("redfish", redfish.clone()),
            ),
            (
                "ilo",
                json!({"ilo_address": "https://a", "redfish_password": "of another BMC"}),
                ("redfish", json!({"redfish_address": "https://a"})),
            ),
            (
                "irmc",
                json!({"ipmi_address": "a"}),
                ("ipmi", json!({"ipmi_address": "a"})),
            ),
            (
                "intel-ipmi",
                json!({"ipmi_address": "a"}),
                ("ipmi", json!({"ipmi_address": "a"})),
            ),
        ] {
            let draft = Draft::of(&node(driver, &info), None).expect(driver);
            assert_eq!(
                (draft.driver(), &draft.node["driver_info"]),
                (expected.0, &expected.1)
            );
            assert!(draft.notes[0].ends_with(driver), "{:?}", draft.notes);
        }
        let unreachable = Draft::of(
            &node("xclarity", &json!({"xclarity_manager_ip": "a"})),
            None,
        );
        assert!(unreachable.is_err_and(|text| text.contains("redfish_address")));
        let unknown = Draft::of(&node("snmp", &json!({})), None);
        assert!(unknown.is_err_and(|text| text.contains("`snmp`")));
    }

    #[test]
    fn interfaces_of_makers_become_general_and_lost_networks_are_told() {
        let node = node("redfish", &json!({"redfish_address": "a"}));
        let mut draft = Draft::of(&node, None).expect("fine");
        let known = json!({
            "enabled_bios_interfaces": ["redfish"], "enabled_boot_interfaces": ["redfish-virtual-media"],
            "enabled_network_interfaces": ["noop"], "default_network_interface": "noop",
        });
        draft.compose(&node, &known);
        assert_eq!(draft.node["bios_interface"], "redfish");
        assert_eq!(draft.node["boot_interface"], "redfish-virtual-media");
        assert_eq!(draft.node.get("network_interface"), None);
        assert!(draft.notes[1].contains("VLANs"), "{:?}", draft.notes);
        assert_eq!(draft.notes.len(), 2, "{:?}", draft.notes);
    }

    #[test]
    fn a_node_keeps_its_switch_ports_if_the_interface_is_enabled() {
        let mut node = node("redfish", &json!({"redfish_address": "a"}));
        node["network_interface"] = "ironic-networking".into();
        for (enabled, is_lost) in [("ironic-networking", false), ("neutron", true)] {
            let mut draft = Draft::of(&node, None).expect("fine");
            draft.compose(&node, &json!({"enabled_network_interfaces": [enabled]}));
            assert_eq!(draft.notes.concat().contains("VLANs"), is_lost);
        }
    }

    #[test]
    fn a_machine_stays_that_could_not_log_in_to_its_boot_volume() {
        let response = json!({"targets": [{"properties": {"auth_password": MASK}}]});
        assert!(check_volumes(&json!({}), &response).is_err());
        assert!(check_volumes(&json!({"instance_info": {"image_source": "a"}}), &response).is_ok());
    }

    #[test]
    fn a_masked_password_is_no_password() {
        let masked = node("ipmi", &json!({"ipmi_address": "a", "ipmi_password": MASK}));
        assert!(Draft::of(&masked, None).is_err_and(|text| text.contains("--driver-info")));
        let secrets = json!({"ipmi_address": "a", "ipmi_password": "p"});
        assert!(Draft::of(&masked, Some(&secrets)).is_ok());
    }
}
