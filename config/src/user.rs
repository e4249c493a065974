//! What the environment says about the person who runs a command.

use std::ffi::OsString;
use std::path::PathBuf;

fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

/// Returns the name of the Unix user; under `sudo`, of the one who has called it.
#[must_use]
pub fn name() -> Option<String> {
    ["SUDO_USER", "USER", "LOGNAME"]
        .into_iter()
        .find_map(variable)?
        .into_string()
        .ok()
}

fn in_config_home(path: &str) -> Option<PathBuf> {
    let usual = || Some(PathBuf::from(variable("HOME")?).join(".config"));
    let home = variable("XDG_CONFIG_HOME")
        .map(PathBuf::from)
        .or_else(usual);
    Some(home?.join(path))
}

/// Returns the file that `baton login` writes.
#[must_use]
pub fn login_file() -> Option<PathBuf> {
    let named = variable("BATON_LOGIN_FILE").map(PathBuf::from);
    named.or_else(|| in_config_home("baton/login.json"))
}

/// Whether a variable names the admin endpoint or its token, which then wins against a login.
#[must_use]
pub fn names_admin_endpoint() -> bool {
    let names = ["BATON__ADMIN__LISTEN", "BATON__ADMIN__TOKEN"];
    names.into_iter().any(|name| variable(name).is_some())
}

/// Finds `clouds.yaml`, in the order of openstacksdk.
#[must_use]
pub fn clouds_file() -> Option<PathBuf> {
    let usual = [
        Some("clouds.yaml".into()),
        in_config_home("openstack/clouds.yaml"),
        Some("/etc/openstack/clouds.yaml".into()),
    ];
    let named = variable("OS_CLIENT_CONFIG_FILE").map(PathBuf::from);
    named.or_else(|| usual.into_iter().flatten().find(|file| file.exists()))
}
