//! Serves one TCP connection to a simulated Redfish BMC: performs the TLS handshake if configured,
//! then passes each request in turn to the BMC. If the BMC has an injected fault, the server can
//! instead stay silent or refuse the handshake.

use super::super::Shared;
use super::counted::Counted;
use super::response::{ConnectionAborted, Payload, X_AUTH_TOKEN, no_such_bmc, response, stream};
use super::{events, transfer};
use crate::bmc::{Reaction, TCP_RETRANSMIT};
use crate::fault::FaultKind;
use crate::redfish::message::Request;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::Response;
use hyper::body::{Body as _, Incoming};
use hyper::header::{self, HeaderName};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// Maximum size of a request body, except for firmware uploads. The limit is ample: a boot override
/// with every field is below 1 KiB.
const BODY_MAX: usize = 16 * 1024;
/// A TLS handshake that takes longer is abandoned.
const HANDSHAKE_MAX: Duration = Duration::from_secs(30);
/// How long a BMC with the `Silent` fault keeps a connection open. This is longer than any client
/// waits (Ironic's read timeout is 60 s).
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// If the simulated network switch drops a TCP segment this many times in a row, the connection is
/// closed.
const RETRANSMITS_MAX: u32 = 6;

/// Reads and discards all input without responding, until the peer closes or `SILENCE_MAX` has
/// passed.
pub(super) async fn stay_silent(mut stream: TcpStream) {
    let mut sink = [0; 64];
    let listening = async { while matches!(stream.read(&mut sink).await, Ok(n) if n > 0) {} };
    drop(tokio::time::timeout(SILENCE_MAX, listening).await);
}

/// Responds to a `ClientHello` like a server that supports only TLS 1.0: with a fatal alert
/// `protocol_version` (RFC 8446 §6.2).
pub(super) async fn refuse_handshake(mut stream: TcpStream) {
    const ALERT: [u8; 7] = [0x15, 0x03, 0x01, 0x00, 0x02, 0x02, 0x46];
    let mut hello = [0; 512];
    let refusing = async {
        if matches!(stream.read(&mut hello).await, Ok(n) if n > 0)
            && stream.write_all(&ALERT).await.is_ok()
        {
            drop(stream.shutdown().await);
        }
    };
    drop(tokio::time::timeout(HANDSHAKE_MAX, refusing).await);
}

/// The state of one client connection.
pub(super) struct ClientConnection {
    pub(super) shared: Arc<Shared>,
    pub(super) machine: Option<u32>,
    pub(super) remote: SocketAddr,
    /// Requests that have come over this connection.
    pub(super) requests: AtomicU32,
}

