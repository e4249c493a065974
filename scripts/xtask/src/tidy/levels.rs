//! Checks that production code names a `Feature` instead of a feature level, and that only `apply`
//! and the storage of records check a feature that the last release has.

use super::Finding;
use super::tree::Tree;
use regex_lite::Regex;
use std::collections::BTreeSet;

pub(super) const TABLE: &str = "crates/core/model/src/level.rs";

/// The table of features, and the check that this build can read a store at all.
const EXEMPT: &[&str] = &[TABLE, "cluster/src/raft/records.rs"];

/// The beginnings of the paths whose code runs on old log entries or old records.
pub(super) const REPLAY: &[&str] = &[
    "cluster/src/raft/",
    "crates/core/model/src/apply",
    "crates/core/model/src/authority/handover.rs",
    "crates/core/model/src/command.rs",
    "crates/core/model/src/compat/",
    "crates/core/model/src/inspection/report.rs",
    "crates/core/model/src/node/queue_rules.rs",
    "crates/core/model/src/node/record.rs",
    "crates/core/model/src/object/volume.rs",
];

/// Returns the rows of the table of features that belong to `level`.
pub(super) fn features(tree: &Tree, level: u32) -> impl Iterator<Item = &str> {
    let heading = format!("{level} => {{");
    let table = tree.get(TABLE).unwrap_or_default().lines().map(str::trim);
    let rows = table.skip_while(move |line| *line != heading).skip(1);
    let rows = rows.take_while(|line| *line != "}");
    rows.filter(|line| !line.starts_with("//"))
        .filter_map(|line| line.strip_suffix(','))
}

/// Returns the features up to the level `FLOOR`.
fn released_features(tree: &Tree) -> BTreeSet<&str> {
    let mut lines = tree.get(TABLE).unwrap_or_default().lines();
    let floor = lines.find_map(|line| {
        let value = line.strip_prefix("pub const FLOOR: u32 = ")?;
        value.strip_suffix(';')?.parse().ok()
    });
    let levels = 1..=floor.unwrap_or(0);
    levels.flat_map(|level| features(tree, level)).collect()
}

fn names_any(line: &str, features: &BTreeSet<&str>) -> bool {
    let rests = line.split("Feature::").skip(1);
    let mut names = rests.filter_map(|rest| rest.split(|c: char| !c.is_alphanumeric()).next());
    names.any(|name| features.contains(name))
}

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
        r"RequireLevel\(\d",
    ];
    Regex::new(&patterns.join("|")).expect("the pattern is valid")
}

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let bare = bare_level();
    let released = released_features(tree);
    let mut findings = Vec::new();
    for (path, code) in tree.production().filter(|(path, _)| !EXEMPT.contains(path)) {
        let replays = REPLAY.iter().any(|start| path.starts_with(start));
        for (line, number) in code.lines().zip(1..) {
            let line = line.split("//").next().unwrap_or_default();
            if !replays && names_any(line, &released) {
                let text = "every cluster has this feature: delete the check and the former path";
                findings.push(Finding::line(path, number, text));
            }
            // The pattern is too slow for every line of the repository.
            if line.to_ascii_lowercase().contains("level") && bare.is_match(line) {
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
    fn only_apply_checks_a_feature_of_the_last_release() {
        let table = "pub const FLOOR: u32 = 8;\n8 => {\n/// One.\nOld,\n}\n9 => {\nOlder,\n}";
        for (path, code, count) in [
            ("crates/core/engine/src/a.rs", "has(Feature::Old)", 1),
            ("crates/core/engine/src/a.rs", "has(Feature::Older)", 0),
            ("crates/core/model/src/apply/a.rs", "has(Feature::Old)", 0),
        ] {
            let tree = Tree::of(&[(TABLE, table), (path, code)]);
            assert_eq!(check(&tree).len(), count, "{path}: {code}");
        }
    }

    #[test]
    fn only_fixed_levels_are_reported() {
        for (code, count) in [
            ("if state.level() >= 3 {", 1),
            ("if 3 <= self.state.read().level() {", 1),
            ("context.level < logins::LEVEL", 1),
            ("members.feature_level < Some(3)", 1),
            ("level >= Feature::Racks.level()", 1),
            ("const JOB_LEVEL: u32 = 2;", 1),
            ("NodeChange::RequireLevel(4)", 1),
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
