//! Changes of BIOS settings. Sources: DSP2046 Bios; DSP0266 §Settings resource; Ironic
//! `redfish/bios.py`.
//!
//! A change goes to the resource that holds pending settings and takes effect at the machine's next
//! boot. API users can give any value as a string, because that is how the API lists BIOS settings.
//! Each value is converted to the JSON type of the setting before it is sent.

use super::conversation::Conversation;
use super::decode;
use baton_model::json::Json;
use baton_model::machine::BmcError;
use hyper::Uri;
use serde_json::{Map, Value, json};

/// Maximum setting names listed in an error message.
const NAMES_MAX: usize = 8;

/// Converts `wanted` to the JSON type of `present`, the setting's current value, if possible.
fn typed(wanted: &Value, present: &Value) -> Value {
    let read = match (wanted, present) {
        (Value::String(text), Value::Bool(_)) => match text.to_ascii_lowercase().as_str() {
            "true" => Some(Value::Bool(true)),
            "false" => Some(Value::Bool(false)),
            _ => None,
        },
        (Value::String(text), Value::Number(_)) => {
            let number = text.trim().parse::<i64>().ok();
            number.map(Value::from)
        }
        (Value::Number(_) | Value::Bool(_), Value::String(_)) => {
            baton_model::node::bios::as_text(wanted)
        }
        (_, _) => None,
    };
    read.unwrap_or_else(|| wanted.clone())
}

/// Builds the body of the PATCH. The error names the settings that the machine does not have.
fn patch_body(bios: &Value, wanted: &Map<String, Value>) -> Result<Value, String> {
    let present = bios.get("Attributes").and_then(Value::as_object);
    let find = |name: &str| present.and_then(|all| all.get(name));
    let unknown: Vec<&str> = wanted
        .keys()
        .map(String::as_str)
        .filter(|name| find(name).is_none())
        .take(NAMES_MAX)
        .collect();
    if !unknown.is_empty() {
        return Err(format!("it has no BIOS setting {}", unknown.join(", ")));
    }
    let attributes: Map<String, Value> = wanted
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), typed(value, find(name)?))))
        .collect();
    let mut body = json!({ "Attributes": attributes });
    let mut times = decode::items(&bios["@Redfish.Settings"]["SupportedApplyTimes"]);
    if times.any(|time| time == "OnReset") {
        body["@Redfish.SettingsApplyTime"] = json!({
            "@odata.type": "#Settings.v1_0_0.PreferredApplyTime", "ApplyTime": "OnReset",
        });
    }
    Ok(body)
}

impl Conversation<'_> {
    /// Reads the Bios resource, and returns its path and content.
    pub(super) async fn bios(&mut self) -> Result<(Uri, Value), BmcError> {
        let system = self.read_system().await?;
        let path = decode::link_at(&system, "/Bios");
        let path = path.ok_or_else(|| self.unsupported("its system has no Bios"))?;
        let bios = self.required(&path).await?;
        Ok((path, bios))
    }

    /// Requests a change of settings, which takes effect at the next boot.
    pub(super) async fn apply_bios(&mut self, wanted: &Json) -> Result<(), BmcError> {
        let (path, bios) = self.bios().await?;
        let body =
            patch_body(&bios, &wanted.to_map()).map_err(|reason| self.unsupported(&reason))?;
        let pending = decode::link_at(&bios, "/@Redfish.Settings/SettingsObject");
        self.change_unread(&pending.unwrap_or(path), &body).await
    }

    /// Requests a reset of all settings, which takes effect at the next boot.
    pub(super) async fn reset_bios(&mut self) -> Result<(), BmcError> {
        let (_, bios) = self.bios().await?;
        let target = decode::action_target(&bios, "#Bios.ResetBios")
            .ok_or_else(|| self.unsupported("its Bios has no action #Bios.ResetBios"))?;
        self.invoke(&target, &json!({})).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(value: &Value) -> Map<String, Value> {
        value.as_object().expect("an object").clone()
    }

    #[test]
    fn values_are_sent_in_the_type_that_the_setting_has() {
        let bios = json!({
            "Attributes": {"Flag": false, "Number": 1, "Text": "a", "Null": null},
            "@Redfish.Settings": {"SupportedApplyTimes": ["Immediate", "OnReset"]},
        });
        let wanted = json!({"Flag": "True", "Number": "8", "Text": 3, "Null": "x"});
        let body = patch_body(&bios, &map(&wanted)).expect("all are known");
        assert_eq!(
            body["Attributes"],
            json!({"Flag": true, "Number": 8, "Text": "3", "Null": "x"})
        );
        assert_eq!(body["@Redfish.SettingsApplyTime"]["ApplyTime"], "OnReset");
        let plain = patch_body(
            &json!({"Attributes": {"Flag": false}}),
            &map(&json!({"Flag": "maybe"})),
        );
        assert_eq!(plain, Ok(json!({"Attributes": {"Flag": "maybe"}})));
    }

    #[test]
    fn a_setting_that_is_not_there_is_named() {
        let result = patch_body(
            &json!({"Attributes": {"A": 1}}),
            &map(&json!({"A": 2, "B": 2})),
        );
        assert_eq!(result, Err("it has no BIOS setting B".to_owned()));
    }
}
