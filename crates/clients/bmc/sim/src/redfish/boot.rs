//! The boot override of a simulated Redfish system: the properties that `PATCH` can set and that
//! `GET` shows.

use super::message::RedfishResponse;
use super::quirks::RedfishQuirks;
use serde_json::Value;

const ENABLED: &[&str] = &["Disabled", "Once", "Continuous"];
const LEDS: &[&str] = &["Off", "Lit", "Blinking"];
const MODES: &[&str] = &["UEFI", "Legacy"];

/// The boot override and the indicator LED. Except for `http_uri`, the values are from fixed lists,
/// so they need no allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Boot {
    /// `BootSourceOverrideTarget`.
    pub target: &'static str,
    /// `BootSourceOverrideEnabled`.
    pub enabled: &'static str,
    /// `BootSourceOverrideMode`.
    pub mode: &'static str,
    /// `HttpBootUri`.
    pub http_uri: Option<Box<str>>,
    /// `IndicatorLED` of the system, which the same `PATCH` can change.
    pub led: &'static str,
}

impl Default for Boot {
    fn default() -> Self {
        Self {
            target: "None",
            enabled: "Disabled",
            mode: "UEFI",
            http_uri: None,
            led: "Off",
        }
    }
}

impl Boot {
    /// Returns a copy with the changes of a `PATCH` body. If any change is invalid, the whole body
    /// is rejected.
    pub(super) fn patched(
        &self,
        body: &[u8],
        quirks: &RedfishQuirks,
    ) -> Result<Self, Box<RedfishResponse>> {
        let Ok(Value::Object(patch)) = serde_json::from_slice::<Value>(body) else {
            return Err(Box::new(RedfishResponse::malformed()));
        };
        let mut boot = self.clone();
        for (key, value) in &patch {
            match (key.as_str(), value) {
                ("Boot", Value::Object(fields)) => {
                    if let Some(mode) = quirks.mode_default {
                        boot.mode = mode;
                    }
                    for (field, value) in fields {
                        boot.set(field, value, quirks)?;
                    }
                }
                ("IndicatorLED", value) => boot.set(key, value, quirks)?,
                _other => return Err(RedfishResponse::unknown_property(key).into()),
            }
        }
        Ok(boot)
    }

    fn set(
        &mut self,
        field: &str,
        value: &Value,
        quirks: &RedfishQuirks,
    ) -> Result<(), Box<RedfishResponse>> {
        let (slot, list) = match field {
            "HttpBootUri" if quirks.boot_targets.contains(&"UefiHttp") => {
                self.http_uri = value.as_str().map(Into::into);
                return Ok(());
            }
            "BootSourceOverrideTarget" => (&mut self.target, quirks.boot_targets),
            "BootSourceOverrideEnabled" => (&mut self.enabled, ENABLED),
            "BootSourceOverrideMode" => (&mut self.mode, MODES),
            "IndicatorLED" => (&mut self.led, LEDS),
            _other => return Err(RedfishResponse::unknown_property(field).into()),
        };
        let known = list.iter().find(|one| value.as_str() == Some(one));
        *slot = *known.ok_or_else(|| RedfishResponse::not_in_list(field, value))?;
        Ok(())
    }
}
