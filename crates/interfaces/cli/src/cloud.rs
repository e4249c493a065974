//! Reads credentials as OpenStack's clients do: from `clouds.yaml` with `secure.yaml`, or from the
//! variables that an `openrc` file sets. `tests/it/scripts/clouds.py` compares with openstacksdk.

use crate::ClientError;
use baton_config::sections::Login;
use baton_config::{text_file, user};
use baton_model::secret::Secret;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_saphyr::DuplicateKeyPolicy;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The settings that baton reads. The variable for `auth_url` is `OS_AUTH_URL`.
#[rustfmt::skip] // one topic per line
const KEYS: &[&str] = &[
    "auth_type", "auth_url", "endpoint", "baremetal_endpoint", "baremetal_endpoint_override",
    "cacert", "cert", "key", "verify", "insecure", "tls_ciphers", "tls_min_version",
    "region_name", "user_name", "auth_token", "default_domain_id", "default_domain_name",
    "username", "user_id", "password", "token", "user_domain_name", "user_domain_id",
    "application_credential_id", "application_credential_name", "application_credential_secret",
    "project_name", "project_id", "tenant_name", "tenant_id", "project_domain_name", "project_domain_id",
    "default_domain", "domain_name", "domain_id", "system_scope", "trust_id",
];

/// The values of `auth_type` that baton supports.
#[rustfmt::skip] // one topic per line
const AUTH_TYPES: &[&str] = &[
    "password", "v3password", "token", "v3token", "v3applicationcredential",
    "http_basic", "none", "None", "noauth",
];

/// Keystone needs a second or two for a password.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);

/// The settings of one cloud, with those below `auth`. None is empty.
#[derive(Default)]
pub(crate) struct Cloud {
    values: BTreeMap<String, String>,
    /// Why settings could not be applied.
    ignored: Vec<&'static str>,
}

/// A cloud as it is written. An empty value hides that of an earlier file.
#[derive(Default)]
struct Entry {
    top: BTreeMap<String, String>,
    auth: BTreeMap<String, String>,
    /// The settings whose meaning depends on their YAML type.
    typed: BTreeMap<String, Value>,
}

type Entries = BTreeMap<String, Option<Entry>>;

#[derive(Default, Deserialize)]
struct File {
    clouds: Option<Entries>,
    #[serde(rename = "public-clouds")]
    profiles: Option<Entries>,
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(yaml: D) -> Result<Self, D::Error> {
        yaml.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Entry {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the settings of a cloud")
    }

    /// Reads each value as text, so that a password such as `0123` stays as it is.
    fn visit_map<M: MapAccess<'de>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some(key) = map.next_key::<String>()? {
            let key = key.replace('-', "_");
            match key.as_str() {
                "auth" => self.auth = map.next_value::<Option<Self>>()?.unwrap_or_default().top,
                "verify" | "insecure" | "regions" | "region_name" | "profile" | "cloud" => {
                    self.typed.insert(key, map.next_value()?);
                }
                name if KEYS.contains(&name) => {
                    let value = map.next_value::<Option<String>>()?;
                    self.top.insert(key, value.unwrap_or_default());
                }
                _ => map.next_value::<IgnoredAny>().map(drop)?,
            }
        }
        Ok(self)
    }
}

impl Entry {
    fn merge(&mut self, later: Self) {
        self.top.extend(later.top);
        self.auth.extend(later.auth);
        self.typed.extend(later.typed);
    }

    /// Adds the defaults of the profile; `None` if `clouds-public.yaml` does not have it.
    fn apply_profile(&mut self) -> Option<()> {
        let name = self.typed.get("profile").or(self.typed.get("cloud"));
        if let Some(name) = name.and_then(Value::as_str) {
            let file = read(&user::openstack_file("clouds-public")?).ok()?;
            let mut profile = file.profiles?.remove(name).flatten()?;
            if self.typed.contains_key("region_name") {
                profile.typed.remove("regions");
            }
            let own = std::mem::replace(self, profile);
            self.merge(own);
        }
        Some(())
    }

    /// Applies the region `OS_REGION_NAME`, or else the first; `None` if it is missing or invalid.
    fn apply_region(&mut self) -> Option<()> {
        let wanted = user::openstack_variable("region_name");
        let regions = match self.typed.get("regions").or(self.typed.get("region_name")) {
            Some(Value::Array(list)) if !list.is_empty() => list.clone(),
            Some(Value::String(names)) => names.split(',').map(Value::from).collect(),
            _ => vec![Value::from(wanted.clone())],
        };
        let name = |one: &Value| one.get("name").unwrap_or(one).as_str().map(str::to_owned);
        let region = regions
            .into_iter()
            .find(|one| wanted.is_none() || name(one) == wanted)?;
        self.top
            .insert("region_name".to_owned(), name(&region).unwrap_or_default());
        if let Some(values) = region.get("values") {
            self.merge(Self::deserialize(values).ok()?);
        }
        Some(())
    }

