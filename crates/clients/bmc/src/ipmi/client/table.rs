//! The state of all BMCs that are called through one UDP socket. Each BMC (a `Peer`) has a slot in
//! the table. The slot holds the BMC's protocol state machine (`Conversation`), queued calls and
//! timer. An IPMI session that is open but idle is called warm. A periodic sweep closes the warm
//! sessions that have been idle for too long.
//!
//! This module has no sockets and no clock: every method takes the time as an argument, and puts
//! datagrams and finished calls into [`Effects`]. Each BMC runs one call at a time; further calls
//! are queued.

use super::lru::Lru;
use crate::ipmi::session::{
    Conversation, IDLE_MAX, Io, Job, Progress, Reply, SessionIds, errors::ErrorBuilder,
};
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::env::Mono;
use baton_model::machine::{BmcError, Discard};
use rand::rngs::StdRng;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Maximum number of calls that can be queued for one BMC. The sync pool (the conductor's scheduler
/// for BMC calls) makes only one call at a time to a BMC. Requests of operators add a few more
/// calls.
const WAITING_MAX: usize = 16;
/// Maximum number of BMCs tracked per socket. With the default of 4 sockets that makes a million
/// BMCs, the largest fleet that baton is designed for. Above the limit, the BMC that has been idle
/// longest is evicted from the table, and its cipher suite has to be negotiated again at its next
/// call.
const PEERS_MAX: usize = 1 << 18;
/// Maximum idle sessions closed in one sweep, so that a sweep never holds the table for longer than
/// about a millisecond.
const SWEEP_MAX: usize = 128;
/// Interval of the sweep. The sweep closes a session that has been idle for [`IDLE_MAX`] (50 s). A
/// BMC expires an idle session after 57 s at the earliest. So the sweep has 7 s in which to close
/// the session before the BMC does.
const SWEEP_EVERY: Duration = Duration::from_secs(1);
/// Delay before a datagram is sent again after the kernel's send buffer was full.
const POSTPONE: Duration = Duration::from_millis(5);

/// The channel that returns the result of a call.
pub(super) type Caller = oneshot::Sender<Result<Reply, BmcError>>;

/// Identifies one call to the BMC in one slot of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CallId {
    pub(super) slot: u32,
    pub(super) serial: u64,
}

/// A datagram to send: `Effects::bytes[start..end]`.
pub(super) struct Outgoing {
    pub(super) to: SocketAddr,
    pub(super) start: usize,
    pub(super) end: usize,
    /// The call that fails or is postponed if this datagram cannot be sent. `None` if no call waits
    /// for a response, for example for a Close Session request.
    pub(super) call: Option<CallId>,
}

/// Datagrams to send and results to deliver after a method of `Table` has run. Reused to avoid
/// allocations.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) bytes: Vec<u8>,
    pub(super) sends: Vec<Outgoing>,
    pub(super) done: Vec<(Caller, Result<Reply, BmcError>)>,
}

impl Effects {
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.sends.clear();
        self.done.clear();
    }
}

struct QueuedJob {
    serial: u64,
    target: Arc<IpmiTarget>,
    job: Job,
    deadline: Mono,
    submitted: Mono,
    caller: Caller,
}

struct Peer {
    address: SocketAddr,
    conversation: Conversation,
    /// The serial number and caller of the running call. Its target and job are stored in the
    /// conversation.
    running: Option<(u64, Caller)>,
    waiting: VecDeque<QueuedJob>,
    /// When the timer of the conversation is due.
    due: Mono,
    /// The time of this slot's valid entry in `Table::timers`. Other entries for the slot in that
    /// heap are stale and are skipped.
    armed: Option<Mono>,
}

/// The BMCs of one socket.
pub(super) struct Table {
    peers: Vec<Option<Peer>>,
    free: Vec<u32>,
    by_address: HashMap<SocketAddr, u32>,
    timers: BinaryHeap<Reverse<(Mono, u32)>>,
    /// Idle peers with an open session.
    warm: Lru,
    /// All idle peers.
    idle: Lru,
    warm_max: usize,
    serial: u64,
    sweep_at: Mono,
    rng: StdRng,
    out: Vec<u8>,
    clear: Vec<u8>,
}

impl Table {
    pub(super) fn new(rng: StdRng, warm_max: usize) -> Self {
        Self {
            peers: Vec::new(),
            free: Vec::new(),
            by_address: HashMap::new(),
            timers: BinaryHeap::new(),
            warm: Lru::new(),
            idle: Lru::new(),
            warm_max,
            serial: 0,
            sweep_at: Mono(0),
            rng,
            out: Vec::new(),
            clear: Vec::new(),
        }
    }

