//! `Call`: the request data that handlers use. Extracting it also checks the route's policy and
//! minimum microversion.

use super::body::RequestBody;
use super::error::ApiError;
use super::identity::{Identity, forwarded_user};
use super::policy::{Access, Policy};
use super::query::{Arguments, Query, parse_json};
use super::route::Table;
use super::version::{MAX, TooOldResponse, Version, VersionGate};
use crate::options::ApiOptions;
use crate::options::USUAL_COMPUTE_USER;
use axum::extract::{FromRequestParts, MatchedPath, RawPathParams};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method};
use baton_model::ids::RequestId;
use baton_model::node::verdict::Initiator;
use baton_model::rollout::Guard;
use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::Arc;

/// The data about a request that is determined before the request is routed.
#[derive(Clone)]
pub(crate) struct RequestInfo {
    pub(crate) version: Version,
    pub(crate) request_id: HeaderValue,
    pub(crate) identity: Identity,
    pub(crate) base: Arc<str>,
    pub(crate) body: Arc<RequestBody>,
    pub(crate) table: Arc<Table>,
    pub(crate) policy: Policy,
    pub(crate) options: Arc<ApiOptions>,
}

/// A request that has been routed and authorized.
pub(crate) struct Call {
    pub(crate) method: Method,
    /// The negotiated microversion.
    pub(crate) version: Version,
    /// Scheme and authority of every link, without a trailing slash.
    pub(crate) base: Arc<str>,
    pub(crate) query: Query,
    /// The path below `/v1`, without a trailing slash.
    pub(crate) path: String,
    /// The body; see [`Call::is_body_deferred`].
    pub(crate) body: Bytes,
    source: Option<Arc<RequestBody>>,
    /// The user name, if known.
    pub(crate) user: Option<Box<str>>,
    /// Whether the request comes from Metal3's baremetal-operator.
    pub(crate) is_metal3: bool,
    /// Whether the caller is the user `nova`, or counts as that user because of its user agent.
    pub(crate) is_nova: bool,
    /// The caller's permissions.
    pub(crate) access: Access,
    /// Set if the request is part of a fleet operation, and has a precondition.
    pub(crate) guard: Option<Guard>,
    request_id: HeaderValue,
    params: Vec<String>,
}

impl Call {
    /// Returns who deletes a node, or ends its maintenance.
    pub(crate) const fn initiator(&self) -> Initiator {
        if self.is_metal3 {
            Initiator::Program
        } else {
            Initiator::Operator
        }
    }

    /// Creates the context of a request that a fleet operation makes for `node`. It has the newest
    /// microversion and no body.
    pub(crate) fn of_operation(
        method: Method,
        access: Access,
        user: Option<Box<str>>,
        ident: String,
        request_id: HeaderValue,
    ) -> Self {
        Self {
            method,
            version: Version(MAX),
            base: "".into(),
            query: Query::parse(None),
            path: String::new(),
            body: Bytes::new(),
            source: None,
            is_nova: user.as_deref() == Some(USUAL_COMPUTE_USER),
            user,
            is_metal3: false,
            access,
            guard: None,
            request_id,
            params: vec![ident],
        }
    }

    /// Returns a decoded variable segment of the path, by position. A missing segment is a bug in
    /// the route table; it is returned as an empty name, which matches no resource.
    pub(crate) fn segment(&self, at: usize) -> &str {
        self.params.get(at).map_or("", String::as_str)
    }

    /// Returns the request's id, which is passed on to the operation that the request starts.
    pub(crate) fn request_id(&self) -> RequestId {
        RequestId(self.request_id.to_str().unwrap_or_default().into())
    }

    /// Returns 406 if the request's microversion is older than the one that introduced a filter,
    /// value or verb that the request uses. `since` is the minor number of that microversion.
    pub(crate) fn require_version(&self, since: u16) -> Result<(), ApiError> {
        if self.version.has(since) {
            Ok(())
        } else {
            Err(ApiError::needs_version(since))
        }
    }

