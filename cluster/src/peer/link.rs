//! The client side of a peer connection. There is one connection per peer and purpose (kind of
//! traffic, such as heartbeats or snapshots), opened on demand and reopened when lost.
//!
//! Connections are opened in the background, because that takes four round trips, and a request may
//! have time for only one.
//!
//! A connection that stays silent may be dead or only slow. So the link opens another, and keeps
//! the one that responds first. A late response still reaches its request.

use super::Local;
use super::frame::{self, Message};
use super::incarnations::PeerProcesses;
use super::transport::{BoxStream, Proof, Transport};
use crate::codec::peer::{
    Hello, HelloResponse, PROTOCOL, Process, Purpose, Refusal, Request, Response, decode_message,
    encode_message,
};
use crate::identity::Retired;
use crate::raft::types::{Member, RaftId};
use crate::storage::Retirement;
use crate::watch;
use baton_model::deadlines;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncWriteExt, BufReader, BufWriter};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

/// Capacity of the send queue of one connection. If it is full, the caller waits, within its own
/// timeout.
const QUEUE_MAX: usize = 1024;

/// Buffer size for each direction, so that many small messages need only one system call.
const BUFFER: usize = 64 << 10;

/// A request starts no further attempt to connect while the newest is younger than this. In a local
/// network, an attempt takes a few milliseconds.
const CONNECT_DELAY: Duration = Duration::from_millis(50);

/// The reason why a request got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The peer could not be reached, and has not received the request.
    #[error("conductor {peer} at {address} cannot be reached: {reason}")]
    Unreachable {
        /// The id of the peer.
        peer: RaftId,
        /// The address of the peer.
        address: String,
        /// The error message from the operating system or the peer.
        reason: String,
    },
    /// The request was sent but no response arrived; the peer may have carried it out.
    #[error("conductor {peer} at {address} did not answer: {reason}")]
    Unanswered {
        /// The id of the peer.
        peer: RaftId,
        /// The address of the peer.
        address: String,
        /// What happened to the connection.
        reason: String,
    },
}

fn not_within(limit: Duration) -> String {
    format!("not within {} ms", limit.as_millis())
}

type Waiting = BTreeMap<u64, oneshot::Sender<Response>>;

struct Connection {
    outgoing: mpsc::Sender<Message>,
    waiting: Mutex<Option<Waiting>>,
    next: AtomicU64,
    /// The number of responses received.
    received: AtomicU64,
    /// Set while a response is overdue, and no other has arrived since this time. After a
    /// partition, TCP can take minutes to retransmit, so further requests wait for a response or a
    /// new connection.
    silent_since: Mutex<Option<Instant>>,
    closed: CancellationToken,
}

impl Connection {
    fn waiting(&self) -> MutexGuard<'_, Option<Waiting>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn silent_since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.silent_since
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails all pending requests and rejects new requests.
    fn close(&self) {
        self.closed.cancel();
        drop(self.waiting().take());
    }
}

/// A request that was sent.
pub(crate) struct Pending {
    link: Link,
    connection: Arc<Connection>,
    number: u64,
    receiver: oneshot::Receiver<Response>,
}

