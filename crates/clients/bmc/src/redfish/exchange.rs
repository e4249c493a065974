//! One HTTP/1.1 request and its response on one connection.
//!
//! The caller's own task polls hyper's `Connection`. After the response, the stream is taken out of
//! the `Connection` again. So an idle connection is only a socket and its TLS state, without a task
//! or buffers. Redirects, authentication and retries are handled elsewhere. Every part of a
//! response has a size limit, and nothing is read beyond that limit.

use super::stream::Stream;
use baton_model::causes::with_causes;
use bytes::{Bytes, BytesMut};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1;
use hyper::header::HeaderName;
use hyper::{HeaderMap, Method, Request, StatusCode, Version, header};
use hyper_util::rt::TokioIo;
use std::error::Error;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::timeout;

/// The header that carries the token of a Redfish session (DSP0266 §Sessions).
pub(super) const X_AUTH_TOKEN: HeaderName = HeaderName::from_static("x-auth-token");

/// Maximum size of an ordinary response body. The largest ComputerSystem we know has 40 KiB; a
/// collection of 1024 members has 60 KiB.
pub(super) const BODY_BYTES_MAX: usize = 256 * 1024;
/// Maximum size of a response head; also hyper's read buffer limit. Real heads stay under 2 KiB.
pub(super) const HEAD_BYTES_MAX: usize = 32 * 1024;
/// How long the body of a 401 or 403 may take. It must end before the call does, or a refused
/// login would be taken for a timeout, and be repeated.
const REFUSAL_BODY_WAIT: Duration = Duration::from_secs(1);

/// The body of a request.
pub(super) trait Payload: Body<Data = Bytes, Error: Error + Send + Sync> + 'static {}

impl<B: Body<Data = Bytes, Error: Error + Send + Sync> + 'static> Payload for B {}

/// A complete response of a BMC.
#[derive(Debug)]
pub(super) struct HttpResponse {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl HttpResponse {
    /// Returns the `Allow` header in upper case.
    pub(super) fn allowed_methods(&self) -> Option<String> {
        let values = self.headers.get_all(hyper::header::ALLOW).iter();
        let values: Vec<&str> = values.filter_map(|value| value.to_str().ok()).collect();
        // A list without the method that has just worked is not a list of this resource.
        Some(values.join(",").to_ascii_uppercase()).filter(|methods| methods.contains("GET"))
    }
}

/// The reason why no complete response was received.
#[derive(Debug)]
pub(super) enum ExchangeError {
    /// The connection ended before a response began. This includes the case that the BMC had closed
    /// an idle keep-alive connection.
    Closed(String),
    /// The response was truncated.
    Cut(String),
    /// The response is not HTTP, or exceeds a size limit.
    Malformed(String),
}

/// Sends the request and reads the whole response. Also returns the connection if it can be reused.
/// Dropping the future closes the connection.
///
/// The status decides about an error and about a login, so their bodies count as empty if they are
/// broken. Any other success needs its body, which can name a task or a rejected property.
pub(super) async fn exchange(
    stream: Stream,
    request: Request<impl Payload>,
    body_max: usize,
) -> Result<(HttpResponse, Option<Stream>), ExchangeError> {
    let is_post = request.method() == Method::POST;
    let (mut sender, mut driver) = Driver::handshake(stream).await?;
    let response = driver.wait_for(pin!(sender.send_request(request))).await;
    let response = response.map_err(|error| classify(&error))?;
    let (head, mut incoming) = response.into_parts();
    let read = read_body(&mut driver, &mut incoming, body_max);
    let body = match head.status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            let read = Box::pin(timeout(REFUSAL_BODY_WAIT, read));
            read.await.ok().and_then(Result::ok)
        }
        status if !status.is_success() || is_post && head.headers.contains_key(X_AUTH_TOKEN) => {
            read.await.ok()
        }
        _ => Some(read.await?),
    };
    drop(incoming);
    let reusable = body.is_some() && head.version == Version::HTTP_11 && !closes(&head.headers);
    let stream = if reusable { driver.finish() } else { None };
    let response = HttpResponse {
        status: head.status,
        headers: head.headers,
        body: body.unwrap_or_default(),
    };
    Ok((response, stream))
}

