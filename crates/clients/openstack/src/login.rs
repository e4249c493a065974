//! [`ServiceLogin`]: a login at Keystone for one service, with its token.

use crate::http::{classify, transport, unavailable};
use crate::identity::{Identity, Token};
use crate::options::{ComputeOptions, OptionsError};
use baton_http::{HttpRequest, HttpResponse, Transport};
use baton_model::port::BoxFuture;
use baton_model::port::compute::ComputeError;
use baton_model::port::service::{Access, NoAccess, Service};
use baton_model::secret::Secret;
use std::sync::Arc;

/// What ends the wait for a response.
#[derive(Clone, Copy)]
pub(crate) enum Timeout {
    /// The option `timeout` of the service.
    Configured,
    /// The caller, who drops the future.
    ByCaller,
}

/// Sends authenticated requests to one OpenStack service, and manages the token for them.
pub struct ServiceLogin {
    options: ComputeOptions,
    http: Transport,
    identity: Option<Identity>,
}

impl ServiceLogin {
    /// Creates a login without opening a connection.
    ///
    /// # Errors
    /// A certificate or key file in the options cannot be used.
    pub fn new(options: ComputeOptions) -> Result<Self, OptionsError> {
        let http = transport(&options)?;
        let identity = options
            .auth
            .as_ref()
            .map(|(url, method)| Identity::new(url, method.clone()));
        Ok(Self {
            options,
            http,
            identity,
        })
    }

    /// Returns a valid token; `None` if the service needs no authentication.
    async fn token(&self) -> Result<Option<Arc<Token>>, ComputeError> {
        match &self.identity {
            Some(identity) => identity.token(&self.http, &self.options).await.map(Some),
            None => Ok(None),
        }
    }

    /// Sends the request that `make` builds, and retries once with a fresh token after a 401.
    /// `make` is called immediately before each attempt.
    pub(crate) async fn send(
        &self,
        make: impl Fn(Option<&Token>) -> Result<HttpRequest, ComputeError>,
    ) -> Result<HttpResponse, ComputeError> {
        self.send_with(Timeout::Configured, make).await
    }

    /// Like [`Self::send`], with a choice of the timeout.
    pub(crate) async fn send_with(
        &self,
        timeout: Timeout,
        make: impl Fn(Option<&Token>) -> Result<HttpRequest, ComputeError>,
    ) -> Result<HttpResponse, ComputeError> {
        let mut was_refused = false;
        loop {
            let token = self.token().await?;
            let request = make(token.as_deref())?;
            let response = match timeout {
                Timeout::Configured => self.http.exchange(request).await,
                Timeout::ByCaller => match self.http.start(request).await {
                    Ok(head) => self.http.read(head).await,
                    Err(error) => Err(error),
                },
            };
            let response = response.map_err(|error| {
                let (cause, reason) = classify(&error, &self.options);
                unavailable(cause, reason)
            })?;
            let (401, false, Some(token)) = (response.status, was_refused, &token) else {
                return Ok(response);
            };
            was_refused = true;
            self.invalidate(&token.secret).await;
        }
    }

    /// Returns the URL of the service.
    pub(crate) fn endpoint<'a>(&'a self, token: Option<&'a Token>) -> &'a str {
        let found = token.map(|token| token.endpoint.as_str());
        found
            .or(self.options.login.endpoint_override.as_deref())
            .unwrap_or_default()
    }

    /// Removes the token `refused`, which the service has rejected, from the cache.
    async fn invalidate(&self, refused: &Secret<String>) {
        if let Some(identity) = &self.identity {
            identity.invalidate(refused).await;
        }
    }
}

/// Converts a `ComputeError` to an error that suits any OpenStack service. Keeps only the reason,
/// because the full text of a `ComputeError` mentions Nova.
pub(crate) fn no_access(error: ComputeError) -> NoAccess {
    NoAccess {
        is_transient: matches!(error, ComputeError::Unavailable { .. }),
        text: match error {
            ComputeError::Unavailable { reason, .. } | ComputeError::Refused { reason, .. } => {
                reason
            }
            other => other.to_string().into(),
        },
    }
}

impl Service for ServiceLogin {
    fn access(&self, refused: Option<Access>) -> BoxFuture<'_, Result<Access, NoAccess>> {
        Box::pin(async move {
            if let Some(refused) = refused.and_then(|access| access.token) {
                let refused = Secret::new(refused.expose().to_string());
                self.invalidate(&refused).await;
            }
            let token = self.token().await.map_err(no_access)?;
            Ok(Access {
                url: self.endpoint(token.as_deref()).into(),
                project: token
                    .as_ref()
                    .and_then(|token| token.project.as_deref().map(Box::from)),
                token: token.map(|token| Secret::new(token.secret.expose().as_str().into())),
            })
        })
    }
}
