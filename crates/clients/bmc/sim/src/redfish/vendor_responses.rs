//! Applies a vendor's quirks to responses.

use super::message::{RedfishResponse, Request};
use super::quirks::RedfishQuirks;
use hyper::Method;
use serde_json::Value;

/// Returns a redirect if the vendor requires a trailing slash and the path has none. `POST`
/// requests are never redirected.
pub(super) fn redirect(quirks: &RedfishQuirks, request: &Request<'_>) -> Option<RedfishResponse> {
    let is_there = request.path.ends_with('/') || request.method == Method::POST;
    (quirks.slashes && !is_there).then(|| RedfishResponse {
        location: Some(format!("{}{}/", request.prefix, request.path)),
        ..RedfishResponse::empty(308)
    })
}

/// Rewrites a response in the vendor's format.
pub(super) fn apply_quirks(
    quirks: &RedfishQuirks,
    mut response: RedfishResponse,
) -> RedfishResponse {
    if (quirks.slashes || (quirks.one_message && response.status >= 400))
        && let Ok(mut body) = serde_json::from_slice::<Value>(&response.body)
    {
        if quirks.slashes {
            add_slashes(&mut body);
        }
        if quirks.one_message
            && let Some(messages) = body.pointer_mut("/error/@Message.ExtendedInfo")
            && let Some(first) = messages.get_mut(0)
        {
            *messages = first.take();
        }
        response.body = body.to_string().into_bytes();
    }
    response
}

/// Appends a slash to the path of every link.
fn add_slashes(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                match value {
                    Value::String(path) if key == "@odata.id" && !path.ends_with('/') => {
                        path.insert(path.find('#').unwrap_or(path.len()), '/');
                    }
                    other => add_slashes(other),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(add_slashes),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
