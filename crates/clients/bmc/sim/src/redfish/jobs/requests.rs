//! The requests that start jobs on a simulated BMC, and its `UpdateService`.

use super::lists::{self, View};
use super::queue::Jobs;
use super::task::{JobKind, Outcome};
use crate::activity::{Event, Harm};
use crate::core::Core;
use crate::fault::UpdateFault;
use crate::redfish::message::{RedfishResponse, Request, only_get};
use crate::redfish::quirks::UpdateStyle;
use crate::redfish::raid::Raid;
use crate::redfish::{ROOT, inventory};
use baton_model::env::Mono;
use hyper::Method;
use serde_json::{Value, json};

/// The number of members on one page of an iDRAC's collection.
const DELL_PAGE: usize = 50;

/// Returns the `UpdateParameters` and the file name in a multipart form, if the form is complete.
fn parse_form(form: &str) -> Option<(Value, &str)> {
    let (boundary, parts) = form.split_once("\r\n")?;
    let parts = parts.strip_suffix("--\r\n")?.strip_suffix(boundary)?;
    let part = |name| {
        let mut all = parts
            .split(boundary)
            .filter_map(|part| part.split_once("\r\n\r\n"));
        all.find(|(head, _)| head.contains(&format!("; name=\"{name}\"")))
    };
    let parameters = serde_json::from_str(part("UpdateParameters")?.1).ok()?;
    let name = part("UpdateFile")?.0.split_once("filename=\"")?.1;
    Some((parameters, name.split('"').next()?))
}

fn malformed_part() -> RedfishResponse {
    let text = "The multipart request contains malformed parts or is missing required parts.";
    RedfishResponse::bad_request("MissingOrMalformedPart", text)
}

/// Returns the response to an update that the BMC refuses without a task.
fn refusal(
    core: &mut Core,
    now: Mono,
    kind: &JobKind,
    parameters: &Value,
) -> Option<RedfishResponse> {
    let style = core.personality.quirks.updates;
    let targets = parameters["Targets"].as_array().into_iter().flatten();
    for path in targets.map(|path| path.as_str().unwrap_or_default()) {
        let component = inventory::target(core, path);
        let is_system = path
            .trim_end_matches('/')
            .ends_with(&format!("/Systems/{}", core.personality.system));
        let is_known = match style {
            // The XCC's guide allows a target only for the backup of the BMC's firmware.
            UpdateStyle::Lenovo => false,
            UpdateStyle::OpenBmc => component.is_some(),
            _ => component.is_some() || is_system,
        };
        if !is_known {
            let text = format!(
                "The value '{path}' for the property Targets is not a format that the property can accept."
            );
            return Some(RedfishResponse::bad_request(
                "PropertyValueFormatError",
                &text,
            ));
        }
        if component
            .zip(kind.component())
            .is_some_and(|(named, of_file)| named != of_file)
        {
            core.record_harm(now, Harm::WrongTarget, kind.name());
            return Some(RedfishResponse::internal_error());
        }
    }
    // Only bmcweb checks the file before it responds (`handleUpdateErrorType`).
    match kind.result(core) {
        _ if style != UpdateStyle::OpenBmc => None,
        Outcome::OtherModel => Some(RedfishResponse::internal_error()),
        Outcome::Damaged => Some(malformed_part()),
        Outcome::SameVersion => Some(RedfishResponse::bad_request(
            "ResourceAlreadyExists",
            "The requested resource of type UpdateService with the property Version with the value 'uploaded version' already exists.",
        )),
        _ => None,
    }
}

fn refuse(core: &mut Core, now: Mono, job: String, response: RedfishResponse) -> RedfishResponse {
    let accepted = false;
    core.activity
        .write(now, Event::JobReceived { job, accepted });
    response
}

impl Jobs {
    /// Handles a request if the path `rest` is a RAID, network adapter, update or task resource.
    pub(in crate::redfish) fn handle(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        rest: &str,
    ) -> Option<RedfishResponse> {
        if let Some(below) = Raid::below(core, rest) {
            return Some(match self.raid.change(core, request, below) {
                Some(change) => self.start(core, now, request, JobKind::Volume(change), ""),
                None => {
                    if [Method::POST, Method::DELETE].contains(request.method) {
                        let (job, accepted) = (format!("{} {below}", request.method), false);
                        core.activity
                            .write(now, Event::JobReceived { job, accepted });
                    }
                    self.raid.handle(core, request, below)
                }
            });
        }
        let (style, prefix) = (core.personality.quirks.updates, request.prefix);
        if let Some(body) = inventory::adapter(core, prefix, rest) {
            let is_hidden = core.faults.update() == Some(UpdateFault::HiddenAdapters);
            return Some(if is_hidden && !core.machine.is_on(now) {
                RedfishResponse::error(
                    400,
                    "iLO.2.25.ResourceNotReadyRetry",
                    "The resource is not ready.",
                )
            } else {
                only_get(request, || body)
            });
        }
        if request.method == Method::POST && Some(rest) == style.upload_path() {
            let form = String::from_utf8_lossy(request.body);
            return Some(match parse_form(&form) {
                Some((parameters, name)) => self.update(core, now, request, &parameters, name),
                None => malformed_part(),
            });
        }
        if request.method == Method::POST && Some(rest) == style.download_path() {
            let body = request.json();
            return Some(match body["ImageURI"].as_str() {
                Some(address) => self.update(core, now, request, &body, address),
                None => RedfishResponse::missing_property("ImageURI"),
            });
        }
        let view = View { core, now, prefix };
        let mut body = self.read(view, rest)?;
        if body["Members"].is_array() {
            self.apply_query(view, request, &mut body);
        }
        let mut response = only_get(request, || body);
        // bmcweb names the methods of a route in each response (`Router::handle`).
        let is_bmcweb = view.core.personality.quirks.updates == UpdateStyle::OpenBmc;
        if is_bmcweb && rest.starts_with("/TaskService") {
            response.allow = Some("GET");
        }
        Some(response)
    }

