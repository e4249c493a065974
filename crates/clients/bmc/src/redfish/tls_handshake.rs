//! Starts TLS on a connection to a BMC, and chooses the library for it.

use super::ConnectError;
use super::tls::{self, TicketSlot, TlsConfig};
use super::tls_error::{self, HandshakeError};
#[cfg(feature = "openssl")]
use super::tls_openssl;
use super::tls_stream::TlsStream;
use baton_model::driver::redfish::RedfishTarget;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use std::sync::Arc;
use tokio::net::TcpStream;

pub(super) enum Io {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    #[cfg(feature = "openssl")]
    OpenSsl(Box<tls_openssl::Connection>),
}

pub(super) struct Handshake<'a> {
    pub(super) target: &'a RedfishTarget,
    pub(super) name: ServerName<'static>,
    pub(super) shared: Arc<TlsConfig>,
    pub(super) tickets: &'a Arc<TicketSlot>,
}

impl Handshake<'_> {
    /// Without OpenSSL, a node's cipher list has no effect, and TLS 1.1 is not offered.
    #[cfg(not(feature = "openssl"))]
    pub(super) async fn run<F>(
        &self,
        tcp: TcpStream,
        _reconnect: impl Fn() -> F,
    ) -> Result<Io, ConnectError> {
        self.with_rustls(tcp).await.map_err(|error| match error {
            HandshakeError::Incompatible(reason) => ConnectError::Tls(format!(
                "{reason}; for old BMCs, build baton with `--features openssl`"
            )),
            HandshakeError::Other(error) => error,
        })
    }

    /// Tries each library at most once. OpenSSL comes first if the node has options for it, and
    /// rustls then keeps a node working whose cipher list does not suit its BMC. The second attempt
    /// is no downgrade: it offers only what the default allows.
    #[cfg(feature = "openssl")]
    pub(super) async fn run<F>(
        &self,
        mut tcp: TcpStream,
        reconnect: impl Fn() -> F,
    ) -> Result<Io, ConnectError>
    where
        F: Future<Output = Result<TcpStream, ConnectError>>,
    {
        use HandshakeError::{Incompatible, Other};
        let mut openssl_error = None;
        if tls::uses_openssl_options(self.target) || self.tickets.needs_openssl() {
            match self.with_openssl(tcp).await {
                Ok(io) => return Ok(io),
                Err(error) => openssl_error = Some(error),
            }
            tcp = reconnect().await?;
        }
        let (reason, detail) = match (self.with_rustls(tcp).await, openssl_error) {
            (Ok(io), _) => return Ok(io),
            (_, Some(Other(error))) | (Err(Other(error)), _) => return Err(error),
            (Err(Incompatible(reason)), Some(Incompatible(detail))) => (reason, detail),
            (Err(Incompatible(reason)), None) => {
                match self.with_openssl(reconnect().await?).await {
                    Ok(io) => {
                        self.tickets.set_needs_openssl();
                        return Ok(io);
                    }
                    Err(Other(error)) => return Err(error),
                    Err(Incompatible(detail)) => (reason, detail),
                }
            }
        };
        let tcp = reconnect().await?;
        let advice = tls_openssl::diagnose(tcp, &self.name, self.target, self.shared.minimum);
        let reason = advice.await.unwrap_or(reason);
        Err(ConnectError::Tls(format!("{detail}: {reason}")))
    }

    async fn with_rustls(&self, tcp: TcpStream) -> Result<Io, HandshakeError> {
        // Clone the shared configuration to give it this BMC's own store for TLS session tickets.
        // All its other parts stay shared.
        let mut config = self.shared.config.clone();
        let store: Arc<TicketSlot> = Arc::clone(self.tickets);
        config.resumption = Resumption::store(store);
        let tls = TlsStream::connect(Arc::new(config), self.name.clone(), tcp)
            .await
            .map_err(|error| tls_error::explain(&error, self.target, self.shared.minimum))?;
        let chain = tls.get_ref().1.peer_certificates().unwrap_or_default();
        // A resumed session would show the rejected certificate again, whichever the BMC has then.
        tls::check_pin(self.target, chain).inspect_err(|_| self.tickets.clear())?;
        Ok(Io::Tls(tls))
    }

    #[cfg(feature = "openssl")]
    async fn with_openssl(&self, tcp: TcpStream) -> Result<Io, HandshakeError> {
        let tls = tls_openssl::connect(tcp, &self.name, self.target, self.shared.minimum).await?;
        self.shared.verify(self.target, &self.name, &tls.chain)?;
        Ok(Io::OpenSsl(Box::new(tls)))
    }
}
