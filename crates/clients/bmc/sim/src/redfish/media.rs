//! The virtual drives of a simulated BMC. Only one medium is inserted at a time.

use super::ROOT;
use super::message::{RedfishResponse, Request, only_get};
use super::parts::collection;
use super::quirks::Drive;
use crate::activity::Event;
use crate::core::Core;
use baton_model::env::Mono;
use hyper::Method;
use serde_json::{Value, json};

/// The content of the virtual drives. Boxed, so that a BMC whose drives were never used stores only
/// one pointer.
#[derive(Clone, Debug, Default)]
pub struct Media {
    last: Option<Box<Change>>,
}

/// The last insertion or ejection.
#[derive(Clone, Debug)]
struct Change {
    drive: &'static str,
    /// The inserted image; `None` for an ejection.
    image: Option<Box<str>>,
    /// The time at which the change is complete.
    done: Mono,
}

/// Returns the error for a missing action parameter (DSP0268, Base registry).
pub(super) fn missing(parameter: &str) -> RedfishResponse {
    let text = format!(
        "The action VirtualMedia.InsertMedia requires the parameter {parameter} to be present in the request body."
    );
    RedfishResponse::error(400, "Base.1.12.ActionParameterMissing", &text)
}

impl Media {
    /// The image that the machine can boot.
    #[must_use]
    pub fn image(&self, now: Mono) -> Option<&str> {
        let change = self.last.as_ref().filter(|change| change.done <= now)?;
        change.image.as_deref()
    }

    fn image_in(&self, drive: &Drive, now: Mono) -> Option<&str> {
        let here = self.last.as_ref()?.drive == drive.id;
        self.image(now).filter(|_| here)
    }

    /// Handles `Managers/{id}/VirtualMedia` and its subresources.
    pub(super) fn handle(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        below: [Option<&str>; 3],
    ) -> RedfishResponse {
        let (personality, drives) = (core.personality, core.personality.quirks.drives);
        let base = format!(
            "{}{ROOT}/Managers/{}/VirtualMedia",
            request.prefix, personality.manager
        );
        let [id, actions, action] = below;
        let Some(id) = id else {
            let ids = drives.iter().map(|drive| drive.id);
            return only_get(request, || collection(&base, "VirtualMedia", ids));
        };
        let Some(drive) = drives.iter().find(|drive| drive.id == id) else {
            return RedfishResponse::not_found(request.path);
        };
        match (actions, action) {
            (None, _) => only_get(request, || self.show(drive, &base, now)),
            (Some("Actions"), Some(_)) if request.method != Method::POST || !drive.has_actions => {
                RedfishResponse::method_not_allowed("GET, HEAD")
            }
            (Some("Actions"), Some("VirtualMedia.EjectMedia")) => {
                self.change(core, now, drive, None);
                RedfishResponse::empty(204)
            }
            (Some("Actions"), Some("VirtualMedia.InsertMedia")) => {
                self.insert(core, now, drive, request.body)
            }
            _nowhere => RedfishResponse::not_found(request.path),
        }
    }

    fn show(&self, drive: &Drive, base: &str, now: Mono) -> Value {
        let (id, image) = (drive.id, self.image_in(drive, now));
        let mut shown = json!({
            "@odata.id": format!("{base}/{id}"),
            "@odata.type": "#VirtualMedia.v1_5_0.VirtualMedia",
            "Id": id, "Name": "Virtual CD",
            "Image": image, "Inserted": image.is_some(),
        });
        if !drive.types.is_empty() {
            shown["MediaTypes"] = json!(drive.types);
        }
        if drive.has_actions {
            let action =
                |word: &str| json!({"target": format!("{base}/{id}/Actions/VirtualMedia.{word}")});
            shown["Actions"] = json!({
                "#VirtualMedia.InsertMedia": action("InsertMedia"),
                "#VirtualMedia.EjectMedia": action("EjectMedia"),
            });
        }
        shown
    }

    fn insert(
        &mut self,
        core: &mut Core,
        now: Mono,
        drive: &Drive,
        body: &[u8],
    ) -> RedfishResponse {
        let body: Value = serde_json::from_slice(body).unwrap_or(Value::Null);
        let Some(image) = body.get("Image").and_then(Value::as_str) else {
            return missing("Image");
        };
        if let Some(refusal) = drive.refusal {
            return RedfishResponse::vendor(refusal);
        }
        let needs = core.personality.quirks.image_needs.iter();
        if let Some(parameter) = needs.copied().find(|one| body.get(one).is_none()) {
            return missing(parameter);
        }
        let last = self.last.as_ref();
        if last.is_some_and(|change| change.image.is_none() && change.done > now) {
            // Dell's BMC returns this error for an insertion while an ejection is still in progress
            // (Ironic, story 2008504).
            return RedfishResponse::internal_error();
        }
        let is_late = core.faults.media_delay().is_some();
        self.change(core, now, drive, Some(image));
        RedfishResponse::empty(if is_late { 202 } else { 204 })
    }

    fn change(&mut self, core: &mut Core, now: Mono, drive: &Drive, image: Option<&str>) {
        let event = image.map_or(Event::MediumEjected, |_| Event::MediumInserted);
        core.activity.write(now, event);
        self.last = Some(Box::new(Change {
            drive: drive.id,
            image: image.map(Into::into),
            done: now + core.faults.media_delay().unwrap_or_default(),
        }));
    }
}
