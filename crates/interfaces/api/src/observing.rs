//! The listeners of `baton observe`: they refuse requests for changes with the reason, and name the
//! mode in every response. The machines do not depend on this, but on the gate in `baton-bmc`.

use crate::admin::AdminError;
use crate::http::error::ApiError;
use crate::http::identity::token_of;
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use baton_admin_types::OBSERVING_HEADER;
use baton_model::secret::Secret;
use subtle::ConstantTimeEq as _;

const REFUSAL: &str = "This is `baton observe`, which only reads and changes nothing, and shows no raw \
                       Redfish resources. Send the request to the service that manages the machines.";

/// The `POST` routes below `/admin/v1/nodes/{node}` that only read from the BMC.
const READS: [&str; 3] = ["sync", "power/read", "firmware/read"];

/// Passes a request to `handler`. With `observer`, only reads pass, and the requests that have this
/// token.
pub(crate) async fn guard<B, A: Future<Output = Response>>(
    observer: Option<Secret<String>>,
    request: Request<B>,
    handler: impl FnOnce(Request<B>) -> A,
) -> Response {
    let mut response = match &observer {
        Some(token) if !is_allowed(token, &request) => {
            let refusal = ApiError::new(StatusCode::FORBIDDEN, REFUSAL);
            if request.uri().path().starts_with("/admin/") {
                AdminError::from(refusal).into_response()
            } else {
                refusal.into_response()
            }
        }
        _ => handler(request).await,
    };
    if observer.is_some() {
        let value = HeaderValue::from_static("true");
        response.headers_mut().insert(OBSERVING_HEADER, value);
    }
    response
}

fn is_allowed<B>(token: &Secret<String>, request: &Request<B>) -> bool {
    let of_node = request.uri().path().strip_prefix("/admin/v1/nodes/");
    let of_node = of_node.and_then(|rest| rest.split_once('/'));
    // Secrets in raw Redfish resources are not masked, and all users of the host can connect.
    let is_raw = of_node.is_some_and(|(_, action)| action == "redfish");
    (request.method().is_safe() && !is_raw)
        || of_node.is_some_and(|(_, action)| READS.contains(&action))
        || token_of(request.headers())
            .is_some_and(|shown| shown.ct_eq(token.expose().as_bytes()).into())
}