impl Pending {
    /// Waits for the response. Each time the connection has been silent for `usual`, tries another.
    pub(crate) async fn response(
        mut self,
        usual: Duration,
        deadline: Instant,
    ) -> Result<Response, LinkError> {
        let (link, connection, sent) = (&self.link, &self.connection, Instant::now());
        loop {
            let (since, received) = (Instant::now(), connection.received.load(Ordering::Relaxed));
            let until = deadline.min(since + link.allowed_silence(usual));
            if let Ok(response) = timeout_at(until, &mut self.receiver).await {
                return response.map_err(|_| link.unanswered("the connection was lost"));
            }
            // The last period can be too short to say anything about the connection.
            let is_full_period = since.elapsed() >= usual / 2;
            if is_full_period && connection.received.load(Ordering::Relaxed) == received {
                connection.silent_since().get_or_insert(since);
                link.start_attempt();
            }
            if Instant::now() >= deadline {
                return Err(link.unanswered(not_within(sent.elapsed())));
            }
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(waiting) = self.connection.waiting().as_mut() {
            waiting.remove(&self.number);
        }
    }
}

/// The data that all `Link`s of a process share.
pub struct Dialer {
    /// Opens streams.
    pub transport: Arc<dyn Transport>,
    /// The cluster id, conductor id and process details that this process sends in each `Hello`.
    pub local: Local,
    /// Our host name.
    pub host: String,
    /// Tracks which process of each peer is accepted, so that a duplicate or outdated process is
    /// refused.
    pub processes: Arc<PeerProcesses>,
    /// Looks up the host name and address of a member. Set once the Raft instance is running.
    pub member_lookup: OnceLock<MemberLookup>,
    /// Used when a peer refuses this member permanently: stops this member and, if necessary, marks
    /// its data as unusable. `None` if this process is not a member.
    pub(crate) retirement: Option<Retirement>,
    /// Runs the connections' tasks, whichever thread opens a connection. A renewal of the session
    /// can share its connection with the requests of a busy API.
    pub runtime: Handle,
    /// Owns the connections' tasks.
    pub tasks: TaskTracker,
    /// Cancels the connections' tasks.
    pub stop: CancellationToken,
}

impl Dialer {
    /// Creates the dialer of a process that belongs to no cluster yet.
    pub(crate) fn non_member(transport: Arc<dyn Transport>, host: &str) -> Self {
        Self {
            transport,
            local: Local {
                cluster: Uuid::nil(),
                id: 0,
                process: Process::non_member(),
            },
            host: host.to_owned(),
            processes: Arc::default(),
            member_lookup: OnceLock::new(),
            retirement: None,
            runtime: Handle::current(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        }
    }

    /// Returns the host name and address of a member, from this member's copy of the Raft
    /// membership.
    #[must_use]
    pub fn member(&self, id: RaftId) -> Option<Member> {
        self.member_lookup.get().and_then(|known| known(id))
    }
}

/// A function that returns the host name and address of a member.
pub type MemberLookup = Box<dyn Fn(RaftId) -> Option<Member> + Send + Sync>;

/// One connection to one peer for one purpose. Clones share it.
#[derive(Clone)]
pub struct Link(Arc<Inner>);

struct Inner {
    dialer: Arc<Dialer>,
    peer: RaftId,
    address: String,
    purpose: Purpose,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    connection: Option<Arc<Connection>>,
    /// The start of the running attempt for each of [`deadlines::CONNECT`].
    attempts: [Option<Instant>; deadlines::CONNECT.len()],
    /// The number of failed attempts, and the error of the last one.
    failures: (u64, Option<LinkError>),
    /// When a silent connection has last responded after all, and how long it had been silent.
    late_response: Option<(Instant, Duration)>,
}

impl State {
    fn usable(&self) -> Option<Arc<Connection>> {
        let is_usable =
            |one: &Arc<Connection>| !one.closed.is_cancelled() && one.silent_since().is_none();
        self.connection.clone().filter(is_usable)
    }
}

impl Link {
    /// Creates a link that connects on its first request.
    #[must_use]
    pub fn new(dialer: Arc<Dialer>, peer: RaftId, address: String, purpose: Purpose) -> Self {
        Self(Arc::new(Inner {
            dialer,
            peer,
            address,
            purpose,
            state: watch::Sender::new(State::default()),
        }))
    }

    /// The id of the peer.
    #[must_use]
    pub fn peer(&self) -> RaftId {
        self.0.peer
    }

    /// The address of the peer.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.0.address
    }

    fn unreachable(&self, reason: impl ToString) -> LinkError {
        LinkError::Unreachable {
            peer: self.0.peer,
            address: self.0.address.clone(),
            reason: reason.to_string(),
        }
    }

    fn unanswered(&self, reason: impl ToString) -> LinkError {
        LinkError::Unanswered {
            peer: self.0.peer,
            address: self.0.address.clone(),
            reason: reason.to_string(),
        }
    }

    /// Sends a request and waits for the response. `limit` covers both connecting and waiting.
    ///
    /// # Errors
    /// [`LinkError::Unreachable`] if the request was certainly not sent, otherwise
    /// [`LinkError::Unanswered`].
    pub async fn request(&self, request: &Request, limit: Duration) -> Result<Response, LinkError> {
        let deadline = Instant::now() + limit;
        let pending = self.send(request, limit, limit).await?;
        pending.response(limit, deadline).await
    }

