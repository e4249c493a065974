//! Why a datagram of a BMC was discarded.

use serde::{Deserialize, Serialize};

/// The check that an IPMI datagram has failed. Such a datagram ends no call, because anybody can
/// send one.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error,
)]
#[serde(rename_all = "lowercase")]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum Discard {
    #[error("is cut short or malformed")]
    Malformed,
    #[error("matches no pending request")]
    Unexpected,
    #[error("has a sequence number that was used before")]
    Replayed,
    #[error("has a wrong integrity code")]
    Integrity,
    #[error("is not signed or not encrypted")]
    Unprotected,
    #[error("has wrong padding")]
    Padding,
    #[error("has a wrong checksum")]
    Checksum,
}

impl Discard {
    /// The names in metrics and transcripts, in the order of the variants.
    pub const NAMES: [&str; 7] = [
        "malformed",
        "unexpected",
        "replayed",
        "integrity",
        "unprotected",
        "padding",
        "checksum",
    ];
}

/// A count for each of [`Discard::NAMES`].
pub type DiscardCounts = [u64; Discard::NAMES.len()];
