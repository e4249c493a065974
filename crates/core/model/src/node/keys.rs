//! Finds typing errors in the keys of fields that accept any key, such as `driver_info`.

use crate::authority::authors::NETWORK_KEYS;
use crate::hardware::{Enabled, HARDWARE_TYPES, properties, root_device};
use crate::nic::NAMED_MAC;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::LazyLock;

static DRIVER_INFO: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let mut keys = BTreeSet::from([
        "agent_verify_ca",
        "cleaning_runbook",
        "fail_on_binding_failure",
        "has_dedicated_power_supply",
        "idle_network",
    ]);
    keys.extend(NETWORK_KEYS);
    let enabled = Enabled::everything();
    for kind in HARDWARE_TYPES {
        keys.extend(properties(kind, &enabled).into_keys());
    }
    keys.into_iter().collect()
});

/// Returns the usual keys of the object at a JSON pointer.
fn known(parent: &str) -> &'static [&'static str] {
    match parent {
        "/driver_info" => DRIVER_INFO.as_slice(),
        "/properties" => &[
            "capabilities",
            "cpu_arch",
            "cpus",
            "gpus",
            "local_gb",
            "memory_mb",
            "root_device",
            "skip_block_devices",
            "vendor",
        ],
        "/instance_info" => &[
            "boot_iso",
            "capabilities",
            "configdrive",
            "image_checksum",
            "image_disk_format",
            "image_os_hash_algo",
            "image_os_hash_value",
            "image_source",
            "image_type",
            "kernel_append_params",
            "root_device",
        ],
        "/properties/root_device" | "/instance_info/root_device" => &root_device::NAMES,
        "/extra" => &[NAMED_MAC, "static_address"],
        "/extra/static_address" => &["address", "gateway", "mac", "nameservers", "vlan"],
        _ => &[],
    }
}

/// Returns the known key that the end of a JSON pointer misspells or abbreviates.
fn meant(path: &str) -> Option<&'static str> {
    let (parent, key) = path.rsplit_once('/')?;
    let known = known(parent);
    if known.contains(&key) {
        return None;
    }
    let key = key.to_ascii_lowercase();
    let near = known.iter().filter_map(|one| {
        let edits = strsim::osa_distance(&key, one);
        let edits_max = if one.len() < 10 { 1 } else { 2 };
        (edits <= edits_max || (key.len() > 8 && one.starts_with(&key))).then_some((edits, *one))
    });
    near.min().map(|(_, one)| one)
}

/// Returns a warning for each nearly known key that a node gets with this value at a JSON pointer.
#[must_use]
pub fn warnings(path: &str, value: &Value) -> Vec<String> {
    let name = path.trim_start_matches('/').escape_debug();
    let own = meant(path).map(|key| format!("baton does not use `{name}`; did you mean `{key}`?"));
    let mut all = Vec::from_iter(own);
    if path.is_empty() || !known(path).is_empty() {
        for (key, value) in value.as_object().into_iter().flatten() {
            all.extend(warnings(&format!("{path}/{key}"), value));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_nearly_known_key_gets_a_suggestion() {
        for (path, key) in [
            ("/driver_info/redfish_pasword", Some("redfish_password")),
            ("/driver_info/ipmi_user", Some("ipmi_username")),
            ("/driver_info/Deploy-Kernel", Some("deploy_kernel")),
            ("/properties/root_devices", Some("root_device")),
            ("/extra/static_address/gatway", Some("gateway")),
            ("/driver_info/redfish_system_uuid", None),
            ("/properties/gpus", None),
            ("/extra/asset", None),
        ] {
            assert_eq!(meant(path), key, "{path}");
        }
        let node = serde_json::json!({"properties": {"root_device": {"seriall": "S1"}}});
        assert_eq!(warnings("", &node).len(), 1);
    }
}
