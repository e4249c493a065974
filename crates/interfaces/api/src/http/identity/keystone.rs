//! Validation of Keystone tokens.
//!
//! A validation request to Keystone contains the caller's token twice: as the subject to validate,
//! and as the credential of the request. Keystone lets every token validate itself, so baton needs
//! no Keystone account. Results are cached, so a revoked token can keep working for up to
//! `token_cache_time`.

use super::Person;
use crate::http::error::ApiError;
use axum::http::{HeaderValue, StatusCode};
use baton_config::sections::KeystoneSection;
use baton_config::tls;
use baton_http::Transport;
use baton_model::causes::with_causes;
use http_body_util::Full;
use hyper::Request;
use rustls::RootCertStore;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use std::collections::HashMap;
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// Maximum number of cached tokens. Each takes half a kilobyte.
const CACHED_MAX: usize = 10_000;
/// Maximum length of a token. Tokens that Keystone issues have 200 to 300 characters.
const TOKEN_BYTES_MAX: usize = 8 << 10;
/// Maximum size of Keystone's response. The response is requested without the service catalog.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Maximum number of concurrent validation requests from one conductor. Keystone takes about 20 ms
/// for each.
const CHECKS_AT_ONCE: usize = 16;
/// How long a caller waits for Keystone, including the time in the queue.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The user of each token and the expiry of the cache entry. Keyed by a digest, so that neither
/// memory nor a core dump holds a token.
type TokenCache = HashMap<[u8; 32], (Arc<Person>, Instant)>;

/// Checks tokens.
pub(crate) struct Keystone {
    url: Box<str>,
    /// The `WWW-Authenticate` value, which names where to get tokens.
    challenge: Box<str>,
    cache_time: Duration,
    client: Transport,
    cache: Mutex<TokenCache>,
    key: [u64; 4],
    checks: Semaphore,
}

#[derive(Deserialize)]
struct Body {
    token: Fields,
}

#[derive(Deserialize)]
struct Fields {
    user: User,
    domain: Option<Domain>,
    project: Option<Project>,
    system: Option<System>,
    #[serde(default)]
    roles: Vec<Role>,
    expires_at: Option<Box<str>>,
    is_admin_project: Option<bool>,
}

#[derive(Deserialize)]
struct Role {
    name: Box<str>,
}

#[derive(Deserialize)]
struct Domain {
    id: Box<str>,
}

#[derive(Deserialize)]
struct User {
    id: Box<str>,
    name: Box<str>,
    domain: Option<Domain>,
}

#[derive(Deserialize)]
struct Project {
    id: Box<str>,
    name: Box<str>,
    domain: Domain,
}

#[derive(Deserialize)]
struct System {
    #[serde(default)]
    all: bool,
}

impl Fields {
    fn person(self) -> Person {
        let (project_id, project_name, project_domain_id) = match self.project {
            Some(project) => (
                Some(project.id),
                Some(project.name),
                Some(project.domain.id),
            ),
            None => (None, None, None),
        };
        Person {
            user_id: Some(self.user.id),
            user_name: Some(self.user.name),
            user_domain_id: self.user.domain.map(|domain| domain.id),
            domain_id: self.domain.map(|domain| domain.id),
            project_id,
            project_name,
            project_domain_id,
            is_system: self.system.is_some_and(|system| system.all),
            // Keystone omits the field if no admin project is configured.
            is_outside_admin_project: self.is_admin_project == Some(false),
            roles: self.roles.into_iter().map(|role| role.name).collect(),
            has_power_role: false,
            is_project_user: false,
        }
    }
}

