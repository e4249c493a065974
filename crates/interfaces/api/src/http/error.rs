//! Error responses in Ironic's formats. Most bodies have a wrapper: a JSON object whose
//! `error_message` is a string that itself contains JSON.

use super::out::Out;
use super::reply::Reply;
use super::version::VersionError;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use baton_model::command::Refusal;
use baton_model::ids::NodeId;
use baton_model::large::Unreadable;
use baton_model::node::edit::{RefusalKind, Refused};
use baton_model::port::cluster::ProposeError;
use baton_model::port::node::NodeError;
use std::borrow::Cow;

/// `Retry-After` in seconds when the cluster has no leader. An election takes about one second
/// (`docs/adr`), so the first retry mostly succeeds.
pub(crate) const RETRY_AFTER_S: u32 = 1;

/// Maximum length of an error text. A limit is needed because some errors quote the request, and a
/// response stays in memory until the client has read it. The longest normal text is a `last_error`
/// of 4,096 characters.
const TEXT_BYTES_MAX: usize = 32 << 10;

/// The shape of an error body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Shape {
    /// `faultcode`, `faultstring`, `debuginfo` inside the wrapper.
    Application,
    /// `code`, `title`, `description` inside the wrapper, as from Ironic's web framework.
    Framework,
    /// `faultcode`, `faultstring` without the wrapper, as from the checks that Ironic runs before
    /// the application, such as size limits.
    Bare,
    /// `message` and `code` under `error`, as from Ironic's basic authentication.
    Basic,
}

/// The error response to a refused or failed request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    pub(crate) text: Cow<'static, str>,
    kind: RefusalKind,
    shape: Shape,
    pub(crate) retry_after_s: Option<u32>,
    challenge: Option<Cow<'static, str>>,
}

impl ApiError {
    /// Creates an ordinary error, with the body format `Shape::Application`.
    pub(crate) fn new(status: StatusCode, text: impl Into<Cow<'static, str>>) -> Self {
        let mut text = text.into();
        if text.len() > TEXT_BYTES_MAX {
            let end = (0..=TEXT_BYTES_MAX).rfind(|end| text.is_char_boundary(*end));
            text = format!("{}…", &text[..end.unwrap_or(0)]).into();
        }
        Self {
            status,
            text,
            kind: RefusalKind::Other,
            shape: Shape::Application,
            retry_after_s: None,
            challenge: None,
        }
    }

