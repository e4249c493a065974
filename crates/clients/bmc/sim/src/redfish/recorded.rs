//! A simulated BMC that replays the recorded Redfish resources of a real BMC. Requests change these
//! resources as the Redfish standard specifies. This covers power, boot override, settings for the
//! next boot, BIOS and virtual drives. Details that the standard leaves open, such as error
//! messages, come from the BMC's `Personality` (the description of the imitated vendor firmware).

use super::message::{RedfishResponse, Request};
use super::resource::power_state;
use super::system::reset;
use super::tree::{Tree, body, key, link};
use super::{Caller, ROOT};
use crate::core::Core;
use baton_model::env::Mono;
use hyper::Method;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The suffix of the annotation that lists a property's allowed values.
const ALLOWED: &str = "@Redfish.AllowableValues";

/// One machine that replays a recording. If the recording has several `ComputerSystem` resources,
/// they all share one power state.
#[derive(Clone, Debug)]
pub struct Recorded {
    tree: Arc<Tree>,
    /// The resources that differ from the recording.
    changed: BTreeMap<Box<str>, Value>,
    /// BIOS settings that are pending until the next boot, by the path of their resource.
    pending: BTreeMap<Box<str>, Map<String, Value>>,
    /// How many times the machine had booted at the last call of `settle`.
    starts: u32,
    /// The boot override target of the last boot.
    booted: Box<str>,
    /// The number of changes so far; used as the ETag.
    version: u32,
}

impl Recorded {
    /// Creates a machine in the recorded state.
    #[must_use]
    pub fn new(tree: Arc<Tree>) -> Self {
        Self {
            tree,
            changed: BTreeMap::new(),
            pending: BTreeMap::new(),
            starts: 0,
            booted: "None".into(),
            version: 0,
        }
    }

    pub(super) fn get(&self, path: &str) -> Option<&Value> {
        let changed = self.changed.get(key(path));
        changed.or_else(|| self.tree.get(path))
    }

    /// Changes a resource if it exists.
    fn edit(&mut self, path: &str, edit: impl FnOnce(&mut Map<String, Value>)) {
        let Some(Value::Object(mut resource)) = self.get(path).cloned() else {
            return;
        };
        edit(&mut resource);
        self.version = self.version.wrapping_add(1);
        if let Some(etag) = resource.get_mut("@odata.etag") {
            *etag = format!("\"{}\"", self.version).into();
        }
        self.changed
            .insert(key(path).into(), Value::Object(resource));
    }

    /// Applies pending BIOS settings and the boot override if the machine has booted since the last
    /// call.
    fn settle(&mut self, core: &Core) {
        let starts = core.machine.starts();
        if self.starts == starts {
            return;
        }
        self.starts = starts;
        for (path, new) in std::mem::take(&mut self.pending) {
            self.edit(&path, |bios| {
                if let Some(Value::Object(attributes)) = bios.get_mut("Attributes") {
                    attributes.extend(new);
                }
            });
        }
        self.booted = "None".into();
        for system in Arc::clone(&self.tree).systems.iter().rev() {
            let boot = &self
                .get(system)
                .map_or(&Value::Null, |system| &system["Boot"]);
            let enabled = boot["BootSourceOverrideEnabled"].as_str();
            if !matches!(enabled, Some("Once" | "Continuous")) {
                continue;
            }
            let (is_once, target) = (enabled == Some("Once"), &boot["BootSourceOverrideTarget"]);
            self.booted = target.as_str().unwrap_or("None").into();
            if is_once {
                self.edit(system, |system| {
                    system["Boot"]["BootSourceOverrideEnabled"] = json!("Disabled");
                    system["Boot"]["BootSourceOverrideTarget"] = json!("None");
                });
            }
        }
    }

    /// Returns the boot override target of the last boot, and the image in the virtual drive.
    pub(crate) fn boots_from(&mut self, core: &Core) -> (&str, Option<&str>) {
        self.settle(core);
        let image = self.changed.values().find_map(|one| one["Image"].as_str());
        (&self.booted, image)
    }

