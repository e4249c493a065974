//! `PublicApi`: everything that happens to a request before and after routing: identity, version,
//! path normalization, response headers, log and metrics.

use super::body::{RequestBody, Unread};
use super::budget::{Account, Budget};
use super::call::RequestInfo;
use super::csrf::{name_of, refuse_foreign_page};
use super::error::ApiError;
use super::identity::{AuthStrategy, Identity, is_public};
use super::metrics::Metrics;
use super::policy::{Access, Policy};
use super::reply::is_not_modified;
use super::request_id;
use super::route::Table;
use super::version::{HEADER, HEADER_MAX, HEADER_MIN, MAX, MIN, Version};
use crate::audit::AuditedCall;
use crate::options::{ApiOptions, LiveOptions};
use axum::Router;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use baton_model::env::Env;
use baton_model::state::StateView;
use baton_model::url::Url;
use bytes::Bytes;
use prometheus_client::registry::Registry;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::time::Instant;
use tower::ServiceExt;

/// Marks the reply to a request that matched no route. If the path is outside `/v1`, such a reply
/// gets no version headers.
#[derive(Clone, Copy)]
pub(crate) struct NotRouted;

/// The path for load balancers.
pub(crate) const HEALTHCHECK: &str = "/healthcheck";

/// Marks a health check that arrives while the conductor shuts down.
#[derive(Clone, Copy)]
pub(crate) struct Stopping;

/// The Bare Metal v1 API of one conductor. Cheap to clone.
#[derive(Clone)]
pub struct PublicApi(Arc<Inner>);

struct Inner {
    router: Router,
    table: Arc<Table>,
    options: LiveOptions,
    env: Env,
    auth: AuthStrategy,
    state: StateView,
    policy: Policy,
    metrics: Metrics,
    budget: Budget,
    responses: Budget,
    is_stopping: AtomicBool,
}

impl PublicApi {
    /// Builds an API with the given routes. `PublicApi::new` calls this with the routes of the Bare
    /// Metal API.
    pub(crate) fn serving(
        (router, table): (Router, Table),
        options: LiveOptions,
        policy: Policy,
        env: Env,
        state: StateView,
    ) -> Self {
        let seed = std::array::from_fn(|_| env.entropy.next_u64());
        Self(Arc::new(Inner {
            router,
            table: Arc::new(table),
            auth: AuthStrategy::new(&options.get().auth, seed),
            responses: Budget::new(options.get().response_bytes_max),
            policy,
            options,
            env,
            state,
            metrics: Metrics::default(),
            budget: Budget::default(),
            is_stopping: AtomicBool::new(false),
        }))
    }

    /// Applies reloaded options. The authentication method and the `https` scheme of links are
    /// fixed when the API is built.
    pub fn set_options(&self, options: ApiOptions) {
        let auth = self.0.options.get().auth.clone();
        self.0.options.set(ApiOptions { auth, ..options });
    }

