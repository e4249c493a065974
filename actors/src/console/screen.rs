//! The last lines of a machine's console output, without terminal control sequences.

use std::collections::VecDeque;

/// The number of lines that `Screen::last_lines` returns. The reason for a failed boot is in the
/// last two or three lines.
const LINES_MAX: usize = 3;
/// The longest line that is kept.
const CHARACTERS_MAX: usize = 160;
/// What the kernel prints in front of its parameters. The first letter is left out to match both
/// `Command line` and `command line`.
const COMMAND_LINE: &str = "ommand line";
/// A word with at least this number of consecutive hexadecimal digits is masked, because it could
/// be a secret, such as the token of the deploy agent.
const SECRET_DIGITS: usize = 16;

/// Collects the last lines of console output.
#[derive(Debug, Default)]
pub(crate) struct Screen {
    lines: VecDeque<String>,
    line: Vec<u8>,
    state: ParserState,
    is_new: bool,
}

/// The state of the escape sequence parser.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ParserState {
    #[default]
    Text,
    /// After ESC.
    Escape,
    /// In a sequence that began with `ESC [` and ends with a letter.
    Sequence,
}

impl Screen {
    /// Appends console output.
    pub(crate) fn print(&mut self, text: &[u8]) {
        for &byte in text {
            match (self.state, byte) {
                (_, 0x1B) => self.state = ParserState::Escape,
                (ParserState::Escape, b'[') => self.state = ParserState::Sequence,
                (ParserState::Escape, _) => self.state = ParserState::Text,
                (ParserState::Sequence, b'@'..=b'~') => {
                    self.state = ParserState::Text;
                    // The cursor moves elsewhere: what follows does not belong to this line.
                    if matches!(byte, b'A' | b'B' | b'H' | b'f' | b'J') {
                        self.end_line();
                    }
                }
                (ParserState::Sequence, _) => {}
                (ParserState::Text, b'\n' | b'\r') => self.end_line(),
                (ParserState::Text, b'\t') if self.line.last() != Some(&b' ') => {
                    self.line.push(b' ')
                }
                (ParserState::Text, byte)
                    if byte >= b' ' && self.line.len() < CHARACTERS_MAX * 8 =>
                {
                    self.line.push(byte);
                }
                (ParserState::Text, _) => {}
            }
        }
    }

    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        let line = readable(&line);
        if !line.is_empty() && self.lines.back() != Some(&line) {
            self.lines.push_back(line);
            self.is_new = true;
        }
        if self.lines.len() > LINES_MAX {
            self.lines.pop_front();
        }
    }

    /// Returns the last lines, if there are new ones since the previous call.
    pub(crate) fn last_lines(&mut self) -> Option<String> {
        let lines = self.lines.make_contiguous();
        std::mem::take(&mut self.is_new).then(|| lines.join(" / "))
    }
}

/// Returns a line as text, with possible secrets removed.
fn readable(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(line);
    // Cut off the kernel's parameters, which can contain passwords of the ramdisk.
    let end = text.find(COMMAND_LINE).map(|at| at + COMMAND_LINE.len());
    let text = text.get(..end.unwrap_or(text.len())).unwrap_or_default();
    let words = text.split_whitespace().map(|word| {
        let mut runs = word.split(|c: char| !c.is_ascii_hexdigit());
        if runs.any(|run| run.len() >= SECRET_DIGITS) {
            "***"
        } else {
            word
        }
    });
    let words: Vec<&str> = words.collect();
    words
        .join(" ")
        .chars()
        .filter(|c| !c.is_control())
        .take(CHARACTERS_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_lines_are_returned_once_without_colours_and_secrets() {
        let mut screen = Screen::default();
        assert_eq!(screen.last_lines(), None);
        screen.print(b"\x1b[2J\x1b[1;1HPXE-E18\r\n\r\nBooting\x1b[0m from \x1b[3");
        screen.print(b"1mdisk\r\nKernel command line: quiet rootpwd=x\r\ntoken=00112233445566778899aabb it is\r\nNo root");
        assert_eq!(
            screen.last_lines().as_deref(),
            Some("Booting from disk / Kernel command line / *** it is")
        );
        assert_eq!(screen.last_lines(), None);
        screen.print(b" found\n");
        let lines = screen.last_lines().expect("new ones");
        assert!(lines.ends_with(" / No root found"), "{lines}");
    }
}
