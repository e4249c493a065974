//! What the environment says about the person who runs a command.

use crate::Config;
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

/// The file that `baton login` writes.
pub struct LoginFile {
    /// Where it is.
    pub path: PathBuf,
    /// `BATON_LOGIN_FILE` names it, so no other site may take its place.
    pub is_named: bool,
}

/// Returns `None` if `BATON_LOGIN_FILE` is empty, and by default for who can read a conductor's
/// configuration: `sudo baton` must reach that conductor when all others are lost.
#[must_use]
pub fn login_file() -> Option<LoginFile> {
    let named = std::env::var_os("BATON_LOGIN_FILE");
    let path = match &named {
        Some(path) => (!path.is_empty()).then(|| path.into()),
        None => in_config_home("baton/login.json").filter(|_| Config::file(None).is_none()),
    };
    Some(LoginFile {
        path: path?,
        is_named: named.is_some(),
    })
}

/// Whether a variable names the admin endpoint or its token, which then wins against a login.
#[must_use]
pub fn names_admin_endpoint() -> bool {
    let names = ["BATON__ADMIN__LISTEN", "BATON__ADMIN__TOKEN"];
    names.into_iter().any(|name| variable(name).is_some())
}

/// Returns the variable of an `openrc` file for a setting, such as `OS_AUTH_URL` for `auth_url`.
#[must_use]
pub fn openstack_variable(key: &str) -> Option<String> {
    variable(&format!("OS_{}", key.to_uppercase()))?
        .into_string()
        .ok()
}

/// Replaces a leading `~/` with the home directory.
#[must_use]
pub fn expand_home(path: &str) -> PathBuf {
    let in_home = path.strip_prefix("~/").zip(variable("HOME"));
    in_home.map_or_else(
        || path.into(),
        |(rest, home)| PathBuf::from(home).join(rest),
    )
}

/// Finds a file such as `clouds.yaml` by its `stem`, in the order of openstacksdk. A readable file
/// wins.
#[must_use]
pub fn openstack_file(stem: &str) -> Option<PathBuf> {
    let site = variable("XDG_CONFIG_DIRS").unwrap_or_else(|| "/etc/xdg".into());
    let folders = [
        Some(PathBuf::new()),
        in_config_home("openstack"),
        Some(expand_home("~/.config/openstack")),
        Some(PathBuf::from(site).join("openstack")),
        Some("/etc/openstack".into()),
    ];
    let in_folder = |folder: PathBuf| {
        ["yaml", "yml", "json"].map(|ending| folder.join(stem).with_extension(ending))
    };
    let files = folders.into_iter().flatten().flat_map(in_folder);
    files
        .filter(|file| file.exists())
        .min_by_key(|file| std::fs::File::open(file).is_err())
}
