//! Streams one firmware upload, concurrently with the other calls to its BMC (DSP0266 §Multipart
//! HTTP push updates).
//!
//! The last byte of the file is held back until a message is sent on the channel [`Transfer::gate`]
//! (the gate "opens"). Until then the BMC has no complete file to install, so the upload can be
//! aborted without an effect.

use super::exchange::{BODY_BYTES_MAX, ExchangeError, HttpResponse, exchange};
use super::stream::Stream;
use baton_model::port::BoxFuture;
use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Frame};
use hyper::header::{self, HeaderValue};
use hyper::{Request, Uri};
use serde_json::Value;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio_util::task::AbortOnDropHandle;

/// Maximum number of concurrent uploads of one conductor. At 5 MB/s each, 16 uploads use 640
/// Mbit/s. That leaves a third of a gigabit link for the periodic power state reads.
const UPLOADS_MAX: usize = 16;
/// An upload without progress for this long is aborted, so that a waiting upload can start. The
/// command that sends the last bytes of an upload has the same time limit.
const STALL_MAX: Duration = Duration::from_secs(120);
/// The multipart boundary. It is random, so that no firmware contains it.
const BOUNDARY: &str = "baton6f1d0c9a47e3b8525ad07c41e9f3b26d";

/// The content of a file, with its exact size.
pub(super) type File = UnsyncBoxBody<Bytes, io::Error>;

/// A function that opens a firmware file. Its argument is the URL at which this conductor serves
/// the file.
pub(super) type Open =
    Box<dyn Fn(Box<str>) -> BoxFuture<'static, Result<File, String>> + Send + Sync>;

/// What all uploads share.
pub(super) struct Uploads {
    pub(super) open: OnceLock<Open>,
    pub(super) permits: Arc<Semaphore>,
}

impl Default for Uploads {
    fn default() -> Self {
        Self {
            open: OnceLock::new(),
            permits: Arc::new(Semaphore::new(UPLOADS_MAX)),
        }
    }
}

/// The file and parameters of an upload.
#[derive(Clone)]
pub(super) struct Form {
    pub(super) target: Uri,
    pub(super) address: Box<str>,
    pub(super) parameters: Value,
    pub(super) bytes_max: Option<u64>,
}

/// An upload. Dropping it closes its connection.
pub(super) struct Upload {
    pub(super) task: Box<str>,
    pub(super) form: Form,
    /// `None` while the upload waits because `UPLOADS_MAX` other uploads are running.
    pub(super) transfer: Option<Transfer>,
}

/// A request that is being sent.
pub(super) struct Transfer {
    bytes: u64,
    /// Bytes of the file that have not been passed to the connection yet.
    left: Arc<AtomicU64>,
    pub(super) gate: oneshot::Sender<()>,
    pub(super) response: AbortOnDropHandle<Result<HttpResponse, ExchangeError>>,
}

impl Transfer {
    /// Starts to send `request` in a background task, with `form` and `file` as its multipart body.
    pub(super) fn start(
        stream: Stream,
        request: Request<()>,
        form: &Form,
        file: File,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        let name = form.address.rsplit('/').next().unwrap_or_default();
        let head = format!(
            "--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"UpdateParameters\"\r\nContent-Type: application/json\r\n\r\n{}\r\n\
             --{BOUNDARY}\r\nContent-Disposition: form-data; name=\"UpdateFile\"; filename=\"{name}\"\r\n\
             Content-Type: application/octet-stream\r\n\r\n",
            form.parameters
        );
        let tail = format!("\r\n--{BOUNDARY}--\r\n").into_bytes();
        let bytes = file.size_hint().lower();
        let length = bytes + (head.len() + tail.len()) as u64;
        let (left, (gate, opened)) = (Arc::new(AtomicU64::new(bytes)), oneshot::channel());
        let mut request = request.map(|()| Parts {
            head: Some(head.into()),
            file,
            left: Arc::clone(&left),
            opened,
            tail,
        });
        let kind = HeaderValue::try_from(format!("multipart/form-data; boundary={BOUNDARY}"));
        let headers = request.headers_mut();
        headers.insert(header::CONTENT_TYPE, kind.expect("it is ASCII"));
        headers.insert(header::CONTENT_LENGTH, length.into());
        let stalled = stalled(Arc::clone(&left));
        let response = AbortOnDropHandle::new(tokio::spawn(async move {
            let _permit = permit;
            tokio::select! {
                biased;
                result = exchange(stream, request, BODY_BYTES_MAX) => result.map(|(response, _)| response),
                error = stalled => Err(error),
            }
        }));
        Self {
            bytes,
            left,
            gate,
            response,
        }
    }

    /// Returns the progress in percent; `None` when all but the last byte was sent, and the
    /// transfer only waits for `gate`.
    pub(super) fn percent(&self) -> Option<u64> {
        let left = self.left.load(Ordering::Relaxed);
        (left > 1).then(|| (self.bytes - left) * 100 / self.bytes)
    }
}

async fn stalled(left: Arc<AtomicU64>) -> ExchangeError {
    loop {
        let before = left.load(Ordering::Relaxed);
        tokio::time::sleep(STALL_MAX).await;
        if left.load(Ordering::Relaxed) == before {
            return ExchangeError::Closed(format!("no progress for {} s", STALL_MAX.as_secs()));
        }
    }
}

/// The body of the request.
struct Parts {
    head: Option<Bytes>,
    file: File,
    left: Arc<AtomicU64>,
    opened: oneshot::Receiver<()>,
    /// The bytes that are held back until the gate opens: the last byte of the file and the closing
    /// boundary.
    tail: Vec<u8>,
}

impl Body for Parts {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let piece = if let Some(head) = self.head.take() {
            head
        } else if self.tail.is_empty() {
            return Poll::Ready(None);
        } else if let Some(frame) = ready!(Pin::new(&mut self.file).poll_frame(cx)) {
            let mut piece = frame?.into_data().unwrap_or_default();
            if let Some(&last) = piece.last()
                && piece.len() as u64 == self.left.load(Ordering::Relaxed)
            {
                self.tail.insert(0, last);
                piece.truncate(piece.len() - 1);
            }
            self.left.fetch_sub(piece.len() as u64, Ordering::Relaxed);
            piece
        } else {
            ready!(Pin::new(&mut self.opened).poll(cx)).map_err(io::Error::other)?;
            self.left.store(0, Ordering::Relaxed);
            std::mem::take(&mut self.tail).into()
        };
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }
}
