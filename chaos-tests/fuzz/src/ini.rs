//! `ironic.conf`, and the values of all options.

use baton_config::{Config, Environment, from_ironic};
use std::sync::LazyLock;
use tempfile::NamedTempFile;

/// The parsers and their tests.
pub const SOURCES: &[&str] = &["config/src/from_ironic", "config/src/option/kinds"];

static FILE: LazyLock<NamedTempFile> = LazyLock::new(|| NamedTempFile::new().unwrap());

/// What is converted is valid TOML, whatever the values and comments contain.
pub fn check(input: &[u8]) {
    // The conversion reads the files that options name.
    if input
        .windows(4)
        .any(|part| [b"/dev", b"proc", b"/sys"].contains(&part.try_into().unwrap()))
    {
        return;
    }
    std::fs::write(FILE.path(), input).unwrap();
    if let Ok(converted) = from_ironic(&[FILE.path().into()]) {
        converted.toml.parse::<toml::Table>().unwrap();
        drop(Config::parse(
            "baton.toml",
            &converted.toml,
            &Environment::default(),
        ));
    }
}

/// Returns each option with its default.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let config = Config::default();
    let options = config.specs().map(|spec| {
        let value = config.get(spec.section, spec.key).to_string();
        let value = value.replace(['"', '[', ']'], "");
        format!("[{}]\n{} = {value}\n", spec.section, spec.key).into()
    });
    options.collect()
}
