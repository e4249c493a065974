//! [`ImageRequest`]: the image that a user requests, parsed from `instance_info` and validated
//! without any network request.
//!
//! baton never modifies `instance_info`. Ironic does: it writes back the checksum of the converted
//! image and the URL to which the download was redirected, and that makes the next rebuild fail.

use super::ImageRules;
use super::checksum::{Algorithm, Checksum};
use super::error::{ImageError, invalid};
use super::format::ImageType;
use super::oci::Reference;
use crate::web::WebAddress;
use baton_model::ids::NodeId;
use baton_model::ids::glance_id;
use baton_model::json::Json;
use baton_model::url::strip_scheme;
use serde_json::{Map, Value};
use std::fmt;
use std::path::PathBuf;
use uuid::Uuid;

/// The image that a user requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ImageRequest {
    /// A URL or file, with the checksum and format that the user gives.
    Described(ImageSpec),
    /// An image in Glance. Glance provides the checksum and the format. It also provides the image
    /// type, unless the user gives one.
    Glance(GlanceImage, Option<ImageType>),
    /// An image in a container registry, which provides its checksum.
    Registry(Reference, ImageType),
}

/// How a user names an image of Glance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GlanceImage {
    Id(Uuid),
    Name(Box<str>),
}

impl GlanceImage {
    /// Maximum length of a name in Glance.
    const NAME_CHARS_MAX: usize = 255;

    /// Parses the ID or name of an image, with or without `glance://`. Returns `None` for other
    /// URLs and for paths.
    fn read(source: &str) -> Option<Self> {
        let is_bare = !source.contains(":/") && !source.starts_with('/');
        let name = source
            .strip_prefix("glance://")
            .or(is_bare.then_some(source))?;
        let fits = (1..=Self::NAME_CHARS_MAX).contains(&name.chars().count());
        fits.then(|| glance_id(name).map_or_else(|| Self::Name(name.into()), Self::Id))
    }
}

impl fmt::Display for GlanceImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "{id}"),
            Self::Name(name) => write!(f, "{name:?}"),
        }
    }
}

/// An image, as its user describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImageSpec {
    /// Where the image is.
    pub(crate) source: ImageSource,
    /// The source of the expected checksum.
    pub(crate) checksum: ChecksumSource,
    /// `image_disk_format`, if given.
    pub(crate) format: Option<Box<str>>,
    /// Whether the image is a whole disk or a partition.
    pub(crate) image_type: ImageType,
}

/// Where an image is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ImageSource {
    /// On a web server.
    Web(WebAddress),
    /// On this conductor.
    File(PathBuf),
}

impl ImageSource {
    /// Returns the path, for matching against the names in checksum files.
    pub(super) fn path(&self) -> String {
        match self {
            Self::Web(address) => address.path(),
            Self::File(path) => path.to_string_lossy().into_owned(),
        }
    }
}

/// The source of an image's expected checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChecksumSource {
    /// The checksum is given directly.
    Given(Checksum),
    /// The checksum is listed in a checksum file.
    Listed {
        /// The checksum file.
        address: WebAddress,
        /// The algorithm to use if the file has several.
        algorithm: Option<Algorithm>,
    },
    /// There is no checksum, which is allowed for the operator's local files.
    Unknown,
    /// Glance has no checksum of the image with this id, whose content never changes.
    Immutable(Uuid),
}

impl ImageRequest {
    /// Reads the keys `image_*` of `instance_info`.
    ///
    /// # Errors
    /// A key is missing, invalid or not supported yet. Where Ironic has the same error, the message
    /// is Ironic's.
    pub(crate) fn read(
        node: NodeId,
        instance_info: &Json,
        rules: &ImageRules,
    ) -> Result<Self, ImageError> {
        let info = instance_info.to_map();
        let info = Info(&info);
        let source = info.text("image_source")?.ok_or(ImageError::Missing {
            node,
            what: "\"image_source\"",
        })?;
        let image_type = match info.text("image_type")? {
            None => None,
            Some("whole-disk") => Some(ImageType::WholeDisk),
            Some("partition") => Some(ImageType::Partition),
            Some(_) => {
                return Err(invalid(
                    "image_type",
                    "it is neither whole-disk nor partition",
                ));
            }
        };
        if let Some(image) = GlanceImage::read(source) {
            return Ok(Self::Glance(image, image_type));
        }
        if let Some(reference) = source.strip_prefix("oci://") {
            let reference =
                Reference::parse(reference).map_err(|reason| invalid("image_source", reason))?;
            return Ok(Self::Registry(
                reference,
                image_type.unwrap_or(ImageType::WholeDisk),
            ));
        }
        let image_type = match image_type {
            Some(named) => named,
            // Ironic treats an image with its own kernel as a partition image.
            None if info.text("kernel")?.or(info.text("ramdisk")?).is_some() => {
                ImageType::Partition
            }
            None => ImageType::WholeDisk,
        };
        let source = read_source(source)?;
        let checksum = read_checksum(node, &info, rules, &source)?;
        let format = info.text("image_disk_format")?.map(str::to_ascii_lowercase);
        Ok(Self::Described(ImageSpec {
            source,
            checksum,
            format: format.map(Into::into),
            image_type,
        }))
    }
}

