//! Checks that production code names a `Feature` instead of a feature level.

use super::Finding;
use super::tree::Tree;
use regex_lite::Regex;

/// The table of features, and the check that this build can read a store at all.
const EXEMPT: &[&str] = &[
    "crates/core/model/src/level.rs",
    "cluster/src/raft/records.rs",
];

/// Matches a level that is compared with a fixed one, a constant for a level, and a number that is
/// passed as a level. Two variable levels may be compared.
fn bare_level() -> Regex {
    let level = r"\b(feature_)?level(\(\))?";
    let fixed = r"(Some\()?(\w+::)*(\d+|[A-Z_]*LEVEL|FIRST|NEXT|Feature::\w+\.level)\b[()]*";
    let compared = r"\s+([<>]=?|[=!]=)\s+";
    let patterns = [
        &format!("{level}{compared}{fixed}"),
        &format!(r"\b{fixed}{compared}[\w.()]*{level}\b"),
        r"const \w*LEVEL: u32 = \d",
        r"require_level\(\d",
    ];
    Regex::new(&patterns.join("|")).expect("the pattern is valid")
}

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let bare = bare_level();
    let mut findings = Vec::new();
    for (path, code) in tree.production().filter(|(path, _)| !EXEMPT.contains(path)) {
        for (line, number) in code.lines().zip(1..) {
            let line = line.split("//").next().unwrap_or_default();
            // The pattern is too slow for every line of the repository.
            if (line.contains("level") || line.contains("LEVEL")) && bare.is_match(line) {
                let text =
                    "a bare feature level: name a `Feature` of crates/core/model/src/level.rs";
                findings.push(Finding::line(path, number, text));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fixed_levels_are_reported() {
        for (code, count) in [
            ("if state.level() >= 3 {", 1),
            ("if 3 <= self.state.read().level() {", 1),
            ("context.level < logins::LEVEL", 1),
            ("members.feature_level < Some(3)", 1),
            ("level >= Feature::Racks.level()", 1),
            ("const JOB_LEVEL: u32 = 2;", 1),
            ("NodeChange::require_level(4)", 1),
            ("state.has(Feature::Racks) // level >= 3", 0),
            ("if needed > level {", 0),
            ("raid_level == 5", 0),
        ] {
            let tree = Tree::of(&[
                ("crates/interfaces/api/src/a.rs", code),
                ("crates/interfaces/api/tests/a.rs", code),
            ]);
            assert_eq!(check(&tree).len(), count, "{code}");
        }
    }
}
