//! The BIOS of a simulated machine: its settings, changes that are pending until the next boot, and
//! the reset to factory defaults.

use super::message::{RedfishResponse, Request, only_get};
use super::{ROOT, inventory};
use crate::core::Core;
use crate::firmware::Component;
use hyper::Method;
use serde_json::{Map, Value, json};

/// A change that takes effect at the next boot.
#[derive(Clone, Debug)]
enum Pending {
    Change(Map<String, Value>),
    Reset,
}

/// The BIOS settings of one machine. Allocates nothing until they are changed.
#[derive(Clone, Debug, Default)]
pub(super) struct Bios {
    changed: Option<Box<Map<String, Value>>>,
    /// The pending change, and how many times the machine had booted when the change was requested.
    pending: Option<Box<(Pending, u32)>>,
    version: u32,
}

/// Returns the factory defaults.
fn factory(core: &Core) -> Map<String, Value> {
    let settings = json!({
        "NumaNodesPerSocket": 1, "ProcVirtualization": true, "BootRetry": "Enabled",
        "AssetTag": format!("sim-{:05}", core.number),
    });
    let mut settings = settings.as_object().cloned().unwrap_or_default();
    let further = super::registry::further_settings(core);
    settings.extend(further.map(|name| (name, "Enabled".into())));
    settings
}

impl Bios {
    /// Applies the pending change if the machine has booted since it was requested.
    fn settle(&mut self, core: &Core) {
        let starts = core.machine.starts();
        let Some((pending, _)) = self
            .pending
            .take_if(|pending| pending.1 != starts)
            .map(|pending| *pending)
        else {
            return;
        };
        self.version = self.version.wrapping_add(1);
        self.changed = match pending {
            Pending::Reset => None,
            Pending::Change(new) => {
                let mut settings = self.changed.take().unwrap_or_default();
                settings.extend(new);
                Some(settings)
            }
        };
    }

    fn settings(&self, core: &Core, mode: &str) -> Map<String, Value> {
        let mut all = factory(core);
        let mode = if mode == "UEFI" { "Uefi" } else { "Bios" };
        all.insert("BootMode".to_owned(), mode.into());
        if let Some(changed) = &self.changed {
            all.extend(changed.as_ref().clone());
        }
        all
    }

    /// Handles `Systems/{id}/Bios` and its subresources.
    pub(super) fn handle(
        &mut self,
        core: &Core,
        request: &Request<'_>,
        mode: &str,
        below: (Option<&str>, Option<&str>),
    ) -> RedfishResponse {
        self.settle(core);
        match below {
            (None, None) => only_get(request, || self.show(core, request.prefix, mode)),
            (Some("Settings"), None) => self.pending_settings(core, request, mode),
            (Some("Actions"), Some("Bios.ResetBios")) if request.method == Method::POST => {
                self.pending = Some(Box::new((Pending::Reset, core.machine.starts())));
                RedfishResponse::empty(204)
            }
            (Some("Actions"), Some("Bios.ResetBios")) => {
                RedfishResponse::method_not_allowed("POST")
            }
            _nowhere => RedfishResponse::not_found(request.path),
        }
    }

    fn show(&self, core: &Core, prefix: &str, mode: &str) -> Value {
        let path = format!("{prefix}{ROOT}/Systems/{}/Bios", core.personality.system);
        let resets = matches!(self.pending.as_deref(), Some((Pending::Reset, _)));
        let mut shown = json!({
            "@odata.id": path,
            "@odata.type": "#Bios.v1_2_0.Bios",
            "Id": "Bios", "Name": "BIOS Settings", "AttributeRegistry": super::registry::NAME,
            "Attributes": self.settings(core, mode),
            "ResetBiosToDefaultsPending": resets,
            "Actions": {"#Bios.ResetBios": {"target": format!("{path}/Actions/Bios.ResetBios")}},
            "@Redfish.Settings": {
                "@odata.type": "#Settings.v1_3_0.Settings",
                "SettingsObject": {"@odata.id": format!("{path}/Settings")},
                "SupportedApplyTimes": ["OnReset"],
            },
        });
        inventory::link_image(core, prefix, Component::Bios, &mut shown);
        shown
    }

    fn pending_settings(
        &mut self,
        core: &Core,
        request: &Request<'_>,
        mode: &str,
    ) -> RedfishResponse {
        let etag = format!("\"bios-{}\"", self.version);
        match *request.method {
            Method::GET | Method::HEAD => {
                let mut settings = self.settings(core, mode);
                if let Some((Pending::Change(new), _)) = self.pending.as_deref() {
                    settings.extend(new.clone());
                }
                let path = format!(
                    "{}{ROOT}/Systems/{}/Bios/Settings",
                    request.prefix, core.personality.system
                );
                let body = json!({
                    "@odata.id": path,
                    "@odata.type": "#Bios.v1_2_0.Bios",
                    "Id": "Settings", "Name": "Pending BIOS Settings", "Attributes": settings,
                });
                RedfishResponse::json(&body).with_etag(etag)
            }
            Method::PATCH if request.if_match.is_some_and(|wanted| wanted != etag) => {
                RedfishResponse::outdated()
            }
            Method::PATCH => self.change(core, request.body, mode),
            _ => RedfishResponse::method_not_allowed("GET, HEAD, PATCH"),
        }
    }

    /// Validates a change and stores it as pending. If any attribute is invalid, the whole change
    /// is rejected.
    fn change(&mut self, core: &Core, body: &[u8], mode: &str) -> RedfishResponse {
        let body: Value = serde_json::from_slice(body).unwrap_or(Value::Null);
        let Some(new) = body.get("Attributes").and_then(Value::as_object) else {
            return RedfishResponse::missing_property("Attributes");
        };
        let present = self.settings(core, mode);
        for (name, value) in new {
            let fits = present
                .get(name)
                .is_some_and(|old| std::mem::discriminant(old) == std::mem::discriminant(value));
            if !fits {
                return RedfishResponse::bad_request(
                    "PropertyValueTypeError",
                    &format!(
                        "The value {value} for the property {name} is of a different type than the property can accept."
                    ),
                );
            }
        }
        self.version = self.version.wrapping_add(1);
        // A `PATCH` leaves the other properties as they are (DSP0266 §PATCH).
        let mut all = match self.pending.take().map(|pending| pending.0) {
            Some(Pending::Change(earlier)) => earlier,
            Some(Pending::Reset) | None => Map::new(),
        };
        all.extend(new.clone());
        self.pending = Some(Box::new((Pending::Change(all), core.machine.starts())));
        RedfishResponse::empty(204)
    }
}
