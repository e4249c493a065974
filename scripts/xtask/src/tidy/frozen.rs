//! Checks that nothing is added to a released feature level, or removed from it. A field with a
//! copied `Since` mark would compile, but the data of that release could no longer be read.

use super::Finding;
use super::levels::{TABLE, features};
use super::tree::Tree;

/// Each released level after the first, with the numbers of its `Since` marks and its features.
/// A feature that `apply` does not check leaves this count when `FLOOR` reaches its level.
const RELEASED: &[(u32, [usize; 2])] = &[
    (2, [43, 10]),
    (3, [44, 5]),
    (4, [49, 7]),
    (5, [27, 1]),
    (6, [14, 3]),
    (7, [17, 2]),
    (8, [23, 6]),
    (9, [25, 9]),
];

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let finding = |&(level, released): &(u32, [usize; 2])| {
        let found = count(tree, level);
        let text = format!(
            "feature level {level} was released with {released:?} `Since` marks and features, and \
             has {found:?}: add only to the level `OWN`, and remove nothing"
        );
        (found != released).then(|| Finding::file(TABLE, text))
    };
    RELEASED.iter().filter_map(finding).collect()
}

/// Returns the numbers of the `Since` marks and of the features of `level`.
fn count(tree: &Tree, level: u32) -> [usize; 2] {
    let is_code = |line: &&str| !line.trim_start().starts_with("//");
    let mark = format!("Since::<{level}>");
    let lines = tree.production().flat_map(|(_, code)| code.lines());
    let marks = lines.filter(|line| line.contains(&mark)).filter(is_code);
    [marks.count(), features(tree, level).count()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_marks_and_features_of_the_level_count() {
        let table = "4 => {\n/// One.\nA,\nB,\n}\n5 => {\nC,\n}";
        let code = "// Since::<4>\n#[serde(with = \"Since::<4>\")]\nSince::<5>::variant";
        let tree = Tree::of(&[(TABLE, table), ("src/a.rs", code)]);
        assert_eq!(count(&tree, 4), [1, 2]);
        assert_eq!(check(&tree).len(), RELEASED.len());
    }
}
