//! The server side of the connections between conductors: accepts connections, checks the caller's
//! identity, and handles many concurrent requests on each connection.

use super::frame::{self, Message};
use super::transport::{BoxStream, Listener, Transport};
use crate::budget::{ByteBudget, Reservation, SMALL_BYTES_MAX};
use crate::codec::peer::{
    Hello, HelloResponse, PROTOCOL, Purpose, Refusal, Request, Response, decode_message,
    encode_message,
};
use crate::raft::types::RaftId;
use baton_config::resources::FileShares;
use baton_model::deadlines;
use baton_model::port::BoxFuture;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Maximum of open connections: enough for about 150 peers, each with one connection for each of
/// the six kinds of traffic between members (`Purpose`).
const CONNECTIONS_MAX: usize = 1024;

/// Maximum of concurrent requests on one connection. At the limit, the server stops reading from
/// that connection.
const IN_FLIGHT_MAX: usize = 1024 + RESERVED;

/// Forwarded requests can wait for a stalled disk. They are refused before they take the room that
/// the proposals, renewals and health requests of that time need.
const RESERVED: usize = 256;

/// Maximum bytes of the messages in one budget of [`Budgets`]: four of the largest size.
const IN_FLIGHT_BYTES_MAX: u32 = 64 << 20;

/// What a message counts in addition to its size, for the task that handles it.
const MESSAGE_OVERHEAD: usize = 4 << 10;

/// Maximum of responses in the send queue of a connection. Further ones stay in their budget.
const RESPONSES_MAX: usize = 16;

/// Maximum size of a greeting, which has a host name and a few numbers.
const GREETING_BYTES_MAX: u64 = 64 << 10;

/// Pause after a failed accept; the usual cause is that no file descriptors are left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Size of the read buffer and of the write buffer, in bytes.
const BUFFER: usize = 64 << 10;

/// A caller that has completed the handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Caller {
    /// The caller's id; zero for a non-member.
    pub id: RaftId,
    /// The kind of traffic that the caller's connection carries.
    pub purpose: Purpose,
    /// The random number that identifies the caller's process.
    pub nonce: u64,
}

/// Handles the handshakes and requests that a `Server` receives.
pub trait RequestHandler: Send + Sync {
    /// Accepts or refuses a caller. To decide, the handler might connect to the caller's address in
    /// the Raft membership, to see which process responds there.
    fn greet<'a>(&'a self, hello: &'a Hello) -> BoxFuture<'a, HelloResponse>;

    /// Handles one request. The handling runs to completion even if the caller disconnects.
    fn handle(&self, caller: Caller, request: Request) -> BoxFuture<'_, Response>;
}

/// The server for peer connections.
pub struct Server {
    /// Performs the TLS handshake on accepted streams.
    pub transport: Arc<dyn Transport>,
    /// Handles handshakes and requests.
    pub handler: Arc<dyn RequestHandler>,
    /// Owns the connections' tasks.
    pub tasks: TaskTracker,
    /// Stops the server and cancels the connections' tasks.
    pub stop: CancellationToken,
    /// The message and time of the last refusal that was logged. It is used to limit the logging,
    /// because a refused caller retries many times a second.
    pub refused: Mutex<Option<(String, Instant)>>,
}

/// The minimum time between two log lines for the same refusal.
const REFUSAL_EVERY: Duration = Duration::from_secs(60);

/// Limits the messages of all connections together, because a request outlives its connection: it
/// stays for as long as the disk hangs. Each kind of traffic has a budget for small messages, and
/// one for large messages.
#[derive(Clone, Default)]
struct Budgets(Arc<Mutex<BTreeMap<(Purpose, bool), ByteBudget>>>);

impl Budgets {
    fn reserve(&self, purpose: Purpose, body: &[u8]) -> Option<Reservation> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry((purpose, body.len() <= SMALL_BYTES_MAX))
            .or_insert_with(|| ByteBudget::new(IN_FLIGHT_BYTES_MAX))
            .try_reserve(body.len() + MESSAGE_OVERHEAD)
    }
}

fn overloaded(number: u64) -> Message {
    let response = Response::Failed("the conductor has too many requests in progress".to_owned());
    let body = encode_message(&response).unwrap_or_default();
    Message { number, body }
}

