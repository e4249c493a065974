//! Brings an image into the store with as little work as possible, in two parts.
//!
//! The first part does all that can refuse the image. It usually ends with the file for the agents.
//! For a qcow2 image, it ends with the verified *original* and with room for its conversion. The
//! second part, in `original.rs`, converts that for the machines that cannot take it.
//!
//! Each part first looks for its result at the other conductors, and under the keys that all scopes
//! share.

use super::checksum::{Algorithm, Checksum};
use super::error::{ImageError, invalid};
use super::format::{Format, ImageType};
use super::intake::{self, ImageImport};
use super::progress::{Meter, observe};
use super::scope::Scope;
use super::spec::{ChecksumSource, ImageSource, ImageSpec};
use super::{Image, Images, ORIGINAL_PREFIX, local, name_of, truncation, unreadable};
use crate::need::while_needed;
use crate::signing::sha256_hex;
use crate::store::Stored;
use crate::web::refetch;
use baton_model::port::BoxFuture;
use std::io::Read;
use std::sync::{Arc, OnceLock};
use tokio::sync::SemaphorePermit;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Identifies work that concurrent callers share: the store key of the image, its server, and the
/// format that the user declared. A slow server or a wrongly declared format must not affect
/// callers who named another one.
pub(super) type FlightKey = (Box<str>, Box<str>, Option<Box<str>>);

pub(super) type Found = Result<Arc<Stored>, ImageError>;

/// The keys of an image in one scope.
#[derive(Clone, Debug)]
pub(super) struct Keys {
    /// Of the file for the agents.
    pub(super) ready: Box<str>,
    /// Of a qcow2 file that is verified, and not converted yet.
    pub(super) source: Box<str>,
}

impl Keys {
    fn new(name: &str, scope: &Scope) -> Self {
        Self {
            ready: scope.key(name),
            source: scope.key(&format!("{ORIGINAL_PREFIX}{name}")),
        }
    }

    const fn both(&self) -> [&str; 2] {
        [&self.ready, &self.source]
    }

    /// Returns the key for a file that has one of the keys `of`.
    fn matching(&self, of: &Self, stored: &Stored) -> &str {
        if stored.label().key == of.source {
            &self.source
        } else {
            &self.ready
        }
    }
}

/// Returns the part of a name that identifies the content.
pub(super) fn identity_of(checksum: &Checksum) -> String {
    format!("{}-{}", checksum.algorithm.name(), checksum.digits)
}

/// Returns the server of an image, without a login. It is empty for a local file.
fn server_of(spec: &ImageSpec) -> String {
    match &spec.source {
        ImageSource::Web(address) => address.host().to_ascii_lowercase(),
        ImageSource::File(_) => String::new(),
    }
}

