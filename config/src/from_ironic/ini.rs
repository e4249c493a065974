//! Parses the files of oslo.config: sections, `option = value`, and indented continuation lines
//! (`oslo_config/iniparser.py`).

use crate::problem::{ConfigLocation, Problem};

/// Maximum number of reported syntax errors. A file with more is not an INI file.
const PROBLEMS_MAX: usize = 20;

/// One assignment of a value to an option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) place: ConfigLocation,
    pub(crate) section: String,
    pub(crate) key: String,
    pub(crate) value: String,
}

/// Returns all assignments of the file `name`, in order.
pub(crate) fn parse(name: &str, text: &str) -> Result<Vec<Line>, Vec<Problem>> {
    let mut lines: Vec<Line> = Vec::new();
    let mut problems = Vec::new();
    let mut section = None;
    // Whether an indented line continues the value of the last assignment.
    let mut is_open = false;
    // Python ends a line at a lone carriage return too.
    for (number, line) in text.replace("\r\n", "\n").split(['\n', '\r']).enumerate() {
        if problems.len() == PROBLEMS_MAX {
            break;
        }
        let place = ConfigLocation::Line {
            file: name.to_owned(),
            line: number + 1,
        };
        let mut wrong = |reason: &str| {
            problems.push(Problem::Unreadable {
                place: place.clone(),
                reason: reason.to_owned(),
            });
        };
        let line = line.trim_end();
        if line.starts_with([' ', '\t']) {
            match lines.last_mut().filter(|_| is_open) {
                Some(last) => {
                    last.value.push('\n');
                    last.value.push_str(line.trim_start());
                }
                None => {
                    wrong("unexpected continuation line: it is indented, but follows no option")
                }
            }
            continue;
        }
        is_open = false;
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        if let Some(header) = line.strip_prefix('[') {
            match header.strip_suffix(']') {
                Some(name) if !name.is_empty() => section = Some(name.to_owned()),
                _ => wrong("expected `[section]`"),
            }
            continue;
        }
        let pair = line.split_once(['=', ':']);
        let Some((key, value)) = pair.filter(|(key, _)| !key.trim().is_empty()) else {
            wrong("expected `option = value`");
            continue;
        };
        let Some(section) = &section else {
            wrong("an option before the first section");
            continue;
        };
        is_open = true;
        lines.push(Line {
            place,
            section: section.clone(),
            key: key.trim().to_owned(),
            value: unquoted(value.trim()).to_owned(),
        });
    }
    if problems.is_empty() {
        Ok(lines)
    } else {
        Err(problems)
    }
}

/// Returns the value without its enclosing quotes. For oslo.config, a lone quote encloses nothing.
fn unquoted(value: &str) -> &str {
    let inner = |quote| {
        let rest = value.strip_prefix(quote)?;
        rest.strip_suffix(quote).or(rest.is_empty().then_some(rest))
    };
    inner('"').or_else(|| inner('\'')).unwrap_or(value)
}