    fn read(&self, view: View<'_>, rest: &str) -> Option<Value> {
        if rest == "/UpdateService" {
            return Some(self.update_service(view));
        }
        inventory::resource(view.core, view.prefix, rest)
            .or_else(|| view.resource(&self.tasks, rest))
    }

    /// Cuts a collection to the requested page, and expands its members if that is requested.
    fn apply_query(&self, view: View<'_>, request: &Request<'_>, list: &mut Value) {
        let style = view.core.personality.quirks.updates;
        let expand = request.parameter("$expand").filter(|_| style.expands());
        let mut members = list["Members"]
            .as_array_mut()
            .map(std::mem::take)
            .unwrap_or_default();
        if style == UpdateStyle::Dell {
            let skip = request
                .parameter("$skip")
                .and_then(|text| text.parse().ok());
            let skip = members.len().min(skip.unwrap_or(0));
            if members.len() - skip > DELL_PAGE {
                let again = expand
                    .map(|value| format!("&$expand={value}"))
                    .unwrap_or_default();
                let next = format!(
                    "{}{}?$skip={}{again}",
                    request.prefix,
                    request.path,
                    skip + DELL_PAGE
                );
                list["Members@odata.nextLink"] = next.into();
            }
            members = members.into_iter().skip(skip).take(DELL_PAGE).collect();
        }
        for member in members.iter_mut().filter(|_| expand.is_some()) {
            let path = member["@odata.id"]
                .as_str()
                .and_then(|path| path.split_once(ROOT));
            if let Some(whole) = path.and_then(|(_, rest)| self.read(view, rest)) {
                *member = whole;
            }
        }
        list["Members"] = members.into();
    }

    fn update_service(&self, view: View<'_>) -> Value {
        let style = view.core.personality.quirks.updates;
        let path = |rest: &str| format!("{}{ROOT}{rest}", view.prefix);
        let mut service = json!({
            "@odata.id": path("/UpdateService"), "@odata.type": "#UpdateService.v1_8_0.UpdateService", "Id": "UpdateService", "Name": "Update Service",
            "FirmwareInventory": {"@odata.id": path("/UpdateService/FirmwareInventory")},
        });
        if let Some(rest) = style.download_path() {
            service["Actions"] = json!({"#UpdateService.SimpleUpdate": {"target": path(rest)}});
        }
        if let Some(rest) = style.upload_path() {
            service["MultipartHttpPushUri"] = path(rest).into();
            service["MaxImageSizeBytes"] = (400 << 20).into();
        }
        if style == UpdateStyle::Hpe {
            service["Oem"] = json!({"Hpe": lists::hpe_state(&self.tasks, view.now)});
        }
        service
    }

    fn update(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        parameters: &Value,
        file: &str,
    ) -> RedfishResponse {
        let kind = JobKind::of_file(file);
        match refusal(core, now, &kind, parameters) {
            Some(response) => refuse(core, now, kind.name(), response),
            None => self.start(core, now, request, kind, file),
        }
    }

    fn start(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        kind: JobKind,
        file: &str,
    ) -> RedfishResponse {
        let job = kind.name();
        if !self.admits(core, now, &kind) {
            let busy =
                RedfishResponse::bad_request("GeneralError", "Another task is not finished.");
            return refuse(core, now, job, busy);
        }
        let accepted = true;
        core.activity
            .write(now, Event::JobReceived { job, accepted });
        let body = request.json();
        let downloads = body["ImageURI"] == file && kind.is_update();
        if downloads {
            self.download = Some(file.to_owned());
        }
        let task = self.add(core, now, kind);
        task.target = format!("{}{}", request.prefix, request.path);
        task.body = body.is_object().then(|| body.to_string());
        file.clone_into(&mut task.file);
        if !downloads {
            task.begin(core, now, request.body);
        }
        let prefix = request.prefix;
        View { core, now, prefix }.accepted(task)
    }
}
