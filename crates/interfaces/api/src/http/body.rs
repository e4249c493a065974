//! Request bodies: their size limits, their read timeout, and their text encoding.

use super::budget::Reservation;
use super::error::ApiError;
use super::query::too_complex;
use axum::body::Body;
use axum::http::StatusCode;
use baton_model::json::{Size, VALUE_BYTES, VALUES_MAX};
use baton_model::text::decode;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Body as _;
use std::borrow::Cow;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::time::timeout;

/// Largest body of most requests (Ironic `[api]max_json_body_size`).
pub(crate) const BODY_BYTES_MAX: usize = 1 << 20;
/// Size limit for two large kinds of body: that of `PUT …/states/provision`, which can carry a
/// config drive, and a deploy agent's inventory, which includes the agent's logs.
const LARGE_BODY_BYTES_MAX: usize = 64 << 20;
/// Maximum number of JSON values in an agent's inspection data. The limit is so high that no real
/// machine reaches it. A high limit is safe for two reasons. The data is parsed in parts. And if
/// the output of the agent's inspection collectors is too large, the inspection continues without
/// that output.
const INSPECTION_VALUES_MAX: usize = 10 * VALUES_MAX;
/// Timeout for receiving a body. A config drive of 64 MiB over 10 Mbit/s takes 54 s.
pub(crate) const BODY_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// A request body that is still being received. When this value is dropped, the rest of the body is
/// read and discarded. Most clients send the whole body before they read the response, and would
/// otherwise get a TCP reset instead of the response.
pub(super) struct Unread(pub(super) Body);

impl Drop for Unread {
    fn drop(&mut self) {
        if self.0.is_end_stream() {
            return;
        }
        let mut rest = Limited::new(std::mem::take(&mut self.0), 2 * LARGE_BODY_BYTES_MAX);
        let discard = async move { while let Some(Ok(_)) = rest.frame().await {} };
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(timeout(BODY_READ_TIMEOUT, discard));
        }
    }
}

/// The body of a request, read when it is first needed.
pub(crate) struct RequestBody {
    bytes_max: usize,
    values_max: usize,
    is_deferred: bool,
    unread: Mutex<Option<(Unread, Reservation)>>,
    text: OnceLock<Bytes>,
}

impl RequestBody {
    /// Creates the body for the normalized `path`. Fails if the declared size is too large for that
    /// path.
    pub(super) fn new(
        path: &str,
        body: Unread,
        reservation: Reservation,
    ) -> Result<Self, ApiError> {
        let is_provision = path.ends_with("/states/provision");
        let (bytes_max, values_max) = match path {
            "/continue_inspection" => (LARGE_BODY_BYTES_MAX, INSPECTION_VALUES_MAX),
            _ if is_provision => (LARGE_BODY_BYTES_MAX, VALUES_MAX),
            _ => (BODY_BYTES_MAX, VALUES_MAX),
        };
        let declared = body.0.size_hint();
        if declared.lower() > bytes_max as u64 {
            return Err(too_large(bytes_max));
        }
        let may_be_large = declared
            .upper()
            .is_none_or(|bytes| bytes > BODY_BYTES_MAX as u64);
        Ok(Self {
            bytes_max,
            values_max,
            is_deferred: is_provision && may_be_large,
            unread: Mutex::new((!body.0.is_end_stream()).then_some((body, reservation))),
            text: OnceLock::new(),
        })
    }

    /// Whether the handler reads the body itself, after authorizing the request. Other bodies are
    /// read before the handler runs.
    pub(crate) const fn is_deferred(&self) -> bool {
        self.is_deferred
    }

    /// Returns the body, or an empty body if it has not been read yet. A body with a byte-order
    /// mark is converted to UTF-8. The body counts against the memory budget for bodies until the
    /// last clone of the result is dropped.
    pub(crate) fn text(&self) -> Bytes {
        self.text.get().cloned().unwrap_or_default()
    }

    /// Reads the body, unless it was read already.
    pub(crate) async fn read(&self) -> Result<(), ApiError> {
        let unread = self
            .unread
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let Some((mut body, reservation)) = unread else {
            return Ok(());
        };
        let late = |_| {
            let text = "The request body did not arrive in time.";
            ApiError::guard(StatusCode::REQUEST_TIMEOUT, text)
        };
        let read = timeout(BODY_READ_TIMEOUT, self.collect(&mut body.0, reservation));
        let text = read.await.map_err(late)??;
        self.text.get_or_init(|| text);
        Ok(())
    }

