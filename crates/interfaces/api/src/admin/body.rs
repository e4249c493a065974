//! Reads the body of a request to the admin endpoint.

use super::error::AdminError;
use crate::http::body::BODY_READ_TIMEOUT;
use crate::http::budget::Reservation;
use axum::http::StatusCode;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Body;

/// Reads at most `limit` bytes, and charges them to `reservation`.
pub(super) async fn read(
    body: impl Body<Data = Bytes> + Send,
    limit: usize,
    mut reservation: Reservation,
) -> Result<Bytes, AdminError> {
    let collect = async move {
        let (mut body, mut bytes) = (Box::pin(body), Vec::new());
        while let Some(frame) = body.frame().await {
            let frame =
                frame.map_err(|_| AdminError::bad("The request body could not be read."))?;
            bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            if bytes.len() > limit {
                let text = "The request body is too large.";
                return Err(AdminError::new(StatusCode::PAYLOAD_TOO_LARGE, text));
            }
            reservation.grow_to(bytes.capacity().min(limit))?;
        }
        Ok(reservation.attach(bytes.into()))
    };
    let late = |_| {
        AdminError::new(
            StatusCode::REQUEST_TIMEOUT,
            "The request body did not arrive in time.",
        )
    };
    tokio::time::timeout(BODY_READ_TIMEOUT, collect)
        .await
        .map_err(late)?
}
