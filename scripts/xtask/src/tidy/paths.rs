//! Checks that the files and headings that Markdown pages refer to exist. A path in backticks is
//! relative to the root of the repository or to the page; a link is relative to the page.

use super::Finding;
use super::tree::Tree;
use std::collections::BTreeSet;

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut known = BTreeSet::new();
    let mut tops = BTreeSet::new();
    for (path, _) in tree.files() {
        known.extend(path.match_indices('/').map(|(at, _)| &path[..at]));
        known.insert(path);
        tops.extend(path.split_once('/').map(|(top, _)| top));
    }
    let mut findings = Vec::new();
    for (page, text) in tree.files().filter(|(path, _)| path.ends_with(".md")) {
        let here = page.rsplit_once('/').map_or("", |(folder, _)| folder);
        let is_known = |path: &str| {
            let path = path.trim_end_matches('/');
            known.contains(path) || known.contains(&*format!("{here}/{path}"))
        };
        for (number, line) in text.lines().enumerate() {
            let named = line.split('`').skip(1).step_by(2);
            let named = named.filter(|word| is_path(word, &tops)).map(str::to_owned);
            let gone = named
                .chain(linked(page, line).map(|(path, _)| path))
                .filter(|path| !is_known(path));
            let without_heading = linked(page, line).filter_map(|(path, anchor)| {
                let (text, anchor) = (tree.get(&path)?, anchor?);
                (!has_heading(text, anchor)).then(|| format!("{path}#{anchor}"))
            });
            let gone = gone.chain(without_heading);
            findings.extend(
                gone.map(|path| Finding::line(page, number + 1, format!("there is no `{path}`"))),
            );
        }
    }
    findings
}

/// Whether `word` is certainly a path in the repository: it starts with one of the top-level
/// folders `tops` and has no special characters.
fn is_path(word: &str, tops: &BTreeSet<&str>) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-/".contains(c);
    let top = word.split_once('/').map(|(top, _)| top);
    top.is_some_and(|top| tops.contains(top)) && word.chars().all(is_plain)
}

/// Returns the targets of the links in `text` that point to Rust or Markdown files of the
/// repository. Each target is a path from the repository's root, with an optional anchor.
pub(super) fn linked<'a>(
    page: &'a str,
    text: &'a str,
) -> impl Iterator<Item = (String, Option<&'a str>)> {
    let targets = text.split("](").skip(1);
    let targets = targets.filter_map(|rest| rest.split(')').next());
    targets.filter_map(move |target| {
        let (file, anchor) = match target.split_once('#') {
            Some(("", anchor)) => return Some((page.to_owned(), Some(anchor))),
            Some((file, anchor)) => (file, Some(anchor)),
            None => (target, None),
        };
        let is_ours = !file.contains("://") && (file.ends_with(".md") || file.ends_with(".rs"));
        is_ours.then(|| (from_root(page, file), anchor))
    })
}

fn from_root(page: &str, target: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in target.split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// Whether `text` has a heading with this anchor. The anchor of a heading is its text in lower
/// case, without punctuation, and with hyphens for spaces.
fn has_heading(text: &str, anchor: &str) -> bool {
    let mut headings = text.lines().filter(|line| line.starts_with('#'));
    headings.any(|line| {
        let heading = line.trim_start_matches('#').trim().to_lowercase();
        let is_kept = |c: char| c.is_alphanumeric() || " -_".contains(c);
        heading.replace(|c| !is_kept(c), "").replace(' ', "-") == anchor
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_that_are_gone_are_found_in_words_and_links() {
        let page = "`src/a.rs`, `src/b.rs`, `src/`, `/etc/x`, `src/*.rs`\n[c](../src/c.rs) [d](d.md#here) [e](https://f/g.md)\n";
        let tree = Tree::of(&[
            ("src/a.rs", ""),
            ("docs/d.md", "# Here\n"),
            ("docs/page.md", page),
        ]);
        let found: Vec<String> = check(&tree).iter().map(ToString::to_string).collect();
        let wanted = [
            "docs/page.md:1: there is no `src/b.rs`",
            "docs/page.md:2: there is no `src/c.rs`",
        ];
        assert_eq!(found, wanted);
    }

    #[test]
    fn links_to_headings_that_are_gone_are_found() {
        let page = "## Own\n[a](#own) [b](#other) [c](d.md#set-driver_info-up) [d](d.md#own)\n";
        let other = "# Set `driver_info` up\n";
        let tree = Tree::of(&[("docs/d.md", other), ("docs/page.md", page)]);
        let found: Vec<String> = check(&tree).iter().map(ToString::to_string).collect();
        let wanted = [
            "docs/page.md:2: there is no `docs/page.md#other`",
            "docs/page.md:2: there is no `docs/d.md#own`",
        ];
        assert_eq!(found, wanted);
    }
}
