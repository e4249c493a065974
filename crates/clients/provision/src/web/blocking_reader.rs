//! Streams a download to a blocking thread, which consumes it through `Read`.

use super::{Download, WebError};
use crate::background;
use bytes::{Buf as _, Bytes};
use std::io::{self, Read};
use tokio::sync::mpsc;

/// Capacity of the channel, in pieces. A piece is the result of one read from the connection, and
/// has at most 512 KiB.
const PIECES: usize = 8;

/// The blocking reader of a download.
pub(crate) struct DownloadReader {
    /// `None` marks the end of the file. If the channel closes before that, the transfer has
    /// failed.
    pieces: mpsc::Receiver<Option<Bytes>>,
    piece: Bytes,
    is_over: bool,
}

impl Download {
    /// Runs `work` on its own thread with a reader of the file. An error of the transfer takes
    /// precedence over the result of `work`.
    pub(crate) async fn read_blocking<T, E>(
        mut self,
        work: impl FnOnce(DownloadReader) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<WebError> + Send + 'static,
    {
        let (sender, pieces) = mpsc::channel(PIECES);
        let reader = DownloadReader {
            pieces,
            piece: Bytes::new(),
            is_over: false,
        };
        let worker = background::run(move || work(reader));
        let feeding = async {
            // Move the sender into this block, so that the channel closes when the block ends.
            let sender = sender;
            loop {
                let piece = self.next().await?;
                let is_last = piece.is_none();
                // If the worker thread has dropped the receiver, `work` has failed. Stop without an
                // error, because the worker returns its own.
                if sender.send(piece).await.is_err() || is_last {
                    return Ok::<(), WebError>(());
                }
            }
        };
        let (fed, done) = tokio::join!(feeding, worker);
        fed?;
        done.unwrap_or_else(|error| Err(WebError::new(&self.address, &error.to_string()).into()))
    }
}

impl Read for DownloadReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() && !self.is_over {
            match self.pieces.blocking_recv() {
                Some(Some(piece)) => self.piece = piece,
                Some(None) => self.is_over = true,
                None => return Err(io::Error::other("the transfer was given up")),
            }
        }
        let count = out.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut out[..count]);
        Ok(count)
    }
}
