//! The BMC simulator's UDP sockets for IPMI.
//!
//! If each BMC has its own IP address, a few sockets bound to 0.0.0.0 (wildcard sockets) serve all
//! BMCs. The kernel reports the destination address of each datagram (`IP_PKTINFO`), and the
//! response is sent from that address.
//!
//! If each BMC has its own port, each BMC also has its own socket and task.

use super::addressing::{BoundEndpoints, ordinal_of, port_of};
use super::config::Layout;
use super::{FarmError, Shared};
use crate::bmc::Reaction;
use baton_bmc::ipmi::wire::DATAGRAM_MAX;
use quinn_udp::{BATCH_SIZE, RecvMeta, Transmit, UdpSocketState};
use socket2::{Domain, Protocol, Socket, Type};
use std::cell::RefCell;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

const WHAT: &str = "simulated IPMI";
/// Number of lanes. A lane is one of the wildcard sockets that share the IPMI port through
/// `SO_REUSEPORT`; the kernel distributes the senders over the lanes. Each lane has its own receive
/// buffer. A buffer of the default size (208 KiB) holds only about 250 small datagrams, so 16 lanes
/// absorb a burst of 4,000 datagrams.
const LANES: u32 = 16;
/// Receive buffer size requested for each lane; the kernel grants `net.core.rmem_max` at most.
const RECEIVE_BUFFER: usize = 4 << 20;
/// Buffer size for one datagram: one byte more than the maximum, so that longer datagrams are
/// detected.
const SLOT: usize = DATAGRAM_MAX + 1;
/// Maximum number of responses that can be held back at the same time to simulate a delay. Further
/// delayed responses are dropped, as a full queue in a real network would drop them.
const DELAYED_MAX: usize = 100_000;

/// Sockets that are bound but not read yet.
pub(super) enum Udp {
    Nothing,
    Lanes {
        first: Ipv4Addr,
        port: u16,
        sockets: Vec<std::net::UdpSocket>,
    },
    Ports {
        address: IpAddr,
        sockets: Vec<(u16, std::net::UdpSocket)>,
    },
}

/// Binds the sockets for `count` BMCs in this layout.
pub(super) fn bind(layout: Layout, count: u32) -> Result<Udp, FarmError> {
    if count == 0 {
        return Ok(Udp::Nothing);
    }
    match layout {
        Layout::Addresses { first, port } => {
            let at = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port);
            let failed = |opened| move |source| FarmError::bind(WHAT, at, opened, LANES, source);
            // Test the port with a socket without `SO_REUSEPORT` first. If another process uses the
            // port, this bind fails. With `SO_REUSEPORT`, the two processes could silently share
            // the port.
            let alone = wildcard(port, false).map_err(failed(0))?;
            let port = alone.local_addr().map_err(failed(0))?.port();
            drop(alone);
            let sockets = (0..LANES)
                .map(|lane| wildcard(port, true).map_err(failed(lane)))
                .collect::<Result<_, _>>()?;
            Ok(Udp::Lanes {
                first,
                port,
                sockets,
            })
        }
        Layout::Ports { address, first } => {
            let sockets = (0..count)
                .map(|ordinal| {
                    let at = SocketAddr::new(address, port_of(first, ordinal));
                    let failed = |source| FarmError::bind(WHAT, at, ordinal, count, source);
                    let socket = std::net::UdpSocket::bind(at).map_err(failed)?;
                    socket.set_nonblocking(true).map_err(failed)?;
                    Ok((socket.local_addr().map_err(failed)?.port(), socket))
                })
                .collect::<Result<_, FarmError>>()?;
            Ok(Udp::Ports { address, sockets })
        }
        Layout::Paths { .. } => Ok(Udp::Nothing), // rejected earlier by the layout check
    }
}

fn wildcard(port: u16, shared: bool) -> io::Result<std::net::UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
    only_loopback(&socket);
    if shared {
        socket.set_reuse_port(true)?;
    }
    if let Err(error) = socket.set_recv_buffer_size(RECEIVE_BUFFER) {
        tracing::debug!(%error, "could not enlarge a receive buffer");
    }
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port).into())?;
    Ok(socket.into())
}

/// Binds a wildcard socket to the loopback device, if the operating system allows that. A failure
/// is harmless: the port then looks open on other network interfaces, but the simulator ignores all
/// traffic that is not for a BMC's address.
pub(super) fn only_loopback(socket: &Socket) {
    if let Err(error) = socket.bind_device(Some(b"lo")) {
        tracing::debug!(%error, "could not bind a socket to the loopback device");
    }
}

