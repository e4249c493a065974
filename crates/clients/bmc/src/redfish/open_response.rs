//! An HTTP/1.1 response whose body is read while it arrives. Source: RFC 9112 §6.3, §7.1.
//!
//! It has no buffer while it waits. hyper would keep 16 KiB for each connection, which is more than
//! all else that a conductor has for a machine with an event stream.

use super::exchange::{ExchangeError, HEAD_BYTES_MAX};
use hyper::Request;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};

/// As in hyper.
const HEADERS_MAX: usize = 100;
/// An event has less than a kilobyte.
const READ_BYTES: usize = 4096;

pub(super) struct Head {
    pub(super) status: u16,
    /// In lower case.
    pub(super) content_type: String,
}

/// What the next bytes of the body are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Framing {
    UntilClosed,
    /// This many bytes of data, after which the body ends.
    Length(usize),
    /// The size of a chunk; this is the value of its digits so far.
    Size(Option<usize>),
    /// The rest of the line with this size.
    Extension(usize),
    /// This many bytes of a chunk, and then a line break.
    Chunk(usize),
}

const ENDED: Framing = Framing::Length(0);

impl Framing {
    /// Consumes one byte, and adds it to `data` if it is data. `None` if it is not allowed here.
    fn next(self, byte: u8, data: &mut Vec<u8>) -> Option<Self> {
        if let Self::UntilClosed | Self::Length(1..) | Self::Chunk(1..) = self {
            data.push(byte);
        }
        Some(match (self, byte) {
            (Self::Size(Some(0)) | Self::Extension(0), b'\n') => ENDED,
            (Self::Size(Some(size)) | Self::Extension(size), b'\n') => Self::Chunk(size),
            (Self::Size(Some(size)), b'\r' | b';' | b' ' | b'\t') => Self::Extension(size),
            (Self::Size(size), _) => {
                let digit = char::from(byte).to_digit(16)? as usize;
                Self::Size(Some(size.unwrap_or(0).checked_mul(16)? + digit))
            }
            (Self::UntilClosed | Self::Extension(_), _) | (Self::Chunk(0), b'\r') => self,
            (Self::Chunk(0), b'\n') => Self::Size(None),
            (Self::Chunk(left), _) => Self::Chunk(left.checked_sub(1)?),
            (Self::Length(left), _) => Self::Length(left.saturating_sub(1)),
        })
    }
}

/// Dropping it closes the connection.
pub(super) struct OpenResponse<S> {
    stream: S,
    framing: Framing,
    /// What has arrived together with the head.
    unread: Vec<u8>,
}

fn malformed(error: impl ToString) -> ExchangeError {
    ExchangeError::Malformed(error.to_string())
}

/// Removes the head from the beginning of `bytes`; `None` if it is not complete.
fn take_head(bytes: &mut Vec<u8>) -> Result<Option<(Head, Framing)>, ExchangeError> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(length) = response.parse(bytes).map_err(malformed)? else {
        return Ok(None);
    };
    let header = |name: &str| {
        let mut all = response.headers.iter();
        let found = all.rfind(|one| one.name.eq_ignore_ascii_case(name))?;
        Some(String::from_utf8_lossy(found.value).to_ascii_lowercase())
    };
    let framing = match (header("transfer-encoding"), header("content-length")) {
        (Some(codings), _) if codings.ends_with("chunked") => Framing::Size(None),
        (None, Some(text)) => {
            let length = text.parse();
            Framing::Length(length.map_err(|_| malformed("invalid Content-Length"))?)
        }
        _ => Framing::UntilClosed,
    };
    let head = Head {
        status: response.code.unwrap_or_default(),
        content_type: header("content-type").unwrap_or_default(),
    };
    *bytes = bytes.split_off(length);
    Ok(Some((head, framing)))
}

/// Returns the next bytes; none if the connection is closed.
async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    poll_fn(|cx| {
        let mut bytes = [0; READ_BYTES];
        let mut buffer = ReadBuf::new(&mut bytes);
        ready!(Pin::new(&mut *stream).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(buffer.filled().to_vec()))
    })
    .await
}

