//! Checks that the top level has only the folders of the design, and `crates/` only its groups.

use super::Finding;
use super::tree::Tree;
use std::collections::BTreeSet;

/// ARCHITECTURE.md says what belongs into each.
const FOLDERS: &[&str] = &[
    "actors/",
    "chaos-tests/",
    "cluster/",
    "config/",
    "crates/clients/",
    "crates/core/",
    "crates/interfaces/",
    "crates/util/",
    "docs/",
    "scripts/",
    "src/",
    "tests/",
];

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let unknown: BTreeSet<&str> = tree
        .files()
        .map(|(path, _)| path)
        // Tools and editors keep their settings in hidden folders.
        .filter(|path| !path.starts_with('.'))
        .filter(|path| !FOLDERS.iter().any(|folder| path.starts_with(folder)))
        .filter_map(|path| {
            let depth = usize::from(path.starts_with("crates/"));
            path.get(..path.match_indices('/').nth(depth)?.0)
        })
        .collect();
    let text = format!("move this folder into one of {}", FOLDERS.join(" "));
    let finding = |folder| Finding::file(folder, &text);
    unknown.into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_new_folder_is_found_once() {
        let paths = [
            "README.md",
            ".github/workflows/ci.yml",
            "crates/core/new/src/lib.rs",
            "crates/new/src/lib.rs",
            "srcs/Cargo.toml",
            "srcs/src/lib.rs",
        ];
        let findings = check(&Tree::of(&paths.map(|path| (path, ""))));
        let folders = Vec::from_iter(findings.iter().map(|finding| &finding.path));
        assert_eq!(folders, ["crates/new", "srcs"]);
    }
}
