//! Checks the nightly tests, which are those in a module `nightly`: `cargo test` ignores each, and
//! a comment names a quicker test of the same behaviour, or the beginning of its name.

use super::Finding;
use super::tree::Tree;

/// Splits a file into the code before its module `nightly`, and that module.
fn split<'a>(path: &str, text: &'a str) -> (&'a str, &'a str) {
    if path.contains("/nightly/") {
        return ("", text);
    }
    text.split_once("\nmod nightly {").unwrap_or((text, ""))
}

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let files = Vec::from_iter(tree.rust().map(|(path, text)| (path, split(path, text))));
    let functions = files.iter().flat_map(|(_, (code, _))| code.split("fn "));
    let functions = Vec::from_iter(functions);
    let mut findings = Vec::new();
    for (path, (_, nightly)) in files {
        let count = |text| nightly.matches(text).count();
        let tests = count("#[test]") + count("#[tokio::test");
        if tests > count("#[ignore") {
            findings.push(Finding::file(path, "a nightly test needs `#[ignore]`"));
        }
        // A comment at the top of the file counts for all its tests.
        if tests > count("/// Quicker: `") && count("//! Quicker: `") == 0 {
            findings.push(Finding::file(
                path,
                "a nightly test needs \"/// Quicker: `NAME`.\"",
            ));
        }
        let comments = nightly.split("Quicker: `").skip(1);
        for name in comments.filter_map(|rest| rest.split('`').next()) {
            if !functions.iter().any(|code| code.starts_with(name)) {
                findings.push(Finding::file(
                    path,
                    format!("`{name}` is gone, or is nightly too"),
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
    fn a_nightly_test_is_ignored_and_names_a_quicker_one() {
        for (head, findings) in [
            ("/// Quicker: `short`.\n#[ignore]", 0),
            ("/// Quicker: `short`.", 1),
            ("#[ignore]", 1),
            ("/// Quicker: `long`.\n#[ignore]", 1),
        ] {
            let code =
                format!("fn short() {{}}\nmod nightly {{\n{head}\n#[test]\nfn long() {{}}\n}}");
            assert_eq!(
                check(&Tree::of(&[("a.rs", &code)])).len(),
                findings,
                "{head}"
            );
        }
    }
}
