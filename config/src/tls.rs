//! Certificates and keys from the files that options name, and whom TLS clients trust.
//!
//! Which side checks what is decided where the connection is made. rustls has one crypto provider in this build, ring
//! (`deny.toml` sees to it), so nobody has to name one.

use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::ring;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where distributions keep the CA certificates that their administrator manages: Debian, Fedora, SUSE, Alpine.
pub const SYSTEM_BUNDLES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Why a certificate or a key cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// A file is missing or holds no such thing.
    #[error("could not read the {what} in {}", path.display())]
    File {
        /// What was looked for.
        what: &'static str,
        /// Where.
        path: PathBuf,
        /// What went wrong.
        #[source]
        source: pem::Error,
    },
    /// rustls does not take it.
    #[error("the certificate in {} cannot be used", path.display())]
    Unusable {
        /// The certificate.
        path: PathBuf,
        /// rustls's complaint.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

impl CertificateError {
    /// For what rustls does not take.
    pub fn unusable(
        path: &Path,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self::Unusable {
            path: path.to_owned(),
            source: source.into(),
        }
    }
}

fn file(what: &'static str, path: &Path) -> impl Fn(pem::Error) -> CertificateError {
    move |source| CertificateError::File {
        what,
        path: path.to_owned(),
        source,
    }
}

/// The chain of certificates in a PEM file.
///
/// # Errors
/// [`CertificateError::File`].
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect)
        .map_err(file("certificate", path))
}

/// The private key in a PEM file.
///
/// # Errors
/// [`CertificateError::File`].
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, CertificateError> {
    PrivateKeyDer::from_pem_file(path).map_err(file("private key", path))
}

/// The CA certificates in a PEM file. Those that rustls cannot read are left out, as long as one remains.
///
/// # Errors
/// [`CertificateError`].
pub fn authorities(path: &Path) -> Result<RootCertStore, CertificateError> {
    let found = CertificateDer::pem_file_iter(path).map_err(file("CA certificate", path))?;
    let mut roots = RootCertStore::empty();
    match roots.add_parsable_certificates(found.filter_map(Result::ok)) {
        (0, _) => Err(CertificateError::unusable(
            path,
            "it contains no CA certificate",
        )),
        _ => Ok(roots),
    }
}

/// The CA certificates of this system; none where none are installed.
#[must_use]
pub fn system_authorities() -> RootCertStore {
    let mut bundles = SYSTEM_BUNDLES.iter().map(Path::new);
    let found = bundles.find_map(|bundle| authorities(bundle).ok());
    found.unwrap_or_else(RootCertStore::empty)
}

/// A client's settings but for its own certificate.
type Trust = ConfigBuilder<ClientConfig, WantsClientCert>;

/// Accepts the servers that an authority in `cafile` has signed, or one of this system; with `insecure` every one.
///
/// # Errors
/// [`CertificateError`] if the file cannot be used.
pub fn client(cafile: Option<&Path>, insecure: bool) -> Result<Trust, CertificateError> {
    if insecure {
        let builder = ClientConfig::builder().dangerous();
        return Ok(builder.with_custom_certificate_verifier(Arc::new(AnyCertificate)));
    }
    Ok(trusting(match cafile {
        Some(file) => authorities(file)?,
        None => system_authorities(),
    }))
}

/// Accepts the servers that one of these authorities has signed.
#[must_use]
pub fn trusting(roots: RootCertStore) -> Trust {
    ClientConfig::builder().with_root_certificates(roots)
}

/// Accepts every certificate. It checks no signature either: whoever may show any certificate can sign with its key, and rustls could
/// not read the certificates of some old BMCs.
#[derive(Debug)]
pub struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = ring::default_provider().signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}

/// How the URLs of a listener begin that has a certificate, or none.
#[must_use]
pub const fn scheme(has_certificate: bool) -> &'static str {
    if has_certificate { "https" } else { "http" }
}
