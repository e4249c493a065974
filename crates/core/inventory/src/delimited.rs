//! Splits and writes CSV, with any separator.
//!
//! The crate `csv` does not tell whether a cell had quotes, and reads `"ab"cd` as `abcd`. Both
//! decide whether a password is right.

use crate::address;
use crate::cell::{COLUMNS_MAX, Cell, Kind, Record, needs_mark};
use crate::draft::{Field, is_blank};
use crate::title;
use std::borrow::Cow;

/// The separators that files use, the most usual first.
pub(crate) const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

const LINE_ENDS: [char; 2] = ['\r', '\n'];

/// The separator that Excel's first line `sep=;` names. That line is then skipped like a title.
pub(crate) fn declared_separator(text: &str) -> Option<char> {
    let (start, rest) = text.trim_start_matches('"').split_at_checked(4)?;
    rest.chars()
        .next()
        .filter(|_| start.eq_ignore_ascii_case("sep="))
}

/// The records of a text.
pub(crate) struct Records<'a> {
    rest: &'a str,
    line: usize,
    separator: char,
}

impl<'a> Records<'a> {
    pub(crate) const fn new(text: &'a str, separator: char) -> Self {
        Self {
            rest: text,
            line: 1,
            separator,
        }
    }

    /// Takes a cell, up to the separator or the end of the line. `None` if its quotes are wrong.
    fn cell(&mut self) -> Option<Cell<'a>> {
        let ends = [self.separator, '\r', '\n'];
        let is_padding = |character| character == ' ' && character != self.separator;
        let Some(quoted) = self.rest.trim_start_matches(is_padding).strip_prefix('"') else {
            let (text, rest) = self
                .rest
                .split_at(self.rest.find(ends).unwrap_or(self.rest.len()));
            self.rest = rest;
            return Some(Cell {
                text: text.into(),
                kind: Kind::Plain,
            });
        };
        let mut end = quoted.find('"')?;
        while quoted[end + 1..].starts_with('"') {
            end += 2 + quoted[end + 2..].find('"')?;
        }
        let (text, rest) = (
            &quoted[..end],
            quoted[end + 1..].trim_start_matches(is_padding),
        );
        if !rest.is_empty() && !rest.starts_with(ends) {
            return None;
        }
        self.rest = rest;
        self.line += text.matches(LINE_ENDS).count() - text.matches("\r\n").count();
        let has_quote = text.contains('"');
        let text = if has_quote {
            text.replace("\"\"", "\"").into()
        } else {
            Cow::from(text)
        };
        Some(Cell {
            text,
            kind: Kind::Quoted,
        })
    }

    fn record(&mut self) -> Record<'a> {
        let mut record = Record {
            line: self.line,
            ..Record::default()
        };
        loop {
            match self.cell() {
                Some(cell) if record.cells.len() < COLUMNS_MAX => record.cells.push(cell),
                Some(_) => {}
                None => {
                    record.fault = Some(
                        "a cell begins with a quote but does not end with one: put the cell in \
                         quotes, and double each quote inside it",
                    );
                    self.rest = &self.rest[self.rest.find(LINE_ENDS).unwrap_or(self.rest.len())..];
                }
            }
            match self.rest.strip_prefix(self.separator) {
                Some(rest) => self.rest = rest,
                None => return record,
            }
        }
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Record<'a>;

    fn next(&mut self) -> Option<Record<'a>> {
        loop {
            // Skips empty lines without splitting them: a sheet can have a million.
            let is_filler = |character| is_blank(character) || character == self.separator;
            let content = self.rest.find(|character| !is_filler(character))?;
            let start = self.rest[..content]
                .rfind(LINE_ENDS)
                .map_or(0, |end| end + 1);
            let (empty, rest) = self.rest.split_at(start);
            self.line += empty.matches(LINE_ENDS).count() - empty.matches("\r\n").count();
            self.rest = rest;
            let record = self.record();
            if record.fault.is_some() || record.texts().any(|text| !text.is_empty()) {
                return Some(record);
            }
        }
    }
}

/// Writes CSV in which every cell stays text in a spreadsheet, and which [`crate::read`] reads
/// unchanged. A cell that would become a formula, a number or a date begins with an apostrophe.
#[must_use]
pub fn write_csv(header: &[&str], rows: &[Vec<String>]) -> String {
    write_csv_with_numbers(header, rows, &[])
}

/// Like [`write_csv`], but digits stay a number in each column for which `numbers` is true.
#[must_use]
pub fn write_csv_with_numbers(header: &[&str], rows: &[Vec<String>], numbers: &[bool]) -> String {
    let is_login = |title: &&str| {
        let meaning = title::meaning(&title::key(title));
        matches!(meaning, Some((Field::Username | Field::Password, _)))
    };
    let logins: Vec<bool> = header.iter().map(is_login).collect();
    let mut text = String::new();
    write_line(&mut text, header, &[], &[]);
    for row in rows {
        write_line(&mut text, row, &logins, numbers);
    }
    text
}

fn write_line(text: &mut String, cells: &[impl AsRef<str>], logins: &[bool], numbers: &[bool]) {
    for (column, cell) in cells.iter().map(AsRef::as_ref).enumerate() {
        if column > 0 {
            text.push(',');
        }
        let is_number =
            numbers.get(column) == Some(&true) && cell.bytes().all(|byte| byte.is_ascii_digit());
        let mark = if needs_mark(cell) && !is_number {
            "'"
        } else {
            ""
        };
        // Without quotes, such a login would be taken for a cell in the wrong column.
        let is_odd = logins.get(column) == Some(&true) && address::ip(cell).is_some();
        if is_odd || !mark.is_empty() || cell.contains(SEPARATORS) || cell.contains('"') {
            text.push_str(&format!("\"{mark}{}\"", cell.replace('"', "\"\"")));
        } else {
            text.push_str(cell);
        }
    }
    text.push('\n');
}

/// Returns a value as one cell of a table.
#[must_use]
pub fn cell(value: &serde_json::Value) -> String {
    use serde_json::Value;
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    }
}
