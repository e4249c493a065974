//! The simulated network between conductors: connections that carry bytes in order, with delays,
//! partitions and host failures.
//!
//! To the conductors it behaves like TCP. A partition loses nothing: the data arrives when the link
//! is restored, because a real sender would retransmit it. A killed process resets its connections.
//! A host without power is silent, and responds with a TCP reset when its power is back. All due
//! packets are delivered between two ticks of the simulated clock, ordered by due time and then by
//! the order of sending.

mod carry;
#[cfg(test)]
mod tests;

use baton_flows::rng::Rng;
use carry::{Inner, ListenQueue, Packet, Slot};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use tokio::io::ReadBuf;

/// A conductor's host; its number is the conductor's id.
pub type Host = u64;

/// The most bytes that can be in flight or unread in one direction before the writer blocks. A Raft
/// snapshot is sent in parts, and this is the size of four parts.
const WINDOW_BYTES: usize = 4 << 20;

/// The simulated network. Clones share their state.
#[derive(Clone)]
pub struct Net(Arc<Mutex<Inner>>);

/// A connection attempt in progress.
pub struct Connecting(Slot);

impl Connecting {
    pub(super) fn poll(&self, cx: &mut Context<'_>) -> Poll<io::Result<(u64, u64)>> {
        let mut slot = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match slot.outcome.take() {
            Some(outcome) => Poll::Ready(outcome.map_err(Into::into)),
            None => {
                slot.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

/// `host:port` of a conductor.
#[must_use]
pub fn address_of(host: Host) -> String {
    format!("conductor-{host}:6386")
}

fn host_of(address: &str) -> Option<Host> {
    let (name, _) = address.split_once(':')?;
    name.strip_prefix("conductor-")?.parse().ok()
}

impl Net {
    /// A network without any host.
    #[must_use]
    pub fn new(randomness: Rng) -> Self {
        Self(Arc::new(Mutex::new(Inner::new(randomness))))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Delivers everything that is due at `now`.
    pub fn deliver(&self, now: u64) {
        let wake = {
            let mut inner = self.inner();
            inner.due.advance(now);
            while let Some(event) = inner.due.take_due() {
                inner.arrive(event);
            }
            std::mem::take(&mut inner.wake)
        };
        for waker in wake {
            waker.wake();
        }
    }

    // --- Faults ----------------------------------------------------------------------------------

    /// Switches the power of a host on or off.
    pub fn set_power(&self, host: Host, on: bool) {
        let mut inner = self.inner();
        if on {
            inner.powered.insert(host);
        } else {
            inner.powered.remove(&host);
        }
    }

    /// Closes the listeners and connections of a killed process. With `sends_resets`, the peers get
    /// a TCP reset immediately; otherwise they notice nothing.
    pub fn kill(&self, host: Host, sends_resets: bool) {
        let mut inner = self.inner();
        inner.listeners.retain(|_, door| door.host != host);
        let mut resets = Vec::new();
        for (number, pipe) in &mut inner.pipes {
            if pipe.from == host && !pipe.dead {
                pipe.dead = true;
                if sends_resets && !pipe.finished && !pipe.reset {
                    resets.push((pipe.to, *number, pipe.back));
                }
            }
            if pipe.to == host {
                pipe.is_reader_gone = true;
            }
        }
        if sends_resets {
            for (to, read, write) in resets {
                inner.send(host, to, Packet::Reset { read, write }, 0);
            }
        }
    }

    /// Cuts or restores one direction of a link. Packets that were sent during the cut arrive
    /// afterwards.
    pub fn set_cut(&self, from: Host, to: Host, cut: bool) {
        let mut inner = self.inner();
        let link = inner.link(from, to);
        link.cut = cut;
        if !cut {
            let held = std::mem::take(&mut link.held);
            for event in held {
                // Due immediately, so that it arrives before any later packet.
                inner.due.send(0, event);
            }
        }
    }

    /// Makes one direction slower than usual.
    pub fn set_slower(&self, from: Host, to: Host, slower_ms: u64) {
        self.inner().link(from, to).slower_ms = slower_ms;
    }

    // --- Connections -----------------------------------------------------------------------------

    pub(super) fn connect(&self, from: Host, address: &str) -> Connecting {
        let slot = Slot::default();
        match host_of(address) {
            Some(to) => {
                let packet = Packet::Dial {
                    address: address.to_owned(),
                    slot: slot.clone(),
                };
                self.inner().send(from, to, packet, 0);
            }
            None => {
                slot.lock().unwrap_or_else(PoisonError::into_inner).outcome =
                    Some(Err(io::ErrorKind::AddrNotAvailable));
            }
        }
        Connecting(slot)
    }

    pub(super) fn listen(&self, host: Host, address: &str) -> u64 {
        let mut inner = self.inner();
        let number = inner.number();
        let listener = ListenQueue {
            number,
            host,
            waiting: VecDeque::new(),
            acceptor: None,
        };
        inner.listeners.insert(address.to_owned(), listener);
        number
    }

    pub(super) fn close_listener(&self, address: &str, number: u64) {
        let mut inner = self.inner();
        if inner
            .listeners
            .get(address)
            .is_some_and(|door| door.number == number)
        {
            inner.listeners.remove(address);
        }
    }

    pub(super) fn poll_accept(
        &self,
        address: &str,
        number: u64,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<(Host, u64, u64)>> {
        let mut inner = self.inner();
        let listener = inner.listeners.get_mut(address);
        let Some(listener) = listener.filter(|door| door.number == number) else {
            return Poll::Pending;
        };
        match listener.waiting.pop_front() {
            Some(caller) => Poll::Ready(Ok(caller)),
            None => {
                listener.acceptor = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    pub(super) fn poll_read(
        &self,
        pipe: u64,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut inner = self.inner();
        let Some(pipe) = inner.pipes.get_mut(&pipe) else {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        };
        let count = buf.remaining().min(pipe.ready.len());
        if count > 0 {
            let bytes: Vec<u8> = pipe.ready.drain(..count).collect();
            buf.put_slice(&bytes);
            pipe.unread -= count;
            let writer = pipe.writer.take();
            drop(inner);
            if let Some(writer) = writer {
                writer.wake();
            }
            return Poll::Ready(Ok(()));
        }
        if pipe.reset {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if pipe.finished {
            return Poll::Ready(Ok(()));
        }
        pipe.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(super) fn poll_write(
        &self,
        number: u64,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut inner = self.inner();
        let Some(pipe) = inner.pipes.get_mut(&number) else {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        };
        if pipe.reset || pipe.dead || pipe.finished {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if pipe.unread >= WINDOW_BYTES {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        pipe.unread += bytes.len();
        let (from, to, last) = (pipe.from, pipe.to, pipe.last_due);
        let packet = Packet::Bytes {
            pipe: number,
            bytes: bytes.to_vec(),
        };
        let due = inner.send(from, to, packet, last);
        if let Some(pipe) = inner.pipes.get_mut(&number) {
            pipe.last_due = due;
        }
        Poll::Ready(Ok(bytes.len()))
    }

    pub(super) fn finish(&self, number: u64) {
        let mut inner = self.inner();
        let Some(pipe) = inner.pipes.get(&number) else {
            return;
        };
        if pipe.dead || pipe.reset || pipe.finished {
            return;
        }
        let (from, to, last) = (pipe.from, pipe.to, pipe.last_due);
        let due = inner.send(from, to, Packet::Finished { pipe: number }, last);
        if let Some(pipe) = inner.pipes.get_mut(&number) {
            pipe.last_due = due;
        }
    }

    pub(super) fn hang_up(&self, read: u64, write: u64) {
        self.finish(write);
        let mut inner = self.inner();
        if let Some(pipe) = inner.pipes.get_mut(&read) {
            pipe.is_reader_gone = true;
        }
    }
}
