//! Checks the width of Rust comments, which rustfmt does not wrap.

use super::Finding;
use super::tree::Tree;

/// `max_width` in `rustfmt.toml`.
const COLUMNS_MAX: usize = 100;

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    // A change in `tests/contract` signals a change of the contract, so that folder is left alone.
    for (path, text) in tree
        .rust()
        .filter(|(path, _)| !path.starts_with("tests/contract/"))
    {
        let mut is_code = false;
        for (line, number) in text.lines().zip(1..) {
            let Some(comment) = line.trim_start().strip_prefix("//") else {
                is_code = false;
                continue;
            };
            let comment = comment.trim_start_matches(['/', '!']).trim();
            is_code ^= comment.starts_with("```");
            if line.chars().count() > COLUMNS_MAX && !is_code && can_wrap(comment) {
                let text = format!("wrap this comment at {COLUMNS_MAX} columns");
                findings.push(Finding::line(path, number, text));
            }
        }
    }
    findings
}

/// A table row cannot be wrapped, nor can a line with only one code span or URL.
fn can_wrap(comment: &str) -> bool {
    let bare = comment.trim_end_matches(['.', ',', ';', ':']);
    let is_span = bare.starts_with('`') && bare.ends_with('`') && bare.matches('`').count() == 2;
    let is_url = bare.contains("://") && !bare.contains(' ');
    !(comment.starts_with('|') || is_span || is_url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_comments_are_found_unless_they_cannot_be_wrapped() {
        let (words, word) = ("word ".repeat(20), "w".repeat(100));
        let lines = [
            format!("// {}", "é".repeat(97)),
            format!(" // {}", "w".repeat(97)),
            format!("/// | {words} |"),
            format!("/// `{words}`."),
            format!("/// <https://example.org/{word}>"),
            format!("/// See https://example.org/ for {words}"),
            format!("//! ```text\n//! {words}\n//! ```"),
            format!("//! {words}"),
            format!("let text = \"{words}\";"),
        ];
        let findings = check(&Tree::of(&[("a.rs", &lines.join("\n"))]));
        let lines = Vec::from_iter(findings.iter().filter_map(|finding| finding.line));
        assert_eq!(lines, [2, 6, 10]);
    }
}
