//! Disk images: located, verified, converted and compressed once for all machines that need them.
//!
//! `ImageSpec` is the user's description of an image and never changes. [`Image`] is the result on
//! this conductor: a compressed file with its own checksum. The deploy agent decompresses that file
//! and writes the content to a disk byte for byte.
//!
//! The file is kept in the store, the conductor's cache on disk. The file's key in the store
//! consists of the image's checksum and a `Scope`, which says who is allowed to use the cached
//! copy. The URL is not part of the key, so the machines of one project share one file even if
//! they name different mirrors or signed URLs.

mod beside;
mod checksum;
mod claim;
mod compression;
mod copies;
mod direct;
mod error;
mod facts;
mod format;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod glance;
mod gzip;
mod intake;
mod layout;
mod listing;
pub(crate) mod local;
mod oci;
mod original;
mod pipeline;
mod progress;
mod qcow2;
mod scope;
#[cfg(test)]
mod simulation;
mod spec;
mod temp_url;
mod truncation;

pub(crate) use checksum::sha256_of;
pub use checksum::{Algorithm, Checksum};
pub(crate) use copies::Peers;
pub use direct::DirectDownloads;
pub use error::ImageError;
pub use glance::Glance;
pub use layout::Layout;
pub use listing::sha256_in;
pub use oci::Registries;
pub(crate) use spec::ImageRequest;

use crate::background;
use crate::flight::Flights;
use crate::store::{Coding, Store, Stored};
use crate::web::{Web, WebAddress};
use baton_model::authority::authors;
use baton_model::ids::ConductorId;
use baton_model::image_facts::ImageFacts;
use baton_model::machine::Tenant;
use baton_model::node::live::Source;
use baton_model::node::record::NodeRecord;
use baton_model::port::provision::OnProgress;
use baton_model::text::decode_lossy;
use error::invalid;
use format::ImageType;
use progress::{Meters, Observer};
use scope::Scope;
use spec::{ChecksumSource, GlanceImage, ImageSource, ImageSpec};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Semaphore;
use uuid::Uuid;

/// Maximum size of a checksum file. The checksum file of a whole Linux distribution has 100 KB.
const LISTING_BYTES_MAX: usize = 4 << 20;

/// Begins the name of a qcow2 file that can also be converted.
pub(crate) const ORIGINAL_PREFIX: &str = "source-";

/// The configured limits and options for images.
#[derive(Clone, Debug)]
pub struct ImageRules {
    /// `[conductor]file_url_allowed_paths`.
    pub allowed_paths: Vec<PathBuf>,
    /// `[conductor]permitted_image_formats`.
    pub permitted_formats: Arc<[Box<str>]>,
    /// `[agent]allow_md5_checksum`.
    pub allow_md5: bool,
    /// `[DEFAULT]force_raw_images`: whether qcow2 images are converted also for machines that have
    /// the memory to do it themselves.
    pub force_raw: bool,
    /// `image_size_max`: maximum size of an image, and of the disk in it.
    pub bytes_max: u64,
    /// `[DEFAULT]image_download_concurrency`: number of concurrent image downloads. Each needs
    /// about 15 MiB of memory.
    pub concurrency: usize,
}

impl Default for ImageRules {
    /// Returns Ironic's defaults. The maximum disk size is 1 TiB. Even an empty disk of that size
    /// takes half an hour to import, because zeros are read at 0.5 GB/s.
    fn default() -> Self {
        Self {
            allowed_paths: vec!["/var/lib/ironic".into()],
            permitted_formats: ["raw", "gpt", "qcow2", "iso"].map(Into::into).into(),
            allow_md5: true,
            force_raw: true,
            bytes_max: 1 << 40,
            concurrency: 20,
        }
    }
}

impl ImageRules {
    fn check_algorithm(&self, algorithm: Algorithm) -> Result<(), ImageError> {
        if algorithm == Algorithm::Md5 && !self.allow_md5 {
            let reason = "MD5 is switched off (`[agent]allow_md5_checksum`); give a SHA-256 or SHA-512 checksum";
            return Err(invalid("image_checksum", reason));
        }
        Ok(())
    }
}

/// What the deploy agent needs to download and write an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentImage {
    /// The URL of the image. It contains a secret.
    pub url: Box<str>,
    /// `raw` is streamed to the disk; `qcow2` is kept in the machine's memory first.
    pub disk_format: &'static str,
    /// The checksum of the image after `Content-Encoding` is decoded.
    pub checksum: Checksum,
    /// The partitions to make, for a partition image.
    pub layout: Option<Layout>,
}

