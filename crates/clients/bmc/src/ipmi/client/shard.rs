//! A shard of the IPMI client: one UDP socket, and the `Table` with the state of the BMCs that are
//! called through that socket. Calls start on the caller's thread. A single task per socket runs
//! the timers and reads the responses, many datagrams per wake-up.

use super::table::{CallId, Effects, Outgoing, Table};
use crate::ipmi::session::{Job, Reply, SessionIds};
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::env::Mono;
use baton_model::machine::{BmcError, Discard};
use rand::rngs::StdRng;
use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// Maximum number of datagrams that are read before timers and other tasks get a turn. Handling
/// that many takes about a millisecond.
const BATCH_MAX: usize = 128;
/// Requested size of the receive buffer. The kernel grants up to `net.core.rmem_max`. Several
/// thousand BMCs may respond at once, and each response needs about 1 KiB.
const RECEIVE_BUFFER: usize = 4 << 20;
/// One byte more than the largest accepted datagram, so that a longer one is detected.
const BUFFER: usize = crate::ipmi::wire::DATAGRAM_MAX + 1;

/// Counters of one socket.
#[derive(Default)]
pub(super) struct Counters {
    pub(super) sent: AtomicU64,
    pub(super) received: AtomicU64,
    pub(super) discarded: [AtomicU64; Discard::NAMES.len()],
}

impl Counters {
    pub(super) fn discard(&self, reason: Discard) {
        self.discarded[reason as usize].fetch_add(1, Ordering::Relaxed);
    }
}

/// A socket, its table, and what its task needs.
pub(super) struct Shard {
    socket: UdpSocket,
    /// The zero point of the `Mono` timestamps that are passed to the table.
    epoch: Instant,
    table: Mutex<Table>,
    /// When the socket's task will next wake up. If a call sets a timer that is due earlier, the
    /// call wakes the task through `rearm`.
    wake_at: AtomicU64,
    rearm: Notify,
    pub(super) counters: Counters,
}

thread_local! {
    /// The `Effects` buffer of `with_table`. All IPMI calls on this thread reuse the buffer to
    /// avoid allocations.
    static EFFECTS: Cell<Option<Box<Effects>>> = const { Cell::new(None) };
}

/// Cancels a running or queued call when the call's future is dropped.
struct CancelGuard<'a> {
    shard: &'a Shard,
    id: Option<CallId>,
}

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            let shard = self.shard;
            shard.with_table(|table, now, fx| table.cancel(id, now, fx));
        }
    }
}

impl Shard {
    /// Binds a socket to `local`, which is the IPv4 or IPv6 wildcard address.
    pub(super) fn bind(local: SocketAddr, rng: StdRng, warm_max: usize) -> io::Result<Self> {
        let socket = std::net::UdpSocket::bind(local)?;
        socket.set_nonblocking(true)?;
        // A failure is tolerable: a smaller buffer only causes more retransmissions under load.
        if let Err(error) = socket2::SockRef::from(&socket).set_recv_buffer_size(RECEIVE_BUFFER) {
            tracing::debug!(%error, "could not increase the receive buffer of the IPMI socket");
        }
        Ok(Self {
            socket: UdpSocket::from_std(socket)?,
            epoch: Instant::now(),
            table: Mutex::new(Table::new(rng, warm_max)),
            wake_at: AtomicU64::new(u64::MAX),
            rearm: Notify::new(),
            counters: Counters::default(),
        })
    }

