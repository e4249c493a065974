//! Sets a node's `last_error`, and answers questions about it.

use super::edit::clip;
use super::error_info::{ErrorInfo, ErrorKind};
use super::record::NodeRecord;
use crate::compat::texts;

impl NodeRecord {
    pub(crate) fn set_last_error(&mut self, text: Option<&str>, info: Option<ErrorInfo>) {
        (self.last_error, self.last_error_info) = (text.map(clip), info);
    }

    /// Describes `last_error`, whichever version has written it.
    #[must_use]
    pub fn error_info(&self) -> ErrorInfo {
        let from_text = || self.last_error.as_deref().map(texts::error_info);
        self.last_error_info.or_else(from_text).unwrap_or_default()
    }

    /// Whether `last_error` is that of a power change that has failed or was cancelled.
    #[must_use]
    pub fn has_power_error(&self) -> bool {
        self.error_info().kind == ErrorKind::Power
    }

    /// Whether `last_error` is that of a check or a change of the BMC's password.
    #[must_use]
    pub fn has_password_error(&self) -> bool {
        self.error_info().kind == ErrorKind::Password
    }

    /// Returns `last_error` without Ironic's long sentence that power sync writes before the error
    /// of the BMC.
    #[must_use]
    pub fn error_cause(&self) -> Option<&str> {
        Some(self.error_info().cause(self.last_error.as_deref()?))
    }

    /// Returns `last_error` without what a failing clean-up has appended; empty if there is none.
    #[must_use]
    pub fn error_before_clean_up(&self) -> &str {
        let error = self.last_error.as_deref().unwrap_or_default();
        self.error_info().before_clean_up(error)
    }
}
