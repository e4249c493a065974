//! Redfish requests and responses without sockets, and the JSON bodies that several resources
//! share.

use super::quirks::VendorErrorResponse;
use baton_model::env::Mono;
use hyper::Method;
use serde_json::{Value, json};
use std::net::SocketAddr;

/// The parts of an HTTP request that Redfish uses.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The method.
    pub method: &'a Method,
    /// The path before `/redfish` when many BMCs share a listener, such as `/bmc/7`; otherwise
    /// empty.
    pub prefix: &'a str,
    /// The path after the prefix, without a query.
    pub path: &'a str,
    /// The query, without the question mark.
    pub query: &'a str,
    /// `X-Auth-Token`.
    pub token: Option<&'a str>,
    /// `Authorization`.
    pub authorization: Option<&'a str>,
    /// `If-Match`.
    pub if_match: Option<&'a str>,
    /// `If-None-Match`.
    pub if_none_match: Option<&'a str>,
    /// The body.
    pub body: &'a [u8],
    /// The client's address.
    pub remote: Option<SocketAddr>,
}

impl Request<'_> {
    /// Returns the value of a query parameter.
    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        let mut all = self.query.split('&');
        all.find_map(|one| one.strip_prefix(name)?.strip_prefix('='))
    }

    /// Returns the body, or null if it is not JSON.
    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(self.body).unwrap_or_default()
    }
}

/// An HTTP response of a simulated Redfish service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RedfishResponse {
    /// The status.
    pub status: u16,
    /// JSON, or nothing.
    pub body: Vec<u8>,
    /// `ETag`.
    pub etag: Option<String>,
    /// `Location`.
    pub location: Option<String>,
    /// `X-Auth-Token`.
    pub token: Option<String>,
    /// `Retry-After` in seconds.
    pub retry_after_s: Option<u32>,
    /// `Allow`.
    pub allow: Option<&'static str>,
    /// Whether the body is a stream of server-sent events instead of `body`.
    pub is_stream: bool,
}

impl RedfishResponse {
    /// 200 with this body.
    pub(super) fn ok(body: Vec<u8>) -> Self {
        Self {
            status: 200,
            body,
            ..Self::default()
        }
    }

    pub(super) fn json(body: &Value) -> Self {
        Self::ok(body.to_string().into_bytes())
    }

    pub(super) fn with_etag(mut self, etag: String) -> Self {
        self.etag = Some(etag);
        self
    }

    /// A status without a body.
    pub(super) fn empty(status: u16) -> Self {
        Self {
            status,
            ..Self::default()
        }
    }

    /// 405 with the allowed methods.
    pub(super) fn method_not_allowed(allow: &'static str) -> Self {
        Self {
            allow: Some(allow),
            ..Self::error(
                405,
                "Base.1.8.OperationNotAllowed",
                "The HTTP method is not allowed on this resource.",
            )
        }
    }

    /// 404.
    pub(super) fn not_found(path: &str) -> Self {
        Self::error(
            404,
            "Base.1.8.ResourceMissingAtURI",
            &format!("The resource at the URI {path} was not found."),
        )
    }

    /// A Redfish error (DSP0266 "Error responses").
    pub(super) fn error(status: u16, id: &str, text: &str) -> Self {
        let body = json!({"error": {
            "code": "Base.1.8.GeneralError",
            "message": "A general error has occurred. See ExtendedInfo for more information.",
            "@Message.ExtendedInfo": [{
                "@odata.type": "#Message.v1_1_1.Message",
                "MessageId": id, "Message": text, "MessageArgs": [],
                "Severity": "Warning", "Resolution": "See the message.",
            }],
        }});
        Self {
            status,
            ..Self::json(&body)
        }
    }

    /// Returns a 400 response with the message `id` of the Base registry.
    pub(super) fn bad_request(id: &str, text: &str) -> Self {
        Self::error(400, &format!("Base.1.8.{id}"), text)
    }

    /// 400: the body is not a JSON object.
    pub(super) fn malformed() -> Self {
        let text = "The request body was not a JSON object.";
        Self::bad_request("MalformedJSON", text)
    }

    pub(super) fn missing_property(name: &str) -> Self {
        let text = format!("The property {name} is a required property.");
        Self::bad_request("PropertyMissing", &text)
    }

    pub(super) fn internal_error() -> Self {
        let text = "The request failed due to an internal service error. The service is still operational.";
        Self::error(500, "Base.1.8.InternalError", text)
    }

    /// 400: the resource has no such property.
    pub(super) fn unknown_property(name: &str) -> Self {
        let text =
            format!("The property {name} is not in the list of valid properties for the resource.");
        Self::bad_request("PropertyUnknown", &text)
    }

    /// 400: the property cannot have this value.
    pub(super) fn not_in_list(name: &str, value: &Value) -> Self {
        let text = format!(
            "The value {value} for the property {name} is not in the list of acceptable values."
        );
        Self::bad_request("PropertyValueNotInList", &text)
    }

    /// 412: the resource has changed since it was read.
    pub(super) fn outdated() -> Self {
        let text = "The ETag supplied did not match the ETag required to change this resource.";
        Self::error(412, "Base.1.8.PreconditionFailed", text)
    }

    /// A vendor's error.
    pub(super) fn vendor(error: VendorErrorResponse) -> Self {
        Self::error(error.status, error.id, error.text)
    }
}

/// Returns the BMC's date and time at `at`. Its clock begins on 1 January 2024.
pub(super) fn date(at: Mono) -> String {
    let seconds = i64::try_from(at.0 / 1000).unwrap_or_default();
    let date = jiff::Timestamp::from_second(1_704_067_200 + seconds);
    date.unwrap_or_default().to_string()
}

pub(super) fn only_get(request: &Request<'_>, body: impl FnOnce() -> Value) -> RedfishResponse {
    if request.method == Method::GET || request.method == Method::HEAD {
        RedfishResponse::json(&body())
    } else {
        RedfishResponse::method_not_allowed("GET, HEAD")
    }
}
