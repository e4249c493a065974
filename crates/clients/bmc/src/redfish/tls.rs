//! TLS to BMCs: certificate verification and session resumption.
//!
//! All BMCs with the same verify mode (CA setting and minimum TLS version) share one client
//! configuration. Each BMC has its own [`TicketSlot`] for its TLS session ticket. So a ticket is
//! not looked up by address and port, and dropping the state for a BMC also drops its ticket.
//!
//! CA files are reloaded periodically. A new configuration is built only if the files changed. A
//! new configuration invalidates all tickets of the old one, because rustls resumes a session only
//! with the same certificate verifier. So after a CA was removed, a BMC with a certificate from
//! that CA cannot stay trusted by resuming an old session.
//!
//! All BMCs with a pinned certificate share one configuration too. Its handshake only proves that
//! the BMC has the key of the certificate that it shows. [`check_pin`] then compares the
//! certificate, also that of a resumed session, before anything is sent.

use super::ConnectError;
use super::certificate::{fingerprint, public_key, rsa_bits};
use super::tls_error::{self, UnsupportedKey};
use baton_config::tls::{AnyCertificate, SYSTEM_BUNDLES};
use baton_model::driver::redfish::{CERTIFICATE_KEY, RedfishTarget, TlsMinimum, VerifyCa};
use baton_model::text::decode_lossy;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    ClientSessionStore, Tls12ClientSessionValue, Tls13ClientSessionValue, WebPkiServerVerifier,
};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, NamedGroup, PeerMisbehaved,
    RootCertStore, SignatureScheme, version,
};
use std::collections::HashMap;
use std::fmt;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of client configurations that are kept. That is ample, because an installation
/// has one CA for all BMCs, or one per vendor.
const CONFIGS_MAX: usize = 64;
/// How long loaded CA files are used before they are reloaded. So a CA that is removed from the
/// files stays trusted for up to this long. Reloading is cheap: reading the operating system's
/// whole CA bundle takes a millisecond.
const CA_RELOAD_AFTER: Duration = Duration::from_secs(10);
/// Most files of a CA directory that are read. `/etc/ssl/certs` has about 300.
const CA_FILES_MAX: usize = 4096;
/// Largest CA file that is read; Mozilla's whole bundle has 0.25 MiB.
const CA_FILE_BYTES_MAX: u64 = 4 << 20;
/// The sizes of RSA keys whose signatures rustls verifies.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;

/// The client configurations, one per verify mode, made when first needed.
pub(super) struct TlsConfigs {
    /// `[redfish]verify_ca`: the CA file or directory for nodes with `redfish_verify_ca: true`.
    default_ca: Option<Box<str>>,
    /// `[redfish]tls_minimum_version`, for nodes that do not set one.
    default_minimum: TlsMinimum,
    cache: Mutex<HashMap<Mode, CachedConfig>>,
}

/// The verify mode of a node: its CA setting and minimum TLS version.
type Mode = (VerifyCa, TlsMinimum);

/// A client configuration and its verifier, which rustls does not give back.
pub(super) struct TlsConfig {
    pub(super) config: ClientConfig,
    verifier: Arc<dyn ServerCertVerifier>,
    trust: Trust,
    pub(super) minimum: TlsMinimum,
}