impl Udp {
    pub(super) fn endpoints(&self) -> BoundEndpoints {
        match self {
            Self::Nothing => BoundEndpoints::Nowhere,
            Self::Lanes { first, port, .. } => BoundEndpoints::Addresses {
                first: *first,
                port: *port,
            },
            Self::Ports { address, sockets } => BoundEndpoints::Ports {
                address: *address,
                ports: sockets.iter().map(|(port, _)| *port).collect(),
            },
        }
    }

    /// Starts the tasks that serve the sockets.
    pub(super) fn start(
        self,
        shared: &Arc<Shared>,
        stop: &CancellationToken,
        tasks: &TaskTracker,
    ) -> Result<(), FarmError> {
        let delayed = Arc::new(AtomicUsize::new(0));
        let at = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 0);
        let failed = |source| FarmError::bind(WHAT, at, 0, 0, source);
        match self {
            Self::Nothing => {}
            Self::Lanes { first, sockets, .. } => {
                for socket in sockets {
                    let state = UdpSocketState::new((&socket).into()).map_err(failed)?;
                    let lane = Lane {
                        shared: Arc::clone(shared),
                        first,
                        socket: UdpSocket::from_std(socket).map_err(failed)?,
                        state,
                        delayed: Arc::clone(&delayed),
                    };
                    tasks.spawn(stop.clone().run_until_cancelled_owned(Arc::new(lane).run()));
                }
            }
            Self::Ports { sockets, .. } => {
                for ((_, socket), ordinal) in sockets.into_iter().zip(0..) {
                    let Some(machine) = shared.counts.ipmi_machine(ordinal) else {
                        continue;
                    };
                    let port = Arc::new(Port {
                        shared: Arc::clone(shared),
                        machine,
                        socket: UdpSocket::from_std(socket).map_err(failed)?,
                        delayed: Arc::clone(&delayed),
                    });
                    tasks.spawn(stop.clone().run_until_cancelled_owned(port.run()));
                }
            }
        }
        Ok(())
    }
}

/// Passes a datagram to the BMC of `machine`, which writes its response to `out`. Returns how long
/// the caller must wait before it sends the response, or `None` if there is no response.
fn deliver(
    shared: &Shared,
    machine: u32,
    remote: SocketAddr,
    datagram: &[u8],
    clear: &mut Vec<u8>,
    out: &mut Vec<u8>,
) -> Option<Duration> {
    out.clear();
    let queued = shared.pass_switch();
    let mut bmc = shared.bmc(machine)?;
    let Some(queued) = queued else {
        bmc.core.counters.swallowed += 1;
        return None;
    };
    match bmc.datagram(shared.now(), remote, datagram, clear, out) {
        Reaction::Respond((), delay) | Reaction::Cut((), delay) => Some(delay + queued),
        Reaction::Silence | Reaction::Hangup => None,
    }
}

/// Runs `send` after `delay`, unless too many responses are already waiting.
fn later(delayed: &Arc<AtomicUsize>, delay: Duration, send: impl FnOnce() + Send + 'static) {
    if delayed.fetch_add(1, Ordering::Relaxed) >= DELAYED_MAX {
        delayed.fetch_sub(1, Ordering::Relaxed);
        return;
    }
    let delayed = Arc::clone(delayed);
    tokio::spawn(async move {
        tokio::time::sleep(delay).await;
        delayed.fetch_sub(1, Ordering::Relaxed);
        send();
    });
}

// --- One address per BMC -------------------------------------------------------------------------

struct Lane {
    shared: Arc<Shared>,
    first: Ipv4Addr,
    socket: UdpSocket,
    state: UdpSocketState,
    delayed: Arc<AtomicUsize>,
}

/// Buffers for receiving datagrams and building responses.
struct DatagramBuffers {
    slots: Vec<u8>,
    clear: Vec<u8>,
    out: Vec<u8>,
}

impl Lane {
    async fn run(self: Arc<Self>) {
        let mut buffers = DatagramBuffers {
            slots: vec![0; BATCH_SIZE * SLOT],
            clear: Vec::with_capacity(256),
            out: Vec::with_capacity(256),
        };
        loop {
            if let Err(error) = self.socket.readable().await {
                tracing::error!(%error, "a socket of a simulated BMC failed");
                return;
            }
            self.drain(&mut buffers);
        }
    }