struct Info<'a>(&'a Map<String, Value>);

impl<'a> Info<'a> {
    /// Returns the trimmed string, or `None` if it is missing or empty.
    fn text(&self, key: &'static str) -> Result<Option<&'a str>, ImageError> {
        match self.0.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.trim()).filter(|text| !text.is_empty())),
            Some(_) => Err(invalid(key, "it is no text")),
        }
    }
}

fn read_source(text: &str) -> Result<ImageSource, ImageError> {
    const KEY: &str = "image_source";
    if WebAddress::has_http_scheme(text) {
        let address = WebAddress::parse(text).map_err(|reason| invalid(KEY, reason))?;
        return Ok(ImageSource::Web(address));
    }
    if let Some(rest) = strip_scheme(text, "file") {
        let path = rest.strip_prefix("localhost").unwrap_or(rest);
        if !path.starts_with('/') {
            return Err(invalid(
                KEY,
                "a file: address needs an absolute path, as in file:///var/lib/ironic/a.qcow2",
            ));
        }
        return Ok(ImageSource::File(path.into()));
    }
    Err(match strip_scheme(text, "swift") {
        Some(_) => ImageError::Unsupported("images in the object store (Swift)"),
        None => invalid(
            KEY,
            "it is neither an address with http://, https://, oci:// or file:// nor the id or name of an image in Glance",
        ),
    })
}

