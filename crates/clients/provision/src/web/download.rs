//! [`Download`]: a download in progress. An interrupted transfer is resumed where it stopped, but
//! is never continued with data from a different file.

use super::{PAUSE_MIN, Web, WebAddress, WebError};
use crate::net::HttpResponse;
use baton_model::causes::with_causes;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::StatusCode;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of times that one download is resumed. A server restart causes one interruption,
/// and a bad network several.
const RESUMES_MAX: u32 = 5;

/// A file that is being read.
pub struct Download {
    pub(super) web: Web,
    pub(super) address: WebAddress,
    http: HttpResponse,
    /// The paths of the original URL and of each redirect.
    pub(crate) paths: Vec<String>,
    /// Size of the whole file, if the server reports it.
    pub(crate) length: Option<u64>,
    /// `ETag` or `Last-Modified`, which identifies the version of the file.
    pub(crate) version: Option<HeaderValue>,
    /// Whether the caller verifies a checksum. If so, the download is allowed to resume from
    /// another mirror with a different `ETag`, because the checksum would reveal a different file.
    has_checksum: bool,
    received: u64,
    resumes: u32,
    begun: Instant,
}

fn version(head: &HeaderMap) -> Option<&HeaderValue> {
    head.get(header::ETAG)
        .or_else(|| head.get(header::LAST_MODIFIED))
}

fn text(head: &HeaderMap, name: HeaderName) -> Option<&str> {
    head.get(name)?.to_str().ok()
}

impl Download {
    pub(super) fn new(
        web: Web,
        address: WebAddress,
        http: HttpResponse,
        paths: Vec<String>,
        has_checksum: bool,
    ) -> Self {
        let head = http.response.headers();
        Self {
            web,
            address,
            paths,
            length: text(head, header::CONTENT_LENGTH).and_then(|length| length.parse().ok()),
            version: version(head).cloned(),
            has_checksum,
            http,
            received: 0,
            resumes: 0,
            begun: Instant::now(),
        }
    }

    /// Waits for `other`. That time does not count against the speed of the download.
    pub(crate) async fn pause_for<T>(&mut self, other: impl Future<Output = T>) -> T {
        let paused = Instant::now();
        let result = other.await;
        self.begun += paused.elapsed();
        result
    }

    /// Appends the next chunk to `all`, and returns whether there was one. A file of more than
    /// `bytes_max` is an error.
    pub(crate) async fn append_to(
        &mut self,
        all: &mut BytesMut,
        bytes_max: usize,
    ) -> Result<bool, WebError> {
        let Some(chunk) = self.next().await? else {
            return Ok(false);
        };
        if all.len() + chunk.len() > bytes_max {
            let reason = format!("it has more than {bytes_max} bytes");
            return Err(WebError::new(&self.address, &reason));
        }
        all.extend_from_slice(&chunk);
        Ok(true)
    }

    /// Returns the next chunk of the file, or `None` at its end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, WebError> {
        loop {
            let (now, options) = (Instant::now(), &self.web.options);
            let elapsed = now - self.begun;
            let expected = elapsed.as_secs_f64() * f64::from(options.speed_min);
            let is_slow = elapsed > options.silence_max && (self.received as f64) < expected;
            let limit = options.duration_max + Duration::from_micros(self.received);
            if is_slow || elapsed >= limit {
                let seconds = elapsed.as_secs();
                let reason = format!(
                    "{} bytes came in {seconds} s, which is too slow",
                    self.received
                );
                return Err(WebError::new(&self.address, &reason));
            }
            let read_timeout = options.silence_max.min(limit - elapsed);
            let frame =
                tokio::time::timeout(read_timeout, self.http.response.body_mut().frame()).await;
            let reason = match frame {
                Ok(None) if self.length.is_none_or(|length| self.received >= length) => {
                    return Ok(None);
                }
                Ok(None) => "the connection ended too early".to_owned(),
                Ok(Some(Ok(frame))) => match frame.into_data() {
                    Ok(data) => {
                        self.received += data.len() as u64;
                        return Ok(Some(data));
                    }
                    Err(_trailers) => continue,
                },
                Ok(Some(Err(error))) => with_causes(&error),
                Err(_) => format!("nothing came for {} s", read_timeout.as_secs_f32()),
            };
            self.resume(&reason).await?;
        }
    }

    /// Resumes the download after the last received byte. `broken` describes the interruption.
    async fn resume(&mut self, broken: &str) -> Result<(), WebError> {
        let received = self.received;
        let broken = format!("the transfer broke off after {received} bytes ({broken})");
        if self.resumes >= RESUMES_MAX {
            return Err(WebError::new(&self.address, &broken));
        }
        self.resumes += 1;
        tracing::debug!(address = %self.address, received, error = broken, "continuing a transfer");
        tokio::time::sleep(PAUSE_MIN).await;
        let mut headers = HeaderMap::new();
        let range = HeaderValue::try_from(format!("bytes={received}-")).expect("digits");
        headers.insert(header::RANGE, range);
        // Weak validators are not allowed in `If-Range` (RFC 9110 §13.1.5).
        let version = self.version.as_ref().filter(|_| !self.has_checksum);
        if let Some(version) = version.filter(|version| !version.as_bytes().starts_with(b"W/")) {
            headers.insert(header::IF_RANGE, version.clone());
        }
        // Start again at the original URL and follow its redirects, because the previous redirect
        // target could be a signed URL that has expired.
        let (http, _) = self.web.get_with_retries(&self.address, &headers).await?;
        if !self.is_continued_by(&http) {
            let reason = format!(
                "{broken}, and the server cannot continue it, or has another file there now"
            );
            return Err(WebError::cut(&self.address, &reason));
        }
        self.http = http;
        Ok(())
    }

    /// Whether the response continues the same file at the right offset.
    fn is_continued_by(&self, http: &HttpResponse) -> bool {
        let head = http.response.headers();
        let part = text(head, header::CONTENT_RANGE).and_then(|range| {
            let (start, whole) = range.strip_prefix("bytes ")?.split_once('/')?;
            Some((start.split('-').next()?, whole))
        });
        let length = self.length.map(|length| length.to_string());
        let is_next = match (http.response.status(), part) {
            (StatusCode::PARTIAL_CONTENT, Some((start, whole))) => {
                let is_whole = |length: &String| whole == "*" || *length == whole;
                start == self.received.to_string() && length.as_ref().is_none_or(is_whole)
            }
            // Nothing has been received yet, so a complete response is also a valid continuation.
            (StatusCode::OK, _) => {
                self.received == 0 && text(head, header::CONTENT_LENGTH) == length.as_deref()
            }
            _ => false,
        };
        is_next && (self.has_checksum || version(head) == self.version.as_ref())
    }
}
