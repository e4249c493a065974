//! Reads credentials as OpenStack's clients do: from `clouds.yaml` with `secure.yaml`, or from the
//! variables that an `openrc` file sets.

use crate::ClientError;
use baton_config::sections::Login;
use baton_config::{text_file, user};
use baton_model::secret::Secret;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::DuplicateKeyPolicy;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The settings that baton uses. The variable for `auth_url` is `OS_AUTH_URL`.
#[rustfmt::skip] // one topic per line
const KEYS: &[&str] = &[
    "auth_type", "auth_url", "endpoint", "baremetal_endpoint_override", "cacert",
    "username", "user_id", "password", "token", "user_domain_name", "user_domain_id",
    "application_credential_id", "application_credential_name", "application_credential_secret",
    "project_name", "project_id", "tenant_name", "tenant_id", "project_domain_name", "project_domain_id",
    "default_domain", "domain_name", "domain_id", "system_scope", "trust_id",
];

/// Keystone needs a second or two for a password.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);

/// The settings of one cloud, with those below `auth`. None is empty.
#[derive(Default)]
pub(crate) struct Cloud(BTreeMap<String, String>);

#[derive(Default, Deserialize)]
struct File {
    clouds: Option<BTreeMap<String, Option<Cloud>>>,
}

impl<'de> Deserialize<'de> for Cloud {
    fn deserialize<D: Deserializer<'de>>(yaml: D) -> Result<Self, D::Error> {
        yaml.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Cloud {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the settings of a cloud")
    }

    /// Reads each value as text, so that a password such as `0123` stays as it is.
    fn visit_map<M: MapAccess<'de>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some(key) = map.next_key::<String>()? {
            match key.replace('-', "_").as_str() {
                "auth" => self
                    .0
                    .extend(map.next_value::<Option<Self>>()?.unwrap_or_default().0),
                key if KEYS.contains(&key) => self.set(key, map.next_value()?),
                _ => map.next_value::<IgnoredAny>().map(drop)?,
            }
        }
        Ok(self)
    }
}

/// Returns the clouds of a file, or the line of its error. The parser's message would quote lines
/// with passwords.
fn parse(text: &str) -> Result<BTreeMap<String, Option<Cloud>>, u64> {
    let options = serde_saphyr::options! { duplicate_keys: DuplicateKeyPolicy::LastWins };
    let file = serde_saphyr::from_str_with_options::<Option<File>>(text, options);
    let file = file.map_err(|cause| cause.location().map_or(1, |location| location.line()))?;
    Ok(file.unwrap_or_default().clouds.unwrap_or_default())
}

fn read(file: &Path) -> Result<BTreeMap<String, Option<Cloud>>, ClientError> {
    let name = file.display();
    let text =
        text_file::read(file).map_err(ClientError::because(format!("could not read {name}")))?;
    parse(&text).map_err(|line| {
        ClientError::new(format!("{name}: line {line} is not valid in a clouds.yaml"))
    })
}

impl Cloud {
    pub(crate) fn of_variables() -> Self {
        let mut cloud = Self::default();
        KEYS.iter()
            .for_each(|key| cloud.set(key, user::openstack_variable(key)));
        cloud
    }

    /// Returns an entry of `clouds.yaml`. The values of `secure.yaml` win.
    pub(crate) fn named(name: &str) -> Result<Self, ClientError> {
        let missing = "found no clouds.yaml; set OS_CLIENT_CONFIG_FILE to its path";
        let file = user::openstack_file("clouds", "OS_CLIENT_CONFIG_FILE")
            .ok_or_else(|| ClientError::new(missing))?;
        let mut clouds = read(&file)?;
        let mut cloud = clouds.remove(name).flatten().ok_or_else(|| {
            let names = Vec::from_iter(clouds.into_keys()).join(", ");
            ClientError::new(format!(
                "{}: there is no cloud {name}; it has: {names}",
                file.display()
            ))
        })?;
        // As in openstacksdk, a file that only another user can read is skipped.
        let secure = user::openstack_file("secure", "OS_CLIENT_SECURE_FILE");
        if let Some(file) = secure.filter(|file| std::fs::File::open(file).is_ok()) {
            cloud
                .0
                .extend(read(&file)?.remove(name).flatten().unwrap_or_default().0);
        }
        Ok(cloud)
    }

