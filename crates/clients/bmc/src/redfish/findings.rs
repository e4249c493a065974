//! Reads the machine's firmware information: BIOS settings, and the versions of BIOS and BMC.
//! Sources: DSP2046 Bios and Manager; Ironic `redfish/bios.py` and `redfish/firmware.py` for the
//! fields and the names of the components.
//!
//! The module `bios_registry` reads the types and limits of the settings.

use super::conversation::Conversation;
use super::decode;
use baton_model::json::Json;
use baton_model::machine::{BmcError, ErrorClass, Findings};
use baton_model::node::bios::{PENDING, as_text};
use serde_json::{Map, Value, json};

/// Maximum number of BIOS settings that are kept. The largest BIOS we know of has about 1200.
const SETTINGS_MAX: usize = 2000;

/// Maximum length of a setting's name and value together; longer settings are skipped. A Gigabyte
/// H262 has a setting of 6 KiB, which lists all memory modules.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// Maximum total size of all settings. The settings are stored as a single object in the cluster's
/// database, and this value is half of the maximum size of an object there.
const ALL_BYTES_MAX: usize = 128 << 10;

/// Maximum length of a pending value that is kept. Even if all settings have one, they then fit
/// into the other half of the object.
const PENDING_BYTES_MAX: usize = 32;

fn text_of(attribute: &Value) -> Option<Value> {
    // On HPE Cray EX, each setting is a JSON object with the value in `current_value`.
    as_text(attribute.get("current_value").unwrap_or(attribute))
}

fn is_reset_pending(bios: &Value) -> bool {
    bios["ResetBiosToDefaultsPending"] == true
}

/// Describes the value that a setting gets at the next boot, if it is not the `current` one. HPE
/// and Lenovo list all settings as pending, and a password reads as null.
fn pending_text(current: &Value, pending: &Value) -> Option<String> {
    let current = current.as_str()?;
    let pending = text_of(pending)?;
    let pending = pending.as_str()?;
    let is_flag = matches!(current, "True" | "False");
    if pending == current || is_flag && pending.eq_ignore_ascii_case(current) {
        return None;
    }
    let is_short = pending.len() <= PENDING_BYTES_MAX && !pending.contains(char::is_control);
    Some(if is_short { pending } else { "another value" }.to_owned())
}

/// The settings in a Bios resource, each as `{"value": text}`: Ironic keeps every value as text.
/// A setting that the next boot may change also has `"pending"`. `next` is the settings resource
/// (DSP0266 §Settings resource), or null.
fn settings(bios: &Value, next: &Value) -> Option<Json> {
    let attributes = bios.get("Attributes")?.as_object()?;
    let mut room = ALL_BYTES_MAX;
    let mut all = Map::new();
    for (name, value) in attributes.iter().take(SETTINGS_MAX) {
        let Some(text) = text_of(value) else {
            continue;
        };
        let bytes = name.len() + text.as_str().map_or(0, str::len);
        // 32 bytes allow for the JSON overhead: quotes, braces and the `value` key.
        let taken = bytes + 32;
        if bytes > TEXT_BYTES_MAX || taken > room {
            continue;
        }
        room -= taken;
        let pending = if is_reset_pending(bios) {
            Some("factory default".to_owned())
        } else {
            pending_text(&text, &next["Attributes"][name])
        };
        let mut row = json!({ "value": text });
        if let Some(pending) = pending {
            row[PENDING] = pending.into();
        }
        all.insert(name.clone(), row);
    }
    Some(Json::from_map(&all))
}

impl Conversation<'_> {
    /// BIOS settings, and the versions of BIOS, BMC and network cards.
    pub(super) async fn read_findings(&mut self) -> Result<Findings, BmcError> {
        let system = self.read_system().await?;
        let bios = self.linked(&system, "/Bios").await?;
        let bios = bios.unwrap_or_default();
        let next = match self
            .linked(&bios, "/@Redfish.Settings/SettingsObject")
            .await
        {
            // The caller repeats the read, and then learns what is pending.
            Err(busy @ BmcError::Busy { .. }) => return Err(busy),
            // A broken settings resource must not hide the versions and the current settings.
            Err(error) if error.class() != ErrorClass::NeedsOperator => None,
            next => next?,
        };
        let reset_pending = is_reset_pending(&bios);
        let bios = settings(&bios, &next.unwrap_or_default());
        let mut components = Map::new();
        let mut add = |name: &str, version: Option<Box<str>>| {
            if let Some(version) = version {
                let component = json!({"initial_version": version, "current_version": version});
                components.insert(name.to_owned(), component);
            }
        };
        add("bios", decode::text(&system, "BiosVersion"));
        add("bmc", self.identify().await?.firmware);
        components.extend(self.read_adapters(&system).await);
        Ok(Findings {
            bios,
            reset_pending,
            firmware: (!components.is_empty()).then(|| Json::from_map(&components)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_kept_as_text_and_what_is_no_value_is_left_out() {
        let bios = json!({"Attributes": {
            "BootMode": "Uefi", "Cores": 8, "Virtualization": true, "AssetTag": null, "Odd": [1],
            "Long": "x".repeat(TEXT_BYTES_MAX + 1),
        }});
        let kept = settings(&bios, &Value::Null).expect("settings").to_map();
        let kept = Value::Object(kept);
        assert_eq!(
            kept,
            json!({
                "AssetTag": {"value": null}, "BootMode": {"value": "Uefi"}, "Cores": {"value": "8"},
                "Virtualization": {"value": "True"},
            })
        );
        assert_eq!(settings(&json!({}), &Value::Null), None);
    }

    #[test]
    fn only_a_different_value_is_pending() {
        let bios = json!({"Attributes": {
            "Same": "a", "Flag": true, "Number": 8, "Unlisted": "a", "Hidden": "a", "Password": null,
            "Changed": "a", "Long": "a",
        }});
        let next = json!({"Attributes": {
            "Same": "a", "Flag": "true", "Number": "8", "Hidden": null, "Password": "secret",
            "Changed": "b", "Long": "x".repeat(PENDING_BYTES_MAX + 1),
        }});
        let kept = settings(&bios, &next).expect("settings").to_map();
        let pending: Map<String, Value> = kept
            .into_iter()
            .filter_map(|(name, row)| Some((name, row.get(PENDING)?.clone())))
            .collect();
        assert_eq!(
            Value::Object(pending),
            json!({"Changed": "b", "Long": "another value"})
        );
    }

    #[test]
    fn however_many_there_are_they_fit_into_one_object() {
        let many: Map<String, Value> = (0..SETTINGS_MAX * 2)
            .map(|n| (format!("{n:0>200}"), json!("y".repeat(n % 2000))))
            .collect();
        let short: Map<String, Value> = (0..SETTINGS_MAX * 2)
            .map(|n| (format!("{n:0>32}"), json!("y")))
            .collect();
        for attributes in [many, short] {
            let pending = |name: &String| (name.clone(), json!("z".repeat(PENDING_BYTES_MAX)));
            let next: Map<String, Value> = attributes.keys().map(pending).collect();
            let kept = settings(
                &json!({"Attributes": attributes}),
                &json!({"Attributes": next}),
            );
            assert!(kept.expect("settings").len() <= baton_model::object::BODY_BYTES_MAX);
        }
    }
}
