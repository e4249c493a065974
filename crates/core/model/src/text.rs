//! Text from users, machines and other servers: decoded, and made safe for a terminal.

use encoding_rs::UTF_8;
use std::borrow::Cow;

/// A file is neither UTF-8 nor UTF-16 with a byte order mark. The message quotes nothing of the
/// file, which can contain passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not text in UTF-8: save the file as UTF-8")]
pub struct NotText {
    /// The first line that cannot be read, counted from 1.
    pub line: usize,
}

/// Converts a user's file to text. The file is UTF-8, with or without a byte order mark, or UTF-16
/// with a mark, as PowerShell writes it. No other encoding is guessed, because a wrong guess would
/// change a password.
///
/// # Errors
/// The file has another encoding, or is not text.
pub fn decode(file: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (text, _, is_malformed) = UTF_8.decode(file);
    let malformed = is_malformed.then(|| text.find(char::REPLACEMENT_CHARACTER));
    // UTF-16 without a mark can be valid UTF-8, with a NUL beside each ASCII character.
    let Some(at) = text.find('\0').into_iter().chain(malformed.flatten()).min() else {
        return Ok(text);
    };
    let before = &text[..at];
    let line = 1 + before.matches(['\n', '\r']).count() - before.matches("\r\n").count();
    Err(NotText { line })
}

/// Like [`decode`], but replaces what is malformed. This is for the responses of servers, and for
/// formats whose comments can have any encoding, such as keys and certificates.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Whether a terminal simply displays this character. Other characters can start a control
/// sequence, break the line, or reverse the text after them.
#[must_use]
pub fn is_printable(character: char) -> bool {
    !character.is_control()
        && !matches!(character, '\u{2028}'..='\u{202E}' | '\u{2066}'..='\u{2069}')
}

/// Whether a text has only printable ASCII and line feeds. Without an early end, the compiler
/// checks many bytes at once.
fn is_plain(text: &str) -> bool {
    let is_plain = |byte: u8| matches!(byte, b' '..=b'~' | b'\n');
    text.bytes().fold(true, |all, byte| all & is_plain(byte))
}

/// Replaces each character that is not printable by `\uXXXX`, except line feed and tab. A JSON or
/// TOML text keeps its meaning, because both formats understand this escape.
#[must_use]
pub fn for_terminal(text: &str) -> Cow<'_, str> {
    let is_safe = |character: char| is_printable(character) || matches!(character, '\n' | '\t');
    if is_plain(text) || text.chars().all(is_safe) {
        return text.into();
    }
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        if is_safe(character) {
            safe.push(character);
        } else {
            safe.push_str(&format!("\\u{:04x}", u32::from(character)));
        }
    }
    safe.into()
}

/// Joins the words of a text into one line. A line of more than `chars_max` characters is cut and
/// ends with `…`. The cut is between two words, unless that would leave less than half of the
/// allowed length.
#[must_use]
pub fn one_line(text: &str, chars_max: usize) -> String {
    if text.len() <= chars_max && text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return text.to_owned();
    }
    let words = text.split(|character: char| character.is_whitespace() || !is_printable(character));
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    let line = words.join(" ");
    let Some((limit, _)) = line.char_indices().nth(chars_max) else {
        return line;
    };
    let space = line.bytes().take(limit + 1).rposition(|byte| byte == b' ');
    let end = space.filter(|space| *space > limit / 2).unwrap_or(limit);
    format!("{}…", &line[..end])
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    const ODD: &str = "[aä \n\r\t\\\\\"\u{1b}\u{7}\u{7f}\u{9b}\u{202e}\u{2066}]{0,24}";

    #[test]
    fn a_long_text_is_cut_between_words() {
        assert_eq!(one_line("no\r\n such  image\u{7}", 13), "no such image");
        assert_eq!(one_line("no such image here", 13), "no such image…");
        assert_eq!(one_line("no such image here", 12), "no such…");
        assert_eq!(one_line("a bcdefghijklmnop", 8), "a bcdefg…");
    }

    #[test]
    fn another_encoding_is_refused_with_its_line() {
        for (file, line) in [
            (&b"caf\xe9"[..], 1),
            (b"a\r\n\xc3\xa4\r\n\xe4\r\n\xe4", 3),
            (b"a\r\r\x80", 3),
            (b"\xef\xbb\xbfa\n\xe4", 2),
            (b"a\0\n\0b\0", 1),
            (b"\0a\0\n\0b", 1),
            (b"\xff\xfea\0\n\0\0\xd8", 2),
            // UTF-32
            (b"\xff\xfe\0\0a\0\0\0", 1),
        ] {
            assert_eq!(decode(file), Err(NotText { line }), "{file:?}");
        }
        assert_eq!(decode_lossy(b"\xef\xbb\xbfcaf\xe9"), "caf\u{fffd}");
    }

    proptest! {
        #[test]
        fn a_marked_text_is_read_in_each_encoding(text in "[a:ä𝄞\u{fffd}\r\n]{0,8}") {
            let marked = format!("\u{feff}{text}");
            let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
            let (little, big) = (utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
            for bytes in [text.as_bytes(), marked.as_bytes(), &little[..], &big[..]] {
                prop_assert_eq!(decode(bytes), Ok(text.as_str().into()));
            }
            prop_assert!(decode(&big[..big.len() - 1]).is_err());
        }

        #[test]
        fn only_lines_of_printable_text_are_left(text in ODD, chars_max in 0..30_usize) {
            let safe = for_terminal(&text).replace(['\n', '\t'], "") + &one_line(&text, chars_max);
            prop_assert!(safe.chars().all(|c| c == 'ä' || c == '…' || (' '..='~').contains(&c)), "{:?}", safe);
            prop_assert!(one_line(&text, chars_max).chars().count() <= chars_max + 1);
        }

        #[test]
        fn json_keeps_its_meaning(text in ODD) {
            let document = json!({"text": text});
            let printed = for_terminal(&format!("{document:#}")).parse::<Value>();
            prop_assert_eq!(printed.unwrap(), document);
        }
    }
}
