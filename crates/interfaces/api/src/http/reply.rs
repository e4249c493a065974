//! Successful replies: a status, perhaps a `Location`, perhaps a JSON body.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use std::hash::{DefaultHasher, Hasher as _};

/// A handler's successful response.
pub(crate) struct Reply {
    status: StatusCode,
    location: Option<HeaderValue>,
    body: Option<Vec<u8>>,
}

impl Reply {
    /// 200 with a JSON text.
    pub(crate) const fn json(body: Vec<u8>) -> Self {
        Self {
            status: StatusCode::OK,
            location: None,
            body: Some(body),
        }
    }

    /// 200 with a small document, serialized by serde. Lists of nodes do not use this function:
    /// their JSON is written without serde.
    pub(crate) fn of(value: &impl Serialize) -> Self {
        // This crate's documents have only string keys, so serializing cannot fail; the fallback is
        // an empty object.
        Self::json(serde_json::to_vec(value).unwrap_or_else(|_| b"{}".to_vec()))
    }

    /// 201 with the new resource and its location.
    pub(crate) fn created(location: &str, body: Vec<u8>) -> Self {
        Self {
            status: StatusCode::CREATED,
            location: HeaderValue::from_str(location).ok(),
            body: Some(body),
        }
    }

    /// 202 without a body. Clients decide by `Content-Type` whether to parse one, so none is sent.
    pub(crate) fn accepted(location: Option<&str>) -> Self {
        Self {
            status: StatusCode::ACCEPTED,
            location: location.and_then(|location| HeaderValue::from_str(location).ok()),
            body: None,
        }
    }

    /// 204.
    pub(crate) fn done(location: Option<&str>) -> Self {
        Self {
            status: StatusCode::NO_CONTENT,
            ..Self::accepted(location)
        }
    }
}

impl IntoResponse for Reply {
    fn into_response(self) -> Response {
        let mut headers = HeaderMap::new();
        if let Some(body) = &self.body {
            let json = HeaderValue::from_static("application/json");
            headers.insert(header::CONTENT_TYPE, json);
            if let Some(tag) = etag(self.status, body) {
                headers.insert(header::ETAG, tag);
            }
        }
        if let Some(location) = self.location {
            headers.insert(header::LOCATION, location);
        }
        // Spare capacity would stay allocated for as long as a slow client reads.
        let mut body = self.body.unwrap_or_default();
        body.shrink_to_fit();
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = self.status;
        *response.headers_mut() = headers;
        response
    }
}

/// Largest body that gets an entity tag: any one object, and short lists. Hashing a list of a
/// thousand nodes would cost as much as sending it.
const TAGGED_BYTES_MAX: usize = 64 << 10;

/// The entity tag of a document: a digest of what is sent, so it is the same at every conductor.
/// Weak, as proxies may compress (RFC 9110 §8.8.3).
fn etag(status: StatusCode, body: &[u8]) -> Option<HeaderValue> {
    if status != StatusCode::OK || body.len() > TAGGED_BYTES_MAX {
        return None;
    }
    let mut hasher = DefaultHasher::new();
    hasher.write(body);
    HeaderValue::from_str(&format!("W/\"{:016x}\"", hasher.finish())).ok()
}

/// Whether a client that sent `If-None-Match` has this document already.
pub(crate) fn is_not_modified(wanted: Option<&HeaderValue>, response: &Response) -> bool {
    let text = |value: Option<&HeaderValue>| {
        value.and_then(|value| value.to_str().ok().map(str::to_owned))
    };
    match (text(wanted), text(response.headers().get(header::ETAG))) {
        (Some(wanted), Some(tag)) => {
            let bare = |tag: &str| tag.trim().trim_start_matches("W/").to_owned();
            wanted.trim() == "*" || wanted.split(',').any(|one| bare(one) == bare(&tag))
        }
        _ => false,
    }
}
