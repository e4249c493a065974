//! [`Served`]: a response body that is streamed from a reader and reports its progress.

use crate::file_calls;
use baton_model::port::BoxFuture;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use std::io::{self, Read};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// Size of one read. Each connection holds one such buffer.
const PIECE_BYTES: usize = 256 << 10;

/// Size of a chunk of a gzip stream. Before version 2.6, the agent's urllib3 unpacks all that one
/// read returns at once, and a read ends at a chunk. These 16 KiB hold at most 16 MiB of zeros.
const CHUNK_BYTES: usize = 16 << 10;

type Source = Box<dyn Read + Send>;

/// The body of a response.
pub struct Served {
    state: State,
    /// Bytes that are still to be sent.
    left: u64,
    sent: u64,
    /// What was read, and is not sent yet.
    buffer: Bytes,
    /// Whether the body has chunks instead of a `Content-Length`.
    is_chunked: bool,
    /// Called after each chunk of the body with the total number of bytes sent, and once more when
    /// the body is dropped.
    on_progress: Option<Box<dyn FnMut(u64, bool) + Send>>,
    /// Counts the transfer for as long as it runs.
    counted: Option<Arc<()>>,
}

enum State {
    Idle(Source),
    /// A read is in progress on a blocking thread.
    Reading(BoxFuture<'static, io::Result<(Source, Bytes)>>),
    Over,
}

impl Served {
    /// Creates a body from a short text.
    pub(super) fn text(text: impl Into<Bytes>) -> Self {
        let text = text.into();
        let left = text.len() as u64;
        Self::new(Box::new(io::Cursor::new(text)), left)
    }

    /// Creates a body from the first `bytes` bytes of `source`.
    pub(super) fn new(source: Source, bytes: u64) -> Self {
        Self {
            state: if bytes == 0 {
                State::Over
            } else {
                State::Idle(source)
            },
            left: bytes,
            sent: 0,
            buffer: Bytes::new(),
            is_chunked: false,
            on_progress: None,
            counted: None,
        }
    }

    /// Hides the length, so that the body is sent in small chunks.
    pub(super) fn chunked(mut self) -> Self {
        self.is_chunked = true;
        self
    }

    /// Keeps a clone until the transfer ends.
    pub(super) fn holding(mut self, counted: Option<Arc<()>>) -> Self {
        self.counted = counted;
        self
    }

    /// Sets a callback that gets the total bytes sent, and whether the transfer has ended.
    pub(super) fn with_progress(
        mut self,
        on_progress: impl FnMut(u64, bool) + Send + 'static,
    ) -> Self {
        self.on_progress = Some(Box::new(on_progress));
        self
    }
}

impl Body for Served {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        loop {
            if !self.buffer.is_empty() {
                let limit = if self.is_chunked {
                    CHUNK_BYTES
                } else {
                    PIECE_BYTES
                };
                let count = self.buffer.len().min(limit);
                return Poll::Ready(Some(Ok(Frame::data(self.buffer.split_to(count)))));
            }
            match std::mem::replace(&mut self.state, State::Over) {
                State::Over => return Poll::Ready(None),
                State::Idle(mut source) => {
                    let left = usize::try_from(self.left).unwrap_or(usize::MAX);
                    let wanted = PIECE_BYTES.min(left);
                    self.state = State::Reading(Box::pin(file_calls::IMAGES.run(move || {
                        let mut piece = vec![0; wanted];
                        let count = source.read(&mut piece)?;
                        piece.truncate(count);
                        Ok((source, piece.into()))
                    })));
                }
                State::Reading(mut reading) => {
                    let Poll::Ready(read) = reading.as_mut().poll(cx) else {
                        self.state = State::Reading(reading);
                        return Poll::Pending;
                    };
                    let (source, piece) = read?;
                    if piece.is_empty() {
                        return Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into())));
                    }
                    self.sent += piece.len() as u64;
                    self.left -= piece.len() as u64;
                    if self.left > 0 {
                        self.state = State::Idle(source);
                    }
                    let sent = self.sent;
                    if let Some(on_progress) = &mut self.on_progress {
                        on_progress(sent, false);
                    }
                    self.buffer = piece;
                }
            }
        }
    }

    fn size_hint(&self) -> SizeHint {
        if self.is_chunked {
            SizeHint::default()
        } else {
            SizeHint::with_exact(self.left)
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.state, State::Over) && self.buffer.is_empty()
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        let sent = self.sent;
        if let Some(on_progress) = &mut self.on_progress {
            on_progress(sent, true);
        }
    }
}
