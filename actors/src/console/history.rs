//! The recent console output of a machine. Each reader keeps its own position, so a slow reader
//! delays nobody.

use baton_model::ids::WallMs;
use baton_model::port::console::Excerpt;
use baton_terminal::Filter;
use std::collections::VecDeque;

/// How long output is kept: a crash in the evening can still be read in the morning.
const AGE_MAX_MS: u64 = 24 * 3_600_000;
/// The resolution of line timestamps: `History::marks` gets at most one timestamp per minute. For
/// one day, that is 1,440 timestamps of 16 bytes, or 23 KiB.
const MARK_EVERY_MS: u64 = 60_000;
/// The amount of past output that a new reader gets first. It is enough for one screen of a BIOS
/// setup menu, which takes many bytes because each field has its own colour escape sequence.
const TAIL_BYTES: u64 = 16 << 10;
/// The maximum number of lines that a search returns; the newest are kept. A Linux boot prints
/// about 2,000.
const FOUND_MAX: usize = 5000;

/// A kernel parameter whose value is masked in the output. The kernel of the deploy ramdisk prints
/// the parameter at boot, and anyone who knows the value can control the deploy agent.
const SECRET: &str = "ipa-agent-token=";

/// A bounded buffer of filtered console output. Positions count the bytes since it was created.
#[derive(Debug)]
pub(crate) struct History {
    filter: Filter,
    text: String,
    /// Whether the value of [`SECRET`] is being printed.
    is_secret: bool,
    bytes_max: usize,
    /// The position of the first byte of `text`.
    start: u64,
    /// Timestamps of the output: each pair is a position and the time at which the text from there
    /// on was printed.
    marks: VecDeque<(u64, WallMs)>,
}

impl History {
    /// Creates an empty history that keeps at most `bytes_max` bytes.
    #[must_use]
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            filter: Filter::default(),
            text: String::new(),
            is_secret: false,
            bytes_max,
            start: 0,
            marks: VecDeque::new(),
        }
    }

    /// Returns the position of the next byte of output.
    #[must_use]
    pub(crate) const fn end(&self) -> u64 {
        self.start + self.text.len() as u64
    }

    /// Appends console output.
    pub(crate) fn print(&mut self, now: WallMs, bytes: &[u8]) {
        self.expire(now);
        if self
            .marks
            .back()
            .is_none_or(|(_, at)| now.0 / MARK_EVERY_MS > at.0 / MARK_EVERY_MS)
        {
            self.marks.push_back((self.end(), now));
        }
        let new = self.filter.pass(bytes);
        self.make_room(new.len());
        for character in new.chars() {
            self.is_secret &= character.is_ascii_alphanumeric();
            self.text.push(if self.is_secret { '*' } else { character });
            self.is_secret |= character == '=' && self.text.ends_with(SECRET);
        }
        self.text.shrink_to(self.bytes_max);
    }

    fn make_room(&mut self, bytes: usize) {
        if self.text.len() + bytes > self.bytes_max {
            // Drop at least an eighth of the buffer at once, so that the remaining text is seldom
            // moved in memory.
            self.forget_before(self.start + (self.bytes_max / 8).max(bytes) as u64);
        }
    }

    /// Returns the output from `position` on, if any, to update a copy of this history that ends at
    /// `position`.
    #[must_use]
    pub(crate) fn excerpt(&self, position: u64) -> Option<Excerpt> {
        let text = self.since(Some(position));
        let start = self.end() - text.len() as u64;
        let first = self
            .marks
            .partition_point(|mark| mark.0 <= start)
            .saturating_sub(1);
        (!text.is_empty()).then(|| Excerpt {
            start,
            text: text.to_owned(),
            marks: self.marks.range(first..).copied().collect(),
        })
    }

    /// Appends an excerpt. If the excerpt does not start where the stored text ends, it replaces
    /// the stored text.
    pub(crate) fn absorb(
        &mut self,
        Excerpt {
            start,
            text,
            mut marks,
        }: Excerpt,
    ) {
        if start != self.end() {
            *self = Self {
                start,
                ..Self::new(self.bytes_max)
            };
        }
        marks.retain(|mark| Some(mark) > self.marks.back());
        self.marks.extend(marks);
        self.make_room(text.len());
        self.text.push_str(&text);
        // The excerpt can be longer than `bytes_max`, because the conductor that sent it can have a
        // higher limit.
        self.forget_before(self.end().saturating_sub(self.bytes_max as u64));
        self.text.shrink_to(self.bytes_max);
    }

    /// Drops output that is too old.
    pub(crate) fn expire(&mut self, now: WallMs) {
        while self
            .marks
            .pop_front_if(|(_, at)| now.0.saturating_sub(at.0) > AGE_MAX_MS)
            .is_some()
        {
            self.forget_before(self.marks.front().map_or(self.end(), |mark| mark.0));
        }
    }

    fn index(&self, position: u64) -> usize {
        let index = usize::try_from(position.saturating_sub(self.start));
        self.text.ceil_char_boundary(index.unwrap_or(usize::MAX))
    }

    fn forget_before(&mut self, position: u64) {
        let index = self.index(position);
        self.text.drain(..index);
        self.start += index as u64;
    }

    /// Returns the stored output from `position` on, or the last few screens for `None`.
    #[must_use]
    pub(crate) fn since(&self, position: Option<u64>) -> &str {
        &self.text[self.index(position.unwrap_or(self.end().saturating_sub(TAIL_BYTES)))..]
    }

    /// Returns the lines that contain `query`, ignoring case, as plain text with the minute in
    /// which each ended.
    #[must_use]
    pub(crate) fn search(&self, query: &str) -> Vec<(WallMs, String)> {
        let (query, mut end) = (query.to_lowercase(), self.end());
        let lines = self.text.split_inclusive('\n').rev().filter_map(|line| {
            let after = self.marks.partition_point(|mark| mark.0 < end);
            end -= line.len() as u64;
            let (at, line) = (self.marks.get(after.checked_sub(1)?)?.1, plain(line));
            let minute = WallMs(at.0 - at.0 % MARK_EVERY_MS);
            (!line.is_empty() && line.to_lowercase().contains(&query)).then_some((minute, line))
        });
        let mut found: Vec<_> = lines.take(FOUND_MAX).collect();
        found.reverse();
        found
    }
}

