//! Finds out whether an address has a Redfish service, and which certificate it shows, without a
//! login. The service root must be readable without one (DSP0266 §Service root).

use super::conversation::Conversation;
use super::failure::{RETRY_AFTER_MIN, retry_after};
use super::pool::{Link, RepeatSafety};
use super::stream::Endpoint;
use super::{CallScope, RedfishClient, certificate, decode};
use baton_model::driver::redfish::{RedfishAuth, RedfishTarget, VerifyCa};
use baton_model::machine::BmcError;
use baton_model::port::machine::{Certificate, Service};
use baton_model::secret::Secret;
use hyper::{Method, StatusCode};
use std::sync::Arc;
use std::time::Duration;

impl RedfishClient {
    /// Reads the service root on a connection of its own, whatever certificate the BMC has.
    ///
    /// # Errors
    /// No Redfish service responds within `budget`.
    pub async fn detect(
        &self,
        target: &RedfishTarget,
        budget: Duration,
    ) -> Result<Service, BmcError> {
        let anonymous = Arc::new(RedfishTarget {
            username: None,
            password: Secret::default(),
            verify_ca: VerifyCa::Off,
            ..target.clone()
        });
        let mut link = Link::new(Arc::clone(&anonymous), Arc::default());
        let scope = CallScope::new(&anonymous, "read the service root", budget);
        let mut conversation = scope.conversation(&self.shared, &mut link);
        scope.within(|| Box::pin(conversation.detect(target))).await
    }
}

impl Conversation<'_> {
    /// `target` has the settings by which the certificate is judged.
    async fn detect(&mut self, target: &RedfishTarget) -> Result<Service, BmcError> {
        let stream = self.connect().await?;
        let chain = stream.certificates().to_vec();
        self.link.stream = Some(stream);
        let path = self.root_path()?;
        let response = loop {
            let read = self.fetch(&Method::GET, &path, &None, &None, RepeatSafety::Harmless);
            let response = read.await?;
            if !matches!(response.status.as_u16(), 429 | 503) {
                break response;
            }
            let pause = retry_after(&response.headers).unwrap_or(RETRY_AFTER_MIN);
            if !self.sleep_if_time_left(pause).await {
                return Err(self.busy(&response));
            }
        };
        let root = decode::resource(&response.body).unwrap_or_default();
        let is_confirmed = response.status.is_success()
            && (root["RedfishVersion"].is_string() || root["Systems"].is_object());
        if !is_confirmed && response.status != StatusCode::UNAUTHORIZED {
            let text = format!(
                "it has no Redfish service at {path} (HTTP {})",
                response.status
            );
            return Err(self.misconfigured(&text));
        }
        let certificate = match chain.first() {
            Some(own) => {
                let host = Endpoint::of(target).host;
                Some(Certificate {
                    sha256: certificate::fingerprint(own),
                    subject: certificate::subject(own),
                    is_trusted: self.shared.tls.accepts(target, host, &chain).await,
                })
            }
            None => None,
        };
        Ok(Service {
            is_confirmed,
            certificate,
            tries_two_logins: self.auth() == RedfishAuth::Auto
                && decode::link_at(&root, "/Links/Sessions").is_some(),
        })
    }
}
