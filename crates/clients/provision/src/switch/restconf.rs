//! A RESTCONF (RFC 8040) client for one switch: JSON over HTTPS, one connection at a time.
//!
//! Nothing is retried here. Each failure states whether it is permanent (`is_final`). After a
//! failure that is not permanent, the caller (an operation on a node, such as a deployment)
//! retries.

use crate::net::{self, BodyError, printable};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_config::switches::SwitchSection;
use baton_model::causes::with_causes;
use baton_model::machine::ProvisionError;
use baton_model::secret::Secret;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode, Uri};
use rustls::pki_types::ServerName;
use serde_json::Value;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

/// Maximum size of a response. The indented JSON of a port with its counters and all 4094 VLANs has
/// about 200 KiB.
const BYTES_MAX: usize = 1 << 20;
/// Maximum length of a switch's error text in a message: two or three sentences.
const MESSAGE_CHARS_MAX: usize = 300;
/// Backoff after a refused login. Without it, the failed logins for all nodes of a rack would make
/// the switch lock the account.
const LOGIN_PAUSE: Duration = Duration::from_secs(60);
/// Backoff after a request that got no response. During the backoff, all queued callers fail
/// immediately, instead of each waiting for its own timeout.
const SILENCE_PAUSE: Duration = Duration::from_secs(1);

/// The document that names the root of the API (RFC 8040 §3.1).
const HOST_META: &str = "/.well-known/host-meta";
/// The root to use if the switch names none.
const DEFAULT_ROOT: &str = "/restconf";

/// The end of the current backoff, and the failure that callers get until then.
type Pause = Option<(Instant, ProvisionError)>;

pub(super) struct Client {
    name: ServerName<'static>,
    /// `host:port`
    authority: String,
    tls: TlsConnector,
    media_type: String,
    /// The root of the API, cached after its discovery.
    root: OnceLock<String>,
    /// The option `trunk_uses_access_vlan`.
    pub(super) trunk_uses_access_vlan: bool,
    password: Secret<String>,
    /// User and password in base64.
    login: Secret<String>,
    timeout: Duration,
    /// Serializes access to the switch. The lock is granted in FIFO order.
    access: Mutex<Pause>,
}

impl Client {
    pub(super) fn new(switch: &SwitchSection, timeout: Duration) -> Result<Self, String> {
        let (host, port, user) = (&switch.address, switch.port, &switch.username);
        let name = ServerName::try_from(host.clone())
            .map_err(|_| "needs an address: a host name or an IP address, without a port")?;
        let password = switch.password.clone().filter(|_| !user.is_empty());
        let password = password.ok_or("needs username and password")?;
        let trust = baton_config::tls::client(switch.cafile.as_deref(), switch.insecure);
        let trust = trust.map_err(|error| with_causes(&error))?;
        Ok(Self {
            name,
            authority: if host.contains(':') {
                format!("[{host}]:{port}")
            } else {
                format!("{host}:{port}")
            },
            tls: Arc::new(trust.with_no_client_auth()).into(),
            media_type: switch.content_type.clone(),
            root: OnceLock::new(),
            trunk_uses_access_vlan: switch.trunk_uses_access_vlan,
            login: Secret::new(STANDARD.encode(format!("{user}:{}", password.expose()))),
            password,
            timeout,
            access: Mutex::default(),
        })
    }

    /// Waits for exclusive access to the switch, at most for the request timeout.
    pub(super) async fn acquire(&self) -> Result<SwitchSession<'_>, ProvisionError> {
        let pause = timeout(self.timeout, self.access.lock()).await;
        let pause = pause
            .map_err(|_| ProvisionError::transient("the switch is still busy with other ports"))?;
        match &*pause {
            Some((until, why)) if Instant::now() < *until => Err(why.clone()),
            _ => Ok(SwitchSession {
                client: self,
                pause,
            }),
        }
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<(StatusCode, Bytes), ProvisionError> {
        let at = &self.authority;
        let accept = match path {
            HOST_META => "application/xrd+xml",
            _ => &self.media_type,
        };
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, at)
            .header(AUTHORIZATION, format!("Basic {}", self.login.expose()))
            .header(ACCEPT, accept)
            .header(CONTENT_TYPE, &self.media_type)
            .body(Full::from(body))
            .map_err(|error| {
                ProvisionError::permanent(format!("no request can be made: {error}"))
            })?;
        let lost =
            |reason: String| ProvisionError::transient(format!("no answer from {at}: {reason}"));
        let tcp = baton_http::connect(at).await;
        let tcp = tcp.map_err(|error| lost(error.to_string()))?;
        let tls = self.tls.connect(self.name.clone(), tcp).await;
        let tls = tls.map_err(|error| match error.downcast::<rustls::Error>() {
            Ok(error) => ProvisionError::permanent(format!(
                "TLS with {at} failed: {error}; check port and cafile of the switch"
            )),
            Err(error) => lost(error.to_string()),
        })?;
        let response = net::exchange(Box::new(tls), request).await;
        let response = response.map_err(|error| lost(with_causes(&error)))?;
        let status = response.response.status();
        match response.read(BYTES_MAX).await {
            Ok(body) => Ok((status, body)),
            Err(BodyError::TooLarge) => Err(ProvisionError::permanent(format!(
                "the answer has more than {BYTES_MAX} bytes"
            ))),
            Err(BodyError::Broken(reason)) => Err(lost(reason)),
        }
    }

    /// Converts an error response to a failure (RFC 8040 §7).
    fn failure(&self, status: StatusCode, body: &[u8]) -> ProvisionError {
        let errors: Value = serde_json::from_slice(body).unwrap_or_default();
        let error = &errors["ietf-restconf:errors"]["error"][0];
        let message = match error["error-message"].as_str() {
            Some(message) => message.into(),
            None => String::from_utf8_lossy(body),
        };
        let message = message.replace(self.login.expose(), "***");
        let message = printable(
            &message.replace(self.password.expose(), "***"),
            MESSAGE_CHARS_MAX,
        );
        let text = format!("the switch answered {status}: {message}");
        match (status.as_u16(), error["error-tag"].as_str()) {
            (409, Some("data-missing" | "data-exists")) => ProvisionError::permanent(text),
            // With any other `error-tag`, a 409 means that the switch's configuration is locked or
            // in use.
            (408 | 409 | 429 | 500 | 502..=504, _) => ProvisionError::transient(text),
            _ => ProvisionError::permanent(text),
        }
    }
}

