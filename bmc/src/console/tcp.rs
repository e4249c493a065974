//! Connections that may be silent for days.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// Silence after which TCP checks the connection, as with IPMI: a BMC tells nobody of a restart.
const PROVE_EVERY: Duration = Duration::from_secs(10);

/// Sends each key at once, and ends the connection when its other end is gone.
pub(super) fn interactive(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    let checks = TcpKeepalive::new()
        .with_time(PROVE_EVERY)
        .with_interval(PROVE_EVERY);
    SockRef::from(&stream).set_tcp_keepalive(&checks)?;
    Ok(stream)
}