impl ClientConnection {
    pub(super) async fn serve_tls(self, stream: Counted, config: Arc<rustls::ServerConfig>) {
        let handshake = Box::pin(TlsAcceptor::from(config).accept(stream));
        let stream = match tokio::time::timeout(HANDSHAKE_MAX, handshake).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => {
                tracing::debug!(%error, "a TLS handshake with a simulated BMC failed");
                return;
            }
            Err(_elapsed) => return,
        };
        let resumed = stream.get_ref().1.handshake_kind() == Some(rustls::HandshakeKind::Resumed);
        // If BMCs are distinguished by URL path, the machine is not known before the first request.
        // The handshake is then added to the counters of machine 0.
        if let Some(mut bmc) = self.shared.bmc(self.machine.unwrap_or(0)) {
            if resumed {
                bmc.core.counters.handshakes_resumed += 1;
            } else {
                bmc.core.counters.handshakes_full += 1;
            }
        }
        self.serve(stream).await;
    }

    pub(super) async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin) {
        let caller = &self;
        let service = service_fn(move |request| caller.handle(request));
        let idle_timeout = |machine| self.shared.bmc(machine)?.core.faults.idle_timeout();
        let served = hyper::server::conn::http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.machine.and_then(idle_timeout))
            .max_buf_size(8192) // hyper's minimum, because thousands of idle connections each hold a buffer
            .serve_connection(TokioIo::new(stream), service)
            .await;
        if let Err(error) = served {
            tracing::debug!(%error, "a connection to a simulated BMC ended with an error");
        }
    }

    async fn handle(
        &self,
        request: hyper::Request<Incoming>,
    ) -> Result<Response<Payload>, ConnectionAborted> {
        let (head, body) = request.into_parts();
        let body = if body.is_end_stream() {
            Bytes::new()
        } else if head
            .headers
            .get(header::CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"multipart/form-data"))
        {
            Box::pin(transfer::receive(body))
                .await
                .ok_or(ConnectionAborted)?
        } else {
            match Limited::new(body, BODY_MAX).collect().await {
                Ok(body) => body.to_bytes(),
                Err(_too_long_or_broken) => return Err(ConnectionAborted),
            }
        };
        let (machine, prefix, path) = match self.machine {
            Some(machine) => (machine, "", head.uri.path()),
            None => match split(head.uri.path()) {
                Some(found) => found,
                None => return Ok(no_such_bmc()),
            },
        };
        if self.shared.counts.redfish_ordinal(machine).is_none() {
            return Ok(no_such_bmc());
        }
        let queued = self.pass_switch().await?;
        let text = |name: &HeaderName| head.headers.get(name).and_then(|v| v.to_str().ok());
        let request = Request {
            method: &head.method,
            prefix,
            path,
            query: head.uri.query().unwrap_or_default(),
            token: text(&X_AUTH_TOKEN),
            authorization: text(&header::AUTHORIZATION),
            if_match: text(&header::IF_MATCH),
            if_none_match: text(&header::IF_NONE_MATCH),
            body: &body,
            remote: Some(self.remote),
        };
        let is_first = self.requests.fetch_add(1, Ordering::Relaxed) == 0;
        let mut frames = None;
        let reaction = match self.shared.bmc(machine) {
            Some(bmc) if !is_first && bmc.core.faults.has(FaultKind::OneRequest) => {
                Reaction::Hangup
            }
            Some(mut bmc) => {
                let reaction = bmc.request(self.shared.now(), &request);
                frames = events::serve(&self.shared, &mut bmc);
                if let Some(address) = bmc.redfish.jobs.download.take() {
                    tokio::spawn(transfer::download(
                        Arc::clone(&self.shared),
                        machine,
                        address,
                    ));
                }
                reaction
            }
            None => return Ok(no_such_bmc()),
        };
        match reaction {
            Reaction::Respond(reply, delay) => {
                wait(delay + queued).await;
                Ok(if reply.is_stream {
                    stream(frames)
                } else {
                    response(reply, false)
                })
            }
            Reaction::Cut(reply, delay) => {
                wait(delay + queued).await;
                Ok(response(reply, true))
            }
            Reaction::Silence => {
                tokio::time::sleep(SILENCE_MAX).await;
                Err(ConnectionAborted)
            }
            Reaction::Hangup => Err(ConnectionAborted),
        }
    }

    /// Passes a request through the simulated network switch, and returns the queueing delay. If
    /// the switch drops the request, this function waits and tries again with exponential backoff,
    /// as TCP would. It fails after `RETRANSMITS_MAX` drops.
    async fn pass_switch(&self) -> Result<Duration, ConnectionAborted> {
        for attempt in 0..RETRANSMITS_MAX {
            if let Some(queued) = self.shared.pass_switch() {
                return Ok(queued);
            }
            tokio::time::sleep(TCP_RETRANSMIT * (1 << attempt)).await;
        }
        Err(ConnectionAborted)
    }
}

async fn wait(delay: Duration) {
    if !delay.is_zero() {
        tokio::time::sleep(delay).await;
    }
}

/// Splits `/bmc/<machine>/redfish/...` into machine, prefix and the rest.
fn split(path: &str) -> Option<(u32, &str, &str)> {
    let number = path.strip_prefix("/bmc/")?;
    let digits = number.find('/').unwrap_or(number.len());
    let machine = number.get(..digits)?.parse().ok()?;
    let (prefix, rest) = path.split_at_checked("/bmc/".len() + digits)?;
    Some((machine, prefix, rest))
}
