//! Finds a machine's boot override. It is either in the ComputerSystem resource ("the system"), or
//! in the system's settings resource, which holds the values for the next boot. Sources: DSP0266
//! §Settings resource; sushy `resources/system/system.py` (`BootField`, `set_system_boot_options`),
//! which supports both places.
//!
//! Dell's iDRAC 10, Nokia, and newer MegaRACs of AMI (NVIDIA DGX, ASRock Rack, Lenovo TSM) accept
//! changes only in the settings resource. Other BMCs have a settings resource only for the boot
//! order. So a property is changed in the resource that has it, and in the settings resource if
//! both have it.

use super::change::version_in;
use super::conversation::Conversation;
use super::decode;
use baton_model::machine::BmcError;
use hyper::Uri;
use hyper::header::HeaderValue;
use serde_json::{Map, Value, json};

/// The annotation that lists the allowed override targets.
const ALLOWED: &str = "BootSourceOverrideTarget@Redfish.AllowableValues";

/// The property with the URL to boot from when the override target is `UefiHttp`. If no URL is set,
/// the firmware gets one from DHCP.
pub(super) const HTTP_URI: &str = "HttpBootUri";

/// The boot override, from the system and its settings resource.
pub(super) struct Overrides {
    pub(super) system: Value,
    version: Option<HeaderValue>,
    settings: Option<Settings>,
}

/// The settings resource, which holds the values for the next boot.
struct Settings {
    path: Uri,
    version: Option<HeaderValue>,
    body: Value,
}

impl Overrides {
    /// Creates the override of a system without a settings resource.
    #[cfg(test)]
    pub(super) const fn of(system: Value) -> Self {
        Self {
            system,
            version: None,
            settings: None,
        }
    }

    /// Returns the `Boot` object of the system, and then that of the settings resource.
    fn boot_objects(&self) -> impl Iterator<Item = &Value> {
        let settings = self.settings.as_ref().map(|settings| &settings.body);
        let all = [Some(&self.system), settings].into_iter().flatten();
        all.filter_map(|resource| resource.get("Boot"))
    }

    /// Returns a property of the override, from the system and then from its settings resource.
    pub(super) fn values(&self, field: &str) -> impl Iterator<Item = &str> {
        let key = format!("BootSourceOverride{field}");
        self.boot_objects()
            .filter_map(move |boot| boot.get(&key)?.as_str())
    }

    /// Returns a property of the override, from the system or else from its settings resource.
    pub(super) fn get(&self, field: &str) -> Option<&str> {
        self.values(field).next()
    }

    /// Returns the boot mode of the next boot. Dell's iDRAC 9 keeps a new mode in the settings
    /// resource until then, and the system shows the former one.
    pub(super) fn next_mode(&self) -> Option<&str> {
        self.values("Mode").last()
    }

    /// Whether the BMC has this property, even if its value is null.
    pub(super) fn has_property(&self, field: &str) -> bool {
        let key = format!("BootSourceOverride{field}");
        self.boot_objects().any(|boot| boot.get(&key).is_some())
    }

    /// Returns the URL for HTTP boot, if the BMC has this property.
    pub(super) fn http_uri(&self) -> Option<&Value> {
        self.boot_objects()
            .filter_map(|boot| boot.get(HTTP_URI))
            .last()
    }

    /// Returns the override targets that the BMC allows; empty if it lists none.
    pub(super) fn allowed(&self) -> Vec<&str> {
        let list = self.boot_objects().find_map(|boot| {
            boot.get(ALLOWED)?
                .as_array()
                .filter(|list| !list.is_empty())
        });
        list.into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect()
    }

    /// Whether the settings resource has this `Boot` property, so that a change must be sent there.
    fn is_in_settings(&self, key: &str) -> bool {
        let settings = self.settings.as_ref();
        settings.is_some_and(|settings| {
            let boot = settings.body.get("Boot");
            boot.is_some_and(|boot| boot.get(key).is_some())
        })
    }
}

impl Conversation<'_> {
    pub(super) async fn read_overrides(&mut self) -> Result<Overrides, BmcError> {
        let (system, headers) = self.read_versioned_system().await?;
        let path = decode::link_at(&system, "/@Redfish.Settings/SettingsObject");
        let settings = match path {
            Some(path) => {
                let found = self.versioned(&path).await?;
                found.map(|(body, response)| Settings {
                    path,
                    version: version_in(&response.headers),
                    body,
                })
            }
            None => None,
        };
        Ok(Overrides {
            version: version_in(&headers),
            system,
            settings,
        })
    }

    /// Changes properties of the override, each in the resource that has it.
    pub(super) async fn change_overrides(
        &mut self,
        overrides: Overrides,
        changes: Map<String, Value>,
    ) -> Result<(), BmcError> {
        let (later, now): (Map<_, _>, Map<_, _>) = changes
            .into_iter()
            .partition(|(key, _)| overrides.is_in_settings(key));
        let system = (self.system_path().await?, overrides.version);
        let settings = overrides.settings;
        let settings = settings.map(|settings| (settings.path, settings.version));
        for (place, boot) in [(settings, later), (Some(system), now)] {
            if let Some((path, version)) = place.filter(|_| !boot.is_empty()) {
                let body = json!({ "Boot": boot });
                let response = self.change(&path, version, &body).await?;
                self.check_change(&response)?;
            }
        }
        Ok(())
    }
}
