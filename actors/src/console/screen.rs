//! The last lines of a machine's console output, without terminal control sequences.

use anstream::adapter::strip_str;
use std::collections::VecDeque;

/// The number of lines that `Screen::last_lines` returns. The reason for a failed boot is in the
/// last two or three lines.
const LINES_MAX: usize = 3;
/// The longest line that is kept.
const CHARACTERS_MAX: usize = 160;
/// The longest line that is collected, with its escape sequences. Firmware can set the colours for
/// each character.
const LINE_BYTES_MAX: usize = CHARACTERS_MAX * 32;
/// The end of a longer line that is still collected, to find a cursor movement in it.
const TAIL_BYTES: usize = 16;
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
    is_new: bool,
}

impl Screen {
    /// Appends console output.
    pub(crate) fn print(&mut self, text: &[u8]) {
        for &byte in text {
            if self.line.len() == LINE_BYTES_MAX {
                self.line.remove(LINE_BYTES_MAX - TAIL_BYTES);
            }
            self.line.push(byte);
            if matches!(byte, b'\n' | b'\r') || ends_with_cursor_movement(&self.line) {
                self.end_line();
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

/// Whether the cursor has just moved elsewhere, so that what follows does not belong to this line.
fn ends_with_cursor_movement(line: &[u8]) -> bool {
    let [before @ .., b'A' | b'B' | b'H' | b'f' | b'J'] = line else {
        return false;
    };
    let introducer = before.iter().rposition(|byte| !matches!(byte, b'0'..=b'?'));
    introducer.is_some_and(|at| before[..=at].ends_with(b"\x1b["))
}

/// Returns a line as text, without escape sequences and possible secrets. A sequence ends with its
/// line, so noise that starts one hides no further lines.
fn readable(line: &[u8]) -> String {
    let text = strip_str(&String::from_utf8_lossy(line)).to_string();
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

    #[test]
    fn titles_noise_and_drawn_screens_leave_readable_lines() {
        let long = [&[b'x'; 2 * LINE_BYTES_MAX][..], b"\x1b[2;1Hnext\n"].concat();
        let cut = format!("{} / next", "x".repeat(CHARACTERS_MAX));
        for (output, lines) in [
            (
                &b"one \x1b]0;title of\x07line\x1b(B\x1b[m too\n"[..],
                "one line too",
            ),
            (
                b"\x1b[1;1HMenu\x1b[2;1HBoot\tf\0ailed\x1b[J",
                "Menu / Boot failed",
            ),
            (b"noise\x1b]x\nNo root\n", "noise / No root"),
            // Code page 437, in which firmware draws its frames.
            (
                b"\xc4\x1b[0mSetup\xb3\x1b[2;1HExit\n",
                "\u{fffd}Setup\u{fffd} / Exit",
            ),
            (b"command\x1b[0m line: rootpwd=x\n", "command line"),
            (&long, &cut),
        ] {
            let mut screen = Screen::default();
            output.chunks(3).for_each(|part| screen.print(part));
            assert_eq!(screen.last_lines().as_deref(), Some(lines));
        }
    }
}