impl<S: AsyncRead + AsyncWrite + Unpin> OpenResponse<S> {
    /// Sends the path and the headers of `request`, and waits for the head of the response.
    pub(super) async fn get<B>(
        mut stream: S,
        request: Request<B>,
    ) -> Result<(Head, Self), ExchangeError> {
        let closed = |error: io::Error| ExchangeError::Closed(error.to_string());
        let mut sent = format!("GET {} HTTP/1.1\r\n", request.uri()).into_bytes();
        for (name, value) in request.headers() {
            sent.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
        }
        sent.extend(b"\r\n");
        stream.write_all(&sent).await.map_err(closed)?;
        stream.flush().await.map_err(closed)?;
        let (mut unread, mut received) = (Vec::new(), 0);
        while received < HEAD_BYTES_MAX {
            let bytes = read(&mut stream).await.map_err(closed)?;
            if bytes.is_empty() {
                return Err(ExchangeError::Closed("closed before a response".into()));
            }
            received += bytes.len();
            unread.extend(bytes);
            while let Some((head, framing)) = take_head(&mut unread)? {
                if head.status >= 200 {
                    let response = Self {
                        stream,
                        framing,
                        unread,
                    };
                    return Ok((head, response));
                }
            }
        }
        Err(malformed("the head of the response is too large"))
    }

    /// Returns the data of the next read, which may be empty; `None` at the end of the body or of
    /// the connection.
    pub(super) async fn chunk(&mut self) -> Result<Option<Vec<u8>>, ExchangeError> {
        let mut bytes = std::mem::take(&mut self.unread);
        if bytes.is_empty() && self.framing != ENDED {
            let next = read(&mut self.stream).await;
            bytes = next.map_err(|error| ExchangeError::Cut(error.to_string()))?;
        }
        let mut data = Vec::with_capacity(bytes.len());
        for &byte in &bytes {
            let next = self.framing.next(byte, &mut data);
            self.framing = next.ok_or_else(|| malformed("invalid chunked encoding"))?;
        }
        Ok((!bytes.is_empty()).then_some(data))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OK: &str = "HTTP/1.1 200 OK\r\n";
    const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: Chunked\r\n\r\n";

    /// Returns the body of a response that arrives in pieces of this size.
    async fn body(response: String, piece: usize) -> Result<String, ExchangeError> {
        let (near, mut far) = tokio::io::duplex(piece);
        tokio::spawn(async move { far.write_all(response.as_bytes()).await });
        let stream = tokio::io::join(near, tokio::io::sink());
        let (head, mut open) = OpenResponse::get(stream, Request::new(())).await?;
        assert_eq!(head.status, 200);
        let mut body = Vec::new();
        while let Some(data) = open.chunk().await? {
            body.extend(data);
        }
        Ok(String::from_utf8(body).unwrap())
    }

    #[tokio::test]
    async fn each_framing_gives_the_body_however_it_is_split() {
        for response in [
            format!("{OK}\r\ndata: 12345\r\n\n"),
            format!("HTTP/1.1 100 Continue\r\n\r\n{OK}\r\ndata: 12345\r\n\n"),
            format!("{OK}Content-Length: 14\r\n\r\ndata: 12345\r\n\nmore"),
            format!("{CHUNKED}0B;a=b\r\ndata: 12345\r\n3\r\n\r\n\n\r\n0\r\nA: b\r\n\r\n"),
        ] {
            for piece in 1..=response.len() {
                let found = body(response.clone(), piece).await;
                assert_eq!(found.unwrap(), "data: 12345\r\n\n", "{response}");
            }
        }
    }

    #[tokio::test]
    async fn malformed_and_endless_responses_are_errors() {
        for response in [
            "<html>".to_owned(),
            format!("{OK}Content-Length: -1\r\n\r\n"),
            format!("{OK}A: {}\r\n\r\n", "a".repeat(2 * HEAD_BYTES_MAX)),
            "HTTP/1.1 100 Continue\r\n\r\n".repeat(HEAD_BYTES_MAX),
            format!("{CHUNKED}\r\n"),
            format!("{CHUNKED}1\r\nab\r\n"),
            format!("{CHUNKED}10000000000000000\r\n"),
        ] {
            let found = body(response, READ_BYTES).await;
            assert!(
                matches!(found, Err(ExchangeError::Malformed(_))),
                "{found:?}"
            );
        }
    }
}