    /// The time at which [`Self::fire`] must be called next.
    pub(super) fn wake_at(&self) -> Mono {
        let timer = self
            .timers
            .peek()
            .map_or(Mono(u64::MAX), |Reverse((at, _))| *at);
        if self.warm.len() == 0 {
            timer
        } else {
            timer.min(self.sweep_at)
        }
    }

    /// Number of warm (open but idle) sessions.
    pub(super) fn warm_sessions(&self) -> usize {
        self.warm.len()
    }

    /// Returns the ids of the open session with the BMC at `address`, if `target` can use that
    /// session.
    pub(super) fn session_ids(
        &self,
        address: SocketAddr,
        target: &IpmiTarget,
    ) -> Option<SessionIds> {
        let peer = self.peer(*self.by_address.get(&address)?)?;
        peer.conversation
            .target()
            .shares_session_with(target)
            .then(|| peer.conversation.session_ids())
            .flatten()
    }

    /// Returns the address and target of each BMC with an open session, so that the sessions can be
    /// closed.
    pub(super) fn open_sessions(&self) -> Vec<(SocketAddr, Arc<IpmiTarget>)> {
        self.peers
            .iter()
            .flatten()
            .filter(|peer| peer.conversation.session_ids().is_some())
            .map(|peer| (peer.address, Arc::clone(peer.conversation.target())))
            .collect()
    }

    /// Forgets a BMC unless a call is using it.
    pub(super) fn forget(&mut self, address: SocketAddr, fx: &mut Effects) {
        if let Some(&slot) = self.by_address.get(&address)
            && self
                .peer(slot)
                .is_some_and(|peer| peer.running.is_none() && peer.waiting.is_empty())
        {
            self.evict(slot, fx);
        }
    }

    /// Starts a call, or queues it behind the one that runs.
    pub(super) fn submit(
        &mut self,
        address: SocketAddr,
        target: &Arc<IpmiTarget>,
        job: Job,
        (now, deadline): (Mono, Mono),
        caller: Caller,
        fx: &mut Effects,
    ) -> Option<CallId> {
        let Some(slot) = self.slot_of(address, target, fx) else {
            let error = ErrorBuilder::new(target, job).client_busy("too many open IPMI sessions");
            fx.done.push((caller, Err(error)));
            return None;
        };
        self.serial = self.serial.wrapping_add(1);
        let serial = self.serial;
        let peer = self.peers[slot as usize].as_mut()?;
        let call = QueuedJob {
            serial,
            target: Arc::clone(target),
            job,
            deadline,
            submitted: now,
            caller,
        };
        if peer.running.is_none() {
            self.begin(slot, call, now, fx);
        } else if peer.waiting.len() < WAITING_MAX {
            peer.waiting.push_back(call);
            let due = peer.due;
            self.arm(slot, due);
        } else {
            let error = ErrorBuilder::new(target, job).client_busy(format!(
                "{WAITING_MAX} calls to this BMC are already waiting"
            ));
            fx.done.push((call.caller, Err(error)));
            return None;
        }
        Some(CallId { slot, serial })
    }

    /// Cancels a call whose caller has dropped the future.
    pub(super) fn cancel(&mut self, id: CallId, now: Mono, fx: &mut Effects) {
        let Some(peer) = self.peer_mut(id.slot) else {
            return;
        };
        peer.waiting.retain(|call| call.serial != id.serial);
        if peer
            .running
            .as_ref()
            .is_some_and(|(serial, _)| *serial == id.serial)
        {
            peer.conversation.abandon();
            peer.running = None;
            self.next(id.slot, now, fx);
        }
    }

    /// Handles a received datagram.
    pub(super) fn datagram(
        &mut self,
        from: SocketAddr,
        bytes: &[u8],
        now: Mono,
        fx: &mut Effects,
    ) -> Result<(), Discard> {
        let slot = *self.by_address.get(&from).ok_or(Discard::Unexpected)?;
        let Some(Some(peer)) = self.peers.get_mut(slot as usize) else {
            return Err(Discard::Unexpected);
        };
        self.out.clear();
        let mut io = Io {
            out: &mut self.out,
            clear: &mut self.clear,
            rng: &mut self.rng,
        };
        let progress = peer.conversation.datagram(now, bytes, &mut io)?;
        self.handle_progress(slot, progress, now, fx);
        Ok(())
    }

    /// Runs the timers that are due, and closes sessions that have been idle for too long. Call
    /// again at [`Self::wake_at`].
    pub(super) fn fire(&mut self, now: Mono, fx: &mut Effects) {
        while let Some(&Reverse((at, slot))) = self.timers.peek() {
            if at > now {
                break;
            }
            self.timers.pop();
            let Some(peer) = self.peer_mut(slot) else {
                continue;
            };
            if peer.armed != Some(at) {
                continue;
            }
            peer.armed = None;
            self.expire_waiting(slot, now, fx);
            let Some(peer) = self.peers[slot as usize].as_mut() else {
                continue;
            };
            if peer.running.is_none() {
                continue;
            }
            if peer.due > now {
                let due = peer.due;
                self.arm(slot, due);
                continue;
            }
            self.out.clear();
            let mut io = Io {
                out: &mut self.out,
                clear: &mut self.clear,
                rng: &mut self.rng,
            };
            let progress = peer.conversation.timer(now, &mut io);
            self.handle_progress(slot, progress, now, fx);
        }
        self.sweep(now, fx);
    }