    /// Whether `path` is the sessions collection, at which clients log in.
    pub(super) fn opens_sessions(&self, path: &str) -> bool {
        key(path) == &*self.tree.sessions
    }

    /// Returns the service root, which needs no authentication.
    pub(super) fn root(&self) -> RedfishResponse {
        RedfishResponse::ok(self.get(ROOT).map(body).unwrap_or_default())
    }

    /// Handles an authenticated request.
    pub(super) fn handle(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        caller: Caller,
    ) -> RedfishResponse {
        core.machine.settle(now);
        self.settle(core);
        if let Some((place, action)) = request.path.split_once("/Actions/") {
            let Some(resource) = self.get(place) else {
                return RedfishResponse::not_found(request.path);
            };
            if request.method != Method::POST {
                return RedfishResponse::method_not_allowed("POST");
            }
            return match key(action) {
                "ComputerSystem.Reset" => {
                    let allowed = self.reset_types(resource);
                    let is_known =
                        |word: &str| allowed.as_ref().is_none_or(|all| all.contains(&word));
                    reset(core, now, request, caller, is_known)
                }
                "VirtualMedia.InsertMedia" => self.insert(core, place, request.body),
                "VirtualMedia.EjectMedia" => {
                    self.edit(place, |drive| {
                        drive.insert("Image".into(), Value::Null);
                        drive.insert("Inserted".into(), json!(false));
                    });
                    RedfishResponse::empty(204)
                }
                _other => RedfishResponse::error(
                    501,
                    "Base.1.8.ActionNotSupported",
                    "The simulator does not know what this action does.",
                ),
            };
        }
        let Some(resource) = self.get(request.path) else {
            return RedfishResponse::not_found(request.path);
        };
        match *request.method {
            Method::GET | Method::HEAD => self.show(core, now, request.path, resource),
            Method::PATCH => self.patch(core, request),
            _ => RedfishResponse::method_not_allowed("GET, HEAD, PATCH"),
        }
    }

    fn show(&self, core: &mut Core, now: Mono, path: &str, resource: &Value) -> RedfishResponse {
        let etag = resource["@odata.etag"].as_str().map(str::to_owned);
        let body = if self.is_system(path) {
            let mut system = resource.clone();
            system["PowerState"] = power_state(core.reported(now));
            body(&system)
        } else if resource["ChassisType"] == "RackMount" && resource["PowerState"].is_string() {
            let mut chassis = resource.clone();
            chassis["PowerState"] = power_state(core.shown(now));
            body(&chassis)
        } else {
            body(resource)
        };
        RedfishResponse {
            etag,
            ..RedfishResponse::ok(body)
        }
    }

    fn is_system(&self, path: &str) -> bool {
        let mut systems = self.tree.systems.iter();
        systems.any(|system| **system == *key(path))
    }

    fn is_bios(&self, path: &str) -> bool {
        let kind = self.get(path).and_then(|one| one["@odata.type"].as_str());
        kind.is_some_and(|kind| kind.starts_with("#Bios."))
    }

    /// Returns the allowed reset types of a system. The system can list them in its
    /// `ComputerSystem.Reset` action or in that action's `ActionInfo` resource. Returns `None` if
    /// neither has a list.
    fn reset_types<'a>(&'a self, system: &'a Value) -> Option<Vec<&'a str>> {
        let action = system.pointer("/Actions/#ComputerSystem.Reset")?;
        let own = action.get(format!("ResetType{ALLOWED}"));
        let list = own.or_else(|| {
            let info = self.get(action.get("@Redfish.ActionInfo")?.as_str()?)?;
            let mut parameters = info.get("Parameters")?.as_array()?.iter();
            let found = parameters.find(|one| one["Name"] == "ResetType")?;
            found.get("AllowableValues")
        })?;
        let list = list.as_array()?.iter();
        Some(list.filter_map(Value::as_str).collect())
    }