    /// Reads the whole body. Memory is reserved only as the data arrives, so a stalled upload does
    /// not block memory that other requests need.
    async fn collect(
        &self,
        body: &mut Body,
        mut reservation: Reservation,
    ) -> Result<Bytes, ApiError> {
        let declared = body
            .size_hint()
            .upper()
            .and_then(|bytes| bytes.try_into().ok());
        let expected = declared.unwrap_or(self.bytes_max);
        let mut reserve = |bytes: usize, size: &Size| {
            if size.values > self.values_max {
                return Err(too_complex(size, self.values_max));
            }
            reservation.grow_to(bytes + size.values.min(VALUES_MAX) * VALUE_BYTES)
        };
        let (mut bytes, mut size) = (Vec::new(), Size::default());
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_| ApiError::bad("The request body could not be read."))?;
            let data = frame.into_data().unwrap_or_default();
            let length = bytes.len() + data.len();
            if length > self.bytes_max {
                return Err(too_large(self.bytes_max));
            }
            size.add(&data);
            let capacity = length.next_power_of_two().min(expected).max(length);
            reserve(capacity, &size)?;
            bytes.reserve_exact(capacity - bytes.len());
            bytes.extend_from_slice(&data);
        }
        let is_utf16 = matches!(bytes.first(), Some(0xfe | 0xff));
        let text = decoded(bytes.into())?;
        if is_utf16 {
            reserve(text.len(), &Size::of(&text))?;
        }
        Ok(reservation.attach(text))
    }
}

fn too_large(bytes_max: usize) -> ApiError {
    let text = format!("The request body is larger than {bytes_max} bytes.");
    ApiError::guard(StatusCode::PAYLOAD_TOO_LARGE, text)
}

/// Converts a body to UTF-8 without a byte order mark, because it can be a user's file.
fn decoded(body: Bytes) -> Result<Bytes, ApiError> {
    match decode(&body) {
        Ok(Cow::Borrowed(text)) => Ok(body.slice_ref(text.as_bytes())),
        Ok(Cow::Owned(text)) => Ok(text.into()),
        Err(error) => Err(ApiError::bad(format!(
            "The request body could not be read: {error}."
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::budget::{Account, Budget};

    #[tokio::test]
    async fn memory_stays_reserved_as_long_as_the_text_is_held() {
        let budget = Budget::default();
        let read = async || {
            let list = Unread(Body::from(format!("[{}0]", "0,".repeat(VALUES_MAX - 1))));
            let body = RequestBody::new("/nodes", list, budget.reservation(Account::Anonymous))?;
            body.read().await.map(|()| body.text())
        };
        let held = (read().await.expect("room"), read().await.expect("room"));
        assert_eq!(read().await.expect_err("no room").status, 503);
        drop(held);
        assert!(read().await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_body_has_as_much_time_as_any_other() {
        let (client, data) = tokio::sync::oneshot::channel::<Bytes>();
        drop(Unread(Body::from_stream(futures_util::stream::once(data))));
        tokio::time::sleep(Duration::from_secs(59)).await;
        assert!(!client.is_closed());
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(client.is_closed());
    }

    #[test]
    fn a_mark_says_how_text_is_encoded() {
        let text = "{\"name\": \"Käfig 𝄞\"}";
        let units = |to: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to).collect::<Vec<_>>();
        for body in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [b"\xff\xfe", &*units(u16::to_le_bytes)].concat(),
            [b"\xfe\xff", &*units(u16::to_be_bytes)].concat(),
        ] {
            assert_eq!(decoded(body.into()).expect("valid"), text);
        }
        for broken in [
            &b"\xff\xfea"[..],
            b"\xff\xfe\x00\xd8",
            b"\"K\xe4fig\"",
            b"{\0}\0",
        ] {
            let error = decoded(Bytes::from_static(broken)).expect_err("no text");
            assert_eq!(error.status, 400);
        }
        assert_eq!(decoded(Bytes::new()).expect("nothing"), "");
    }
}
