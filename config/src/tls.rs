//! Reads certificates and private keys from the files that configuration options name, and builds
//! the trust settings of TLS clients.
//!
//! What a client or server verifies is decided by the code that makes the connection, not here.
//! rustls has only one crypto provider in this build, `ring` (`deny.toml` enforces that).

mod renewal;

pub use renewal::client_certificate;

use baton_model::text::decode_lossy;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    VerifierBuilderError, WantsClientCert, WebPkiServerVerifier, verify_server_name,
};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls::{ServerConfig, SupportedProtocolVersion, WantsVerifier};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Returns the crypto provider.
#[must_use]
#[expect(deprecated, reason = "ring is the only provider of this build")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Begins the settings of a client for these versions of TLS.
///
/// # Panics
/// If there is no version.
#[must_use]
pub fn client_builder(
    versions: &[&'static SupportedProtocolVersion],
) -> ConfigBuilder<ClientConfig, WantsVerifier> {
    let builder = ClientConfig::builder_with_provider(provider()).with_protocol_versions(versions);
    builder.expect("ring has cipher suites for each version")
}

/// Like [`client_builder`], for a server.
///
/// # Panics
/// If there is no version.
#[must_use]
pub fn server_builder(
    versions: &[&'static SupportedProtocolVersion],
) -> ConfigBuilder<ServerConfig, WantsVerifier> {
    let builder = ServerConfig::builder_with_provider(provider()).with_protocol_versions(versions);
    builder.expect("ring has cipher suites for each version")
}

/// The paths of the operating system's CA bundle on Debian, Fedora, SUSE and Alpine, in that order.
pub const SYSTEM_BUNDLES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Why a certificate or a key cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// A file is missing or does not contain the expected PEM item.
    #[error("could not read the {what} in {}", path.display())]
    File {
        /// The expected item, such as `private key`.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The error in reading or parsing the file.
        #[source]
        source: pem::Error,
    },
    /// rustls rejects the certificate.
    #[error("the certificate in {} cannot be used", path.display())]
    Unusable {
        /// The certificate.
        path: PathBuf,
        /// The error of rustls.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

impl CertificateError {
    /// Creates the error for a certificate that rustls rejects.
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

fn read_pem(path: &Path) -> Result<Vec<u8>, pem::Error> {
    let content = std::fs::read(path).map_err(pem::Error::Io)?;
    Ok(decode_lossy(&content).into_owned().into_bytes())
}

/// The chain of certificates in a PEM file.
///
/// # Errors
/// [`CertificateError::File`].
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    read_pem(path)
        .and_then(|pem| CertificateDer::pem_slice_iter(&pem).collect())
        .map_err(file("certificate", path))
}

/// The private key in a PEM file.
///
/// # Errors
/// [`CertificateError::File`].
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, CertificateError> {
    read_pem(path)
        .and_then(|pem| PrivateKeyDer::from_pem_slice(&pem))
        .map_err(file("private key", path))
}

/// Reads the CA certificates in a PEM file. Skips certificates that rustls cannot parse, but at
/// least one must remain.
///
/// # Errors
/// [`CertificateError`].
pub fn authorities(path: &Path) -> Result<RootCertStore, CertificateError> {
    let pem = read_pem(path).map_err(file("CA certificate", path))?;
    let found = CertificateDer::pem_slice_iter(&pem);
    let mut roots = RootCertStore::empty();
    match roots.add_parsable_certificates(found.filter_map(Result::ok)) {
        (0, _) => Err(CertificateError::unusable(
            path,
            "it contains no CA certificate",
        )),
        _ => Ok(roots),
    }
}

/// Returns the CA certificates of this system; the store is empty if none are installed.
#[must_use]
pub fn system_authorities() -> RootCertStore {
    let mut bundles = SYSTEM_BUNDLES.iter().map(Path::new);
    let found = bundles.find_map(|bundle| authorities(bundle).ok());
    found.unwrap_or_else(RootCertStore::empty)
}

/// A client configuration that lacks only the client certificate.
type Trust = ConfigBuilder<ClientConfig, WantsClientCert>;

/// Starts a client configuration that trusts the CAs in `cafile`, or else those of the system. With
/// `insecure` it accepts any certificate. The file is read again when it has changed.
///
/// # Errors
/// [`CertificateError`] if the file cannot be used.
pub fn client(cafile: Option<&Path>, insecure: bool) -> Result<Trust, CertificateError> {
    if insecure {
        let builder = client_builder(rustls::DEFAULT_VERSIONS).dangerous();
        return Ok(builder.with_custom_certificate_verifier(Arc::new(AnyCertificate)));
    }
    let mut bundles = SYSTEM_BUNDLES.iter().map(Path::new);
    let file = match cafile {
        Some(file) => Some(renewal::ca_file(file)?),
        None => bundles.find_map(|bundle| renewal::ca_file(bundle).ok()),
    };
    Ok(match file {
        Some(file) => verified_by(Verifier::File(file)),
        None => trusting(RootCertStore::empty()),
    })
}

/// Starts a client configuration that trusts these CAs, also as servers.
#[must_use]
pub fn trusting(roots: RootCertStore) -> Trust {
    match Trusted::new(roots) {
        Ok(trusted) => verified_by(Verifier::Fixed(Arc::new(trusted))),
        // There is no CA.
        Err(_) => {
            client_builder(rustls::DEFAULT_VERSIONS).with_root_certificates(RootCertStore::empty())
        }
    }
}

fn verified_by(verifier: Verifier) -> Trust {
    let builder = client_builder(rustls::DEFAULT_VERSIONS).dangerous();
    builder.with_custom_certificate_verifier(Arc::new(verifier))
}

/// The usual verifier, which also accepts a trusted CA itself as a server, as curl does.
/// `openssl req -x509` marks each self-signed certificate as a CA.
#[derive(Debug)]
enum Verifier {
    Fixed(Arc<Trusted>),
    File(Arc<renewal::CaFile>),
}

impl Verifier {
    fn current(&self) -> Arc<Trusted> {
        match self {
            Self::Fixed(trusted) => Arc::clone(trusted),
            Self::File(file) => file.current(),
        }
    }
}

/// The CAs of a [`Verifier`].
#[derive(Debug)]
struct Trusted {
    chain: Arc<WebPkiServerVerifier>,
    roots: Arc<RootCertStore>,
}

impl Trusted {
    fn new(roots: RootCertStore) -> Result<Self, VerifierBuilderError> {
        let roots = Arc::new(roots);
        let chain =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), provider()).build()?;
        Ok(Self { chain, roots })
    }

    /// Whether a certificate has the name and the key of a CA that could sign for any server.
    fn is_authority(&self, certificate: &CertificateDer<'_>) -> bool {
        let mut own = RootCertStore::empty();
        own.add_parsable_certificates([certificate.clone()]);
        let mut own = own.roots.iter();
        own.any(|own| own.name_constraints.is_none() && self.roots.roots.contains(own))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let trusted = self.current();
        match trusted
            .chain
            .verify_server_cert(end_entity, intermediates, name, ocsp, now)
        {
            // The dates are checked first, and have errors of their own.
            Err(rustls::Error::InvalidCertificate(rustls::CertificateError::Other(_)))
                if trusted.is_authority(end_entity) =>
            {
                verify_server_name(&end_entity.try_into()?, name)
                    .map(|()| ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.current()
            .chain
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.current()
            .chain
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.current().chain.supported_verify_schemes()
    }
}

/// A verifier that accepts every certificate. It does not verify handshake signatures either, for
/// two reasons. The check would add no security: an attacker can present a certificate of their own
/// and sign with its key. And the check would have to parse the certificate, which rustls cannot do
/// for some old BMCs.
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
        algorithms().supported_schemes()
    }
}

/// A verifier that calls the wrapped function to check the server's certificate. The function gets
/// that certificate, the intermediate certificates and the current time. The server's name is not
/// checked. Handshake signatures are verified as usual.
pub struct CheckedBy<F>(pub F);

impl<F> fmt::Debug for CheckedBy<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CheckedBy")
    }
}

impl<F> ServerCertVerifier for CheckedBy<F>
where
    F: Fn(&CertificateDer<'_>, &[CertificateDer<'_>], UnixTime) -> Result<(), rustls::Error>,
    F: Send + Sync,
{
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.0(end_entity, intermediates, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

/// The signature algorithms of the crypto provider.
#[must_use]
pub fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

/// Returns the URL scheme of a listener: `https` if it has a certificate, otherwise `http`.
#[must_use]
pub const fn scheme(has_certificate: bool) -> &'static str {
    if has_certificate { "https" } else { "http" }
}