    fn insert(&mut self, core: &Core, drive: &str, body: &[u8]) -> RedfishResponse {
        let body: Value = serde_json::from_slice(body).unwrap_or(Value::Null);
        let needs = core.personality.quirks.image_needs.iter().copied();
        if let Some(missing) = ["Image"]
            .into_iter()
            .chain(needs)
            .find(|one| body.get(one).is_none())
        {
            return super::media::missing(missing);
        }
        self.edit(drive, |drive| {
            drive.insert("Image".into(), body["Image"].clone());
            drive.insert("Inserted".into(), json!(true));
        });
        RedfishResponse::empty(204)
    }

    /// Applies a `PATCH`, which can only change existing properties. If any property is invalid,
    /// the whole request is rejected.
    fn patch(&mut self, core: &Core, request: &Request<'_>) -> RedfishResponse {
        let path = key(request.path);
        let Ok(Value::Object(changes)) = serde_json::from_slice(request.body) else {
            return RedfishResponse::malformed();
        };
        let resource = self.get(path).unwrap_or(&Value::Null);
        let etag = resource["@odata.etag"].as_str();
        let is_old = |wanted: &str| wanted != "*" && etag.is_some_and(|etag| etag != wanted);
        if request.if_match.is_some_and(is_old) {
            return RedfishResponse::outdated();
        }
        if let Some(settings) = core.personality.quirks.boot_settings
            && self.is_system(path)
            && changes.contains_key("Boot")
        {
            return RedfishResponse::vendor(settings.refusal);
        }
        if let Some(refusal) = refusal(resource, &changes) {
            return refusal;
        }
        let owner = self.owner_of(path).map(str::to_owned);
        let mut places = owner.as_deref().into_iter().chain([path]);
        if let Some(Value::Object(attributes)) = changes.get("Attributes")
            && let Some(bios) = places.find(|place| self.is_bios(place))
        {
            let pending = self.pending.entry(bios.into()).or_default();
            pending.extend(attributes.clone());
            return RedfishResponse::empty(204);
        }
        // If the request sets the boot override in a settings object, apply the change to the
        // system resource as well.
        let shown_in = owner.as_deref().filter(|_| changes.contains_key("Boot"));
        for place in shown_in.into_iter().chain([path]) {
            self.edit(place, |resource| merge(resource, &changes));
        }
        RedfishResponse::empty(204)
    }

    /// If `path` is a settings object (a resource that holds changes for the next boot), returns
    /// the path of the resource that those changes apply to.
    fn owner_of(&self, path: &str) -> Option<&str> {
        let has =
            |resource: &Value| link(resource, "/@Redfish.Settings/SettingsObject") == Some(path);
        let mut all = self.tree.iter();
        let found = all.find(|(place, resource)| *place != path && has(resource));
        found.map(|(place, _)| place)
    }
}

/// Returns the error response if `changes` are not valid for the resource.
fn refusal(resource: &Value, changes: &Map<String, Value>) -> Option<RedfishResponse> {
    for (name, value) in changes {
        let Some(known) = resource.get(name) else {
            return Some(RedfishResponse::unknown_property(name));
        };
        for (inner, value) in value.as_object().into_iter().flatten() {
            if known.get(inner).is_none() {
                return Some(RedfishResponse::unknown_property(inner));
            }
            let allowed = known.get(format!("{inner}{ALLOWED}"));
            let allowed = allowed.and_then(Value::as_array);
            if allowed.is_some_and(|allowed| !allowed.contains(value)) {
                return Some(RedfishResponse::not_in_list(inner, value));
            }
        }
    }
    None
}

/// Overwrites existing properties, and merges objects field by field.
fn merge(resource: &mut Map<String, Value>, changes: &Map<String, Value>) {
    for (name, value) in changes {
        match (resource.get_mut(name), value) {
            (Some(Value::Object(known)), Value::Object(new)) => known.extend(new.clone()),
            (Some(known), new) => *known = new.clone(),
            (None, _) => {}
        }
    }
}
