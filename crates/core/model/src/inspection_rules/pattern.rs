//! The regular expressions of inspection rules, which are written for Python.

use regex_lite::{Regex, RegexBuilder};

/// The size limit of a compiled expression that an operator has written: the default of
/// `regex_lite`, which released versions use.
const WRITTEN_BYTES_MAX: usize = 10 << 20;

/// The size limit of a compiled expression with an item of a loop in it. A machine can send
/// thousands of items such as `(a{99}){999}`, without a login. A character compiles to about 32
/// bytes, so this is twice what the longest item needs as plain text.
pub(super) const FILLED_BYTES_MAX: usize = 64 << 10;

/// Compiles an expression, with Python's meaning if `regex_lite` does not accept it as it is.
pub(super) fn compile(text: &str) -> Result<Regex, String> {
    compile_within(text, WRITTEN_BYTES_MAX)
}

/// Like [`compile`], with a limit for the size of the compiled expression.
pub(super) fn compile_within(text: &str, bytes_max: usize) -> Result<Regex, String> {
    let build = |text: &str| RegexBuilder::new(text).size_limit(bytes_max).build();
    let compiled = build(text).or_else(|_| build(&from_python(text)));
    compiled.map_err(|error| {
        // The error has no kind to match on.
        if error.to_string().contains("size limit") {
            format!("the regular expression '{text}' compiles to more than {bytes_max} bytes")
        } else {
            format!("'{text}' is no regular expression: {error}")
        }
    })
}

/// Whether the expression searches for an opening brace.
pub(super) fn has_literal_brace(text: &str) -> bool {
    from_python(text).contains("\\{")
}

/// Rewrites what only Python accepts: a brace that begins no repetition, a repetition without a
/// minimum, and `\Z`.
fn from_python(text: &str) -> String {
    let mut translated = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        match character {
            '\\' => {
                translated.push('\\');
                translated.extend(
                    characters
                        .next()
                        .map(|next| if next == 'Z' { 'z' } else { next }),
                );
            }
            '{' if !is_repetition(rest) => translated.push_str("\\{"),
            '{' if rest.starts_with(',') => translated.push_str("{0"),
            _ => translated.push(character),
        }
    }
    translated
}

/// Whether the text after a `{` continues as in `{2}`, `{2,}`, `{,5}` or `{2,5}`.
fn is_repetition(text: &str) -> bool {
    let is_digit = |character: char| character.is_ascii_digit();
    let rest = text.trim_start_matches(is_digit);
    let rest = rest
        .strip_prefix(',')
        .unwrap_or(rest)
        .trim_start_matches(is_digit);
    rest.starts_with('}') && rest.len() < text.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_brace_that_repeats_nothing_is_a_character(text in "([aä}]|\\{[aä}]){0,6}\\{?") {
            let repeated = compile(&format!("^{text}b{{,2}}c{{2}}\\Z")).unwrap();
            let is_match = |end: &str| repeated.is_match(&format!("{text}{end}"));
            prop_assert!(is_match("cc") && is_match("bbcc") && !is_match("bbbcc") && !is_match("ccc"));
            prop_assert_eq!(has_literal_brace(&text), text.contains('{'));
        }
    }
}
