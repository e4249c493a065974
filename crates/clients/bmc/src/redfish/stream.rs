//! A connection to a BMC: TCP, with TLS where the address says `https`.

use super::ConnectError;
use super::tls::{TicketSlot, TlsConfigs};
use super::tls_handshake::{Handshake, Io};
use baton_model::driver::redfish::RedfishTarget;
use baton_model::url::Url;
use rustls::HandshakeKind;
use rustls::pki_types::{CertificateDer, ServerName};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Maximum addresses of one host name that are tried: enough for IPv4 and IPv6, with one spare
/// address each.
const ADDRESSES_MAX: usize = 4;

/// An open connection. It is included in the pool's count of open connections until it is dropped.
pub(super) struct Stream {
    io: Io,
    _counted: Counted,
}

/// A guard that counts one open connection until it is dropped.
struct Counted(Arc<AtomicUsize>);

impl Counted {
    fn new(open: &Arc<AtomicUsize>) -> Self {
        open.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(open))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The parsed origin of a BMC.
pub(super) struct Endpoint<'a> {
    /// Whether TLS is spoken.
    pub(super) tls: bool,
    /// Host name or address, without brackets.
    pub(super) host: &'a str,
    /// The port. If the origin has none, the default port of its scheme.
    pub(super) port: u16,
    /// `host[:port]` as written, for the `Host` header and for messages.
    pub(super) authority: &'a str,
}

impl<'a> Endpoint<'a> {
    /// Parses the origin of `target`. This returns no error, because the node's `driver_info` was
    /// already validated. At worst, a malformed origin gives a host name that does not resolve.
    pub(super) fn of(target: &'a RedfishTarget) -> Self {
        let (url, (host, port)) = (Url::split(&target.origin), target.host_and_port());
        Self {
            tls: !url.has_scheme("http"),
            host,
            port,
            authority: url.host,
        }
    }
}

/// The shared state and settings for opening a connection.
pub(super) struct Connector<'a> {
    pub(super) tls: &'a TlsConfigs,
    pub(super) tickets: &'a Arc<TicketSlot>,
    pub(super) open: &'a Arc<AtomicUsize>,
    pub(super) timeout: Duration,
}

impl Connector<'_> {
    /// Connects and does the TLS handshake. Also returns the kind of handshake, `None` without TLS.
    pub(super) async fn connect(
        &self,
        target: &RedfishTarget,
    ) -> Result<(Stream, Option<HandshakeKind>), ConnectError> {
        let endpoint = Endpoint::of(target);
        let tcp = self.open_tcp(&endpoint).await?;
        let _counted = Counted::new(self.open);
        if !endpoint.tls {
            let io = Io::Plain(tcp);
            return Ok((Stream { io, _counted }, None));
        }
        let shared = self
            .tls
            .get(&target.verify_ca, target.tls_minimum)
            .await
            .map_err(ConnectError::Misconfigured)?;
        let name = ServerName::try_from(endpoint.host)
            .map_err(|error| ConnectError::Misconfigured(format!("redfish_address: {error}")))?
            .to_owned();
        let handshake = Handshake {
            target,
            name,
            shared,
            tickets: self.tickets,
        };
        let io = Box::pin(handshake.run(tcp, || self.open_tcp(&endpoint)))
            .await
            .inspect_err(|_| self.tls.force_reload(&target.verify_ca, target.tls_minimum))?;
        let kind = match &io {
            Io::Plain(_) => None,
            Io::Tls(tls) => tls.get_ref().1.handshake_kind(),
            #[cfg(feature = "openssl")]
            Io::OpenSsl(_) => Some(HandshakeKind::Full),
        };
        Ok((Stream { io, _counted }, kind))
    }

    async fn open_tcp(&self, endpoint: &Endpoint<'_>) -> Result<TcpStream, ConnectError> {
        let tcp = tokio::time::timeout(self.timeout, connect_tcp(endpoint))
            .await
            .map_err(|_elapsed| {
                ConnectError::Unreachable(format!(
                    "no TCP connection within {} ms",
                    self.timeout.as_millis()
                ))
            })??;
        // Disable Nagle's algorithm. A power command is one small packet, which must not wait for
        // more data.
        tcp.set_nodelay(true)
            .map_err(|error| ConnectError::Unreachable(error.to_string()))?;
        Ok(tcp)
    }
}

