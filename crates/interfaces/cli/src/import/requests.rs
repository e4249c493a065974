//! The requests of an import. Ironic and baton have the same API, so most of them go to either.

use crate::client::Client;
use crate::{AdminClient, ClientError, error_text, list, trusted_in};
use baton_model::secret::Secret;
use baton_model::url::Url;
use hyper::{Method, Uri};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

/// Timeout for a node to reach a stable state. It allows for retries of requests to unresponsive
/// BMCs.
const LIMIT: Duration = Duration::from_secs(300);
/// How long to wait for a locked node. Ironic's power sync holds the lock for up to a minute if the
/// BMC is slow.
const LOCK_WAIT: Duration = Duration::from_secs(90);

/// The address of Ironic and the credentials for it.
#[derive(Debug, clap::Args)]
pub struct IronicArgs {
    /// URL of Ironic's API, such as `http://ironic:6385`.
    #[arg(value_name = "IRONIC")]
    address: String,
    #[command(flatten)]
    login: IronicLogin,
}

/// The credentials for Ironic.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct IronicLogin {
    /// CA certificates that verify Ironic's certificate. Default: the system's trust store.
    #[arg(long, env, value_name = "FILE")]
    os_cacert: Option<PathBuf>,
    /// Keystone token.
    #[arg(long, env, hide_env_values = true, value_parser = secret)]
    os_token: Option<Secret<String>>,
    /// User name for HTTP Basic authentication at Ironic.
    #[arg(long, env)]
    os_username: Option<String>,
    /// Password for HTTP Basic authentication at Ironic.
    #[arg(long, env, hide_env_values = true, value_parser = secret)]
    os_password: Option<Secret<String>>,
}

fn secret(text: &str) -> Result<Secret<String>, Infallible> {
    Ok(Secret::new(text.to_owned()))
}

impl IronicLogin {
    /// Creates a client of Ironic's API.
    pub(super) fn client(&self, address: &str) -> Result<AdminClient, ClientError> {
        // A login in the URL is never sent, and errors would quote it.
        let login = Url::split(address).login.map(|login| format!("{login}@"));
        let address = address.replacen(&login.unwrap_or_default(), "", 1);
        let base = address.trim_end_matches('/');
        if !base.starts_with("http://") && !base.starts_with("https://") {
            let text =
                format!("`{base}` is not an API URL; write it as http://{base} or https://{base}");
            return Err(ClientError::new(text));
        }
        if base.parse::<Uri>().is_err() {
            return Err(ClientError::new(
                "the URL of Ironic must be like http://HOST:6385",
            ));
        }
        let mut client = match &self.os_cacert {
            Some(file) => Client::trusting(base.to_owned(), trusted_in(file)?, None),
            None => Client::new(base.to_owned()),
        };
        if let Some(token) = &self.os_token {
            client.authenticate_with_token(token.expose());
        } else if let (Some(user), Some(password)) = (&self.os_username, &self.os_password) {
            client.authenticate_as(user, password.expose());
        }
        Ok(AdminClient {
            unreachable_message: format!("Ironic does not respond at {base}"),
            login_advice: " Set OS_TOKEN, or OS_USERNAME and OS_PASSWORD, to credentials that this Ironic accepts.",
            lock_wait: LOCK_WAIT,
            requires_yes: false,
            is_remote: false,
            client,
        })
    }
}

impl AdminClient {
    pub(crate) fn of_ironic(ironic: &IronicArgs) -> Result<Self, ClientError> {
        ironic.login.client(&ironic.address)
    }

    /// Enables retries while a node is locked, because an operation that an interrupted move has
    /// started can still hold the lock.
    pub(crate) const fn waiting_for_locks(mut self) -> Self {
        self.lock_wait = LOCK_WAIT;
        self
    }

    /// Returns the minor number of the newest API version.
    pub(super) async fn api_version(&self) -> Result<u16, ClientError> {
        let root = self.get("/v1/").await?;
        let version = root["version"]["version"].as_str();
        let minor = version.and_then(|version| version.strip_prefix("1.")?.parse().ok());
        let base = &self.client.base;
        minor
            .ok_or_else(|| ClientError::new(format!("{base}/v1/ names no version of Ironic's API")))
    }