/// Removes the escape sequences from a filtered line. A cursor movement becomes a space, which
/// keeps the words apart.
fn plain(line: &str) -> String {
    let (mut out, mut rest) = (String::new(), line.chars());
    while let Some(character) = rest.next() {
        match character {
            '\x1b' => {
                if rest.next() == Some('[')
                    && matches!(rest.find(|last| *last >= '@'), Some('A'..='H' | 'd' | 'f'))
                {
                    out.push(' ');
                }
            }
            '\x08' => drop(out.pop()),
            '\r' | '\n' | '\t' => out.push(' '),
            _ => out.push(character),
        }
    }
    out.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_token_is_masked_across_chunks() {
        let line = b"quiet ipa-agent-token=00ff root=a";
        for size in 1..=line.len() {
            let mut history = History::new(1024);
            line.chunks(size)
                .for_each(|part| history.print(WallMs(0), part));
            assert_eq!(history.since(None), "quiet ipa-agent-token=**** root=a");
        }
    }

    #[test]
    fn lines_are_found_without_colours_until_they_are_too_old() {
        let mut history = History::new(1000);
        history.print(WallMs(5), b"Kernel \x1b[31mpanix\x08c\x1b[m\r\nother\r\n");
        history.print(WallMs(61_000), b"no kernel\x1b[2;1Hpanic");
        let both = [
            (WallMs(0), "Kernel panic".to_owned()),
            (WallMs(60_000), "no kernel panic".to_owned()),
        ];
        assert_eq!(history.search("KERNEL PANIC"), both);
        history.expire(WallMs(AGE_MAX_MS + 6));
        assert_eq!(history.search(""), both[1..]);
    }

    #[test]
    fn a_lagging_copy_gets_the_same_lines_and_times() {
        for lag in [1, 2, 5, 60] {
            let (mut history, mut copy) = (History::new(200), History::new(100));
            for number in 1..=120 {
                history.print(WallMs(number * 25_000), format!("€{number}\n").as_bytes());
                if number % lag == 0 {
                    copy.absorb(history.excerpt(copy.end()).unwrap());
                    assert!(history.search("€").ends_with(&copy.search("€")));
                }
            }
            assert!(copy.search("€").len() > 8 && copy.text.capacity() <= 100);
            assert_eq!(history.excerpt(copy.end()), None);
        }
    }

    #[test]
    fn overflow_keeps_the_newest_output_readable() {
        let mut history = History::new(100);
        for number in 0..500 {
            let (before, line) = (history.end(), format!("€€€{number}\n"));
            history.print(WallMs(0), line.as_bytes());
            assert_eq!(history.since(Some(before)), line);
            assert_eq!(history.since(Some(before + 1)), &line[3..]);
            assert!(history.text.capacity() <= 100);
        }
        assert!(history.since(Some(0)).contains("495\n"));
        assert_eq!(history.since(Some(u64::MAX)), "");
    }
}