    /// The arguments of a PUT, from body and query.
    pub(crate) fn arguments(&self, known: &[&str]) -> Result<Arguments, ApiError> {
        Arguments::collect(&self.query, &self.body, known)
    }

    /// Returns the `self` and `bookmark` links for a path below `/v1`.
    pub(crate) fn links(&self, path: &str) -> Value {
        let base = &self.base;
        json!([
            {"href": format!("{base}/v1/{path}"), "rel": "self"},
            {"href": format!("{base}/{path}"), "rel": "bookmark"},
        ])
    }

    /// Whether reading the body is deferred because the body can be large. If so, `body` is empty
    /// until [`Call::read_body`] is called.
    pub(crate) fn is_body_deferred(&self) -> bool {
        self.source.as_ref().is_some_and(|body| body.is_deferred())
    }

    /// Reads a deferred body.
    pub(crate) async fn read_body(&mut self) -> Result<(), ApiError> {
        if let Some(source) = &self.source {
            source.read().await?;
            self.body = source.text();
        }
        Ok(())
    }

    /// The JSON body.
    pub(crate) fn json(&self) -> Result<Value, ApiError> {
        parse_json(&self.body)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Call {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let broken = || ApiError::internal("Internal server error.");
        let arrival: RequestInfo = parts.extensions.remove().ok_or_else(broken)?;
        let row = parts
            .extensions
            .get::<MatchedPath>()
            .and_then(|matched| arrival.table.find(&parts.method, matched.as_str()))
            .ok_or_else(broken)?;
        let access = Access::new(&arrival.policy, &arrival.identity, row.action)?;
        if let Some(gate) = row.gate {
            check_gate(arrival.version, gate)?;
        }
        let params = if row.path.contains('{') {
            RawPathParams::from_request_parts(parts, state)
                .await
                .map_err(|_| ApiError::bad("The path is not valid UTF-8."))?
                .iter()
                .map(|(_, value)| value.to_owned())
                .collect()
        } else {
            Vec::new()
        };
        let user = arrival.identity.user().or_else(|| forwarded_user(parts));
        // keystoneauth begins the user agent with the name of the program.
        let is_nova_compute = has_user_agent(parts, "nova-compute ");
        let compute_name = if is_nova_compute && arrival.options.compute_user.is_none() {
            Some(USUAL_COMPUTE_USER)
        } else {
            user.as_deref()
        };
        let access = access.of_compute(compute_name, &arrival.options);
        let is_nova = compute_name == Some(USUAL_COMPUTE_USER);
        Ok(Self {
            method: parts.method.clone(),
            version: arrival.version,
            base: arrival.base,
            query: Query::parse(parts.uri.query()),
            path: parts.uri.path().to_owned(),
            body: arrival.body.text(),
            source: Some(arrival.body),
            guard: None,
            user,
            // The baremetal-operator keeps the user agent of its client library. So does the
            // Terraform provider of metal3-community.
            is_metal3: has_user_agent(parts, "gophercloud/"),
            is_nova,
            access,
            request_id: arrival.request_id,
            params,
        })
    }
}

fn has_user_agent(parts: &Parts, prefix: &str) -> bool {
    let agent = parts.headers.get("user-agent");
    agent.is_some_and(|agent| agent.as_bytes().starts_with(prefix.as_bytes()))
}

fn check_gate(version: Version, gate: VersionGate) -> Result<(), ApiError> {
    if version.has(gate.since) {
        return Ok(());
    }
    Err(match gate.below {
        TooOldResponse::Missing => ApiError::not_found("Not Found"),
        TooOldResponse::MissingBecause(text) => ApiError::not_found(text),
        TooOldResponse::Refused => ApiError::no_method(),
        TooOldResponse::NotAcceptable => ApiError::needs_version(gate.since),
    })
}
