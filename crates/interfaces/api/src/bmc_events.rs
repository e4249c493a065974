//! Receives the Redfish events that BMCs push, and passes them to the conductors of their nodes.
//! Only the path of a request counts: an event is a reason to read the power state, and no more.

use axum::response::{IntoResponse as _, Response};
use baton_model::ids::{NodeId, RequestId};
use baton_model::machine::EventRequest;
use baton_model::port::node::{NodeError, NodeGateway, NodeRequest};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use uuid::Uuid;

/// Maximum number of events on their way to other conductors. Only the conductor of a node knows
/// its token, so this bounds what strangers can put on the connections between conductors.
const IN_FLIGHT_MAX: usize = 16;

/// Time limit for passing an event on, and again for reading its body. A takeover is shorter.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How much of a body is read. DSP0266 limits an event to 1 MiB.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The receiver of one listener. Cheap to clone.
#[derive(Clone)]
pub(crate) struct BmcEvents {
    nodes: Arc<dyn NodeGateway>,
    in_flight: Arc<Semaphore>,
}

impl BmcEvents {
    pub(crate) fn new(nodes: Arc<dyn NodeGateway>) -> Self {
        let in_flight = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
        Self { nodes, in_flight }
    }

    /// Returns the node and the token, if the request is an event.
    pub(crate) fn address(request: &Request<Incoming>) -> Option<(NodeId, Uuid)> {
        EventRequest::parse_path(request.uri().path()).filter(|_| request.method() == Method::POST)
    }

    pub(crate) async fn receive(&self, (node, token): (NodeId, Uuid), body: Incoming) -> Response {
        let passed = timeout(TIMEOUT, async {
            let _permit = self.in_flight.acquire().await;
            let id = RequestId("event".into());
            let request = NodeRequest::Event(token);
            self.nodes.request(node, id, request).await
        });
        let status = match passed.await {
            Ok(Ok(_)) => StatusCode::OK,
            // After a few such responses, a BMC deletes the subscription.
            Ok(Err(NodeError::Refused(_))) => StatusCode::NOT_FOUND,
            Ok(Err(_)) | Err(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        // With an unread body the connection would be reset, and the BMC could miss the response.
        let mut body = Limited::new(body, BODY_BYTES_MAX);
        let discard = async { while let Some(Ok(_)) = body.frame().await {} };
        timeout(TIMEOUT, discard).await.ok();
        status.into_response()
    }
}