fn read_checksum(
    node: NodeId,
    info: &Info<'_>,
    rules: &ImageRules,
    source: &ImageSource,
) -> Result<ChecksumSource, ImageError> {
    let algorithm = info.text("image_os_hash_algo")?;
    let named = |name: &str| {
        let mut all = Algorithm::ALL.into_iter();
        all.find(|known| known.name().eq_ignore_ascii_case(&name.replace('-', "")))
            .ok_or_else(|| invalid("image_os_hash_algo", "it is none of md5, sha256, sha512"))
    };
    let algorithm = algorithm.map(named).transpose()?;
    let (key, text) = match (
        info.text("image_os_hash_value")?,
        info.text("image_checksum")?,
    ) {
        (Some(value), _) if algorithm.is_some() => ("image_os_hash_value", value),
        (_, Some(value)) => ("image_checksum", value),
        (Some(_), None) => {
            return Err(invalid(
                "image_os_hash_value",
                "it needs image_os_hash_algo",
            ));
        }
        (None, None) if matches!(source, ImageSource::File(_)) => {
            return Ok(ChecksumSource::Unknown);
        }
        (None, None) => {
            return Err(ImageError::Missing {
                node,
                what: "\"image_checksum\", or \"image_os_hash_algo\" and \"image_os_hash_value\"",
            });
        }
    };
    // `image_os_hash_algo` does not apply to `image_checksum`, whose length determines its
    // algorithm.
    let algorithm = algorithm.filter(|_| key == "image_os_hash_value");
    // Ansible and container tools write `sha256:DIGITS`.
    let (prefix, rest) = text.split_once(':').unwrap_or_default();
    let (algorithm, text) = match named(prefix) {
        Ok(own) if algorithm.is_none_or(|other| other == own) => (Some(own), rest),
        _ => (algorithm, text),
    };
    if WebAddress::has_http_scheme(text) {
        let address = WebAddress::parse(text).map_err(|reason| invalid(key, reason))?;
        return Ok(ChecksumSource::Listed { address, algorithm });
    }
    let checksum = Checksum::parse(text).ok_or_else(|| {
        invalid(
            key,
            "it is neither the address of a checksum file nor 32, 64 or 128 hexadecimal digits",
        )
    })?;
    if let Some(algorithm) = algorithm.filter(|algorithm| *algorithm != checksum.algorithm) {
        let (name, digits) = (algorithm.name(), algorithm.digits());
        return Err(invalid(
            key,
            &format!("a checksum of {name} has {digits} digits"),
        ));
    }
    rules.check_algorithm(checksum.algorithm)?;
    Ok(ChecksumSource::Given(checksum))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn request(info: Value) -> Result<ImageRequest, String> {
        let info = Json::from_map(info.as_object().unwrap());
        let parsed = ImageRequest::read(NodeId(Uuid::nil()), &info, &ImageRules::default());
        parsed.map_err(|error| error.to_string())
    }

    fn read(info: Value) -> Result<ImageSpec, String> {
        match request(info)? {
            ImageRequest::Described(spec) => Ok(spec),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn checksums_are_taken_in_every_form() {
        let (md5, sha) = ("aB".repeat(16), "cD".repeat(32));
        let given = |info: Value| match read(info).unwrap().checksum {
            ChecksumSource::Given(checksum) => checksum.to_string(),
            other => panic!("{other:?}"),
        };
        let source = "http://h/a.raw";
        assert_eq!(
            given(json!({ "image_source": source, "image_checksum": md5 })),
            format!("md5 {}", "ab".repeat(16))
        );
        assert_eq!(
            given(json!({
                "image_source": source, "image_checksum": md5,
                "image_os_hash_algo": "SHA256", "image_os_hash_value": sha,
            })),
            format!("sha256 {}", "cd".repeat(32))
        );
        let listed = read(json!({
            "image_source": source, "image_os_hash_algo": "sha512", "image_os_hash_value": "https://h/SUMS",
        }));
        assert!(matches!(
            listed.unwrap().checksum,
            ChecksumSource::Listed {
                algorithm: Some(Algorithm::Sha512),
                ..
            }
        ));
        let id = "2d0ab8d9-5ea0-4ff4-8f6c-6d0f1b6c1d3f";
        for source in [id.to_owned(), format!("glance://{id}")] {
            let found = request(json!({ "image_source": source })).unwrap();
            assert_eq!(
                found,
                ImageRequest::Glance(GlanceImage::Id(id.parse().unwrap()), None)
            );
        }
        let file = read(json!({ "image_source": "file:///var/lib/ironic/a.raw" })).unwrap();
        assert_eq!(file.checksum, ChecksumSource::Unknown);
    }

    #[test]
    fn what_is_wrong_is_named() {
        let sha = "a".repeat(64);
        for (info, expected) in [
            (json!({}), "image_source"),
            (
                json!({ "image_source": 7 }),
                "instance_info/image_source: it is no text",
            ),
            (
                json!({ "image_source": "http://h/a" }),
                "image_source's \"image_checksum\", or \"image_os_hash_algo\" and \"image_os_hash_value\" must be provided in \
                 instance_info for node 00000000-0000-0000-0000-000000000000",
            ),
            (
                json!({ "image_source": "http://h/a", "image_checksum": "abc" }),
                "hexadecimal",
            ),
            (
                json!({ "image_source": "http://h/a", "image_os_hash_value": sha }),
                "needs image_os_hash_algo",
            ),
            (
                json!({ "image_source": "http://h/a", "image_os_hash_value": sha, "image_os_hash_algo": "sha512" }),
                "128 digits",
            ),
            (
                json!({ "image_source": "http://h/a", "image_os_hash_value": sha, "image_os_hash_algo": "blake2" }),
                "none of md5",
            ),
            (
                json!({ "image_source": "/debian" }),
                "the id or name of an image",
            ),
            (
                json!({ "image_source": "oci://h" }),
                "write oci://host/repository",
            ),
            (
                json!({ "image_source": "ftp://h/a" }),
                "neither an address with http://",
            ),
            (json!({ "image_source": "file://a" }), "absolute path"),
            (
                json!({ "image_source": "http://h/a", "image_checksum": sha, "image_type": "part" }),
                "neither whole-disk nor partition",
            ),
        ] {
            let error = read(info.clone()).unwrap_err();
            assert!(error.contains(expected), "{info}: {error}");
        }
    }
}
