//! The xtask command `docs`: writes the files that are generated from code. Tests fail if such a
//! file is outdated.

#[cfg(test)]
#[path = "../../../tests/contract/generated.rs"]
mod generated;

use crate::driver_info;
use anyhow::Context as _;
use baton_config::document;
use std::path::Path;

/// The path and the text of each file.
fn files() -> [(&'static str, String); 3] {
    [
        ("config/baton.sample.toml", document::sample()),
        ("docs/reference/configuration.md", document::reference()),
        ("docs/reference/driver-info.md", driver_info::page()),
    ]
}

/// Writes all generated files and returns their paths.
pub(crate) fn write(root: &Path) -> anyhow::Result<Vec<&'static str>> {
    let mut written = Vec::new();
    for (path, text) in files() {
        std::fs::write(root.join(path), text).with_context(|| format!("writing {path}"))?;
        written.push(path);
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_generated_files_are_up_to_date() {
        for (path, text) in super::files() {
            super::generated::check(path, &text);
        }
    }
}
