//! Opens TCP connections to hosts that can have several addresses, some of which do not respond.

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, select_ok};
use hyper::Uri;
use hyper_util::rt::TokioIo;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::{TcpStream, ToSocketAddrs, lookup_host};

/// Maximum number of addresses that are tried. A CDN has four in each address family.
const ADDRESSES_MAX: usize = 8;
/// The head start of each address before the next one is tried too (RFC 8305 §5).
const ADDRESS_DELAY: Duration = Duration::from_millis(250);
/// The C library's default for one name server, and a second for the next.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);

/// Calls `open` for one address after the other, and returns the first connection, or else the last
/// error. Returns `None` if there is no address. The caller must set a timeout.
pub async fn first_connection<T, E, F: Future<Output = Result<T, E>>>(
    addresses: Vec<SocketAddr>,
    open: impl Fn(SocketAddr) -> F,
) -> Option<Result<T, E>> {
    let mut attempts = Vec::new();
    for (address, before) in addresses.into_iter().take(ADDRESSES_MAX).zip(0..) {
        let attempt = open(address);
        attempts.push(Box::pin(async move {
            // Even a sleep of zero lasts until the next tick of the timer.
            if before > 0 {
                tokio::time::sleep(ADDRESS_DELAY * before).await;
            }
            attempt.await
        }));
    }
    if attempts.is_empty() {
        return None;
    }
    Some(select_ok(attempts).await.map(|(first, _)| first))
}

/// Connects to any address of a host. The caller must set a timeout.
///
/// # Errors
/// The name does not resolve, or no address accepts a connection.
pub async fn connect(host: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let addresses = lookup_host(host).await?.collect();
    let tcp = first_connection(addresses, TcpStream::connect).await;
    let tcp = tcp.ok_or_else(|| io::Error::other("the name resolves to no address"))??;
    // Nagle's algorithm could delay a request until the end of a TLS handshake is acknowledged.
    drop(tcp.set_nodelay(true));
    Ok(tcp)
}

/// Returns the addresses of a host name or an IP address; none if the lookup fails or times out.
pub async fn addresses_of(host: &str) -> Vec<IpAddr> {
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, lookup_host((host, 0))).await;
    let found = found.into_iter().flatten().flatten();
    found.map(|address| address.ip().to_canonical()).collect()
}

/// [`connect`] for hyper's pool.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Connector;

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let usual = if uri.scheme_str() == Some("https") {
            443
        } else {
            80
        };
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let host = (host.to_owned(), uri.port_u16().unwrap_or(usual));
        connect(host).map(|tcp| tcp.map(TokioIo::new)).boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_silent_or_refusing_address_costs_a_moment_and_a_working_one_is_the_last_tried() {
        let open = async |address: SocketAddr| match address.port() {
            1 => std::future::pending().await,
            2 => Err("refused"),
            port => Ok(port),
        };
        for (ports, expected, delays) in [
            (&[1, 2, 3, 4][..], Some(Ok(3)), 2),
            (&[3, 1], Some(Ok(3)), 0),
            (&[2, 2], Some(Err("refused")), 1),
            (&[], None, 0),
        ] {
            let began = tokio::time::Instant::now();
            let addresses = ports.iter().map(|port| ([192, 0, 2, 1], *port).into());
            assert_eq!(first_connection(addresses.collect(), open).await, expected);
            assert_eq!(began.elapsed(), ADDRESS_DELAY * delays);
        }
    }
}
