//! [`DirectDownloads`]: images that a machine downloads from their server instead of a conductor
//! (`image_download_source`).
//!
//! The conductor reads only the first bytes of such an image. That finds a wrong URL or format
//! before the machine is touched. The agent verifies the checksum, and converts a qcow2 image.

use super::compression::Compression;
use super::error::{ImageError, invalid};
use super::format::{self, Format, HEAD_BYTES, ImageType};
use super::intake::check_format;
use super::qcow2::Header;
use super::spec::{ImageRequest, ImageSource, ImageSpec};
use super::temp_url::TempUrls;
use super::{AgentImage, Images, Layout};
use crate::objects::ServiceLogin;
use crate::web::{Web, WebAddress};
use baton_config::sections::DownloadSource;
use baton_config::{Config, Kind as _};
use baton_model::authority::authors;
use baton_model::env::Clock;
use baton_model::node::record::NodeRecord;
use std::sync::Arc;

/// The key in `instance_info` and `driver_info`.
const KEY: &str = "image_download_source";

/// Finds the images that machines download without a conductor.
pub struct DirectDownloads {
    images: Images,
    default: DownloadSource,
    temp_urls: Option<TempUrls>,
    /// A client that also trusts the CA of Swift.
    swift_web: Web,
}

impl DirectDownloads {
    /// Reads the options of `[agent]` and `[glance]`. `swift_web` fetches temporary URLs.
    #[must_use]
    pub fn new(
        config: &Config,
        images: Images,
        swift_web: Web,
        swift: Option<ServiceLogin>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let swift = swift.filter(|_| config.reads_swift_account());
        let temp_urls = || TempUrls::new(&config.glance, swift, clock);
        Self {
            images,
            default: config.agent.image_download_source,
            temp_urls: config.signs_image_urls().then(temp_urls),
            swift_web,
        }
    }

    /// Returns the image of a node; `None` if it has to go through a conductor.
    ///
    /// # Errors
    /// See [`ImageError`].
    pub async fn find(&self, node: &NodeRecord) -> Result<Option<AgentImage>, ImageError> {
        let source = self.source(node)?;
        let request =
            ImageRequest::read(node.id, node.instance_info.summary(), &self.images.rules)?;
        match (request, source, &self.temp_urls) {
            // The agent never downloads from a URL of a project. It would request the URL in the
            // network of the ramdisks, and quote the response in an error that the project can
            // read.
            (ImageRequest::Described(spec), DownloadSource::Http | DownloadSource::Swift, _)
                if authors::is_by_operator(node, "image_source") =>
            {
                match &spec.source {
                    ImageSource::Web(url) => self.examine(&self.images.web, url, &spec, node).await,
                    ImageSource::File(_) => Ok(None),
                }
            }
            (ImageRequest::Glance(image, image_type), DownloadSource::Swift, Some(temp_urls)) => {
                let mut found = self.images.find_for_node(&image, node).await?;
                found.spec.image_type = image_type.unwrap_or(found.spec.image_type);
                let unusable = |reason: String| ImageError::Glance {
                    image: image.to_string().into(),
                    reason: format!("{reason} (see the options `swift_*` in [glance])").into(),
                };
                let url = temp_urls
                    .sign(&self.swift_web, found.id)
                    .await
                    .map_err(unusable)?;
                match self.examine(&self.swift_web, &url, &found.spec, node).await {
                    Err(ImageError::Web(error)) => Err(unusable(error.to_string())),
                    examined => examined,
                }
            }
            _ => Ok(None),
        }
    }

    /// Returns the choice of `instance_info`, or else of `driver_info`, or else of the option.
    fn source(&self, node: &NodeRecord) -> Result<DownloadSource, ImageError> {
        let chosen = [node.instance_info.summary(), &node.driver_info]
            .into_iter()
            .filter_map(|info| info.to_map().remove(KEY))
            .find(|value| !value.is_null() && *value != "");
        chosen.map_or(Ok(self.default), |value| {
            DownloadSource::read(&value.as_str().unwrap_or_default().into()).map_err(|_| {
                invalid(
                    KEY,
                    "it, or the same key in driver_info, is none of local, http, swift",
                )
            })
        })
    }

    /// Checks the first bytes of the image at `url`. Returns `None` if the agent cannot write such
    /// an image.
    async fn examine(
        &self,
        web: &Web,
        url: &WebAddress,
        spec: &ImageSpec,
        node: &NodeRecord,
    ) -> Result<Option<AgentImage>, ImageError> {
        let refused = |reason: &str| ImageError::Refused {
            image: url.to_string().into(),
            reason: reason.into(),
        };
        let (mut download, mut head) = (web.get(url, true).await?, Vec::new());
        while head.len() < HEAD_BYTES
            && let Some(piece) = download.next().await?
        {
            head.extend_from_slice(&piece);
        }
        let length = download.length;
        drop(download);
        if Compression::of(&head).is_some() {
            return Ok(None);
        }
        let format = format::detect(&head, spec.image_type).map_err(refused)?;
        let permitted = &self.images.rules.permitted_formats;
        check_format(format, spec.format.as_deref(), permitted).map_err(|why| refused(&why))?;
        let (disk_format, bytes) = if format == Format::Qcow2 {
            let header = Header::read(&head).map_err(|why| refused(&why))?;
            if header.is_extended {
                return Ok(None);
            }
            ("qcow2", header.size)
        } else {
            ("raw", length.unwrap_or_default())
        };
        let layout = match spec.image_type {
            ImageType::WholeDisk => None,
            ImageType::Partition => Some(Layout::read(node.instance_info.summary())?),
        };
        if let Some(layout) = &layout {
            layout.check_fits(bytes)?;
        }
        let checksum = self.images.expected(spec).await?;
        Ok(checksum.map(|checksum| AgentImage {
            url: url.expose().into(),
            disk_format,
            checksum,
            layout,
        }))
    }
}
