//! Parses Ansible's INI format (`plugins/inventory/ini.py`): the line of a host is split as in a
//! shell, and each value may then be a Python string. Numbers stay as they are written.

use super::groups::Groups;
use crate::address::{Cause, is_digits};
use crate::entry::Object;
use crate::list::{FileError, Inventory, ROWS_MAX};
use serde_json::Value;

/// Each host in five groups. A short line can take a kilobyte of memory.
const LINES_MAX: usize = 5 * ROWS_MAX;

/// Far more variables than anybody puts on one line.
const WORDS_MAX: usize = 1000;

/// Bounds the work for each line of a group.
const SECTION_BYTES_MAX: usize = 255;

/// The lines that are neither empty nor comments, with their numbers.
fn lines(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let all = text
        .lines()
        .flat_map(|line| line.split('\r'))
        .map(str::trim);
    all.zip(1..)
        .filter(|(line, _)| !line.is_empty() && !line.starts_with(['#', ';']))
}

fn is_word(text: &str, others: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|one| one.is_alphanumeric() || others.contains(one))
}

fn uncommented(line: &str) -> &str {
    line.split('#').next().unwrap_or_default().trim_end()
}

/// Parses `[group]` or `[group:kind]`.
fn section(line: &str) -> Option<(&str, &str)> {
    let inner = uncommented(line).strip_prefix('[')?.strip_suffix(']')?;
    let (group, kind) = inner.split_once(':').unwrap_or((inner, "hosts"));
    (is_word(group, "-._") && inner.len() <= SECTION_BYTES_MAX).then_some((group, kind))
}

/// Whether only names of hosts come before a section, or before a host with a variable.
pub(crate) fn is_likely(text: &str) -> bool {
    for (line, _) in lines(text) {
        if section(line).is_some() {
            return true;
        }
        let mut words = uncommented(line).split_whitespace();
        let host = words.next().unwrap_or_default();
        if !is_word(host, "-._[:]") || host.starts_with(['-', '[']) || host.ends_with(':') {
            return false;
        }
        if let Some(word) = words.next() {
            return word
                .split_once('=')
                .is_some_and(|(key, _)| is_word(key, "_"));
        }
    }
    false
}

pub(crate) fn read(text: &str) -> Result<Inventory, FileError> {
    let (mut groups, mut current) = (Groups::default(), ("ungrouped", "hosts"));
    for (line, number) in lines(text) {
        if number > LINES_MAX {
            return Err(FileError::too_many(LINES_MAX, "lines"));
        }
        match section(line) {
            Some(next) => current = next,
            None => add_line(&mut groups, current, line, number)
                .map_err(|cause| FileError::new(format!("line {number}: {cause}")))?,
        }
    }
    super::machines(groups)
}

fn add_line(
    groups: &mut Groups,
    (group, kind): (&str, &str),
    line: &str,
    number: usize,
) -> Result<(), Cause> {
    match kind {
        "hosts" => {
            let words = words(line)?;
            let (host, rest) = words.split_first().filter(|(host, _)| !host.contains('=')).ok_or("the line does not begin with a host: variables of a group belong under [group:vars]")?;
            let variables: Result<Object, Cause> = rest.iter().map(|word| variable(word)).collect();
            groups.add_hosts(group, host, Some(number), &variables?)
        }
        "vars" => {
            let (key, value) = line.split_once('=').ok_or(NO_VARIABLE)?;
            groups.add_variables(
                group,
                Object::from_iter([(key.trim().to_owned(), evaluated(value.trim()))]),
            );
            Ok(())
        }
        "children" => groups.add_child(group, uncommented(line)),
        _ => Err("its section is not [group], [group:vars] or [group:children]"),
    }
}

const NO_VARIABLE: Cause = "expected key=value: put a value with spaces in quotes";

fn variable(word: &str) -> Result<(String, Value), Cause> {
    let (key, value) = word.split_once('=').ok_or(NO_VARIABLE)?;
    Ok((key.to_owned(), evaluated(value)))
}

fn words(line: &str) -> Result<Vec<String>, Cause> {
    const OPEN: Cause = "a quote is not closed, or the line ends with a backslash";
    let (mut all, mut word, mut quote) = (Vec::<String>::new(), None::<String>, None::<char>);
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            _ if all.len() > WORDS_MAX => return Err("more than 1000 variables"),
            (None, ' ' | '\t') => all.extend(word.take()),
            (None, '#') if word.is_none() => break,
            (None, '#') => return Err("Ansible would cut a value at `#`: put the value in quotes"),
            (None, '\'' | '"') => quote = Some(character),
            (Some(open), _) if open == character => quote = None,
            (None | Some('"'), '\\') => {
                let next = characters.next().ok_or(OPEN)?;
                let is_kept = quote.is_some() && !matches!(next, '"' | '\\');
                word.get_or_insert_default()
                    .extend(is_kept.then_some('\\').into_iter().chain([next]));
            }
            _ => word.get_or_insert_default().push(character),
        }
    }
    all.extend(word);
    quote.is_none().then_some(all).ok_or(OPEN)
}

/// A comment may follow a string or a number. After other text, it is part of the value.
fn evaluated(text: &str) -> Value {
    let number = uncommented(text);
    if is_digits(number) && text[number.len()..].starts_with([' ', '\t']) {
        return number.into();
    }
    string(text).unwrap_or_else(|| text.to_owned()).into()
}

fn string(text: &str) -> Option<String> {
    let (mut characters, mut content) = (text.chars(), String::new());
    let quote = characters
        .next()
        .filter(|first| matches!(first, '\'' | '"'))?;
    loop {
        match characters.next()? {
            '\\' => match characters.next()? {
                next @ ('\\' | '\'' | '"') => content.push(next),
                // Python's other escapes stand for a control character here, which is refused.
                next if "abfnrtvxuUN01234567".contains(next) => content.push('\0'),
                next => content.extend(['\\', next]),
            },
            end if end == quote => {
                return uncommented(characters.as_str())
                    .is_empty()
                    .then_some(content);
            }
            other => content.push(other),
        }
    }
}
