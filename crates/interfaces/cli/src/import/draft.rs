//! Converts a node of Ironic for baton. Vendor-specific hardware types and interfaces become the
//! generic ones.

use super::records::{differences, fields_to_copy, is_empty, is_masked, remove_masked, text};
use crate::list;
use baton_model::driver::passwords;
use baton_model::hardware::{
    Provided, Slot, Validation, general_interface, general_type, validate,
};
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::node::imported::LACKS_DRIVE;
use baton_model::node::live::{self, Source};
use baton_model::node::record::NodeRecord;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// The network interfaces that reconfigure the switch ports of a machine.
const SWITCHED: [&str; 2] = ["neutron", "ironic-networking"];

/// Prefixes of the vendor-specific keys in `driver_info`. The BMCs of all these vendors also
/// support Redfish.
const VENDOR_PREFIXES: [&str; 3] = ["drac", "ilo", "irmc"];

/// The converted node, with notes for the operator about what was changed.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) node: Value,
    pub(super) notes: Vec<String>,
}

impl Draft {
    /// Converts `node`. `secrets` is its `driver_info` with unmasked passwords, if available.
    pub(super) fn of(node: &Value, secrets: Option<&Value>) -> Result<Self, String> {
        check_state(node)?;
        let mut draft = Value::from(fields_to_copy(node));
        let masked = remove_masked(&mut draft, "instance_info");
        let mut notes: Vec<String> = masked.iter().map(|path| masked_note(path)).collect();
        if node["provision_state"] == "active" && is_masked(&node["instance_info"]["configdrive"]) {
            draft["instance_info"][LACKS_DRIVE] = true.into();
        }
        let shown = &node["driver_info"];
        let is_redacted = text(shown, "content").starts_with("** Redacted");
        let mut info = secrets
            .unwrap_or(shown)
            .as_object()
            .cloned()
            .unwrap_or_default();
        if info.values().any(is_masked) || is_redacted && secrets.is_none() {
            return Err("Ironic masks its passwords; use --driver-info".to_owned());
        }
        if let Some(secrets) = secrets.filter(|_| !is_redacted) {
            // An old address or port could select another machine.
            let mut stale = BTreeSet::from_iter(differences(shown, secrets, "driver_info"));
            stale.extend(differences(secrets, shown, "driver_info"));
            if !stale.is_empty() {
                let keys = Vec::from_iter(stale).join(", ");
                return Err(format!(
                    "the file of --driver-info differs from Ironic in {keys}; create it again"
                ));
            }
        }
        if info
            .get("external_http_url")
            .is_some_and(|url| !is_empty(url))
        {
            let note =
                "driver_info/external_http_url must lead to baton, not to Ironic's web server";
            notes.push(note.to_owned());
        }
        let named = text(node, "driver");
        let driver = general_driver(named, &mut info)?;
        notes.extend((driver != named).then(|| format!("driver: {driver} instead of {named}")));
        draft["driver"] = driver.into();
        draft["driver_info"] = info.into();
        Ok(Self { node: draft, notes })
    }

    pub(super) fn driver(&self) -> &str {
        self.node["driver"].as_str().unwrap_or_default()
    }

    /// Keeps each hardware interface of Ironic's `node` that is enabled in baton, and replaces each
    /// other one with the default, with a note. `driver` is baton's description of the hardware
    /// type.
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
                self.node[key] = found;
                continue;
            }
            let default = &driver[format!("default_{key}")];
            let own = default.as_str().unwrap_or("none");
            self.notes.push(format!("{key}: {own} instead of {name}"));
            self.node[key] = default.clone();
            if slot == Slot::Network && SWITCHED.contains(&name) {
                let text = "the VLANs of this machine will no longer be managed";
                self.notes.push(text.to_owned());
            }
        }
        for (key, interface, none) in [
            ("target_raid_config", "raid_interface", "no-raid"),
            ("console_enabled", "console_interface", "no-console"),
        ] {
            if self.node[interface] == none && !is_empty(&self.node[key]) {
                self.node[key].take();
                self.notes
                    .push(format!("{key} is not copied, because of {none}"));
            }
        }
        // `differences` would take a null for a value to keep.
        self.node = fields_to_copy(&self.node).into();
    }
}

/// Checks that an import can bring a node to its provision state.
pub(super) fn check_state(node: &Value) -> Result<(), String> {
    let state = node["provision_state"].as_str().unwrap_or_default();
    if !["enroll", "manageable", "available", "active"].contains(&state) {
        return Err(format!(
            "it is in state `{state}`; bring it to a stable state first"
        ));
    }
    Ok(())
}

/// Checks that the `converted` node has the network interface of Ironic's `node`. With another one,
/// the next tenant's machine can end up in the wrong network.
pub(super) fn check_network(converted: &Value, node: &Value) -> Result<(), String> {
    let name = text(node, "network_interface");
    if name.is_empty() || converted["network_interface"] == name {
        return Ok(());
    }
    Err(format!(
        "its network interface `{name}` is not enabled in baton; enable it, or accept baton's default with --yes"
    ))
}

/// Checks that baton could backfill the node's allocation, if it has one.
pub(super) fn check_allocation(node: &Value) -> Result<(), &'static str> {
    if node["allocation_uuid"].is_string() && node["provision_state"] != "active" {
        return Err(
            "it has an allocation but no instance; deploy it or delete the allocation first",
        );
    }
    Ok(())
}

/// Returns the note about a value that is lost because Ironic masks it.
pub(super) fn masked_note(path: &str) -> String {
    format!("{path} is not copied, because Ironic masks it")
}

