//! Trusts the certificate file of this host's own conductor, also after it has expired. Otherwise
//! that incident would block the commands that explain it, and an emergency stop.

use baton_config::tls::{CheckedBy, certificates};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, RootCertStore};
use std::path::Path;
use std::sync::Arc;

/// Returns a configuration that accepts a server which has the key of the certificate in `file`,
/// or any valid certificate for `name`. `None` if the file cannot be read.
pub(crate) fn trusting(
    file: &Path,
    roots: &RootCertStore,
    name: ServerName<'static>,
) -> Option<ClientConfig> {
    let own = certificates(file).ok()?.into_iter().next()?;
    let usual = WebPkiServerVerifier::builder_with_provider(
        Arc::new(roots.clone()),
        baton_config::tls::provider(),
    )
    .build()
    .ok()?;
    let check =
        move |shown: &CertificateDer<'_>, chain: &[CertificateDer<'_>], now: UnixTime| match usual
            .verify_server_cert(shown, chain, &name, &[], now)
        {
            Err(error) if **shown != *own => Err(error),
            _ => Ok(()),
        };
    let builder = baton_config::tls::client_builder(rustls::DEFAULT_VERSIONS).dangerous();
    Some(
        builder
            .with_custom_certificate_verifier(Arc::new(CheckedBy(check)))
            .with_no_client_auth(),
    )
}
