//! Validates the configuration sections with Keystone credentials, such as `[nova]` and `[glance]`,
//! and converts them to options for the clients.

use crate::auth::Method;
use baton_config::sections::{Login, NovaSection};
use baton_config::tls::{self, CertificateError, private_key};
use baton_model::secret::Secret;
use baton_model::url::Url;
use rustls::ClientConfig;
use std::path::PathBuf;

/// An error in the login options of a section.
#[derive(Debug, thiserror::Error)]
pub enum OptionsError {
    /// The authentication method needs an option that is not set.
    #[error("`[{section}] auth_type = \"{auth_type}\"` needs `{option}`")]
    Missing {
        /// The configuration section, such as `nova` or `glance`.
        section: &'static str,
        /// The method.
        auth_type: String,
        /// The option, or a choice of options.
        option: &'static str,
    },
    /// An unsupported authentication method.
    #[error(
        "`[{0}] auth_type = \"{1}\"` is none of password, v3password, v3applicationcredential, v3token, token, none"
    )]
    UnknownMethod(&'static str, String),
    /// `keyfile` is set without `certfile`.
    #[error("`[{0}] keyfile` needs `certfile`")]
    KeyAlone(&'static str),
    /// A scope that Keystone does not have.
    #[error("`[{0}] system_scope = \"{1}\"`: Keystone knows only `all`")]
    SystemScope(&'static str, String),
    /// An address is not an absolute HTTP or HTTPS URL.
    #[error("`[{section}] {option}` is no http or https address: {value}")]
    Address {
        /// The configuration section, such as `nova` or `glance`.
        section: &'static str,
        /// The option.
        option: &'static str,
        /// The configured value.
        value: String,
    },
    /// A certificate or key file cannot be used.
    #[error("`[{section}] {option}` is of no use")]
    File {
        /// The configuration section, such as `nova` or `glance`.
        section: &'static str,
        /// The option.
        option: &'static str,
        /// What is wrong with it.
        #[source]
        source: CertificateError,
    },
}

/// The validated options of a client of one OpenStack service.
#[derive(Clone, Debug)]
pub struct ComputeOptions {
    pub(crate) login: Login,
    /// The `auth_url` and the authentication method; with `None`, no token is sent.
    pub(crate) auth: Option<(String, Method)>,
    pub(crate) client_certificate: Option<(PathBuf, PathBuf)>,
}

impl ComputeOptions {
    /// Returns the options of the compute service; `None` if neither an authentication method nor
    /// an endpoint is set, as in a standalone baton. A separate option decides whether power events
    /// are sent, and that option can change while baton runs.
    pub fn from_section(nova: &NovaSection) -> Result<Option<Self>, OptionsError> {
        let login = nova.login();
        let is_named = login.is_set() || login.endpoint_override.is_some();
        is_named.then(|| Self::from_login(&login)).transpose()
    }

    /// Returns the options for a login at any service.
    ///
    /// # Errors
    /// The first missing or invalid option.
    pub fn from_login(login: &Login) -> Result<Self, OptionsError> {
        let section = login.section;
        let auth = auth(login)?;
        for (option, value) in [
            ("auth_url", auth.as_ref().map(|(url, _)| url)),
            ("endpoint_override", login.endpoint_override.as_ref()),
        ] {
            if let Some(url) = value.map(|value| Url::split(value))
                && !url.is_web()
            {
                let value = url.to_string();
                return Err(OptionsError::Address {
                    section,
                    option,
                    value,
                });
            }
        }
        let client_certificate = match (&login.certfile, &login.keyfile) {
            (Some(certificate), Some(key)) => Some((certificate.clone(), key.clone())),
            // As in keystoneauth, a certificate file without `keyfile` must contain the private key
            // too.
            (Some(both), None) => Some((both.clone(), both.clone())),
            (None, Some(_)) => return Err(OptionsError::KeyAlone(section)),
            (None, None) => None,
        };
        if let Some(scope) = login.system_scope.as_ref().filter(|scope| *scope != "all") {
            return Err(OptionsError::SystemScope(section, scope.clone()));
        }
        Ok(Self {
            login: login.clone(),
            auth,
            client_certificate,
        })
    }

    /// Returns the TLS configuration for the service: the trusted CAs and the client certificate.
    /// Reads the files that the options name.
    ///
    /// # Errors
    /// One of the files cannot be used.
    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs during the start")
    )]
    pub fn tls(&self) -> Result<ClientConfig, OptionsError> {
        let section = self.login.section;
        let wrong = |option| {
            move |source| OptionsError::File {
                section,
                option,
                source,
            }
        };
        let builder = tls::client(self.login.cafile.as_deref(), self.login.insecure);
        let builder = builder.map_err(wrong("cafile"))?;
        let Some((certificate, key)) = &self.client_certificate else {
            return Ok(builder.with_no_client_auth());
        };
        private_key(key).map_err(wrong("keyfile"))?;
        let own = tls::client_certificate(certificate, key).map_err(wrong("certfile"))?;
        Ok(builder.with_client_cert_resolver(own))
    }
}

fn auth(login: &Login) -> Result<Option<(String, Method)>, OptionsError> {
    let auth_type = login.auth_type.as_deref().unwrap_or("password");
    let missing = |option| OptionsError::Missing {
        section: login.section,
        auth_type: auth_type.to_owned(),
        option,
    };
    let secret =
        |value: &Option<Secret<String>>, option| value.clone().ok_or_else(|| missing(option));
    let text = |value: &Option<String>, option| value.clone().ok_or_else(|| missing(option));
    let method = match auth_type {
        "none" | "noauth" => {
            text(&login.endpoint_override, "endpoint_override")?;
            return Ok(None);
        }
        "password" | "v3password" => Method::password(login, secret(&login.password, "password")?)
            .ok_or_else(|| missing("username with user_domain_name, or user_id"))?,
        "v3applicationcredential" => {
            let credential = &login.application_credential_secret;
            let credential = secret(credential, "application_credential_secret")?;
            Method::application_credential(login, credential).ok_or_else(|| {
                missing("application_credential_id, or application_credential_name with its user")
            })?
        }
        "v3token" | "token" => Method::token(login, secret(&login.token, "token")?),
        other => return Err(OptionsError::UnknownMethod(login.section, other.to_owned())),
    };
    Ok(Some((text(&login.auth_url, "auth_url")?, method)))
}
