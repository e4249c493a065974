//! [`Rest`]: JSON requests to Neutron and Cinder, and the decision whether a failure may be
//! retried.

use crate::http::refused;
use crate::identity::Token;
use crate::login::{ServiceLogin, no_access};
use baton_http::json_request;
use baton_model::machine::ProvisionError;
use hyper::Request;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::Semaphore;

/// Maximum number of characters of the service's message that are quoted in an error.
const MESSAGE_MAX: usize = 300;

/// Maximum number of in-flight requests from one conductor to one service: about as many as the
/// service has workers. When a whole rack is deployed, further requests wait in baton, because they
/// would time out if they waited in the service's own queue.
const REQUESTS_MAX: usize = 32;

/// The differences between the services.
pub(crate) struct Dialect {
    /// The service's name in error messages.
    pub(crate) name: &'static str,
    /// The version segment of the path, such as `v2.0`, which some catalogs omit.
    pub(crate) version: &'static str,
    /// The header `OpenStack-API-Version`.
    pub(crate) microversion: Option<&'static str>,
    /// The types of errors with HTTP 409 that can go away by themselves, and are therefore retried.
    /// Other conflicts are not retried.
    pub(crate) transient_conflicts: &'static [&'static str],
    /// Whether the service asks Nova before it deletes a resource, as Cinder does for attachments.
    /// The service skips that check if the request has a service token (`X-Service-Token`).
    pub(crate) asks_nova: bool,
    /// What the service's default policy demands of baton's user, for the error after HTTP 403.
    pub(crate) roles: &'static str,
}

/// A JSON client of Neutron or Cinder that limits the number of concurrent requests.
pub(crate) struct Rest {
    dialect: Dialect,
    login: ServiceLogin,
    permits: Semaphore,
}

/// Percent-encodes a user-supplied name or id for use in a URL.
pub(crate) fn escaped(word: &str) -> String {
    const OTHERS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    utf8_percent_encode(word, OTHERS).to_string()
}

