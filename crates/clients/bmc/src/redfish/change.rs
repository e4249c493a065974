//! Changes resources with a conditional PATCH, and interprets the response. A "version" here is an
//! ETag. Sources: DSP0266 §ETags; sushy `connector.py`.
//!
//! Some BMCs reject the ETags that they sent themselves. So after a 412, a request with a weak ETag
//! is retried with the strong form of that ETag. As the last attempt, the request is sent without
//! `If-Match`.

use super::conversation::Conversation;
use super::exchange::HttpResponse;
use super::job_request::JobRequest;
use crate::vendor::Extensions;
use baton_model::machine::BmcError;
use bytes::Bytes;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, StatusCode, Uri};
use serde_json::Value;

/// Converts a weak ETag into a strong one (RFC 9110 §8.8.1); `None` if it is not weak.
fn strengthened(version: &HeaderValue) -> Option<HeaderValue> {
    let strong = version.to_str().ok()?.strip_prefix("W/")?;
    HeaderValue::from_str(strong).ok()
}

pub(super) fn version_in(headers: &HeaderMap) -> Option<HeaderValue> {
    headers
        .get(header::ETAG)
        .filter(|version| !version.is_empty())
        .cloned()
}

impl Conversation<'_> {
    /// Sends a PATCH with `version` in `If-Match`. After a 412, retries with the strong form of a
    /// weak ETag, and then without `If-Match`.
    pub(super) async fn change(
        &mut self,
        path: &Uri,
        version: Option<HeaderValue>,
        body: &Value,
    ) -> Result<HttpResponse, BmcError> {
        let strong = version.as_ref().and_then(strengthened);
        let mut tries = vec![version];
        if let [Some(_)] = tries.as_slice() {
            tries.extend(strong.map(Some));
            tries.push(None);
        }
        let body = Bytes::from(body.to_string());
        let last = tries.len().saturating_sub(1);
        for (at, version) in tries.into_iter().enumerate() {
            self.if_match = version;
            let response = self.request(&Method::PATCH, path, Some(body.clone())).await;
            self.if_match = None;
            let response = response?;
            if response.status != StatusCode::PRECONDITION_FAILED || at == last {
                return Ok(response);
            }
        }
        Err(self.garbled("it was asked nothing"))
    }

    pub(super) fn check_change(&self, response: &HttpResponse) -> Result<(), BmcError> {
        match response.status {
            status if status.is_success() => Ok(()),
            StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED => {
                Err(BmcError::Unsupported {
                    bmc: self.name(),
                    operation: self.scope.operation,
                    reason: self.error_text(response),
                })
            }
            _ => Err(self.unexpected(response)),
        }
    }

    pub(super) fn unsupported(&self, reason: &str) -> BmcError {
        BmcError::Unsupported {
            bmc: self.name(),
            operation: self.scope.operation,
            reason: self.clean(reason),
        }
    }

    /// Changes a resource that the caller has not read: reads it to get its ETag, sends the PATCH,
    /// and checks the response.
    pub(super) async fn change_unread(&mut self, path: &Uri, body: &Value) -> Result<(), BmcError> {
        let response = self.try_change(path, body).await?;
        self.check_change(&response)
    }

    /// Like `change_unread`, but returns the response of the PATCH for the caller to check.
    pub(super) async fn try_change(
        &mut self,
        path: &Uri,
        body: &Value,
    ) -> Result<HttpResponse, BmcError> {
        let version = version_in(&self.get(path).await?.headers);
        self.change(path, version, body).await
    }

    /// Sends the request that starts a job. Some iDRACs refuse a DELETE because of its only
    /// parameter, the apply time. Nothing has started then, so it is sent again without a body.
    pub(super) async fn send_job_request(
        &mut self,
        job: &JobRequest,
    ) -> Result<HttpResponse, BmcError> {
        let body = job.body.as_ref().map(|body| Bytes::from(body.to_string()));
        let response = self.request(&job.method, &job.target, body).await?;
        let text = String::from_utf8_lossy(&response.body);
        let is_apply_time_refused = job.method == Method::DELETE
            && !response.status.is_success()
            && text.contains("OperationApplyTime")
            && Extensions::all(|oem| &oem.apply_time_refused).any(|id| text.contains(id));
        if is_apply_time_refused {
            return self.request(&job.method, &job.target, None).await;
        }
        Ok(response)
    }

    /// Invokes an action.
    pub(super) async fn invoke(&mut self, target: &Uri, body: &Value) -> Result<(), BmcError> {
        let body = Bytes::from(body.to_string());
        let response = self.request(&Method::POST, target, Some(body)).await?;
        self.check_change(&response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_weak_version_becomes_a_strong_one() {
        let weak = HeaderValue::from_static("W/\"1-2\"");
        assert_eq!(
            strengthened(&weak),
            Some(HeaderValue::from_static("\"1-2\""))
        );
        assert_eq!(strengthened(&HeaderValue::from_static("\"1-2\"")), None);
    }
}
