//! Checks that every page of the manual is in the menu of the site and is linked from an index.

use super::Finding;
use super::paths::linked;
use super::tree::Tree;
use std::collections::BTreeSet;

const MENU: &str = "scripts/site.yml";
const INDEX: &str = "docs/index.md";
const DECISIONS: &str = "docs/adr/README.md";

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let entries = tree.get(MENU).unwrap_or_default().lines().map(str::trim);
    let menu: BTreeSet<&str> = entries
        .filter(|line| line.starts_with("- ") && line.ends_with(".md"))
        .filter_map(|line| line.rsplit(' ').next())
        .collect();

    let mut findings = Vec::new();
    let paths = tree.files().map(|(path, _)| path);
    for page in paths.filter(|path| path.starts_with("docs/") && path.ends_with(".md")) {
        if !menu.contains(page) {
            findings.push(Finding::file(MENU, format!("add `{page}` to the menu")));
        }
        let is_decision = page.starts_with("docs/adr/") && page != DECISIONS;
        let index = if is_decision { DECISIONS } else { INDEX };
        let mut links = linked(index, tree.get(index).unwrap_or_default());
        if page != INDEX && !links.any(|(path, _)| path == page) {
            findings.push(Finding::file(index, format!("add a link to `{page}`")));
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
        let menu = "nav:
  - Start: docs/index.md
  - Part:
      - docs/adr/README.md
      - docs/adr/1.md
      - docs/adr/2.md
      - docs/gone.md
# - docs/b.md
";
        let tree = Tree::of(&[
            (MENU, menu),
            (INDEX, "[decisions](adr/README.md)"),
            (DECISIONS, "[1](1.md)"),
            ("docs/adr/1.md", ""),
            ("docs/adr/2.md", ""),
            ("docs/b.md", ""),
        ]);
        let found: Vec<String> = check(&tree).iter().map(ToString::to_string).collect();
        let wanted = [
            "docs/adr/README.md: add a link to `docs/adr/2.md`",
            "scripts/site.yml: add `docs/b.md` to the menu",
            "docs/index.md: add a link to `docs/b.md`",
            "scripts/site.yml: there is no `docs/gone.md`",
        ];
        assert_eq!(found, wanted);
    }
}
