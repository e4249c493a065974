//! The health that a BMC reports for its machine, a part, or an event.

use serde::{Deserialize, Serialize};

/// The health of a machine or a part, ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Health {
    /// Nothing is wrong.
    Ok,
    /// It works, and somebody should look at it.
    Warning,
    /// It has failed, or is about to.
    Critical,
}

impl Health {
    /// All of them, the best first.
    pub const ALL: [Self; 3] = [Self::Ok, Self::Warning, Self::Critical];

    /// Returns the name used by Redfish and Ironic.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Warning => "Warning",
            Self::Critical => "Critical",
        }
    }

    /// Parses a name, ignoring case.
    #[must_use]
    pub fn from_name(word: &str) -> Option<Self> {
        let is_meant = |health: &Self| health.as_str().eq_ignore_ascii_case(word);
        Self::ALL.into_iter().find(is_meant)
    }
}