    /// Returns the value that wins among the names and the two levels of a setting.
    fn value(&self, key: &str) -> Option<String> {
        let top = |key: &str| self.top.get(key).filter(|text| !text.is_empty()).cloned();
        let auth = |key: &str| self.auth.get(key).filter(|text| !text.is_empty()).cloned();
        let top_first = |key: &str| top(key).or(auth(key));
        match key {
            "username" => auth(key)
                .or(auth("user_name"))
                .or(top(key))
                .or(top("user_name")),
            "token" => top_first(key).or(top_first("auth_token")),
            "project_id" => top_first(key).or(top_first("tenant_id")),
            "project_name" => top_first(key).or(top_first("tenant_name")),
            "domain_id" | "user_domain_id" | "project_domain_id" => top_first(key),
            "domain_name" | "user_domain_name" | "project_domain_name" => top_first(key),
            _ => auth(key).or(top(key)),
        }
    }

    /// Replaces references to other settings, such as `{region_name}`. Errors quote the result, so
    /// secrets are not inserted.
    fn expand(&self, mut text: String) -> String {
        for (key, value) in &self.top {
            if key.ends_with("name") || key.ends_with("_id") {
                text = text.replace(&format!("{{{key}}}"), value);
            }
        }
        text
    }

    /// Returns a setting that can have several types, if it is text.
    fn text(&self, key: &str) -> Option<&str> {
        let typed = self.typed.get(key).and_then(Value::as_str);
        typed.or(self.top.get(key).map(String::as_str))
    }

    fn is_insecure(&self) -> bool {
        let text = self.text("insecure");
        matches!(self.typed.get("insecure"), Some(Value::Bool(true)))
            || matches!(self.typed.get("verify"), Some(Value::Bool(false)))
            || text.is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    fn resolve(mut self) -> Cloud {
        let mut cloud = Cloud::default();
        if self.apply_profile().is_none() {
            cloud
                .ignored
                .push("`profile` names no entry of a valid clouds-public.yaml");
        }
        if self.apply_region().is_none() {
            cloud
                .ignored
                .push("`regions` lacks OS_REGION_NAME, or has invalid values");
        }
        for &key in KEYS {
            let is_location = key.starts_with("baremetal_")
                || matches!(key, "auth_url" | "cacert" | "cert" | "key");
            let value = match key {
                "insecure" => self.is_insecure().then(|| "true".to_owned()),
                _ if is_location => self.value(key).map(|text| self.expand(text)),
                _ => self.value(key),
            };
            cloud.set(key, value);
        }
        // As text, `verify` is the path of a CA file, even in `OS_VERIFY=false`.
        match self.text("verify").filter(|_| !cloud.has("cacert")) {
            Some(path) if Path::new(path).is_file() => cloud.set("cacert", Some(path.to_owned())),
            Some(_) => cloud.ignored.push("`verify` is text, but names no CA file"),
            None => {}
        }
        // Beside a project, `domain_*` is no scope, but the domain of the user and the project.
        if cloud.has("project_id") || cloud.has("project_name") {
            cloud.inherit_domains("domain");
        }
        if matches!(
            cloud.get("auth_type").as_deref(),
            None | Some("password" | "token")
        ) {
            cloud.inherit_domains("default_domain");
        }
        cloud
    }
}

/// Returns the clouds of a file, or the line of its error. The parser's message would quote lines
/// with passwords.
fn parse(text: &str) -> Result<File, u64> {
    let options = serde_saphyr::options! { duplicate_keys: DuplicateKeyPolicy::LastWins };
    let file = serde_saphyr::from_str_with_options::<Option<File>>(text, options);
    let file = file.map_err(|cause| cause.location().map_or(1, |location| location.line()))?;
    Ok(file.unwrap_or_default())
}

fn read(file: &Path) -> Result<File, ClientError> {
    let name = file.display();
    let text =
        text_file::read(file).map_err(ClientError::because(format!("could not read {name}")))?;
    parse(&text).map_err(|line| {
        ClientError::new(format!("{name}: line {line} is not valid in a clouds.yaml"))
    })
}

impl Cloud {
    pub(crate) fn of_variables() -> Self {
        let mut entry = Entry::default();
        for &key in KEYS {
            let value = user::openstack_variable(key);
            entry.top.extend(value.map(|value| (key.to_owned(), value)));
        }
        entry.resolve()
    }

