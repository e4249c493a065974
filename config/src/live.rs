//! Which options can change while baton runs (SIGHUP), and why the others cannot.

use crate::config::Config;
use crate::option::spec::{Section, Spec};
use crate::source::env::Environment;
use baton_model::error_code::ErrorCode;
use std::path::Path;

/// One option that changes.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// Its section.
    pub section: &'static str,
    /// Its name.
    pub key: &'static str,
    /// The old value, as `config show` prints it.
    pub from: String,
    /// The new value.
    pub to: String,
}

/// A change of the configuration that can be applied without a restart.
#[derive(Clone, Debug)]
pub struct LiveChange {
    /// The changed options; may be empty.
    pub changes: Vec<Change>,
    /// The new configuration.
    pub config: Config,
}

/// A changed option that needs a restart.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error(
    "`{section}.{key}` cannot change from {from} to {to} without a restart: {reason}",
    section = change.section, key = change.key, from = change.from, to = change.to
)]
pub struct NotLive {
    /// The change.
    pub change: Change,
    /// Why it needs a restart.
    pub reason: &'static str,
}

impl NotLive {
    /// Returns the error code for `baton explain`.
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        ErrorCode("CFG-201")
    }
}

/// Returns the options that differ between `old` and `new`. If any of them needs a restart, the new
/// configuration is refused as a whole.
///
/// # Errors
/// Every changed option that needs a restart, with the reason.
pub fn diff_live(old: &Config, new: &Config) -> Result<LiveChange, Vec<NotLive>> {
    let mut changes = Vec::new();
    let mut refused = Vec::new();
    for (before, after) in old.sections().into_iter().zip(new.sections()) {
        for spec in before.specs() {
            let (from, to) = (before.get(spec.key), after.get(spec.key));
            if from == to || !is_used_while_running(spec) {
                continue;
            }
            let change = Change {
                section: spec.section,
                key: spec.key,
                from: shown(&from.shown(spec.secret)),
                to: shown(&to.shown(spec.secret)),
            };
            if spec.is_live() {
                changes.push(change);
            } else {
                refused.push(NotLive {
                    change,
                    reason: Section::fixed_because(before),
                });
            }
        }
    }
    if refused.is_empty() {
        Ok(LiveChange {
            changes,
            config: new.clone(),
        })
    } else {
        Err(refused)
    }
}

/// How a file differs from the configuration in effect. Options are named `section.key`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unapplied {
    /// Whether the file cannot be read, or has an error.
    pub is_invalid: bool,
    /// The changed options that make a reload fail.
    pub need_restart: Vec<String>,
    /// The other changed options.
    pub need_reload: Vec<String>,
}

impl Config {
    /// Compares this configuration with what its file says now.
    #[must_use]
    pub fn unapplied(&self, file: &Path, env: &Environment) -> Unapplied {
        let Ok(new) = Self::load(Some(file), env) else {
            return Unapplied {
                is_invalid: true,
                ..Unapplied::default()
            };
        };
        let differs =
            |spec: &&Spec| self.get(spec.section, spec.key) != new.get(spec.section, spec.key);
        let names = |is_live| {
            let used = self.specs().filter(|spec| is_used_while_running(spec));
            let changed = used.filter(|spec| spec.is_live() == is_live);
            changed.filter(differs).map(Spec::name).collect()
        };
        Unapplied {
            is_invalid: false,
            need_restart: names(false),
            need_reload: names(true),
        }
    }
}

/// `join` and `peers` only help a conductor to become a member. `baton setup --invite` changes
/// `join` in the file of a running conductor.
fn is_used_while_running(spec: &Spec) -> bool {
    !matches!((spec.section, spec.key), ("cluster", "join" | "peers"))
}

fn shown(value: &str) -> String {
    if value.is_empty() {
        "unset".to_owned()
    } else {
        value.to_owned()
    }
}
