//! Mutual TLS between conductors. Both ends present a certificate signed by the cluster's own
//! authority.
//!
//! A certificate is issued for a host name, not for an address, because the cluster identifies a
//! conductor by its host name. The host name in a conductor's first message must match its
//! certificate ([`Proof::check`]).

use super::transport::{BoxStream, Proof};
use baton_config::reloading::Reloading;
use baton_config::tls::{
    CertificateError, CheckedBy, algorithms, authorities, certificates, private_key,
};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Where the certificates are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsFiles {
    /// This conductor's certificate chain, PEM.
    pub certificate: PathBuf,
    /// Its private key, PEM.
    pub key: PathBuf,
    /// The authority that signs every conductor's certificate, PEM.
    pub authority: PathBuf,
}

/// The minimum time between two log lines about refused certificates. A conductor retries a
/// connection many times a second.
const REFUSAL_EVERY: Duration = Duration::from_secs(60);

/// The TLS configuration of this conductor, as a client and as a server. New connections use
/// renewed files; open ones stay as they are.
pub struct Tls {
    current: Reloading<(TlsConnector, TlsAcceptor)>,
    /// When the refusal of this conductor's certificate was last logged.
    own_refused: Mutex<Option<Instant>>,
    /// When the refusal of another conductor's certificate was last logged.
    other_refused: Mutex<Option<Instant>>,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// [`CertificateError`].
    pub fn load(files: &TlsFiles) -> Result<Self, CertificateError> {
        let paths = [&files.certificate, &files.key, &files.authority].map(PathBuf::clone);
        let (files, file) = (files.clone(), files.certificate.display().to_string());
        let is_running = AtomicBool::new(false);
        let load = move || read(&files, is_running.swap(true, Ordering::Relaxed));
        let report = move |reload: Result<(), CertificateError>| match reload {
            Ok(()) => tracing::info!(%file, "loaded the renewed certificates of [cluster]"),
            Err(error) => tracing::warn!(
                %file,
                error = &error as &dyn std::error::Error,
                "could not load the renewed certificates of [cluster]; still using the old ones"
            ),
        };
        Ok(Self {
            current: Reloading::new(paths.into(), load, report)?,
            own_refused: Mutex::default(),
            other_refused: Mutex::default(),
        })
    }

    fn current(&self) -> (TlsConnector, TlsAcceptor) {
        self.current.current()
    }

    /// Logs a handshake that has failed because of a certificate. Other failures, such as those of
    /// a port scan, say nothing about the cluster.
    fn log_refusal(&self, peer: &str, error: &io::Error) {
        use rustls::AlertDescription::{
            BadCertificate, CertificateExpired, DecryptError, UnknownCA,
        };
        let (last, text) = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => (
                &self.other_refused,
                "refused the certificate of another conductor; run `baton doctor` there",
            ),
            Some(rustls::Error::AlertReceived(
                BadCertificate | CertificateExpired | DecryptError | UnknownCA,
            )) => (
                &self.own_refused,
                "another conductor refused the certificate of this one; run `baton doctor` here",
            ),
            _ => return,
        };
        let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_none_or(|at| at.elapsed() >= REFUSAL_EVERY) {
            *last = Some(Instant::now());
            tracing::warn!(peer, %error, "{text}");
        }
    }

    pub(super) async fn connect(
        &self,
        address: &str,
        stream: TcpStream,
    ) -> io::Result<(BoxStream, Proof)> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let (connector, _) = self.current();
        let stream = connector.connect(name, stream).await;
        let stream = stream.inspect_err(|error| self.log_refusal(address, error))?;
        let proof = proof(stream.get_ref().1.peer_certificates())?;
        Ok((Box::new(stream), proof))
    }

    pub(super) async fn accept(
        &self,
        from: &str,
        stream: BoxStream,
    ) -> io::Result<(BoxStream, Proof)> {
        let (_, acceptor) = self.current();
        let stream = acceptor.accept(stream).await;
        let stream = stream.inspect_err(|error| self.log_refusal(from, error))?;
        let proof = proof(stream.get_ref().1.peer_certificates())?;
        Ok((Box::new(stream), proof))
    }
}

/// With `is_renewal`, a certificate that the other conductors would refuse is an error, so that it
/// does not replace one that works.
#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "has a thread of its own")
)]
fn read(
    files: &TlsFiles,
    is_renewal: bool,
) -> Result<(TlsConnector, TlsAcceptor), CertificateError> {
    let chain = certificates(&files.certificate)?;
    let key = private_key(&files.key)?;
    let roots = Arc::new(authorities(&files.authority)?);
    // Check only that the cluster's authority signed the certificate. `Proof::check` checks the
    // host name later.
    let (signers, algorithms) = (Arc::clone(&roots), algorithms().all);
    let is_signed = move |own: &CertificateDer<'_>, chain: &[CertificateDer<'_>], now: UnixTime| {
        let own = ParsedCertificate::try_from(own)?;
        verify_server_cert_signed_by_trust_anchor(&own, &signers, chain, now, algorithms)
    };
    if let Some((own, rest)) = chain.split_first().filter(|_| is_renewal) {
        is_signed(own, rest, UnixTime::now())
            .map_err(|error| CertificateError::unusable(&files.certificate, error))?;
    }
    let client = baton_config::tls::client_builder(rustls::DEFAULT_VERSIONS)
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(CheckedBy(is_signed)))
        .with_client_auth_cert(chain.clone(), key.clone_key())
        .map_err(|error| CertificateError::unusable(&files.certificate, error))?;
    let verifier =
        WebPkiClientVerifier::builder_with_provider(roots, baton_config::tls::provider())
            .build()
            .map_err(|error| CertificateError::unusable(&files.authority, error))?;
    let server = baton_config::tls::server_builder(rustls::DEFAULT_VERSIONS)
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)
        .map_err(|error| CertificateError::unusable(&files.certificate, error))?;
    Ok((Arc::new(client).into(), Arc::new(server).into()))
}

fn proof(shown: Option<&[CertificateDer<'static>]>) -> io::Result<Proof> {
    shown
        .and_then(<[_]>::first)
        .map(|certificate| Proof::Certificate(certificate.clone()))
        .ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the other conductor did not send a certificate",
            )
        })
}