    fn now(&self) -> Mono {
        Mono(u64::try_from(self.epoch.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        // Lock poisoning is ignored. The table remains usable after a panic, because every call in
        // it still ends at its deadline.
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs one call to completion. Dropping the future cancels the call.
    pub(super) async fn call(
        &self,
        address: SocketAddr,
        target: &Arc<IpmiTarget>,
        job: Job,
        budget: Duration,
    ) -> Option<Result<Reply, BmcError>> {
        let (caller, result) = oneshot::channel();
        let mut claim = CancelGuard {
            shard: self,
            id: None,
        };
        self.with_table(|table, now, fx| {
            claim.id = table.submit(address, target, job, (now, now + budget), caller, fx);
        });
        let result = result.await;
        claim.id = None;
        result.ok()
    }

    pub(super) fn session_ids(
        &self,
        address: SocketAddr,
        target: &IpmiTarget,
    ) -> Option<SessionIds> {
        self.table().session_ids(address, target)
    }

    pub(super) fn open_sessions(&self) -> Vec<(SocketAddr, Arc<IpmiTarget>)> {
        self.table().open_sessions()
    }

    pub(super) fn warm_sessions(&self) -> usize {
        self.table().warm_sessions()
    }

    pub(super) fn forget(&self, address: SocketAddr) {
        self.with_table(|table, _, fx| table.forget(address, fx));
    }

    /// Runs a closure on the table from outside the socket's task. Then sends the datagrams and
    /// delivers the results that the closure has put into `Effects`.
    fn with_table(&self, run: impl FnOnce(&mut Table, Mono, &mut Effects)) {
        let mut fx = EFFECTS.take().unwrap_or_default();
        fx.clear();
        let now = self.now();
        let wake_at = {
            let mut table = self.table();
            run(&mut table, now, &mut fx);
            table.wake_at()
        };
        if wake_at.0 < self.wake_at.load(Ordering::Acquire) {
            self.rearm.notify_one();
        }
        self.carry_out(&mut fx, now);
        EFFECTS.set(Some(fx));
    }

    /// Sends the queued datagrams and passes finished results to their callers, without holding the
    /// table lock.
    fn carry_out(&self, fx: &mut Effects, now: Mono) {
        let mut failed: Vec<(CallId, io::Error)> = Vec::new();
        for &Outgoing {
            to,
            start,
            end,
            call,
        } in &fx.sends
        {
            match self.send(&fx.bytes[start..end], to) {
                Ok(()) => {
                    self.counters.sent.fetch_add(1, Ordering::Relaxed);
                }
                Err(error) => failed.extend(call.map(|call| (call, error))),
            }
        }
        for (caller, result) in fx.done.drain(..) {
            // The send fails only if the caller no longer waits for the result.
            drop(caller.send(result));
        }
        fx.clear();
        for (call, error) in failed {
            let wake_at = {
                let mut table = self.table();
                table.send_failed(call, &error, now, fx);
                table.wake_at()
            };
            if wake_at.0 < self.wake_at.load(Ordering::Acquire) {
                self.rearm.notify_one();
            }
        }
        // `send_failed` has either ended or postponed each failed call, so those calls have nothing
        // more to send now.
        //
        // But ending a call starts the next queued call for the same BMC, which puts its first
        // datagram into `fx`. `fx.clear()` below drops that datagram unsent. The timer of the new
        // call retransmits the datagram later, and the new call then gets the same send error.
        for (caller, result) in fx.done.drain(..) {
            drop(caller.send(result));
        }
        fx.clear();
    }

    fn send(&self, datagram: &[u8], to: SocketAddr) -> io::Result<()> {
        match self.socket.try_send_to(datagram, to) {
            // tokio has no readiness information for a new socket yet, so try the system call
            // directly.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                socket2::SockRef::from(&self.socket)
                    .send_to(datagram, &to.into())
                    .map(|_| ())
            }
            sent => sent.map(|_| ()),
        }
    }

    /// Receives datagrams and runs the timers, forever.
    pub(super) async fn run(self: Arc<Self>) {
        let mut buffer = vec![0; BUFFER];
        let mut fx = Effects::default();
        let sleep = tokio::time::sleep_until(self.epoch);
        tokio::pin!(sleep);
        let mut armed = Mono(0);
        loop {
            let wake_at = self.table().wake_at();
            self.wake_at.store(wake_at.0, Ordering::Release);
            if wake_at != armed {
                armed = wake_at;
                // `u64::MAX` means that no timer is set; the sleep branch below is disabled in that
                // case.
                if wake_at.0 != u64::MAX {
                    let at = self.epoch + Duration::from_millis(wake_at.0);
                    sleep.as_mut().reset(at);
                }
            }
            tokio::select! {
                biased;
                ready = self.socket.readable() => {
                    if let Err(error) = ready {
                        tracing::error!(%error, "could not register an IPMI socket with the runtime");
                        return;
                    }
                    let full = self.drain(&mut buffer, &mut fx);
                    if full {
                        tokio::task::yield_now().await;
                    }
                }
                () = &mut sleep, if wake_at.0 != u64::MAX => armed = Mono(0),
                () = self.rearm.notified() => {}
            }
            let now = self.now();
            if now >= wake_at {
                self.table().fire(now, &mut fx);
                self.carry_out(&mut fx, now);
            }
        }
    }

    /// Reads until the socket is empty or `BATCH_MAX` datagrams were read. Returns `true` in the
    /// latter case.
    fn drain(&self, buffer: &mut [u8], fx: &mut Effects) -> bool {
        let now = self.now();
        for _ in 0..BATCH_MAX {
            let (length, from) = match self.socket.try_recv_from(buffer) {
                Ok(received) => received,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                // An ICMP error for an earlier send. The affected call fails at its deadline.
                Err(_) => continue,
            };
            self.counters.received.fetch_add(1, Ordering::Relaxed);
            // A panic must not end this task, which also serves the other BMCs of the shard.
            let take = || self.table().datagram(from, &buffer[..length], now, fx);
            match catch_unwind(AssertUnwindSafe(take)) {
                Ok(Ok(())) => self.carry_out(fx, now),
                Ok(Err(reason)) => self.counters.discard(reason),
                Err(_) => {
                    tracing::error!(%from, "an IPMI packet has caused a panic, and is discarded");
                    self.counters.discard(Discard::Malformed);
                    self.carry_out(fx, now);
                }
            }
        }
        true
    }
}
