//! A stream of server-sent events from a BMC. It has a connection of its own, and uses the Redfish
//! session of the other calls. It never logs in.

use super::exchange::{ExchangeError, X_AUTH_TOKEN};
use super::open_response::OpenResponse;
use super::sse::Parser;
use super::stats::Counters;
use super::stream::{Connector, Stream};
use super::{CallScope, ConnectError, RedfishClient, decode};
use baton_model::driver::redfish::RedfishTarget;
use baton_model::port::BoxFuture;
use baton_model::port::machine::EventStream;
use hyper::Method;
use hyper::header::{ACCEPT, HeaderValue};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep, timeout};

const MEDIA_TYPE: &str = "text/event-stream";

/// Time limit for connecting and for the head of the response; the same as for a slow read.
const OPEN_BUDGET: Duration = Duration::from_secs(30);

/// A stream without data for this long is replaced, because it may be dead although its connection
/// is not. An iDRAC closes it after an hour anyway.
const SILENCE_MAX: Duration = Duration::from_mins(30);

/// After this many bytes, reading pauses, so that a flood costs little CPU. That still allows some
/// hundred events a second.
const PAUSE_AFTER: (usize, Duration) = (32 * 1024, Duration::from_millis(100));

/// A smaller chunk counts as this many bytes, because each has a cost of its own.
const CHUNK_BYTES_MIN: usize = 512;

pub(super) const ALL_IN_USE: &str =
    "this conductor has its maximum of event streams; see [redfish] event_streams_max";

struct Reader {
    response: OpenResponse<Stream>,
    parser: Parser,
    /// Bytes since the last pause.
    bytes: usize,
    _permit: OwnedSemaphorePermit,
}

fn broken(error: ExchangeError) -> String {
    let (ExchangeError::Closed(reason)
    | ExchangeError::Cut(reason)
    | ExchangeError::Malformed(reason)) = error;
    decode::printable(&format!("the event stream broke: {reason}"))
}

fn unconnected(error: ConnectError) -> String {
    let reason = match error {
        ConnectError::NoDescriptors => "no free file descriptors; increase LimitNOFILE".into(),
        ConnectError::Unreachable(reason)
        | ConnectError::Broken(reason)
        | ConnectError::Tls(reason)
        | ConnectError::Misconfigured(reason) => reason,
    };
    decode::printable(&format!("no connection for the event stream: {reason}"))
}

impl EventStream for Reader {
    fn next(&mut self) -> BoxFuture<'_, Result<(), Box<str>>> {
        Box::pin(async move {
            loop {
                if self.bytes >= PAUSE_AFTER.0 {
                    self.bytes -= PAUSE_AFTER.0;
                    sleep(PAUSE_AFTER.1).await;
                }
                let chunk = timeout(SILENCE_MAX, self.response.chunk()).await;
                let chunk = chunk.map_err(|_| "the event stream was quiet for 30 minutes")?;
                let chunk = chunk.map_err(broken)?;
                let chunk = chunk.ok_or("the BMC has closed the event stream")?;
                self.bytes += chunk.len().max(CHUNK_BYTES_MIN);
                if self.parser.feed(&chunk) > 0 {
                    return Ok(());
                }
            }
        })
    }
}

impl RedfishClient {
    /// Opens the stream at `path`.
    pub(crate) async fn events(
        &self,
        target: &Arc<RedfishTarget>,
        path: &str,
    ) -> Result<Box<dyn EventStream>, Box<str>> {
        let opened = timeout(OPEN_BUDGET, self.open_stream(target, path)).await;
        let reader = opened.map_err(|_| "the BMC did not open the event stream within 30 s")??;
        Ok(Box::new(reader))
    }

    async fn open_stream(&self, target: &Arc<RedfishTarget>, path: &str) -> Result<Reader, String> {
        let shared = &*self.shared;
        let path = decode::link(path).ok_or("the event stream has no usable path")?;
        let permit = Arc::clone(&shared.streams).try_acquire_owned();
        let _permit = permit.map_err(|_| ALL_IN_USE)?;
        // The link is not held while the BMC is contacted, so that no call has to wait for that.
        let mut held = self.hold(target).await;
        let tickets = Arc::clone(&held.tickets);
        let session = held.session.as_ref();
        let token = session.map(|session| (X_AUTH_TOKEN, session.token.clone()));
        let scope = CallScope::new(target, "open the event stream", OPEN_BUDGET);
        let conversation = scope.conversation(shared, &mut held);
        let mut request = conversation.build(&Method::GET, &path, &token, &None);
        drop(conversation);
        self.release(held);
        token.ok_or("the BMC session has ended")?;
        let accept = HeaderValue::from_static(MEDIA_TYPE);
        request.headers_mut().insert(ACCEPT, accept);

        if shared.pool.is_full() {
            shared.pool.close_one();
        }
        let connector = Connector {
            tls: &shared.tls,
            tickets: &tickets,
            open: &shared.pool.open,
            timeout: shared.connect_timeout.get(),
        };
        let (stream, _) = connector.connect(target).await.map_err(unconnected)?;
        stream.keep_alive().map_err(|error| error.to_string())?;
        Counters::add(&shared.counters.connections);
        Counters::add(&shared.counters.requests);
        let (head, response) = OpenResponse::get(stream, request).await.map_err(broken)?;
        let status = head.status;
        if !(200..300).contains(&status) || !head.content_type.starts_with(MEDIA_TYPE) {
            let advice = match status {
                403 => "; check the role of the account",
                _ => "",
            };
            return Err(format!(
                "the BMC sent HTTP {status} instead of an event stream{advice}"
            ));
        }
        Ok(Reader {
            response,
            parser: Parser::default(),
            bytes: 0,
            _permit,
        })
    }
}
