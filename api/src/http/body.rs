//! The bodies of requests: how large they may be, how long they may take, and how their text is encoded.

use super::error::ApiError;
use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use std::error::Error;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Largest body of most requests (Ironic `[api]max_json_body_size`).
pub(crate) const BODY_BYTES_MAX: usize = 1 << 20;
/// Largest body of `PUT …/states/provision`, which may carry a config drive, and of an agent's inventory, with which it sends its
/// logs.
const LARGE_BODY_BYTES_MAX: usize = 64 << 20;
/// How many bodies above [`BODY_BYTES_MAX`] are read at once; together they take at most 256 MiB.
const LARGE_BODIES_MAX: usize = 4;
/// How long a client may take to send its body. A config drive of 64 MiB over 10 Mbit/s takes 54 s.
const BODY_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Reads bodies.
pub(crate) struct Bodies {
    large: Semaphore,
}

impl Default for Bodies {
    fn default() -> Self {
        Self {
            large: Semaphore::new(LARGE_BODIES_MAX),
        }
    }
}

impl Bodies {
    /// The body of a request, as UTF-8 if it says how it is encoded. `request` has the path that routes know.
    pub(crate) async fn read<B>(&self, request: &Parts, body: B) -> Result<Bytes, ApiError>
    where
        B: hyper::body::Body<Data = Bytes> + Send,
        B::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        if body.is_end_stream() {
            return Ok(Bytes::new());
        }
        let path = request.uri.path();
        let large_allowed = path.ends_with("/states/provision") || path == "/continue_inspection";
        let limit = if large_allowed {
            LARGE_BODY_BYTES_MAX
        } else {
            BODY_BYTES_MAX
        };
        let too_large = || {
            ApiError::guard(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("The request body is larger than {limit} bytes."),
            )
        };
        let size = body.size_hint();
        let fits = |bytes: u64, limit: usize| usize::try_from(bytes).is_ok_and(|n| n <= limit);
        if !fits(size.lower(), limit) {
            return Err(too_large());
        }
        let small = size
            .upper()
            .is_some_and(|upper| fits(upper, BODY_BYTES_MAX));
        let _permit = if large_allowed && !small {
            let busy =
                || ApiError::unavailable("Too many concurrent large requests; please retry.", 1);
            Some(self.large.try_acquire().map_err(|_| busy())?)
        } else {
            None
        };
        match timeout(
            BODY_READ_TIMEOUT,
            Box::pin(Limited::new(body, limit)).collect(),
        )
        .await
        {
            Ok(Ok(collected)) => decoded(collected.to_bytes()),
            Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large()),
            Ok(Err(_)) => Err(ApiError::bad("The request body could not be read.")),
            Err(_) => Err(ApiError::guard(
                StatusCode::REQUEST_TIMEOUT,
                "The request body did not arrive in time.",
            )),
        }
    }
}

/// The text after a byte-order mark, with which Windows begins its files: UTF-8 in the editor, UTF-16 in PowerShell.
fn decoded(body: Bytes) -> Result<Bytes, ApiError> {
    let unit: fn([u8; 2]) -> u16 = match &body[..] {
        [0xef, 0xbb, 0xbf, ..] => return Ok(body.slice(3..)),
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return Ok(body),
    };
    let (pairs, rest) = body[2..].as_chunks::<2>();
    let units = pairs.iter().map(|pair| unit(*pair));
    let text: Result<String, _> = char::decode_utf16(units).collect();
    let text = text.ok().filter(|_| rest.is_empty());
    let text = text.ok_or_else(|| ApiError::bad("The request body is not valid UTF-16."))?;
    Ok(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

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
        for broken in [&b"\xff\xfea"[..], b"\xff\xfe\x00\xd8"] {
            assert!(decoded(Bytes::from_static(broken)).is_err());
        }
        assert_eq!(decoded(Bytes::new()).expect("nothing"), "");
    }
}
