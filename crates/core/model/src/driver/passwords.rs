//! Removes a password from `driver_info` when an edit changes its *target*: the server, account and
//! machine that the password is used for. Every edit of a stored `driver_info` must go through this
//! module.
//!
//! The API never shows a password. If a password were kept when its target changes, anyone who may
//! edit the node could have it sent to their own address, or used for another account or machine.

use super::{ipmi, python, redfish};
use serde_json::{Map, Value};

type Info = Map<String, Value>;

/// The keys of the passwords with which the power interfaces log in.
pub const LOGIN_KEYS: [&str; 2] = ["ipmi_password", "redfish_password"];

const IPMI: &[&str] = &[
    "ipmi_address",
    "ipmi_port",
    "ipmi_username",
    // IPMI 1.5 may send the password as plain text.
    "ipmi_protocol_version",
    "ipmi_bridging",
    "ipmi_target_address",
    "ipmi_target_channel",
    "ipmi_transit_address",
    "ipmi_transit_channel",
];

const REDFISH: &[&str] = &[
    "redfish_address",
    "redfish_username",
    "redfish_system_id",
    "redfish_verify_ca",
    redfish::CERTIFICATE_KEY,
    "redfish_ssh_host_key",
    "redfish_ssh_port",
    "redfish_ssh_command",
];

const SSH: &[&str] = &[
    "redfish_address",
    "redfish_system_id",
    "redfish_verify_ca",
    "redfish_ssh_username",
    "redfish_ssh_host_key",
    "redfish_ssh_port",
    "redfish_ssh_command",
];

/// Each password with its target: the keys that say where it is sent, how that server is
/// verified, and for which account, machine or command it is used.
const TARGETS: &[(&str, &[&str])] = &[
    ("ipmi_password", IPMI),
    ("ipmi_hex_kg_key", IPMI),
    ("redfish_password", REDFISH),
    ("redfish_ssh_password", SSH),
    (
        "redfish_vnc_password",
        &["redfish_address", "redfish_vnc_port"],
    ),
    // Who edits an address may mean another machine, so its UUID is removed like a password.
    (
        ipmi::SYSTEM_UUID_KEY,
        &[
            "ipmi_address",
            "ipmi_port",
            "ipmi_bridging",
            "ipmi_target_address",
            "ipmi_transit_address",
        ],
    ),
    (
        redfish::SYSTEM_UUID_KEY,
        &["redfish_address", "redfish_system_id"],
    ),
];

/// Adjusts `new`, the edited version of `stored`: removes each password whose target has changed,
/// unless the edit also sets that password (`is_set`). The API, inspection rules and the import
/// from Ironic all call this.
pub fn edit(stored: &Info, new: &mut Info, is_set: impl Fn(&str) -> bool) {
    for (password, _) in TARGETS {
        if !is_set(password) && !is_same_target(password, stored, new) {
            new.remove(*password);
        }
    }
}

/// Whether the password with the key `password` has the same target in `stored` and in `new`. The
/// code that applies Raft log entries also calls this, to decide whether a node keeps its previous
/// password, so the result must be the same in all versions of baton.
#[must_use]
pub fn is_same_target(password: &str, stored: &Info, new: &Info) -> bool {
    let is_verified = setting(stored, "redfish_verify_ca") != "false";
    let is_same = |key: &&str| match *key {
        // If the stored settings do not verify the BMC's certificate, the password is already sent
        // to any server that responds at the address. No change of these keys can make that worse.
        "redfish_verify_ca" | redfish::CERTIFICATE_KEY | "redfish_ssh_host_key" if !is_verified => {
            true
        }
        // Setting the user name for the first time keeps the password: a node that is enrolled in
        // several requests can get its password before its user name.
        "ipmi_username" | "redfish_username" if setting(stored, key).is_empty() => true,
        _ => setting(stored, key) == setting(new, key),
    };
    TARGETS
        .iter()
        .any(|(key, target)| *key == password && target.iter().all(is_same))
}

