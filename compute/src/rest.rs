//! [`Rest`]: requests with JSON to Neutron and Cinder, and whether to ask again after a failure.

use crate::identity::Token;
use crate::login::{ServiceLogin, no_access};
use baton_model::machine::AgentFailure;
use baton_model::port::compute::ComputeError;
use http_body_util::Full;
use hyper::Request;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::Semaphore;

/// Characters of the service's own words that fit an error.
const WORDS_MAX: usize = 300;

/// Requests of one conductor that are under way: about as many as the service has workers. A rack that is deployed at once waits here
/// and not there, where it would time out.
const REQUESTS_MAX: usize = 32;

/// What sets one service apart.
pub(crate) struct Dialect {
    /// For messages.
    pub(crate) name: &'static str,
    /// The part of the path that not all catalogs have, such as `v2.0`.
    pub(crate) version: &'static str,
    /// The header `OpenStack-API-Version`.
    pub(crate) microversion: Option<&'static str>,
    /// The types of errors with HTTP 409 that may go away by themselves. Other conflicts are final.
    pub(crate) transient_conflicts: &'static [&'static str],
    /// Whether the service asks Nova before it deletes, unless the request has a service token.
    pub(crate) asks_nova: bool,
}

/// See the module.
pub(crate) struct Rest {
    dialect: Dialect,
    login: ServiceLogin,
    room: Semaphore,
}

/// A name or an id that a user has given, as a part of a URL.
pub(crate) fn escaped(word: &str) -> String {
    const OTHERS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    utf8_percent_encode(word, OTHERS).to_string()
}

/// A text of an answer; empty if it is none.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Rest {
    pub(crate) fn new(dialect: Dialect, login: ServiceLogin) -> Self {
        let room = Semaphore::new(REQUESTS_MAX);
        Self {
            dialect,
            login,
            room,
        }
    }

    /// What the answer to a request has under `key`.
    pub(crate) async fn ask(
        &self,
        method: &str,
        path: &str,
        body: Value,
        key: &str,
    ) -> Result<Value, AgentFailure> {
        let told = self.exchange(method, path, body, false).await?;
        self.part(told.unwrap_or_default(), key)
    }

    /// What is listed under `key`.
    pub(crate) async fn list(&self, path: &str, key: &str) -> Result<Vec<Value>, AgentFailure> {
        match self.ask("GET", path, Value::Null, key).await? {
            Value::Array(all) => Ok(all),
            _ => Err(self.incomplete(key)),
        }
    }

    /// One thing; `None` if there is none of this path.
    pub(crate) async fn find(&self, path: &str, key: &str) -> Result<Option<Value>, AgentFailure> {
        let told = self.exchange("GET", path, Value::Null, true).await?;
        told.map(|told| self.part(told, key)).transpose()
    }

    /// Changes or deletes one thing, if it is still there.
    pub(crate) async fn tell(
        &self,
        method: &str,
        path: &str,
        body: Value,
    ) -> Result<(), AgentFailure> {
        self.exchange(method, path, body, true).await.map(drop)
    }

    fn part(&self, mut told: Value, key: &str) -> Result<Value, AgentFailure> {
        told.get_mut(key)
            .map(Value::take)
            .ok_or_else(|| self.incomplete(key))
    }

    /// Half a document, or the page of a proxy, must not pass for "there is nothing".
    fn incomplete(&self, key: &str) -> AgentFailure {
        AgentFailure::later(format!(
            "{} sent an incomplete answer, without `{key}`",
            self.dialect.name
        ))
    }

    async fn exchange(
        &self,
        method: &str,
        path: &str,
        body: Value,
        may_lack: bool,
    ) -> Result<Option<Value>, AgentFailure> {
        let Dialect {
            name,
            version,
            microversion,
            transient_conflicts,
            asks_nova,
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
                .header("accept", "application/json")
                .header("content-type", "application/json");
            if let Some(microversion) = microversion {
                request = request.header("openstack-api-version", microversion);
            }
            if let Some(token) = token {
                request = request.header("x-auth-token", token.secret.expose());
                // Where there is a Nova, its check stays: it protects the volumes of its servers.
                if asks_nova && method == "DELETE" && token.lacks_compute {
                    request = request.header("x-service-token", token.secret.expose());
                }
            }
            let body = if body.is_null() {
                String::new()
            } else {
                body.to_string()
            };
            request
                .body(Full::from(body))
                .map_err(|error| ComputeError::Refused {
                    code: 0,
                    reason: error.to_string().into(),
                })
        };
        let _turn = self.room.acquire().await;
        let answer = self.login.send(make).await.map_err(no_access);
        let answer = answer.map_err(|no| AgentFailure {
            text: format!("{name}: {no}").into(),
            is_final: !no.is_passing,
        })?;
        let told: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        match answer.status {
            200..=299 => Ok(Some(told)),
            // Without JSON, it is from a proxy that does not find the service.
            404 if may_lack && told.is_object() => Ok(None),
            status => {
                // Both put their words under one key, which names the kind of error.
                let error = told.as_object().and_then(|all| all.values().next());
                let why = error.map_or("", |error| text(error.get("message").unwrap_or(error)));
                let why: String = why.chars().take(WORDS_MAX).collect();
                let kind = error.map_or("", |error| text(&error["type"]));
                Err(AgentFailure {
                    text: format!("{name} refused {method} {path} with HTTP {status}: {why}")
                        .into(),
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
