//! Checks that identifiers in production code contain none of the words in `WORDS`, for which
//! standard terms exist. Strings and comments are not checked, because names in stored data and in
//! the API must not change.

use super::Finding;
use super::tree::Tree;

/// Each forbidden word, with its replacement.
const WORDS: &[(&str, &str)] = &[
    ("told", "delivered, notified or response"),
    ("wish", "request"),
    ("asker", "caller"),
    ("knobs", "settings"),
    ("errand", "call or task"),
];

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in tree.production() {
        for (line, number) in code_words(text).lines().zip(1..) {
            for (word, standard) in WORDS {
                if line.split(' ').any(|part| part.eq_ignore_ascii_case(word)) {
                    let text = format!("a name contains `{word}`: use {standard}");
                    findings.push(Finding::line(path, number, text));
                }
            }
        }
    }
    findings
}

/// Reduces Rust source to the words that make up its identifiers, separated by spaces. Line breaks
/// are kept.
fn code_words(mut text: &str) -> String {
    let mut words = String::new();
    while let Some(first) = text.chars().next() {
        let skipped = comment_or_literal(text);
        let (token, rest) = text.split_at(skipped.unwrap_or(first.len_utf8()));
        if skipped.is_some() || !first.is_alphabetic() {
            words.push(' ');
            words.extend(token.matches('\n'));
        } else {
            // A word starts at `W` in both `aWord` and `HTTPWord`.
            let is_start =
                words.ends_with(char::is_lowercase) || rest.starts_with(char::is_lowercase);
            if first.is_uppercase() && is_start {
                words.push(' ');
            }
            words.push(first);
        }
        text = rest;
    }
    words
}

/// The length of the comment, string or character literal at the start of `text`.
fn comment_or_literal(text: &str) -> Option<usize> {
    let until = |from: usize, end: &str| Some(from + text.get(from..)?.find(end)? + end.len());
    match text.as_bytes() {
        [b'/', b'/', ..] => until(2, "\n").or(Some(text.len())),
        [b'/', b'*', ..] => until(2, "*/"),
        [b'\'', b'\\', ..] => until(3, "'"),
        [b'\'', _, b'\'', ..] => Some(3),
        [b'r', rest @ ..] => {
            let hashes = rest.iter().take_while(|byte| **byte == b'#').count();
            rest.get(hashes).filter(|byte| **byte == b'"')?;
            until(hashes + 2, &format!("\"{}", "#".repeat(hashes)))
        }
        [b'"', rest @ ..] => {
            let mut is_escaped = false;
            let end = rest.iter().position(|byte| {
                let is_end = *byte == b'"' && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                is_end
            });
            end.map(|end| end + 2)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_found_in_names_and_nowhere_else() {
        let lines = [
            ("let told = 1;", true),
            ("fn last_wish<'a>(text: &'a str) {}", true),
            ("struct BMCErrandQueue;", true),
            ("const KNOBS_MAX: u8 = b'\"';", true),
            ("type NodeAsker = u8;", true),
            (
                "let (untold, wishes, Basket) = ('\\'', '\\\"'); // told",
                false,
            ),
            (
                r#"#[serde(rename = "a \" told \\")] /* wish */ Delivered,"#,
                false,
            ),
            (r##"let text = r#"a " told"##, false),
            (r##"wish"#;"##, false),
            ("self.asker", true),
        ];
        let code = lines.map(|(line, _)| line).join("\n");
        let findings = check(&Tree::of(&[("a/src/a.rs", &code), ("a/tests/a.rs", &code)]));
        let found = findings.iter().filter_map(|finding| finding.line);
        let expected = (1..).zip(lines).filter(|(_, (_, is_found))| *is_found);
        assert_eq!(
            Vec::from_iter(found),
            Vec::from_iter(expected.map(|(number, _)| number))
        );
    }
}
