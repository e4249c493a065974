//! Options that were renamed or moved to another section. The old name keeps working, with a
//! warning.

/// The old and the current name of each renamed option, as `section.option`. Never remove a row, so
/// that old configuration files keep working.
const RENAMED: &[(&str, &str)] = &[
    // Renamed in 0.3.0.
    ("api.tls_minimum_version", "api.server_tls_minimum_version"),
];

/// A table of old and current option names.
#[derive(Clone, Copy)]
pub(crate) struct Renamed(pub(crate) &'static [(&'static str, &'static str)]);

impl Default for Renamed {
    fn default() -> Self {
        Self(RENAMED)
    }
}

impl Renamed {
    /// Returns the current section and key of a renamed option.
    pub(crate) fn current_name(
        self,
        section: &str,
        key: &str,
    ) -> Option<(&'static str, &'static str)> {
        let name = format!("{section}.{key}");
        let (_, current) = self.0.iter().find(|(old, _)| *old == name)?;
        current.split_once('.')
    }
}

/// Returns the old and current name of each renamed option, as `section.option`.
pub fn renamed() -> impl Iterator<Item = (&'static str, &'static str)> {
    RENAMED.iter().copied()
}
