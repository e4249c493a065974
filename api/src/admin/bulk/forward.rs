//! A bulk action applies one action to many nodes. This module sends the request for each node to
//! the Bare Metal API of this process, with the credentials of the caller. So the same policy,
//! checks and audit logging apply as if the caller had sent each request directly. Rollouts send
//! their requests the same way.

use crate::audit::{AuditLog, AuditedCall};
use crate::cluster::{Emergency, Paced, node_tenancy};
use crate::http::identity::Identity;
use crate::http::policy::{Access, Action, Policy};
use crate::http::service::PublicApi;
use crate::http::version;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Request, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use baton_http::error_text;
use baton_model::ids::{NodeId, RequestId};
use baton_model::node::record::NodeRecord;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use serde_json::Value;
use std::sync::Arc;

/// An error response of the Bare Metal API.
pub(in crate::admin) struct Refusal {
    pub(in crate::admin) status: StatusCode,
    pub(in crate::admin) text: String,
}

/// Any other error is one that a retry does not mend.
impl From<String> for Refusal {
    fn from(text: String) -> Self {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        Self { status, text }
    }
}

/// Sends requests to the in-process Bare Metal API on behalf of the caller.
#[derive(Clone)]
pub(crate) struct Forwarder {
    api: PublicApi,
    /// The head of the caller's request, before it was routed.
    head: Arc<Parts>,
}

impl Forwarder {
    pub(crate) fn new(api: &PublicApi, head: &Parts) -> Self {
        let mut head = head.clone();
        for name in [
            header::CONTENT_LENGTH,
            header::ACCEPT,
            header::IF_NONE_MATCH,
        ] {
            head.headers.remove(name);
        }
        let latest = HeaderValue::from_static("latest");
        head.headers.insert(version::HEADER, latest);
        head.extensions.insert(Paced);
        Self {
            api: api.clone(),
            head: Arc::new(head),
        }
    }

    /// Creates a forwarder for the request of a rollout that has the id `request`. A rollout
    /// outlasts the credentials of `user`, who was authorized for all nodes when starting it.
    pub(in crate::admin) fn of_rollout(
        api: &PublicApi,
        user: Option<Box<str>>,
        request: RequestId,
        audit: Option<Arc<AuditLog>>,
    ) -> Self {
        let (mut head, ()) = Request::new(()).into_parts();
        head.extensions.insert(Identity::Admin(user));
        head.extensions.insert(request);
        if let Some(audit) = audit {
            head.extensions.insert(audit);
        }
        Self::new(api, &head)
    }

    pub(super) fn for_emergency(&self) -> Self {
        let mut marked = self.clone();
        Arc::make_mut(&mut marked.head).extensions.insert(Emergency);
        marked
    }

    async fn respond(&self, method: Method, path: &str, body: &Value) -> Response {
        let mut head = Parts::clone(&self.head);
        head.method = method;
        head.uri = path.parse().expect("paths consist of UUIDs and constants");
        let body = if body.is_null() {
            Bytes::new()
        } else {
            Bytes::from(body.to_string())
        };
        let request = Request::from_parts(head, Full::new(body));
        let log = self.head.extensions.get::<Arc<AuditLog>>();
        let line = log.and_then(|log| log.before(&request));
        let response = Box::pin(self.api.handle(request)).await;
        if let Some((log, line)) = log.zip(line) {
            log.after(line, &response);
        }
        response
    }

    pub(super) fn identity(&self) -> Identity {
        let identity = self.head.extensions.get().cloned();
        identity.unwrap_or(Identity::Anonymous)
    }

    /// Writes the result for one node to the audit log, if the Bare Metal API was not involved.
    pub(super) fn audit(&self, node: NodeId, status: StatusCode) {
        let request = Request::from_parts(Parts::clone(&self.head), ());
        if let Some(log) = self.head.extensions.get::<Arc<AuditLog>>()
            && let Some(mut line) = log.before(&request)
        {
            line.insert("node".to_owned(), node.to_string().into());
            let mut response = status.into_response();
            response.extensions_mut().insert(AuditedCall {
                identity: self.identity(),
                body: Bytes::new(),
            });
            log.after(line, &response);
        }
    }

    /// Whether the caller is authenticated and is allowed this action on this node.
    pub(super) fn may(&self, policy: &Policy, action: Action, node: &NodeRecord) -> bool {
        let identity = self.head.extensions.get::<Identity>();
        let access = identity.and_then(|identity| Access::new(policy, identity, action).ok());
        access.is_some_and(|access| access.check(|| node_tenancy(node)).is_ok())
    }

    /// Sends a request to `/v1/nodes/{node}/{path}`.
    pub(in crate::admin) async fn send(
        &self,
        method: Method,
        node: NodeId,
        path: &str,
        body: Value,
    ) -> Result<Value, Refusal> {
        let path = format!("/v1/nodes/{node}/{path}");
        self.request(method, &path, body).await
    }

    /// Sends a request. `path` must consist of constants and UUIDs.
    pub(in crate::admin) async fn request(
        &self,
        method: Method,
        path: &str,
        body: Value,
    ) -> Result<Value, Refusal> {
        let response = self.respond(method, path, &body).await;
        let status = response.status();
        let bytes = response.into_body().collect().await;
        let bytes = bytes.map(|all| all.to_bytes()).unwrap_or_default();
        let document = serde_json::from_slice(&bytes).unwrap_or_default();
        if status.is_success() {
            return Ok(document);
        }
        let text = error_text(&document).unwrap_or_else(|| status.to_string());
        Err(Refusal { status, text })
    }
}
