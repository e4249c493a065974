//! [`VerifyCa`]: which certificates of servers a client accepts.

use super::{Kind, Misfit, Raw, not_a};
use crate::tls::{self, CertificateError};
use rustls::RootCertStore;
use std::path::PathBuf;

/// The value of an option such as `DEFAULT.webserver_verify_ca`: true, false or a path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum VerifyCa {
    /// Certificates that a CA of the system has signed.
    #[default]
    System,
    /// Certificates that a CA in this PEM file has signed.
    File(PathBuf),
    /// Every certificate.
    Off,
}

impl VerifyCa {
    /// Reads the trusted CAs; `None` if certificates are not verified.
    ///
    /// # Errors
    /// [`CertificateError`] if the file cannot be used.
    pub fn authorities(&self) -> Result<Option<RootCertStore>, CertificateError> {
        match self {
            Self::System => Ok(Some(tls::system_authorities())),
            Self::File(path) => tls::authorities(path).map(Some),
            Self::Off => Ok(None),
        }
    }

    /// Builds the TLS configuration of a client that has no certificate of its own.
    ///
    /// # Errors
    /// [`CertificateError`] if the file cannot be used.
    pub fn client(&self) -> Result<rustls::ClientConfig, CertificateError> {
        let trust = match self {
            Self::System => tls::client(None, false)?,
            Self::File(path) => tls::client(Some(path), false)?,
            Self::Off => tls::client(None, true)?,
        };
        Ok(trust.with_no_client_auth())
    }
}

impl Kind for VerifyCa {
    type Type = Self;
    fn describe() -> String {
        "text (`true`, `false` or a path)".into()
    }
    fn read(raw: &Raw) -> Result<Self, Misfit> {
        let raw = match raw {
            Raw::Text(text) => bool::from_text(text),
            other => other.clone(),
        };
        match raw {
            Raw::Bool(true) => Ok(Self::System),
            Raw::Bool(false) => Ok(Self::Off),
            Raw::Text(_) => PathBuf::read(&raw).map(Self::File),
            _ => Err(not_a::<Self>()),
        }
    }
    fn write(value: &Self) -> Raw {
        match value {
            Self::System => "true".into(),
            Self::File(path) => PathBuf::write(path),
            Self::Off => "false".into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_boolean_in_any_spelling_is_no_path() {
        for (raw, expected) in [
            (Raw::Bool(true), VerifyCa::System),
            ("True".into(), VerifyCa::System),
            (Raw::Bool(false), VerifyCa::Off),
            ("no".into(), VerifyCa::Off),
            ("/etc/ca.pem".into(), VerifyCa::File("/etc/ca.pem".into())),
        ] {
            assert_eq!(VerifyCa::read(&raw).as_ref(), Ok(&expected));
            assert_eq!(VerifyCa::read(&VerifyCa::write(&expected)), Ok(expected));
        }
        assert!(VerifyCa::read(&"".into()).is_err());
    }
}
