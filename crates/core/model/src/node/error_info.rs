//! The kind and the parts of a node's `last_error`. They are stored beside the text.

use serde::{Deserialize, Serialize};

/// What has failed. Stored; append variants only.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum ErrorKind {
    /// Anything that no decision depends on.
    #[default]
    Other,
    /// A power change has failed or was cancelled.
    Power,
    /// The check or the change of the BMC's password has failed.
    Password,
}

/// Describes a `last_error`. Positions are byte offsets; the text has at most 16 KiB.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ErrorInfo {
    /// What has failed.
    pub kind: ErrorKind,
    cause_at: u16,
    clean_up_at: Option<u16>,
}

impl From<ErrorKind> for ErrorInfo {
    fn from(kind: ErrorKind) -> Self {
        Self {
            kind,
            ..Self::default()
        }
    }
}

impl ErrorInfo {
    /// Describes a text whose cause follows an introduction that lists should leave out.
    #[must_use]
    pub fn with_cause_at(at: usize) -> Self {
        Self {
            cause_at: at.try_into().unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Sets where the error of a clean-up that is still retried was appended, if any.
    #[must_use]
    pub fn with_clean_up_at(mut self, at: Option<usize>) -> Self {
        self.clean_up_at = at.and_then(|at| at.try_into().ok());
        self
    }

    pub(crate) fn cause(self, error: &str) -> &str {
        error.get(self.cause_at.into()..).unwrap_or(error)
    }

    pub(crate) fn before_clean_up(self, error: &str) -> &str {
        let first = self.clean_up_at.and_then(|at| error.get(..at.into()));
        first.unwrap_or(error)
    }
}