/// A verified image. Its file is not evicted from the store while this value exists.
#[derive(Clone, Debug)]
pub struct Image {
    stored: Arc<Stored>,
    name: Box<str>,
    layout: Option<Layout>,
    /// Set if `stored` is a qcow2 file that can be converted.
    conversion: Option<original::Conversion>,
}

impl Image {
    /// Returns the key in the store that the image has once it is ready to be written.
    pub(crate) fn ready_key(&self) -> &str {
        let converted = self.conversion.as_ref().map(|one| &one.keys.ready);
        converted.unwrap_or(&self.stored.label().key)
    }

    /// Whether this is the verified qcow2 file, and not its conversion.
    pub(crate) const fn is_original(&self) -> bool {
        self.conversion.is_some()
    }

    /// Describes the image to an agent that downloads it from a conductor, at `url`.
    #[must_use]
    pub fn served_at(&self, url: Box<str>) -> AgentImage {
        AgentImage {
            url,
            disk_format: self.disk_format(),
            checksum: Checksum {
                algorithm: Algorithm::Sha256,
                digits: self.sha256().into(),
            },
            layout: self.layout.clone(),
        }
    }

    /// For a partition image, returns the partition sizes of the node for which the image was
    /// prepared.
    #[must_use]
    pub const fn layout(&self) -> Option<&Layout> {
        self.layout.as_ref()
    }

    /// Returns the name of the image in download URLs. Unlike the key in the store, this name does
    /// not depend on the `Scope`.
    #[must_use]
    pub fn key(&self) -> String {
        let prefix = if self.is_original() {
            ORIGINAL_PREFIX
        } else {
            ""
        };
        format!("{prefix}{}", self.name)
    }

    /// SHA-256 of the content after the agent has decompressed it.
    #[must_use]
    pub fn sha256(&self) -> &str {
        &self.stored.label().sha256
    }

    /// Size of the content after the agent has decompressed it.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.stored.label().bytes
    }

    /// Returns `disk_format` for the agent: `raw`, or `qcow2` for an image that the agent has to
    /// convert itself.
    #[must_use]
    pub fn disk_format(&self) -> &'static str {
        match self.stored.label().coding {
            Coding::Gzip => "raw",
            Coding::Plain => "qcow2",
        }
    }

    pub(crate) fn stored(&self) -> Arc<Stored> {
        Arc::clone(&self.stored)
    }
}

/// Prepares images.
#[derive(Clone)]
pub struct Images {
    web: Web,
    glance: Option<Glance>,
    registries: Registries,
    store: Arc<Store>,
    rules: Arc<ImageRules>,
    download_slots: Arc<Semaphore>,
    flights: Arc<Flights<pipeline::FlightKey, pipeline::Found>>,
    /// The running copies, by their conductor and the SHA-256 of their content.
    transfers: Arc<Flights<(ConductorId, Box<str>), copies::Copied>>,
    meters: Arc<Meters>,
    observer: Option<Observer>,
    /// Set when the conductor starts.
    pub(crate) peers: Arc<OnceLock<Peers>>,
}

impl Images {
    /// Creates a preparer that keeps images in `store`. The images come from `web`, Glance,
    /// container registries or local files.
    #[must_use]
    pub fn new(
        web: Web,
        glance: Option<Glance>,
        registries: Registries,
        store: Arc<Store>,
        rules: ImageRules,
    ) -> Self {
        Self {
            web,
            glance,
            registries,
            store,
            download_slots: Arc::new(Semaphore::new(rules.concurrency.max(1))),
            rules: Arc::new(rules),
            flights: Arc::default(),
            transfers: Arc::default(),
            meters: Arc::default(),
            observer: None,
            peers: Arc::default(),
        }
    }

    /// Returns a handle whose calls report their progress, at most once in `interval`.
    #[must_use]
    pub fn observed(&self, interval: Duration, on_progress: OnProgress) -> Self {
        let observer = Some(Observer {
            interval,
            on_progress,
        });
        Self {
            observer,
            ..self.clone()
        }
    }

    /// Returns the image of a node: immediately if the image is in the store, otherwise after it
    /// has been downloaded, verified and compressed. Concurrent calls for the same image and server
    /// share one download, which is cancelled when all their futures have been dropped.
    ///
    /// # Errors
    /// See [`ImageError`]. All callers that share a download get the same error.
    pub async fn prepare(&self, node: &NodeRecord) -> Result<Image, ImageError> {
        Box::pin(self.complete(self.verify(node).await?)).await
    }

