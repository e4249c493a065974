//! [`Glance`]: finds images by ID or name in OpenStack's image service.
//!
//! Uses Glance's API v2: `GET /v2/images/{id}` returns the metadata of an image, and
//! `GET /v2/images/{id}/file` its data.

use super::checksum::{Algorithm, Checksum};
use super::error::ImageError;
use super::format::ImageType;
use super::spec::{ChecksumSource, GlanceImage, ImageSource, ImageSpec};
use crate::net::escape;
use crate::web::{Web, WebAddress, WebError, WebOptions};
use baton_model::ids::glance_id;
use baton_model::machine::Tenant;
use baton_model::node::live::Source;
use baton_model::port::service::{Access, Service};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// Maximum size of an image's metadata. It usually has 2 KB, but a single property can have up to
/// 64 KB.
const RECORD_BYTES_MAX: usize = 1 << 20;

/// Maximum number of images with the same name in one listing. For each of them, baton possibly
/// needs another request to list the projects that the image is shared with (its members).
const SAME_NAME_MAX: usize = 100;
/// Number of IDs that the error for an ambiguous name lists.
const SHOWN_MAX: usize = 3;

/// The image service, and a client for it.
#[derive(Clone)]
pub struct Glance {
    service: Arc<dyn Service>,
    web: Web,
}

/// The fields of Glance's image metadata that baton uses.
#[derive(Deserialize)]
struct Record {
    id: Uuid,
    status: Box<str>,
    visibility: Box<str>,
    owner: Option<Box<str>>,
    disk_format: Option<Box<str>>,
    checksum: Option<Box<str>>,
    os_hash_algo: Option<Box<str>>,
    os_hash_value: Option<Box<str>>,
    rootfs_uuid: Option<Box<str>>,
    img_type: Option<Box<str>>,
    kernel_id: Option<Box<str>>,
    ramdisk_id: Option<Box<str>>,
    boot_iso_id: Option<Box<str>>,
}

#[derive(Deserialize)]
struct Listing {
    images: Vec<Record>,
    next: Option<Box<str>>,
}

#[derive(Deserialize)]
struct Members {
    members: Vec<Member>,
}

#[derive(Deserialize)]
struct Member {
    member_id: Box<str>,
    status: Box<str>,
}

/// An image that was found in Glance and that the tenant is allowed to use.
pub(crate) struct LocatedImage {
    pub(super) id: Uuid,
    /// The image's URL, checksum and format, in the same form as for an image that the user
    /// describes in `instance_info`.
    pub(super) spec: ImageSpec,
    /// A client that is authenticated at Glance.
    pub(super) web: Web,
    /// The UUID of the root file system for the boot loader (`rootfs_uuid`, which Ironic reads for
    /// software RAID).
    pub(crate) root: Option<Box<str>>,
    /// The files that it names, if it stands for a live instance.
    pub(super) live: Option<Source>,
}

impl Glance {
    /// Creates a client for `service`. `options` are the HTTP options for image servers, which the
    /// caller has adjusted because the operator trusts this service.
    #[must_use]
    pub fn new(service: Arc<dyn Service>, options: WebOptions) -> Self {
        Self {
            service,
            web: Web::new(options),
        }
    }

    /// Looks up an image on behalf of `tenant`, the project that requested the image.
    pub(super) async fn find(
        &self,
        image: &GlanceImage,
        tenant: &Tenant,
    ) -> Result<LocatedImage, ImageError> {
        let (web, access) = (&self.web, &self.access(None).await?);
        let lookup = Lookup {
            web,
            access,
            tenant,
        };
        match lookup.find(image).await {
            // Log in again and retry, because a Keystone token can be revoked before it expires.
            Err(error) if error.is_unauthorized() => {
                let access = &self.access(Some(access.clone())).await?;
                Lookup { access, ..lookup }.find(image).await
            }
            found => found,
        }
    }

    async fn access(&self, refused: Option<Access>) -> Result<Access, ImageError> {
        let access = self.service.access(refused).await;
        access.map_err(|error| ImageError::Login {
            reason: error.text,
            is_transient: error.is_transient,
        })
    }
}