    /// Replaces a setting, unless `value` is missing or empty.
    pub(crate) fn set(&mut self, key: &str, value: Option<String>) {
        let value = value.filter(|value| !value.is_empty());
        self.0.extend(value.map(|value| (key.to_owned(), value)));
    }

    pub(crate) fn get(&self, key: &str) -> Option<String> {
        debug_assert!(KEYS.contains(&key), "{key} is not read");
        self.0.get(key).cloned()
    }

    /// Returns the URL of the Bare Metal API, if the cloud names it.
    pub(crate) fn endpoint(&self) -> Option<String> {
        self.get("baremetal_endpoint_override")
            .or_else(|| self.get("endpoint"))
    }

    pub(crate) fn ca_file(&self) -> Option<PathBuf> {
        self.get("cacert").map(|path| user::expand_home(&path))
    }

    /// Returns the login at Keystone for the service at `endpoint`; `None` without Keystone.
    pub(crate) fn keystone_login(&self, endpoint: &str) -> Option<Login> {
        let (text, secret) = (|key| self.get(key), |key| self.get(key).map(Secret::new));
        let implied =
            text("application_credential_secret").map(|_| "v3applicationcredential".to_owned());
        Some(Login {
            section: "auth",
            auth_url: Some(text("auth_url")?),
            auth_type: text("auth_type").or(implied),
            username: text("username"),
            user_id: text("user_id"),
            password: secret("password"),
            token: secret("token"),
            user_domain_name: text("user_domain_name"),
            user_domain_id: text("user_domain_id"),
            application_credential_id: text("application_credential_id"),
            application_credential_name: text("application_credential_name"),
            application_credential_secret: secret("application_credential_secret"),
            project_name: text("project_name").or_else(|| text("tenant_name")),
            project_id: text("project_id").or_else(|| text("tenant_id")),
            project_domain_name: text("project_domain_name"),
            project_domain_id: text("project_domain_id"),
            default_domain_id: text("default_domain"),
            domain_name: text("domain_name"),
            domain_id: text("domain_id"),
            system_scope: text("system_scope"),
            trust_id: text("trust_id"),
            endpoint_override: Some(endpoint.to_owned()),
            cafile: self.ca_file(),
            timeout: LOGIN_TIMEOUT,
            ..Login::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_entries_of_other_clouds_do_no_harm_and_values_stay_text() {
        let text = "clouds:\n  a: &a {auth: {password: 0123, auth-url: 'http://k'}, regions: [x]}\n  \
                    b: {<<: *a, cacert: x, cacert: y}\n  c:\n    auth:\n      password:\n  d:\n";
        let cloud = parse(text).unwrap().remove("b").flatten().unwrap();
        let found = ["password", "auth_url", "cacert"].map(|key| cloud.get(key).unwrap());
        assert_eq!(found, ["0123", "http://k", "y"]);
        assert!(parse("# nothing\n").unwrap().is_empty());
        assert_eq!(parse("clouds:\n  a: {password: [s3cret]}").err(), Some(2));
    }

    proptest::proptest! {
        #[test]
        fn any_quoted_password_is_read_unchanged(password in "[ -~äö]{1,20}") {
            let text = format!("clouds: {{a: {{auth: {{password: {}}}}}}}", serde_json::json!(password));
            let cloud = parse(&text).unwrap().remove("a").flatten().unwrap();
            assert_eq!(cloud.get("password"), Some(password));
        }
    }
}
