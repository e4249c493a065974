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

/// Returns the message in an error response of baton's admin API or of the Bare Metal API. In the
/// latter, `error_message` can be a string that itself contains JSON.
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
