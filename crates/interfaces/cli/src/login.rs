//! `baton login`: stores the site and the credentials that other commands use by default.

use super::client::Client;
use super::cloud::Cloud;
use super::endpoints::is_local;
use super::password::create_private;
use super::screen::{ask_hidden, password_in};
use super::{AdminClient, ClientError, parse, trusted_in};
use baton_admin_types::{Endpoints, TOKEN_PREFIX, WhoAmI};
use baton_config::{text_file, user};
use baton_model::url::Url;
use baton_terminal::output;
use hyper::{Method, Uri};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) const WHOAMI: &str = "/admin/v1/whoami";

/// A conductor has the URLs of the members in memory, and the user's command is already done.
const LEARN_TIMEOUT: Duration = Duration::from_secs(2);

/// `baton login`
#[derive(Debug, clap::Args)]
pub struct LoginArgs {
    /// Address or URL of any conductor's API, such as `10.0.0.1` or `https://c1:6385`.
    #[arg(required_unless_present_any = ["os_cloud", "os_endpoint"])]
    url: Option<String>,
    /// Name of a user in an `htpasswd` file. A token from `baton user add` needs no user name.
    #[arg(long, short, alias = "username", value_name = "NAME", requires = "url")]
    user: Option<String>,
    /// File whose first line is the token or the password. Default: baton asks on the terminal.
    #[arg(long, alias = "token-file", value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The site's CA certificate, which is `/etc/baton/ca.pem` on a conductor. Default: the
    /// system's trust store.
    #[arg(long, alias = "os-cacert", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Without a URL, take the site and the user from this entry of `clouds.yaml`.
    #[arg(long, env, value_name = "NAME")]
    os_cloud: Option<String>,
    /// Without a URL or a cloud, take this site, and the user from `OS_USERNAME` and `OS_PASSWORD`.
    #[arg(long, env, value_name = "URL")]
    os_endpoint: Option<String>,
}

/// The content of the login file.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Login {
    endpoint: String,
    /// The URLs of each conductor, as the site has last reported them.
    conductors: BTreeMap<String, Vec<String>>,
    username: Option<String>,
    password: String,
    cacert: Option<PathBuf>,
}

/// Returns the URL of an API, for an address as people type it.
fn base_url(text: &str) -> Result<String, ClientError> {
    let text = text.trim();
    let is_bare = Url::split(text).scheme().is_none();
    let scheme = if is_bare { "https://" } else { "" };
    // The message omits the text, which may have a password.
    let invalid =
        || ClientError::new("write the site as HOST or https://HOST:PORT, without a user");
    let url: Uri = format!("{scheme}{text}").parse().map_err(|_| invalid())?;
    let authority = url.authority().filter(|all| !all.as_str().contains('@'));
    let (scheme, authority) = url.scheme_str().zip(authority).ok_or_else(invalid)?;
    if scheme != "https" && !(scheme == "http" && is_local(text)) {
        return Err(ClientError::new(
            "a login needs https://, because others could read the password",
        ));
    }
    let port = if is_bare && authority.as_str() == authority.host() {
        ":6385"
    } else {
        ""
    };
    let path = url
        .path()
        .trim_end_matches('/')
        .trim_end_matches("/v1")
        .trim_end_matches("/dashboard");
    Ok(format!("{scheme}://{authority}{port}{path}"))
}

fn read(file: &Path) -> Result<String, ClientError> {
    text_file::read(file).map_err(ClientError::because(format!(
        "could not read {}",
        file.display()
    )))
}

fn login_file() -> Result<PathBuf, ClientError> {
    let text = "commands use the conductor of this host; to log in anyway, name a file in BATON_LOGIN_FILE";
    Ok(user::login_file()
        .ok_or_else(|| ClientError::new(text))?
        .path)
}

