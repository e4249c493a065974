//! Converts a simulated Redfish response to an HTTP response, whose body can be cut off in the
//! middle.

use crate::redfish::message::RedfishResponse;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::{Response, StatusCode, Version};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc::Receiver;

pub(super) static X_AUTH_TOKEN: HeaderName = HeaderName::from_static("x-auth-token");
static ODATA_VERSION: HeaderName = HeaderName::from_static("odata-version");

/// The error that makes hyper close a connection on purpose.
#[derive(Debug, thiserror::Error)]
#[error("the simulated BMC breaks the connection")]
pub(super) struct ConnectionAborted;

pub(super) fn no_such_bmc() -> Response<Payload> {
    let answer = RedfishResponse {
        status: 404,
        body: br#"{"error":{"code":"Base.1.8.GeneralError","message":"No simulated Redfish BMC lives here; paths begin with /bmc/<machine>/redfish/v1/."}}"#.to_vec(),
        ..RedfishResponse::default()
    };
    response(answer, false)
}

pub(super) fn response(answer: RedfishResponse, cut: bool) -> Response<Payload> {
    let mut headers = HeaderMap::with_capacity(8);
    headers.insert(&ODATA_VERSION, HeaderValue::from_static("4.0"));
    if !answer.body.is_empty() {
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/json"),
        );
    }
    if answer.status == 401 {
        headers.insert(
            header::WWW_AUTHENTICATE,
            HeaderValue::from_static("Basic realm=\"Redfish\""),
        );
    }
    for (name, value) in [
        (header::ETAG, answer.etag),
        (header::LOCATION, answer.location),
        (X_AUTH_TOKEN.clone(), answer.token),
        (
            header::RETRY_AFTER,
            answer.retry_after_s.map(|s| s.to_string()),
        ),
        (header::ALLOW, answer.allow.map(str::to_owned)),
    ] {
        if let Some(value) = value.and_then(|value| HeaderValue::try_from(value).ok()) {
            headers.insert(name, value);
        }
    }
    let mut response = Response::new(Payload::new(answer.body, cut));
    *response.status_mut() =
        StatusCode::from_u16(answer.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    *response.headers_mut() = headers;
    response
}

/// Returns a stream of server-sent events, which ends at once without `frames`. Like that of
/// bmcweb, it has neither a length nor chunks; hyper sends such a body only with HTTP/1.0.
pub(super) fn stream(frames: Option<Receiver<Bytes>>) -> Response<Payload> {
    let mut response = Response::new(Payload {
        frames,
        ..Payload::new(Vec::new(), false)
    });
    *response.version_mut() = Version::HTTP_10;
    let kind = HeaderValue::from_static("text/event-stream");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

/// A response body that can be cut off in the middle, or a stream.
pub(super) struct Payload {
    /// The bytes that are still to be sent.
    rest: Bytes,
    /// Number of bytes that `Content-Length` announces but that are never sent.
    withheld: u64,
    state: State,
    frames: Option<Receiver<Bytes>>,
}

#[derive(PartialEq, Eq)]
enum State {
    Send,
    /// Yield once, so that the sent bytes are flushed before the connection is closed.
    Flush,
    Break,
    Done,
}

impl Payload {
    fn new(body: Vec<u8>, cut: bool) -> Self {
        let mut rest = Bytes::from(body);
        let mut withheld = 0;
        if cut {
            let kept = rest.split_to(rest.len() / 2);
            withheld = u64::try_from(rest.len()).unwrap_or(0).max(1);
            rest = kept;
        }
        let state = if rest.is_empty() && !cut {
            State::Done
        } else {
            State::Send
        };
        Self {
            rest,
            withheld,
            state,
            frames: None,
        }
    }
}

impl Body for Payload {
    type Data = Bytes;
    type Error = ConnectionAborted;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ConnectionAborted>>> {
        if let Some(frames) = &mut self.frames {
            let next = frames.poll_recv(cx);
            return next.map(|frame| frame.map(|data| Ok(Frame::data(data))));
        }
        match self.state {
            State::Send => {
                self.state = if self.withheld > 0 {
                    State::Flush
                } else {
                    State::Done
                };
                Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.rest)))))
            }
            State::Flush => {
                self.state = State::Break;
                cx.waker().wake_by_ref();
                Poll::Pending
            }
            State::Break => {
                self.state = State::Done;
                Poll::Ready(Some(Err(ConnectionAborted)))
            }
            State::Done => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.state == State::Done && self.frames.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        if self.frames.is_some() {
            return SizeHint::default();
        }
        let rest = u64::try_from(self.rest.len()).unwrap_or(0);
        SizeHint::with_exact(rest + self.withheld)
    }
}
