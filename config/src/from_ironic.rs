//! `baton config from-ironic`: converts `ironic.conf` files to a configuration of baton.
//!
//! An unsupported option becomes a TOML comment that says why it was not converted. The option's
//! value is omitted, because it is not needed and could be a password.

pub(crate) mod ini;

use crate::config::Config;
use crate::ironic;
use crate::option::raw::Raw;
use crate::option::spec::Spec;
use crate::problem::ConfigErrors;
use crate::renamed::Renamed;
use crate::show::push;
use crate::source::file;
use baton_model::hardware::{HardwareType, Slot, general_interface, general_type, known_interface};
use ini::{Files, Line};
use std::path::PathBuf;

/// The result of the conversion.
#[derive(Debug)]
pub struct FromIronic {
    /// The configuration, in TOML.
    pub toml: String,
    /// The number of converted options.
    pub taken: usize,
    /// The number of options that were not converted.
    pub left: usize,
}

/// The output for one option: its line of TOML if the option was converted, and an optional
/// comment.
struct Row {
    assignment: Option<String>,
    note: Option<String>,
}

/// Converts files. Later files override earlier ones, as with Ironic's `--config-file`.
///
/// # Errors
/// An unreadable file, or the lines that are not valid `ironic.conf` syntax.
pub fn from_ironic(paths: &[PathBuf]) -> Result<FromIronic, ConfigErrors> {
    let read = |path: &PathBuf| Ok((path.display().to_string(), file::read(path)?));
    let files = paths.iter().map(read).collect::<Result<Vec<_>, _>>();
    let files = files.map_err(|problem| ConfigErrors {
        problems: vec![problem],
    })?;
    convert(&files)
}

fn convert(files: &[(String, String)]) -> Result<FromIronic, ConfigErrors> {
    let files = Files::parse(files).map_err(|problems| ConfigErrors { problems })?;
    let mut config = Config::default();
    let mut sections: Vec<(String, Vec<Row>)> = Vec::new();
    let (mut taken, mut left) = (0, 0);
    for line in files.options() {
        let present = Renamed::default().current_name(&line.section, &line.key);
        let (section, key) = present.unwrap_or((&line.section, &line.key));
        let row = row(&mut config, &files, line, section, key);
        if row.assignment.is_some() {
            taken += 1;
        } else {
            left += 1;
        }
        match sections.iter_mut().find(|(name, _)| *name == section) {
            Some((_, rows)) => rows.push(row),
            None => sections.push((section.to_owned(), vec![row])),
        }
    }
    let names = files.names().join(", ");
    let mut toml = format!(
        "# From {names}. Options that were not converted are commented out, each with the reason.\n"
    );
    for (name, rows) in sections {
        let is_used = rows.iter().any(|row| row.assignment.is_some());
        let mark = if is_used { "" } else { "# " };
        push(&mut toml, format_args!("\n{mark}[{name}]\n"));
        for Row { assignment, note } in rows {
            if let Some(note) = note {
                // Replace newlines and other control characters from the input file, so that the
                // TOML comment stays on one line.
                let note = note.replace(char::is_control, " ");
                push(&mut toml, format_args!("# {note}\n"));
            }
            if let Some(assignment) = assignment {
                push(&mut toml, format_args!("{assignment}\n"));
            }
        }
    }
    Ok(FromIronic { toml, taken, left })
}

fn row(config: &mut Config, files: &Files, line: &Line, section: &str, key: &str) -> Row {
    let left = |reason: &str| Row {
        assignment: None,
        note: Some(format!("{}: {reason}", line.key)),
    };
    let mut specs = config.specs();
    let spec = specs.find(|spec| (spec.section, spec.key) == (section, key) && !spec.is_ours());
    let Some(spec) = spec else {
        let reason = ironic::instead_of(section, key);
        return left(reason.unwrap_or("neither baton nor Ironic 39 has this option"));
    };
    let text = match files.expand(line) {
        Ok(text) => text,
        Err(name) => {
            return left(&format!(
                "refers to `${name}`, which the file does not set: write the value itself"
            ));
        }
    };
    let (raw, mut notes) = general(spec, spec.read_text(&text));
    match (section, key) {
        ("api", "public_endpoint") | ("deploy", "http_url") => {
            return left(
                "points to Ironic; set the address of baton, if it is not the one that it listens on",
            );
        }
        ("DEFAULT", "host") | ("api", "host_ip") => {
            notes.push("check it for each conductor".to_owned())
        }
        _ => {}
    }
    if raw == Raw::Unset {
        notes.push("baton supports none of its values".to_owned());
        return left(&notes.join("; "));
    }
    let known = config.section_mut(section);
    if let Some(Err(misfit)) = known.map(|known| known.set(key, &raw)) {
        let value = raw.shown(spec.secret);
        return left(&format!("{value} {}", misfit.0));
    }
    if spec.is_planned() {
        notes.push("has no effect in this version".to_owned());
    }
    Row {
        assignment: Some(format!("{key} = {raw}")),
        note: (!notes.is_empty()).then(|| format!("{key}: {}", notes.join("; "))),
    }
}

/// Replaces vendor-specific hardware types and interfaces in an option's value with their generic
/// equivalents, such as `redfish` for `idrac`. Nodes that are imported from Ironic are converted in
/// the same way, so they need the generic names.
///
/// In a list, a vendor-specific name that baton supports also stays, because clients enrol new
/// nodes with that name. Returns the new value, and notes about the replacements.
fn general(spec: &Spec, raw: Raw) -> (Raw, Vec<String>) {
    let slot = Slot::ALL.into_iter().find(|slot| {
        let name = slot.as_str();
        spec.key == format!("enabled_{name}_interfaces")
            || spec.key == format!("default_{name}_interface")
    });
    let is_type = spec.key == "enabled_hardware_types";
    if spec.section != "DEFAULT" || !(is_type || slot.is_some()) {
        return (raw, Vec::new());
    }
    let mut notes = Vec::new();
    let mut find = |name: &str, may_stay: bool| {
        let (own, found) = match slot {
            Some(slot) => (known_interface(slot, name), general_interface(slot, name)),
            None => (
                HardwareType::find(name).map(|kind| kind.name),
                general_type(name),
            ),
        };
        let own = own.filter(|_| may_stay);
        match own.or(found) {
            Some(found) if found == name => {}
            Some(found) => notes.push(format!("`{found}` instead of `{name}`")),
            None => notes.push(format!("baton does not have `{name}`")),
        }
        own.into_iter().chain(found).map(Raw::from)
    };
    let raw = match raw {
        // A single name is the value of a `default_*_interface` option. A default must also work
        // with the generic hardware types, so a vendor-specific name is always replaced here. The
        // only exception is `redfish-https`.
        Raw::Text(name) => find(&name, name == "redfish-https")
            .next()
            .unwrap_or(Raw::Unset),
        Raw::List(items) => {
            let mut names: Vec<Raw> = Vec::new();
            for item in &items {
                let Raw::Text(name) = item else { continue };
                for found in find(name, true) {
                    if !names.contains(&found) {
                        names.push(found);
                    }
                }
            }
            if names.is_empty() {
                Raw::Unset
            } else {
                Raw::List(names)
            }
        }
        other => other,
    };
    (raw, notes)
}

#[cfg(test)]
mod tests;
