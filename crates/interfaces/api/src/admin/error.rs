//! Errors of the admin endpoint: a status and `{"error": "<text>"}`.

use crate::http::error::ApiError;
use crate::http::reply::Reply;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use baton_admin_types::ErrorBody;
use baton_model::port::cluster::{ChangeError, ProposeError};
use baton_model::port::node::NodeError;

/// A refused or failed admin request.
#[derive(Debug)]
pub(crate) struct AdminError {
    pub(super) status: StatusCode,
    pub(super) text: String,
}

impl AdminError {
    pub(super) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self {
            status,
            text: text.into(),
        }
    }

    pub(super) fn bad(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    pub(super) fn not_found(text: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    pub(super) fn conflict(text: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, text)
    }

    /// Returns the error for a request that lacks what the listener adds for the Bare Metal API.
    pub(super) fn no_api() -> Self {
        let text = "This endpoint has no Bare Metal API.";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }

    /// Returns the error for an invalid `select` parameter.
    pub(super) fn of_select(reason: impl std::fmt::Display) -> Self {
        Self::bad(format!("select: {reason}"))
    }
}

/// Gives the errors of axum's extractors, which are plain text, the form of all other errors.
pub(super) async fn as_json(response: Response) -> Response {
    let (status, kind) = (
        response.status(),
        response.headers().get(header::CONTENT_TYPE),
    );
    if status.is_success() || !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/plain")) {
        return response;
    }
    let text = axum::body::to_bytes(response.into_body(), super::BODY_BYTES_MAX).await;
    AdminError::new(status, String::from_utf8_lossy(&text.unwrap_or_default())).into_response()
}

impl IntoResponse for AdminError {
    fn into_response(self) -> Response {
        let mut response = Reply::of(&ErrorBody { error: self.text }).into_response();
        *response.status_mut() = self.status;
        if self.status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"baton\"");
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

impl From<ApiError> for AdminError {
    fn from(error: ApiError) -> Self {
        Self::new(error.status, error.text)
    }
}

impl From<AdminError> for ApiError {
    fn from(error: AdminError) -> Self {
        Self::new(error.status, error.text)
    }
}

impl From<ProposeError> for AdminError {
    fn from(error: ProposeError) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
    }
}

impl From<ChangeError> for AdminError {
    fn from(error: ChangeError) -> Self {
        let status = match &error {
            ChangeError::Refused(_) => StatusCode::CONFLICT,
            ChangeError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}

impl From<NodeError> for AdminError {
    fn from(error: NodeError) -> Self {
        let status = match &error {
            NodeError::Refused(refused) => {
                StatusCode::from_u16(refused.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
            }
            NodeError::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
            NodeError::NotOwner(_) | NodeError::Unavailable { .. } => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        };
        Self::new(status, error.to_string())
    }
}