impl Keystone {
    pub(super) fn new(section: &KeystoneSection, key: [u64; 4]) -> Self {
        // `auth_url` is accepted with or without `/v3`, as elsewhere in OpenStack.
        let url = section.auth_url.as_deref().unwrap_or_default();
        let url = url.trim_end_matches('/');
        let url = url.strip_suffix("/v3").unwrap_or(url);
        let public = section.www_authenticate_uri.as_deref().unwrap_or(url);
        // The fallback is not expected to be used: with an unusable `cafile`, the startup has
        // already failed in `Certificates::load`.
        let trust = tls::client(section.cafile.as_deref(), section.insecure)
            .unwrap_or_else(|_| tls::trusting(RootCertStore::empty()));
        let tls = trust.with_no_client_auth();
        Self {
            url: format!("{url}/v3/auth/tokens?nocatalog").into(),
            challenge: format!("Keystone uri=\"{public}\"").into(),
            cache_time: section.token_cache_time,
            client: Transport::new(tls, None, VALIDATION_TIMEOUT, RESPONSE_BYTES_MAX),
            cache: Mutex::default(),
            key,
            checks: Semaphore::new(CHECKS_AT_ONCE),
        }
    }

    /// Returns the user of this token.
    ///
    /// # Errors
    /// 401 for an invalid or expired token, 503 while Keystone is unavailable.
    pub(super) async fn person(
        &self,
        token: Option<&HeaderValue>,
    ) -> Result<Arc<Person>, ApiError> {
        let token = token.filter(|token| token.len() <= TOKEN_BYTES_MAX && !token.is_empty());
        let token = token.ok_or_else(|| self.refusal())?;
        let mut digest = Sha256::new();
        for part in self.key {
            digest.update(part.to_be_bytes());
        }
        let digest = digest.chain_update(token.as_bytes()).finalize().into();
        let now = Instant::now();
        let found = self.lock().get(&digest).cloned();
        if let Some((person, _)) = found.filter(|(_, until)| now < *until) {
            return Ok(person);
        }
        let checked = timeout(VALIDATION_TIMEOUT, self.check(token)).await;
        let late = || format!("no response within {} s", VALIDATION_TIMEOUT.as_secs()).into();
        let token = match checked.unwrap_or_else(|_| Err(late())) {
            Ok(Some(token)) => token,
            Ok(None) => return Err(self.refusal()),
            Err(error) => {
                let error = with_causes(&*error);
                tracing::warn!(
                    url = &*self.url,
                    error,
                    "could not validate a token with Keystone"
                );
                let text =
                    "The token cannot be validated with Keystone at the moment; please retry.";
                return Err(ApiError::unavailable(text, 1));
            }
        };
        // A token is cached at most until it expires. If our clock is ahead of Keystone's, a valid
        // token can look expired; it is then validated again at each request.
        let end = token.expires_at.as_ref().and_then(|end| end.parse().ok());
        let left = end.map_or(self.cache_time, |end: jiff::Timestamp| {
            let left = end.duration_since(jiff::Timestamp::now());
            left.try_into().unwrap_or_default()
        });
        let person = Arc::new(token.person());
        let until = now + left.min(self.cache_time);
        let mut known = self.lock();
        if known.len() >= CACHED_MAX {
            known.retain(|_, (_, until)| now < *until);
        }
        let other = known.keys().next().copied();
        if let Some(other) = other.filter(|_| known.len() >= CACHED_MAX) {
            known.remove(&other);
        }
        known.insert(digest, (Arc::clone(&person), until));
        Ok(person)
    }

    /// Validates the token with Keystone; `None` if it is invalid.
    async fn check(
        &self,
        token: &HeaderValue,
    ) -> Result<Option<Fields>, Box<dyn Error + Send + Sync>> {
        let _turn = self.checks.acquire().await?;
        let mut token = token.clone();
        token.set_sensitive(true);
        let request = Request::get(&*self.url)
            .header("accept", "application/json")
            .header("x-auth-token", &token)
            .header("x-subject-token", &token)
            .body(Full::default())?;
        let response = self.client.start(request).await?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::UNAUTHORIZED | StatusCode::NOT_FOUND => return Ok(None),
            status => return Err(format!("it responded with {status}").into()),
        }
        let body: Body = serde_json::from_slice(&self.client.read(response).await?.body)?;
        Ok(Some(body.token))
    }

    fn refusal(&self) -> ApiError {
        let text = "The request you have made requires authentication.";
        let challenge = self.challenge.to_string();
        ApiError::basic_auth(StatusCode::UNAUTHORIZED, text).challenging(challenge)
    }

    fn lock(&self) -> MutexGuard<'_, TokenCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