    /// Receives one batch of datagrams and responds to them.
    fn drain(self: &Arc<Self>, buffers: &mut DatagramBuffers) {
        let mut metas = [RecvMeta::default(); BATCH_SIZE];
        let got = {
            let mut chunks = buffers.slots.chunks_exact_mut(SLOT);
            let mut slices: [IoSliceMut<'_>; BATCH_SIZE] =
                std::array::from_fn(|_| IoSliceMut::new(chunks.next().unwrap_or_default()));
            self.socket.try_io(Interest::READABLE, || {
                self.state
                    .recv((&self.socket).into(), &mut slices, &mut metas)
            })
        };
        let got = match got {
            Ok(got) => got,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            Err(error) => {
                // This is an ICMP error that an earlier response has caused. The socket still
                // works.
                tracing::debug!(%error, "a simulated BMC socket reported an error");
                return;
            }
        };
        let DatagramBuffers { slots, clear, out } = buffers;
        for (meta, slot) in metas.iter().take(got).zip(slots.chunks_exact(SLOT)) {
            let Some(IpAddr::V4(address)) = meta.dst_ip else {
                continue;
            };
            let machine = ordinal_of(self.first, address)
                .and_then(|ordinal| self.shared.counts.ipmi_machine(ordinal));
            let (Some(machine), Some(bytes)) = (machine, slot.get(..meta.len)) else {
                continue;
            };
            // If the sender uses UDP segmentation offload, several datagrams can arrive in one
            // buffer, each `stride` bytes long.
            for datagram in bytes.chunks(meta.stride.max(1)) {
                let delay = deliver(&self.shared, machine, meta.addr, datagram, clear, out);
                match delay {
                    None => {}
                    Some(Duration::ZERO) => self.send(meta.addr, address, out),
                    Some(delay) => {
                        let (lane, to, bytes) = (Arc::clone(self), meta.addr, out.clone());
                        later(&self.delayed, delay, move || lane.send(to, address, &bytes));
                    }
                }
            }
        }
    }

    fn send(&self, destination: SocketAddr, source: Ipv4Addr, contents: &[u8]) {
        let transmit = Transmit {
            destination,
            ecn: None,
            contents,
            segment_size: None,
            src_ip: Some(source.into()),
        };
        // A full send buffer drops the response, as a network would.
        if let Err(error) = self.state.try_send((&self.socket).into(), &transmit) {
            tracing::debug!(%error, "could not send a response of a simulated BMC");
        }
    }
}

// --- One port per BMC ----------------------------------------------------------------------------

struct Port {
    shared: Arc<Shared>,
    machine: u32,
    socket: UdpSocket,
    delayed: Arc<AtomicUsize>,
}

thread_local! {
    /// Buffers shared by all `Port` sockets that this thread serves, so that an idle socket needs
    /// no buffers of its own.
    static ROOM: RefCell<DatagramBuffers> = RefCell::new(DatagramBuffers {
        slots: vec![0; SLOT],
        clear: Vec::with_capacity(256),
        out: Vec::with_capacity(256),
    });
}

impl Port {
    async fn run(self: Arc<Self>) {
        loop {
            if let Err(error) = self.socket.readable().await {
                tracing::error!(%error, "a socket of a simulated BMC failed");
                return;
            }
            ROOM.with_borrow_mut(|room| self.take(room));
        }
    }

    /// Receives one datagram and responds to it.
    fn take(self: &Arc<Self>, buffers: &mut DatagramBuffers) {
        let DatagramBuffers { slots, clear, out } = buffers;
        let (length, remote) = match self.socket.try_recv_from(slots) {
            Ok(got) => got,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            Err(error) => {
                tracing::debug!(%error, "a simulated BMC socket reported an error");
                return;
            }
        };
        let datagram = slots.get(..length).unwrap_or_default();
        match deliver(&self.shared, self.machine, remote, datagram, clear, out) {
            None => {}
            Some(Duration::ZERO) => self.send(remote, out),
            Some(delay) => {
                let (port, bytes) = (Arc::clone(self), out.clone());
                later(&self.delayed, delay, move || port.send(remote, &bytes));
            }
        }
    }

    fn send(&self, remote: SocketAddr, bytes: &[u8]) {
        if let Err(error) = self.socket.try_send_to(bytes, remote) {
            tracing::debug!(%error, "could not send a response of a simulated BMC");
        }
    }
}
