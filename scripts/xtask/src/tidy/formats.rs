//! Checks that each version of a storage format has a golden test, which fails if the encoded bytes
//! change: `cluster/tests/it/format/v01.rs` and so on.

use super::Finding;
use super::tree::Tree;

const SCHEMAS: &str = "cluster/src/codec/mod.rs";
const GOLDEN: &str = "cluster/tests/it/format";

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let lines = tree.get(SCHEMAS).unwrap_or_default().lines();
    let versions = lines
        .zip(1..)
        .filter_map(|(line, number)| Some((number, version(line)?)));
    versions
        .filter_map(|(number, version)| {
            let test = format!("{GOLDEN}/v{version:02}.rs");
            let text = format!("version {version} of this format has no test: write {test}");
            tree.get(&test)
                .is_none()
                .then(|| Finding::line(SCHEMAS, number, text))
        })
        .collect()
}

/// Parses a line such as `pub const VOTE: Self = Self(0x0201);` and returns the format version,
/// which is the low byte of the number.
fn version(line: &str) -> Option<u8> {
    let (_, schema) = line.split_once(": Self = Self(0x")?;
    u8::from_str_radix(schema.strip_suffix(");")?.get(2..)?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_without_its_test_is_found() {
        let source =
            "    pub const VOTE: Self = Self(0x0201);\n    pub const PEER: Self = Self(0x0802);\n";
        let tree = Tree::of(&[(SCHEMAS, source), ("cluster/tests/it/format/v01.rs", "")]);
        let found: Vec<_> = check(&tree).iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                "cluster/src/codec/mod.rs:2: version 2 of this format has no test: write cluster/tests/it/format/v02.rs"
            ]
        );
    }

    #[test]
    fn the_schemas_of_the_repository_are_read() {
        let tree = Tree::read(&crate::root().expect("a root")).expect("readable");
        let lines = tree.get(SCHEMAS).expect("the codec").lines();
        assert!(lines.filter_map(version).count() > 1);
    }
}