    /// Sends a request within `limit`. While there is no connection, starts another attempt to
    /// connect after each period of `usual`.
    pub(crate) async fn send(
        &self,
        request: &Request,
        usual: Duration,
        limit: Duration,
    ) -> Result<Pending, LinkError> {
        let body = encode_message(request).map_err(|error| self.unreachable(error))?;
        let lost = || self.unreachable("the connection was lost");
        let sent = async {
            let connection = loop {
                if let Ok(result) = timeout(self.allowed_silence(usual), self.connection()).await {
                    break result?;
                }
            };
            let (sender, receiver) = oneshot::channel();
            let number = connection.next.fetch_add(1, Ordering::Relaxed);
            connection
                .waiting()
                .as_mut()
                .ok_or_else(lost)?
                .insert(number, sender);
            let link = self.clone();
            let pending = Pending {
                link,
                connection,
                number,
                receiver,
            };
            let queued = pending.connection.outgoing.send(Message { number, body });
            queued.await.map_err(|_| lost())?;
            Ok(pending)
        };
        timeout(limit, sent)
            .await
            .map_err(|_| self.unreachable(not_within(limit)))?
    }

    /// Returns `usual`, or more if the peer has recently been slower. Otherwise each response of an
    /// overloaded peer would cost it a TLS handshake.
    fn allowed_silence(&self, usual: Duration) -> Duration {
        let late = self.0.state.borrow().late_response;
        let late = late.filter(|(at, _)| at.elapsed() < deadlines::SLOWNESS_KEPT);
        let measured = late.map_or(CONNECT_DELAY, |(_, took)| took * 2);
        usual.max(measured.min(deadlines::SILENCE_MAX))
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let dialer = &self.0.dialer;
        let task = dialer.stop.clone().run_until_cancelled_owned(task);
        dialer.tasks.spawn_on(task, &dialer.runtime);
    }

    /// Waits for a usable connection, or until an attempt to connect fails.
    async fn connection(&self) -> Result<Arc<Connection>, LinkError> {
        let mut state = self.0.state.subscribe();
        let failures_before = state.borrow().failures.0;
        if let Some(connection) = state.borrow().usable() {
            return Ok(connection);
        }
        self.start_attempt();
        let stop = &self.0.dialer.stop;
        while stop.run_until_cancelled(state.changed()).await.is_some() {
            let state = state.borrow_and_update();
            match (state.usable(), &state.failures) {
                (Some(connection), _) => return Ok(connection),
                (None, (count, Some(error))) if *count > failures_before => {
                    return Err(error.clone());
                }
                (None, _) => {}
            }
        }
        Err(self.unreachable("this conductor is stopping"))
    }

    fn start_attempt(&self) {
        self.0.state.send_if_modified(|state| {
            let newest = state.attempts.iter().flatten().max();
            if newest.is_none_or(|started| started.elapsed() >= CONNECT_DELAY)
                && let Some(slot) = state.attempts.iter().position(Option::is_none)
            {
                state.attempts[slot] = Some(Instant::now());
                self.spawn(self.clone().attempt(slot));
            }
            false
        });
    }

    async fn attempt(self, slot: usize) {
        let connect = async {
            let dialed = self.0.dialer.transport.dial(&self.0.address).await;
            let stream = dialed.map_err(|error| self.unreachable(error))?;
            self.greet(stream).await
        };
        let limit = deadlines::CONNECT[slot];
        let result = timeout(limit, connect).await;
        self.0.state.send_modify(|state| {
            state.attempts[slot] = None;
            let error = match result {
                Ok(Ok(_)) if state.usable().is_some() => return,
                Ok(Ok((stream, nonce))) => {
                    if let Some(former) = state.connection.replace(self.open(stream, nonce)) {
                        former.close();
                    }
                    return;
                }
                Ok(Err(error)) => error,
                // The first attempt can still succeed.
                Err(_) if slot > 0 && state.attempts[0].is_some() => return,
                Err(_) => self.unreachable(not_within(limit)),
            };
            // The requests on a silent connection can then be retried elsewhere.
            if let (None, Some(silent)) = (state.usable(), &state.connection) {
                silent.close();
            }
            state.failures = (state.failures.0 + 1, Some(error));
        });
    }