impl Images {
    /// Does the first part.
    pub(super) async fn verify_described(
        &self,
        spec: &ImageSpec,
        scope: &Scope,
    ) -> Result<Image, ImageError> {
        let expected = self.expected(spec).await?;
        let identity = match (&expected, &spec.source) {
            (Some(checksum), _) => identity_of(checksum),
            _ if let ChecksumSource::Immutable(id) = spec.checksum => format!("glance-{id}"),
            (None, ImageSource::File(path)) => {
                let path = path.clone();
                self.blocking(move |this| this.file_identity(&path)).await?
            }
            (None, ImageSource::Web(_)) => {
                return Err(invalid("image_checksum", "it is missing"));
            }
        };
        let name = Self::name(identity, spec.image_type);
        let keys = Keys::new(&name, scope);
        // Two different files can be made to have the same MD5.
        let is_unique = expected.iter().any(|sum| sum.algorithm != Algorithm::Md5);
        let shared = is_unique.then(|| Keys::new(&name, &Scope::shared()));
        let import = |this: Self, meter| -> BoxFuture<'static, _> {
            let (spec, keys, shared) = (spec.clone(), keys.clone(), shared.clone());
            Box::pin(async move { this.import(&spec, expected, &keys, shared, meter).await })
        };
        let (server, format) = (server_of(spec), spec.format.clone());
        let stored = self.join(&keys.both(), &server, format, import).await?;
        let original = self
            .find(&[&keys.source])
            .filter(|_| self.serves_originals());
        let stored = original.unwrap_or(stored);
        // The image could have been imported for another request, which declared the right format.
        let format = Format::of_name(&stored.label().kind).unwrap_or(Format::Mbr);
        let (declared, permitted) = (spec.format.as_deref(), &self.rules.permitted_formats);
        let refused = |reason: String| ImageError::Refused {
            image: name_of(&spec.source),
            reason: reason.into(),
        };
        intake::check_format(format, declared, permitted).map_err(refused)?;
        if spec.checksum == ChecksumSource::Unknown {
            let (stored, image_type) = (Arc::clone(&stored), spec.image_type);
            let check = move |_: &Self| Ok(truncation::check(&stored, image_type));
            self.blocking(check).await?.map_err(refused)?;
        }
        let image = Image {
            stored,
            name,
            layout: None,
            conversion: None,
        };
        if image.stored.label().key == keys.source {
            return self.reserve_or_convert(image, keys, shared).await;
        }
        Ok(image)
    }

    /// Returns the name of an image in URLs, from which its keys are derived.
    pub(super) fn name(identity: String, image_type: ImageType) -> Box<str> {
        // An image that was validated as a whole disk must not be reused as a partition image, or
        // vice versa.
        match image_type {
            ImageType::WholeDisk => identity.into(),
            ImageType::Partition => format!("part-{identity}").into(),
        }
    }

    /// Identifies a file by its metadata, so that the file is imported again only after a change.
    fn file_identity(&self, path: &std::path::Path) -> Result<String, ImageError> {
        let identity =
            local::identity(&self.open(path)?).map_err(|error| unreadable(path, error))?;
        Ok(format!("file-{}", sha256_hex(identity)))
    }

    /// Returns the file of the first key that the store has.
    pub(crate) fn find(&self, keys: &[&str]) -> Option<Arc<Stored>> {
        self.store.first_of(keys)
    }

    pub(super) async fn link(&self, key: &str, stored: Arc<Stored>) -> Found {
        if *stored.label().key == *key {
            return Ok(stored);
        }
        let key = key.to_owned();
        self.blocking(move |this| this.store.link(&key, stored).map_err(super::not_stored))
            .await
    }

    /// Returns the file of one of these keys. Until the store has one, it takes part in the work on
    /// the first key, which `begin` starts.
    pub(super) async fn join(
        &self,
        keys: &[&str],
        server: &str,
        format: Option<Box<str>>,
        begin: impl FnOnce(Self, Arc<Meter>) -> BoxFuture<'static, Found>,
    ) -> Found {
        if let Some(stored) = self.find(keys) {
            return Ok(stored);
        }
        let meter = self.meters.of(keys[0], server);
        let begin = || begin(self.clone(), Arc::clone(&meter));
        let key = (keys[0].into(), server.into(), format);
        let flight = observe(
            self.observer.as_ref(),
            &meter,
            self.flights.join(key, begin),
        );
        // A quicker server or another conductor can deliver the file meanwhile.
        let delivered = OnceLock::new();
        let is_missing = || {
            if let Some(stored) = self.find(keys) {
                delivered.get_or_init(|| stored);
            }
            delivered.get().is_none()
        };
        match while_needed(is_missing, flight).await {
            Some(found) => found,
            None => Ok(delivered.into_inner().expect("it has ended the wait")),
        }
    }

    /// Waits for a slot. Dropping the second value frees the slot, and stops the import's thread.
    pub(super) async fn begin_import(
        &self,
        key: Box<str>,
        meter: Arc<Meter>,
    ) -> (ImageImport, (SemaphorePermit<'_>, DropGuard)) {
        let slot = self.download_slots.acquire().await;
        let cancelled = CancellationToken::new();
        let running = (
            slot.expect("it is never closed"),
            cancelled.clone().drop_guard(),
        );
        let import = ImageImport {
            store: Arc::clone(&self.store),
            key,
            source_key: None,
            // Several projects can share a conversion, and must not learn each other's URLs.
            image: "the image".into(),
            expected: None,
            declared: None,
            image_type: ImageType::WholeDisk,
            rules: Arc::clone(&self.rules),
            meter,
            cancelled,
        };
        (import, running)
    }

    async fn import(
        &self,
        spec: &ImageSpec,
        expected: Option<Checksum>,
        keys: &Keys,
        shared: Option<Keys>,
        meter: Arc<Meter>,
    ) -> Found {
        // Without a checksum, the key describes a file of this host.
        if spec.checksum != ChecksumSource::Unknown
            && let Some(copied) = self
                .copy_or_claim(&keys.both(), &server_of(spec), &meter)
                .await
        {
            return Ok(copied);
        }
        let mut known = None;
        if let Some(shared) = &shared {
            known = self
                .copy_from_any(&shared.both(), &meter)
                .await
                .zip(Some(shared));
        }
        let (import, _running) = self.begin_import(keys.ready.clone(), meter).await;
        let import = ImageImport {
            // The size of a partition image is compared with that of its partition.
            source_key: (spec.image_type == ImageType::WholeDisk).then(|| keys.source.clone()),
            image: name_of(&spec.source),
            expected,
            declared: spec.format.clone(),
            image_type: spec.image_type,
            ..import
        };
        if let Some((known, shared)) = known {
            let verify =
                |import: &ImageImport, file: &mut dyn Read, length| import.verify(file, length);
            self.read(&spec.source, import, verify).await?;
            return self.link(keys.matching(shared, &known), known).await;
        }
        let run = |import: &ImageImport, file: &mut dyn Read, length| import.run(file, length);
        let stored = self.read(&spec.source, import, run).await?;
        if let Some(shared) = &shared {
            let key = shared.matching(keys, &stored);
            // Without the link, a further scope only takes longer.
            drop(self.link(key, Arc::clone(&stored)).await);
        }
        Ok(stored)
    }

    /// Runs `work` on a thread of its own, with the content of `source` and its length.
    async fn read<T: Send + 'static>(
        &self,
        source: &ImageSource,
        import: ImageImport,
        work: fn(&ImageImport, &mut dyn Read, Option<u64>) -> Result<T, ImageError>,
    ) -> Result<T, ImageError> {
        let address = match source {
            ImageSource::Web(address) => address,
            ImageSource::File(path) => {
                let path = path.clone();
                let read = move |this: &Self| {
                    let file = this.open(&path)?;
                    work(&import, &mut &file, local::length(&file))
                };
                return self.blocking(read).await;
            }
        };
        let fetch = || async {
            let download = self.web.get(address, import.expected.is_some()).await?;
            let import = import.clone();
            let (length, max) = (download.length, self.rules.bytes_max);
            if let Some(length) = length.filter(|length| *length > max) {
                return Err(import.refused(&format!(
                    "{} MiB large, and at most {} are allowed (`image_size_max`)",
                    length >> 20,
                    max >> 20
                )));
            }
            let read = download.read_blocking(move |mut file| work(&import, &mut file, length));
            read.await
        };
        let is_interrupted =
            |error: &_| matches!(error, ImageError::Web(error) if error.is_interrupted);
        refetch(fetch, is_interrupted).await
    }
}