    /// Handles a failed send: retries later if the kernel's buffer was full, otherwise fails the
    /// call.
    pub(super) fn send_failed(
        &mut self,
        id: CallId,
        error: &std::io::Error,
        now: Mono,
        fx: &mut Effects,
    ) {
        let Some(peer) = self.peer_mut(id.slot) else {
            return;
        };
        if peer
            .running
            .as_ref()
            .is_none_or(|(serial, _)| *serial != id.serial)
        {
            return;
        }
        let is_buffer_full = matches!(
            error.kind(),
            std::io::ErrorKind::WouldBlock | std::io::ErrorKind::OutOfMemory
        );
        let progress = if is_buffer_full {
            peer.conversation.postpone(now + POSTPONE)
        } else {
            peer.conversation.fail_to_send(error)
        };
        self.out.clear();
        self.handle_progress(id.slot, progress, now, fx);
    }

    // --- Inside ----------------------------------------------------------------------------------

    fn peer(&self, slot: u32) -> Option<&Peer> {
        self.peers.get(slot as usize)?.as_ref()
    }

    fn peer_mut(&mut self, slot: u32) -> Option<&mut Peer> {
        self.peers.get_mut(slot as usize)?.as_mut()
    }

    /// Returns the slot of a BMC, and creates the slot if needed. Returns `None` if the table is
    /// full and has no idle BMC to evict.
    fn slot_of(
        &mut self,
        address: SocketAddr,
        target: &Arc<IpmiTarget>,
        fx: &mut Effects,
    ) -> Option<u32> {
        if let Some(&slot) = self.by_address.get(&address) {
            return Some(slot);
        }
        if self.by_address.len() >= PEERS_MAX {
            let oldest = self.idle.oldest()?;
            self.evict(oldest, fx);
        }
        let peer = Some(Peer {
            address,
            conversation: Conversation::new(Arc::clone(target)),
            running: None,
            waiting: VecDeque::new(),
            due: Mono(u64::MAX),
            armed: None,
        });
        let slot = if let Some(slot) = self.free.pop() {
            self.peers[slot as usize] = peer;
            slot
        } else {
            let slot = u32::try_from(self.peers.len()).ok()?;
            self.peers.push(peer);
            slot
        };
        self.by_address.insert(address, slot);
        Some(slot)
    }

    /// Removes an idle peer, and sends Close Session if a session is open.
    fn evict(&mut self, slot: u32, fx: &mut Effects) {
        self.close_session(slot, fx);
        self.warm.remove(slot);
        self.idle.remove(slot);
        if let Some(peer) = self.peers.get_mut(slot as usize).and_then(Option::take) {
            self.by_address.remove(&peer.address);
            self.free.push(slot);
        }
    }

    fn close_session(&mut self, slot: u32, fx: &mut Effects) {
        let Some(Some(peer)) = self.peers.get_mut(slot as usize) else {
            return;
        };
        self.out.clear();
        peer.conversation.close_session(&mut Io {
            out: &mut self.out,
            clear: &mut self.clear,
            rng: &mut self.rng,
        });
        let to = peer.address;
        self.outgoing(to, None, fx);
    }

    /// Moves the datagram in `self.out`, if there is one, to the effects.
    fn outgoing(&mut self, to: SocketAddr, call: Option<CallId>, fx: &mut Effects) {
        if self.out.is_empty() {
            return;
        }
        let start = fx.bytes.len();
        fx.bytes.extend_from_slice(&self.out);
        fx.sends.push(Outgoing {
            to,
            start,
            end: fx.bytes.len(),
            call,
        });
        self.out.clear();
    }

    fn begin(&mut self, slot: u32, call: QueuedJob, now: Mono, fx: &mut Effects) {
        self.warm.remove(slot);
        self.idle.remove(slot);
        let Some(peer) = self.peer_mut(slot) else {
            return;
        };
        let known = Arc::ptr_eq(peer.conversation.target(), &call.target)
            || peer.conversation.target().shares_session_with(&call.target);
        if !known || peer.conversation.is_stale(now) {
            self.close_session(slot, fx);
        }
        let Some(Some(peer)) = self.peers.get_mut(slot as usize) else {
            return;
        };
        // `retarget` is needed even if the IPMI session stays the same. With IPMI bridging, several
        // machines behind one BMC share a session, and `call.target` selects the machine.
        peer.conversation.retarget(call.target);
        peer.running = Some((call.serial, call.caller));
        self.out.clear();
        let mut io = Io {
            out: &mut self.out,
            clear: &mut self.clear,
            rng: &mut self.rng,
        };
        let progress = peer
            .conversation
            .start(call.job, now, call.deadline, &mut io);
        self.handle_progress(slot, progress, now, fx);
    }

