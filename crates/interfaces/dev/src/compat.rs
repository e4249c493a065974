//! For `--program` with baton 0.1.0, which refuses to start with interfaces that it does not know.

/// Removes the newer console interfaces from `config`.
pub(super) fn for_any_version(config: &str) -> String {
    config.replace(r#""redfish-ssh", "redfish-graphical", "#, "")
}
