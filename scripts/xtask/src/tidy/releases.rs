//! Checks that the workspace has a higher version than every release in `tests/released`, so that
//! operators can distinguish the versions during an upgrade.

use super::Finding;
use super::tree::Tree;
use std::collections::BTreeSet;

const FOLDER: &str = "tests/released/";

/// Releases whose folders are named after a commit instead of a version, each with the version that
/// its binary reports.
const BY_COMMIT: &[(&str, &str)] = &[
    ("c7da276", "0.1.0"),
    ("011b929", "0.1.0"),
    ("fcc05a3", "0.3.0"),
    ("ba382df", "0.4.0"),
    ("619059d", "0.5.0"),
    ("7ddc0e4", "0.6.0"),
    ("bfc30a2", "0.7.0"),
    ("0c3b08f", "0.8.0"),
    ("f422efe", "0.9.0"),
];

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    findings(tree, env!("CARGO_PKG_VERSION"))
}

fn findings(tree: &Tree, own: &str) -> Vec<Finding> {
    let releases: BTreeSet<&str> = tree
        .files()
        .filter_map(|(path, _)| path.strip_prefix(FOLDER)?.strip_suffix("/expected.json"))
        .collect();
    let finding = |name: &str| {
        let by_commit = BY_COMMIT.iter().find(|(commit, _)| *commit == name);
        let version = by_commit.map_or(name, |(_, version)| version);
        let Some(released) = numbers(version) else {
            let text = "name this folder after the version that the release reports, such as 0.3.0";
            return Some(Finding::file(&format!("{FOLDER}{name}"), text));
        };
        (numbers(own) <= Some(released)).then(|| {
            let text = format!(
                "the version is {own}, but {version} is released ({FOLDER}{name}): increase it"
            );
            Finding::file("Cargo.toml", text)
        })
    };
    releases.into_iter().filter_map(finding).collect()
}

/// Major, minor and patch, without a suffix such as `-rc.1`.
fn numbers(version: &str) -> Option<[u32; 3]> {
    let parts = version.split('-').next()?.split('.');
    let parts: Option<Vec<u32>> = parts.map(|part| part.parse().ok()).collect();
    parts?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_version_is_not_reused() {
        for (release, own, faulty) in [
            ("011b929", "0.1.0", Some("Cargo.toml")),
            ("011b929", "0.3.0", None),
            ("fcc05a3", "0.3.0", Some("Cargo.toml")),
            ("fcc05a3", "0.4.0", None),
            ("0.3.0", "0.3.0", Some("Cargo.toml")),
            ("0.3.0", "0.2.0", Some("Cargo.toml")),
            ("0.3.0", "0.10.0", None),
            ("1234567", "0.4.0", Some("tests/released/1234567")),
        ] {
            let tree = Tree::of(&[(&format!("{FOLDER}{release}/expected.json"), "{}")]);
            let found = findings(&tree, own);
            let path = found.first().map(|finding| finding.path.as_str());
            assert_eq!(path, faulty, "{release} and {own}");
        }
    }
}
