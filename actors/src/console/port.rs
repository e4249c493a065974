//! The TCP port of a console, as Nova's proxies expect it: raw bytes in both directions, or VNC.
//! The port has no authentication, so only listed addresses may connect, and clients receive no
//! earlier output.

use super::history::History;
use super::line::Line;
use super::shared::Consoles;
use baton_model::driver::console::ConsoleTarget;
use baton_model::port::console::Terminal as _;
use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Delay between attempts to bind a port or to accept a connection, and between checks of the lease
/// (this conductor's time-limited right to manage nodes). The API waits three seconds for the port,
/// so the delay must be short enough for retries within that time.
const PAUSE: Duration = Duration::from_secs(1);

/// The protocol served on the port.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Service {
    /// A serial console, with the value of `ipmi_terminal_port`.
    Serial(Option<u16>),
    Vnc(ConsoleTarget),
    /// A graphical console without VNC has no port.
    Nothing,
}

/// Serves the port until the future is dropped, which closes all connections.
pub(super) async fn serve(line: Arc<Line>, service: Service) {
    let all = &line.all;
    let (ip, port, vnc) = match (all.options.socat_address, service) {
        (Some(ip), Service::Serial(port)) => (ip, port, None),
        (Some(ip), Service::Vnc(target)) => (ip, None, Some(target)),
        (None, _) | (_, Service::Nothing) => return line.set_url(Ok(None)),
    };
    let (listener, address) = loop {
        match bind(all, ip, port).await {
            Ok(bound) => break bound,
            Err(error) => line.set_url(Err(format!(
                "the console has no TCP port on {ip}: {error}; check `ipmi_terminal_port` and `[console] port_range`"
            ))),
        }
        sleep(PAUSE).await;
    };
    line.set_url(Ok(Some(if ip.is_unspecified() {
        format!("tcp://{}:{}", all.host, address.port())
    } else {
        format!("tcp://{address}")
    })));
    let (mut connections, mut has_warned) = (JoinSet::new(), false);
    loop {
        let Ok((stream, client)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        if all
            .options
            .socat_allowed_clients
            .contains(&client.ip().to_canonical())
        {
            // VNC also connects to the BMC.
            let files = 1 + u32::from(vnc.is_some());
            let Ok(permit) = all.files.clone().try_acquire_many_owned(files) else {
                continue;
            };
            let (line, vnc) = (line.clone(), vnc.clone());
            connections.spawn(async move {
                let _permit = permit;
                let ended = match vnc {
                    Some(target) => relay_vnc(&line, &target, stream).await,
                    None => relay(&line, stream).await,
                };
                if let Err(error) = ended {
                    tracing::debug!(%client, %error, "closed a connection to a console");
                }
            });
        } else if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(%client, %address, "refused a connection to a console; see `[console] socat_allowed_clients`");
        }
    }
}

async fn bind(
    all: &Consoles,
    ip: IpAddr,
    port: Option<u16>,
) -> io::Result<(TcpListener, SocketAddr)> {
    let mut ports: Vec<u16> = match (port, &all.options.port_range) {
        (None, Some(ranges)) if !ranges.is_empty() => ranges.iter().cloned().flatten().collect(),
        _ => vec![port.unwrap_or(0)],
    };
    // Start at a random port. A Nova console token names a port. If the lowest free port were
    // chosen, ports would be reused quickly, and an old token would soon lead to the console of
    // another machine.
    let first = usize::try_from(all.env.entropy.next_u64() % ports.len() as u64);
    ports.rotate_left(first.unwrap_or(0));
    let addresses: Vec<SocketAddr> = ports.into_iter().map(|port| (ip, port).into()).collect();
    let listener = TcpListener::bind(addresses.as_slice()).await?;
    let address = listener.local_addr()?;
    Ok((listener, address))
}

/// Waits while this conductor has no valid lease. Without a lease, another conductor may have taken
/// the node over and given the machine to another tenant.
async fn wait_for_lease(line: &Line) {
    while !line.has_priority() {
        sleep(PAUSE).await;
    }
}

/// Relays a VNC connection. Ends when this conductor loses its lease, because the machine may then
/// get another tenant.
async fn relay_vnc(
    line: &Line,
    target: &ConsoleTarget,
    stream: TcpStream,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let _permits = line.admit()?;
    let mut session = line.all.machines.vnc(target, stream.into_std()?);
    while line.has_priority() {
        if let Ok(ended) = timeout(PAUSE, &mut session).await {
            return Ok(ended.inspect_err(
                |error| tracing::warn!(%error, "could not open a graphical console"),
            )?);
        }
    }
    Ok(())
}

async fn relay(line: &Line, mut stream: TcpStream) -> Result<(), Box<dyn Error + Send + Sync>> {
    let _permits = line.admit()?;
    stream.set_nodelay(true)?;
    let idle = Some(line.all.options.terminal_timeout).filter(|idle| !idle.is_zero());
    let idle = idle.unwrap_or(Duration::MAX);
    let (mut position, mut keys) = (line.history(History::end)?, [0; 256]);
    loop {
        let count = tokio::select! {
            biased;
            count = stream.read(&mut keys) => match count? {
                0 => return Ok(()),
                count => count,
            },
            news = timeout(idle, line.wait_for_update(position)) => news.map(|()| 0)?,
        };
        wait_for_lease(line).await;
        if count > 0
            && timeout(idle, line.queue_input(&keys[..count], None))
                .await?
                .is_err()
        {
            // Send a fixed notice instead of the error, because a connection error contains the
            // address and the user name of the BMC, which a tenant must not see.
            let notice = b"\r\n[the console is not connected; nothing was typed]\r\n";
            timeout(idle, stream.write_all(notice)).await??;
        }
        let text;
        (text, position) = line.history(|all| (all.since(Some(position)).to_owned(), all.end()))?;
        timeout(idle, stream.write_all(text.as_bytes())).await??;
    }
}
