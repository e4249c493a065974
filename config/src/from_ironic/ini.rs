//! Parses the files of oslo.config: sections, `option = value`, indented continuation lines, and
//! `$option` references in values (`oslo_config/iniparser.py` and `cfg.py`).

use crate::problem::{ConfigLocation, Problem};
use std::borrow::Cow;

/// Maximum depth of references between options; a deeper chain is treated as a cycle.
const DEPTH_MAX: u32 = 8;

/// One option with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) section: String,
    pub(crate) key: String,
    pub(crate) value: String,
}

/// The options of all parsed files. Each option appears once, in the order of its first assignment.
#[derive(Debug)]
pub(crate) struct Files {
    names: Vec<String>,
    options: Vec<Line>,
}

impl Files {
    pub(crate) fn parse(files: &[(String, String)]) -> Result<Self, Vec<Problem>> {
        let mut all = Self {
            names: files.iter().map(|(name, _)| name.clone()).collect(),
            options: Vec::new(),
        };
        let mut problems = Vec::new();
        for (name, text) in files {
            all.read(name, text, &mut problems);
        }
        if problems.is_empty() {
            Ok(all)
        } else {
            Err(problems)
        }
    }

    pub(super) fn names(&self) -> &[String] {
        &self.names
    }

    pub(crate) fn options(&self) -> impl Iterator<Item = &Line> {
        self.options.iter()
    }

    fn read(&mut self, name: &str, text: &str, problems: &mut Vec<Problem>) {
        let mut section: Option<String> = None;
        // The index of the option whose value continues if the next line is indented.
        let mut open: Option<usize> = None;
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        for (number, line) in text.lines().enumerate() {
            let mut wrong = |reason: &str| {
                problems.push(Problem::Unreadable {
                    place: ConfigLocation::Line {
                        file: name.to_owned(),
                        line: number + 1,
                    },
                    reason: reason.to_owned(),
                });
            };
            let line = line.trim_end();
            if line.is_empty() {
                open = None;
            } else if line.starts_with([' ', '\t']) {
                match open.and_then(|at| self.options.get_mut(at)) {
                    Some(option) => {
                        option.value.push('\n');
                        option.value.push_str(line.trim_start());
                    }
                    None => {
                        wrong("unexpected continuation line: it is indented, but follows no option")
                    }
                }
            } else if line.starts_with(['#', ';']) {
            } else if let Some(header) = line.strip_prefix('[') {
                open = None;
                match header.strip_suffix(']') {
                    Some(name) if !name.is_empty() => section = Some(name.to_owned()),
                    _ => wrong("expected `[section]`"),
                }
            } else {
                open = None;
                let pair = line.find(['=', ':']).map(|at| line.split_at(at));
                let Some((key, value)) = pair.filter(|(key, _)| !key.trim().is_empty()) else {
                    wrong("expected `option = value`");
                    continue;
                };
                let Some(section) = &section else {
                    wrong("an option before the first section");
                    continue;
                };
                open = Some(self.set(Line {
                    section: section.clone(),
                    key: key.trim().to_owned(),
                    value: unquoted(value.get(1..).unwrap_or_default().trim()).to_owned(),
                }));
            }
        }
    }

    fn set(&mut self, mut line: Line) -> usize {
        let is_same = |known: &Line| known.section == line.section && known.key == line.key;
        match self.options.iter().position(is_same) {
            Some(at) => {
                if let Some(known) = self.options.get_mut(at) {
                    // `pci_device_alias` is repeated in `ironic.conf`, once for each alias. So join
                    // the values instead of keeping only the last one.
                    if line.key == "pci_device_alias" {
                        line.value = format!("{},{}", known.value, line.value);
                    }
                    *known = line;
                }
                at
            }
            None => {
                self.options.push(line);
                self.options.len() - 1
            }
        }
    }

    /// Returns the option's value with its `$option` references substituted.
    ///
    /// # Errors
    /// The name of a referenced option that the files do not set.
    pub(super) fn expand(&self, line: &Line) -> Result<String, String> {
        self.expanded(&line.section, &line.value, DEPTH_MAX)
    }

    fn expanded(&self, section: &str, value: &str, depth: u32) -> Result<String, String> {
        let value: Cow<'_, str> = if value.contains("\\$") {
            value.replace("\\$", "$$").into()
        } else {
            value.into()
        };
        let mut out = String::with_capacity(value.len());
        let mut rest = &*value;
        while let Some((before, after)) = rest.split_once('$') {
            out.push_str(before);
            if let Some(after) = after.strip_prefix('$') {
                out.push('$');
                rest = after;
                continue;
            }
            let (name, behind) = match after.strip_prefix('{') {
                Some(braced) => braced.split_once('}').unwrap_or(("", after)),
                None => after.split_at(name_len(after)),
            };
            if name.is_empty() || name_len(name) != name.len() {
                out.push('$');
                rest = after;
                continue;
            }
            let found = self.find(section, name).filter(|_| depth > 0);
            match found {
                Some(found) => {
                    out.push_str(&self.expanded(&found.section, &found.value, depth - 1)?)
                }
                // `$default_hooks` stands for Ironic's default inspection hooks. It expands to
                // `ramdisk-error` alone, because baton always runs the other default hooks, even if
                // they are not listed.
                None if name == "default_hooks" => out.push_str("ramdisk-error"),
                None => return Err(name.to_owned()),
            }
            rest = behind;
        }
        out.push_str(rest);
        Ok(out)
    }

    /// Resolves a reference: `section.option`, or an option of the same section or of `[DEFAULT]`.
    fn find(&self, section: &str, name: &str) -> Option<&Line> {
        let get = |section: &str, key: &str| {
            let mut options = self.options.iter();
            options.find(|line| line.section == section && line.key == key)
        };
        match name.split_once('.') {
            Some((section, key)) => get(section, key),
            None => get(section, name).or_else(|| get("DEFAULT", name)),
        }
    }
}

/// Returns the length in bytes of the option name at the start of `text`.
fn name_len(text: &str) -> usize {
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.');
    if text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
        text.find(|c| !is_part(c)).unwrap_or(text.len())
    } else {
        0
    }
}

/// Returns the value without its enclosing pair of quotes, if it has one.
fn unquoted(value: &str) -> &str {
    let inner = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(value)
}
