//! Environment variables named `BATON__SECTION__KEY`. Each one overrides an option of the file.

use super::{OptionAssignment, Value};
use crate::problem::ConfigLocation;

/// Prefix of baton's variables. Section and option are separated by two underscores, because their
/// names contain single ones.
pub(crate) const PREFIX: &str = "BATON__";

/// The environment variables that concern the configuration.
#[derive(Clone, Default)]
pub struct Environment(Vec<(String, String)>);

impl Environment {
    /// The variables of this process. A variable that is not UTF-8 is ignored.
    #[must_use]
    pub fn of_process() -> Self {
        Self::from_pairs(std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        }))
    }

    /// No variables.
    #[must_use]
    pub const fn empty() -> Self {
        Self(Vec::new())
    }

    /// The given variables. Those without baton's prefix are ignored.
    #[must_use]
    pub fn from_pairs(pairs: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut ours: Vec<_> = pairs
            .into_iter()
            .filter(|(name, _)| name.starts_with(PREFIX))
            .collect();
        ours.sort();
        Self(ours)
    }

    /// Returns the options that the variables set. A name without a second `__` gets an empty key,
    /// which matches no option.
    pub(crate) fn given(&self) -> impl Iterator<Item = OptionAssignment> {
        self.0.iter().map(|(name, value)| {
            let rest = name.strip_prefix(PREFIX).unwrap_or(name);
            let (section, key) = rest.split_once("__").unwrap_or((rest, ""));
            let section = if section == "DEFAULT" {
                section.to_owned()
            } else {
                section.to_lowercase()
            };
            OptionAssignment {
                section,
                key: key.to_lowercase(),
                value: Value::Text(value.clone()),
                place: ConfigLocation::Variable(name.clone()),
            }
        })
    }
}

/// Prints only the names, because a value may be a credential.
impl std::fmt::Debug for Environment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set()
            .entries(self.0.iter().map(|(name, _)| name))
            .finish()
    }
}