impl Login {
    fn read(file: &Path) -> Result<Self, ClientError> {
        let damaged = format!(
            "{} is damaged; run `baton login` or `baton logout`",
            file.display()
        );
        serde_json::from_str(&read(file)?).map_err(|_| ClientError::new(damaged))
    }

    fn of_cloud(cloud: &Cloud) -> Result<Self, ClientError> {
        if cloud.get("auth_type").as_deref() != Some("http_basic") {
            return Err(ClientError::new(
                "`auth_type` of that cloud is not http_basic; log in with a URL and a token of `baton user add`",
            ));
        }
        cloud.warn_of_ignored(&["insecure", "cert"], &output::warn);
        Ok(Self {
            endpoint: cloud.endpoint().unwrap_or_default(),
            username: cloud.get("username"),
            password: cloud.get("password").unwrap_or_default(),
            cacert: cloud.file("cacert"),
            conductors: BTreeMap::new(),
        })
    }

    /// Returns the URL of the login, and then those of the conductors that are as safe to use. A
    /// loopback address of another host would lead to whatever runs here.
    fn urls(&self) -> Result<Vec<String>, ClientError> {
        let first = base_url(&self.endpoint)?;
        let kind = |url: &str| (Url::split(url).has_scheme("https"), is_local(url));
        let others = self
            .conductors
            .values()
            .flatten()
            .filter_map(|url| base_url(url).ok());
        let others = others.filter(|url| *url != first && kind(url) == kind(&first));
        Ok([first.clone()].into_iter().chain(others).collect())
    }

    fn client(&self, file: &Path) -> Result<AdminClient, ClientError> {
        let mut client = match &self.cacert {
            Some(file) => Client::trusting(self.urls()?, trusted_in(file)?, None),
            None => Client::new(self.urls()?),
        };
        match (&self.username, self.password.trim()) {
            (Some(user), _) => client.authenticate_as(user, &self.password),
            (None, token)
                if token.starts_with(TOKEN_PREFIX)
                    && token.bytes().all(|byte| byte.is_ascii_graphic()) =>
            {
                client.authenticate(token)
            }
            _ => {
                return Err(ClientError::new(
                    "that is no token of `baton user add`; a password needs --user NAME",
                ));
            }
        }
        Ok(AdminClient {
            unreachable_message: format!(
                "could not connect to {}; `baton login` takes another conductor, and the site's CA with --ca-file",
                client.base()
            ),
            client,
            login_advice: " Run `baton login` with valid credentials.",
            lock_wait: Duration::ZERO,
            requires_yes: false,
            login: Some(file.to_owned()),
        })
    }

    fn store(mut self, file: &Path) -> std::io::Result<()> {
        self.cacert = self.cacert.map(std::path::absolute).transpose()?;
        file.parent().map(fs::create_dir_all).transpose()?;
        let draft = file.with_extension(format!("{}.part", std::process::id()));
        create_private(&draft, &serde_json::to_string_pretty(&self)?)?;
        baton_config::durable::rename_durably(&draft, file)
    }
}

impl LoginArgs {
    /// Checks the credentials, and stores them. Returns the client that uses them.
    pub(super) async fn run(self) -> Result<AdminClient, ClientError> {
        let file = login_file()?;
        let mut login = match self.url {
            Some(endpoint) => Login {
                endpoint,
                username: self.user,
                ..Login::default()
            },
            None if let Some(name) = &self.os_cloud => Login::of_cloud(&Cloud::named(name)?)?,
            None => Login {
                endpoint: self.os_endpoint.unwrap_or_default(),
                ..Login::of_cloud(&Cloud::of_variables())?
            },
        };
        login.endpoint = base_url(&login.endpoint)?;
        login.cacert = self.ca_file.or(login.cacert);
        if let Some(file) = &self.password_file {
            login.password = password_in(file)?;
        } else if login.password.is_empty() {
            let question = if login.username.is_some() {
                "Password:"
            } else {
                "Token:"
            };
            let missing = || ClientError::new("without a terminal, give --password-file");
            login.password = ask_hidden(question).ok_or_else(missing)?;
        }
        let client = login.client(&file)?;
        let (status, body) = client.send(Method::GET, WHOAMI, None).await?;
        if status == 404 {
            return Err(ClientError::new(format!(
                "{} does not serve the admin API; the conductor needs authentication and `[admin] on_api_port = true`",
                login.endpoint
            )));
        }
        parse::<WhoAmI>(&client.checked(status, body)?)?;
        login.store(&file).map_err(ClientError::because(format!(
            "could not write {}",
            file.display()
        )))?;
        Ok(client)
    }
}

