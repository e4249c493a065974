//! [`WebError`]: why a download failed, and what to do about it.

use super::WebAddress;
use hyper::StatusCode;

/// A failed download.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("could not get {address}: {reason}")]
pub struct WebError {
    /// The address as the user wrote it, without secrets.
    pub address: Box<str>,
    /// The cause, with advice.
    pub reason: Box<str>,
    /// Whether the transfer was interrupted and cannot be resumed. A new download from the start
    /// may succeed.
    pub is_interrupted: bool,
    /// The HTTP status, if the server responded with an error.
    pub status: Option<u16>,
    /// The `WWW-Authenticate` headers of the response, one per line.
    pub challenge: Option<Box<str>>,
    /// Whether the server does not support TLS or has an untrusted certificate.
    pub is_tls: bool,
}

impl WebError {
    pub(crate) fn new(address: &impl ToString, reason: &str) -> Self {
        Self {
            address: address.to_string().into(),
            reason: reason.into(),
            is_interrupted: false,
            status: None,
            challenge: None,
            is_tls: false,
        }
    }

    pub(super) fn cut(address: &WebAddress, reason: &str) -> Self {
        Self {
            is_interrupted: true,
            ..Self::new(address, reason)
        }
    }

    pub(super) fn of_status(address: &WebAddress, status: StatusCode) -> Self {
        let hint = match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                "; check the credentials, or whether a signed address has expired"
            }
            StatusCode::NOT_FOUND => "; check the address",
            StatusCode::PROXY_AUTHENTICATION_REQUIRED => super::proxy::LOGIN_HINT,
            _ => "",
        };
        Self {
            status: Some(status.as_u16()),
            ..Self::new(address, &format!("the server answers HTTP {status}{hint}"))
        }
    }
}
