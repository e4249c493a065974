//! The socket side: accepts connections, serves HTTP/1.1 on them, and stops gracefully.

use super::tls::Certificate;
use crate::http::identity::Peer;
use axum::response::Response;
use baton_config::resources::{FileShares, memory_bytes};
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulShutdown;
use socket2::SockRef;
use std::convert::Infallible;
use std::error::Error;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Limits of one listener.
#[derive(Clone, Debug)]
pub struct ServeOptions {
    /// The certificate for TLS; `None` serves plain HTTP.
    pub tls: Option<Arc<Certificate>>,
    /// Maximum number of connections served at the same time. Further connections wait in the
    /// operating system's accept queue.
    pub connections_max: usize,
    /// How long a client may take to send a request's head, so that idle half-open clients do not
    /// pile up.
    pub header_timeout: Duration,
    /// How long a client may leave a response unread before its connection is cut.
    pub send_timeout: Option<Duration>,
    /// How long running requests may take to end at shutdown before their connections are cut.
    pub drain: Duration,
    /// The runtime of the listener, if that is not the one that opens it.
    pub runtime: Option<Handle>,
}

impl Default for ServeOptions {
    fn default() -> Self {
        Self {
            tls: None,
            // Enough for the Nova compute services and the operators of a whole fleet. Each idle
            // connection costs about 20 KiB.
            connections_max: 4096,
            header_timeout: Duration::from_secs(30),
            send_timeout: None,
            drain: Duration::from_secs(10),
            runtime: None,
        }
    }
}

impl ServeOptions {
    pub(crate) fn api(tls: Option<Arc<Certificate>>) -> Self {
        Self {
            send_timeout: Some(SEND_TIMEOUT),
            ..Self::with_files(tls, FileShares::of_process().api)
        }
    }

    pub(crate) fn admin(tls: Option<Arc<Certificate>>) -> Self {
        Self::with_files(tls, FileShares::of_process().admin)
    }

    /// The limits for one of the two deploy listeners.
    pub(crate) fn deploy(tls: Option<Arc<Certificate>>, runtime: Handle) -> Self {
        Self {
            runtime: Some(runtime),
            ..Self::with_files(tls, FileShares::of_process().deploy / 2)
        }
    }

    fn with_files(tls: Option<Arc<Certificate>>, files: usize) -> Self {
        let default = Self::default();
        let by_memory =
            usize::try_from(memory_bytes() / MEMORY_PER_CONNECTION).unwrap_or(usize::MAX);
        Self {
            tls,
            connections_max: default.connections_max.min(files).min(by_memory),
            ..default
        }
    }
}

/// A listener gets one connection for this much memory of the process. The buffers and the small
/// bodies of a connection, which no budget counts, can take a quarter of it.
const MEMORY_PER_CONNECTION: u64 = 1 << 20;

/// An unread response keeps its part of the budget for as long as a stalled request body does.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// Length of the accept queue, in which a connection needs no file descriptor: the most that Linux
/// allows by default.
const BACKLOG: i32 = 4096;

/// Pause after a failed `accept`, which mostly means that file descriptors ran out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Largest request head; cookies and tokens of a federated Keystone reach 16 KiB.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// At shutdown, the delay between the last accept and closing idle connections, so that requests in
/// flight can arrive.
const LINGER: Duration = Duration::from_millis(200);

/// Serves requests with `handler` until `shutdown` completes, then lets running requests finish.
pub async fn serve<F, A, S>(listener: TcpListener, handler: F, options: ServeOptions, shutdown: S)
where
    F: Fn(Request<Incoming>) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = Response> + Send + 'static,
    S: Future<Output = ()> + Send,
{
    if let Err(error) = SockRef::from(&listener).listen(BACKLOG) {
        tracing::debug!(%error, "could not lengthen the accept queue");
    }
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(options.header_timeout)
        .max_buf_size(HEAD_BYTES_MAX);
    let graceful = GracefulShutdown::new();
    let slots = Arc::new(Semaphore::new(options.connections_max));
    let mut connections = JoinSet::new();
    tokio::pin!(shutdown);
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut shutdown => break,
            // Reap what has ended, so that the set does not grow.
            Some(_) = connections.join_next() => continue,
            accepted = accept(&listener, &slots) => accepted,
        };
        let (stream, peer, permit) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "could not accept a connection; check the limit for open files (LimitNOFILE)");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let limited = SockRef::from(&stream).set_tcp_user_timeout(options.send_timeout);
        if let Err(error) = limited.and(stream.set_nodelay(true)) {
            tracing::debug!(%error, "could not set the options of a socket");
        }
        let handler = handler.clone();
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(peer);
            let response = handler(request);
            async move { Ok::<_, Infallible>(response.await) }
        });
        let acceptor = options
            .tls
            .as_ref()
            .map(|certificate| certificate.acceptor());
        let (watcher, builder) = (graceful.watcher(), builder.clone());
        let handshake_timeout = options.header_timeout;
        connections.spawn(async move {
            let outcome: Result<(), Box<dyn Error + Send + Sync>> = match acceptor {
                None => {
                    let connection = builder.serve_connection(TokioIo::new(stream), service);
                    watcher.watch(connection).await.map_err(Into::into)
                }
                Some(acceptor) => match timeout(handshake_timeout, acceptor.accept(stream)).await {
                    Ok(Ok(stream)) => {
                        let connection = builder.serve_connection(TokioIo::new(stream), service);
                        watcher.watch(connection).await.map_err(Into::into)
                    }
                    Ok(Err(error)) => Err(error.into()),
                    Err(late) => Err(late.into()),
                },
            };
            if let Err(error) = outcome {
                tracing::debug!(error, "a client connection ended with an error");
            }
            drop(permit);
        });
    }
    drop(listener);
    // The graceful shutdown below closes idle connections without a response. So first give clients
    // that have just connected time to send their request.
    sleep(LINGER).await;
    if timeout(options.drain, graceful.shutdown()).await.is_err() {
        tracing::warn!(
            "closing connections with running requests: the shutdown timeout has passed"
        );
    }
    connections.shutdown().await;
}

async fn accept(
    listener: &TcpListener,
    slots: &Arc<Semaphore>,
) -> io::Result<(TcpStream, Peer, OwnedSemaphorePermit)> {
    let permit = Arc::clone(slots)
        .acquire_owned()
        .await
        .map_err(io::Error::other)?;
    let (stream, address) = listener.accept().await?;
    Ok((stream, Peer(address.ip()), permit))
}
