//! The BMC simulator's TCP listeners for Redfish: HTTP/1.1 with or without TLS. A listener serves
//! either one BMC or all BMCs. In the second case, the destination IP address or the URL path
//! selects the BMC.

mod connection;
mod counted;
mod events;
mod response;
mod transfer;

use super::addressing::{BoundEndpoints, ordinal_of, port_of};
use super::config::Layout;
use super::tls::Tls;
use super::udp::only_loopback;
use super::{FarmError, Shared};
use crate::fault::FaultKind;
use connection::{ClientConnection, refuse_handshake, stay_silent};
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Maximum number of connections waiting to be accepted. The kernel caps the number at
/// `net.core.somaxconn` (4096 by default).
const BACKLOG: i32 = 4096;
/// Delay after a failed accept (out of file descriptors), so that the listener does not spin.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// How a listener determines which machine a connection is for.
#[derive(Clone, Copy)]
enum Routing {
    Fixed(u32),
    ByAddress(Ipv4Addr),
    ByPath,
}

/// Listeners that are bound but do not accept connections yet.
pub(super) struct Tcp {
    endpoints: BoundEndpoints,
    listeners: Vec<std::net::TcpListener>,
}

/// Binds the listeners for `count` BMCs in this layout.
pub(super) fn bind(layout: Layout, count: u32) -> Result<Tcp, FarmError> {
    const WHAT: &str = "simulated Redfish";
    if count == 0 {
        return Ok(Tcp {
            endpoints: BoundEndpoints::Nowhere,
            listeners: Vec::new(),
        });
    }
    match layout {
        Layout::Addresses { first, port } => {
            let at = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port);
            let failed = |source| FarmError::bind(WHAT, at, 0, 1, source);
            let listener = listen(at, true).map_err(failed)?;
            let port = listener.local_addr().map_err(failed)?.port();
            Ok(Tcp {
                endpoints: BoundEndpoints::Addresses { first, port },
                listeners: vec![listener],
            })
        }
        Layout::Paths { at } => {
            let failed = |source| FarmError::bind(WHAT, at, 0, 1, source);
            let listener = listen(at, false).map_err(failed)?;
            let at = listener.local_addr().map_err(failed)?;
            Ok(Tcp {
                endpoints: BoundEndpoints::Paths { at },
                listeners: vec![listener],
            })
        }
        Layout::Ports { address, first } => {
            let mut ports = Vec::new();
            let mut listeners = Vec::new();
            for ordinal in 0..count {
                let at = SocketAddr::new(address, port_of(first, ordinal));
                let failed = |source| FarmError::bind(WHAT, at, ordinal, count, source);
                let listener = listen(at, false).map_err(failed)?;
                ports.push(listener.local_addr().map_err(failed)?.port());
                listeners.push(listener);
            }
            Ok(Tcp {
                endpoints: BoundEndpoints::Ports {
                    address,
                    ports: ports.into(),
                },
                listeners,
            })
        }
    }
}

fn listen(at: SocketAddr, wildcard: bool) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(at), Type::STREAM, Some(Protocol::TCP))?;
    if wildcard {
        only_loopback(&socket);
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&at.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

impl Tcp {
    pub(super) fn endpoints(&self) -> BoundEndpoints {
        self.endpoints.clone()
    }

    /// Starts the accepting tasks.
    pub(super) fn start(
        self,
        shared: &Arc<Shared>,
        tls: Option<&Arc<Tls>>,
        stop: &CancellationToken,
        tasks: &TaskTracker,
    ) -> Result<(), FarmError> {
        for (listener, ordinal) in self.listeners.into_iter().zip(0..) {
            let routing = match self.endpoints {
                BoundEndpoints::Addresses { first, .. } => Routing::ByAddress(first),
                BoundEndpoints::Paths { .. } | BoundEndpoints::Nowhere => Routing::ByPath,
                BoundEndpoints::Ports { .. } => match shared.counts.redfish_machine(ordinal) {
                    Some(machine) => Routing::Fixed(machine),
                    None => continue,
                },
            };
            let at = listener
                .local_addr()
                .unwrap_or_else(|_| SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 0));
            let acceptor = ConnectionAcceptor {
                shared: Arc::clone(shared),
                tls: tls.cloned(),
                routing,
                stop: stop.clone(),
                tasks: tasks.clone(),
            };
            let listener = TcpListener::from_std(listener)
                .map_err(|source| FarmError::bind("simulated Redfish", at, ordinal, 0, source))?;
            tasks.spawn(async move {
                let stop = acceptor.stop.clone();
                stop.run_until_cancelled(acceptor.accept(listener)).await;
            });
        }
        Ok(())
    }
}

