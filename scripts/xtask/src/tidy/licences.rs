//! Checks that every dependency has a licence that `deny.toml` allows. `cargo deny` checks more: it
//! also reads the licence texts and looks for banned crates. But it takes minutes to install, so it
//! is a nightly test.

use super::Finding;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::path::Path;
use std::process::Command;

pub(super) fn check(root: &Path) -> anyhow::Result<Vec<Finding>> {
    let rules = std::fs::read_to_string(root.join("deny.toml"))?.parse::<toml::Table>()?;
    let allowed = rules["licenses"]["allow"].as_array();
    let allowed: Vec<&str> = allowed
        .into_iter()
        .flatten()
        .filter_map(toml::Value::as_str)
        .collect();
    ensure!(!allowed.is_empty(), "deny.toml allows no licence");
    let output = Command::new("cargo")
        .args([
            "metadata",
            "--format-version",
            "1",
            "--locked",
            "--all-features",
        ])
        .current_dir(root)
        .output()
        .context("could not run cargo")?;
    let metadata: Value = serde_json::from_slice(&output.stdout)
        .context("could not read what `cargo metadata` printed")?;
    let packages = metadata["packages"].as_array().into_iter().flatten();
    Ok(packages
        .filter_map(|package| {
            let licence = package["license"].as_str().unwrap_or("none");
            (!is_allowed(licence, &allowed)).then(|| {
                let text = format!(
                    "{} has the licence {licence}, which deny.toml does not allow",
                    package["name"]
                );
                Finding::file("Cargo.lock", text)
            })
        })
        .collect())
}

/// Whether the allowed licences satisfy an SPDX expression. As a simplification, brackets are
/// dropped and `OR` binds more tightly than `AND`, which matches the usual form `(A OR B) AND C`.
/// For other forms, this can refuse an acceptable expression, but never accepts an unacceptable
/// one.
fn is_allowed(expression: &str, allowed: &[&str]) -> bool {
    let plain = expression.replace(['(', ')'], "").replace('/', " OR ");
    plain.split(" AND ").all(|part| {
        part.split(" OR ").any(|licence| {
            let name = licence.split(" WITH ").next().unwrap_or(licence);
            allowed.contains(&name.trim())
        })
    })
}

#[cfg(test)]
mod tests {
    use super::is_allowed;

    #[test]
    fn one_allowed_choice_is_enough_and_every_demand_counts() {
        let allowed = ["MIT", "Apache-2.0", "Unicode-3.0"];
        for good in [
            "MIT",
            "MIT/Apache-2.0",
            "GPL-3.0 OR MIT",
            "Apache-2.0 WITH LLVM-exception OR GPL-2.0",
            "(MIT OR Apache-2.0) AND Unicode-3.0",
        ] {
            assert!(is_allowed(good, &allowed), "{good}");
        }
        for bad in ["GPL-3.0", "MIT AND GPL-3.0", "none", "MPL-2.0"] {
            assert!(!is_allowed(bad, &allowed), "{bad}");
        }
    }
}

#[cfg(test)]
mod nightly {
    /// Quicker: `this_repository_is_tidy`.
    #[test]
    #[ignore = "needs programs"]
    fn cargo_deny_accepts_the_dependencies() {
        let script = "command -v cargo-deny || cargo install --debug --locked cargo-deny@0.22.3
            cargo deny --log-level error check bans licenses sources";
        let mut shell = std::process::Command::new("sh");
        shell
            .args(["-ec", script])
            .current_dir(crate::root().unwrap());
        assert!(shell.status().unwrap().success());
    }
}
