//! Which options can change while baton runs (SIGHUP), and why the others cannot.

use crate::config::Config;
use crate::option::spec::Section;
use baton_model::error_code::ErrorCode;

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
            if from == to {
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

fn shown(value: &str) -> String {
    if value.is_empty() {
        "unset".to_owned()
    } else {
        value.to_owned()
    }
}