/// Reads the body, and fails if it exceeds `max` bytes. A body that arrives in a single chunk is
/// not copied.
async fn read_body(
    driver: &mut Driver<impl Payload>,
    incoming: &mut Incoming,
    max: usize,
) -> Result<Bytes, ExchangeError> {
    let too_large = || ExchangeError::Malformed(format!("the answer is larger than {max} bytes"));
    if incoming.size_hint().lower() > max as u64 {
        return Err(too_large());
    }
    let Some(first) = next_data(driver, incoming).await? else {
        return Ok(Bytes::new());
    };
    if first.len() > max {
        return Err(too_large());
    }
    let Some(second) = next_data(driver, incoming).await? else {
        return Ok(first);
    };
    let mut whole = BytesMut::from(first);
    let mut next = Some(second);
    while let Some(data) = next {
        if whole.len().saturating_add(data.len()) > max {
            return Err(too_large());
        }
        whole.extend_from_slice(&data);
        next = next_data(driver, incoming).await?;
    }
    Ok(whole.freeze())
}

/// Returns the next chunk of the body; `None` at its end. Trailers are skipped.
async fn next_data(
    driver: &mut Driver<impl Payload>,
    incoming: &mut Incoming,
) -> Result<Option<Bytes>, ExchangeError> {
    loop {
        let frame = poll_fn(|cx| {
            for _ in 0..2 {
                if let Poll::Ready(frame) = Pin::new(&mut *incoming).poll_frame(cx) {
                    return Poll::Ready(frame);
                }
                driver.poll_io(cx);
            }
            Poll::Pending
        })
        .await;
        match frame {
            None => return Ok(None),
            Some(Err(error)) => return Err(ExchangeError::Cut(with_causes(&error))),
            Some(Ok(frame)) => {
                if let Ok(data) = frame.into_data() {
                    return Ok(Some(data));
                }
            }
        }
    }
}

/// The half of hyper's connection that does the I/O. It is polled together with the future of the
/// response or body.
struct Driver<B: Payload> {
    connection: Option<http1::Connection<TokioIo<Stream>, B>>,
}

impl<B: Payload> Driver<B> {
    async fn handshake(stream: Stream) -> Result<(http1::SendRequest<B>, Self), ExchangeError> {
        let (sender, connection) = http1::Builder::new()
            .max_buf_size(HEAD_BYTES_MAX)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|error| classify(&error))?;
        let connection = Some(connection);
        Ok((sender, Self { connection }))
    }

    /// Does the I/O until the response is ready.
    fn wait_for<F: Future>(
        &mut self,
        mut response: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        poll_fn(move |cx| {
            // Poll both futures, the connection and the response, up to twice. Polling one of them
            // can unblock the other, and the second iteration then saves a trip through the async
            // runtime's scheduler.
            for _ in 0..2 {
                self.poll_io(cx);
                if let Poll::Ready(response) = response.as_mut().poll(cx) {
                    return Poll::Ready(response);
                }
            }
            Poll::Pending
        })
    }

    /// Polls the connection. If the connection ends with an error, this function drops the error,
    /// because the future of the response or body reports the failure.
    fn poll_io(&mut self, cx: &mut Context<'_>) {
        if let Some(connection) = &mut self.connection
            && connection.poll_without_shutdown(cx).is_ready()
        {
            self.connection = None;
        }
    }

    /// Returns the underlying stream, if it is still open and no unsolicited data has arrived.
    fn finish(mut self) -> Option<Stream> {
        let parts = self.connection.take()?.into_parts();
        parts.read_buf.is_empty().then(|| parts.io.into_inner())
    }
}

/// Whether the headers announce that the BMC closes the connection after this response (RFC 9110
/// §7.6.1).
fn closes(headers: &HeaderMap) -> bool {
    headers.get_all(header::CONNECTION).iter().any(|value| {
        value
            .to_str()
            .is_ok_and(|text| text.to_ascii_lowercase().contains("close"))
    })
}

/// Converts an error of hyper.
fn classify(error: &hyper::Error) -> ExchangeError {
    if error.is_parse() {
        ExchangeError::Malformed(with_causes(error))
    } else {
        ExchangeError::Closed(with_causes(error))
    }
}
