//! The serial console of a machine, over its BMC (serial over LAN, IPMI 2.0 §15).
//!
//! Each console has a UDP socket and an IPMI session of its own, so that no power command waits for
//! the console.

use super::IpmiClient;
use super::shard::Shard;
use crate::ipmi::session::{
    Conversation, Io, Job, LastConsolePacket, Progress, Reply, errors::ErrorBuilder,
};
use crate::ipmi::wire::DATAGRAM_MAX;
use crate::ipmi::wire::packet::decode;
use crate::ipmi::wire::raw::RawCommand;
use crate::reconnect::keep_connected;
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::env::Mono;
use baton_model::machine::{BmcError, Discard};
use baton_model::port::console::Terminal;
use rand::rngs::StdRng;
use std::convert::Infallible;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep_until, timeout_at};

/// Time limit for one IPMI command.
const BUDGET: Duration = Duration::from_secs(10);
/// Idle time after which baton checks that the console's IPMI session is still alive. A BMC ends an
/// idle session after a minute (§6.12.15), and does not notify clients when it restarts.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum keystrokes in one packet. Such a packet fits the smallest BMC buffers. Only one packet
/// is in flight at a time, so with a round trip of 10 ms the throughput is about 3 KB/s (100
/// packets of 32 bytes).
const KEYS_MAX: usize = 32;
/// Time before unacknowledged keystrokes are sent again. A BMC can delay its acknowledgement by
/// about 100 ms, in order to send the acknowledgement together with the echo of the keystrokes.
const REPEAT_AFTER: Duration = Duration::from_millis(500);
/// The session counts as lost after this many unacknowledged sends, which take four seconds (8 ×
/// `REPEAT_AFTER`).
const SENDS_MAX: u32 = 8;

impl IpmiClient {
    /// Keeps the console connected to `terminal` until the future is dropped. Returns early if the
    /// BMC has no serial console. Also returns if the BMC refuses the login, because more attempts
    /// could lock the BMC account.
    pub async fn console(&self, target: &Arc<IpmiTarget>, terminal: &dyn Terminal) {
        keep_connected(terminal, || async {
            let address = self
                .address(target, console_errors(target), &mut { BUDGET })
                .await?;
            let mut console = Console::open(self, target, address).await?;
            console.activate(terminal).await?;
            terminal.connected(Ok(()));
            console.relay(terminal).await
        })
        .await;
    }
}

/// Returns the builder for errors of the serial console.
const fn console_errors(target: &IpmiTarget) -> ErrorBuilder<'_> {
    ErrorBuilder {
        target,
        operation: "serial console",
    }
}

/// An open serial console.
struct Console {
    conversation: Conversation,
    socket: UdpSocket,
    /// For its counters.
    shard: Option<Arc<Shard>>,
    rng: StdRng,
    epoch: Instant,
    out: Vec<u8>,
    clear: Vec<u8>,
    datagram: Vec<u8>,
    last: LastConsolePacket,
}

impl Console {
    async fn open(
        client: &IpmiClient,
        target: &Arc<IpmiTarget>,
        address: SocketAddr,
    ) -> Result<Self, BmcError> {
        let local: SocketAddr = if address.is_ipv4() {
            (Ipv4Addr::UNSPECIFIED, 0).into()
        } else {
            (Ipv6Addr::UNSPECIFIED, 0).into()
        };
        let socket = async {
            let socket = UdpSocket::bind(local).await?;
            socket.connect(address).await?;
            std::io::Result::Ok(socket)
        };
        Ok(Self {
            conversation: Conversation::new(Arc::clone(target)),
            socket: socket
                .await
                .map_err(|error| console_errors(target).unreachable(error))?,
            rng: client.rng(),
            shard: client.shard(address).cloned(),
            epoch: Instant::now(),
            out: Vec::new(),
            clear: Vec::new(),
            datagram: vec![0; DATAGRAM_MAX + 1],
            last: LastConsolePacket::default(),
        })
    }

    async fn activate(&mut self, terminal: &dyn Terminal) -> Result<(), BmcError> {
        let activate = Job::Raw(RawCommand::ACTIVATE_CONSOLE, None);
        match self.run(activate).await {
            // Another IPMI session has the console, so take the console away from that session. The
            // session can belong to a conductor that has died. Such a session would block the
            // console for a minute, until the BMC expires the session.
            Err(BmcError::Busy { .. }) if terminal.has_priority() => {
                self.run(Job::Raw(RawCommand::DEACTIVATE_CONSOLE, None))
                    .await?;
                self.run(activate).await.map(drop)
            }
            other => other.map(drop),
        }
    }

