//! A cell of a table, and what spreadsheets do to its text.

use crate::address::{self, Cause};
use crate::draft::{Field, is_blank, is_placeholder};
use std::borrow::Cow;

/// Further columns are ignored. A sheet of Excel 2003 had as many.
pub(crate) const COLUMNS_MAX: usize = 256;

/// How a file stores a cell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Text of a sheet, or CSV without quotes.
    #[default]
    Plain,
    /// CSV in quotes.
    Quoted,
    /// A number of a sheet. Dates and times are numbers too.
    Number,
    /// A truth value or an ISO date of a sheet.
    Converted,
    /// An error of a sheet, or a formula whose result was not saved.
    Failed,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Cell<'a> {
    pub(crate) text: Cow<'a, str>,
    pub(crate) kind: Kind,
}

/// A row of a table that is not empty.
#[derive(Debug, Default)]
pub(crate) struct Record<'a> {
    pub(crate) line: usize,
    pub(crate) cells: Vec<Cell<'a>>,
    /// Why the line could not be split into cells.
    pub(crate) fault: Option<Cause>,
}

impl Record<'_> {
    /// The trimmed text of a cell.
    pub(crate) fn text(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", Cell::trimmed)
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> + Clone {
        self.cells.iter().map(Cell::trimmed)
    }
}

const CONVERTED: Cause = "the spreadsheet has turned this into a number, a date or a truth value, \
    which may have changed it: format the column as text and enter the value again";

const FAILED: Cause = "the spreadsheet has an error here, or a formula without a saved result: \
    format the column as text and enter the value again";

impl Cell<'_> {
    pub(crate) fn trimmed(&self) -> &str {
        self.text.trim_matches(is_blank)
    }

    /// The text, if the cell is marked as text: `"'0123"` as baton writes it, or `="0123"` as other
    /// programs do.
    pub(crate) fn marked(&self) -> Option<&str> {
        let formula = self
            .text
            .strip_prefix("=\"")
            .and_then(|rest| rest.strip_suffix('"'));
        let formula = formula.filter(|text| !text.contains('"'));
        formula.or(after_mark(&self.text).filter(|_| self.kind == Kind::Quoted))
    }

    /// The value for a field; empty if there is none. `is_padded` says that the file has spaces
    /// after its separators.
    pub(crate) fn value(&self, field: Field, is_padded: bool) -> Result<&str, Cause> {
        if let Some(text) = self.marked() {
            return Ok(text);
        }
        let text = self.trimmed();
        let is_login = matches!(field, Field::Username | Field::Password);
        match self.kind {
            Kind::Failed => Err(FAILED),
            Kind::Converted => Err(CONVERTED),
            Kind::Number if is_login || !is_plain_number(text) => Err(CONVERTED),
            _ if is_error(text) => Err(FAILED),
            _ if is_rounded(text) => Err(CONVERTED),
            Kind::Plain if is_login && address::ip(text).is_some() => {
                Err("this is an IP address: check that the cells are in the right columns")
            }
            _ if text.is_empty() || is_placeholder(field, text) => Ok(""),
            _ if field == Field::Password => self.password(is_padded),
            _ => Ok(after_mark(text).unwrap_or(text)),
        }
    }

    /// A wrong password costs one of the few logins that a BMC refuses before it locks the account,
    /// so nothing is guessed.
    fn password(&self, is_padded: bool) -> Result<&str, Cause> {
        let is_quoted = self.kind == Kind::Quoted;
        let text = if is_padded && !is_quoted {
            self.trimmed()
        } else {
            &self.text
        };
        if text.contains(is_invisible) {
            Err("contains a line break, a non-breaking space or another invisible character")
        } else if !is_quoted && text.trim() != text {
            Err("begins or ends with a space: remove it, or keep it with quotes in a CSV file")
        } else if after_mark(text).is_some() {
            Err(
                "begins with an apostrophe, which may only mark it as text: remove it, or keep it \
                with quotes and a second apostrophe in a CSV file",
            )
        } else {
            Ok(text)
        }
    }
}

fn is_invisible(character: char) -> bool {
    character != ' ' && (is_blank(character) || character.is_control())
}

/// Whether a number of a sheet is what somebody typed. `1.10` loses its zero, and `1-2` becomes the
/// number of a day: the range is that of the years 2000 to 2049.
fn is_plain_number(text: &str) -> bool {
    let number = text.parse::<u64>();
    number.is_ok_and(|number| !(36_526..=54_788).contains(&number) && text.len() < 15)
}

/// Whether this is a long number as spreadsheets save it in CSV, such as `1.23E+15`.
fn is_rounded(text: &str) -> bool {
    let parts = text.split_once("E+").or_else(|| text.split_once("e+"));
    parts.is_some_and(|(digits, exponent)| {
        digits.splitn(2, ['.', ',']).all(address::is_digits) && address::is_digits(exponent)
    })
}

/// What a spreadsheet saves for text that it took for a formula.
fn is_error(text: &str) -> bool {
    matches!(
        text,
        "#NAME?" | "#VALUE!" | "#REF!" | "#DIV/0!" | "#NUM!" | "#N/A" | "#ERROR!"
    )
}

/// The text after an apostrophe that [`needs_mark`] explains.
fn after_mark(text: &str) -> Option<&str> {
    text.strip_prefix('\'').filter(|rest| needs_mark(rest))
}

/// Whether the text needs an apostrophe before it to stay the same in a spreadsheet and in
/// [`Cell::value`]. Saved files depend on this rule.
pub(crate) fn needs_mark(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    text.starts_with(['=', '+', '-', '@', ' '])
        || text.ends_with(' ')
        || text.contains(is_invisible)
        || is_error(text)
        || is_placeholder(Field::Rack, text)
        || is_convertible(text)
}

/// Whether a spreadsheet may take the text for a number, a date, a time or a truth value.
pub(crate) fn is_convertible(text: &str) -> bool {
    const WORDS: [&str; 16] = [
        "e",
        "am",
        "pm",
        "t",
        "january",
        "february",
        "march",
        "april",
        "may",
        "june",
        "july",
        "august",
        "september",
        "october",
        "november",
        "december",
    ];
    let lower = text.to_ascii_lowercase();
    let is_numeric =
        |character: char| character.is_ascii_digit() || ".,:/+-%$€£() ".contains(character);
    let letters = lower.replace(is_numeric, "");
    let is_word =
        |word: &&str| *word == letters || letters.len() >= 3 && word.starts_with(&letters);
    let is_address = text.matches(['.', ':']).count() >= 3;
    let has_digit = text.contains(|character: char| character.is_ascii_digit());
    matches!(lower.as_str(), "true" | "false")
        || has_digit && !is_address && (letters.is_empty() || WORDS.iter().any(is_word))
}
