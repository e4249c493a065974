//! The options that protect something: authentication, authorization, TLS, disk erasure. If one of
//! them cannot be carried over, the conversion fails, because a comment is easily overlooked.

use super::differences::{certificate_section, find, has_keystone, has_tls};
use super::values::{Value, Values};
use crate::config::Config;
use crate::ironic;
use crate::problem::{ConfigLocation, Problem};
use std::path::PathBuf;

/// An option of baton protects something if its key contains one of these. Matching parts of names
/// covers future options too, and a needless match only makes an invalid value an error.
const PROTECTING_WORDS: &[&str] = &[
    "_ca",
    "_network",
    "allow",
    "auth",
    "cafile",
    "cert",
    "clean",
    "credential",
    "eras",
    "insecure",
    "key",
    "manage_own",
    "password",
    "permit",
    "policy",
    "rbac",
    "restrict",
    "shred",
    "ssl",
    "tls",
    "token",
];

/// Whether a value asks for protection. The value is not empty.
type Asks = fn(&Value) -> bool;

const IF_SET: Asks = |_| true;
const UNLESS_TRUE: Asks = |value| value.flag() != Some(true);
const UNLESS_FALSE: Asks = |value| value.flag() != Some(false);
const IF_PATH: Asks = |value| value.flag().is_none();
/// baton always offers TLS 1.2 and 1.3 there.
const IF_ABOVE_TLS_1_2: Asks = |value| !["1.0", "1.1", "1.2"].contains(&&*value.text);

/// Ironic's protecting options that baton does not have. `*` is each section with a login. Those
/// of connections that baton does not make, such as `[json_rpc]`, are not listed.
const UNSUPPORTED: &[(&str, Asks)] = &[
    ("*.tls_ciphers", IF_SET),
    ("*.tls_min_version", IF_ABOVE_TLS_1_2),
    ("DEFAULT.config_source", IF_SET),
    ("DEFAULT.ignore_project_check_for_admin_tasks", UNLESS_TRUE),
    ("DEFAULT.webserver_tls_ciphers", IF_SET),
    ("DEFAULT.webserver_tls_minimum_version", IF_ABOVE_TLS_1_2),
    ("agent.tls_ciphers", IF_SET),
    ("agent.tls_minimum_version", IF_ABOVE_TLS_1_2),
    ("agent.verify_ca", IF_PATH),
    ("api.disallowed_enrollment_boot_modes", IF_SET),
    ("api.enable_ramdisk_endpoints", UNLESS_TRUE),
    ("api.middleware", IF_SET),
    ("api.server_tls_ciphers", IF_SET),
    ("audit.enabled", UNLESS_FALSE),
    ("deploy.delete_configuration_priority", |value| {
        value.text != "0"
    }),
    ("deploy.image_server_auth_strategy", |value| {
        value.text != "noauth"
    }),
    ("keystone_authtoken.certfile", IF_SET),
    ("keystone_authtoken.enforce_token_bind", |value| {
        !["disabled", "permissive"].contains(&&*value.text)
    }),
    ("oslo_messaging_rabbit.ssl_enforce_fips_mode", UNLESS_FALSE),
    ("oslo_messaging_rabbit.tls_minimum_version", |value| {
        value.text.ends_with('3')
    }),
    ("redfish.tls_ciphers", IF_SET),
];

/// Whether the option of baton with this key protects something.
pub(super) fn protects(key: &str) -> bool {
    // Nothing depends on a cache or a timeout for its safety.
    let is_tuning = key.contains("cache") || key.ends_with("_timeout");
    !is_tuning && PROTECTING_WORDS.iter().any(|word| key.contains(word))
}

/// Creates the error for a protecting option that cannot be carried over.
pub(super) fn lost(name: &str, value: &Value, reason: &str) -> Problem {
    let unset = || ConfigLocation::File("Ironic's defaults".to_owned());
    Problem::NotConverted {
        place: value.place.clone().unwrap_or_else(unset),
        name: name.to_owned(),
        reason: reason.to_owned(),
    }
}

/// Returns an error for each protection that the files ask for, and that no option of baton gives.
pub(super) fn unsupported(values: &Values, folders: &[PathBuf]) -> Vec<Problem> {
    let config = Config::default();
    let logins = config.specs().filter(|spec| spec.key == "auth_url");
    let logins: Vec<_> = logins.map(|spec| spec.section).collect();
    let mut problems = Vec::new();
    for (name, asks) in UNSUPPORTED {
        let (section, key) = name.split_once('.').unwrap_or_default();
        let sections = match section {
            "*" => logins.clone(),
            _ => vec![section],
        };
        for section in sections {
            let spec = config.spec(section, key);
            if spec.is_none_or(|spec| spec.is_planned())
                && let Some(value) = values.given(section, key).filter(asks)
            {
                let reason = ironic::instead_of(section, key).filter(|_| spec.is_none());
                let reason = reason.unwrap_or("it has no effect in this version");
                problems.push(lost(&format!("{section}.{key}"), &value, reason));
            }
        }
    }
    problems.extend(of_tls(values));
    problems.extend(of_socket(values));
    problems.extend(of_policy_file(values, folders));
    problems.extend(of_policy_dirs(values, folders));
    problems
}

fn of_tls(values: &Values) -> Option<Problem> {
    let is_on = values.get("api", "enable_ssl_api")?;
    let has = |key| values.given(certificate_section(values), key).is_some();
    let reason = if is_on.flag().is_none() {
        "it is not true or false"
    } else if has_tls(values) && !(has("cert_file") && has("key_file")) {
        "neither `[api]` nor `[ssl]` has both `cert_file` and `key_file`"
    } else {
        return None;
    };
    Some(lost("api.enable_ssl_api", &is_on, reason))
}

/// A loopback port replaces the Unix socket. Every local user can connect to it.
fn of_socket(values: &Values) -> Option<Problem> {
    let socket = values.given("api", "unix_socket")?;
    let mode = values.given("api", "unix_socket_mode");
    let is_for_all = mode.is_some_and(|mode| mode.text.ends_with(['2', '3', '6', '7']));
    let is_open = values.get("DEFAULT", "auth_strategy")?.text == "noauth";
    let reason = "baton listens on TCP only, where with `noauth` every user of this host could \
                  use the API";
    (is_open && !is_for_all).then(|| lost("api.unix_socket", &socket, reason))
}

fn of_policy_file(values: &Values, folders: &[PathBuf]) -> Option<Problem> {
    let file = values.get("oslo_policy", "policy_file");
    let file = file.filter(|_| has_keystone(values))?;
    let reason = find(folders, &file.text).err()?;
    Some(lost("oslo_policy.policy_file", &file, &reason))
}

fn of_policy_dirs(values: &Values, folders: &[PathBuf]) -> Option<Problem> {
    let dirs = values.get("oslo_policy", "policy_dirs");
    let dirs = dirs.filter(|_| has_keystone(values))?;
    let reason = dirs.items().find_map(|dir| {
        let may_have_rules = match find(folders, dir) {
            Ok(Some(dir)) => !dir.read_dir().is_ok_and(|mut files| files.next().is_none()),
            // Another directory than the default may exist only on the host of Ironic.
            Ok(None) => dir != "policy.d",
            Err(reason) => return Some(reason),
        };
        may_have_rules.then(|| {
            format!(
                "baton reads one policy file; merge the rules in {} into `policy_file`, replacing \
                 rules of the same name, and set `policy_dirs` to an empty directory",
                dirs.shown(dir)
            )
        })
    })?;
    Some(lost("oslo_policy.policy_dirs", &dirs, &reason))
}
