//! JSON bodies of requests and of error responses.

use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper::http::{self, request::Builder};
use serde_json::Value;

/// Completes a request with a JSON body. Null means no body.
///
/// # Errors
/// The method, the URL or a header is malformed.
pub fn json_request(head: Builder, body: &Value) -> http::Result<Request<Full<Bytes>>> {
    let text = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    head.header("content-type", "application/json")
        .body(Full::from(text))
}

/// The text of an error response of the admin endpoint or of the Bare Metal API, which may have it
/// as JSON within a string.
#[must_use]
pub fn error_text(response: &Value) -> Option<String> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let message = &response["error_message"];
    text(&response["error"])
        .or_else(|| text(&response["error"]["message"]))
        .or_else(|| text(&response["faultstring"]))
        .or_else(|| text(&message["faultstring"]))
        .or_else(|| {
            let inner: Value = serde_json::from_str(message.as_str()?).ok()?;
            text(&inner["faultstring"])
        })
}
