//! `baton config from-ironic`: converts `ironic.conf` files to a configuration of baton that means
//! what they meant to Ironic 39.
//!
//! An unsupported option becomes a TOML comment that says why it was not converted. The option's
//! value is omitted, because it is not needed and could be a password.

mod differences;
mod hardware;
pub(crate) mod ini;
mod protection;
mod values;

use crate::config::Config;
use crate::ironic;
use crate::option::raw::Raw;
use crate::option::spec::Spec;
use crate::problem::{ConfigErrors, Problem};
use crate::show::push;
use crate::source::file;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use values::{Value, Values};

/// The result of the conversion.
#[derive(Debug, Default)]
pub struct FromIronic {
    /// The configuration, in TOML.
    pub toml: String,
    /// The number of converted options.
    pub taken: usize,
    /// The number of options that were not converted.
    pub left: usize,
    /// What the operator should check about options that baton has. The file has it as comments.
    pub warnings: Vec<String>,
    /// Ironic's policy file, if it is on this host.
    pub policy_file: Option<PathBuf>,
}

/// The output for one option: its value if it was converted, and a comment unless that is empty.
struct Row {
    key: String,
    value: Option<Raw>,
    comment: String,
}

/// Converts files. Later files override earlier ones, as with Ironic's `--config-file`.
///
/// # Errors
/// An unreadable file, the lines that are not valid `ironic.conf` syntax, or the options that
/// protect something and cannot be carried over.
pub fn from_ironic(paths: &[PathBuf]) -> Result<FromIronic, ConfigErrors> {
    let read = |path: &PathBuf| Ok((path.display().to_string(), file::read(path)?));
    let files = paths.iter().map(read).collect::<Result<Vec<_>, _>>();
    let files = files.map_err(|problem| ConfigErrors {
        problems: vec![problem],
    })?;
    let whole = |path: &PathBuf| std::path::absolute(path).ok();
    let paths: Vec<_> = paths.iter().filter_map(whole).collect();
    // Where Ironic looks for files with relative names (`find_file` in `oslo_config/cfg.py`).
    let folders = paths.iter().rev().filter_map(|path| path.parent());
    let folders = folders.chain([Path::new("/etc/ironic")]);
    let folders: Vec<_> = folders.map(Path::to_owned).collect();
    let mut converted = convert(&files, &folders)?;
    converted.warnings.extend(omitted_files(&paths));
    Ok(converted)
}

/// Warns of the files that Ironic reads from `ironic.conf.d`, if they are not among `paths`.
fn omitted_files(paths: &[PathBuf]) -> Vec<String> {
    let main = paths.iter().filter(|path| path.ends_with("ironic.conf"));
    let folders = main.filter_map(|path| path.with_extension("conf.d").read_dir().ok());
    let found = folders.flatten().flatten().map(|entry| entry.path());
    let omitted = found.filter(|path| {
        path.extension().is_some_and(|ending| ending == "conf") && !paths.contains(path)
    });
    omitted
        .map(|path| format!("Ironic may also read {}; name it too", path.display()))
        .collect()
}

fn convert(files: &[(String, String)], folders: &[PathBuf]) -> Result<FromIronic, ConfigErrors> {
    let values = Values::parse(files).map_err(|problems| ConfigErrors { problems })?;
    let mut problems = protection::unsupported(&values, folders);
    let mut result = FromIronic::default();
    let mut sections = BTreeMap::<&str, Vec<Row>>::new();
    let mut unread: BTreeSet<_> = values.written().collect();
    let mut config = Config::default();
    for spec in config.specs() {
        let mut notes = Vec::new();
        let value = differences::value_for(spec, &values, folders, &mut notes);
        // baton finds its own addresses if a default of Ironic refers to a missing `my_ip`.
        let value = value.filter(|value| value.place.is_some() || value.unresolved.is_none());
        let is_implied = value.as_ref().is_some_and(|value| value.place.is_none());
        let raw = value.map(|value| typed(&mut config, spec, &value, &mut notes));
        let raw = raw.unwrap_or(Ok(None)).unwrap_or_else(|problem| {
            problems.push(problem);
            None
        });
        let mut is_written = false;
        if !spec.is_ours() {
            for name in values.names(spec.section, spec.key) {
                is_written |= unread.remove(&name);
            }
        }
        result.taken += usize::from(raw.is_some() && !is_implied);
        result.left += usize::from(raw.is_none() && is_written && !notes.is_empty());
        let mut comment = notes.join("; ");
        if !comment.is_empty() {
            result.warnings.push(format!("{}: {comment}", spec.name()));
        } else if is_implied {
            "Ironic's default".clone_into(&mut comment);
        } else if raw.is_none() {
            continue;
        }
        sections.entry(spec.section).or_default().push(Row {
            key: spec.key.to_owned(),
            value: raw,
            comment,
        });
    }
    if !problems.is_empty() {
        return Err(ConfigErrors { problems });
    }
    for (section, key) in unread {
        if let Some(reason) = reason_to_leave(section, key) {
            result.left += 1;
            sections.entry(section).or_default().push(Row {
                key: key.clone(),
                value: None,
                comment: ironic::misplaced(&config, section, key)
                    .unwrap_or_else(|| reason.to_owned()),
            });
        }
    }
    let names: Vec<_> = files.iter().map(|(name, _)| name.as_str()).collect();
    result.toml = write(&names.join(", "), sections);
    let policy_file = config.oslo_policy.policy_file.clone();
    result.policy_file = policy_file.filter(|file| file.is_file());
    Ok(result)
}