/// Returns a JSON string, or the empty string for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Rest {
    pub(crate) fn new(dialect: Dialect, login: ServiceLogin) -> Self {
        let permits = Semaphore::new(REQUESTS_MAX);
        Self {
            dialect,
            login,
            permits,
        }
    }

    /// Sends a request, and returns the field `key` of the response.
    pub(crate) async fn call(
        &self,
        method: &str,
        path: &str,
        body: Value,
        key: &str,
    ) -> Result<Value, ProvisionError> {
        let response = self.exchange(method, path, body, false).await?;
        self.part(response.unwrap_or_default(), key)
    }

    /// Sends a `GET`, and returns the array in the field `key` of the response.
    pub(crate) async fn list(&self, path: &str, key: &str) -> Result<Vec<Value>, ProvisionError> {
        match self.call("GET", path, Value::Null, key).await? {
            Value::Array(all) => Ok(all),
            _ => Err(self.incomplete(key)),
        }
    }

    /// Sends a `GET`, and returns the field `key` of the response; `None` if the resource does not
    /// exist.
    pub(crate) async fn find(
        &self,
        path: &str,
        key: &str,
    ) -> Result<Option<Value>, ProvisionError> {
        let response = self.exchange("GET", path, Value::Null, true).await?;
        response.map(|body| self.part(body, key)).transpose()
    }

    /// Changes or deletes a resource. A resource that no longer exists is not an error.
    pub(crate) async fn call_if_exists(
        &self,
        method: &str,
        path: &str,
        body: Value,
    ) -> Result<(), ProvisionError> {
        self.exchange(method, path, body, true).await.map(drop)
    }

    fn part(&self, mut response: Value, key: &str) -> Result<Value, ProvisionError> {
        response
            .get_mut(key)
            .map(Value::take)
            .ok_or_else(|| self.incomplete(key))
    }

    /// Returns the error for a response that lacks the field `key`, such as a truncated document or
    /// an HTML page from a proxy. Such a response must not be mistaken for an empty result. The
    /// request can be retried.
    fn incomplete(&self, key: &str) -> ProvisionError {
        ProvisionError::transient(format!(
            "{} sent an incomplete answer, without `{key}`",
            self.dialect.name
        ))
    }

    /// Like [`Self::call`] with `POST`. Also returns whether the service may still be working on
    /// the request, because it has not responded, or only a proxy has.
    pub(crate) async fn create(
        &self,
        path: &str,
        body: Value,
        key: &str,
    ) -> (Result<Value, ProvisionError>, bool) {
        let response = self.send("POST", path, body).await;
        let is_open = match &response {
            Ok((status, _)) => matches!(status, 502 | 504),
            Err(error) => !error.is_final,
        };
        let document = response.and_then(|response| self.check("POST", path, response, false));
        let made = document.and_then(|document| self.part(document.unwrap_or_default(), key));
        (made, is_open)
    }

    async fn exchange(
        &self,
        method: &str,
        path: &str,
        body: Value,
        may_lack: bool,
    ) -> Result<Option<Value>, ProvisionError> {
        let response = self.send(method, path, body).await?;
        self.check(method, path, response, may_lack)
    }

    /// Returns the status and the body of the response.
    async fn send(
        &self,
        method: &str,
        path: &str,
        body: Value,
    ) -> Result<(u16, Value), ProvisionError> {
        let Dialect {
            name,
            version,
            microversion,
            asks_nova,
            ..
        } = self.dialect;
        let make = |token: Option<&Token>| {
            let base = self.login.endpoint(token).trim_end_matches('/');
            let url = if base.split('/').any(|part| part == version) {
                format!("{base}/{path}")
            } else {
                format!("{base}/{version}/{path}")
            };
            let mut request = Request::builder()
                .method(method)
                .uri(url)
                .header("accept", "application/json");
            if let Some(microversion) = microversion {
                request = request.header("openstack-api-version", microversion);
            }
            if let Some(token) = token {
                request = request.header("x-auth-token", token.secret.expose());
                // A service token makes Cinder skip its check with Nova, which would fail in a
                // region without Nova. If the region has Nova, send no service token: the check
                // protects the volumes of Nova's servers.
                if asks_nova && method == "DELETE" && token.lacks_compute {
                    request = request.header("x-service-token", token.secret.expose());
                }
            }
            json_request(request, &body).map_err(|error| refused(0, error.to_string()))
        };
        let _permit = self.permits.acquire().await;
        let response = self.login.send(make).await.map_err(no_access);
        let response = response
            .map_err(|no| ProvisionError::new(format!("{name}: {no}"), !no.is_transient))?;
        Ok((response.status, response.json().unwrap_or_default()))
    }

    /// Turns a refusal into an error.
    fn check(
        &self,
        method: &str,
        path: &str,
        (status, document): (u16, Value),
        may_lack: bool,
    ) -> Result<Option<Value>, ProvisionError> {
        let Dialect {
            name,
            transient_conflicts,
            roles,
            ..
        } = self.dialect;
        match status {
            200..=299 => Ok(Some(document)),
            // Only a 404 with a JSON body means that the resource does not exist. A 404 without
            // JSON is from a proxy that cannot find the service.
            404 if may_lack && document.is_object() => Ok(None),
            status => {
                // Both services put the message under a single key, which names the kind of error.
                let error = document.as_object().and_then(|all| all.values().next());
                let message = error.map_or("", |error| text(error.get("message").unwrap_or(error)));
                let message: String = message.chars().take(MESSAGE_MAX).collect();
                let kind = error.map_or("", |error| text(&error["type"]));
                let hint =
                    (status == 403).then(|| format!(" Check that baton's user has {roles}."));
                let hint = hint.unwrap_or_default();
                Err(ProvisionError {
                    text: format!(
                        "{name} refused {method} {path} with HTTP {status}: {message}{hint}"
                    )
                    .into(),
                    is_agent_gone: false,
                    is_final: match status {
                        409 => !transient_conflicts.contains(&kind),
                        408 | 429 => false,
                        _ => matches!(status, 400..=499 | 501),
                    },
                })
            }
        }
    }
}
