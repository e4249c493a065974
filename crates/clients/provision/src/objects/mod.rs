//! [`Container`]: a container in Swift or a folder in S3, for agent logs and config drives.
//!
//! baton only uploads objects and signs URLs for reading them. It never lists or deletes objects;
//! they expire in the store.

mod s3;
mod swift;

pub(crate) use swift::{Account, Swift};

use crate::web::{WebAddress, is_busy};
use baton_config::sections::S3Section;
use baton_model::env::Clock;
use baton_model::port::service::Service;
use bytes::Bytes;
use hyper::{Method, StatusCode};
use jiff::Timestamp;
use rustls::ClientConfig;
use s3::S3;
use std::sync::Arc;
use std::time::Duration;

/// Total timeout for all requests of one upload. An API client waits during the upload, and HTTP
/// proxies in front of the API time out after a minute. The largest config drive has about 90 MB in
/// base64, so its upload needs a speed of 3 MB/s to finish in time.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30);

/// The login at an OpenStack service, and the TLS configuration for it.
pub type ServiceLogin = (Arc<dyn Service>, ClientConfig);

/// A container in Swift or a folder in an S3 bucket.
pub(crate) enum Container {
    Swift(Swift),
    S3(S3),
}

impl Container {
    /// Returns a Swift container, which is created on first use.
    ///
    /// # Errors
    /// No login for Swift is configured.
    pub(crate) fn in_swift(login: Option<ServiceLogin>, name: &str) -> Result<Self, String> {
        let login = login.ok_or("baton has no login at Swift; set [swift]")?;
        Ok(Self::Swift(Swift::new(login, name)))
    }

    /// Returns a folder in the bucket of `[s3]`.
    ///
    /// # Errors
    /// The options are incomplete or invalid.
    pub(crate) fn in_s3(options: &S3Section, name: &str) -> Result<Self, String> {
        S3::new(options, name).map(Self::S3)
    }

    /// Stores an object. Swift deletes the object after `lifetime`, or never if `lifetime` is zero.
    /// S3 ignores `lifetime`; there the bucket's lifecycle rules decide.
    pub(crate) async fn put(
        &self,
        name: &str,
        content: Bytes,
        now: Timestamp,
        lifetime: Duration,
    ) -> Result<(), String> {
        match self {
            Self::Swift(swift) => in_time(swift.put(name, content, lifetime)).await,
            Self::S3(s3) => in_time(s3.put(name, content, now)).await,
        }
    }

    /// Stores an object, and returns a signed URL at which it can be read without a login during
    /// its `lifetime`.
    pub(crate) async fn share(
        &self,
        name: &str,
        content: Bytes,
        now: Timestamp,
        lifetime: Duration,
    ) -> Result<WebAddress, String> {
        match self {
            Self::Swift(swift) => {
                let until = (now + lifetime).as_second();
                in_time(swift.share(name, content, lifetime, until)).await
            }
            Self::S3(s3) => {
                let address = s3.presign(&Method::GET, name, now, lifetime)?;
                in_time(s3.put(name, content, now)).await?;
                Ok(address)
            }
        }
    }
}

/// Returns the advice for `status`. `section` is the configuration section of the store.
fn remedy(status: StatusCode, section: &str) -> String {
    if is_busy(status) {
        "try again later".to_owned()
    } else {
        format!("check [{section}]")
    }
}

fn in_time<T>(
    work: impl Future<Output = Result<T, String>>,
) -> impl Future<Output = Result<T, String>> {
    let work = tokio::time::timeout(UPLOAD_TIMEOUT, Box::pin(work));
    let seconds = UPLOAD_TIMEOUT.as_secs();
    async move {
        work.await
            .map_err(|_| format!("the object store did not answer within {seconds} s"))?
    }
}

/// Returns the wall-clock time, for use in object names and URL signatures.
pub(crate) fn now(clock: &dyn Clock) -> Timestamp {
    let millis = i64::try_from(clock.wall().0).unwrap_or_default();
    Timestamp::from_millisecond(millis).unwrap_or_default()
}