/// `baton logout`
pub(super) fn logout() -> Result<String, ClientError> {
    let file = login_file()?;
    match fs::remove_file(&file) {
        Ok(()) => Ok(format!("removed {}", file.display())),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Ok("you were not logged in".to_owned())
        }
        Err(error) => Err(ClientError::because(format!(
            "could not remove {}",
            file.display()
        ))(error)),
    }
}

impl AdminClient {
    /// Creates the client for a file of `baton login`.
    pub(super) fn logged_in(file: &Path) -> Result<Self, ClientError> {
        Login::read(file)?.client(file)
    }

    /// Updates the conductors in the login file, if that is possible.
    pub(super) async fn learn_conductors(&self) -> Option<()> {
        let file = self.login.as_deref()?;
        // The new file would belong to the caller.
        let uid = rustix::process::geteuid().as_raw();
        file.symlink_metadata()
            .ok()
            .filter(|found| found.is_file() && found.uid() == uid)?;
        let response = tokio::time::timeout(LEARN_TIMEOUT, self.fetch("/admin/v1/endpoints"));
        let Endpoints { mut conductors } = response.await.ok()?.ok()?;
        let login = Login::read(file).ok()?;
        for (host, urls) in conductors.iter_mut().filter(|(_, urls)| urls.is_empty()) {
            *urls = login.conductors.get(host).cloned().unwrap_or_default();
        }
        // The user may have logged in to another site while this command ran.
        let is_same_site = login
            .urls()
            .ok()?
            .iter()
            .any(|url| url == self.client.base());
        (is_same_site && conductors != login.conductors)
            .then(|| {
                Login {
                    conductors,
                    ..login
                }
                .store(file)
            })?
            .ok()
    }

    pub(super) async fn whoami(&self, json: bool) -> Result<String, ClientError> {
        let render = |WhoAmI { user, role, .. }: &WhoAmI| {
            let user = user.as_deref().unwrap_or("not logged in");
            format!(
                "you are {user} at {}, with the role {}",
                self.client.base(),
                role.as_str()
            )
        };
        let text = self.report(WHOAMI, json, render).await?;
        self.learn_conductors().await;
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_is_named_as_people_type_it() {
        for text in [
            "c1",
            " c1:6385 ",
            "https://c1:6385/v1/",
            "https://c1:6385/dashboard#/fleet",
        ] {
            assert_eq!(base_url(text).unwrap(), "https://c1:6385", "{text}");
        }
        assert_eq!(base_url("[::1]").unwrap(), "https://[::1]:6385");
        assert_eq!(base_url("https://lb/metal/").unwrap(), "https://lb/metal");
        for text in ["", "a b", "http://c1", "https://ann:s3cret@c1"] {
            assert!(!base_url(text).unwrap_err().to_string().contains("s3cret"));
        }
    }

    proptest::proptest! {
        #[test]
        fn an_accepted_address_makes_valid_requests_over_tls(text in r"(https?://)?[a-c0-9:/@?#%\[\] .ä]{0,16}") {
            if let Ok(base) = base_url(&text) {
                let url: Uri = format!("{base}{WHOAMI}").parse().unwrap();
                assert_eq!(url.scheme_str(), Some("https"));
                assert!(url.path().ends_with(WHOAMI));
            }
        }
    }
}