/// Returns the root of the API: the path of the `restconf` link in a `host-meta` document, without
/// a trailing slash. A host name in the link is ignored, because the credentials must go only to
/// this switch.
fn root_in(document: &str) -> Option<String> {
    fn attribute<'a>(tag: &'a str, name: &str) -> Option<&'a str> {
        let mut parts = tag.split(['"', '\'']);
        parts.find(|before| {
            let key = before.trim_end().strip_suffix('=');
            key.and_then(|key| key.split_whitespace().last()) == Some(name)
        })?;
        parts.next()
    }
    let mut tags = document.split('<');
    let link = tags.find(|tag| attribute(tag, "rel") == Some("restconf"))?;
    let href: Uri = attribute(link, "href")?.parse().ok()?;
    let path = Some(href.path()).filter(|path| path.starts_with('/'))?;
    Some(path.trim_end_matches('/').to_owned())
}

/// Exclusive access to a switch. Paths are relative to `data/` in the root of its API.
pub(super) struct SwitchSession<'a> {
    pub(super) client: &'a Client,
    pause: MutexGuard<'a, Pause>,
}

impl SwitchSession<'_> {
    /// Reads a resource. Returns `None` if it does not exist or is empty.
    pub(super) async fn get(&mut self, path: &str) -> Result<Option<Value>, ProvisionError> {
        let path = self.locate(path).await?;
        match self.send(Method::GET, &path, String::new()).await? {
            (StatusCode::NOT_FOUND | StatusCode::NO_CONTENT, _) => Ok(None),
            (StatusCode::OK, body) => serde_json::from_slice(&body).map_err(|error| {
                ProvisionError::transient(format!("the answer is not valid JSON: {error}"))
            }),
            (status, body) => Err(self.client.failure(status, &body)),
        }
    }

    /// Replaces a resource.
    pub(super) async fn put(&mut self, path: &str, data: &Value) -> Result<(), ProvisionError> {
        let path = self.locate(path).await?;
        match self.send(Method::PUT, &path, data.to_string()).await? {
            (status, _) if status.is_success() => Ok(()),
            (status, body) => Err(self.client.failure(status, &body)),
        }
    }

    /// Returns the full path of a data resource. The first call discovers the root of the API.
    async fn locate(&mut self, path: &str) -> Result<String, ProvisionError> {
        let client = self.client;
        let root = match client.root.get() {
            Some(root) => root,
            None => {
                let (status, body) = self.send(Method::GET, HOST_META, String::new()).await?;
                if !status.is_success() && !client.failure(status, &body).is_final {
                    // Some switches return a transient error for every unknown path, so this switch
                    // possibly has no `host-meta`. Use `DEFAULT_ROOT`, but do not cache it, in case
                    // the error really is transient.
                    return Ok(format!("{DEFAULT_ROOT}/data/{path}"));
                }
                let named = root_in(&String::from_utf8_lossy(&body));
                client
                    .root
                    .get_or_init(|| named.unwrap_or_else(|| DEFAULT_ROOT.to_owned()))
            }
        };
        Ok(format!("{root}/data/{path}"))
    }

    async fn send(
        &mut self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<(StatusCode, Bytes), ProvisionError> {
        let client = self.client;
        let exchange = Box::pin(client.exchange(method, path, body));
        let (pause, failure) = match timeout(client.timeout, exchange).await {
            Ok(Ok((StatusCode::UNAUTHORIZED, _))) => {
                let text = "the switch refused the login; check username and password in switch_config_file";
                (LOGIN_PAUSE, ProvisionError::permanent(text))
            }
            Ok(Err(failure)) if !failure.is_final => (SILENCE_PAUSE, failure),
            Ok(result) => return result,
            Err(_) => {
                let (at, seconds) = (&client.authority, client.timeout.as_secs_f32());
                let text = format!("no answer from {at} within {seconds} s");
                (SILENCE_PAUSE, ProvisionError::transient(text))
            }
        };
        *self.pause = Some((Instant::now() + pause, failure.clone()));
        Err(failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_root_is_the_path_of_the_link_for_restconf(
            root in "(/[a-z]{1,8}){1,3}",
            host in "(https://leaf1:6020)?",
            quote in "['\"]",
            space in "[ \n]{1,2}",
            end in "/?",
            is_rel_first: bool,
        ) {
            let mut attributes = [
                format!("rel={quote}restconf{quote}"),
                format!("href={quote}{host}{root}{end}{quote}"),
            ];
            if !is_rel_first {
                attributes.reverse();
            }
            let link = attributes.join(&space);
            let document = format!("<XRD><Link rel='author' href='/us'/><Link{space}{link}/></XRD>");
            prop_assert_eq!(root_in(&document), Some(root));
        }

        #[test]
        fn any_root_is_a_path(href in ".{0,12}") {
            let root = root_in(&format!("<Link rel='restconf' href='{href}'/>"));
            prop_assert!(root.is_none_or(|root| root.is_empty() || root.starts_with('/')));
        }
    }
}
