//! Finds the events in a stream of server-sent events. Sources: WHATWG HTML §9.2.6; DSP0266
//! §Server-sent events.
//!
//! The content of an event is not kept: the ids of power messages differ between vendors and are
//! unknown for some, so every event counts. Only telemetry, which shares the stream, is left out.

/// How much of a line is looked at. The type of a document is among its first properties.
const LINE_BYTES_MAX: usize = 512;

/// The beginning of the `@odata.type` of telemetry.
const METRIC_REPORT: &[u8] = b"\"#MetricReport.";

/// The byte order mark, with which a stream may begin.
const BOM: &[u8] = b"\xef\xbb\xbf";

#[derive(Debug, Default)]
pub(super) struct Parser {
    /// The beginning of the current line.
    line: Vec<u8>,
    /// The last byte was a carriage return, so a line feed ends no further line.
    follows_return: bool,
    has_data: bool,
    is_report: bool,
}

impl Parser {
    /// Takes the next bytes of the stream, and returns how many events end in them.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> usize {
        let mut events = 0;
        for &byte in bytes {
            match (byte, self.follows_return) {
                (b'\n', true) => {}
                (b'\n' | b'\r', _) => events += usize::from(self.end_line()),
                _ if self.line.len() < LINE_BYTES_MAX => self.line.push(byte),
                _ => {}
            }
            self.follows_return = byte == b'\r';
        }
        events
    }

    /// Returns whether the line ends an event.
    fn end_line(&mut self) -> bool {
        let line = self.line.strip_prefix(BOM).unwrap_or(&self.line);
        let is_event = line.is_empty() && self.has_data && !self.is_report;
        if line.is_empty() {
            (self.has_data, self.is_report) = (false, false);
        } else if let Some(data) = line.strip_prefix(b"data:") {
            let mut parts = data.windows(METRIC_REPORT.len());
            self.has_data |= !data.trim_ascii().is_empty();
            self.is_report |= parts.any(|part| part == METRIC_REPORT);
        }
        self.line.clear();
        is_event
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The lines of a block, and whether it is an event.
    fn block() -> impl Strategy<Value = (Vec<String>, bool)> {
        let other = prop::collection::vec("(:|id: |event:|retry: |datum:)[ -~]{0,20}", 0..3);
        let data = prop::collection::vec("data: ?[{a-z][a-zé:\" ]{0,700}", 0..3);
        (other, data, any::<bool>()).prop_map(|(mut lines, data, is_report)| {
            let is_event = !data.is_empty() && !is_report;
            lines.extend(data);
            if is_report {
                lines.push(
                    r##"data:   "@odata.type": "#MetricReport.v1_3_0.MetricReport","##.into(),
                );
            }
            (lines, is_event)
        })
    }

    proptest! {
        #[test]
        fn events_are_counted_however_lines_end_and_the_stream_is_cut(
            blocks in prop::collection::vec(block(), 0..6),
            end in "\n|\r\n|\r",
            start in "\u{feff}?",
            cut in 1..900usize,
        ) {
            let mut text = start;
            for line in blocks.iter().flat_map(|(lines, _)| lines.iter().map(String::as_str).chain([""])) {
                text.extend([line, &end]);
            }
            text.extend(["data: not finished", &end]);
            let mut parser = Parser::default();
            let found: usize = text.as_bytes().chunks(cut).map(|chunk| parser.feed(chunk)).sum();
            prop_assert_eq!(found, blocks.iter().filter(|(_, is_event)| *is_event).count());
        }

        #[test]
        fn any_bytes_need_bounded_memory_and_hide_no_later_event(
            bytes in prop::collection::vec(any::<u8>(), 0..300),
            long in 0..5000usize,
        ) {
            let mut parser = Parser::default();
            parser.feed(&bytes);
            parser.feed(&vec![b'x'; long]);
            prop_assert!(parser.line.capacity() <= LINE_BYTES_MAX);
            parser.feed(b"\r\n\r\n");
            prop_assert_eq!(parser.feed(b"data: {}\n\n"), 1);
        }
    }
}