    /// Acts on the `progress` of a conversation: queues its datagram, and sets its timer or
    /// finishes the call.
    fn handle_progress(&mut self, slot: u32, progress: Progress, now: Mono, fx: &mut Effects) {
        let Some(peer) = self.peer_mut(slot) else {
            return;
        };
        let to = peer.address;
        let call = peer.running.as_ref().map(|(serial, _)| CallId {
            slot,
            serial: *serial,
        });
        match progress {
            Progress::Waiting(at) => {
                self.outgoing(to, call, fx);
                self.arm(slot, at);
            }
            Progress::Done(result) => {
                if let Some((_, caller)) = peer.running.take() {
                    fx.done.push((caller, result));
                }
                self.outgoing(to, None, fx);
                self.next(slot, now, fx);
            }
        }
    }

    /// Starts the next queued call, or marks the peer as idle.
    fn next(&mut self, slot: u32, now: Mono, fx: &mut Effects) {
        self.expire_waiting(slot, now, fx);
        let Some(peer) = self.peer_mut(slot) else {
            return;
        };
        if let Some(call) = peer.waiting.pop_front() {
            self.begin(slot, call, now, fx);
            return;
        }
        peer.due = Mono(u64::MAX);
        let warm = peer.conversation.session_ids().is_some();
        self.idle.touch(slot);
        if warm {
            if self.warm.len() == 0 {
                self.sweep_at = now + SWEEP_EVERY;
            }
            self.warm.touch(slot);
            if self.warm.len() > self.warm_max
                && let Some(oldest) = self.warm.oldest()
            {
                self.warm.remove(oldest);
                self.close_session(oldest, fx);
            }
        }
    }

    /// Fails waiting calls whose deadline has come.
    fn expire_waiting(&mut self, slot: u32, now: Mono, fx: &mut Effects) {
        let Some(peer) = self.peer_mut(slot) else {
            return;
        };
        if peer.waiting.iter().all(|call| call.deadline > now) {
            return;
        }
        let waiting = std::mem::take(&mut peer.waiting);
        for call in waiting {
            if call.deadline > now {
                peer.waiting.push_back(call);
                continue;
            }
            let waited = call.deadline.since(call.submitted);
            let error = ErrorBuilder::new(&call.target, call.job).client_busy(format!(
                "other calls to this BMC took longer than {} ms",
                waited.as_millis()
            ));
            fx.done.push((call.caller, Err(error)));
        }
    }

    /// Stores `due` as the time of the peer's conversation timer, and schedules the peer's next
    /// wake-up. The wake-up is at `due` or at the first deadline of the peer's queued calls,
    /// whichever is earlier. An entry is added to `timers` only if the peer's existing entry would
    /// fire later than this wake-up.
    fn arm(&mut self, slot: u32, due: Mono) {
        let Some(Some(peer)) = self.peers.get_mut(slot as usize) else {
            return;
        };
        peer.due = due;
        let first = peer
            .waiting
            .iter()
            .map(|call| call.deadline)
            .fold(due, Mono::min);
        if first.0 != u64::MAX && peer.armed.is_none_or(|armed| armed > first) {
            peer.armed = Some(first);
            self.timers.push(Reverse((first, slot)));
        }
    }

    /// Closes idle sessions before their BMCs expire them. This makes room for other sessions: some
    /// BMCs allow only four.
    fn sweep(&mut self, now: Mono, fx: &mut Effects) {
        if now < self.sweep_at || self.warm.len() == 0 {
            return;
        }
        self.sweep_at = now + SWEEP_EVERY;
        for _ in 0..SWEEP_MAX {
            let Some(slot) = self.warm.oldest() else {
                return;
            };
            if !self
                .peer(slot)
                .is_some_and(|peer| peer.conversation.is_stale(now))
            {
                return;
            }
            self.warm.remove(slot);
            self.close_session(slot, fx);
        }
        // The loop has reached `SWEEP_MAX`, so there can be more sessions to close. Make the next
        // sweep due at once; the table lock is released before that sweep runs.
        self.sweep_at = now;
    }
}

/// Checks that the sweep's interval is shorter than the idle time after which it closes a session.
/// The sweep also relies on idle sessions becoming too old in the order of their last use.
const _: () = assert!(IDLE_MAX.as_secs() > SWEEP_EVERY.as_secs());