/// Checks that the machine would still boot without the masked values of its volume targets.
pub(super) fn check_masked_volume(node: &Value) -> Result<(), &'static str> {
    let has_volumes = ["cinder", "external"].contains(&text(node, "storage_interface"));
    if has_volumes && node["instance_info"]["image_source"].is_null() {
        return Err("it boots from a volume whose password Ironic masks; undeploy it first");
    }
    Ok(())
}

/// Makes the checks of an adoption that need only the converted `node`. Returns the key and URL of
/// each file that the adoption will fetch. Only an instance of the deploy interface `ramdisk` has
/// such files, since it boots them at each start. `serves_files` says that `deploy.listen` is set.
pub(super) fn files_to_adopt(
    node: &Value,
    provided: Provided,
    serves_files: bool,
) -> Result<Vec<(&'static str, String)>, String> {
    if node["provision_state"] != "active" || node["deploy_interface"] != "ramdisk" {
        return Ok(Vec::new());
    }
    let id = NodeId(text(node, "uuid").parse().unwrap_or_default());
    let mut record = NodeRecord::new(id, text(node, "driver").into(), WallMs(0));
    for slot in Slot::ALL {
        let name = text(node, &format!("{}_interface", slot.as_str()));
        slot.set(&mut record.interfaces, name.into());
    }
    let json = |key: &str| node[key].as_object().map_or(Json::EMPTY, Json::from_map);
    record.driver_info = json("driver_info");
    record.instance_info = json("instance_info").into();
    record.properties = json("properties");
    let traits = list(&node["traits"]).iter().filter_map(Value::as_str);
    record.traits = traits.map(Box::from).collect();
    if let Validation::Bad(reason) = validate(&record, Slot::Deploy, provided) {
        return Err(format!("its adoption would fail: {reason}"));
    }
    if !serves_files && !live::must_be_served(&record) {
        return Ok(Vec::new());
    }
    Ok(match Source::of(&record) {
        Some(Source::Iso(iso)) => vec![("boot_iso", iso)],
        Some(Source::Kernel(kernel, ramdisk)) => vec![("kernel", kernel), ("ramdisk", ramdisk)],
        Some(Source::Image(_)) | None => Vec::new(),
    })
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
    use baton_model::mask::MASK;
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
        assert_eq!(draft.node["network_interface"], "noop");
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
        let mut node = json!({"storage_interface": "cinder"});
        assert!(check_masked_volume(&node).is_err());
        node["instance_info"] = json!({"image_source": "a"});
        assert!(check_masked_volume(&node).is_ok());
    }

    #[test]
    fn only_the_adoption_of_a_live_instance_needs_boot_files() {
        let mut node = json!({
            "provision_state": "active", "driver": "redfish", "deploy_interface": "direct",
            "boot_interface": "redfish-virtual-media", "driver_info": {"redfish_address": "https://a"},
        });
        assert_eq!(
            files_to_adopt(&node, Provided::default(), true),
            Ok(Vec::new())
        );
        node["deploy_interface"] = "ramdisk".into();
        let refused = files_to_adopt(&node, Provided::default(), true);
        assert!(refused.is_err_and(|text| text.contains("boot_iso")));
        node["instance_info"] = json!({"boot_iso": " http://a/b.iso "});
        assert_eq!(
            files_to_adopt(&node, Provided::default(), false),
            Ok(Vec::new())
        );
        let files = files_to_adopt(&node, Provided::default(), true);
        assert_eq!(files, Ok(vec![("boot_iso", "http://a/b.iso".to_owned())]));
    }

    #[test]
    fn values_that_cannot_be_copied_are_named() {
        let mut node = node(
            "ipmi",
            &json!({"ipmi_address": "new", "ipmi_password": MASK}),
        );
        node["instance_info"] = json!({"configdrive": MASK, "image_source": "a"});
        node["raid_interface"] = "agent".into();
        node["target_raid_config"] = json!({"logical_disks": []});
        let stale = json!({"ipmi_address": "old", "ipmi_port": 1, "ipmi_password": "p"});
        let refused = Draft::of(&node, Some(&stale)).expect_err("stale");
        let keys = "in driver_info/ipmi_address, driver_info/ipmi_port;";
        assert!(refused.contains(keys), "{refused}");
        node["driver_info"]["external_http_url"] = "http://a".into();
        let mut secrets = node["driver_info"].clone();
        secrets["ipmi_password"] = "p".into();
        let mut draft = Draft::of(&node, Some(&secrets)).expect("fine");
        draft.compose(&node, &json!({"default_raid_interface": "no-raid"}));
        let expected = json!({"image_source": "a", LACKS_DRIVE: true});
        assert_eq!(draft.node["instance_info"], expected);
        assert_eq!(draft.node.get("target_raid_config"), None);
        let notes = draft.notes.join("; ");
        for path in [
            "instance_info/configdrive",
            "driver_info/external_http_url",
            "target_raid_config",
        ] {
            assert!(notes.contains(path), "{notes}");
        }
        assert!(!notes.contains("ipmi_password"), "{notes}");
    }

    #[test]
    fn a_masked_password_is_no_password() {
        let masked = node("ipmi", &json!({"ipmi_address": "a", "ipmi_password": MASK}));
        assert!(Draft::of(&masked, None).is_err_and(|text| text.contains("--driver-info")));
        let secrets = json!({"ipmi_address": "a", "ipmi_password": "p"});
        assert!(Draft::of(&masked, Some(&secrets)).is_ok());
        let redacted = node(
            "ipmi",
            &json!({"content": "** Redacted - requires a permission. **"}),
        );
        assert!(Draft::of(&redacted, None).is_err_and(|text| text.contains("--driver-info")));
    }
}
