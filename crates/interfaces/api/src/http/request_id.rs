//! The id of each request: `req-<uuid>`. It appears in two response headers and in logs, and is
//! attached to any operation on a node that the request starts.

use super::ident::random_uuid;
use axum::http::{HeaderName, HeaderValue};
use baton_model::env::Entropy;

/// The header that every reply carries.
pub(crate) const HEADER: HeaderName = HeaderName::from_static("openstack-request-id");
/// The same header under its alternative name.
pub(crate) const HEADER_X: HeaderName = HeaderName::from_static("x-openstack-request-id");

/// Generates a random request id.
pub(crate) fn generate(entropy: &dyn Entropy) -> HeaderValue {
    let mut buffer = *b"req-00000000-0000-0000-0000-000000000000";
    if let Some(tail) = buffer.get_mut(4..) {
        random_uuid(entropy).hyphenated().encode_lower(tail);
    }
    HeaderValue::from_bytes(&buffer).unwrap_or(HeaderValue::from_static("req-"))
}
