//! Finds the checksum of an image that a user names without one.

use super::error::{ImageError, invalid};
use super::spec::ImageRequest;
use super::{Checksum, Images, LISTING_BYTES_MAX, listing};
use crate::web::WebAddress;
use baton_model::node::record::NodeRecord;
use serde_json::Value;

/// Files of the image's own, as Rocky Linux and most build tools name them.
const SUFFIXES: [&str; 4] = [".sha256", ".sha512", ".CHECKSUM", ".SHA256SUM"];

/// Files of the image's directory, as Ubuntu, Debian and AlmaLinux name them.
const LISTS: [&str; 3] = ["SHA256SUMS", "SHA512SUMS", "CHECKSUM"];

impl Images {
    /// Returns the checksum that `instance_info` gives or points to, or else that of a checksum
    /// file beside the image. `None` for an image that needs none.
    ///
    /// # Errors
    /// The image or its checksum file cannot be fetched, or there is no checksum.
    pub async fn checksum_of(&self, node: &NodeRecord) -> Result<Option<Checksum>, ImageError> {
        let info = node.instance_info.to_map();
        let source = info.get("image_source").and_then(Value::as_str);
        let source = source.and_then(|source| WebAddress::parse(source).ok());
        if let Some(image) = source.filter(|_| !info.contains_key("image_checksum")) {
            return self.find_beside(&image).await.map(Some);
        }
        match ImageRequest::read(node.id, &node.instance_info, &self.rules)? {
            ImageRequest::Described(spec) => self.expected(&spec).await,
            ImageRequest::Glance(..) | ImageRequest::Registry(..) => Ok(None),
        }
    }

    async fn find_beside(&self, image: &WebAddress) -> Result<Checksum, ImageError> {
        // A wrong URL of the image is the more likely mistake, so it is reported first.
        let mut paths = self.web.get(image, true).await?.paths;
        paths.dedup();
        let url = image.expose().split(['?', '#']).next().unwrap_or_default();
        let (folder, _) = url.rsplit_once('/').unwrap_or_default();
        let own = SUFFIXES.map(|suffix| format!("{url}{suffix}"));
        let lists = LISTS.map(|name| format!("{folder}/{name}"));
        for candidate in own.iter().chain(&lists) {
            if let Ok(address) = WebAddress::parse(candidate)
                && let Ok(text) = self.web.read(&address, LISTING_BYTES_MAX).await
                && let Ok(found) = listing::find(&listing::decode(&text), &paths, None)
            {
                return Ok(found);
            }
        }
        let reason = "it is missing, and no checksum file is beside the image; give the digits, or \
                      the URL of a file that has them";
        Err(invalid("image_checksum", reason))
    }
}
