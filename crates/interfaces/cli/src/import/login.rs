//! The login at Ironic, for `baton import` and `baton observe`.
//!
//! A shell often has the credentials of another service. So Ironic is first asked what it wants,
//! and gets neither a password of Keystone nor that of another site.

use super::requests::LOCK_WAIT;
use crate::client::Client;
use crate::cloud::Cloud;
use crate::{AdminClient, ClientError};
use baton_config::sections::Login;
use baton_config::tls;
use baton_model::port::service::Service;
use baton_model::secret::Secret;
use baton_model::url::Url;
use hyper::{Method, Uri};
use rustls::ClientConfig;
use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;

/// Creates a client of Keystone, which another crate has.
pub type Keystone = fn(&Login) -> Result<Arc<dyn Service>, ClientError>;

/// The address of Ironic and the credentials for it.
#[derive(Debug, clap::Args)]
pub struct IronicArgs {
    /// URL of Ironic's API, such as `http://ironic:6385`.
    #[arg(value_name = "IRONIC")]
    pub(crate) address: String,
    #[command(flatten)]
    pub(crate) login: IronicLogin,
}

/// The credentials for Ironic.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct IronicLogin {
    /// Take the credentials for Ironic from this entry of `clouds.yaml`. Default: the variables of
    /// an `openrc` file. A token or a user name wins against this option.
    #[arg(long, env, value_name = "NAME")]
    os_cloud: Option<String>,
    /// CA certificates that verify Ironic and Keystone. Default: the system's trust store.
    #[arg(long, env, value_name = "FILE")]
    os_cacert: Option<String>,
    /// Keystone token. baton cannot renew it.
    #[arg(long, env, hide_env_values = true, value_parser = secret)]
    os_token: Option<Secret<String>>,
    /// User name at Keystone, or for HTTP Basic authentication at Ironic.
    #[arg(long, env)]
    os_username: Option<String>,
    /// The password of that user.
    #[arg(long, env, hide_env_values = true, value_parser = secret)]
    os_password: Option<Secret<String>>,
}

fn secret(text: &str) -> Result<Secret<String>, Infallible> {
    Ok(Secret::new(text.to_owned()))
}

fn base_url(address: &str) -> Result<String, ClientError> {
    // A login in the URL is never sent, and errors would quote it.
    let login = Url::split(address).login.map(|login| format!("{login}@"));
    let address = address.replacen(&login.unwrap_or_default(), "", 1);
    let base = address.trim_end_matches('/').trim_end_matches("/v1");
    if !Url::split(base).is_web() {
        let text =
            format!("`{base}` is not an API URL; write it as http://{base} or https://{base}");
        return Err(ClientError::new(text));
    }
    if base.parse::<Uri>().is_err() {
        return Err(ClientError::new(
            "the URL of Ironic must be like http://HOST:6385",
        ));
    }
    Ok(base.to_owned())
}

/// Returns an entry of `clouds.yaml`, unless it is for another server than `base`.
fn cloud_for(name: &str, base: &str) -> Result<Cloud, ClientError> {
    let cloud = Cloud::named(name)?;
    let endpoint = cloud.endpoint().and_then(|url| base_url(&url).ok());
    if cloud.get("auth_url").is_none() && endpoint.as_deref() != Some(base) {
        return Err(ClientError::new(format!("its endpoint is not {base}")));
    }
    Ok(cloud)
}

/// Returns the TLS settings of a cloud. An unusable client certificate is removed from the cloud
/// with a warning, because the servers may not need it.
fn tls_of(cloud: &mut Cloud, warn: &dyn Fn(&str)) -> Result<ClientConfig, ClientError> {
    if cloud.has("insecure") {
        warn("certificates are not verified, because of OS_INSECURE, `insecure` or `verify`");
    }
    let trust = tls::client(cloud.file("cacert").as_deref(), cloud.has("insecure"))
        .map_err(ClientError::because("could not set up TLS"))?;
    if let Some(cert) = cloud.file("cert") {
        let key = cloud.file("key").unwrap_or_else(|| cert.clone());
        let load = || -> Result<ClientConfig, Box<dyn Error>> {
            let (chain, key) = (tls::certificates(&cert)?, tls::private_key(&key)?);
            Ok(trust.clone().with_client_auth_cert(chain, key)?)
        };
        match load() {
            Ok(config) => return Ok(config),
            Err(error) => warn(&format!(
                "the client certificate `cert` is not used: {error}"
            )),
        }
        cloud.unset("cert");
    }
    Ok(trust.with_no_client_auth())
}

