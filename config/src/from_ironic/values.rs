//! The value that Ironic 39 reads for an option: from which line, under which name, with which
//! default, and with `$option` references substituted (`oslo_config/cfg.py`).
//!
//! `tests/it/scripts/ironic_conf.py` compares the tables in this file with Ironic's own options.

use super::ini::{self, Line};
use crate::config::Config;
use crate::option::Kind as _;
use crate::option::raw::Raw;
use crate::problem::{ConfigLocation, Problem};
use std::collections::BTreeMap;

/// The former names that Ironic still reads, by current name. `*` is the option's own section.
const FORMER_NAMES: &[(&str, &[&str])] = &[
    ("*.auth_type", &["*.auth_plugin"]),
    ("*.project_id", &["*.tenant-id", "*.tenant_id"]),
    ("*.project_name", &["*.tenant-name", "*.tenant_name"]),
    ("*.username", &["*.user-name", "*.user_name"]),
    ("api.server_tls_ciphers", &["*.tls_ciphers"]),
    ("api.server_tls_minimum_version", &["*.tls_minimum_version"]),
    (
        "conductor.graceful_shutdown_timeout",
        &["DEFAULT.graceful_shutdown_timeout"],
    ),
    (
        "deploy.configdrive_use_object_store",
        &["conductor.configdrive_use_swift"],
    ),
    ("neutron.cleaning_network", &["*.cleaning_network_uuid"]),
    (
        "neutron.provisioning_network",
        &["*.provisioning_network_uuid"],
    ),
    ("pxe.kernel_append_params", &["*.pxe_append_params"]),
];

/// The options for which every line counts, not only the last one (`MultiOpt`).
const REPEATED: &[&str] = &[
    "conductor.clean_step_priority_override",
    "conductor.verify_step_priority_override",
    "inspector.pci_device_alias",
    "oslo_messaging_notifications.driver",
    "oslo_policy.policy_dirs",
];

/// Ironic's defaults, where baton has another one or does not have the option.
const DEFAULTS: &[(&str, &str)] = &[
    ("DEFAULT.auth_strategy", "keystone"),
    ("DEFAULT.force_raw_images", "true"),
    ("DEFAULT.rbac_service_role_elevated_access", "false"),
    ("agent.image_download_source", "http"),
    ("api.host_ip", "0.0.0.0"),
    ("api.server_tls_minimum_version", "1.3"),
    ("console.socat_address", "$my_ip"),
    ("deploy.ramdisk_image_download_source", "local"),
    ("inspector.add_ports", "pxe"),
    (
        "inspector.default_hooks",
        "ramdisk-error,validate-interfaces,ports,architecture",
    ),
    ("inspector.hooks", "$default_hooks"),
    ("inspector.update_pxe_enabled", "true"),
    ("oslo_messaging_notifications.driver", ""),
    ("oslo_policy.policy_dirs", "policy.d"),
    ("oslo_policy.policy_file", "policy.yaml"),
    ("pxe.tftp_server", "$my_ip"),
];

/// The options of a login that keystoneauth reads from the section that `auth_section` names begin
/// with one of these.
const OF_AUTH_PLUGIN: &[&str] = &[
    "application_credential_",
    "auth_type",
    "auth_url",
    "default_domain_",
    "domain_",
    "password",
    "project_",
    "system_scope",
    "token",
    "trust_id",
    "user",
];

/// Maximum number of references that are followed for one value. Real values have a few; the limit
/// ends cycles, and bounds the length of the result.
const REFERENCES_MAX: u32 = 64;

/// A section and a key.
pub(super) type Name = (String, String);

/// The value of an option, as text.
#[derive(Clone, Debug)]
pub(super) struct Value {
    /// The lines of a repeated option are joined with commas.
    pub(super) text: String,
    /// `None` if no file sets the value.
    pub(super) place: Option<ConfigLocation>,
    /// A `$name` in the value that could not be substituted. `text` then still contains it.
    pub(super) unresolved: Option<String>,
}

impl Value {
    /// Creates a value that no file sets.
    pub(super) fn implied(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            place: None,
            unresolved: None,
        }
    }

    /// The items of a list.
    pub(super) fn items(&self) -> impl Iterator<Item = &str> {
        let items = self.text.split(',').map(str::trim);
        items.filter(|item| !item.is_empty())
    }

    /// Names an item in a message. Only the first line is shown, because the next one can be
    /// another option that is indented by accident, such as a password.
    pub(super) fn shown(&self, item: &str) -> String {
        match self.text.split_once('\n') {
            Some((first, _)) if !first.contains(item) => "an item on an indented line".to_owned(),
            _ => format!("`{item}`"),
        }
    }

    /// The value as a boolean; `None` if it is none.
    pub(super) fn flag(&self) -> Option<bool> {
        bool::read(&bool::from_text(&self.text)).ok()
    }
}

/// The assignments of all files.
pub(super) struct Values {
    /// One map for each file. A later file overrides an earlier one.
    files: Vec<BTreeMap<Name, Vec<Line>>>,
    defaults: Config,
}

impl Values {
    /// Parses files, each given as its name and its text.
    pub(super) fn parse(files: &[(String, String)]) -> Result<Self, Vec<Problem>> {
        let (mut parsed, mut problems) = (Vec::new(), Vec::new());
        for (name, text) in files {
            let mut options = BTreeMap::<_, Vec<_>>::new();
            match ini::parse(name, text) {
                Ok(lines) => {
                    for line in lines {
                        let name = (normalized(&line.section), line.key.clone());
                        options.entry(name).or_default().push(line);
                    }
                }
                Err(more) => problems.extend(more),
            }
            parsed.push(options);
        }
        if !problems.is_empty() {
            return Err(problems);
        }
        Ok(Self {
            files: parsed,
            defaults: Config::default(),
        })
    }

