//! Finds the checksum of an image that a user names without one.

use super::error::{ImageError, invalid};
use super::format::ImageType;
use super::scope::Scope;
use super::spec::{ChecksumSource, ImageRequest, ImageSource, ImageSpec};
use super::{Checksum, Images, LISTING_BYTES_MAX, listing};
use crate::web::WebAddress;
use baton_model::node::record::NodeRecord;
use baton_model::text::decode_lossy;
use serde_json::Value;

/// The names of checksum files, in the order in which they are tried. `*` is the image's name.
const NAMES: [&str; 13] = [
    "*.sha256",        // openSUSE, and most build tools
    "*.sha512",        // Alpine
    "*.CHECKSUM",      // Rocky Linux
    "*.SHA256SUM",     // CentOS Stream
    "SHA256SUMS",      // Ubuntu
    "SHA512SUMS",      // Debian
    "CHECKSUM",        // AlmaLinux
    "*.SHA256",        // Arch Linux
    "*.DIGESTS",       // Flatcar
    "CHECKSUM.SHA512", // FreeBSD
    "CHECKSUM.SHA256", // FreeBSD
    "sha256sum.txt",   // Talos
    "meta.json",       // Fedora CoreOS
];

/// Fedora names the file after edition, release, compose and architecture:
/// `Fedora-Cloud-42-1.1-x86_64-CHECKSUM` for `Fedora-Cloud-Base-Generic-42-1.1.x86_64.qcow2`.
fn fedora_name(image: &str) -> Option<String> {
    let (edition, rest) = image.strip_prefix("Fedora-")?.split_once('-')?;
    let is_arch = |word: &&str| matches!(*word, "x86_64" | "aarch64" | "ppc64le");
    let arch = rest.split(['-', '.']).find(is_arch)?;
    let mut parts = rest.rsplit('-');
    let (last, release) = (parts.next()?, parts.next()?);
    let numbers = last
        .split('.')
        .take_while(|part| part.parse::<u32>().is_ok());
    let compose = numbers.collect::<Vec<_>>().join(".");
    Some(format!(
        "Fedora-{edition}-{release}-{compose}-{arch}-CHECKSUM"
    ))
}

impl Images {
    /// Returns the checksum that `instance_info` gives or points to, or else that of a checksum
    /// file beside the image. `None` for an image that needs none.
    ///
    /// # Errors
    /// The image or its checksum file cannot be fetched, or there is no checksum.
    pub async fn checksum_of(&self, node: &NodeRecord) -> Result<Option<Checksum>, ImageError> {
        let info = node.instance_info.summary_map();
        let source = info.get("image_source").and_then(Value::as_str);
        let source = source.and_then(|source| WebAddress::parse(source).ok());
        if let Some(image) = source.filter(|_| !info.contains_key("image_checksum")) {
            return self
                .find_beside(image, &Scope::of_projects(node))
                .await
                .map(Some);
        }
        match ImageRequest::read(node.id, node.instance_info.summary(), &self.rules)? {
            ImageRequest::Described(spec) => self.expected(&spec).await,
            ImageRequest::Glance(..) | ImageRequest::Registry(..) => Ok(None),
        }
    }

    async fn find_beside(&self, image: WebAddress, scope: &Scope) -> Result<Checksum, ImageError> {
        // A wrong URL of the image is the more likely mistake, so it is reported first.
        let mut paths = self.web.get(&image, true).await?.paths;
        paths.dedup();
        let url = image.expose().split(['?', '#']).next().unwrap_or_default();
        let (folder, file) = url.rsplit_once('/').unwrap_or_default();
        let names = NAMES.map(|name| name.replace('*', file));
        let mut guess = None;
        for name in names.into_iter().chain(fedora_name(file)) {
            if let Ok(address) = WebAddress::parse(&format!("{folder}/{name}"))
                && let Ok(text) = self.web.read(&address, LISTING_BYTES_MAX).await
                && let text = decode_lossy(&text)
                && let Ok(found) = listing::find(&text, &paths, None)
            {
                if name.starts_with(&format!("{file}.")) || listing::names_any(&text, &paths) {
                    return Ok(found);
                }
                guess.get_or_insert(found);
            }
        }
        // The only entry in a file of the folder is that of another image, unless this one was
        // renamed.
        if let Some(guess) = guess {
            let spec = ImageSpec {
                source: ImageSource::Web(image),
                checksum: ChecksumSource::Given(guess.clone()),
                format: None,
                image_type: ImageType::WholeDisk,
            };
            let prepared = Box::pin(self.verify_described(&spec, scope)).await;
            if !matches!(prepared, Err(ImageError::Mismatch { .. })) {
                return Ok(guess);
            }
        }
        let reason = "it is missing, and no checksum file is beside the image; give the digits, or \
                      the URL of a file that has them (`--checksum` of `baton deploy`)";
        Err(invalid("image_checksum", reason))
    }
}
