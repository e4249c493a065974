//! Gets tokens from the identity service (Keystone), caches them, and renews them before they
//! expire.
//!
//! A token's lifetime is the difference between its `expires_at` and `issued_at`. This module
//! counts that lifetime on the local clock, from the moment when it requested the token. So the
//! local clock is never compared with Keystone's clock.

use crate::auth::Method;
use crate::catalog::{self, Service};
use crate::http::{classify, refused, unavailable};
use crate::options::ComputeOptions;
use baton_http::Transport;
use baton_model::port::compute::{ComputeError, UnavailableCause};
use baton_model::secret::Secret;
use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long before its expiry a token is renewed. If a quarter of the token's lifetime is shorter
/// than this constant, that quarter is used instead.
const RENEW_BEFORE: Duration = Duration::from_secs(300);
/// The lifetime assumed for a token without valid timestamps; Keystone's default.
const LIFETIME_DEFAULT: Duration = Duration::from_secs(3600);

/// A token, and the endpoint of the service that it is for.
#[derive(Debug)]
pub(crate) struct Token {
    pub(crate) secret: Secret<String>,
    /// The URL of the service for which the token was requested.
    pub(crate) endpoint: String,
    /// The id of the project that it is scoped to.
    pub(crate) project: Option<String>,
    /// Whether the token's catalog shows that the region has no Nova.
    pub(crate) lacks_compute: bool,
    renew_at: Instant,
    ends_at: Instant,
}

#[derive(Deserialize)]
struct Body {
    token: Fields,
}

#[derive(Deserialize)]
struct Fields {
    #[serde(default)]
    expires_at: Option<String>,
    #[serde(default)]
    issued_at: Option<String>,
    #[serde(default)]
    project: Option<Project>,
    #[serde(default)]
    catalog: Vec<Service>,
}

#[derive(Deserialize)]
struct Project {
    id: String,
}

/// A client of the identity service, with the cached token.
pub(crate) struct Identity {
    url: String,
    method: Method,
    cached: Mutex<Option<Arc<Token>>>,
}

impl Identity {
    pub(crate) fn new(auth_url: &str, method: Method) -> Self {
        // As in keystoneauth, `auth_url` is accepted with or without the suffix `/v3`.
        let base = auth_url.trim_end_matches('/');
        let base = base.strip_suffix("/v3").unwrap_or(base);
        Self {
            url: format!("{base}/v3/auth/tokens"),
            method,
            cached: Mutex::new(None),
        }
    }

    /// Returns a valid token. If the token needs renewal, one caller requests a new one and the
    /// other callers wait for the result.
    pub(crate) async fn token(
        &self,
        http: &Transport,
        options: &ComputeOptions,
    ) -> Result<Arc<Token>, ComputeError> {
        let mut cached = self.cached.lock().await;
        let now = Instant::now();
        if let Some(token) = cached.as_ref().filter(|token| now < token.renew_at) {
            return Ok(token.clone());
        }
        match self.issue(http, options).await {
            Ok(token) => {
                let token = Arc::new(token);
                *cached = Some(token.clone());
                Ok(token)
            }
            // The old token remains usable until it expires.
            Err(error) => match cached.as_ref().filter(|token| now < token.ends_at) {
                Some(token) => {
                    tracing::warn!(%error, "could not renew the token for a service; retrying before it expires");
                    Ok(token.clone())
                }
                None => Err(error),
            },
        }
    }

    /// Removes the token `refused`, which the service has rejected, from the cache. Does nothing if
    /// a newer token has already replaced it.
    pub(crate) async fn invalidate(&self, refused: &Secret<String>) {
        let mut cached = self.cached.lock().await;
        if cached
            .as_ref()
            .is_some_and(|token| token.secret == *refused)
        {
            *cached = None;
        }
    }

    async fn issue(
        &self,
        http: &Transport,
        options: &ComputeOptions,
    ) -> Result<Token, ComputeError> {
        let requested_at = Instant::now();
        let request = Request::post(&self.url)
            .header("content-type", "application/json")
            .header("accept", "application/json")
            .body(Full::new(Bytes::from(self.method.body())))
            .map_err(|error| refused(0, format!("auth_url {}: {error}", self.url)))?;
        let reply = http
            .exchange(request)
            .await
            .map_err(|error| no_token(&self.url, &classify(&error, options).1))?;
        match reply.status {
            200..=299 => {}
            status @ (401 | 403 | 400 | 404) => {
                let message = crate::nova_response::error_message(&reply.body);
                let text = format!("no token from {}: HTTP {status} {message}", self.url);
                return Err(refused(status, text));
            }
            status => {
                let message = crate::nova_response::error_message(&reply.body);
                return Err(no_token(&self.url, &format!("HTTP {status} {message}")));
            }
        }
        let secret = reply
            .headers
            .get("x-subject-token")
            .and_then(|value| value.to_str().ok())
            .ok_or_else(|| no_token(&self.url, "the answer has no X-Subject-Token"))?;
        let body: Body = serde_json::from_slice(&reply.body)
            .map_err(|error| no_token(&self.url, &format!("the answer is no token: {error}")))?;
        let endpoint = match &options.login.endpoint_override {
            Some(endpoint) => endpoint.clone(),
            None => {
                catalog::endpoint(&body.token.catalog, options).map_err(|text| refused(0, text))?
            }
        };
        let valid_for = lifetime(&body.token);
        Ok(Token {
            secret: Secret::new(secret.to_owned()),
            endpoint,
            project: body.token.project.map(|project| project.id),
            lacks_compute: catalog::lacks_compute(&body.token.catalog, options),
            renew_at: requested_at + valid_for.saturating_sub(RENEW_BEFORE.min(valid_for / 4)),
            ends_at: requested_at + valid_for,
        })
    }
}

fn lifetime(token: &Fields) -> Duration {
    let at = |text: &Option<String>| text.as_ref()?.parse::<jiff::Timestamp>().ok();
    let seconds = at(&token.expires_at)
        .zip(at(&token.issued_at))
        .map(|(end, start)| end.as_second().saturating_sub(start.as_second()));
    seconds
        .and_then(|seconds| u64::try_from(seconds).ok())
        .map_or(LIFETIME_DEFAULT, Duration::from_secs)
}

fn no_token(url: &str, reason: &str) -> ComputeError {
    unavailable(
        UnavailableCause::Identity,
        format!("no token from {url}: {reason}"),
    )
}