    /// Returns an entry of `clouds.yaml`. The values of `secure.yaml` win.
    pub(crate) fn named(name: &str) -> Result<Self, ClientError> {
        let find = |stem: &str, variable: &str| {
            let named = user::openstack_variable(variable).map(PathBuf::from);
            named.or_else(|| user::openstack_file(stem))
        };
        let missing = "found no clouds.yaml; set OS_CLIENT_CONFIG_FILE to its path";
        let file = find("clouds", "client_config_file").ok_or_else(|| ClientError::new(missing))?;
        let mut clouds = read(&file)?.clouds.unwrap_or_default();
        let mut entry = clouds.remove(name).flatten();
        // As in openstacksdk, a file that only another user can read is skipped.
        let secure = find("secure", "client_secure_file");
        if let Some(file) = secure.filter(|file| std::fs::File::open(file).is_ok())
            && let Some(later) = read(&file)?
                .clouds
                .unwrap_or_default()
                .remove(name)
                .flatten()
        {
            entry.get_or_insert_default().merge(later);
        }
        entry.map(Entry::resolve).ok_or_else(|| {
            let names = Vec::from_iter(clouds.into_keys()).join(", ");
            ClientError::new(format!(
                "{}: there is no cloud {name}; it has: {names}",
                file.display()
            ))
        })
    }

    /// Moves `SOURCE_id` and `SOURCE_name` to the user and the project, unless they have their own.
    fn inherit_domains(&mut self, source: &str) {
        for kind in ["id", "name"] {
            if let Some(domain) = self.values.remove(&format!("{source}_{kind}")) {
                for owner in ["user", "project"] {
                    let own = self.values.entry(format!("{owner}_domain_{kind}"));
                    own.or_insert_with(|| domain.clone());
                }
            }
        }
    }

    /// Names the settings that have no effect. `unsupported` has those that only the caller lacks.
    pub(crate) fn warn_of_ignored(&self, unsupported: &[&str], warn: &dyn Fn(&str)) {
        for reason in &self.ignored {
            warn(&format!("an OpenStack setting has no effect: {reason}"));
        }
        for key in ["tls_ciphers", "tls_min_version"].iter().chain(unsupported) {
            if self.has(key) {
                let also = if *key == "insecure" {
                    " or `verify: false`"
                } else {
                    ""
                };
                warn(&format!(
                    "this command does not support the OpenStack setting `{key}`{also}"
                ));
            }
        }
        if let Some(kind) = self
            .get("auth_type")
            .filter(|kind| !AUTH_TYPES.contains(&kind.as_str()))
        {
            warn(&format!("baton does not support the `auth_type` {kind}"));
        }
    }

    /// Replaces a setting, unless `value` is missing or empty.
    pub(crate) fn set(&mut self, key: &str, value: Option<String>) {
        let value = value.filter(|value| !value.is_empty());
        self.values
            .extend(value.map(|value| (key.to_owned(), value)));
    }

    pub(crate) fn unset(&mut self, key: &str) {
        self.values.remove(key);
    }

    pub(crate) fn get(&self, key: &str) -> Option<String> {
        debug_assert!(KEYS.contains(&key), "{key} is not read");
        self.values.get(key).cloned()
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// Returns the URL of the Bare Metal API, if the cloud names it.
    pub(crate) fn endpoint(&self) -> Option<String> {
        self.get("baremetal_endpoint_override")
            .or_else(|| self.get("baremetal_endpoint"))
            .or_else(|| self.get("endpoint"))
    }

    pub(crate) fn file(&self, key: &str) -> Option<PathBuf> {
        self.get(key).map(|path| user::expand_home(&path))
    }

    /// Returns the login at Keystone for the service at `endpoint`; `None` without Keystone.
    pub(crate) fn keystone_login(&self, endpoint: &str) -> Option<Login> {
        let (text, secret) = (|key| self.get(key), |key| self.get(key).map(Secret::new));
        let has_password = self.has("password") && (self.has("username") || self.has("user_id"));
        let implied = (self.has("application_credential_secret") && !has_password)
            .then(|| "v3applicationcredential".to_owned());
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
            project_name: text("project_name"),
            project_id: text("project_id"),
            project_domain_name: text("project_domain_name"),
            project_domain_id: text("project_domain_id"),
            default_domain_id: text("default_domain"),
            domain_name: text("domain_name"),
            domain_id: text("domain_id"),
            system_scope: text("system_scope"),
            trust_id: text("trust_id"),
            endpoint_override: Some(endpoint.to_owned()),
            cafile: self.file("cacert"),
            certfile: self.file("cert"),
            keyfile: self.file("key").filter(|_| self.has("cert")),
            insecure: self.has("insecure"),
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
        let cloud = parse(text)
            .unwrap()
            .clouds
            .unwrap()
            .remove("b")
            .flatten()
            .unwrap();
        let found = ["password", "auth_url", "cacert"].map(|key| cloud.value(key).unwrap());
        assert_eq!(found, ["0123", "http://k", "y"]);
        assert!(parse("# nothing\n").unwrap().clouds.is_none());
        assert_eq!(parse("clouds:\n  a: {password: [s3cret]}").err(), Some(2));
    }

    proptest::proptest! {
        #[test]
        fn any_quoted_password_is_read_unchanged(password in "[ -~äö]{1,20}") {
            let text = format!("clouds: {{a: {{auth: {{password: {}}}}}}}", serde_json::json!(password));
            let cloud = parse(&text).unwrap().clouds.unwrap().remove("a").flatten().unwrap();
            assert_eq!(cloud.value("password"), Some(password));
        }
    }
}
