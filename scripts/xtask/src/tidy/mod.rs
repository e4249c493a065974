//! `tidy`: rules of this repository that neither the compiler nor clippy checks. Each rule has its
//! own module.
//!
//! A rule reads the repository's files as text and returns findings. No rule changes a file.

mod circles;
mod driver_keys;
mod edges;
mod formats;
mod frozen;
mod headers;
mod invariants;
mod layout;
mod levels;
mod licences;
mod menu;
mod messages;
mod names;
mod pages;
mod paths;
mod releases;
mod replay;
mod tiers;
pub(crate) mod tree;
mod width;
mod words;

use std::fmt;
use std::path::Path;

/// One violation of a rule.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    /// The file, from the root of the repository.
    path: String,
    /// The line, where there is one.
    line: Option<usize>,
    /// The violation and how to fix it.
    text: String,
}

impl Finding {
    fn file(path: &str, text: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            line: None,
            text: text.into(),
        }
    }

    fn line(path: &str, line: usize, text: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            line: Some(line),
            text: text.into(),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = self.line.map(|line| format!(":{line}")).unwrap_or_default();
        write!(f, "{}{line}: {}", self.path, self.text)
    }
}

/// Runs every rule over the repository at `root`.
pub(crate) fn run(root: &Path) -> anyhow::Result<Vec<Finding>> {
    let tree = tree::Tree::read(root)?;
    let rules = [
        layout::check,
        edges::check,
        circles::check,
        headers::check,
        words::check,
        width::check,
        names::check,
        tiers::check,
        menu::check,
        messages::check,
        pages::check,
        paths::check,
        formats::check,
        invariants::check,
        driver_keys::check,
        levels::check,
        frozen::check,
        replay::check,
        releases::check,
    ];
    let mut findings: Vec<_> = rules.iter().flat_map(|rule| rule(&tree)).collect();
    findings.extend(licences::check(root)?);
    findings.sort();
    Ok(findings)
}

#[cfg(test)]
mod tests {
    #[test]
    fn this_repository_is_tidy() {
        let findings = super::run(&crate::root().expect("a root")).expect("the tree can be read");
        let findings: Vec<_> = findings.iter().map(ToString::to_string).collect();
        assert!(findings.is_empty(), "\n{}", findings.join("\n"));
    }
}
