//! [`Container`]: a place in an object store, Swift or S3, for logs of agents and for config drives.
//!
//! baton only writes there, and signs addresses for reading. It never lists or deletes: objects expire in the store.

mod refusal;
mod s3;
mod swift;

use crate::web::{Web, WebAddress};
use baton_config::sections::S3Section;
use baton_model::env::Clock;
use baton_model::port::service::Service;
use bytes::Bytes;
use hyper::Method;
use jiff::Timestamp;
use rustls::ClientConfig;
use s3::S3;
use std::sync::Arc;
use std::time::Duration;
use swift::Swift;

/// Time for one object with all its requests. A client of the API waits meanwhile, and proxies give up after a minute; the largest
/// config drive needs 3 MB/s.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30);

/// The login at a service of OpenStack, and how to trust that service.
pub type Trusted = (Arc<dyn Service>, ClientConfig);

/// See the module.
pub(crate) struct Container(Kind);

enum Kind {
    Swift(Swift),
    S3(S3),
}

impl Container {
    /// A container of Swift. It is created when it is needed.
    ///
    /// # Errors
    /// There is no login.
    pub(crate) fn in_swift(login: Option<Trusted>, name: &str) -> Result<Self, String> {
        let (service, tls) = login.ok_or("baton has no login at Swift; set [swift]")?;
        Ok(Self(Kind::Swift(Swift {
            service,
            web: Web::of_operator(tls),
            container: name.into(),
        })))
    }

    /// A folder in the bucket of `[s3]`.
    ///
    /// # Errors
    /// What is wrong with the options.
    pub(crate) fn in_s3(options: &S3Section, name: &str) -> Result<Self, String> {
        Ok(Self(Kind::S3(S3::new(options, name)?)))
    }

    /// Stores an object. Swift deletes it after `lifetime`, unless that is zero; in S3 the rules of the bucket decide.
    pub(crate) async fn put(
        &self,
        name: &str,
        content: Bytes,
        now: Timestamp,
        lifetime: Duration,
    ) -> Result<(), String> {
        match &self.0 {
            Kind::Swift(swift) => in_time(swift.put(name, content, lifetime)).await,
            Kind::S3(s3) => in_time(s3.put(name, content, now)).await,
        }
    }

    /// Stores an object, and gives the address at which it can be read without a login during its `lifetime`.
    pub(crate) async fn share(
        &self,
        name: &str,
        content: Bytes,
        now: Timestamp,
        lifetime: Duration,
    ) -> Result<WebAddress, String> {
        in_time(async {
            let address = match &self.0 {
                Kind::Swift(swift) => swift.temp_url(name, (now + lifetime).as_second()).await?,
                Kind::S3(s3) => s3.presign(&Method::GET, name, now, lifetime)?,
            };
            self.put(name, content, now, lifetime).await?;
            Ok(address)
        })
        .await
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

/// The time for names and signatures.
pub(crate) fn now(clock: &dyn Clock) -> Timestamp {
    let millis = i64::try_from(clock.wall().0).unwrap_or_default();
    Timestamp::from_millisecond(millis).unwrap_or_default()
}
