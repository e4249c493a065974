//! [`WebError`]: why a file could not be had, and what to do.

use super::WebAddress;
use hyper::StatusCode;

/// A file that could not be had.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("could not get {address}: {reason}")]
pub struct WebError {
    /// The address as the user wrote it, without secrets.
    pub address: Box<str>,
    /// What went wrong, and what to do.
    pub reason: Box<str>,
    /// Half of the file came, and the rest does not fit: it may be had as a whole.
    pub is_cut: bool,
    /// The status, if the server answered with one that is no success.
    pub status: Option<u16>,
    /// How the server wants clients to log in: one `WWW-Authenticate` header in each line.
    pub challenge: Option<Box<str>>,
    /// The server speaks no TLS, or has a certificate that is not trusted.
    pub is_tls: bool,
}

impl WebError {
    pub(crate) fn new(address: &impl ToString, reason: &str) -> Self {
        Self {
            address: address.to_string().into(),
            reason: reason.into(),
            is_cut: false,
            status: None,
            challenge: None,
            is_tls: false,
        }
    }

    pub(super) fn cut(address: &WebAddress, reason: &str) -> Self {
        Self {
            is_cut: true,
            ..Self::new(address, reason)
        }
    }

    pub(super) fn of_status(address: &WebAddress, status: StatusCode) -> Self {
        let hint = match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                "; check the credentials, or whether a signed address has expired"
            }
            StatusCode::NOT_FOUND => "; check the address",
            _ => "",
        };
        Self {
            status: Some(status.as_u16()),
            ..Self::new(address, &format!("the server answers HTTP {status}{hint}"))
        }
    }
}
