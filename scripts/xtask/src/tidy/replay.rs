//! Checks that the code which runs on log entries calls no function of the module `disks`. Those
//! functions may change at any time, and the members of a cluster would then compute different
//! records. The compiler already hides the functions that are private to that module.

use super::Finding;
use super::levels::REPLAY;
use super::tree::Tree;
use regex_lite::Regex;
use std::collections::BTreeSet;

const DISKS: &str = "crates/core/model/src/disks/";
const FROZEN: &str = "crates/core/model/src/apply/disks/";

/// Methods that only return a stored field, or that types of the standard library have too.
const HARMLESS: &[&str] = &[
    "holders",
    "known_disks",
    "last_erasure",
    "system_disk",
    "as_str",
    "is_empty",
];

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

/// Returns how a call of each public function of `disks` is written: `.method(`, `Type::function`
/// or `disks::function`.
fn calls(tree: &Tree) -> BTreeSet<String> {
    let block = pattern(r"^impl(?:<[^>]*>)? (\w+)");
    let function = pattern(r"^( *)pub(?:\(crate\))? (?:const )?fn (\w+)");
    let mut calls = BTreeSet::new();
    for (_, code) in tree
        .production()
        .filter(|(path, _)| path.starts_with(DISKS))
    {
        let mut owner = "";
        let mut lines = code.lines().peekable();
        while let Some(line) = lines.next() {
            if let Some(name) = block.captures(line).and_then(|found| found.get(1)) {
                owner = name.as_str();
            }
            let Some(found) = function.captures(line) else {
                continue;
            };
            let name = &found[2];
            let has_self = |line: &str| line.contains("self,") || line.contains("self)");
            let is_wrapped = line.ends_with('(');
            let is_method =
                has_self(line) || is_wrapped && lines.peek().copied().is_some_and(has_self);
            if found[1].is_empty() {
                calls.insert(format!("disks::{name}"));
            } else if !HARMLESS.contains(&name) {
                calls.insert(format!("{owner}::{name}"));
                calls.extend(is_method.then(|| format!(".{name}(")));
            }
        }
    }
    calls
}

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let calls = calls(tree);
    let imports_function = pattern(r"use crate::disks::\{[^;]*\b[a-z]");
    let imports_other_function = pattern(r"use crate::(node|hardware)::[^;]*\b[a-z_]+[,};]");
    let mut findings = Vec::new();
    let replays =
        |path: &str| path.contains("/model/") && REPLAY.iter().any(|start| path.starts_with(start));
    for (path, code) in tree.production().filter(|(path, _)| replays(path)) {
        let advice = format!("`apply` must not depend on it: give {FROZEN}copies.rs a copy");
        if imports_function.is_match(code)
            || path.starts_with(FROZEN) && imports_other_function.is_match(code)
        {
            findings.push(Finding::file(
                path,
                format!("a function is imported. {advice}"),
            ));
        }
        for (line, number) in code.lines().zip(1..) {
            let line = line.split("//").next().unwrap_or_default();
            for call in calls.iter().filter(|call| line.contains(*call)) {
                findings.push(Finding::line(
                    path,
                    number,
                    format!("`{call}` is of `disks`. {advice}"),
                ));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apply_uses_only_the_types_and_the_stored_fields_of_disks() {
        let disks = "pub fn counted() {}\nimpl Disk {\n    pub fn of(a: u8) {}\n    pub(crate) fn is_same(\n        &self,\n    ) {}\n    pub fn holders(&self) {}\n}";
        for (code, count) in [
            ("disk.is_same(other)", 1),
            ("all.map(Disk::of)", 1),
            ("crate::disks::counted()", 1),
            ("use crate::disks::{Disk,\n    counted};", 1),
            ("use crate::node::ramdisk::is_live;", 1),
            ("use crate::disks::{Disk, ERASE_STEP};", 0),
            ("use crate::node::record::NodeRecord;", 0),
            ("node.holders(); Flow::of(state); copies::is_same(a, b)", 0),
        ] {
            let tree = Tree::of(&[
                (&format!("{DISKS}a.rs"), disks),
                (&format!("{FROZEN}a.rs"), code),
                ("crates/core/engine/src/a.rs", code),
            ]);
            assert_eq!(check(&tree).len(), count, "{code}");
        }
    }
}
