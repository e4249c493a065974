//! Why an image cannot be written, in words that name the image and the check.

use super::checksum::Checksum;
use crate::web::WebError;
use baton_model::ids::NodeId;

/// An image that cannot be had.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImageError {
    /// `instance_info` lacks something. Ironic's words.
    #[error("image_source's {what} must be provided in instance_info for node {node}")]
    Missing {
        /// The node.
        node: NodeId,
        /// What is missing.
        what: &'static str,
    },
    /// A value in `instance_info` is of no use.
    #[error("instance_info/{key}: {reason}")]
    Invalid {
        /// The key.
        key: &'static str,
        /// What is wrong with it.
        reason: Box<str>,
    },
    /// Ironic can do this, and baton cannot yet.
    #[error("{0} are not supported yet; use an http, https, oci or file address")]
    Unsupported(&'static str),
    /// A file on this conductor that may not be read, or cannot.
    #[error("{path}: {reason}")]
    File {
        /// The path, as the user wrote it.
        path: Box<str>,
        /// What is wrong with it.
        reason: Box<str>,
    },
    /// The image or its checksum file cannot be fetched.
    #[error(transparent)]
    Web(#[from] WebError),
    /// Glance lets nobody in.
    #[error("no login at Glance; check [glance] and [nova]: {reason}")]
    Login {
        /// What went wrong.
        reason: Box<str>,
        /// Whether another attempt may succeed.
        is_passing: bool,
    },
    /// An image of Glance that cannot be used.
    #[error("image {image} of Glance cannot be used: {reason}")]
    Glance {
        /// Its id or name.
        image: Box<str>,
        /// Why.
        reason: Box<str>,
    },
    /// An image of a container registry that cannot be used.
    #[error("image {image} cannot be used: {reason}")]
    Registry {
        /// Its address.
        image: Box<str>,
        /// Why.
        reason: Box<str>,
    },
    /// The checksum file does not help.
    #[error("checksum file {address}: {reason}")]
    Listing {
        /// The checksum file.
        address: Box<str>,
        /// What is wrong with it.
        reason: Box<str>,
    },
    /// The image is another one than the user described. First sentence: Ironic's.
    #[error(
        "The supplied image checksum is invalid or does not match. {image} has {found}, and {expected} was expected"
    )]
    Mismatch {
        /// The image.
        image: Box<str>,
        /// What it is.
        found: Checksum,
        /// What it should be.
        expected: Checksum,
    },
    /// The image is none that baton writes to a disk. First sentence: Ironic's.
    #[error("The requested image is not valid for use. {image} is {reason}")]
    Refused {
        /// The image.
        image: Box<str>,
        /// What it is instead.
        reason: Box<str>,
    },
    /// This conductor cannot store the image.
    #[error("could not store {image}: {reason}")]
    Store {
        /// The image.
        image: Box<str>,
        /// What happened.
        reason: Box<str>,
    },
}

impl ImageError {
    pub(super) fn invalid(key: &'static str, reason: &str) -> Self {
        let reason = reason.into();
        Self::Invalid { key, reason }
    }

    /// Whether a server has refused the login.
    pub(super) fn is_unauthorized(&self) -> bool {
        matches!(self, Self::Web(error) if error.status == Some(401))
    }

    /// Whether another attempt may succeed without a change by somebody. Image servers were asked several times already.
    #[must_use]
    pub const fn is_passing(&self) -> bool {
        matches!(
            self,
            Self::Login {
                is_passing: true,
                ..
            }
        )
    }
}
