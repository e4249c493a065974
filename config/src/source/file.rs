//! The TOML file, read with the line of every key.

use super::{OptionAssignment, Value};
use crate::option::raw::Raw;
use crate::problem::{ConfigLocation, Problem};
use crate::text_file;
use std::io::Read as _;
use std::path::Path;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Maximum size of the file. A configuration is a few kilobytes, so a file above this limit is the
/// wrong file (a disk image, a log).
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The whole file as text.
pub(crate) fn read(path: &Path) -> Result<String, Problem> {
    let unreadable = |reason: String| Problem::Unreadable {
        place: ConfigLocation::File(path.display().to_string()),
        reason,
    };
    let file = std::fs::File::open(path).map_err(|error| unreadable(error.to_string()))?;
    let mut content = Vec::new();
    file.take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut content)
        .map_err(|error| unreadable(error.to_string()))?;
    if content.len() as u64 > FILE_BYTES_MAX {
        return Err(unreadable(format!(
            "it is larger than {FILE_BYTES_MAX} bytes; is it the right file?"
        )));
    }
    text_file::decode(&content).map_err(|error| unreadable(error.to_string()))
}

/// Returns the assignments in `text`, in file order, and the errors. `file` is the file name that
/// the errors show.
///
/// # Errors
/// If `text` has syntax errors, only those are reported. Otherwise there is an error for each value
/// that is outside of a section or has an unsupported type, such as a date.
pub(crate) fn parse(file: &str, text: &str) -> (Vec<OptionAssignment>, Vec<Problem>) {
    let lines = Lines { file, text };
    let (document, errors) = DeTable::parse_recoverable(text);
    if !errors.is_empty() {
        let problems = lines.syntax(&errors);
        let assignments = text.lines().filter(|line| line.contains('=')).count();
        let is_foreign = problems.len() > 2 && problems.len() * 2 > assignments;
        let foreign = is_foreign.then(|| Problem::Syntax {
            place: ConfigLocation::File(file.to_owned()),
            reason: format!(
                "most lines are wrong; if it is a file of Ironic, convert it with `baton config from-ironic {file}`"
            ),
        });
        return (
            Vec::new(),
            foreign.map_or(problems, |foreign| vec![foreign]),
        );
    }
    let mut given = Vec::new();
    let mut problems = Vec::new();
    for (section, value) in document.get_ref() {
        let at = section.span().start;
        let DeValue::Table(options) = value.get_ref() else {
            problems.push(Problem::Unknown {
                place: lines.place(at),
                what: format!("option `{}` outside of a section", section.get_ref()),
                hint: ": write options below the name of their section, such as `[conductor]`"
                    .to_owned(),
            });
            continue;
        };
        if options.is_empty() {
            given.push((at, lines.given(section.get_ref(), "", Raw::Unset, at)));
        }
        for (key, value) in options {
            let at = key.span().start;
            match raw(value) {
                Some(raw) => {
                    given.push((at, lines.given(section.get_ref(), key.get_ref(), raw, at)))
                }
                None => problems.push(Problem::Misfit {
                    place: lines.place(at),
                    name: format!(
                        "{section}.{key}",
                        section = section.get_ref(),
                        key = key.get_ref()
                    ),
                    value: text.get(value.span()).unwrap_or("?").to_owned(),
                    reason: "is a date, or a number that is too large".to_owned(),
                }),
            }
        }
    }
    given.sort_by_key(|(at, _)| *at);
    (
        given.into_iter().map(|(_, given)| given).collect(),
        problems,
    )
}

/// Converts a parsed TOML value to `Raw`, dropping its position in the file. Returns `None` for
/// dates and for numbers beyond 64 bits.
fn raw(value: &Spanned<DeValue<'_>>) -> Option<Raw> {
    Some(match value.get_ref() {
        DeValue::String(text) => Raw::Text(text.as_ref().to_owned()),
        DeValue::Integer(number) => {
            Raw::Int(i64::from_str_radix(number.as_str(), number.radix()).ok()?)
        }
        DeValue::Float(number) => Raw::Float(number.as_str().parse().ok()?),
        DeValue::Boolean(value) => Raw::Bool(*value),
        DeValue::Array(items) => Raw::List(items.iter().map(raw).collect::<Option<_>>()?),
        DeValue::Table(entries) => Raw::Table(
            entries
                .iter()
                .map(|(key, value)| Some((key.get_ref().as_ref().to_owned(), raw(value)?)))
                .collect::<Option<_>>()?,
        ),
        DeValue::Datetime(_) => return None,
    })
}

/// Adds a hint to a parser message: operators who are used to oslo.config forget quotes and
/// brackets, which the parser does not explain.
fn hinted(message: &str) -> String {
    let bare_value = ["quoted", "invalid", "unexpected key or value"]
        .iter()
        .any(|sign| message.contains(sign));
    let hint = if bare_value {
        " (in TOML, strings need quotes, lists need brackets, and true and false are lower case)"
    } else {
        ""
    };
    format!("{message}{hint}")
}

struct Lines<'a> {
    file: &'a str,
    text: &'a str,
}

impl Lines<'_> {
    fn place(&self, at: usize) -> ConfigLocation {
        let before = self.text.as_bytes().get(..at).unwrap_or_default();
        let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
        ConfigLocation::Line {
            file: self.file.to_owned(),
            line,
        }
    }

    /// Returns the syntax errors in file order. Keeps only the first error of each line, because
    /// the parser's further errors in that line are guesses.
    fn syntax(&self, errors: &[toml::de::Error]) -> Vec<Problem> {
        let mut found: Vec<_> = errors
            .iter()
            .map(|error| {
                (
                    error.span().map_or(0, |span| span.start),
                    hinted(error.message()),
                )
            })
            .map(|(at, reason)| {
                (
                    at,
                    Problem::Syntax {
                        place: self.place(at),
                        reason,
                    },
                )
            })
            .collect();
        found.sort_by_key(|(at, _)| *at);
        found.dedup_by(|(later, _), (earlier, _)| self.place(*later) == self.place(*earlier));
        found.into_iter().map(|(_, problem)| problem).collect()
    }

    fn given(&self, section: &str, key: &str, value: Raw, at: usize) -> OptionAssignment {
        OptionAssignment {
            section: section.to_owned(),
            key: key.to_owned(),
            value: Value::Typed(value),
            place: self.place(at),
        }
    }
}