    /// Relays output and keystrokes until the session is lost. Only one packet of keystrokes is in
    /// flight at a time (§15.9).
    async fn relay(&mut self, terminal: &dyn Terminal) -> Result<Infallible, BmcError> {
        let session = self.conversation.session_ids();
        let (mut keys, mut number, mut sends) = (Vec::new(), 1, 0);
        let (mut send_at, mut received_at) = (Instant::now(), Instant::now());
        while !self.last.is_over && sends <= SENDS_MAX && self.conversation.session_ids() == session
        {
            tokio::select! {
                biased;
                typed = terminal.typed(KEYS_MAX), if keys.is_empty() => keys = typed,
                () = sleep_until(send_at), if !keys.is_empty() => {
                    self.drive(|conversation, _, _, io| conversation.send_keys(number, &keys, io));
                    (sends, send_at) = (sends + 1, Instant::now() + REPEAT_AFTER);
                }
                () = sleep_until(received_at + KEEPALIVE_INTERVAL) => {
                    self.run(Job::Identify).await?;
                    received_at = Instant::now();
                }
                // A receive error is an ICMP error for an earlier packet. It is ignored, because
                // the keepalive detects a dead BMC.
                received = self.socket.recv(&mut self.datagram) => {
                    if let Some(new) = received.ok().and_then(|length| self.take(length)) {
                        terminal.printed(new);
                        received_at = Instant::now();
                    }
                }
            }
            if let Some((_, taken)) = self
                .last
                .receipt
                .take()
                .filter(|(of, _)| *of == number && sends > 0)
            {
                keys.drain(..taken.min(keys.len()));
                (number, sends) = (number % 15 + 1, 0);
                if taken > 0 {
                    send_at = Instant::now();
                }
            }
        }
        Err(console_errors(self.conversation.target())
            .unreachable("the session of the serial console has ended"))
    }

    /// Returns the new console output in the received datagram, or `None` if the datagram does not
    /// belong to this console.
    fn take(&mut self, length: usize) -> Option<&[u8]> {
        let mut last = self.last;
        let new = self.drive(|conversation, now, datagram, io| {
            conversation.receive_console(now, &decode(&datagram[..length])?, &mut last, io)
        });
        let new = self.count_discard(new)?;
        self.last = last;
        Some(&self.clear[self.clear.len() - new..])
    }

    fn count_discard<T>(&self, result: Result<T, Discard>) -> Option<T> {
        if let (Err(reason), Some(shard)) = (&result, &self.shard) {
            shard.counters.discard(*reason);
        }
        result.ok()
    }

    fn now(&self) -> Mono {
        Mono(u64::try_from(self.epoch.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Runs `step` on the protocol state machine (`Conversation`), and sends the datagram that
    /// `step` produces, if any.
    fn drive<T>(
        &mut self,
        step: impl FnOnce(&mut Conversation, Mono, &[u8], &mut Io<'_>) -> T,
    ) -> T {
        let now = self.now();
        self.out.clear();
        let mut io = Io {
            out: &mut self.out,
            clear: &mut self.clear,
            rng: &mut self.rng,
        };
        let result = step(&mut self.conversation, now, &self.datagram, &mut io);
        if !self.out.is_empty() {
            // A datagram that cannot be sent is treated as lost, and is retransmitted later.
            drop(self.socket.try_send(&self.out));
        }
        result
    }

    async fn run(&mut self, job: Job) -> Result<Reply, BmcError> {
        self.conversation.abandon();
        let mut progress =
            self.drive(|conversation, now, _, io| conversation.start(job, now, now + BUDGET, io));
        loop {
            let until = match progress {
                Progress::Done(result) => return result,
                Progress::Waiting(until) => until,
            };
            let at = self.epoch + Duration::from_millis(until.0);
            progress = match timeout_at(at, self.socket.recv(&mut self.datagram)).await {
                // Console output is discarded without an acknowledgement, so the BMC repeats it.
                // Commands run only at the start, and after `KEEPALIVE_INTERVAL` without output.
                Ok(Ok(length)) => {
                    let taken = self.drive(|conversation, now, datagram, io| {
                        conversation.datagram(now, &datagram[..length], io)
                    });
                    self.count_discard(taken)
                        .unwrap_or(Progress::Waiting(until))
                }
                // An ICMP error, or a timeout.
                Ok(Err(_)) | Err(_) => {
                    self.drive(|conversation, now, _, io| conversation.timer(now, io))
                }
            };
        }
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        self.drive(|conversation, _, _, io| conversation.close_session(io));
    }
}