impl IronicLogin {
    /// An `openrc` file can leave any variable empty.
    fn token(&self) -> Option<&Secret<String>> {
        self.os_token
            .as_ref()
            .filter(|token| !token.expose().is_empty())
    }

    fn cloud(&self, base: &str, warn: &dyn Fn(&str)) -> Cloud {
        let has_own = self.token().is_some()
            || self
                .os_username
                .as_ref()
                .is_some_and(|name| !name.is_empty());
        let name = self
            .os_cloud
            .as_ref()
            .filter(|name| !has_own && !name.is_empty());
        let named = name.and_then(|name| {
            let unused = |error| warn(&format!("the cloud {name} is not used for Ironic: {error}"));
            cloud_for(name, base).map_err(unused).ok()
        });
        let mut cloud = named.unwrap_or_else(Cloud::of_variables);
        cloud.set("username", self.os_username.clone());
        cloud.set(
            "password",
            self.os_password.as_ref().map(|one| one.expose().clone()),
        );
        cloud.set("cacert", self.os_cacert.clone());
        cloud
    }

    /// Creates a client of Ironic's API.
    pub(crate) async fn connect(
        &self,
        address: &str,
        keystone: Keystone,
        warn: &dyn Fn(&str),
    ) -> Result<AdminClient, ClientError> {
        let base = base_url(address)?;
        let mut cloud = self.cloud(&base, warn);
        if self.token().is_some() {
            cloud.unset("auth_type");
            if cloud.has("auth_url") {
                warn("Ironic gets OS_TOKEN as it is; the variables for Keystone have no effect");
            }
        }
        cloud.warn_of_ignored(&[], warn);
        let mut client = Client::with_tls(vec![base.clone()], tls_of(&mut cloud, warn)?, None);
        let unreachable_message = format!("Ironic does not respond at {base}");
        let (login, user) = (
            cloud.keystone_login(&base),
            cloud.get("username").zip(cloud.get("password")),
        );
        if let Some(token) = self.token() {
            client.authenticate_with_token(token.expose());
        } else if login.is_some() || user.is_some() {
            let scheme = client.challenge("/v1/nodes?limit=1").await;
            let scheme = scheme.map_err(ClientError::because(&unreachable_message))?;
            match (scheme.as_deref(), login, user) {
                // The user's own variables can be for Ironic, beside an `OS_AUTH_URL`.
                (Some("basic"), Some(_), _) if self.os_username.is_none() => {}
                (Some("keystone"), None, _) => {}
                (Some("basic"), _, Some((user, password))) | (_, None, Some((user, password))) => {
                    client.authenticate_as(&user, &password);
                }
                (Some(_), Some(login), _) => client.log_in(keystone(&login)?).await?,
                _ => {}
            }
        }
        // By Ironic's default policy, exactly those who see all nodes can list the conductors.
        if client.has_token()
            && matches!(
                client
                    .send(Method::GET, "/v1/conductors?limit=1", None)
                    .await,
                Ok((403, _))
            )
        {
            warn(
                "this token shows only the nodes that its project owns or leases; for all nodes, log in with OS_SYSTEM_SCOPE=all and no project",
            );
        }
        Ok(AdminClient {
            unreachable_message,
            login_advice: " For Keystone, source an openrc file, or set OS_CLOUD or OS_TOKEN. For HTTP Basic, set OS_USERNAME and OS_PASSWORD.",
            lock_wait: LOCK_WAIT,
            requires_yes: false,
            login: None,
            client,
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    pub(in crate::import) async fn without_login(address: &str) -> AdminClient {
        let login = IronicLogin::default();
        login
            .connect(address, |_| unreachable!(), &|_| {})
            .await
            .unwrap()
    }

    #[test]
    fn errors_have_no_password_from_the_url() {
        assert_eq!(
            base_url("http://a:secret@ironic:6385/v1/").unwrap(),
            "http://ironic:6385"
        );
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
        let refused = without_login(&address)
            .await
            .get("/v1/nodes")
            .await
            .unwrap_err();
        answer.join().unwrap();
        let message = refused.to_string();
        assert!(message.contains("OS_TOKEN"), "{message}");
        assert!(!message.contains("[admin]"), "{message}");
    }
}