    /// Returns the records on all pages of a list.
    pub(crate) async fn list_all(
        &self,
        collection: &str,
        query: &str,
    ) -> Result<Vec<Value>, ClientError> {
        let key = collection.rsplit('/').next().unwrap_or_default();
        let (mut all, mut marker) = (Vec::new(), String::new());
        loop {
            let page = self
                .get(&format!("/v1/{collection}?{query}{marker}"))
                .await?;
            let records = list(&page[key]);
            all.extend_from_slice(records);
            // The link in `next` is not followed, because a proxy can make its address wrong.
            match records.last().and_then(|last| last["uuid"].as_str()) {
                Some(last) if page["next"].is_string() => marker = format!("&marker={last}"),
                _ => return Ok(all),
            }
        }
    }

    /// Returns a record. `None` stands only for a 404 whose body has the API's error format; any
    /// other failure is an error.
    pub(super) async fn find(
        &self,
        collection: &str,
        ident: &str,
    ) -> Result<Option<Value>, ClientError> {
        let path = format!("/v1/{collection}/{ident}");
        let (status, body) = self.send(Method::GET, &path, None).await?;
        if status == 404 && error_text(&body).is_some() {
            return Ok(None);
        }
        self.checked(status, body).map(Some)
    }

    /// Waits until no operation runs on the node, and returns the node.
    pub(super) async fn wait_until_idle(&self, node: &str) -> Result<Value, ClientError> {
        let is_idle = |node: &Value| {
            // A state such as `adopt failed` keeps its target.
            let state = node["provision_state"].as_str().unwrap_or_default();
            let has_ended = node["target_provision_state"].is_null() || state.ends_with(" failed");
            has_ended && node["reservation"].is_null()
        };
        self.poll_until(&format!("/v1/nodes/{node}"), LIMIT, is_idle)
            .await
    }

    /// Requests the provision action `verb`, and waits until the node is in `state`.
    pub(super) async fn provision(
        &self,
        node: &str,
        verb: &str,
        state: &str,
    ) -> Result<(), ClientError> {
        let path = format!("/v1/nodes/{node}/states/provision");
        self.put(&path, json!({"target": verb})).await?;
        let shown = self.wait_until_idle(node).await?;
        if shown["provision_state"] == state {
            return Ok(());
        }
        let error = shown["last_error"].as_str().unwrap_or("unknown reason");
        Err(ClientError::new(error))
    }

    /// Puts a node into maintenance, or ends the maintenance if `reason` is `None`.
    pub(super) async fn maintain(
        &self,
        node: &str,
        reason: Option<&str>,
    ) -> Result<(), ClientError> {
        let path = format!("/v1/nodes/{node}/maintenance");
        let response = match reason {
            Some("") => self.put(&path, json!({})).await,
            Some(reason) => self.put(&path, json!({"reason": reason})).await,
            None => self.request(Method::DELETE, &path, None).await,
        };
        response.map(drop)
    }

    /// Sets fields of a node in one request.
    pub(super) async fn set(
        &self,
        node: &str,
        fields: &[(&str, &Value)],
    ) -> Result<(), ClientError> {
        let patch = fields
            .iter()
            .map(|(key, value)| json!({"op": "add", "path": format!("/{key}"), "value": value}))
            .collect();
        let path = format!("/v1/nodes/{node}");
        self.request(Method::PATCH, &path, Some(patch))
            .await
            .map(drop)
    }

    /// Protects the node if the document `like` shows it as protected, with the same reason.
    pub(super) async fn protect(&self, like: &Value) -> Result<(), ClientError> {
        if like["protected"] != true {
            return Ok(());
        }
        let fields = ["protected", "protected_reason"].map(|key| (key, &like[key]));
        self.set(like["uuid"].as_str().unwrap_or_default(), &fields)
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    #[test]
    fn errors_have_no_password_from_the_url() {
        let ironic = IronicLogin::default()
            .client("http://a:secret@ironic:6385/")
            .unwrap();
        assert_eq!(ironic.client.base, "http://ironic:6385");
    }

    #[tokio::test]
    async fn a_login_that_ironic_refuses_is_one_to_set_for_ironic() {
        let ironic = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", ironic.local_addr().unwrap());
        let answer = std::thread::spawn(move || {
            let (mut peer, _) = ironic.accept().unwrap();
            assert!(peer.read(&mut [0; 4096]).unwrap() > 0);
            let answer =
                "HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
            peer.write_all(answer.as_bytes()).unwrap();
        });
        let ironic = AdminClient::of_ironic(&IronicArgs {
            address,
            login: IronicLogin::default(),
        });
        let refused = ironic.unwrap().get("/v1/nodes").await.unwrap_err();
        answer.join().unwrap();
        let message = refused.to_string();
        assert!(message.contains("OS_TOKEN"), "{message}");
        assert!(!message.contains("[admin]"), "{message}");
    }
}