/// One search for an image, with baton's login and for one tenant.
struct Lookup<'a> {
    web: &'a Web,
    access: &'a Access,
    tenant: &'a Tenant,
}

impl Lookup<'_> {
    async fn find(&self, image: &GlanceImage) -> Result<LocatedImage, ImageError> {
        let refuse = |reason: String| ImageError::Glance {
            image: image.to_string().into(),
            reason: reason.into(),
        };
        let record: Record = match image {
            GlanceImage::Id(id) => self.read(&format!("/{id}")).await?,
            GlanceImage::Name(name) => self.named(name, refuse).await?,
        };
        if *record.status != *"active" {
            return Err(refuse(format!("its status is {}", record.status)));
        }
        // `tenant` is empty if an operator or Nova has requested the image. Operators and Nova are
        // allowed to use every image.
        let is_free = self.tenant.0.is_empty() || *record.visibility == *"community";
        if !is_free && !self.is_for(&record).await? {
            return Err(refuse(
                "it is not available to the project that has set image_source; share it with that project, or make it \
                 public"
                    .to_owned(),
            ));
        }
        // An image whose location was set by a request has none.
        let checksum = record.checksum().map(ChecksumSource::Given);
        // Only ids count: the owner of an image must not make a conductor fetch a URL.
        let id = |text: &Option<Box<str>>| Some(glance_id(text.as_deref()?)?.to_string());
        let kernel = || {
            Some(Source::Kernel(
                id(&record.kernel_id)?,
                id(&record.ramdisk_id)?,
            ))
        };
        Ok(LocatedImage {
            id: record.id,
            live: id(&record.boot_iso_id).map(Source::Iso).or_else(kernel),
            spec: ImageSpec {
                source: ImageSource::Web(address(self.access, &format!("/{}/file", record.id))?),
                checksum: checksum.unwrap_or(ChecksumSource::Immutable(record.id)),
                image_type: record.image_type(),
                // `ami` marks a partition image and does not specify a format.
                format: record.disk_format.filter(|format| **format != *"ami"),
            },
            web: self.web.with_access(self.access),
            root: record.rootfs_uuid,
        })
    }

    /// Finds the single usable image with this name. Images of projects unrelated to `tenant` are
    /// always ignored, even if they are community images, because any project can publish a
    /// community image under any name.
    async fn named(
        &self,
        name: &str,
        refuse: impl Fn(String) -> ImageError,
    ) -> Result<Record, ImageError> {
        let mut namesakes = self.list(name, "").await?;
        if namesakes.is_none() {
            namesakes = self.list_public_and_owned(name).await?;
        }
        let namesakes = namesakes
            .ok_or_else(|| refuse("too many images have this name; use the id".to_owned()))?;
        let mut usable = Vec::new();
        for record in namesakes {
            if self.is_for(&record).await? {
                usable.push(record);
            }
        }
        if usable.len() > 1 {
            let ids: Vec<_> = usable
                .iter()
                .take(SHOWN_MAX)
                .map(|one| one.id.to_string())
                .collect();
            let (count, ids) = (usable.len(), ids.join(" or "));
            return Err(refuse(format!(
                "{count} images have this name; use an id, such as {ids}"
            )));
        }
        usable.pop().ok_or_else(|| {
            let reason = "no active image has this name among the public ones and those of the project that has set \
                          image_source (for an operator: of the owner and the lessee); check the name, or use the id";
            refuse(reason.to_owned())
        })
    }

    /// The active images of this name that pass `filter`; `None` if they fill more than a page.
    async fn list(&self, name: &str, filter: &str) -> Result<Option<Vec<Record>>, WebError> {
        // Without `eq:`, Glance would parse the text before a colon in the name as a filter
        // operator.
        let query = format!(
            "?name=eq:{}&status=active&limit={SAME_NAME_MAX}{filter}",
            escape(name)
        );
        let Listing { images, next } = self.read(&query).await?;
        Ok((next.is_none() && images.len() <= SAME_NAME_MAX).then_some(images))
    }

    /// Lists the images with this name that are public, or that belong to `tenant` or to baton's
    /// own project.
    ///
    /// This is the fallback if the unfiltered listing is too long. With an administrator's login,
    /// the unfiltered listing includes the images of all projects, so any project could fill it
    /// with images of the same name. The fallback leaves out shared images, because Glance cannot
    /// list the images that are shared with a project other than baton's.
    async fn list_public_and_owned(&self, name: &str) -> Result<Option<Vec<Record>>, WebError> {
        let mut filters = vec!["&visibility=public".to_owned()];
        let owners = self.tenant.0.iter().chain(&self.access.project);
        filters.extend(owners.map(|owner| format!("&owner={}", escape(owner))));
        let mut all = BTreeMap::new();
        for filter in filters {
            let Some(page) = self.list(name, &filter).await? else {
                return Ok(None);
            };
            all.extend(page.into_iter().map(|record| (record.id, record)));
        }
        Ok(Some(all.into_values().collect()))
    }

    async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, WebError> {
        let address = address(self.access, path)?;
        let text = self
            .web
            .with_access(self.access)
            .read(&address, RECORD_BYTES_MAX)
            .await?;
        serde_json::from_slice(&text).map_err(|error| {
            WebError::new(&address, &format!("the answer makes no sense: {error}"))
        })
    }

    /// Whether an image is available to `tenant`. baton has to check this itself, because its own
    /// login can possibly see the images of all projects.
    async fn is_for(&self, record: &Record) -> Result<bool, WebError> {
        if *record.visibility == *"public" {
            return Ok(true);
        }
        // Images of baton's own project are available to all machines, as in Ironic
        // (`service_utils.is_image_available`).
        let ours = self.access.project.as_deref();
        let may = |project: &str| {
            ours == Some(project) || self.tenant.0.iter().any(|own| **own == *project)
        };
        if record.owner.as_deref().is_some_and(may) {
            return Ok(true);
        }
        if *record.visibility != *"shared" {
            return Ok(false);
        }
        let members = match self
            .read::<Members>(&format!("/{}/members", record.id))
            .await
        {
            Err(error) if matches!(error.status, Some(403 | 404)) => return Ok(false),
            found => found?.members,
        };
        Ok(members
            .iter()
            .any(|member| *member.status == *"accepted" && may(&member.member_id)))
    }
}