    /// The names of all options that the files set, as they are written.
    pub(super) fn written(&self) -> impl Iterator<Item = &Name> {
        self.files.iter().flat_map(BTreeMap::keys)
    }

    /// Returns the names under which Ironic looks for an option, the preferred one first.
    pub(super) fn names(&self, section: &str, key: &str) -> Vec<Name> {
        let is_of_plugin = OF_AUTH_PLUGIN.iter().any(|start| key.starts_with(start))
            && key != "token_cache_time"
            && self.defaults.spec(section, "auth_url").is_some();
        let other = is_of_plugin.then(|| self.lines(section, "auth_section"));
        let other = other.unwrap_or_default().pop();
        let section = other.map_or_else(|| section.to_owned(), |line| normalized(&line.value));
        let former = FORMER_NAMES.iter().filter(|(current, _)| {
            [Some((&*section, key)), Some(("*", key))].contains(&current.split_once('.'))
        });
        let former = former.flat_map(|(_, names)| names.iter());
        let former = former.filter_map(|name| name.split_once('.'));
        let all = [("*", key)].into_iter().chain(former);
        all.map(|(of, key)| (of.replace('*', &section), key.to_owned()))
            .collect()
    }

    /// Returns the lines that decide the value of an option. A former name in a later file
    /// overrides the current name in an earlier one.
    fn lines(&self, section: &str, key: &str) -> Vec<&Line> {
        let names = self.names(section, key);
        let by_file = self.files.iter();
        let by_file = by_file.filter_map(|file| names.iter().find_map(|name| file.get(name)));
        let mut lines: Vec<_> = by_file.flatten().collect();
        if !REPEATED.contains(&&*format!("{section}.{key}")) {
            lines.drain(..lines.len().saturating_sub(1));
        }
        lines
    }

    /// Returns the value that the files set, or else Ironic's default if it differs from baton's.
    pub(super) fn get(&self, section: &str, key: &str) -> Option<Value> {
        let mut budget = REFERENCES_MAX;
        self.resolve(section, key, &mut budget)
    }

    /// Returns the value that the files set, unless it is empty.
    pub(super) fn given(&self, section: &str, key: &str) -> Option<Value> {
        let value = self.get(section, key);
        value.filter(|value| value.place.is_some() && !value.text.is_empty())
    }

    fn resolve(&self, section: &str, key: &str, budget: &mut u32) -> Option<Value> {
        let lines = self.lines(section, key);
        let text = if lines.is_empty() {
            let mut defaults = DEFAULTS.iter();
            let found = defaults.find(|(name, _)| name.split_once('.') == Some((section, key)));
            found?.1.to_owned()
        } else {
            let texts: Vec<_> = lines.iter().map(|line| line.value.as_str()).collect();
            texts.join(",")
        };
        let place = lines.last().map(|line| line.place.clone());
        let (text, unresolved) = match self.substitute(section, &text, budget) {
            Ok(text) => (text, None),
            // A name on an indented line can be a part of a password; see `Value::shown`.
            Err(name) if text.lines().skip(1).any(|line| line.contains(&name)) => {
                (text, Some("…".to_owned()))
            }
            Err(name) => (text, Some(name)),
        };
        Some(Value {
            text,
            place,
            unresolved,
        })
    }

    /// Substitutes the references in `text`. The error is the name of one that has no value.
    fn substitute(&self, section: &str, text: &str, budget: &mut u32) -> Result<String, String> {
        let text = text.replace("\\$", "$$");
        let mut out = String::with_capacity(text.len());
        let mut rest = text.as_str();
        while let Some((before, after)) = rest.split_once('$') {
            out.push_str(before);
            let braced = after.strip_prefix('{');
            let inner = braced.unwrap_or(after);
            let (name, behind) = inner.split_at(name_len(inner));
            let behind = match braced {
                Some(_) => behind.strip_prefix('}'),
                None => Some(behind),
            };
            if let Some(behind) = behind.filter(|_| !name.is_empty()) {
                out.push_str(&self.referenced(section, name, budget)?);
                rest = behind;
            } else {
                out.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
            }
        }
        out.push_str(rest);
        Ok(out)
    }

    /// Resolves a reference: `section.option`, or an option of the same section or of `[DEFAULT]`.
    fn referenced(&self, section: &str, name: &str, budget: &mut u32) -> Result<String, String> {
        *budget = budget.checked_sub(1).ok_or(name)?;
        let (section, key) = name.split_once('.').unwrap_or((section, name));
        for section in [section, "DEFAULT"] {
            if let Some(value) = self.resolve(section, key, budget) {
                return value.unresolved.map_or(Ok(value.text), Err);
            }
            match self.defaults.get(section, key) {
                Raw::Text(text) => return Ok(text),
                Raw::Int(number) => return Ok(number.to_string()),
                _ => {}
            }
        }
        Err(name.to_owned())
    }
}

/// The letter case of a section does not matter, except that `[default]` is not `[DEFAULT]`.
fn normalized(section: &str) -> String {
    match section {
        "DEFAULT" => section.to_owned(),
        _ => section.to_lowercase(),
    }
}

/// Returns the length in bytes of the option name at the start of `text`.
fn name_len(text: &str) -> usize {
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.');
    if text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
        text.find(|c| !is_part(c)).unwrap_or(text.len())
    } else {
        0
    }
}
