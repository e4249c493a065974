//! Checks that no code decides by the wording of baton's own messages, except in `compat` modules.
//!
//! The check reads single lines. It finds a search for a phrase or a comparison with one, and any
//! search in a variable that is named like a message.

use super::Finding;
use super::tree::Tree;
use std::collections::BTreeSet;

/// Folders and modules that may match messages: clients of the API have nothing else.
const EXEMPT: &str = "compat cli chaos-tests scripts sim properties";

/// The methods that search a text.
const SEARCHES: &str =
    "contains starts_with ends_with strip_prefix strip_suffix find split split_once rsplit_once";

/// The endings of the names of variables that hold a message.
const MESSAGES: &str = "error error.to_string() message reason details";

/// Searches that are no decision by baton's own messages: a part of the path, and of the line.
const ALLOWED: &[(&str, &str)] = &[
    // Display only: the grouping of errors, and grammar.
    ("", "split(LAST_ACTIVITY)"),
    ("config/src/option/mod.rs", "kind."),
    // The texts of other programs.
    ("", "BEGIN SSH2 PUBLIC KEY"),
    ("bmc/src/redfish/", "message.contains("),
    ("bmc/src/redfish/failure.rs", "docs.rs"),
    ("cluster/src/kv/sled.rs", "sled::Error"),
    ("config/src/source/file.rs", "contains(sign)"),
    ("console/screen.rs", "COMMAND_LINE"),
    ("inspection_rules/pattern.rs", "size limit"),
    ("openstack/src/neutron.rs", "mac address"),
    ("provision/src/agent/", "agent is busy"),
    ("provision/src/conductor/", "failure.details"),
    ("provision/src/conductor/disk_plan.rs", "written to device"),
    ("provision/src/conductor/read_only.rs", "flagged read-only"),
    // The first line of a file.
    ("", "== FORMAT"),
];

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let model = tree
        .production()
        .filter(|(path, _)| path.starts_with("crates/core/model/"));
    let shared: BTreeSet<_> = model
        .flat_map(|(_, code)| phrase_constants(code, "pub const "))
        .collect();
    let mut findings = Vec::new();
    for (path, code) in tree.production() {
        let mut parts = path.trim_end_matches(".rs").split('/');
        if parts.any(|part| EXEMPT.split(' ').any(|name| name == part)) {
            continue;
        }
        let mut phrases = shared.clone();
        phrases.extend(phrase_constants(code, "const "));
        for (line, number) in code.lines().zip(1..) {
            let is_allowed =
                |(file, text): &(&str, &str)| path.contains(file) && line.contains(text);
            if matches_message(line, &phrases) && !ALLOWED.iter().any(is_allowed) {
                let text = "this matches a message: give the message a kind, or add the text of \
                            another program to ALLOWED in scripts/xtask/src/tidy/messages.rs";
                findings.push(Finding::line(path, number, text));
            }
        }
    }
    findings
}

/// Returns the names of the constants that are declared with `keywords`, and are phrases.
fn phrase_constants<'a>(code: &'a str, keywords: &'a str) -> impl Iterator<Item = &'a str> {
    code.split(keywords).filter_map(|rest| {
        let (name, rest) = rest.split_once(':')?;
        starts_with_phrase(rest.strip_prefix(" &str =")?.trim_start()).then_some(name)
    })
}

/// Whether the code begins with a string literal of several words.
fn starts_with_phrase(code: &str) -> bool {
    let literal = code
        .strip_prefix('"')
        .and_then(|rest| rest.split('"').next());
    let words = literal.unwrap_or_default().split(' ');
    words
        .filter(|word| word.contains(char::is_alphanumeric))
        .count()
        > 1
}

fn matches_message(line: &str, phrases: &BTreeSet<&str>) -> bool {
    let is_phrase = |code: &str| {
        let code = code
            .trim_start_matches("Some(")
            .trim_start_matches("&format!(");
        let mut paths = code.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c));
        let name = paths.next().and_then(|path| path.rsplit(':').next());
        starts_with_phrase(code) || name.is_some_and(|name| phrases.contains(name))
    };
    let searches = line.match_indices('.').any(|(at, _)| {
        let (receiver, call) = line.split_at(at);
        let (method, argument) = call
            .trim_start_matches('.')
            .split_once('(')
            .unwrap_or_default();
        SEARCHES.split(' ').any(|name| name == method)
            && (is_phrase(argument) || MESSAGES.split(' ').any(|name| receiver.ends_with(name)))
    });
    let compares = |operator| line.split(operator).skip(1).any(is_phrase);
    !line.trim_start().starts_with("//") && (searches || compares(" == ") || compares(" != "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matching_is_found_outside_of_compat_modules() {
        for (code, expected) in [
            (r#"text.contains("is locked by")"#, 1),
            (r#"message.split_once(": ")"#, 1),
            ("error.starts_with(work.prefix())", 1),
            ("    .split_once(power::FAILED)", 1),
            ("reason.as_deref() == Some(FAILED)", 1),
            (r#"path.starts_with("/v1") && name == "bios""#, 0),
            ("let text = FAILED;", 0),
        ] {
            let tree = Tree::of(&[
                (
                    "crates/core/model/src/power.rs",
                    "pub const FAILED: &str =\n    \"It failed\";",
                ),
                ("a/src/lib.rs", code),
                ("a/src/compat/texts.rs", code),
            ]);
            assert_eq!(check(&tree).len(), expected, "{code}");
        }
    }
}