    /// Like [`Self::prepare`], but returns as soon as nothing can refuse the image any more.
    /// [`Self::complete`] does the rest.
    ///
    /// # Errors
    /// Those of [`Self::prepare`].
    pub async fn verify(&self, node: &NodeRecord) -> Result<Image, ImageError> {
        let request = ImageRequest::read(node.id, node.instance_info.summary(), &self.rules)?;
        let attempt = || Box::pin(self.verify_request(&request, node));
        match attempt().await {
            // Try once more with a new login. The token for Glance or a registry can expire while
            // the download is queued, or before an interrupted transfer resumes.
            Err(error)
                if error.is_unauthorized() && !matches!(request, ImageRequest::Described(_)) =>
            {
                attempt().await
            }
            prepared => prepared,
        }
    }

    async fn verify_request(
        &self,
        request: &ImageRequest,
        node: &NodeRecord,
    ) -> Result<Image, ImageError> {
        let (web, spec) = self.locate(request, node).await?;
        let layout = match spec.image_type {
            ImageType::WholeDisk => None,
            ImageType::Partition => Some(Layout::read(node.instance_info.summary())?),
        };
        let images = Self {
            web,
            ..self.clone()
        };
        let scope = match (request, &spec.source) {
            (ImageRequest::Glance(..), ImageSource::Web(file)) => Scope::of_glance(file),
            _ if spec.checksum == ChecksumSource::Unknown => Scope::OPERATOR,
            _ => Scope::of_projects(node),
        };
        let image = images.verify_described(&spec, &scope).await?;
        if let Some(layout) = &layout {
            layout.check_fits(image.bytes())?;
        }
        Ok(Image { layout, ..image })
    }

    /// Examines the partitions of a prepared image.
    ///
    /// # Errors
    /// It is an ISO file, or a qcow2 file without a partition table.
    pub async fn facts(&self, image: &Image) -> Result<ImageFacts, ImageError> {
        if image.layout.is_some() {
            return Ok(ImageFacts::default());
        }
        let stored = image.stored();
        let refused = |reason: &str| ImageError::Refused {
            image: "The content of the image".into(),
            reason: reason.into(),
        };
        self.blocking(move |_| facts::of_stored(&stored).map_err(refused))
            .await
    }

    /// Returns the size of the disk in an image.
    pub(crate) async fn disk_bytes(&self, image: &Image) -> Result<u64, ImageError> {
        let stored = image.stored();
        if stored.label().coding == Coding::Gzip {
            return Ok(image.bytes());
        }
        self.blocking(move |this| {
            let disk = qcow2::Qcow2::open(stored.reader(0), this.rules.bytes_max);
            disk.map(|disk| disk.size()).map_err(not_stored)
        })
        .await
    }

    /// Returns the path of a node's image, if it is a local file.
    pub(crate) fn path_of(&self, node: &NodeRecord) -> Option<PathBuf> {
        match ImageRequest::read(node.id, node.instance_info.summary(), &self.rules).ok()? {
            ImageRequest::Described(ImageSpec {
                source: ImageSource::File(path),
                ..
            }) => Some(path),
            _ => None,
        }
    }

    /// Returns the SHA-256 of a local file.
    pub(crate) async fn sha256_of(&self, path: PathBuf) -> Result<Box<str>, ImageError> {
        self.blocking(move |this| {
            sha256_of(this.open(&path)?).map_err(|error| unreadable(&path, error))
        })
        .await
    }

    /// Resolves the request to a file, and returns the client that can download it.
    async fn locate(
        &self,
        request: &ImageRequest,
        node: &NodeRecord,
    ) -> Result<(Web, ImageSpec), ImageError> {
        match request {
            ImageRequest::Described(spec) => Ok((self.web.clone(), spec.clone())),
            ImageRequest::Glance(image, image_type) => {
                let mut found = self.find_for_node(image, node).await?;
                found.spec.image_type = image_type.unwrap_or(found.spec.image_type);
                Ok((found.web, found.spec))
            }
            ImageRequest::Registry(image, image_type) => {
                let blob = self.registries.find(image, node).await?;
                let spec = ImageSpec {
                    source: ImageSource::Web(blob.address),
                    checksum: ChecksumSource::Given(blob.checksum),
                    format: None,
                    image_type: *image_type,
                };
                Ok((blob.web, spec))
            }
        }
    }

    /// Returns the client of container registries.
    pub(crate) const fn registries(&self) -> &Registries {
        &self.registries
    }

