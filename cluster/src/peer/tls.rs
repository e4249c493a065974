//! Mutual TLS between conductors. Both ends present a certificate signed by the cluster's own
//! authority.
//!
//! A certificate is issued for a host name, not for an address, because the cluster identifies a
//! conductor by its host name. The host name in a conductor's first message must match its
//! certificate ([`Proof::check`]).

use super::transport::{BoxStream, Proof};
use baton_config::tls::{
    CertificateError, CheckedBy, algorithms, authorities, certificates, private_key,
};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, ServerConfig};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpStream;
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

/// The TLS configuration of this conductor, as a client and as a server.
pub struct Tls {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// [`CertificateError`].
    pub fn load(files: &TlsFiles) -> Result<Self, CertificateError> {
        let chain = certificates(&files.certificate)?;
        let key = private_key(&files.key)?;
        let roots = Arc::new(authorities(&files.authority)?);
        // Check only that the cluster's authority signed the certificate. `Proof::check` checks the
        // host name later.
        let (signers, algorithms) = (Arc::clone(&roots), algorithms().all);
        let is_signed =
            move |own: &CertificateDer<'_>, chain: &[CertificateDer<'_>], now: UnixTime| {
                let own = ParsedCertificate::try_from(own)?;
                verify_server_cert_signed_by_trust_anchor(&own, &signers, chain, now, algorithms)
            };
        let client = ClientConfig::builder()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(CheckedBy(is_signed)))
            .with_client_auth_cert(chain.clone(), key.clone_key())
            .map_err(|error| CertificateError::unusable(&files.certificate, error))?;
        let verifier = WebPkiClientVerifier::builder(roots)
            .build()
            .map_err(|error| CertificateError::unusable(&files.authority, error))?;
        let server = ServerConfig::builder()
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain, key)
            .map_err(|error| CertificateError::unusable(&files.certificate, error))?;
        Ok(Self {
            connector: TlsConnector::from(Arc::new(client)),
            acceptor: TlsAcceptor::from(Arc::new(server)),
        })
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
        let stream = self.connector.connect(name, stream).await?;
        let proof = proof(stream.get_ref().1.peer_certificates())?;
        Ok((Box::new(stream), proof))
    }

    pub(super) async fn accept(&self, stream: BoxStream) -> io::Result<(BoxStream, Proof)> {
        let stream = self.acceptor.accept(stream).await?;
        let proof = proof(stream.get_ref().1.peer_certificates())?;
        Ok((Box::new(stream), proof))
    }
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
