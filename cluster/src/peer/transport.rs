//! The traits for streams between conductors. [`super::tcp`] implements them in production, and the
//! simulator's network in simulation.

use baton_model::port::BoxFuture;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};

/// Both directions of a connection.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A boxed [`Stream`].
pub type BoxStream = Box<dyn Stream>;

/// Opens and accepts streams.
pub trait Transport: Send + Sync {
    /// Connects to `host:port`.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>>;

    /// Checks that `host:port` accepts connections, without sending anything.
    fn check_reachable<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move { self.connect(address).await.map(drop) })
    }

    /// Listens on `host:port`.
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>>;

    /// Like [`Transport::connect`], but also returns the peer's proof of identity.
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<(BoxStream, Proof)>> {
        Box::pin(async move { Ok((self.connect(address).await?, Proof::None)) })
    }

    /// Performs the TLS handshake, if there is one, on a stream that was accepted from the address
    /// `_from`. Returns the peer's proof of identity. It runs in the connection's own task.
    fn admit<'a>(
        &'a self,
        _from: &'a str,
        stream: BoxStream,
    ) -> BoxFuture<'a, io::Result<(BoxStream, Proof)>> {
        Box::pin(async move { Ok((stream, Proof::None)) })
    }
}

/// Accepts streams.
pub trait Listener: Send {
    /// Returns the next stream, and its remote address for logging.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxStream, String)>>;
}

/// The proof of identity that the peer of a connection has presented.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Proof {
    /// No authentication: for conductors on one machine, or in a simulation.
    None,
    /// This certificate, which the cluster's authority has signed.
    Certificate(CertificateDer<'static>),
}

impl Proof {
    /// Checks that the peer's certificate is valid for the host name `host`. Succeeds if there is
    /// no authentication.
    ///
    /// # Errors
    /// A message for the operator of either conductor.
    pub fn check(&self, host: &str) -> Result<(), String> {
        let Self::Certificate(certificate) = self else {
            return Ok(());
        };
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| format!("`{host}` cannot be the name in a certificate"))?;
        ParsedCertificate::try_from(certificate)
            .and_then(|parsed| verify_server_name(&parsed, &name))
            .map_err(|_| {
                format!(
                    "the conductor has the host name {host}, but its certificate has a different name; create one for \
                     `[DEFAULT] host` with `baton cluster certs`"
                )
            })
    }
}
