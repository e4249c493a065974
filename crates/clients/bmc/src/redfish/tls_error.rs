//! Why a TLS handshake with a BMC failed, with advice for the operator.

use super::ConnectError;
use baton_model::driver::redfish::{RedfishTarget, TlsMinimum, VerifyCa};
use rustls::{AlertDescription, CertificateError, Error, OtherError, PeerIncompatible};
use std::io;
use std::sync::Arc;

pub(super) enum HandshakeError {
    /// Another TLS library, or other options, might succeed.
    Incompatible(String),
    Other(ConnectError),
}

impl From<ConnectError> for HandshakeError {
    fn from(error: ConnectError) -> Self {
        Self::Other(error)
    }
}

/// A key whose signatures rustls cannot verify.
#[derive(Debug, thiserror::Error)]
pub(super) enum UnsupportedKey {
    #[error("the certificate of the BMC has a {0}-bit RSA key")]
    Rsa(usize),
    #[error("the certificate of the BMC has an unusual type of key")]
    Other,
}

impl From<UnsupportedKey> for Error {
    fn from(key: UnsupportedKey) -> Self {
        Self::Other(OtherError(Arc::new(key)))
    }
}

pub(super) fn broken(error: &dyn std::error::Error) -> ConnectError {
    ConnectError::Broken(format!(
        "the connection broke during the TLS handshake: {error}"
    ))
}

/// Explains a failed handshake of rustls.
pub(super) fn explain(
    error: &io::Error,
    target: &RedfishTarget,
    minimum: TlsMinimum,
) -> HandshakeError {
    let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref()) else {
        return broken(error).into();
    };
    let too_old = match minimum {
        TlsMinimum::V1_2 => "has only TLS 1.0 or 1.1",
        TlsMinimum::V1_3 => "lacks TLS 1.3, which is the configured minimum",
    };
    HandshakeError::Incompatible(match tls {
        Error::Other(OtherError(key)) if key.is::<UnsupportedKey>() => key.to_string(),
        Error::AlertReceived(AlertDescription::ProtocolVersion)
        | Error::PeerIncompatible(
            PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
        ) => format!("the BMC {too_old}"),
        // These alerts do not say what the server misses.
        Error::AlertReceived(
            AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity,
        ) => {
            format!("the BMC accepts none of the offered cipher suites or key types, or {too_old}")
        }
        Error::PeerIncompatible(_) => tls.to_string(),
        _ => return rejected(tls, target).into(),
    })
}

/// Explains an error that no other cipher suite or TLS version would avoid.
pub(super) fn rejected(error: &Error, target: &RedfishTarget) -> ConnectError {
    ConnectError::Tls(match (error, &target.verify_ca) {
        (Error::InvalidCertificate(error), VerifyCa::Pinned(_)) => {
            format!("the BMC did not prove that it has the key of its certificate: {error}")
        }
        (Error::InvalidCertificate(CertificateError::UnknownIssuer), verify_ca) => {
            let against = match verify_ca {
                VerifyCa::Path(path) => path,
                _ => "the configured CAs",
            };
            format!(
                "the certificate of the BMC was not issued by {against}; add its CA or the certificate itself to the file \
                 in redfish_verify_ca"
            )
        }
        (Error::InvalidCertificate(error), _) => format!(
            "the certificate of the BMC is invalid: {error}; renew it, or add it to the file in redfish_verify_ca"
        ),
        (Error::InvalidMessage(_), _) => format!(
            "{error}: this port does not use TLS; if this is correct, use http:// in redfish_address"
        ),
        _ => error.to_string(),
    })
}