/// Connects to the first address of the host that accepts the connection.
async fn connect_tcp(endpoint: &Endpoint<'_>) -> Result<TcpStream, ConnectError> {
    if let Ok(address) = endpoint.host.parse::<IpAddr>() {
        return TcpStream::connect(SocketAddr::new(address, endpoint.port))
            .await
            .map_err(|error| tcp_error(&error));
    }
    let found = tokio::net::lookup_host((endpoint.host, endpoint.port))
        .await
        .map_err(|error| {
            ConnectError::Unreachable(format!("the name does not resolve: {error}"))
        })?;
    let mut last = ConnectError::Unreachable("the name resolves to no address".to_owned());
    for address in found.take(ADDRESSES_MAX) {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = tcp_error(&error),
        }
    }
    Err(last)
}

/// Converts a connect error. `EMFILE` and `ENFILE` are failures of this conductor, not of the BMC.
fn tcp_error(error: &io::Error) -> ConnectError {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    match error.raw_os_error() {
        Some(ENFILE | EMFILE) => ConnectError::NoDescriptors,
        Some(_) | None => ConnectError::Unreachable(error.to_string()),
    }
}

impl Stream {
    /// The certificate of the BMC, followed by those of its issuers; none without TLS.
    pub(super) fn certificates(&self) -> &[CertificateDer<'static>] {
        match &self.io {
            Io::Plain(_) => &[],
            Io::Tls(tls) => tls.get_ref().1.peer_certificates().unwrap_or_default(),
            #[cfg(feature = "openssl")]
            Io::OpenSsl(tls) => &tls.chain,
        }
    }

    /// Makes reads fail about a minute after the BMC has gone without closing the connection. A BMC
    /// that has restarted is noticed at the next probe, of which there are two a minute.
    pub(super) fn keep_alive(&self) -> io::Result<()> {
        let tcp = match &self.io {
            Io::Plain(tcp) => tcp,
            Io::Tls(tls) => tls.get_ref().0,
            #[cfg(feature = "openssl")]
            Io::OpenSsl(tls) => tls.stream.get_ref(),
        };
        let probes = TcpKeepalive::new()
            .with_time(Duration::from_secs(30))
            .with_interval(Duration::from_secs(10))
            .with_retries(3);
        SockRef::from(tcp).set_tcp_keepalive(&probes)
    }

    fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match &mut self.io {
            Io::Plain(tcp) => Pin::new(tcp),
            Io::Tls(tls) => Pin::new(tls.as_mut()),
            #[cfg(feature = "openssl")]
            Io::OpenSsl(tls) => Pin::new(&mut tls.stream),
        }
    }

    /// Whether the connection can carry a request: it is open, and no unsolicited data has arrived.
    /// The check needs no system call while the socket is idle. As a side effect, it processes
    /// pending TLS messages, such as session tickets. `waker` is woken when more arrives.
    pub(super) fn is_usable(&mut self, waker: &Waker) -> bool {
        let mut byte = [0_u8; 1];
        let mut buffer = ReadBuf::new(&mut byte);
        let mut cx = Context::from_waker(waker);
        Pin::new(self).poll_read(&mut cx, &mut buffer).is_pending()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.io {
            Io::Plain(tcp) => Pin::new(tcp).poll_read(cx, buffer),
            Io::Tls(tls) => Pin::new(tls.as_mut()).poll_read(cx, buffer),
            #[cfg(feature = "openssl")]
            Io::OpenSsl(tls) => Pin::new(&mut tls.stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        // OpenSSL would send the head and the body of a request in separate packets.
        matches!(self.io, Io::Plain(_) | Io::Tls(_))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::driver::redfish::parse;
    use baton_model::ids::NodeId;

    #[test]
    fn takes_origins_apart() {
        for (address, tls, host, port, authority) in [
            ("h", true, "h", 443, "h"),
            ("http://h", false, "h", 80, "h"),
            (
                "https://1.2.3.4:8443",
                true,
                "1.2.3.4",
                8443,
                "1.2.3.4:8443",
            ),
            ("fd00::1", true, "fd00::1", 443, "[fd00::1]"),
            ("http://[::1]:8000", false, "::1", 8000, "[::1]:8000"),
        ] {
            let info = serde_json::json!({ "redfish_address": address });
            let target = parse(NodeId(uuid::Uuid::nil()), info.as_object().expect("object"))
                .expect("valid address");
            let endpoint = Endpoint::of(&target);
            assert_eq!(
                (
                    endpoint.tls,
                    endpoint.host,
                    endpoint.port,
                    endpoint.authority
                ),
                (tls, host, port, authority)
            );
        }
    }
}
