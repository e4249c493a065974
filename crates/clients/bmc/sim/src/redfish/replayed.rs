//! Responds to Redfish requests from a transcript.

use super::message::{RedfishResponse, Request};
use super::{ROOT, RedfishService};
use crate::core::Core;
use crate::replay::has_effect;
use baton_model::env::Mono;
use baton_model::qualification::Check;
use baton_model::transcript;
use serde_json::Value;
use std::time::Duration;

impl RedfishService {
    /// Returns the response and its delay; `None` if the recorded BMC did not respond.
    pub(crate) fn replay(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
    ) -> Option<(RedfishResponse, Duration)> {
        let has_session = request
            .token
            .map(|token| self.sessions.touch(now, token).is_some());
        if has_session == Some(false) {
            return Some((self.handle(core, now, request), Duration::ZERO));
        }
        let path = format!("{}?{}", request.path, request.query);
        let wanted = transcript::Request::Redfish {
            method: request.method.to_string(),
            path: path.trim_end_matches('?').to_owned(),
            if_match: request.if_match.map(Into::into),
            body: request.json(),
        };
        let replay = core.replay.as_mut()?;
        self.subscriptions.is_enabled = Some(!replay.has_failed(Check::Events));
        let Some(exchange) = replay.exchange(now, wanted) else {
            return Some((self.simulate(core, now, request), Duration::ZERO));
        };
        if has_effect(&exchange) {
            let if_match = None;
            self.handle(
                core,
                now,
                &Request {
                    if_match,
                    ..*request
                },
            );
        }
        let mut recorded = exchange.response?;
        let mut header = |name| recorded.headers.remove(name);
        let response = RedfishResponse {
            etag: header("etag"),
            location: header("location"),
            retry_after_s: header("retry-after").and_then(|text| text.parse().ok()),
            body: match recorded.body {
                Value::Null => Vec::new(),
                Value::String(text) => text.into(),
                document => document.to_string().into(),
            },
            ..RedfishResponse::empty(recorded.status)
        };
        Some((response, Duration::from_millis(recorded.after_ms)))
    }

    /// Responds from the recorded resources, with a working event service.
    fn simulate(&mut self, core: &mut Core, now: Mono, request: &Request<'_>) -> RedfishResponse {
        let recorded = self.recorded.as_ref();
        let service = recorded.and_then(|one| one.get("/redfish/v1/EventService"));
        if service.is_some_and(|service| service["ServerSentEventUri"] == request.path) {
            self.subscriptions.publish(core, now);
            return self.subscriptions.stream();
        }
        let rest = request.path.trim_end_matches('/').strip_prefix(ROOT);
        let rest = rest.filter(|rest| rest.contains("/Subscriptions"));
        let response = rest.and_then(|rest| self.subscriptions.handle(core, now, request, rest));
        // The client can have an ETag from the transcript.
        let if_match = None;
        response.unwrap_or_else(|| {
            self.handle(
                core,
                now,
                &Request {
                    if_match,
                    ..*request
                },
            )
        })
    }
}