    /// Starts the task that serves a stream to the process with this nonce.
    fn open(&self, stream: BoxStream, nonce: u64) -> Arc<Connection> {
        let dialer = &self.0.dialer;
        let (outgoing, queue) = mpsc::channel(QUEUE_MAX);
        let connection = Arc::new(Connection {
            outgoing,
            waiting: Mutex::new(Some(Waiting::new())),
            next: AtomicU64::new(1),
            received: AtomicU64::new(0),
            silent_since: Mutex::default(),
            closed: dialer.stop.child_token(),
        });
        let (processes, peer, open) = (dialer.processes.clone(), self.0.peer, connection.clone());
        let state = self.0.state.clone();
        dialer.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = run_connection(stream, queue, open.clone(), state) => {}
                // The peer has restarted, for example after a power loss, so this connection is
                // dead. TCP would not notice that while this side sends nothing and only waits for
                // a response.
                () = processes.replaced(peer, nonce) => open.close(),
            }
        });
        connection
    }

    /// Performs the handshake. Returns the stream and the peer's nonce, a random number that
    /// identifies the peer's process.
    async fn greet(
        &self,
        (mut stream, proof): (BoxStream, Proof),
    ) -> Result<(BoxStream, u64), LinkError> {
        let Local {
            cluster,
            id,
            process,
        } = self.0.dialer.local;
        let hello = Hello {
            protocol: PROTOCOL,
            purpose: self.0.purpose,
            cluster,
            from: id,
            process,
            host: self.0.dialer.host.clone(),
            to: self.0.peer,
        };
        let body = encode_message(&hello).map_err(|error| self.unreachable(error))?;
        frame::write(&mut stream, &Message { number: 0, body })
            .await
            .map_err(|error| self.unreachable(error))?;
        stream
            .flush()
            .await
            .map_err(|error| self.unreachable(error))?;
        let reply = frame::read(&mut stream)
            .await
            .map_err(|error| self.unreachable(error))?;
        match decode_message(&reply.body).map_err(|error| self.unreachable(error))? {
            HelloResponse::Accepted {
                conductor,
                process,
                host,
            } => {
                proof
                    .check(&host)
                    .map_err(|error| self.unreachable(error))?;
                self.check(conductor, process, &host)
                    .map_err(|reason| self.unreachable(reason))?;
                Ok((stream, process.nonce))
            }
            HelloResponse::Refused { reason, refusal } => {
                match (&self.0.dialer.retirement, refusal) {
                    (None, _) | (_, Refusal::Now) => {}
                    (Some(retirement), Refusal::Replaced(_)) => retirement.stop(reason.clone()),
                    (Some(retirement), Refusal::Twin | Refusal::Outdated) => {
                        let final_ = refusal == Refusal::Twin;
                        retirement.retire(Retired::Outdated, reason.clone(), final_);
                    }
                }
                Err(self.unreachable(format!("refused: {reason}")))
            }
        }
    }

    /// Checks that the responder is the expected conductor, and that its process is not outdated
    /// (for example, started on an old copy of the data).
    fn check(&self, conductor: RaftId, process: Process, host: &str) -> Result<(), String> {
        let dialer = &self.0.dialer;
        // A host that joins expects no particular conductor.
        if self.0.peer == 0 {
            let checked = dialer.processes.check_version(process);
            return checked.map_err(|denied| denied.reason);
        }
        if conductor != self.0.peer {
            return Err(format!("conductor {conductor} answers there"));
        }
        if let Some(known) = dialer.member(conductor)
            && known.host != host
        {
            return Err(format!(
                "{host} answers there, conductor {conductor} is {}",
                known.host
            ));
        }
        let answered = dialer.processes.confirm(conductor, process);
        answered.map_err(|denied| denied.reason)
    }
}

/// Writes requests and reads responses until either direction fails.
async fn run_connection(
    stream: BoxStream,
    mut queue: mpsc::Receiver<Message>,
    connection: Arc<Connection>,
    state: watch::Sender<State>,
) {
    let (reader, writer) = tokio::io::split(stream);
    let mut reader = BufReader::with_capacity(BUFFER, reader);
    let mut writer = BufWriter::with_capacity(BUFFER, writer);
    let incoming = async {
        loop {
            let message = frame::read(&mut reader).await?;
            let response: Response = decode_message(&message.body)?;
            connection.received.fetch_add(1, Ordering::Relaxed);
            let silent_since = connection.silent_since().take();
            if let Some(since) = silent_since {
                // This also wakes the requests that wait for a usable connection.
                state.send_modify(|state| {
                    state.late_response = Some((Instant::now(), since.elapsed()))
                });
            }
            let caller = connection
                .waiting()
                .as_mut()
                .and_then(|waiting| waiting.remove(&message.number));
            if let Some(caller) = caller {
                // The caller may just have stopped waiting.
                drop(caller.send(response));
            }
        }
    };
    let outgoing = frame::write_queue(&mut writer, &mut queue);
    let ended: io::Result<()> = tokio::select! {
        biased;
        () = connection.closed.cancelled() => Ok(()),
        ended = incoming => ended,
        ended = outgoing => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "lost the connection to another conductor");
    }
    connection.close();
}
