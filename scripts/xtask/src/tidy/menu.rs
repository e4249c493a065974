//! Checks that every page of the manual is in the menu of the site and is linked from the README.

use super::Finding;
use super::paths::linked;
use super::tree::Tree;
use std::collections::BTreeSet;

const MENU: &str = "scripts/site.yml";
const README: &str = "README.md";

/// Pages that the README need not link individually: the start page of the site, and two folders.
const NOT_IN_README: &[&str] = &["docs/index.md", "docs/adr/", "docs/reference/errors/"];

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let entries = tree.get(MENU).unwrap_or_default().lines().map(str::trim);
    let menu: BTreeSet<String> = entries
        .filter(|line| line.starts_with("- ") && line.ends_with(".md"))
        .filter_map(|line| Some(format!("docs/{}", line.rsplit(' ').next()?)))
        .collect();
    let readme = linked(README, tree.get(README).unwrap_or_default());
    let readme: BTreeSet<String> = readme.map(|(path, _)| path).collect();

    let mut findings = Vec::new();
    let paths = tree.files().map(|(path, _)| path);
    for page in paths.filter(|path| path.starts_with("docs/") && path.ends_with(".md")) {
        if !menu.contains(page) {
            findings.push(Finding::file(MENU, format!("add `{page}` to the menu")));
        }
        if !readme.contains(page) && !NOT_IN_README.iter().any(|start| page.starts_with(start)) {
            findings.push(Finding::file(README, format!("add a link to `{page}`")));
        }
    }
    let gone = menu.iter().filter(|page| tree.get(page).is_none());
    findings.extend(gone.map(|page| Finding::file(MENU, format!("there is no `{page}`"))));
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_without_an_entry_and_entries_without_a_page_are_found() {
        let menu =
            "nav:\n  - Start: a.md\n  - Part:\n      - adr/1.md\n      - gone.md\n# - b.md\n";
        let tree = Tree::of(&[
            (MENU, menu),
            (README, "[a](docs/a.md)"),
            ("docs/a.md", ""),
            ("docs/adr/1.md", ""),
            ("docs/b.md", ""),
        ]);
        let found: Vec<String> = check(&tree).iter().map(ToString::to_string).collect();
        let wanted = [
            "scripts/site.yml: add `docs/b.md` to the menu",
            "README.md: add a link to `docs/b.md`",
            "scripts/site.yml: there is no `docs/gone.md`",
        ];
        assert_eq!(found, wanted);
    }
}