/// Returns the value of a key in a normalised form. For example, `ipmi_port` gives the same result
/// for `623`, `"623"` and a missing key.
fn setting(info: &Info, key: &str) -> String {
    let value = info.get(key).filter(|value| !value.is_null());
    match (key, value.map(python::display)) {
        ("ipmi_port", None) => "623".to_owned(),
        ("ipmi_protocol_version", None) => "2.0".to_owned(),
        ("ipmi_bridging", None) => "no".to_owned(),
        ("redfish_verify_ca", None) => true.to_string(),
        ("redfish_verify_ca", Some(text)) => {
            python::bool_from_str(&text).map_or(text, |verify| verify.to_string())
        }
        ("redfish_address", Some(text)) => {
            redfish::parse_address(&text).map_or(text, |(origin, root)| origin + &root)
        }
        // The prefix makes an empty command differ from a missing key, which selects the vendor's
        // default command.
        ("redfish_ssh_command", Some(text)) => format!("={text}"),
        (_, text) => text.unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The passwords that are removed if `base` is stored and then `change` is made.
    fn removed(base: &Value, change: &Value) -> String {
        let mut stored = base.as_object().expect("an object").clone();
        let passwords = TARGETS.iter().filter(|(key, _)| !key.ends_with("_uuid"));
        stored.extend(passwords.map(|(key, _)| ((*key).into(), "p".into())));
        let mut new = stored.clone();
        new.extend(change.as_object().expect("an object").clone());
        edit(&stored, &mut new, |key| change.get(key).is_some());
        let gone = stored.keys().filter(|key| !new.contains_key(*key));
        gone.cloned().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_uuid_of_a_machine_is_removed_only_with_the_address() {
        let base = json!({"ipmi_username": "u", ipmi::SYSTEM_UUID_KEY: "1", redfish::SYSTEM_UUID_KEY: "1"});
        for (change, expected) in [
            (
                json!({"ipmi_address": "other"}),
                Some(ipmi::SYSTEM_UUID_KEY),
            ),
            (
                json!({"redfish_address": "other"}),
                Some(redfish::SYSTEM_UUID_KEY),
            ),
            (
                json!({"ipmi_username": "root", redfish::CERTIFICATE_KEY: "ab"}),
                None,
            ),
        ] {
            let removed = removed(&base, &change);
            assert_eq!(
                removed.split(' ').find(|key| key.ends_with("_uuid")),
                expected
            );
        }
    }

    #[test]
    fn a_password_is_removed_with_its_target() {
        let base = json!({"redfish_address": "bmc", "redfish_username": "u", "ipmi_username": "u"});
        let (ipmi, redfish) = (
            "ipmi_hex_kg_key ipmi_password",
            "redfish_password redfish_ssh_password",
        );
        for (change, expected) in [
            (json!({"ipmi_address": "other"}), ipmi),
            (json!({"ipmi_username": "root"}), ipmi),
            (json!({"ipmi_target_address": "0x82"}), ipmi),
            (json!({"ipmi_protocol_version": "1.5"}), ipmi),
            (json!({"redfish_system_id": "/Systems/2"}), redfish),
            (json!({"redfish_username": null}), "redfish_password"),
            (
                json!({"redfish_ssh_username": "root"}),
                "redfish_ssh_password",
            ),
            (json!({"redfish_verify_ca": false}), redfish),
            (json!({redfish::CERTIFICATE_KEY: "ab"}), "redfish_password"),
            (json!({"redfish_verify_ca": "/tmp/ca"}), redfish),
            (json!({"redfish_ssh_host_key": "SHA256:a"}), redfish),
            (json!({"redfish_ssh_command": ""}), redfish),
            (json!({"redfish_vnc_port": 5901}), "redfish_vnc_password"),
            (
                json!({"redfish_address": "http://bmc", "redfish_password": "p"}),
                "redfish_ssh_password redfish_vnc_password",
            ),
        ] {
            assert_eq!(removed(&base, &change), expected, "{change}");
        }
    }

    #[test]
    fn a_password_stays_if_its_target_does() {
        let base = json!({"redfish_address": "bmc", "redfish_verify_ca": "False"});
        for change in [
            json!({"deploy_kernel": "k", "ipmi_cipher_suite": 17, "redfish_auth_type": "basic"}),
            json!({"ipmi_port": 623, "ipmi_protocol_version": "2.0", "ipmi_bridging": "no"}),
            json!({"redfish_address": "https://BMC/redfish/v1"}),
            json!({"redfish_verify_ca": "/etc/ca", "redfish_ssh_host_key": "SHA256:a"}),
            json!({"ipmi_username": "first", "redfish_username": "first"}),
        ] {
            assert_eq!(removed(&base, &change), "", "{change}");
        }
    }
}
