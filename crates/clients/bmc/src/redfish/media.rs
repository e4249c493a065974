//! Inserts and ejects virtual media. Sources: DSP2046 VirtualMedia; Ironic `redfish/boot.py` for
//! the device names and for two quirks. On some BMCs, the first drive accepts no image. And some
//! BMCs are still ejecting the old image when the insert request arrives.
//!
//! Inserting an image can take a BMC longer than the time limit of one call. The call then fails
//! with "busy". A retry of the same command continues to wait for that insertion, because the
//! pending insertion is stored in the `Link`, the state that is kept per BMC between calls.

use super::conversation::Conversation;
use super::decode;
use super::drive;
use super::exchange::HttpResponse;
use super::pool::Insertion;
use baton_model::json::Json;
use baton_model::machine::BmcError;
use bytes::Bytes;
use hyper::{Method, StatusCode, Uri};
use serde_json::{Map, Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// Most drives that are read. Lenovo's XCC has ten.
const MEDIA_MAX: usize = 16;

/// Maximum number of Manager resources that are searched for drives. A machine has one manager, or
/// two identical ones.
const MANAGERS_MAX: usize = 2;

/// Time limit for a BMC to insert an image after it has accepted the request. The BMC first
/// downloads the beginning of the image, and possibly checks a TLS certificate.
const INSERTION_MAX: Duration = Duration::from_secs(60);

/// Interval for polling whether the image is inserted.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Delays before the retries of a drive action after a server error: Dell returns 500 while it
/// ejects (Ironic, story 2008504: three tries, three seconds apart).
const PAUSES: [Duration; 2] = [Duration::from_secs(3); 2];

/// The `MediaTypes` value for each device name in the API.
const TYPES: [(&str, &str); 4] = [
    ("cd", "CD"),
    ("dvd", "DVD"),
    ("usb", "USBStick"),
    ("floppy", "Floppy"),
];

/// Whether the error can be specific to one drive, so that it is worth trying another drive or
/// reading this drive again.
const fn is_about_the_drive(error: &BmcError) -> bool {
    matches!(
        error,
        BmcError::Declined { .. } | BmcError::Unsupported { .. } | BmcError::Garbled { .. }
    )
}

impl Conversation<'_> {
    /// Reads the virtual drives of the Redfish system or, if it has none, those of its managers.
    async fn media(&mut self) -> Result<Vec<Value>, BmcError> {
        let system = self.read_system().await?;
        let mut media = self.members_of(&system, "/VirtualMedia", MEDIA_MAX).await?;
        if media.is_empty() {
            let managers = self.managers(&system).await?;
            for manager in managers.iter().take(MANAGERS_MAX) {
                if let Some(manager) = self.resource(manager).await? {
                    let drives = self.members_of(&manager, "/VirtualMedia", MEDIA_MAX);
                    media.extend(drives.await?);
                }
            }
        }
        Ok(media)
    }

    /// The virtual drives, with the fields that Ironic shows.
    pub(super) async fn read_media(&mut self) -> Result<Vec<Json>, BmcError> {
        let show = |found: &Value| {
            let types = found["MediaTypes"].as_array().cloned().unwrap_or_default();
            let shown = json!({"media_types": types, "inserted": drive::has_media(found), "image": found["Image"].as_str()});
            shown.as_object().map(Json::from_map)
        };
        Ok(self.media().await?.iter().filter_map(show).collect())
    }

    // --- Out -------------------------------------------------------------------------------------

    /// Ejects the media of the comma-separated `kinds`, or all media if `kinds` is `None`. An empty
    /// drive is left alone.
    pub(super) async fn eject_media(&mut self, kinds: Option<&str>) -> Result<(), BmcError> {
        let mut types = Vec::new();
        for word in kinds.into_iter().flat_map(|kinds| kinds.split(',')) {
            let known = TYPES.iter().find(|(known, _)| *known == word);
            let refusal = format!("boot_device is cd, dvd, usb or floppy, not {word}");
            types.push(known.ok_or_else(|| self.unsupported(&refusal))?.1);
        }
        let mut media = self.media().await?;
        media.retain(|media| {
            kinds.is_none()
                || types
                    .iter()
                    .any(|kind| drive::fitness(media, kind).is_some())
        });
        if media.is_empty() {
            return Err(self.unsupported("it has no such virtual media"));
        }
        if kinds.is_none() || types.iter().any(|kind| matches!(*kind, "CD" | "DVD")) {
            self.link.insertion = None;
        } else {
            media.retain(|media| !drive::has_cd(media));
        }
        for media in media.iter().filter(|media| drive::has_media(media)) {
            let Err(error) = self.eject(media).await else {
                continue;
            };
            // Some BMCs refuse to eject a drive that has become empty in the meantime.
            let path = self.path_of(media)?;
            let now = self.resource(&path).await?;
            if !is_about_the_drive(&error) || now.as_ref().is_some_and(drive::has_media) {
                return Err(error);
            }
        }
        Ok(())
    }

    async fn eject(&mut self, media: &Value) -> Result<(), BmcError> {
        // Older BMCs have no eject action. On those, clearing `Image` ejects the media (DSP2046
        // VirtualMedia `Image`).
        let Some(target) = decode::action_target(media, "#VirtualMedia.EjectMedia") else {
            let body = json!({"Image": null, "Inserted": false});
            return self.change_unread(&self.path_of(media)?, &body).await;
        };
        let response = self.invoke_on_drive(&target, &Map::new()).await?;
        self.check_change(&response)
    }

    // --- In --------------------------------------------------------------------------------------

    /// Inserts an image into a virtual CD drive, and waits until the drive reports it.
    pub(super) async fn insert_media(&mut self, image: &str) -> Result<(), BmcError> {
        self.image = Some(image.into());
        let begun = match self.link.insertion.take() {
            Some(begun) if *begun.image != *image || begun.since.elapsed() >= INSERTION_MAX * 2 => {
                None
            }
            Some(begun) if begun.is_accepted => Some(begun),
            // The insert request of an earlier call timed out, but the BMC might have carried it
            // out.
            Some(begun) => self.has_image(&begun.drive).await?.then_some(begun),
            None => None,
        };
        let begun = match begun {
            Some(begun) => begun,
            None => {
                let begun = self.begin_insertion(image).await;
                self.link.insertion = None;
                begun?
            }
        };
        // Keep the insertion in the `Link` until it has finished, so that a retry can continue to
        // wait if this call is cancelled.
        self.link.insertion = Some(begun.clone());
        let result = self.finish_insertion(&begun).await;
        if matches!(result, Ok(()) | Err(BmcError::Misconfigured { .. })) {
            self.link.insertion = None;
        }
        result
    }

    async fn finish_insertion(&mut self, begun: &Insertion) -> Result<(), BmcError> {
        while !self.has_image(&begun.drive).await? {
            if begun.since.elapsed() >= INSERTION_MAX {
                // This must be an error, because without the image the machine would boot from its
                // disk.
                return Err(self.misconfigured(&format!(
                    "it accepted the image and did not insert it within {} s; check that the BMC reaches its address",
                    INSERTION_MAX.as_secs()
                )));
            }
            if !self.sleep_if_time_left(POLL_INTERVAL).await {
                return Err(BmcError::Busy {
                    bmc: self.name(),
                    reason: "it has not inserted the image yet".into(),
                    retry_after: Some(POLL_INTERVAL),
                });
            }
        }
        Ok(())
    }

    /// Whether a drive has media. If the BMC responds with "busy" or a server error, returns
    /// `false`, on the assumption that the BMC is still inserting the image.
    async fn has_image(&mut self, path: &Uri) -> Result<bool, BmcError> {
        match self.resource(path).await {
            Ok(drive) => Ok(drive.as_ref().is_none_or(drive::has_media)),
            Err(BmcError::Garbled { .. } | BmcError::Busy { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Tries the drives until one accepts the image. Some drives are reserved for the BMC's
    /// graphical console, and such a drive can be recognised only by its error response.
    async fn begin_insertion(&mut self, image: &str) -> Result<Box<Insertion>, BmcError> {
        let media = self.media().await?;
        let fitness = |drive: &Value| drive::fitness(drive, "CD");
        let mut drives: Vec<&Value> = media.iter().filter(|one| fitness(one).is_some()).collect();
        let first = self.link.vendor.first_drive.as_deref();
        drives.sort_by_key(|drive| (fitness(drive), first.is_some_and(|id| drive["Id"] != id)));
        let mut refusal = None;
        for drive in drives {
            match self.insert_into(drive, image).await {
                Ok(begun) => return Ok(begun),
                // Keep the error of an earlier drive. That a drive refused the image is more
                // informative than that this drive has no insert action.
                Err(BmcError::Unsupported { .. }) if refusal.is_some() => {}
                Err(error) if is_about_the_drive(&error) => refusal = Some(error),
                Err(error) => return Err(error),
            }
        }
        Err(refusal.unwrap_or_else(|| self.unsupported("it has no virtual drive for CDs")))
    }

    async fn insert_into(
        &mut self,
        media: &Value,
        image: &str,
    ) -> Result<Box<Insertion>, BmcError> {
        let path = self.path_of(media)?;
        if drive::has_media(media) {
            match self.eject(media).await {
                // Ignore a failed eject. If the old image is really in the way, the insert fails
                // too, and the error of the insert gives the reason.
                Err(error) if is_about_the_drive(&error) => {}
                result => result?,
            }
        }
        let begun = Insertion {
            image: image.into(),
            drive: path.clone(),
            since: Instant::now(),
            is_accepted: false,
        };
        self.link.insertion = Some(Box::new(begun.clone()));
        match decode::action_target(media, "#VirtualMedia.InsertMedia") {
            Some(target) => self.invoke_insert(&target, image).await?,
            None => {
                let body = json!({"Image": image, "Inserted": true});
                self.change_unread(&path, &body).await?;
            }
        }
        Ok(Box::new(Insertion {
            since: Instant::now(),
            is_accepted: true,
            ..begun
        }))
    }

    /// Invokes `InsertMedia`, and retries with the parameters that the BMC reports as missing.
    async fn invoke_insert(&mut self, target: &Uri, image: &str) -> Result<(), BmcError> {
        let mut body = drive::insertion(image);
        loop {
            let response = self.invoke_on_drive(target, &body).await?;
            let message = decode::error_message(&response.body);
            if !response.status.is_client_error() || !drive::complete(&mut body, &message) {
                return self.check_change(&response);
            }
        }
    }

    /// Invokes an action of a drive. Retries after a server error, because the drive may still be
    /// busy with the previous action.
    async fn invoke_on_drive(
        &mut self,
        target: &Uri,
        body: &Map<String, Value>,
    ) -> Result<HttpResponse, BmcError> {
        let body = Bytes::from(json!(body).to_string());
        let mut pauses = PAUSES.into_iter();
        loop {
            let response = self
                .request(&Method::POST, target, Some(body.clone()))
                .await?;
            let is_transient =
                response.status.is_server_error() && response.status != StatusCode::NOT_IMPLEMENTED;
            match pauses.next() {
                Some(pause) if is_transient && self.sleep_if_time_left(pause).await => {}
                _ => return Ok(response),
            }
        }
    }

    fn path_of(&self, media: &Value) -> Result<Uri, BmcError> {
        decode::link_at(media, "").ok_or_else(|| self.garbled("a virtual drive without a path"))
    }
}
