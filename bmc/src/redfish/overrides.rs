//! Where a machine's boot override stands: in the system, or in the resource that holds the settings of its next start. Sources:
//! DSP0266 §Settings resource; sushy `resources/system/system.py` (`BootField`, `set_system_boot_options`), which knows both kinds.
//!
//! Dell's iDRAC 10, Nokia, and newer MegaRACs of AMI (NVIDIA DGX, ASRock Rack, Lenovo TSM) take changes in the settings only.
//! Others have such a resource for the boot order alone. So a property is changed where it is shown, in the settings if it is in both.

use super::answer;
use super::change::version_in;
use super::conversation::Conversation;
use baton_model::machine::BmcError;
use hyper::Uri;
use hyper::header::HeaderValue;
use serde_json::{Map, Value, json};

/// What the override can be set to.
const ALLOWED: &str = "BootSourceOverrideTarget@Redfish.AllowableValues";

/// What the target `UefiHttp` boots. Without it, the firmware asks DHCP.
pub(super) const HTTP_URI: &str = "HttpBootUri";

/// The boot override, wherever it stands.
pub(super) struct Overrides {
    pub(super) system: Value,
    version: Option<HeaderValue>,
    settings: Option<Settings>,
}

/// The settings of the next start.
struct Settings {
    path: Uri,
    version: Option<HeaderValue>,
    body: Value,
}

impl Overrides {
    /// Those of a system that has no settings besides.
    #[cfg(test)]
    pub(super) const fn of(system: Value) -> Self {
        Self {
            system,
            version: None,
            settings: None,
        }
    }

    /// `Boot` of the system, and then that of its settings.
    fn places(&self) -> impl Iterator<Item = &Value> {
        let settings = self.settings.as_ref().map(|settings| &settings.body);
        let all = [Some(&self.system), settings].into_iter().flatten();
        all.filter_map(|resource| resource.get("Boot"))
    }

    /// A property of the override. What the system does not tell may be in its settings.
    pub(super) fn get(&self, field: &str) -> Option<&str> {
        let key = format!("BootSourceOverride{field}");
        self.places().find_map(|boot| boot.get(&key)?.as_str())
    }

    /// Whether the BMC knows a property, be it without a value.
    pub(super) fn names(&self, field: &str) -> bool {
        let key = format!("BootSourceOverride{field}");
        self.places().any(|boot| boot.get(&key).is_some())
    }

    /// The address for HTTP boot, if the BMC knows this property.
    pub(super) fn http_uri(&self) -> Option<&Value> {
        self.places().filter_map(|boot| boot.get(HTTP_URI)).last()
    }

    /// The words for devices that the BMC allows; empty if it names none.
    pub(super) fn allowed(&self) -> Vec<&str> {
        let list = self.places().find_map(|boot| {
            boot.get(ALLOWED)?
                .as_array()
                .filter(|list| !list.is_empty())
        });
        list.into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect()
    }

    /// Whether a property is changed in the settings.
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
        let path = answer::link_at(&system, "/@Redfish.Settings/SettingsObject");
        let settings = match path {
            Some(path) => {
                let found = self.versioned(&path).await?;
                found.map(|(body, answer)| Settings {
                    path,
                    version: version_in(&answer.headers),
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

    /// Changes properties of the override, each where it stands.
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
                let answer = self.change(&path, version, &body).await?;
                self.judge_change(&answer)?;
            }
        }
        Ok(())
    }
}
