//! Errors of preparing an image, with messages that name the image and the failed check.

use super::checksum::Checksum;
use crate::web::WebError;
use baton_model::ids::NodeId;
use baton_model::machine::ProvisionError;

/// A failure to fetch, validate or store an image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImageError {
    /// A required key is missing from `instance_info`. The message is Ironic's.
    #[error("image_source's {what} must be provided in instance_info for node {node}")]
    Missing {
        /// The node.
        node: NodeId,
        /// The missing item.
        what: &'static str,
    },
    /// A value in `instance_info` is invalid.
    #[error("instance_info/{key}: {reason}")]
    Invalid {
        /// The key.
        key: &'static str,
        /// Why the value is invalid.
        reason: Box<str>,
    },
    /// A feature of Ironic that baton does not support yet.
    #[error("{0} are not supported yet; use an http, https, oci or file address")]
    Unsupported(&'static str),
    /// A local file is not permitted or cannot be read.
    #[error("{path}: {reason}")]
    File {
        /// The path, as the user wrote it.
        path: Box<str>,
        /// Why the file cannot be used.
        reason: Box<str>,
    },
    /// The image or its checksum file cannot be fetched.
    #[error(transparent)]
    Web(#[from] WebError),
    /// Authentication for Glance failed.
    #[error("no login at Glance; check [glance] and [nova]: {reason}")]
    Login {
        /// The cause of the failure.
        reason: Box<str>,
        /// Whether another attempt may succeed.
        is_transient: bool,
    },
    /// An image of Glance that cannot be used.
    #[error("image {image} of Glance cannot be used: {reason}")]
    Glance {
        /// Its id or name.
        image: Box<str>,
        /// Why the image cannot be used.
        reason: Box<str>,
    },
    /// An image of a container registry that cannot be used.
    #[error("image {image} cannot be used: {reason}")]
    Registry {
        /// Its address.
        image: Box<str>,
        /// Why the image cannot be used.
        reason: Box<str>,
    },
    /// An image of a container registry that is no disk image.
    #[error("image {image} is a container; install it with the deploy interface bootc")]
    Container {
        /// Its address.
        image: Box<str>,
    },
    /// The checksum file has no usable checksum for the image.
    #[error("checksum file {address}: {reason}")]
    Listing {
        /// The checksum file.
        address: Box<str>,
        /// Why no checksum was found.
        reason: Box<str>,
    },
    /// The image's checksum differs from the expected one. The first sentence of the message is
    /// Ironic's.
    #[error(
        "The supplied image checksum is invalid or does not match. {image} has {found}, and {expected} was expected"
    )]
    Mismatch {
        /// The image.
        image: Box<str>,
        /// The computed checksum.
        found: Checksum,
        /// The expected checksum.
        expected: Checksum,
    },
    /// The image has a format or size that baton does not write to a disk. The first sentence of
    /// the message is Ironic's.
    #[error("The requested image is not valid for use. {image} is {reason}")]
    Refused {
        /// The image.
        image: Box<str>,
        /// A description of the file that completes "<image> is".
        reason: Box<str>,
    },
    /// This conductor cannot store the image.
    #[error("could not store {image}: {reason}")]
    Store {
        /// The image.
        image: Box<str>,
        /// The cause of the failure.
        reason: Box<str>,
    },
}

pub(super) fn invalid(key: &'static str, reason: &str) -> ImageError {
    let reason = reason.into();
    ImageError::Invalid { key, reason }
}

impl ImageError {
    /// Whether a server has refused baton's credentials (HTTP 401).
    pub(super) fn is_unauthorized(&self) -> bool {
        matches!(self, Self::Web(error) if error.status == Some(401))
    }

    /// Whether the error is transient, so that a retry could succeed. Errors of image servers do
    /// not count as transient, because the HTTP client has already retried those requests.
    #[must_use]
    pub const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Login {
                is_transient: true,
                ..
            }
        )
    }
}

impl From<ImageError> for ProvisionError {
    fn from(error: ImageError) -> Self {
        Self::new(error.to_string(), !error.is_transient())
    }
}
