//! Makes console output safe for a terminal. Text, colours, cursor movement and erasing pass.
//! Everything else is dropped: it could set the clipboard or the title, or make the terminal send
//! input as if its user had typed it.

use baton_model::text::is_printable;

/// The maximum number of parameter bytes in an escape sequence that passes. Setting a 24-bit
/// foreground and background colour needs 36 bytes.
const SEQUENCE_MAX: usize = 48;
/// Last characters of the control sequences that only draw (ECMA-48 §8.3, and `r`, `s`, `u` of DEC
/// and SCO).
const DRAWING: &[u8] = b"@ABCDEFGHJKLMPSTXdfmrsu";
/// The private modes that pass: application cursor keys, line wrap, visible cursor.
const MODES: [&[u8]; 3] = [b"?1", b"?7", b"?25"];

/// A streaming filter for console output. A sequence or a character may be split between two calls;
/// it is output whole.
#[derive(Debug, Default)]
pub struct Filter {
    state: ParserState,
    /// The parameters of a sequence, or the first bytes of a character.
    held: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ParserState {
    #[default]
    Text,
    Escape,
    /// After `ESC (` or a similar introducer.
    Charset,
    /// After `ESC [`.
    Sequence,
    /// In a control string, such as one that sets the window title. Any control character,
    /// including a line feed, ends the string. So if line noise starts one by accident, at most one
    /// line is hidden.
    String,
}

impl Filter {
    /// Returns the part of `bytes` that is safe to display.
    pub fn pass(&mut self, bytes: &[u8]) -> String {
        let mut out = String::new();
        for &byte in bytes {
            let next = self.take(byte, &mut out);
            if next != self.state || byte.is_ascii_control() {
                self.held.clear();
            }
            self.state = next;
        }
        out
    }

    fn take(&mut self, byte: u8, out: &mut String) -> ParserState {
        match (self.state, byte) {
            (_, 0x1B) => return ParserState::Escape,
            (_, b'\n' | b'\r' | b'\t' | 0x08) => out.push(byte.into()),
            (_, ..b' ') => {}
            (ParserState::Text, _) => self.character(byte, out),
            (ParserState::Escape, b'[') => return ParserState::Sequence,
            (ParserState::Escape, b']' | b'P' | b'X' | b'^' | b'_' | b'k')
            | (ParserState::String, _) => {
                return ParserState::String;
            }
            (ParserState::Escape, b'7' | b'8' | b'D' | b'E' | b'M') => {
                out.extend(['\x1b', byte.into()])
            }
            (ParserState::Escape | ParserState::Charset, b' '..=b'/') => {
                return ParserState::Charset;
            }
            (ParserState::Sequence, b' '..=b'?') if self.held.len() < SEQUENCE_MAX => {
                self.held.push(byte);
                return ParserState::Sequence;
            }
            (ParserState::Sequence, _) if self.draws(byte) => {
                out.push_str("\x1b[");
                out.extend(self.held.drain(..).chain([byte]).map(char::from));
            }
            (ParserState::Escape | ParserState::Charset | ParserState::Sequence, _) => {}
        }
        ParserState::Text
    }

    fn draws(&self, last: u8) -> bool {
        let held = self.held.as_slice();
        // Allow at most three digits per parameter: some terminals take minutes to insert a billion
        // lines.
        let is_small = |number: &[u8]| number.len() <= 3 && number.iter().all(u8::is_ascii_digit);
        match last {
            b'h' | b'l' => MODES.contains(&held),
            // `ESC [ 3 J` would erase the scrollback of the user's terminal.
            b'J' if held.contains(&b'3') => false,
            // `ESC [ T` with one parameter scrolls. With several parameters, it makes xterm track
            // the mouse.
            b'T' => is_small(held),
            _ => DRAWING.contains(&last) && held.split(|byte| *byte == b';').all(is_small),
        }
    }

    fn character(&mut self, byte: u8, out: &mut String) {
        self.held.push(byte);
        match str::from_utf8(&self.held) {
            Ok(text) => out.extend(text.chars().filter(|one| is_printable(*one))),
            Err(error) if error.error_len().is_none() => return,
            Err(_) => {
                out.push(char::REPLACEMENT_CHARACTER);
                if self.held.len() > 1 {
                    self.held.clear();
                    return self.character(byte, out);
                }
            }
        }
        self.held.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn only_text_and_drawing_sequences_pass() {
        let drawing = "\x1b[2J\x1b[1;31mgrün\x1b[m\x1b[?25l\x1b7\x08\r\n";
        assert_eq!(Filter::default().pass(drawing.as_bytes()), drawing);
        let rest = "a\x1b]52;c;eA==\x07b\x1b[6n\x1b[21t\x05\x1bP$qm\x1b\\c\u{9b}\x1b[?1000h\x1b[3J\x1b(0\x1b[99999L\u{202e}d\x1b]0;\ne";
        assert_eq!(Filter::default().pass(rest.as_bytes()), "abcd\ne");
        assert_eq!(Filter::default().pass(b"\xc4a\x9b"), "\u{fffd}a\u{fffd}");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn split_input_never_yields_other_control_sequences(
            words in prop::collection::vec(prop_oneof![
                any::<u8>().prop_map(|byte| vec![byte]),
                "\x1b[\\[\\]P]?[0-9;?]{0,4}[a-z]?".prop_map(String::into_bytes),
            ], 0..60),
            size in 1..9_usize,
        ) {
            let (bytes, mut filter) = (words.concat(), Filter::default());
            let out: String = bytes.chunks(size).map(|part| filter.pass(part)).collect();
            prop_assert_eq!(&out, &Filter::default().pass(&bytes));
            let allowed = r"[\r\n\t\x08]|\x1b([78DEM]|\[[0-9;]*[@A-HJ-MPSTXdfmrsu]|\[\?(1|7|25)[hl])";
            let rest = regex_lite::Regex::new(allowed).unwrap().replace_all(&out, "");
            prop_assert!(!rest.contains(char::is_control), "{out:?}");
        }
    }
}