    /// Makes the health check fail from now on. All other requests are still served.
    pub fn set_stopping(&self) {
        self.0.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Returns the current options.
    pub(crate) fn options(&self) -> Arc<ApiOptions> {
        self.0.options.get()
    }

    /// Returns the options as they change with each reload.
    pub(crate) fn live_options(&self) -> LiveOptions {
        self.0.options.clone()
    }

    /// Returns the permissions of a caller for a route, by its pattern below `/v1`.
    pub(crate) fn access(
        &self,
        identity: &Identity,
        method: &Method,
        pattern: &str,
    ) -> Result<Access, ApiError> {
        let row = self
            .0
            .table
            .find(method, pattern)
            .ok_or_else(ApiError::no_method)?;
        Access::new(&self.0.policy, identity, row.action)
    }

    /// Registers the API's metrics.
    pub fn register_metrics(&self, registry: &mut Registry) {
        self.0.metrics.register(registry);
    }

    /// Whether a caller can be a user of a Keystone project (a tenant). Such users are not trusted
    /// to administer the cluster.
    pub(crate) fn has_projects(&self) -> bool {
        self.0.options.get().auth.has_projects()
    }

    /// Authenticates a request.
    pub(crate) async fn identify(&self, request: &Parts) -> Result<Identity, ApiError> {
        self.0
            .auth
            .identify(request, &self.0.state, self.0.env.clock.wall())
            .await
    }

    /// Returns the users of the `htpasswd` file, with their roles.
    pub(crate) async fn file_users(&self) -> Vec<(String, baton_admin_types::Role)> {
        match &self.0.auth {
            AuthStrategy::HttpBasic(users) => users.list().await,
            AuthStrategy::NoAuth | AuthStrategy::Keystone(_) => Vec::new(),
        }
    }

    /// Returns the access policy.
    pub(crate) fn policy(&self) -> &Policy {
        &self.0.policy
    }

    /// Handles one request. Errors are returned as responses.
    pub async fn handle<B>(&self, request: Request<B>) -> Response
    where
        B: hyper::body::Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        let started = Instant::now();
        let id = request_id::generate(&*self.0.env.entropy);
        let (mut parts, body) = request.into_parts();
        let body = Unread(Body::new(body));
        // As in Ironic, the health check needs neither a login nor a version.
        if parts.uri.path() == HEALTHCHECK {
            if self.0.is_stopping.load(Ordering::Relaxed) {
                parts.extensions.insert(Stopping);
            }
            return self.0.route(parts).await;
        }
        let method = parts.method.clone();
        let path = parts.uri.path().to_owned();
        let negotiated = Version::negotiate(&parts.headers);
        let if_none_match = parts
            .headers
            .get(header::IF_NONE_MATCH)
            .filter(|_| method == Method::GET)
            .cloned();
        let version = negotiated.as_ref().ok().copied();
        let omit_retry_after = fails_on_retry_after(&parts.headers);
        let mut audited = None;
        let result = match negotiated {
            Ok(version) => {
                self.0
                    .respond(parts, body, version, &id, &mut audited)
                    .await
            }
            // An authentication error takes precedence over a version error.
            Err(error) => self.identify(&parts).await.and_then(|_| Err(error.into())),
        };
        let mut response = result.unwrap_or_else(IntoResponse::into_response);
        if is_not_modified(if_none_match.as_ref(), &response) {
            let tag = response.headers_mut().remove(header::ETAG);
            response = StatusCode::NOT_MODIFIED.into_response();
            if let Some(tag) = tag {
                response.headers_mut().insert(header::ETAG, tag);
            }
        }
        if let Some(audited) = audited {
            response.extensions_mut().insert(audited);
        }
        let ours = is_versioned(&path) || response.extensions().get::<NotRouted>().is_none();
        let is_unavailable = response.status() == StatusCode::SERVICE_UNAVAILABLE;
        let headers = response.headers_mut();
        if is_unavailable || self.0.is_stopping.load(Ordering::Relaxed) {
            // A load balancer then gives the client's next request to another conductor.
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if ours {
            put_version_headers(headers, version);
        }
        if omit_retry_after {
            headers.remove(header::RETRY_AFTER);
        }
        headers.insert(request_id::HEADER, id.clone());
        headers.insert(request_id::HEADER_X, id.clone());
        let (status, elapsed) = (response.status(), started.elapsed());
        self.0.metrics.observe(&method, status, elapsed);
        let request_id = id.to_str().unwrap_or_default();
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        if status == StatusCode::INTERNAL_SERVER_ERROR {
            tracing::error!(request_id, %method, path, elapsed_ms, "request failed");
        } else {
            let status = status.as_u16();
            tracing::debug!(request_id, %method, path, status, elapsed_ms, "request answered");
        }
        response
    }
}

/// Whether the client is python-ironicclient. That client fails with a `TypeError` if an error
/// response other than 413 has a `Retry-After` header: its `common/apiclient/exceptions.py` passes
/// the value to constructors that do not take it. Without the header, the client retries 409 and
/// 503 on its own schedule.
fn fails_on_retry_after(headers: &HeaderMap) -> bool {
    headers
        .get(header::USER_AGENT)
        .is_some_and(|agent| agent.as_bytes().starts_with(b"python-ironicclient"))
}

impl Inner {
    async fn respond(
        &self,
        mut parts: Parts,
        body: Unread,
        version: Version,
        id: &HeaderValue,
        audited: &mut Option<AuditedCall>,
    ) -> Result<Response, ApiError> {
        // The admin endpoint may have authenticated the caller already.
        let identity = match parts.extensions.remove::<Identity>() {
            Some(identity) => identity,
            None => {
                self.auth
                    .identify(&parts, &self.state, self.env.clock.wall())
                    .await?
            }
        };
        let audited = audited.insert(AuditedCall {
            identity: identity.clone(),
            body: Bytes::new(),
        });
        if parts.method == Method::OPTIONS {
            return Ok(StatusCode::OK.into_response());
        }
        let is_root = parts.uri.path() == "/";
        if !is_root && !accepts_json(&parts.headers) {
            return Err(ApiError::no_media_type());
        }
        let base = self.base(&parts);
        let account = if is_public(parts.uri.path()) {
            Account::Anonymous
        } else {
            Account::Project(identity.project())
        };
        if let Some(uri) = normalise(&parts.uri, version) {
            parts.uri = uri;
        }
        // axum would serve HEAD from the GET routes; Ironic supports it only for version discovery.
        if parts.method == Method::HEAD && !matches!(parts.uri.path(), "/" | "/v1") {
            return Err(ApiError::no_method());
        }
        let public = Url::split(&base).host;
        refuse_foreign_page(&parts, &[name_of(&parts), public])?;
        let reservation = self.budget.reservation(account.clone());
        let body = Arc::new(RequestBody::new(parts.uri.path(), body, reservation)?);
        if !body.is_deferred() {
            body.read().await?;
        }
        parts.extensions.insert(RequestInfo {
            version,
            request_id: id.clone(),
            identity,
            base,
            body: Arc::clone(&body),
            table: Arc::clone(&self.table),
            policy: self.policy.clone(),
            options: self.options.get(),
        });
        let method = parts.method.clone();
        let response = self.route(parts).await;
        audited.body = body.text();
        self.responses.charge(account, &method, response).await
    }