impl TlsConfig {
    /// Checks the certificates of a handshake that did not use this configuration.
    pub(super) fn verify(
        &self,
        target: &RedfishTarget,
        name: &ServerName<'_>,
        chain: &[CertificateDer<'_>],
    ) -> Result<(), ConnectError> {
        let [own, issuers @ ..] = chain else {
            return Err(ConnectError::Tls("the BMC showed no certificate".into()));
        };
        self.verifier
            .verify_server_cert(own, issuers, name, &[], UnixTime::now())
            .map_err(|error| tls_error::rejected(&error, target))?;
        let relies_on_ca = matches!(&self.trust, Trust::Cas(listed) if !listed.contains(own));
        if relies_on_ca
            && !uses_openssl_options(target)
            && let Some(bits) = rsa_bits(own).filter(|bits| bits < RSA_BITS.start())
        {
            return Err(ConnectError::Tls(format!(
                "{}; renew it, or pin it with {CERTIFICATE_KEY}",
                UnsupportedKey::Rsa(bits)
            )));
        }
        check_pin(target, chain)
    }
}

/// Whether the node sets options that only OpenSSL can follow.
pub(super) const fn uses_openssl_options(target: &RedfishTarget) -> bool {
    target.allows_tls_1_1 || target.tls_ciphers.is_some()
}

struct CachedConfig {
    config: Arc<TlsConfig>,
    /// When the trusted certificates were last compared with the files; `None` after a failed
    /// handshake.
    checked_at: Option<Instant>,
}

type Certificates = Arc<[CertificateDer<'static>]>;

/// The certificates that a configuration accepts.
#[derive(PartialEq)]
enum Trust {
    /// `redfish_verify_ca: false`
    Any,
    /// Any whose key the BMC has.
    OwnKey,
    /// These, and those that they have issued.
    Cas(Certificates),
}

impl TlsConfigs {
    pub(super) fn new(default_ca: Option<Box<str>>, default_minimum: TlsMinimum) -> Self {
        Self {
            default_ca,
            default_minimum,
            cache: Mutex::new(HashMap::new()),
        }
    }

    /// Returns the configuration for a verify mode. The error names the file or directory that
    /// cannot be used.
    pub(super) async fn get(
        &self,
        verify: &VerifyCa,
        minimum: Option<TlsMinimum>,
    ) -> Result<Arc<TlsConfig>, String> {
        let mode = self.mode(verify, minimum);
        let is_fresh = |checked_at: Instant| checked_at.elapsed() < CA_RELOAD_AFTER;
        if let Some(cached) = self.lock().get_mut(&mode) {
            if cached.checked_at.is_some_and(is_fresh) {
                return Ok(Arc::clone(&cached.config));
            }
            // This caller reloads the files; other callers keep using the cached configuration
            // meanwhile.
            cached.checked_at = Some(Instant::now());
        }
        let trust = match self.trust(verify).await {
            Ok(trust) => trust,
            Err(reason) => {
                let is_broken = self.has_ca_file(verify).await;
                let mut all = self.lock();
                if let Some(cached) = all.get(&mode).filter(|_| is_broken) {
                    tracing::warn!(
                        error = reason,
                        "could not load the renewed CA file; still using the old one"
                    );
                    return Ok(Arc::clone(&cached.config));
                }
                all.remove(&mode);
                return Err(reason);
            }
        };
        let mut all = self.lock();
        // Keep the configuration if the certificates are unchanged, because TLS session tickets are
        // valid only for the configuration under which they were received.
        if let Some(cached) = all.get(&mode).filter(|made| made.config.trust == trust) {
            return Ok(Arc::clone(&cached.config));
        }
        all.remove(&mode);
        let config = Arc::new(client_config(trust, mode.1)?);
        if all.len() >= CONFIGS_MAX {
            all.clear();
        }
        let cached = CachedConfig {
            config: Arc::clone(&config),
            checked_at: Some(Instant::now()),
        };
        all.insert(mode, cached);
        Ok(config)
    }

    /// Whether the settings of `target` accept these certificates of `host`. CA files that cannot
    /// be read accept none.
    pub(super) async fn accepts(
        &self,
        target: &RedfishTarget,
        host: &str,
        chain: &[CertificateDer<'static>],
    ) -> bool {
        let config = self.get(&target.verify_ca, target.tls_minimum).await;
        let (Ok(config), Ok(name)) = (config, ServerName::try_from(host)) else {
            return false;
        };
        config.verify(target, &name, chain).is_ok()
    }

    /// Forces a reload of the CA files before the next connection, so that a corrected file takes
    /// effect at once.
    pub(super) fn force_reload(&self, verify: &VerifyCa, minimum: Option<TlsMinimum>) {
        if let Some(cached) = self.lock().get_mut(&self.mode(verify, minimum)) {
            cached.checked_at = None;
        }
    }

    fn mode(&self, verify: &VerifyCa, minimum: Option<TlsMinimum>) -> Mode {
        let verify = match verify {
            VerifyCa::Pinned(_) => VerifyCa::Pinned(Box::default()),
            other => other.clone(),
        };
        (verify, minimum.unwrap_or(self.default_minimum))
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<Mode, CachedConfig>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the CAs come from a file that exists. Removing the file ends the trust in them.
    async fn has_ca_file(&self, verify: &VerifyCa) -> bool {
        let ((VerifyCa::Path(path), _) | (VerifyCa::Roots, Some(path))) =
            (verify, &self.default_ca)
        else {
            return false;
        };
        tokio::fs::metadata(&**path)
            .await
            .is_ok_and(|found| found.is_file())
    }

    async fn trust(&self, verify: &VerifyCa) -> Result<Trust, String> {
        Ok(match (verify, &self.default_ca) {
            (VerifyCa::Off, _) => Trust::Any,
            (VerifyCa::Pinned(_), _) => Trust::OwnKey,
            (VerifyCa::Path(path), _) | (VerifyCa::Roots, Some(path)) => {
                Trust::Cas(load_path(path).await?.into())
            }
            (VerifyCa::Roots, None) => Trust::Cas(load_system().await?.into()),
        })
    }
}

fn client_config(trust: Trust, minimum: TlsMinimum) -> Result<TlsConfig, String> {
    let algorithms = baton_config::tls::provider().signature_verification_algorithms;
    let verifier: Arc<dyn ServerCertVerifier> = match &trust {
        Trust::Any => Arc::new(AnyCertificate),
        Trust::OwnKey => Arc::new(Verifier {
            cas: None,
            algorithms,
        }),
        Trust::Cas(certificates) => {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(certificates.iter().cloned());
            let chain = WebPkiServerVerifier::builder_with_provider(
                Arc::new(roots),
                baton_config::tls::provider(),
            )
            .build();
            let chain = chain.map_err(|error| {
                format!("redfish_verify_ca holds no usable CA certificate: {error}")
            })?;
            let pinned = Arc::clone(certificates);
            let cas = Some(CaCheck { chain, pinned });
            Arc::new(Verifier { cas, algorithms })
        }
    };
    let versions: &[&rustls::SupportedProtocolVersion] = match minimum {
        TlsMinimum::V1_2 => &[&version::TLS13, &version::TLS12],
        TlsMinimum::V1_3 => &[&version::TLS13],
    };
    let config = baton_config::tls::client_builder(versions)
        .dangerous()
        .with_custom_certificate_verifier(Arc::clone(&verifier))
        .with_no_client_auth();
    Ok(TlsConfig {
        config,
        verifier,
        trust,
        minimum,
    })
}

/// Checks that the first of these certificates is the pinned one, if `target` has one.
pub(super) fn check_pin(
    target: &RedfishTarget,
    chain: &[CertificateDer<'_>],
) -> Result<(), ConnectError> {
    let VerifyCa::Pinned(pin) = &target.verify_ca else {
        return Ok(());
    };
    let shown = chain
        .first()
        .map(|own| fingerprint(own))
        .unwrap_or_default();
    if shown == **pin {
        return Ok(());
    }
    Err(ConnectError::Tls(format!(
        "the certificate of the BMC has changed, and is not the one in {CERTIFICATE_KEY}; if you know why, \
         accept it with `baton enroll FILE --trust {shown}`"
    )))
}

/// Loads the CA certificates of the operating system.
async fn load_system() -> Result<Vec<CertificateDer<'static>>, String> {
    for path in SYSTEM_BUNDLES {
        if let Ok(certificates) = load_file(Path::new(path)).await
            && !certificates.is_empty()
        {
            return Ok(certificates);
        }
    }
    Err("this system has no CA certificates; install the package ca-certificates, or name the CA in redfish_verify_ca".into())
}

/// Loads the certificates of a CA file, or of every file in a CA directory. An API user can put any
/// path into `redfish_verify_ca`. So the error is the same for every cause, and does not reveal
/// which files exist on the conductor's host.
async fn load_path(path: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let found = load_any(path).await.unwrap_or_else(|error| {
        tracing::debug!(path, %error, "CA certificates cannot be read");
        Vec::new()
    });
    if found.is_empty() {
        return Err(format!(
            "redfish_verify_ca {path} is not a readable file or directory with PEM certificates"
        ));
    }
    Ok(found)
}

async fn load_any(path: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    if !tokio::fs::metadata(path).await?.is_dir() {
        return load_file(Path::new(path)).await;
    }
    let mut certificates = Vec::new();
    let mut entries = tokio::fs::read_dir(path).await?;
    let mut files: usize = 0;
    while let Some(entry) = entries.next_entry().await? {
        files = files.saturating_add(1);
        if files > CA_FILES_MAX {
            return Err(io::Error::other(format!("more than {CA_FILES_MAX} files")));
        }
        // Skip what cannot be loaded: a CA directory can also contain subdirectories, private keys
        // and other files.
        if let Ok(found) = load_file(&entry.path()).await {
            certificates.extend(found);
        }
    }
    // Sorted, because the order of a directory listing is arbitrary, and a different order would
    // look like changed files.
    certificates.sort_unstable_by(|a, b| a.as_ref().cmp(b.as_ref()));
    Ok(certificates)
}

/// The certificates of one PEM file.
async fn load_file(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let metadata = tokio::fs::metadata(path).await?;
    if !metadata.is_file() || metadata.len() > CA_FILE_BYTES_MAX {
        return Err(io::Error::other("not a file of a sensible size"));
    }
    let content = tokio::fs::read(path).await?;
    Ok(
        CertificateDer::pem_slice_iter(decode_lossy(&content).as_bytes())
            .filter_map(Result::ok)
            .collect(),
    )
}

/// Accepts a certificate that has a chain to a configured CA, or that is itself among the
/// configured certificates.
///
/// Most BMCs have a self-signed certificate that is marked as a CA and does not contain the BMC's
/// address, so normal verification rejects it. Operators put that certificate itself into
/// `redfish_verify_ca`. The host name in such a certificate is not checked, because comparing the
/// whole certificate byte for byte is the stronger check.
#[derive(Debug)]
struct CaCheck {
    chain: Arc<WebPkiServerVerifier>,
    pinned: Certificates,
}

/// Checks that the key of the certificate has signed the handshake. Without that check, anybody
/// could show a copy of a pinned certificate. Only the key is parsed for it, because rustls refuses
/// certificates of version 1 and those with unknown critical extensions.
#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate, and leaves the rest to [`check_pin`].
    cas: Option<CaCheck>,
    algorithms: WebPkiSupportedAlgorithms,
}

fn supported_key(certificate: &[u8]) -> Result<SubjectPublicKeyInfoDer<'_>, UnsupportedKey> {
    match rsa_bits(certificate) {
        Some(bits) if !RSA_BITS.contains(&bits) => Err(UnsupportedKey::Rsa(bits)),
        _ => public_key(certificate)
            .map(Into::into)
            .ok_or(UnsupportedKey::Other),
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match &self.cas {
            Some(CaCheck { chain, pinned }) if !pinned.contains(end_entity) => {
                chain.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
            }
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = supported_key(cert)?;
        let key = webpki::RawPublicKeyEntity::try_from(&key).or(Err(UnsupportedKey::Other))?;
        let mut offered = self.algorithms.mapping.iter();
        let (_, algorithms) = offered
            .find(|(scheme, _)| *scheme == dss.scheme)
            .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        // In TLS 1.2, a scheme does not name the curve, so there is an algorithm for each.
        for algorithm in *algorithms {
            match key.verify_signature(*algorithm, message, dss.signature()) {
                Ok(()) => return Ok(HandshakeSignatureValid::assertion()),
                Err(webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_)) => {}
                Err(_) => return Err(CertificateError::BadSignature.into()),
            }
        }
        Err(UnsupportedKey::Other.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature_with_raw_key(
            message,
            &supported_key(cert)?,
            dss,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Stores the newest TLS ticket or session of one BMC. The server name that rustls passes is
/// ignored, because a slot belongs to one BMC.
#[derive(Default)]
pub(super) struct TicketSlot(Mutex<Tickets>);

#[derive(Default)]
struct Tickets {
    group: Option<NamedGroup>,
    tls12: Option<Tls12ClientSessionValue>,
    tls13: Option<Tls13ClientSessionValue>,
    /// Whether only OpenSSL could connect last time. Saves a failed handshake per connection.
    #[cfg(feature = "openssl")]
    needs_openssl: bool,
}

impl TicketSlot {
    #[cfg(feature = "openssl")]
    pub(super) fn needs_openssl(&self) -> bool {
        self.lock().needs_openssl
    }

    #[cfg(feature = "openssl")]
    pub(super) fn set_needs_openssl(&self) {
        self.lock().needs_openssl = true;
    }

    pub(super) fn clear(&self) {
        *self.lock() = Tickets::default();
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Tickets> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for TicketSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TicketSlot(***)")
    }
}

impl ClientSessionStore for TicketSlot {
    fn set_kx_hint(&self, _: ServerName<'static>, group: NamedGroup) {
        self.lock().group = Some(group);
    }

    fn kx_hint(&self, _: &ServerName<'_>) -> Option<NamedGroup> {
        self.lock().group
    }

    fn set_tls12_session(&self, _: ServerName<'static>, value: Tls12ClientSessionValue) {
        self.lock().tls12 = Some(value);
    }

    fn tls12_session(&self, _: &ServerName<'_>) -> Option<Tls12ClientSessionValue> {
        self.lock().tls12.clone()
    }

    fn remove_tls12_session(&self, _: &ServerName<'static>) {
        self.lock().tls12 = None;
    }

    fn insert_tls13_ticket(&self, _: ServerName<'static>, value: Tls13ClientSessionValue) {
        self.lock().tls13 = Some(value);
    }

    fn take_tls13_ticket(&self, _: &ServerName<'static>) -> Option<Tls13ClientSessionValue> {
        self.lock().tls13.take()
    }
}
