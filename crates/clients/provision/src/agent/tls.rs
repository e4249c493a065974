//! TLS for connections to a deploy agent: version 1.3 only, and pinned to the certificate that the
//! agent sent in its heartbeat.
//!
//! The agent generates that certificate when it starts. The certificate's dates come from the
//! unreliable clock of a freshly booted machine, and the name in it is meaningless. The only check
//! is therefore a byte-for-byte comparison with the pinned certificate.

use baton_config::tls::CheckedBy;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, ClientConfig, Error, version};
use std::sync::Arc;

/// Returns the client configuration for one agent, or `None` if `pem` contains no certificate.
pub(super) fn config(pem: &str) -> Option<ClientConfig> {
    let pinned = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
    let is_pinned = move |shown: &CertificateDer<'_>, _: &[CertificateDer<'_>], _: UnixTime| {
        let mismatch = Error::from(CertificateError::ApplicationVerificationFailure);
        (*shown == pinned).then_some(()).ok_or(mismatch)
    };
    let config = baton_config::tls::client_builder(&[&version::TLS13])
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(CheckedBy(is_pinned)))
        .with_no_client_auth();
    Some(config)
}

/// Whether a handshake failed because the certificate differs from the pinned one.
pub(super) fn is_certificate_mismatch(error: &std::io::Error) -> bool {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(
        inner,
        Some(Error::InvalidCertificate(
            CertificateError::ApplicationVerificationFailure
        ))
    )
}