impl Server {
    /// Accepts connections until `stop` is cancelled, and then returns the listener.
    pub async fn run(self, mut listener: Box<dyn Listener>) -> Box<dyn Listener> {
        let server = Arc::new(self);
        let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let budgets = Budgets::default();
        // Dropping a sender ends its handshake. The oldest one makes room for a new connection, so
        // that idle connections can neither take all file descriptors nor keep conductors out.
        let mut handshakes: VecDeque<oneshot::Sender<()>> = VecDeque::new();
        let handshakes_max = FileShares::of_process().handshakes.min(CONNECTIONS_MAX / 2);
        loop {
            let accepted = tokio::select! {
                biased;
                () = server.stop.cancelled() => return listener,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, from)) => {
                    let Ok(permit) = connections.clone().try_acquire_owned() else {
                        tracing::warn!(
                            from,
                            "refused a connection from another conductor: too many connections"
                        );
                        continue;
                    };
                    handshakes.retain(|handshake| !handshake.is_closed());
                    if handshakes.len() >= handshakes_max {
                        handshakes.pop_front();
                        tokio::task::yield_now().await;
                    }
                    let (handshake, evicted) = oneshot::channel();
                    handshakes.push_back(handshake);
                    let (serving, budgets) = (server.clone(), budgets.clone());
                    server.tasks.spawn(async move {
                        let served = tokio::select! {
                            biased;
                            () = serving.stop.cancelled() => Ok(()),
                            served = serving.serve(&from, stream, evicted, budgets) => served,
                        };
                        if let Err(error) = served {
                            tracing::debug!(from, %error, "a connection from another conductor ended");
                        }
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "could not accept a connection from another conductor");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn serve(
        &self,
        from: &str,
        stream: BoxStream,
        evicted: oneshot::Receiver<()>,
        budgets: Budgets,
    ) -> io::Result<()> {
        let greeted = tokio::select! {
            biased;
            greeted = tokio::time::timeout(deadlines::GREETING, self.greet(from, stream)) => greeted,
            _ = evicted => return Err(io::ErrorKind::ConnectionAborted.into()),
        };
        let (stream, caller) = greeted.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        let (reader, writer) = tokio::io::split(stream);
        let mut reader = BufReader::with_capacity(BUFFER, reader);
        let mut writer = BufWriter::with_capacity(BUFFER, writer);
        let (responses, mut queue) = mpsc::channel::<Message>(RESPONSES_MAX);
        let in_work = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
        let incoming = async {
            loop {
                let message = frame::read(&mut reader).await?;
                let number = message.number;
                let Some(reservation) = budgets.reserve(caller.purpose, &message.body) else {
                    drop(responses.send(overloaded(number)).await);
                    continue;
                };
                let request: Request = decode_message(&message.body)?;
                if matches!(request, Request::Call(_)) && in_work.available_permits() <= RESERVED {
                    drop(responses.send(overloaded(number)).await);
                    continue;
                }
                let Ok(permit) = in_work.clone().acquire_owned().await else {
                    return Ok(());
                };
                let handler = self.handler.clone();
                let (responses, budgets) = (responses.clone(), budgets.clone());
                self.tasks.spawn(async move {
                    let response = handler.handle(caller, request).await;
                    let body = encode_message(&response)
                        .or_else(|error| encode_message(&Response::Failed(error.to_string())))
                        .unwrap_or_default();
                    drop((response, reservation));
                    let reservation = budgets.reserve(caller.purpose, &body);
                    let message = Some(Message { number, body })
                        .filter(|_| reservation.is_some())
                        .unwrap_or_else(|| overloaded(number));
                    // The caller may be gone.
                    drop(responses.send(message).await);
                    drop((permit, reservation));
                });
            }
        };
        let outgoing = frame::write_queue(&mut writer, &mut queue);
        tokio::select! {
            biased;
            ended = outgoing => ended,
            ended = incoming => ended,
        }
    }

    fn should_log(&self, reason: &str) -> bool {
        let mut last = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known =
            |(known, at): &(String, Instant)| known == reason && at.elapsed() < REFUSAL_EVERY;
        if last.as_ref().is_some_and(is_known) {
            return false;
        }
        *last = Some((reason.to_owned(), Instant::now()));
        true
    }

    async fn greet(&self, from: &str, stream: BoxStream) -> io::Result<(BoxStream, Caller)> {
        let (mut stream, proof) = self.transport.admit(from, stream).await?;
        let message = frame::read(&mut (&mut stream).take(GREETING_BYTES_MAX)).await?;
        let hello: Hello = decode_message(&message.body)?;
        let welcome = if let Err(reason) = proof.check(&hello.host) {
            HelloResponse::Refused {
                reason,
                refusal: Refusal::Now,
            }
        } else if hello.protocol == PROTOCOL {
            self.handler.greet(&hello).await
        } else {
            HelloResponse::Refused {
                reason: format!(
                    "it speaks protocol {PROTOCOL}, the caller {}; run one version of baton, or two that follow each other",
                    hello.protocol
                ),
                refusal: Refusal::Now,
            }
        };
        let body = encode_message(&welcome)?;
        frame::write(&mut stream, &Message { number: 0, body }).await?;
        stream.flush().await?;
        match welcome {
            HelloResponse::Accepted { .. } => {
                let caller = Caller {
                    id: hello.from,
                    purpose: hello.purpose,
                    nonce: hello.process.nonce,
                };
                Ok((stream, caller))
            }
            HelloResponse::Refused { reason, .. } => {
                if self.should_log(&reason) {
                    tracing::warn!(conductor = hello.from, reason, "refused another conductor");
                }
                Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason))
            }
        }
    }
}
