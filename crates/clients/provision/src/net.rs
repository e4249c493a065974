//! Sends one HTTP/1.1 request over a dedicated connection.
//!
//! There is no connection pool, because a deployment makes few requests: about ten to the deploy
//! agent, and one to an image server for each image.

use baton_model::causes::with_causes;
pub(crate) use baton_model::text::one_line as printable;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::task::AbortOnDropHandle;

/// The scheme, host and port of a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// Whether the scheme is `https`.
    pub(crate) tls: bool,
    /// Host name or IP address, without brackets.
    pub(crate) host: Box<str>,
    pub(crate) port: u16,
}

impl Endpoint {
    /// Returns `None` if `uri` is not an absolute `http` or `https` URL.
    pub(crate) fn of(uri: &Uri) -> Option<Self> {
        let tls = match uri.scheme_str()? {
            "https" => true,
            "http" => false,
            _ => return None,
        };
        let host = uri.host()?.trim_matches(['[', ']']);
        if host.is_empty() {
            return None;
        }
        Some(Self {
            tls,
            host: host.into(),
            port: uri.port_u16().unwrap_or(if tls { 443 } else { 80 }),
        })
    }
}

/// An open connection, with or without TLS.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// A response whose body has not been read yet. Dropping it closes the connection.
pub(crate) struct HttpResponse {
    pub(crate) response: Response<Incoming>,
    _connection: AbortOnDropHandle<()>,
}

/// Sends a request in origin form (path only, with a `Host` header) and waits for the response
/// headers.
pub(crate) async fn exchange(
    io: Box<dyn Duplex>,
    request: Request<Full<Bytes>>,
) -> Result<HttpResponse, hyper::Error> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(io)).await?;
    let connection = AbortOnDropHandle::new(tokio::spawn(async move {
        // Ignore a connection error here. The caller gets the same error when it reads the response
        // or its body.
        drop(connection.await);
    }));
    Ok(HttpResponse {
        response: sender.send_request(request).await?,
        _connection: connection,
    })
}

/// Why a body could not be read.
#[derive(Debug)]
pub(crate) enum BodyError {
    /// The body exceeds the size limit.
    TooLarge,
    /// The connection was closed, or the data was malformed.
    Broken(String),
}

impl HttpResponse {
    /// Reads the whole body, and fails if it has more than `bytes_max` bytes.
    pub(crate) async fn read(self, bytes_max: usize) -> Result<Bytes, BodyError> {
        let body = Limited::new(self.response.into_body(), bytes_max);
        match body.collect().await {
            Ok(body) => Ok(body.to_bytes()),
            Err(error) if error.is::<LengthLimitError>() => Err(BodyError::TooLarge),
            Err(error) => Err(BodyError::Broken(with_causes(error.as_ref()))),
        }
    }
}

/// The characters to percent-encode: all except the unreserved ones (RFC 3986 §2.3).
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Percent-encodes `text` as one component of a path or query.
pub(crate) fn escape(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takes_addresses_apart() {
        let of = |text: &str| Endpoint::of(&text.parse().expect("an address"));
        let endpoint = |tls, host: &str, port| {
            Some(Endpoint {
                tls,
                host: host.into(),
                port,
            })
        };
        assert_eq!(
            of("https://192.0.2.1:9999"),
            endpoint(true, "192.0.2.1", 9999)
        );
        assert_eq!(
            of("https://[fd00::1]:9999/x"),
            endpoint(true, "fd00::1", 9999)
        );
        assert_eq!(
            of("http://images.example/a?b"),
            endpoint(false, "images.example", 80)
        );
        assert_eq!(
            of("https://images.example"),
            endpoint(true, "images.example", 443)
        );
        for odd in ["/path", "images.example", "ftp://images.example/a"] {
            assert_eq!(of(odd), None, "{odd}");
        }
    }

    #[test]
    fn prints_foreign_words_on_one_line() {
        assert_eq!(printable(" a\r\n\tb\u{7}c  ", 10), "a b c");
        assert_eq!(printable("äöü", 2), "äö…");
    }
}