    /// 400.
    pub(crate) fn bad(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    /// 404.
    pub(crate) fn not_found(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    /// 500: a bug in baton.
    pub(crate) fn internal(text: &'static str) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    }

    /// 500: the node's conductor sent a response of the wrong kind.
    pub(crate) fn unexpected_reply() -> Self {
        Self::internal("Internal error: unexpected reply from the node's conductor.")
    }

    pub(crate) fn missing(parameter: &str) -> Self {
        Self::bad(format!("Missing mandatory parameter: {parameter}"))
    }

    pub(crate) fn invalid_fields(names: &str) -> Self {
        Self::bad(format!("Field(s) \"{names}\" are not valid"))
    }

    fn shaped(mut self, shape: Shape) -> Self {
        self.shape = shape;
        self
    }

    /// 409.
    pub(crate) fn conflict(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::CONFLICT, text)
    }

    /// 406: the request's microversion does not have a field, filter, verb or value that the
    /// request uses.
    pub(crate) fn not_acceptable() -> Self {
        Self::new(StatusCode::NOT_ACCEPTABLE, "Request not acceptable.")
    }

    /// 406, naming the minimum required version.
    pub(crate) fn needs_version(since: u16) -> Self {
        Self::new(
            StatusCode::NOT_ACCEPTABLE,
            format!("Request not acceptable. The minimal required API version should be 1.{since}"),
        )
    }

    /// The 404 of Ironic's web framework when no route matches.
    pub(crate) fn no_route() -> Self {
        Self::not_found("The resource could not be found.").shaped(Shape::Framework)
    }

    /// The 405 of Ironic's web framework when the route has no such method.
    pub(crate) fn no_method() -> Self {
        let text = "The server could not comply with the request since the method is not allowed \
                    for this resource.";
        Self::new(StatusCode::METHOD_NOT_ALLOWED, text).shaped(Shape::Framework)
    }

    /// The 406 of Ironic's web framework: the client does not accept JSON.
    pub(crate) fn no_media_type() -> Self {
        let text = "The resource could not be generated that was acceptable to your browser: only \
                    application/json is available.";
        Self::new(StatusCode::NOT_ACCEPTABLE, text).shaped(Shape::Framework)
    }

    /// Creates an error of a check that runs before the application, such as a size limit.
    pub(crate) fn guard(status: StatusCode, text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(status, text).shaped(Shape::Bare)
    }

    /// An error of basic authentication.
    pub(crate) fn basic_auth(status: StatusCode, text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(status, text).shaped(Shape::Basic)
    }

    /// Adds a `WWW-Authenticate` challenge.
    pub(crate) fn challenging(mut self, challenge: impl Into<Cow<'static, str>>) -> Self {
        self.challenge = Some(challenge.into());
        self
    }

    /// Converts the cluster's refusal of a command on a node to an API error.
    pub(crate) fn refused(node: NodeId, refusal: Refusal) -> Self {
        match refusal {
            Refusal::Rule(refused) => refused.into(),
            Refusal::NoSuchNode => Refused::no_such_node(node).into(),
            Refusal::Locked { host } => Refused::locked(node, &host).into(),
            Refusal::Moved { .. } => Self::conflict(format!(
                "Node {node} was changed by another request; please retry."
            )),
            // Only commands that a conductor issues for itself can get these refusals. Commands
            // that come from API requests never do.
            Refusal::StaleToken { .. } | Refusal::SessionOver | Refusal::HostTaken => {
                Self::internal("Internal error: unexpected refusal.")
            }
        }
    }

    /// 503 with `Retry-After`.
    pub(crate) fn unavailable(text: impl Into<Cow<'static, str>>, retry_after_s: u32) -> Self {
        Self {
            retry_after_s: Some(retry_after_s),
            ..Self::new(StatusCode::SERVICE_UNAVAILABLE, text)
        }
    }

    fn body(&self) -> Vec<u8> {
        let mut inner = Out::with_capacity(self.text.len() + 80);
        let code = if self.status.is_server_error() {
            "Server"
        } else {
            "Client"
        };
        match self.shape {
            Shape::Application => {
                inner.raw("{\"faultcode\": \"").raw(code);
                inner.raw("\", \"faultstring\": ").str(&self.text);
                inner.raw(", \"debuginfo\": null}");
            }
            Shape::Framework => {
                inner.raw("{\"code\": ").raw(self.status.as_str());
                inner.raw(", \"title\": ");
                inner.str(self.status.canonical_reason().unwrap_or("Error"));
                inner.raw(", \"description\": ").str(&self.text).raw("}");
            }
            Shape::Basic => {
                inner.raw("{\"error\": {\"message\": ").str(&self.text);
                inner
                    .raw(", \"code\": ")
                    .raw(self.status.as_str())
                    .raw("}}");
                return inner.into_bytes();
            }
            Shape::Bare => {
                inner.raw("{\"faultcode\": \"").raw(code);
                inner.raw("\", \"faultstring\": ").str(&self.text).raw("}");
                return inner.into_bytes();
            }
        }
        let inner = inner.into_bytes();
        let mut outer = Out::with_capacity(inner.len() + 60);
        outer.raw("{\"error_message\": ");
        outer.str(&String::from_utf8_lossy(&inner)).raw("}");
        outer.into_bytes()
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = Reply::json(self.body()).into_response();
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.remove(header::ETAG);
        if let Some(seconds) = self.retry_after_s {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        let challenge = self.challenge.as_deref().map(HeaderValue::from_str);
        if let Some(Ok(challenge)) = challenge {
            headers.insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

impl From<Unreadable> for ApiError {
    fn from(error: Unreadable) -> Self {
        Refused::from(error).into()
    }
}

impl From<Refused> for ApiError {
    fn from(refused: Refused) -> Self {
        let status =
            StatusCode::from_u16(refused.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Self {
            kind: refused.kind,
            ..Self::new(status, refused.text.into_string())
        }
    }
}

impl From<ApiError> for Refused {
    fn from(error: ApiError) -> Self {
        Self {
            status: error.status.as_u16(),
            text: error.text.into(),
            kind: error.kind,
        }
    }
}

impl From<VersionError> for ApiError {
    fn from(error: VersionError) -> Self {
        Self::new(StatusCode::NOT_ACCEPTABLE, error.to_string())
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        let text = match &error {
            ProposeError::Unavailable { .. } => {
                format!("{error}. Nothing was changed; please retry.")
            }
            ProposeError::Unknown { .. } => {
                format!("{error}. Read the object again before repeating the request.")
            }
        };
        Self::unavailable(text, RETRY_AFTER_S)
    }
}

impl From<NodeError> for ApiError {
    fn from(error: NodeError) -> Self {
        match error {
            NodeError::Refused(refused) => refused.into(),
            NodeError::NotOwner(_) => Self::unavailable(
                "The node is moving to another conductor; please retry.",
                RETRY_AFTER_S,
            ),
            NodeError::Unavailable {
                reason,
                retry_after_s,
            } => Self::unavailable(reason.into_string(), retry_after_s),
            // Not 503, after which clients would repeat the request.
            NodeError::Unknown(_) => Self::new(
                StatusCode::GATEWAY_TIMEOUT,
                format!("{error}. Read the node again before repeating the request."),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversions_keep_the_kind_of_a_refusal() {
        let locked = ApiError::refused(NodeId::default(), Refusal::Locked { host: "one".into() });
        assert!(!Refused::from(ApiError::conflict(locked.text.clone())).is_locked());
        assert!(Refused::from(locked).is_locked());
    }

    #[test]
    fn bodies_carry_json_in_json() {
        let body = ApiError::from(Refused::no_such_node("a\"b")).body();
        assert_eq!(
            String::from_utf8(body).expect("UTF-8"),
            r#"{"error_message": "{\"faultcode\": \"Client\", \"faultstring\": \"Node a\\\"b could not be found.\", \"debuginfo\": null}"}"#
        );
        let bare = ApiError::guard(StatusCode::PAYLOAD_TOO_LARGE, "too big").body();
        assert_eq!(
            bare,
            br#"{"faultcode": "Client", "faultstring": "too big"}"#
        );
    }
}