    async fn route(&self, parts: Parts) -> Response {
        let request = Request::from_parts(parts, Body::empty());
        let Ok(response) = self.router.clone().oneshot(request).await;
        response
    }

    /// Returns the base URL for links in responses: the configured public endpoint, or else the
    /// scheme and host that the client used for this request.
    fn base(&self, parts: &Parts) -> Arc<str> {
        let options = self.options.get();
        if let Some(endpoint) = &options.public_endpoint {
            return endpoint.trim_end_matches('/').into();
        }
        let text = |name: &str| {
            let value = parts.headers.get(name)?.to_str().ok()?;
            // Each proxy appends a value to the header, so the first value is the one that the
            // client used.
            value.split(',').next().map(str::trim)
        };
        let forwarded = |name: &str| text(name).filter(|_| options.proxy_headers);
        let scheme = match forwarded("x-forwarded-proto") {
            Some("https") => "https",
            None if options.tls => "https",
            _ => "http",
        };
        let authority = forwarded("x-forwarded-host")
            .or_else(|| parts.uri.authority().map(|authority| authority.as_str()))
            .or_else(|| text("host"))
            .filter(|authority| is_authority(authority))
            .unwrap_or("localhost:6385");
        let prefix = forwarded("x-forwarded-prefix")
            .filter(|prefix| prefix.starts_with('/') && prefix.bytes().all(is_link_byte))
            .unwrap_or_default()
            .trim_end_matches('/');
        [scheme, "://", authority, prefix].concat().into()
    }
}

fn put_version_headers(headers: &mut HeaderMap, version: Option<Version>) {
    headers.insert(HEADER_MIN, Version(MIN).header());
    headers.insert(HEADER_MAX, Version(MAX).header());
    if let Some(version) = version {
        headers.insert(HEADER, version.header());
    }
}

fn is_versioned(path: &str) -> bool {
    path == "/" || path == "/v1" || path.starts_with("/v1/")
}

fn accepts_json(headers: &HeaderMap) -> bool {
    let mut values = headers.get_all(header::ACCEPT).iter().peekable();
    if values.peek().is_none() {
        return true;
    }
    values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .filter_map(|range| range.split(';').next())
        .any(|range| {
            let range = range.trim();
            range.is_empty() || matches!(range, "*/*" | "application/*" | "application/json")
        })
}

const fn is_link_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~' | b'/')
}

/// Whether the value of a `Host` header is safe to put into links: a name or address with an
/// optional port, and no character that could break out of a link.
fn is_authority(text: &str) -> bool {
    (1..=300).contains(&text.len())
        && text.bytes().all(|byte| {
            byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b':' | b'[' | b']')
        })
}

/// Normalizes a path for routing: removes `/v1`, a trailing slash and, for microversions below
/// 1.91, the suffix `.json`. Returns `None` if the path is unchanged.
fn normalise(uri: &Uri, version: Version) -> Option<Uri> {
    let original = uri.path();
    let mut path = original;
    if path.len() > 1 {
        path = path.strip_suffix('/').unwrap_or(path);
    }
    if let Some(below) = path
        .strip_prefix("/v1")
        .filter(|rest| rest.starts_with('/'))
    {
        path = below;
    }
    if !version.has(91)
        && let Some(bare) = path.strip_suffix(".json")
    {
        // `.json` can be part of a node's name, so it is not removed here. The node lookup tries
        // the name with and without the suffix.
        let is_node = bare
            .strip_prefix("/nodes/")
            .is_some_and(|name| !name.contains('/') && name != "detail" && name != "validate");
        if !is_node {
            path = bare;
        }
    }
    if path == original {
        return None;
    }
    let text = match uri.query() {
        Some(query) => [path, "?", query].concat(),
        None => path.to_owned(),
    };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(text).ok()?);
    Uri::from_parts(parts).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_have_one_form() {
        let path = |text: &'static str, version| {
            let uri = Uri::from_static(text);
            normalise(&uri, Version(version)).unwrap_or(uri).to_string()
        };
        assert_eq!(path("/", 1), "/");
        assert_eq!(path("/v1", 1), "/v1");
        assert_eq!(path("/v1/", 1), "/v1");
        assert_eq!(path("/v1/nodes/", 1), "/nodes");
        assert_eq!(path("/v1/nodes/?a=b", 1), "/nodes?a=b");
        assert_eq!(path("/nodes", 1), "/nodes");
        assert_eq!(path("/v1/nodes/a.json", 1), "/nodes/a.json");
        assert_eq!(path("/v1/nodes/a/states.json", 1), "/nodes/a/states");
        assert_eq!(path("/v1/nodes/a/states.json", 91), "/nodes/a/states.json");
        assert_eq!(path("/v2/nodes", 1), "/v2/nodes");
    }

    #[test]
    fn only_safe_authorities_reach_links() {
        assert!(is_authority("127.0.0.1:6385") && is_authority("[::1]:6385"));
        assert!(!is_authority("a\"b") && !is_authority("") && !is_authority("a/b"));
    }
}