/// Converts a value to the type of its option; `None` leaves the option unset.
///
/// # Errors
/// The option protects something, and cannot have this value.
fn typed(
    config: &mut Config,
    spec: &Spec,
    value: &Value,
    notes: &mut Vec<String>,
) -> Result<Option<Raw>, Problem> {
    let reason = match checked(config, spec, value, notes) {
        Ok(Raw::Unset) => return Ok(None),
        Ok(raw) => {
            if spec.is_planned() {
                notes.push("has no effect in this version".to_owned());
            }
            return Ok(Some(raw));
        }
        // The next line can be another option that is indented by accident, such as a password.
        Err(reason) => match value.text.split_once('\n') {
            Some((first, _)) => format!(
                "{} continues on an indented line, and baton cannot use the whole value",
                Raw::Text(first.to_owned()).shown(spec.secret)
            ),
            None => reason,
        },
    };
    if protection::protects(spec.key) {
        return Err(protection::lost(&spec.name(), value, &reason));
    }
    notes.push(reason);
    Ok(None)
}

/// Parses and checks a value. The error says why baton cannot use it.
fn checked(
    config: &mut Config,
    spec: &Spec,
    value: &Value,
    notes: &mut Vec<String>,
) -> Result<Raw, String> {
    match &value.unresolved {
        // The supposed name is probably a part of the password.
        Some(_) if spec.secret => {
            return Err("refers to an option that has no value: write `$$` for a `$`".to_owned());
        }
        Some(name) => {
            return Err(format!(
                "refers to `${name}`, which the file does not set: write the value itself"
            ));
        }
        None => {}
    }
    let mut raw = spec.read_text(&value.text);
    if raw == Raw::Unset {
        return Ok(raw);
    }
    // Ironic accepts a list with an item twice.
    if let Raw::List(items) = &mut raw {
        let mut seen = BTreeSet::new();
        items.retain(|item| seen.insert(item.to_string()));
    }
    let raw = hardware::general(spec, value, raw, notes);
    if raw == Raw::Unset {
        return Err("baton supports none of its values".to_owned());
    }
    let shown = raw.shown(spec.secret);
    if let Some(section) = config.section_mut(spec.section) {
        let set = section.set(spec.key, &raw);
        set.map_err(|misfit| format!("{shown} {}", misfit.0))?;
    }
    // baton ignores the letter case of a choice. Ironic does not, so it never ran with `NoAuth`.
    if spec.is_choice && config.get(spec.section, spec.key) != raw {
        return Err(format!("{shown} is not {}", spec.kind));
    }
    Ok(raw)
}

/// Says why an option that baton does not have is left out; `None` if its meaning was carried over.
fn reason_to_leave(section: &str, key: &str) -> Option<&'static str> {
    if key == "auth_section" || differences::ABSORBED.contains(&&*format!("{section}.{key}")) {
        return None;
    }
    Some(match section {
        "default" => "Ironic does not read this section; it reads `[DEFAULT]`",
        _ => ironic::instead_of(section, key).unwrap_or("baton does not have this option"),
    })
}

fn write(files: &str, sections: BTreeMap<&str, Vec<Row>>) -> String {
    // A control character from the input must not end a comment.
    let comment = |text: String| format!("# {}\n", text.replace(char::is_control, " "));
    let mut toml = comment(format!(
        "From {files}. Options that were not converted are commented out, each with the reason."
    ));
    for (name, rows) in sections {
        toml.push('\n');
        if rows.iter().any(|row| row.value.is_some()) {
            push(&mut toml, format_args!("[{name}]\n"));
        } else {
            toml.push_str(&comment(format!("[{name}]")));
        }
        for row in rows {
            if !row.comment.is_empty() {
                toml.push_str(&comment(format!("{}: {}", row.key, row.comment)));
            }
            if let Some(value) = row.value {
                push(&mut toml, format_args!("{} = {value}\n", row.key));
            }
        }
    }
    toml
}

#[cfg(test)]
mod tests;
