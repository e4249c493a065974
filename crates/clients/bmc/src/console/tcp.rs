//! TCP settings for console connections, which can be idle for days.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// Idle time before a TCP keepalive is sent; IPMI consoles use the same interval. Keepalives are
/// needed because a BMC does not notify its clients when it restarts.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// Enables `TCP_NODELAY`, so that each keystroke is sent at once, and keepalives, so that a dead
/// peer is detected.
pub(super) fn interactive(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    let checks = TcpKeepalive::new()
        .with_time(KEEPALIVE_INTERVAL)
        .with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(&stream).set_tcp_keepalive(&checks)?;
    Ok(stream)
}
