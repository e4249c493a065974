//! [`Swift`]: a container in OpenStack's object store (Object Storage API v1, and its middleware
//! `tempurl`).

use super::{ServiceLogin, remedy};
use crate::net::escape;
use crate::signing::{sign, sign_with_sha1};
use crate::web::{Web, WebAddress};
use baton_model::port::service::Service;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use hyper::{HeaderMap, Method, StatusCode};
use percent_encoding::percent_decode_str;
use std::sync::Arc;
use std::time::Duration;

/// An account in Swift. It has no `Debug`, because the key is a secret.
#[derive(Default)]
pub(crate) struct Account {
    /// The URL, which usually ends with `/v1/ACCOUNT`.
    pub(crate) url: String,
    /// The key for temporary URLs.
    pub(crate) key: Option<Vec<u8>>,
}

impl Account {
    fn key(&self) -> Result<&[u8], &'static str> {
        self.key.as_deref().ok_or(
            "the account in Swift has no key for temporary URLs; set one with `openstack object store account set --property \
             Temp-URL-Key=...`",
        )
    }

    /// Signs a URL at which an existing object can be read until `until`, in seconds of Unix time.
    ///
    /// Swift deprecates SHA-1 and can be configured to refuse it, while Ceph 16 accepts nothing
    /// else. So SHA-1 is used only if the store refuses SHA-256.
    pub(crate) async fn temp_url(
        &self,
        web: &Web,
        container: &str,
        name: &str,
        until: i64,
    ) -> Result<WebAddress, String> {
        let key = self.key()?;
        let object = below(&self.url, &[container, name])?;
        let path = object.path();
        // Sign only the path from `/v1/` on. A prefix before that belongs to a proxy, so Swift does
        // not see it when it verifies the signature.
        let path = percent_decode_str(&path[path.find("/v1/").unwrap_or(0)..]).decode_utf8_lossy();
        let text = format!("GET\n{until}\n{path}");
        let signed = |signature: Vec<u8>| {
            let signature = HEXLOWER.encode(&signature);
            WebAddress::parse(&format!(
                "{object}?temp_url_sig={signature}&temp_url_expires={until}"
            ))
        };
        let (sha256, sha1) = (
            signed(sign(key, &text))?,
            signed(sign_with_sha1(key, &text))?,
        );
        let needs_sha1 = is_refused(web, &sha256).await? && !is_refused(web, &sha1).await?;
        Ok(if needs_sha1 { sha1 } else { sha256 })
    }
}

/// Whether the store refuses the signature of a URL. A signature for `GET` also allows `HEAD`.
async fn is_refused(web: &Web, url: &WebAddress) -> Result<bool, String> {
    let sent = web.send_with_retries(Method::HEAD, url, Bytes::new()).await;
    let status = sent
        .map_err(|reason| format!("{url}: {reason}"))?
        .response
        .status();
    Ok(matches!(
        status,
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
    ))
}

pub(crate) struct Swift {
    service: Arc<dyn Service>,
    web: Web,
    container: Box<str>,
}

impl Swift {
    pub(crate) fn new((service, tls): ServiceLogin, container: &str) -> Self {
        Self {
            service,
            web: Web::of_operator(tls),
            container: container.into(),
        }
    }

    /// Stores an object. Swift deletes the object after `lifetime`, or never if `lifetime` is zero.
    pub(super) async fn put(
        &self,
        name: &str,
        content: Bytes,
        lifetime: Duration,
    ) -> Result<(), String> {
        // Create the container every time, because it may have been deleted. The request is
        // idempotent.
        self.send(&self.web, Method::PUT, &[&self.container], Bytes::new())
            .await?;
        let web = match lifetime.as_secs() {
            0 => self.web.clone(),
            seconds => self.web.with_header("x-delete-after", &seconds.to_string()),
        };
        self.send(&web, Method::PUT, &[&self.container, name], content)
            .await
            .map(drop)
    }

    /// Stores an object, and returns a URL at which it can be read without a login until `until`,
    /// in seconds of Unix time.
    pub(super) async fn share(
        &self,
        name: &str,
        content: Bytes,
        lifetime: Duration,
        until: i64,
    ) -> Result<WebAddress, String> {
        let account = self.account().await?;
        // Without a key, the upload would be in vain.
        account.key()?;
        self.put(name, content, lifetime).await?;
        account
            .temp_url(&self.web, &self.container, name, until)
            .await
    }

    /// Reads the account of the login.
    pub(crate) async fn account(&self) -> Result<Account, String> {
        let (url, head) = self
            .send(&self.web, Method::HEAD, &[], Bytes::new())
            .await?;
        let key = head
            .get("x-account-meta-temp-url-key")
            .or_else(|| head.get("x-account-meta-temp-url-key-2"));
        Ok(Account {
            url: url.expose().to_owned(),
            key: key.map(|key| key.as_bytes().to_vec()),
        })
    }

    /// Sends a request, and returns an error unless the response has a success status. After a 401,
    /// retries once with a new token.
    async fn send(
        &self,
        web: &Web,
        method: Method,
        path: &[&str],
        content: Bytes,
    ) -> Result<(WebAddress, HeaderMap), String> {
        let mut refused = None;
        loop {
            let access = self.service.access(refused.clone()).await;
            let access = access
                .map_err(|error| format!("no login at Swift; check [swift] and [nova]: {error}"))?;
            let address = below(&access.url, path)?;
            let response = web
                .with_access(&access)
                .send_with_retries(method.clone(), &address, content.clone())
                .await?;
            match response.response.status() {
                StatusCode::UNAUTHORIZED if refused.is_none() => refused = Some(access),
                status if status.is_success() => {
                    return Ok((address, response.response.headers().clone()));
                }
                status => {
                    let remedy = remedy(status, "swift");
                    return Err(format!("{address} answers HTTP {status}; {remedy}"));
                }
            }
        }
    }
}

fn below(account: &str, path: &[&str]) -> Result<WebAddress, String> {
    let account = account.trim_end_matches('/').to_owned();
    let url = path
        .iter()
        .fold(account, |url, part| url + "/" + &escape(part));
    WebAddress::parse(&url).map_err(|reason| format!("the address of Swift is of no use: {reason}"))
}