impl Record {
    /// Returns whether the image is a whole disk or a partition, by the same rule as Ironic
    /// (`images.is_whole_disk_image`).
    fn image_type(&self) -> ImageType {
        let mut boot_files = self.kernel_id.iter().chain(&self.ramdisk_id);
        match self.img_type.as_deref() {
            Some("partition") => ImageType::Partition,
            None if boot_files.any(|id| !id.is_empty()) => ImageType::Partition,
            _ => ImageType::WholeDisk,
        }
    }

    /// Returns the strongest supported checksum. The field `checksum` is MD5.
    fn checksum(&self) -> Option<Checksum> {
        let strong = self.os_hash_value.as_deref().and_then(Checksum::parse);
        let algorithm = self.os_hash_algo.as_deref();
        let strong = strong.filter(|strong| algorithm == Some(strong.algorithm.name()));
        let weak = self.checksum.as_deref().and_then(Checksum::parse);
        strong.or(weak.filter(|weak| weak.algorithm == Algorithm::Md5))
    }
}

/// Returns the URL of `path` below `/v2/images`. Glance's URL in the Keystone catalog can be with
/// or without a trailing `/v2`.
fn address(access: &Access, path: &str) -> Result<WebAddress, WebError> {
    let base = access.url.trim_end_matches('/');
    let base = base.strip_suffix("/v2").unwrap_or(base);
    WebAddress::parse(&format!("{base}/v2/images{path}")).map_err(|reason| {
        WebError::new(
            &base,
            &format!("the address of Glance is of no use: {reason}"),
        )
    })
}