/// Accepts the connections of one listener.
struct ConnectionAcceptor {
    shared: Arc<Shared>,
    tls: Option<Arc<Tls>>,
    routing: Routing,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl ConnectionAcceptor {
    async fn accept(self, listener: TcpListener) {
        loop {
            match listener.accept().await {
                Ok((stream, remote)) => self.admit(stream, remote),
                Err(error) => {
                    tracing::warn!(%error, "the simulated Redfish service cannot accept; check `ulimit -n`");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    fn admit(&self, stream: TcpStream, remote: SocketAddr) {
        let machine = match self.routing {
            Routing::Fixed(machine) => Some(machine),
            Routing::ByPath => None,
            Routing::ByAddress(first) => {
                let Ok(IpAddr::V4(address)) = stream.local_addr().map(|at| at.ip()) else {
                    return;
                };
                let machine = ordinal_of(first, address)
                    .and_then(|ordinal| self.shared.counts.redfish_machine(ordinal));
                if machine.is_none() {
                    return; // no BMC has this address
                }
                machine
            }
        };
        let handling = self.handling(machine);
        if matches!(handling, ConnectionHandling::Refuse) {
            return;
        }
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "could not disable Nagle's algorithm");
        }
        let caller = ClientConnection {
            shared: Arc::clone(&self.shared),
            machine,
            remote,
            requests: AtomicU32::new(0),
        };
        let stop = self.stop.clone();
        match handling {
            ConnectionHandling::Refuse => {}
            ConnectionHandling::Silent => {
                let task = stop.run_until_cancelled_owned(stay_silent(stream));
                self.tasks.spawn(task);
            }
            ConnectionHandling::OldTls => {
                let task = stop.run_until_cancelled_owned(refuse_handshake(stream));
                self.tasks.spawn(task);
            }
            ConnectionHandling::Plain | ConnectionHandling::Tls(_) => {
                self.tasks.spawn(stop.run_until_cancelled_owned(async move {
                    #[cfg(feature = "ssh")]
                    if super::ssh::is_ssh_client(&stream).await
                        && let Some(machine) = machine
                    {
                        let shared = Arc::clone(&caller.shared);
                        drop(Box::pin(super::ssh::serve(shared, machine, stream)).await);
                        return;
                    }
                    let stream = counted::Counted {
                        stream,
                        shared: Arc::clone(&caller.shared),
                        machine: machine.unwrap_or(0),
                    };
                    match handling {
                        ConnectionHandling::Tls(config) => caller.serve_tls(stream, config).await,
                        _ => caller.serve(stream).await,
                    }
                }));
            }
        }
    }

    /// Decides how to treat a new connection, considering injected faults.
    fn handling(&self, machine: Option<u32>) -> ConnectionHandling {
        let mut foreign = false;
        if let Some(machine) = machine
            && let Some(mut bmc) = self.shared.bmc(machine)
        {
            bmc.core.counters.connections += 1;
            let now = self.shared.now();
            let faults = &mut bmc.core.faults;
            if faults.unreachable(now) {
                return if faults.has(FaultKind::Silent) {
                    ConnectionHandling::Silent
                } else {
                    ConnectionHandling::Refuse
                };
            }
            if self.tls.is_some() && faults.has(FaultKind::OldTls) {
                return ConnectionHandling::OldTls;
            }
            foreign = faults.has(FaultKind::ChangedCertificate);
        }
        let Some(tls) = &self.tls else {
            return ConnectionHandling::Plain;
        };
        if foreign {
            return ConnectionHandling::Tls(tls.foreign());
        }
        let ordinal = machine.and_then(|machine| self.shared.counts.redfish_ordinal(machine));
        match tls.server(ordinal) {
            Ok(config) => ConnectionHandling::Tls(config),
            Err(error) => {
                tracing::error!(%error, "a simulated BMC has no certificate");
                ConnectionHandling::Refuse
            }
        }
    }
}

enum ConnectionHandling {
    Refuse,
    Silent,
    OldTls,
    Plain,
    Tls(Arc<rustls::ServerConfig>),
}