    /// Returns an authenticated client and the URL for a kernel or ramdisk in Glance.
    pub(crate) async fn find_boot_file(&self, id: Uuid) -> Result<(Web, WebAddress), ImageError> {
        // Look up the image without the rights of any particular project, so that only an image
        // available to all projects is found. Otherwise anybody who is allowed to change a node
        // could use another project's private image as a boot file.
        let found = self
            .find_in_glance(&GlanceImage::Id(id), &Tenant::nobody())
            .await?;
        match found.spec.source {
            ImageSource::Web(address) => Ok((found.web, address)),
            ImageSource::File(_) => Err(ImageError::Unsupported("files of Glance on this machine")),
        }
    }

    /// Returns the files that a node's image in Glance names for a live instance.
    ///
    /// # Errors
    /// The node may not use the image, or the image names no files.
    pub async fn live_source(&self, id: Uuid, node: &NodeRecord) -> Result<Source, ImageError> {
        let found = self.find_for_node(&GlanceImage::Id(id), node).await?;
        found.live.ok_or_else(|| ImageError::Glance {
            image: id.to_string().into(),
            reason: "for the deploy interface `ramdisk`, it needs the id of an image in the property boot_iso_id, or in kernel_id and ramdisk_id".into(),
        })
    }

    /// Looks up a node's image in Glance, with the rights of the project that set the node's
    /// `image_source`.
    pub(crate) async fn find_for_node(
        &self,
        image: &GlanceImage,
        node: &NodeRecord,
    ) -> Result<glance::LocatedImage, ImageError> {
        let tenant = match image {
            GlanceImage::Id(_) => authors::of_image(node),
            GlanceImage::Name(_) => authors::of_image_name(node),
        };
        self.find_in_glance(image, &tenant).await
    }

    /// Looks up an image in Glance with the rights of `tenant`.
    async fn find_in_glance(
        &self,
        image: &GlanceImage,
        tenant: &Tenant,
    ) -> Result<glance::LocatedImage, ImageError> {
        let glance = self.glance.as_ref().ok_or_else(|| ImageError::Glance {
            image: image.to_string().into(),
            reason: "it is no URL, which would begin with https:// or file://, and baton has no credentials for Glance; set [glance]".into(),
        })?;
        glance.find(image, tenant).await
    }

    async fn expected(&self, spec: &ImageSpec) -> Result<Option<Checksum>, ImageError> {
        let (address, algorithm) = match &spec.checksum {
            ChecksumSource::Given(checksum) => return Ok(Some(checksum.clone())),
            ChecksumSource::Unknown | ChecksumSource::Immutable(_) => return Ok(None),
            ChecksumSource::Listed { address, algorithm } => (address, *algorithm),
        };
        let text = self.web.read(address, LISTING_BYTES_MAX).await?;
        let text = decode_lossy(&text);
        let mut found = listing::find(&text, &[spec.source.path()], algorithm);
        if found.is_err()
            && let ImageSource::Web(image) = &spec.source
        {
            // Follow the image's redirects and search again. A URL such as `…/latest` can redirect
            // to the file name that the checksum file lists.
            let mut paths = self.web.get(image, true).await?.paths;
            paths.dedup();
            found = listing::find(&text, &paths, algorithm);
        }
        let found = found.map_err(|reason| ImageError::Listing {
            address: address.to_string().into(),
            reason: reason.into(),
        })?;
        self.rules.check_algorithm(found.algorithm)?;
        Ok(Some(found))
    }

    fn open(&self, path: &std::path::Path) -> Result<std::fs::File, ImageError> {
        local::open(path, &self.rules.allowed_paths).map_err(|reason| unreadable(path, reason))
    }

    /// Runs disk I/O on a thread that may block.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, ImageError> + Send + 'static,
    ) -> Result<T, ImageError> {
        let this = self.clone();
        let done = background::run(move || work(&this)).await;
        done.map_err(not_stored)?
    }
}

fn not_stored(error: impl ToString) -> ImageError {
    ImageError::Store {
        image: "the image".into(),
        reason: error.to_string().into(),
    }
}

/// Returns the name of an image for messages.
fn name_of(source: &ImageSource) -> Box<str> {
    match source {
        ImageSource::Web(address) => address.to_string().into(),
        ImageSource::File(path) => format!("file://{}", path.display()).into(),
    }
}

fn unreadable(path: &std::path::Path, reason: impl ToString) -> ImageError {
    ImageError::File {
        path: path.display().to_string().into(),
        reason: reason.to_string().into(),
    }
}
